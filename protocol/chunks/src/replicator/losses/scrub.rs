//! The schedule of the scrub.
//!
//! [`Scrub`] hashes every chunk once per interval, in small steps. It ends early in the interval, so that idle disks can spin
//! down for the rest of it.

use std::time::Duration;

use kepler_types::time::Instant;

use crate::replicator::interface::action::{Event, LastScrub, ScrubReport};
use crate::replicator::interface::health::Scrub as Health;

/// The number of chunks hashed in one step.
const STEP: usize = 16;

/// The longest time between two steps, and after a failed one.
const SLOWEST: Duration = Duration::from_secs(60);

/// The pauses between the steps of a pass add up to at most the interval divided by this.
const PACED_SHARE: u32 = 4;

/// However long a pass took, the next one waits for the interval divided by this.
const RESTING_SHARE: u32 = 2;

/// The paced pass over all chunks.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    interval: Duration,
    next: Instant,
    pass_began: Instant,
    /// The pause between two steps, computed from the number of chunks at the last inventory pass.
    gap: Duration,
    hurried: bool,
    restart: bool,
    under_way: bool,
    pub(crate) health: Health,
}

impl Scrub {
    /// Creates a scrub that resumes at the cursor of an earlier process.
    pub fn new(now: Instant, interval: Duration) -> Self {
        let gap = interval.min(SLOWEST);
        let health = Health { running: true, ..Health::default() };
        Self { interval, next: now + gap, pass_began: now, gap, health, ..Self::default() }
    }

    /// Waits until the pass after `last` is due.
    pub fn rest_after(&mut self, now: Instant, last: LastScrub) {
        let rest = (self.interval / RESTING_SHARE).max(Duration::from_secs(1));
        self.next =
            now + self.interval.saturating_sub(last.began_ago).max(rest.saturating_sub(last.ended_ago));
        self.health.running = false;
    }

    /// Adjusts the pace to a store with `total` chunks.
    pub fn counted(&mut self, now: Instant, total: u64) {
        let steps = (total / STEP as u64 + 1).min(u64::from(u32::MAX));
        self.gap = (self.interval / PACED_SHARE / steps as u32).min(SLOWEST);
        if self.health.running {
            self.next = self.next.min(now + self.gap);
        }
    }

    /// Starts a step if one is due. Returns whether to restart at the first chunk, and how many chunks to hash.
    pub fn next(&mut self, now: Instant) -> Option<(bool, usize)> {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return None;
        }
        if !self.health.running {
            self.begin_pass(now);
        }
        self.under_way = true;
        Some((std::mem::take(&mut self.restart), STEP))
    }

    /// Records the result of a step. Returns the event for the pass if this was its last step.
    pub fn stepped(&mut self, now: Instant, step: &ScrubReport) -> Option<Event> {
        self.under_way = false;
        self.health.checked += step.checked;
        self.health.bad += step.bad.len() as u64;
        if !step.finished {
            self.next = now + if self.hurried && step.checked > 0 { Duration::ZERO } else { self.gap };
            return None;
        }
        self.hurried = false;
        self.rest_after(now, LastScrub { began_ago: now.since(self.pass_began), ended_ago: Duration::ZERO });
        let Health { checked, bad, .. } = self.health;
        Some(match step.untried {
            0 => Event::Scrubbed { checked, bad },
            untried => Event::ScrubIncomplete { checked, bad, untried },
        })
    }

    /// Restarts the scrub now, without pauses between steps.
    pub fn hurry(&mut self, now: Instant) {
        (self.hurried, self.restart, self.health.paused) = (true, true, false);
        self.begin_pass(now);
        self.next = now;
    }

    fn begin_pass(&mut self, now: Instant) {
        (self.health.running, self.health.checked, self.health.bad) = (true, 0, 0);
        self.pass_began = now;
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.under_way && !self.health.paused).then_some(self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_with_untried_chunks_is_reported_once_as_incomplete() {
        let mut scrub = Scrub::new(Instant::ZERO, Duration::from_secs(3_600));
        let mut step = |checked, untried, finished| {
            let now = scrub.poll_timeout().expect("a step is due");
            assert!(scrub.next(now).is_some());
            scrub.stepped(now, &ScrubReport { checked, untried, finished, ..ScrubReport::default() })
        };
        assert_eq!(step(14, 2, false), None);
        assert_eq!(step(3, 2, true), Some(Event::ScrubIncomplete { checked: 17, bad: 0, untried: 2 }));
        assert_eq!(step(16, 0, false), None);
        assert_eq!(step(3, 0, true), Some(Event::Scrubbed { checked: 19, bad: 0 }));
    }

    #[test]
    fn the_disks_rest_between_passes_at_any_size() {
        const DAY: Duration = Duration::from_secs(86_400);
        // The last store takes longer to read than the interval.
        for (chunks, step_millis, period_days, rest_days) in
            [(100, 500, 7, 6), (200_000, 500, 7, 5), (2_000_000, 500, 7, 4), (2_000_000, 6_000, 13, 3)]
        {
            let mut scrub = Scrub::new(Instant::ZERO, DAY * 7);
            scrub.counted(Instant::ZERO, chunks);
            let mut now = Instant::ZERO;
            for left in (0..=chunks / STEP as u64).rev() {
                now = scrub.poll_timeout().expect("a step is due");
                assert!(scrub.next(now).is_some());
                now += Duration::from_millis(step_millis);
                scrub.stepped(
                    now,
                    &ScrubReport { checked: 16, finished: left == 0, ..ScrubReport::default() },
                );
            }
            scrub.counted(now, chunks);
            let next = scrub.poll_timeout().expect("another pass is due");
            let days = |time: Duration| time.as_secs() / DAY.as_secs();
            assert_eq!(
                (days(next.since(Instant::ZERO)), days(next.since(now))),
                (period_days, rest_days),
                "{chunks}"
            );
        }
    }
}
