//! A modification time, as disks and the store keep it.

use std::fmt;
use std::fs::Metadata;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use jiff::SignedDuration;

use crate::time::{UnixMillis, format_rfc3339, parse_rfc3339};

/// From the second in which the year 0 begins to the one in which 9999 ends: RFC 3339 has years of four digits.
const SECONDS: RangeInclusive<i64> = -62_167_219_200..=253_402_300_799;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// The resolution of file times on this platform.
const TICK_NANOS: u32 = if cfg!(windows) { 100 } else { 1 };

/// A time of the years 0 to 9999, with nanoseconds. It is displayed as the attribute `mtime` stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time {
    seconds: i64,
    nanos: u32,
}

impl Time {
    /// The time `nanos` nanoseconds into a second since 1970; `None` if either is out of range.
    pub fn new(seconds: i64, nanos: u32) -> Option<Self> {
        (SECONDS.contains(&seconds) && i128::from(nanos) < NANOS_PER_SECOND)
            .then_some(Self { seconds, nanos })
    }

    /// The modification time of a local file, link or folder.
    pub fn of(found: &Metadata) -> Self {
        Self::nearest(found.modified().unwrap_or(SystemTime::UNIX_EPOCH))
    }

    /// The given time, clamped to the years 0 to 9999.
    pub fn nearest(time: SystemTime) -> Self {
        let nanos = match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => after.as_nanos().cast_signed(),
            Err(before) => -before.duration().as_nanos().cast_signed(),
        };
        let nanos = nanos.max(i128::from(*SECONDS.start()) * NANOS_PER_SECOND);
        let seconds = nanos.div_euclid(NANOS_PER_SECOND).min(i128::from(*SECONDS.end()));
        Self { seconds: seconds as i64, nanos: nanos.rem_euclid(NANOS_PER_SECOND) as u32 }
    }

    /// Parses RFC 3339 with any offset.
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_nanos(parse_rfc3339(text)?.as_nanos())
    }

    /// Parses decimal seconds since 1970, such as `1500000000.25` or `-1`. Digits below a nanosecond are dropped.
    pub fn parse_seconds(text: &str) -> Option<Self> {
        let (sign, number) = text.strip_prefix('-').map_or((1, text), |number| (-1, number));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let whole: i64 = whole.parse().ok()?;
        let nanos: i128 = format!("{fraction:0<9.9}").parse().ok()?;
        Self::from_nanos(sign * (i128::from(whole) * NANOS_PER_SECOND + nanos))
    }

    /// Decimal seconds since 1970, with nine digits of a fraction or none.
    pub fn to_seconds_string(self) -> String {
        let since = self.since_epoch();
        let sign = if since.is_negative() { "-" } else { "" };
        let size = since.unsigned_abs();
        match size.subsec_nanos() {
            0 => format!("{sign}{}", size.as_secs()),
            nanos => format!("{sign}{}.{nanos:09}", size.as_secs()),
        }
    }

    /// RFC 3339 in UTC, always with nine digits of a fraction.
    pub fn to_nanos_string(self) -> String {
        format_rfc3339(self.since_epoch(), 9)
    }

    /// Whole seconds since 1970, rounded down.
    pub const fn seconds(self) -> i64 {
        self.seconds
    }

    /// The nanoseconds after [`Self::seconds`].
    pub const fn nanos(self) -> u32 {
        self.nanos
    }

    /// Whether both are equal at the resolution that both have: some disks keep whole seconds only.
    pub const fn is_same(self, other: Self) -> bool {
        self.seconds == other.seconds
            && (self.nanos / TICK_NANOS == other.nanos / TICK_NANOS || self.nanos == 0 || other.nanos == 0)
    }

    fn from_nanos(nanos: i128) -> Option<Self> {
        let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok()?;
        Self::new(seconds, nanos.rem_euclid(NANOS_PER_SECOND) as u32)
    }

    fn since_epoch(self) -> SignedDuration {
        SignedDuration::from_secs(self.seconds) + SignedDuration::from_nanos(self.nanos.into())
    }
}

impl From<UnixMillis> for Time {
    fn from(time: UnixMillis) -> Self {
        Self::nearest(time.into())
    }
}

impl From<Time> for SystemTime {
    fn from(Time { seconds, nanos }: Time) -> Self {
        // Windows has no times before 1601.
        let seconds = if cfg!(windows) { seconds.max(-11_644_473_599) } else { seconds };
        let whole = Duration::from_secs(seconds.unsigned_abs());
        let second = if seconds < 0 { Self::UNIX_EPOCH - whole } else { Self::UNIX_EPOCH + whole };
        second + Duration::from_nanos(nanos.into())
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_rfc3339(self.since_epoch(), if self.nanos == 0 { 0 } else { 9 }))
    }
}
