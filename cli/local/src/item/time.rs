//! When something was changed, as disks and the store keep it.

use std::fmt;
use std::fs::Metadata;
use std::time::{Duration, SystemTime};

use jiff::SignedDuration;
use kepler_protocol::time::{format_rfc3339, parse_rfc3339};

use crate::platform::TICK_NANOS;

/// The seconds in which the year 0 begins and the year 9999 ends: the formats of dates have four digits.
const SECONDS: std::ops::RangeInclusive<i64> = -62_167_219_200..=253_402_300_799;

/// A time of the years 0 to 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// Since 1970; negative before.
    seconds: i64,
    /// After that second.
    nanos: u32,
}

impl Time {
    /// The modification time of a file, link or folder.
    pub fn of(found: &Metadata) -> Self {
        Self::nearest(found.modified().unwrap_or(SystemTime::UNIX_EPOCH))
    }

    /// The given time, clamped to the years 0 to 9999.
    pub fn nearest(time: SystemTime) -> Self {
        let nanos = match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => after.as_nanos().cast_signed(),
            Err(before) => -before.duration().as_nanos().cast_signed(),
        };
        let nanos = nanos.max(i128::from(*SECONDS.start()) * 1_000_000_000);
        let seconds = nanos.div_euclid(1_000_000_000).min(i128::from(*SECONDS.end()));
        Self { seconds: seconds as i64, nanos: nanos.rem_euclid(1_000_000_000) as u32 }
    }

    /// A time as the store keeps it.
    pub fn parse(text: &str) -> Option<Self> {
        let nanos = parse_rfc3339(text)?.as_nanos();
        let seconds = i64::try_from(nanos.div_euclid(1_000_000_000)).ok().filter(|s| SECONDS.contains(s))?;
        Some(Self { seconds, nanos: u32::try_from(nanos.rem_euclid(1_000_000_000)).ok()? })
    }

    /// Whether both are the same, as far as both sides can say: some disks keep whole seconds only.
    pub const fn is_same(self, other: Self) -> bool {
        self.seconds == other.seconds
            && (self.nanos / TICK_NANOS == other.nanos / TICK_NANOS || self.nanos == 0 || other.nanos == 0)
    }
}

impl TryFrom<SystemTime> for Time {
    type Error = std::time::SystemTimeError;

    /// # Errors
    /// It is before 1970.
    fn try_from(time: SystemTime) -> Result<Self, Self::Error> {
        let since = time.duration_since(SystemTime::UNIX_EPOCH)?;
        let seconds = i64::try_from(since.as_secs()).unwrap_or(i64::MAX).min(*SECONDS.end());
        Ok(Self { seconds, nanos: since.subsec_nanos() })
    }
}

impl From<Time> for SystemTime {
    fn from(Time { seconds, nanos }: Time) -> Self {
        // Windows has no times before 1601.
        let seconds = if cfg!(windows) { seconds.max(-11_644_473_599) } else { seconds };
        let (whole, part) = (Duration::from_secs(seconds.unsigned_abs()), Duration::from_nanos(nanos.into()));
        let second = if seconds < 0 { Self::UNIX_EPOCH - whole } else { Self::UNIX_EPOCH + whole };
        second + part
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = SignedDuration::from_secs(self.seconds) + SignedDuration::from_nanos(self.nanos.into());
        f.write_str(&format_rfc3339(since, if self.nanos == 0 { 0 } else { 9 }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_before_1970_are_written_and_read_like_others() {
        for (seconds, nanos, text) in [
            (0, 0, "1970-01-01T00:00:00Z"),
            (-1, 0, "1969-12-31T23:59:59Z"),
            (-1, 500_000_000, "1969-12-31T23:59:59.500000000Z"),
            (-14_182_940, 0, "1969-07-20T20:17:40Z"),
            (*SECONDS.start(), 1, "0000-01-01T00:00:00.000000001Z"),
            (*SECONDS.end(), 0, "9999-12-31T23:59:59Z"),
        ] {
            let time = Time { seconds, nanos };
            assert_eq!(time.to_string(), text);
            assert_eq!(Time::parse(text), Some(time), "{text}");
        }
        for bad in
            ["", "196", "1969", "196\u{fc}-01-01T00:00:00Z", "1969-02-30T00:00:00Z", "+969-01-01T00:00:00Z"]
        {
            assert_eq!(Time::parse(bad), None, "{bad}");
        }
    }
}
