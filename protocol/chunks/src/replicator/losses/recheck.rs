//! When pieces that failed a read are read again.
//!
//! A read error proves nothing: a loose cable causes thousands, and leaves every file intact. So an unreadable piece stays on
//! its disk and only stops counting, which makes repair write a replacement. A piece that failed its checksum is quarantined,
//! but a faulty cable or memory module can cause that too.
//!
//! Until their replacements arrive, both kinds are read again: soon at first, and then less often. A piece that turns out to
//! be intact counts again.

use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::Call;
use crate::replicator::interface::action::{Action, RecheckReport};

/// The wait before the first attempt. It doubles after each attempt that recovers nothing.
const FIRST_WAIT: Duration = Duration::from_secs(2);

/// The longest wait while pieces are unreadable. Quarantined ones seldom recover, so they wait up to an inventory interval.
const LONGEST_WAIT: Duration = Duration::from_secs(64);

/// The schedule of the attempts. One runs at a time.
#[derive(Debug, Default)]
pub(crate) struct Rechecks {
    due: Option<Instant>,
    is_under_way: bool,
    wait: Duration,
    /// The cursor of the walk over the failed pieces.
    after: Option<ChunkId>,
    /// Whether this walk has met pieces that are still unreadable.
    has_unreadable: bool,
    /// Whether it has met quarantined ones that are still corrupt.
    has_corrupt: bool,
}

impl Rechecks {
    /// A piece has just failed, or the operator asks for a repair.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.wait = FIRST_WAIT;
        self.due = Some(self.due.map_or(now + FIRST_WAIT, |due| due.min(now + FIRST_WAIT)));
    }

    /// A pass over the disk has found pieces that are needed and missing.
    pub(crate) fn want(&mut self, now: Instant) {
        if !self.is_under_way {
            self.due.get_or_insert(now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.due.filter(|_| !self.is_under_way)
    }

    /// Whether an attempt begins now.
    fn begin(&mut self, now: Instant) -> bool {
        let is_due = self.poll_timeout().is_some_and(|due| due <= now);
        if is_due {
            (self.due, self.is_under_way) = (None, true);
            if self.after.is_none() {
                (self.has_unreadable, self.has_corrupt) = (false, false);
            }
        }
        is_due
    }

    fn end(&mut self, now: Instant, step: &RecheckReport, inventory_interval: Duration) {
        (self.is_under_way, self.after) = (false, step.next);
        self.has_unreadable |= step.unreadable > 0;
        self.has_corrupt |= step.corrupt > 0;
        let wait = if step.recovered.is_empty() { self.wait.max(FIRST_WAIT) } else { FIRST_WAIT };
        // A disk on which every read fails also gets a pause between the steps of a walk.
        let is_failing = step.unreadable > 0 && step.recovered.is_empty();
        let due = if step.next.is_some() && !is_failing {
            now
        } else if self.has_unreadable || self.has_corrupt {
            let longest =
                if self.has_unreadable { LONGEST_WAIT.min(inventory_interval) } else { inventory_interval };
            self.wait = (wait * 2).min(longest);
            now + wait.min(longest)
        } else {
            return;
        };
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }
}

impl Replicator {
    /// A piece was marked as unreadable. It is replaced like a lost one, and health counts it at once.
    pub(crate) fn handle_unreadable(&mut self, now: Instant, piece: ChunkId) {
        self.pass.counted.unreadable += 1;
        self.rounds.invalidate(now);
        self.handle_lost(now, piece);
    }

    /// Begins the next attempt, if it is due.
    pub(crate) fn recheck(&mut self, now: Instant) {
        if self.rechecks.begin(now) {
            let after = self.rechecks.after;
            self.act(Call::Recheck, |id| Action::Recheck { id, after });
        }
    }

    pub(crate) fn handle_rechecked(&mut self, now: Instant, step: &RecheckReport) {
        self.rechecks.end(now, step, self.config.inventory_interval);
        for piece in &step.recovered {
            self.fetches.fetched(now, *piece, true);
        }
        let are_all_replaced =
            step.next.is_none() && !self.rechecks.has_unreadable && self.pass.counted.unreadable > 0;
        if are_all_replaced || !step.recovered.is_empty() {
            self.rounds.invalidate(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    /// The seconds until the next attempt, after each of these results.
    fn waits(steps: &[RecheckReport]) -> Vec<Option<u64>> {
        let mut rechecks = Rechecks::default();
        rechecks.hurry(Instant::ZERO);
        let attempt = |step: &RecheckReport| {
            let now = rechecks.poll_timeout().expect("an attempt is due");
            assert!(rechecks.begin(now) && !rechecks.begin(now));
            rechecks.end(now, step, Duration::from_secs(600));
            rechecks.poll_timeout().map(|due| due.since(now).as_secs())
        };
        steps.iter().map(attempt).collect()
    }

    #[test]
    fn failed_pieces_are_read_less_and_less_often_until_none_is_left() {
        let mut steps = vec![RecheckReport { unreadable: 1, ..RecheckReport::default() }; 7];
        steps.extend(vec![RecheckReport { corrupt: 1, ..RecheckReport::default() }; 6]);
        let expected = [2, 4, 8, 16, 32, 64, 64, 64, 128, 256, 512, 600, 600];
        assert_eq!(waits(&steps), expected.map(Some));
        assert_eq!(waits(&[steps[0].clone(), RecheckReport::default()]), [Some(2), None]);
    }

    #[test]
    fn a_walk_pauses_only_on_a_disk_that_gives_nothing() {
        let piece = ChunkId::of(Codec::Raw, b"a");
        let failing = RecheckReport { unreadable: 64, next: Some(piece), ..RecheckReport::default() };
        let recovering = RecheckReport { recovered: vec![piece], ..failing.clone() };
        // The last step is clean, but the walk has met unreadable pieces.
        assert_eq!(waits(&[failing, recovering, RecheckReport::default()]), [Some(2), Some(0), Some(4)]);
    }
}
