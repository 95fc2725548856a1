//! Suspicions: the timers between suspect and dead.
//!
//! A failed probe makes its target a suspect. The prober broadcasts the accusation, and each member that receives it
//! starts its own timer. The suspect ends all of them by broadcasting a higher incarnation
//! ([`Swim::refute`](super::Swim::refute)). If a timer expires first, that member declares the suspect dead and
//! broadcasts the verdict. [`super::update`] has these transitions.
//!
//! Each further member whose own probe fails confirms the suspicion and shortens the timer. With C of K confirmations
//! the timeout is `max(min, max - (max - min) * log(C + 1) / log(K + 1))` (Lifeguard, section IV-B).
//! K is [`CONFIRMATIONS`], or less in a small cluster; with K = 0 the timeout is `min`. Both bounds come from
//! [`Config::suspicion_bounds`](super::Config::suspicion_bounds), multiplied by 1 + h/2. Here h is the greater
//! [`health`](super::health) multiplier of this node and the suspect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::config::CONFIRMATIONS;
use super::member::Slot;
use crate::wire::gossip::MAX_ACCUSERS;

#[derive(Debug)]
struct Suspicion {
    started: Instant,
    deadline: Instant,
    least: Duration,
    most: Duration,
    /// K: the confirmations that bring the timeout down to `least`. The first accuser is not one of them.
    wanted: usize,
    accusers: Vec<NodeId>,
}

impl Suspicion {
    fn timeout(&self) -> Duration {
        if self.wanted == 0 {
            return self.least;
        }
        let confirmed = (self.accusers.len() - 1).min(self.wanted) as f64;
        let share = (confirmed + 1.0).ln() / (self.wanted as f64 + 1.0).ln();
        self.least.max(self.most.saturating_sub((self.most - self.least).mul_f64(share)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Suspicions {
    open: BTreeMap<Slot, Suspicion>,
    deadlines: BTreeSet<(Instant, Slot)>,
}

impl Suspicions {
    /// Starts a suspicion unless one is open. `others` is the number of members that could confirm it.
    pub fn start(
        &mut self,
        now: Instant,
        slot: Slot,
        accusers: &[NodeId],
        (least, most): (Duration, Duration),
        others: usize,
    ) {
        debug_assert!(least <= most, "confirmations can only shorten a suspicion");
        if self.open.contains_key(&slot) {
            return;
        }
        let suspicion = Suspicion {
            started: now,
            deadline: now,
            least,
            most,
            wanted: CONFIRMATIONS.min(others),
            accusers: accusers.iter().copied().take(MAX_ACCUSERS).collect(),
        };
        let deadline = now + suspicion.timeout();
        self.open.insert(slot, suspicion);
        self.set_deadline(slot, deadline);
    }

    /// Adds accusers, which may shorten the timeout. Returns whether any was new and counted.
    pub fn confirm(&mut self, slot: Slot, accusers: &[NodeId]) -> bool {
        let Some(suspicion) = self.open.get_mut(&slot) else { return false };
        let before = suspicion.accusers.len();
        for accuser in accusers {
            if suspicion.accusers.len() < MAX_ACCUSERS && !suspicion.accusers.contains(accuser) {
                suspicion.accusers.push(*accuser);
            }
        }
        if suspicion.accusers.len() == before {
            return false;
        }
        let deadline = suspicion.deadline.min(suspicion.started + suspicion.timeout());
        self.set_deadline(slot, deadline);
        true
    }

    /// Shortens a suspicion to its least timeout.
    pub fn confirm_fully(&mut self, now: Instant, slot: Slot) {
        if let Some(suspicion) = self.open.get(&slot) {
            let earliest = now.max(suspicion.started + suspicion.least);
            self.set_deadline(slot, suspicion.deadline.min(earliest));
        }
    }

    /// The members whose probes of the suspect failed.
    pub fn accusers(&self, slot: Slot) -> &[NodeId] {
        self.open.get(&slot).map_or(&[], |s| &s.accusers)
    }

    /// Ends a suspicion after a refutation or a verdict.
    pub fn end(&mut self, slot: Slot) {
        if let Some(suspicion) = self.open.remove(&slot) {
            self.deadlines.remove(&(suspicion.deadline, slot));
        }
    }

    /// Extends every suspicion, because this node was stalled and may have missed refutations.
    pub fn postpone_all(&mut self, by: Duration) {
        self.deadlines.clear();
        for (slot, suspicion) in &mut self.open {
            suspicion.started += by;
            suspicion.deadline += by;
            self.deadlines.insert((suspicion.deadline, *slot));
        }
    }

    /// Changes when a suspicion ends.
    pub fn set_deadline(&mut self, slot: Slot, deadline: Instant) {
        if let Some(suspicion) = self.open.get_mut(&slot) {
            self.deadlines.remove(&(suspicion.deadline, slot));
            suspicion.deadline = deadline;
            self.deadlines.insert((deadline, slot));
        }
    }

    /// A suspect whose timer has expired.
    pub fn due(&self, now: Instant) -> Option<Slot> {
        self.deadlines.first().filter(|(at, _)| *at <= now).map(|(_, slot)| *slot)
    }

    /// When the next timer expires.
    pub fn next(&self) -> Option<Instant> {
        debug_assert_eq!(self.open.len(), self.deadlines.len(), "each suspicion has exactly one timer");
        self.deadlines.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn independent_confirmations_shorten_the_wait_and_repeats_do_not() {
        let ids: Vec<NodeId> = ["a", "b", "c", "d", "e"].map(|s| s.parse().unwrap()).to_vec();
        let (least, most) = (Duration::from_secs(2), Duration::from_secs(8));
        let mut suspicions = Suspicions::default();
        suspicions.start(Instant::ZERO, 1, &ids[..1], (least, most), 40);
        assert_eq!(suspicions.next(), Some(Instant::ZERO + most));
        assert!(!suspicions.confirm(1, &ids[..1]));
        let mut last = most;
        for id in &ids[1..4] {
            assert!(suspicions.confirm(1, &[*id]));
            let next = suspicions.next().unwrap() - Instant::ZERO;
            assert!(next < last);
            last = next;
        }
        assert_eq!(last, least);
        assert!(!suspicions.confirm(1, &ids[4..]), "enough is enough");
        assert_eq!(suspicions.due(Instant::ZERO + least), Some(1));
        suspicions.postpone_all(Duration::from_secs(1));
        assert_eq!(suspicions.due(Instant::ZERO + least), None);
        suspicions.end(1);
        assert_eq!(suspicions.next(), None);
    }

    #[test]
    fn where_nobody_can_confirm_the_least_wait_applies() {
        let mut suspicions = Suspicions::default();
        let bounds = (Duration::from_secs(2), Duration::from_secs(8));
        suspicions.start(Instant::ZERO, 1, &["a".parse().unwrap()], bounds, 0);
        assert_eq!(suspicions.next(), Some(Instant::ZERO + bounds.0));
    }
}
