//! Decides when a wall clock that has jumped is believed.
//!
//! A majority of clocks protects history from one wrong clock, but a lone node is its own majority, and several nodes can share
//! a bad time server. So a node also compares its wall clock with its running time. Their difference, the *offset*, changes
//! only when the clock is set or the node was stopped. A new offset is believed once it has lasted long enough, and until then
//! nothing expires. The node stores the believed offset, so a restart with a wrong clock is noticed too.

use std::time::Duration;

use kepler_types::time::{Instant, UnixMillis};

use super::calls::Time;
use super::{DAY, HOUR, SKEW, later, millis};

/// The longest time for which a clock is doubted.
const LONGEST_DOUBT: Duration = DAY;

/// After a longer jump, expiry waits for at least [`SHORTEST_DOUBT_OF_EXPIRY`].
const LONG_JUMP: Duration = DAY.saturating_mul(2);
const SHORTEST_DOUBT_OF_EXPIRY: Duration = HOUR;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockPurpose {
    /// Deleting by date, which cannot be undone.
    Expiry,
    /// Starting and dating backups. A machine that runs for a few minutes each week must get to make one.
    Backups,
}

/// The wall clock of one node.
#[derive(Clone, Copy, Debug)]
pub struct SteadyClock {
    purpose: ClockPurpose,
    believed: Option<i64>,
    /// Another offset that the clock has shown since this running time.
    doubted: Option<(i64, Duration)>,
}

/// The time that a node believed at a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    pub time: UnixMillis,
    pub at: Instant,
}

impl SteadyClock {
    /// Continues from a stored [offset](Self::offset). Without one, the first reading is believed.
    pub const fn new(purpose: ClockPurpose, offset: Option<i64>) -> Self {
        Self { purpose, believed: offset, doubted: None }
    }

    /// The believed offset in milliseconds, which the node stores whenever it changes.
    pub const fn offset(&self) -> Option<i64> {
        self.believed
    }

    /// Takes a reading of the wall clock and of all the time that the node ever ran, and returns the believed time.
    pub fn read(&mut self, wall: UnixMillis, running: Duration) -> UnixMillis {
        let offset = wall.0.checked_signed_diff(millis(running)).unwrap_or(i64::MAX);
        let agrees = |other: i64| other.abs_diff(offset) <= millis(SKEW);
        let Some(believed) = self.believed.filter(|believed| !agrees(*believed)) else {
            // A machine without a battery starts in 1970, and is set a moment later.
            self.believed = self.believed.or((!wall.is_unset()).then_some(offset));
            self.doubted = None;
            return wall;
        };
        let (_, since) = self.doubted.filter(|(doubted, _)| agrees(*doubted)).unwrap_or((offset, running));
        let jump = Duration::from_millis(believed.abs_diff(offset));
        if !wall.is_unset() && running.saturating_sub(since) >= doubt_after(jump, self.purpose) {
            (self.believed, self.doubted) = (Some(offset), None);
            return wall;
        }
        self.doubted = Some((offset, since));
        UnixMillis(millis(running).saturating_add_signed(believed))
    }
}

impl ClockReading {
    /// Whether both this node's clock and the majority's are ahead of the believed time. A node whose own clock is steady
    /// follows the majority.
    pub fn doubts(self, time: Time, now: Instant) -> bool {
        time.own.min(time.agreed) > later(self.time, now.since(self.at) + SKEW)
    }
}

/// How long a clock is doubted after a jump of *d* days: *d*² seconds. So a jump that would empty a long history gets
/// time to be corrected.
fn doubt_after(jump: Duration, purpose: ClockPurpose) -> Duration {
    let days = jump.as_secs() / DAY.as_secs();
    let doubt = Duration::from_secs(days.saturating_mul(days)).min(LONGEST_DOUBT);
    match purpose {
        ClockPurpose::Expiry if jump > LONG_JUMP + SKEW => doubt.max(SHORTEST_DOUBT_OF_EXPIRY),
        ClockPurpose::Expiry | ClockPurpose::Backups => doubt,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: UnixMillis = UnixMillis(1_800_000_000_000);

    /// How many days ahead the believed time is after `seconds` of running time, when the clock is `days` ahead.
    fn read(clock: &mut SteadyClock, seconds: u64, days: i64) -> i64 {
        let (running, day) = (Duration::from_secs(seconds), millis(DAY) as i64);
        let right = later(NOON, running);
        let believed = clock.read(UnixMillis(right.0.saturating_add_signed(days * day)), running);
        believed.0.checked_signed_diff(right.0).unwrap() / day
    }

    fn steady() -> SteadyClock {
        let mut clock = SteadyClock::new(ClockPurpose::Backups, None);
        assert_eq!(read(&mut clock, 0, 0), 0);
        clock
    }

    #[test]
    fn a_jump_is_believed_once_it_has_lasted() {
        for (days, wait) in [(3, 9), (30, 900), (365, 86_400), (-30, 900)] {
            let mut clock = steady();
            let believed = [100, 99 + wait, 100 + wait].map(|second| read(&mut clock, second, days));
            assert_eq!(believed, [0, 0, days]);
        }
    }

    #[test]
    fn expiry_waits_for_at_least_an_hour_after_a_jump_of_over_two_days() {
        for (days, wait) in [(2, 4), (3, 3_600), (8, 3_600), (100, 10_000), (365, 86_400)] {
            let mut clock = SteadyClock::new(ClockPurpose::Expiry, steady().offset());
            let believed = [100, 99 + wait, 100 + wait].map(|second| read(&mut clock, second, days));
            assert_eq!(believed, [0, 0, days]);
        }
    }

    #[test]
    fn a_jump_that_is_corrected_or_followed_by_another_starts_again() {
        let mut clock = steady();
        for (second, days) in [(1, 30), (800, 0), (801, 30), (1_600, 30), (1_650, 31), (2_500, 31)] {
            assert_eq!(read(&mut clock, second, days), 0, "at {second}");
        }
    }

    #[test]
    fn a_node_that_starts_with_a_wrong_clock_remembers_the_right_one() {
        let mut restarted = SteadyClock::new(ClockPurpose::Backups, steady().offset());
        assert_eq!([read(&mut restarted, 5, 365), read(&mut restarted, 3_600, 365)], [0, 0]);
        assert_eq!((read(&mut restarted, 3_601, 0), restarted.offset()), (0, steady().offset()));
    }

    #[test]
    fn a_clock_that_was_never_set_is_not_remembered() {
        for mut clock in [SteadyClock::new(ClockPurpose::Backups, None), steady()] {
            for days in [0, 2] {
                clock.read(later(UnixMillis(0), DAY * days), DAY * days);
            }
            assert_eq!((read(&mut clock, 3 * 86_400, 0), clock.offset()), (0, steady().offset()));
        }
    }
}
