//! Compares a node's wall clock with those of the other members.
//!
//! A lock ends at a date, so all nodes must judge it by the same time. A node whose clock is far from the
//! [agreed time](agreed_time) goes by that time instead.

use std::time::Duration;

use kepler_types::time::{Instant, UnixMillis};

use crate::history::calls::agreed_time;

/// Clocks that differ by more than this disagree.
const TOLERANCE_MS: u64 = 300_000;

/// How long a comparison is valid if it found no disagreement, and if it found one.
const VALID_IF_AGREED: Duration = Duration::from_secs(60);
const VALID_IF_DISPUTED: Duration = Duration::from_secs(10);

/// The clocks of the roster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct ClockComparison {
    at: Instant,
    own: UnixMillis,
    agreed: UnixMillis,
    is_outvoted: bool,
}

impl ClockComparison {
    /// `clocks` has an entry for each member, this node included. Returns `None` unless a majority has answered.
    pub fn new(at: Instant, own: UnixMillis, clocks: &[Option<UnixMillis>]) -> Option<Self> {
        let far = || clocks.iter().flatten().filter(|clock| disagree(**clock, own));
        let later = far().filter(|clock| **clock > own).count();
        let is_outvoted = later.max(far().count() - later) > clocks.len() / 2;
        Some(Self { at, own, agreed: agreed_time(clocks)?, is_outvoted })
    }

    /// Whether this node's clock is wrong: a majority is far ahead of it, or far behind it.
    pub const fn is_outvoted(self) -> bool {
        self.is_outvoted
    }

    /// The time by which locks expire, when this node's clock shows `wall`.
    pub fn time(self, now: Instant, wall: UnixMillis) -> UnixMillis {
        let agreed = self.advance(self.agreed, now);
        if disagree(agreed, wall) { agreed } else { wall }
    }

    /// Whether this node's clock has jumped since the comparison.
    pub fn has_jumped(self, now: Instant, wall: UnixMillis) -> bool {
        disagree(self.advance(self.own, now), wall)
    }

    /// Whether the clocks are to be compared again.
    pub fn is_outdated(self, now: Instant, wall: UnixMillis) -> bool {
        let valid = if disagree(self.own, self.agreed) { VALID_IF_DISPUTED } else { VALID_IF_AGREED };
        now.since(self.at) >= valid || self.has_jumped(now, wall)
    }

    fn advance(self, reading: UnixMillis, now: Instant) -> UnixMillis {
        UnixMillis(reading.0.saturating_add(now.since(self.at).as_millis() as u64))
    }
}

const fn disagree(one: UnixMillis, other: UnixMillis) -> bool {
    one.0.abs_diff(other.0) > TOLERANCE_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minutes(count: u64) -> UnixMillis {
        UnixMillis(count * 60_000)
    }

    #[test]
    fn only_a_majority_makes_a_clock_wrong_and_locks_follow_the_agreed_time() {
        // The first clock is this node's.
        for (clocks, expected) in [
            (&[Some(100)][..], Some((false, 100))),
            (&[Some(104), Some(100), Some(100)], Some((false, 104))),
            (&[Some(900), Some(100), Some(100)], Some((true, 100))),
            (&[Some(10), Some(100), Some(100)], Some((true, 100))),
            (&[Some(100), Some(900), Some(100)], Some((false, 100))),
            (&[Some(100), Some(900), Some(10)], Some((false, 100))),
            (&[Some(900), Some(100)], Some((false, 100))),
            (&[Some(100), Some(900)], Some((false, 100))),
            (&[Some(900), Some(100), None], Some((false, 100))),
            (&[Some(900), None, None], None),
        ] {
            let readings = Vec::from_iter(clocks.iter().map(|clock| clock.map(minutes)));
            let own = readings[0].unwrap();
            let found = ClockComparison::new(Instant::ZERO, own, &readings)
                .map(|comparison| (comparison.is_outvoted(), comparison.time(Instant::ZERO, own)));
            assert_eq!(found, expected.map(|(is_outvoted, time)| (is_outvoted, minutes(time))), "{clocks:?}");
        }
    }

    #[test]
    fn a_jump_expires_no_lock_before_the_next_comparison() {
        let comparison = ClockComparison::new(Instant::ZERO, minutes(100), &[Some(minutes(100)); 3]).unwrap();
        assert!(!comparison.is_outdated(Instant::ZERO, minutes(100)));
        assert!(comparison.is_outdated(Instant::ZERO, minutes(900)));
        assert_eq!(comparison.time(Instant::ZERO + Duration::from_secs(60), minutes(900)), minutes(101));
    }
}
