//! Builds the health report from the state of all subjects.

use std::collections::VecDeque;

use kepler_api::Waiting;
use kepler_types::time::Instant;

use super::Replicator;
use super::interface::health::Health;
use super::interface::search::FillStage;

impl Replicator {
    pub fn health(&self, now: Instant) -> Health {
        let (copies_per_second, bytes_per_second) = self.rate.per_second(now);
        let mut waiting = Vec::new();
        let mut wait = |what: &str, until: Option<Instant>| {
            waiting.push(Waiting { what: what.into(), until_secs: until.map(|at| at.since(now).as_secs()) });
        };
        let fill = self.search.stage();
        match fill {
            Some(FillStage::Receiving) => wait("a check that it has received all its chunks", None),
            Some(FillStage::Searching) => wait("a search for chunks that only absent members have", None),
            None => {}
        }
        if let Some(at) = self.rings.next_given_up() {
            wait("absent members to return before their chunks are copied", Some(at));
        }
        if self.budget.is_spent() {
            wait("room for the chunks of absent members", None);
        }
        // A node without a roster deletes nothing either, although no member is dead.
        let breaker = self.rings.has_roster() && self.breaker();
        if breaker {
            wait("members to return: deletion is suspended while so many are dead", None);
        }
        if let Some(at) = self.pass.counted.grace_over.filter(|at| *at > now) {
            wait("the grace period of unneeded chunks to end", Some(at));
        }
        if self.rings.died_together() {
            wait(
                "members that died together to return: until then repair runs at a tenth of its bandwidth \
             limit",
                None,
            );
        }
        if self.paused {
            wait("an operator to resume repair", None);
        }
        if let Some(at) = self.rounds.poll_timeout().filter(|at| self.rounds.is_idle() && *at > now) {
            wait("the next comparison with peers", Some(at));
        }
        let (absent, replaced) = self.rings.absences();
        let mut health = Health {
            redundancy: self.rings.redundancy(),
            roster: self.rings.roster_number(),
            fill,
            is_out_of_room: self.budget.is_spent(),
            absent,
            replaced,
            discounted: self.rings.unfit().collect(),
            comparing: self.rounds.incomplete.map(|since| now.since(since)),
            searching: (self.ready && self.search.may_hide_loss()) || self.doubts.may_hide_loss(),
            copies_per_second,
            bytes_per_second,
            missing: self.fetches.needed_chunks(true),
            missing_unlisted: self.fetches.given_up.get(),
            fetching: self.fetches.needed_chunks(false),
            to_fetch: self.fetches.left_out.get(),
            surplus: self.pass.counted.surplus,
            unreadable: self.pass.counted.unreadable,
            awaited: Some(self.pass.counted.awaited)
                .filter(|awaited| awaited.chunks > 0 && self.rings.awaits_any()),
            breaker,
            paused: self.paused,
            scrub: self.scrub.health,
            waiting,
            ..self.repair_queue.health()
        };
        self.stripes.report(&mut health);
        self.search.report(&mut health);
        health.moving += self.stripe_jobs.moving();
        health
    }
}

/// The seconds over which the repair rate is averaged.
const WINDOW: u64 = 10;

/// A sliding window of the replicas that were sent.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    /// Entries of (second, replicas, bytes).
    seconds: VecDeque<(u64, u64, u64)>,
}

impl Rate {
    /// Counts a replica that was sent.
    pub(crate) fn add(&mut self, now: Instant, bytes: u64) {
        let second = second_of(now);
        while self.seconds.front().is_some_and(|(at, ..)| at + WINDOW < second) {
            self.seconds.pop_front();
        }
        match self.seconds.back_mut() {
            Some(last) if last.0 == second => (last.1, last.2) = (last.1 + 1, last.2 + bytes),
            _ => self.seconds.push_back((second, 1, bytes)),
        }
    }

    /// Replicas and bytes per second, averaged over the complete seconds of the window.
    pub(crate) fn per_second(&self, now: Instant) -> (u64, u64) {
        let this = second_of(now);
        let whole = self.seconds.iter().filter(|(at, ..)| *at < this && at + WINDOW >= this);
        let (copies, bytes) =
            whole.clone().fold((0, 0), |sum, (_, copies, bytes)| (sum.0 + copies, sum.1 + bytes));
        // Average only over the time since the first entry, so that a repair that has just begun does not look slow.
        let seconds = whole.map(|(at, ..)| this - at).max().unwrap_or(1);
        (copies / seconds, bytes / seconds)
    }
}

fn second_of(now: Instant) -> u64 {
    now.since(Instant::ZERO).as_secs()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_rate_is_of_the_last_ten_seconds_and_not_of_those_before_it_began() {
        let mut rate = Rate::default();
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        assert_eq!(rate.per_second(at(0)), (0, 0));
        for millis in (100_000..103_000).step_by(10) {
            rate.add(at(millis), 7);
        }
        assert_eq!(rate.per_second(at(103_000)), (100, 700));
        assert_eq!(rate.per_second(at(110_000)), (30, 210));
        assert_eq!(rate.per_second(at(120_000)), (0, 0));
        rate.add(at(120_000), 7);
        assert_eq!(rate.per_second(at(121_000)), (1, 7));
    }
}
