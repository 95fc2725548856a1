//! How long repair waits for a disk that cannot be read.
//!
//! Such a disk is like a member that is away: a loose cable or a late mount must not move terabytes. Its chunks count as lacking
//! at once, but its node takes no repair traffic until the delay is over, or the disk is back and its files are indexed.

use std::time::Duration;

use kepler_types::time::Instant;

/// The shortest wait for a disk that is missing at a start. It may be mounted or unlocked after the node has started.
pub const AFTER_START: Duration = Duration::from_secs(300);

/// The longest wait for the scan of a disk that is back. The scan may hang.
const SCANNED_WITHIN: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outage {
    /// It has not been examined since the start.
    #[default]
    Unexamined,
    /// It can be read, and its files are indexed.
    Over,
    /// It cannot be read.
    Away { repair_at: Instant },
    /// It is back, but the database does not have its files yet.
    Scanning {
        /// The deadline from before its return. A disk that keeps dropping out during its scans gets no new delay.
        repair_at: Instant,
        /// When it came back.
        since: Instant,
    },
}

impl Outage {
    /// The disk was examined. `delay` is `REPAIR_DELAY_SECS`.
    pub fn handle_check(&mut self, now: Instant, is_readable: bool, delay: Duration) {
        *self = match (*self, is_readable) {
            (Self::Unexamined, true) => Self::Over,
            (Self::Unexamined, false) => Self::Away { repair_at: now + delay.max(AFTER_START) },
            (Self::Over, false) => Self::Away { repair_at: now + delay },
            (Self::Away { repair_at }, true) => Self::Scanning { repair_at, since: now },
            (Self::Scanning { repair_at, .. }, false) => Self::Away { repair_at },
            (unchanged, _) => unchanged,
        };
    }

    /// All files of the disk have been compared with the database.
    pub const fn handle_scan(&mut self) {
        if let Self::Scanning { .. } = self {
            *self = Self::Over;
        }
    }

    /// How much longer repair waits at most; `None` if it does not.
    pub fn wait(&self, now: Instant) -> Option<Duration> {
        let until = match *self {
            Self::Unexamined | Self::Over => return None,
            Self::Away { repair_at } => repair_at,
            Self::Scanning { repair_at, since } => repair_at.max(since + SCANNED_WITHIN),
        };
        (now < until).then(|| until.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    /// A disk that was found readable or not at these seconds.
    fn checked(checks: &[(u64, bool)]) -> Outage {
        let mut outage = Outage::default();
        checks.iter().for_each(|(second, is_readable)| outage.handle_check(at(*second), *is_readable, DELAY));
        outage
    }

    #[test]
    fn the_delay_counts_from_the_first_check_that_misses_the_disk() {
        assert_eq!(checked(&[(0, true), (1, true)]).wait(at(1)), None);
        let outage = checked(&[(0, true), (10, false), (20, false)]);
        assert_eq!((outage.wait(at(20)), outage.wait(at(40))), (Some(Duration::from_secs(20)), None));
    }

    #[test]
    fn a_disk_that_is_missing_at_the_start_is_awaited_for_five_minutes_or_a_longer_delay() {
        assert_eq!(checked(&[(0, false)]).wait(at(0)), Some(AFTER_START));
        let mut outage = Outage::default();
        outage.handle_check(at(0), false, 2 * AFTER_START);
        assert_eq!(outage.wait(at(0)), Some(2 * AFTER_START));
    }

    #[test]
    fn a_disk_that_is_back_is_awaited_until_it_is_scanned_but_not_for_ever() {
        let mut outage = checked(&[(0, true), (10, false), (100, true), (101, true)]);
        assert_eq!(outage.wait(at(100)), Some(SCANNED_WITHIN));
        outage.handle_scan();
        assert_eq!(outage.wait(at(101)), None);
    }

    #[test]
    fn only_a_complete_return_earns_a_new_delay() {
        let mut outage = checked(&[(0, true), (10, false), (20, true), (35, false)]);
        outage.handle_scan();
        assert_eq!(outage.wait(at(35)), Some(Duration::from_secs(5)));
        outage.handle_check(at(36), true, DELAY);
        outage.handle_scan();
        outage.handle_check(at(37), false, DELAY);
        assert_eq!(outage.wait(at(37)), Some(DELAY));
    }
}
