//! When a disk is stalled, hangs or has failed, judged by the operations that are in progress on it.
//!
//! A blocked system call cannot be cancelled, so it keeps its place. Further operations wait only while the disk makes progress.

use std::time::Duration;

use kepler_types::time::Instant;

/// The most operations that [`Traffic::enter`] lets run at once.
pub const AT_ONCE: usize = 8;

/// A disk is stalled if it runs [`AT_ONCE`] operations and none has ended for this long.
pub const STALLED_AFTER: Duration = Duration::from_secs(3);

/// It has failed if none has ended for this long. A single operation that takes this long hangs.
pub const FAILED_AFTER: Duration = Duration::from_secs(30);

/// The operations in progress on one disk.
#[derive(Debug, Default)]
pub struct Traffic {
    /// When each began. The threads of the node bound their number.
    running: Vec<Instant>,
    /// When an operation last took a free slot or ended.
    moved: Instant,
}

/// The answer to an operation that asks to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Admission {
    /// It runs, and counts until [`Traffic::leave`].
    Granted,
    /// It asks again when another operation ends, or at this time.
    WaitUntil(Instant),
    /// It is refused, because the disk is stalled.
    Stalled,
}

impl Traffic {
    /// An operation asks to start.
    pub fn enter(&mut self, now: Instant) -> Admission {
        if !self.is_full() {
            self.join(now);
            return Admission::Granted;
        }
        let deadline = self.moved + STALLED_AFTER;
        if now < deadline { Admission::WaitUntil(deadline) } else { Admission::Stalled }
    }

    /// Counts an operation that cannot be refused. Above the limit its start is no progress, or it would hide a stall.
    pub fn join(&mut self, now: Instant) {
        if !self.is_full() {
            self.moved = now;
        }
        self.running.push(now);
    }

    /// An operation ends that was granted or has joined at `began`.
    pub fn leave(&mut self, now: Instant, began: Instant) {
        if let Some(place) = self.running.iter().position(|other| *other == began) {
            self.running.swap_remove(place);
        }
        self.moved = now;
    }

    /// Whether an operation hangs, however many others succeed meanwhile.
    pub fn has_hung_operation(&self, now: Instant) -> bool {
        self.running.iter().any(|began| now.since(*began) >= FAILED_AFTER)
    }

    /// Whether the disk has been stalled for so long that it counts as failed.
    pub fn has_failed(&self, now: Instant) -> bool {
        self.is_full() && now.since(self.moved) >= FAILED_AFTER
    }

    const fn is_full(&self) -> bool {
        self.running.len() >= AT_ONCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    /// So many operations have started at `now`.
    fn running(count: usize, now: Instant) -> Traffic {
        let mut traffic = Traffic::default();
        (0..count).for_each(|_| assert_eq!(traffic.enter(now), Admission::Granted));
        traffic
    }

    #[test]
    fn a_full_disk_is_stalled_after_3_s_and_has_failed_after_30_s() {
        let mut traffic = running(AT_ONCE, at(1_000));
        assert_eq!(traffic.enter(at(3_999)), Admission::WaitUntil(at(4_000)));
        assert_eq!(traffic.enter(at(4_000)), Admission::Stalled);
        assert!(!traffic.has_failed(at(30_999)) && traffic.has_failed(at(31_000)));
    }

    #[test]
    fn a_disk_with_a_free_place_never_stalls_and_its_time_counts_from_the_last_start() {
        let mut traffic = running(AT_ONCE - 1, at(0));
        assert!(!traffic.has_failed(at(100_000)));
        assert_eq!(traffic.enter(at(100_000)), Admission::Granted);
        assert_eq!(traffic.enter(at(100_000)), Admission::WaitUntil(at(103_000)));
    }

    #[test]
    fn a_single_operation_hangs_after_30_s_although_others_end() {
        let mut traffic = running(1, at(0));
        traffic.join(at(20_000));
        traffic.join(at(28_000));
        traffic.leave(at(29_000), at(28_000));
        assert!(!traffic.has_hung_operation(at(29_999)) && traffic.has_hung_operation(at(30_000)));
        traffic.leave(at(31_000), at(0));
        assert!(!traffic.has_hung_operation(at(49_999)) && traffic.has_hung_operation(at(50_000)));
    }

    #[test]
    fn one_operation_that_ends_revives_a_failed_disk() {
        let mut traffic = running(AT_ONCE, at(0));
        assert!(traffic.has_failed(at(60_000)));
        traffic.leave(at(60_000), at(0));
        assert!(!traffic.has_failed(at(60_000)));
        assert_eq!(traffic.enter(at(60_000)), Admission::Granted);
    }

    #[test]
    fn operations_that_join_above_the_limit_are_progress_only_when_they_end() {
        let mut traffic = running(AT_ONCE - 1, at(0));
        traffic.join(at(1_000));
        traffic.join(at(3_000));
        assert_eq!(traffic.enter(at(3_000)), Admission::WaitUntil(at(4_000)));
        assert!(traffic.has_failed(at(31_000)));
        traffic.leave(at(31_000), at(0));
        assert_eq!(traffic.enter(at(31_000)), Admission::WaitUntil(at(34_000)), "it is still full");
        traffic.leave(at(32_000), at(0));
        assert_eq!(traffic.enter(at(32_000)), Admission::Granted);
    }
}
