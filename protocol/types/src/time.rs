//! Monotonic time, supplied by the driver of a state machine.
//!
//! An [`Instant`] counts microseconds from an origin of the driver's choosing: the start of the
//! process in the node, the start of the run in the simulator. Instants of different processes
//! are never compared. Wall-clock time ([`UnixMillis`]) dates versions and decides what has expired.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::{DateTimePrinter, Pieces};

/// Dates are computed as civil times in UTC: jiff's `Timestamp` ends a day before the year 9999 does.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// RFC 3339 in UTC with `digits` digits of the second's fraction.
pub fn format_rfc3339(since_epoch: SignedDuration, digits: u8) -> String {
    let printer = DateTimePrinter::new().precision(Some(digits));
    format!("{}Z", printer.datetime_to_string(&EPOCH.saturating_add(since_epoch)))
}

/// The time since the Unix epoch of an RFC 3339 timestamp; negative before 1970.
pub fn parse_rfc3339(text: &str) -> Option<SignedDuration> {
    let pieces = Pieces::parse(text).ok().filter(|_| text.starts_with(|c: char| c.is_ascii_digit()))?;
    let offset = pieces.to_numeric_offset()?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH);
    Some(local - SignedDuration::from_secs(offset.seconds().into()))
}

/// A point in monotonic running time, in microseconds since the driver's origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The driver's origin.
    pub const ZERO: Self = Self(0);

    /// The instant `micros` microseconds after the origin.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Microseconds since the origin.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The time from `earlier` to `self`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.since(earlier)
    }
}

/// Milliseconds since the Unix epoch by some machine's wall clock. History and expiry use it; causal order never does.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, minicbor::Encode, minicbor::Decode,
)]
#[cbor(transparent)]
pub struct UnixMillis(#[n(0)] pub u64);

impl From<SystemTime> for UnixMillis {
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

/// Clamps to the last millisecond of the year 9999, the limit of date formats.
impl From<UnixMillis> for SystemTime {
    fn from(time: UnixMillis) -> Self {
        UNIX_EPOCH + Duration::from_millis(time.0.min(253_402_300_799_999))
    }
}

impl fmt::Display for UnixMillis {
    /// RFC 3339 in UTC with milliseconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format_rfc3339(self.since_epoch(), 3))
    }
}

impl UnixMillis {
    /// Whether this is before 1975, as on a machine without a battery clock that has not synchronized yet. The certificates
    /// that members show each other are valid from 1975, so such a machine rejects every connection.
    pub const fn is_unset(self) -> bool {
        self.0 < 157_766_400_000
    }

    /// RFC 3339 in UTC, in whole seconds.
    pub fn to_seconds_string(self) -> String {
        format_rfc3339(self.since_epoch(), 0)
    }

    fn since_epoch(self) -> SignedDuration {
        SignedDuration::from_millis(i64::try_from(self.0).unwrap_or(i64::MAX))
    }
}

/// A text that is not a [`UnixMillis`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an RFC 3339 time from 1970 on, such as 2026-03-01T12:00:00Z or 2026-03-01T13:00:00+01:00")]
pub struct InvalidTimestamp;

impl FromStr for UnixMillis {
    type Err = InvalidTimestamp;

    /// Reads RFC 3339 with any offset.
    fn from_str(text: &str) -> Result<Self, InvalidTimestamp> {
        let millis = parse_rfc3339(text).and_then(|since| u64::try_from(since.as_millis()).ok());
        millis.map(Self).ok_or(InvalidTimestamp)
    }
}

crate::text::text_in_json!(UnixMillis);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unix_times_print_as_rfc_3339() {
        assert_eq!(UnixMillis(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(UnixMillis(951_827_696_789).to_string(), "2000-02-29T12:34:56.789Z");
        assert_eq!(UnixMillis(1_798_761_599_001).to_string(), "2026-12-31T23:59:59.001Z");
        assert_eq!(UnixMillis(u64::MAX).to_string(), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn unix_times_are_read_with_any_offset_but_not_without_one() {
        for text in ["2000-02-29T12:34:56.789Z", "2000-02-29T13:34:56.789+01:00"] {
            assert_eq!(text.parse(), Ok(UnixMillis(951_827_696_789)), "{text}");
        }
        for bad in ["2000-02-29", "2000-02-29T12:34:56", "1969-12-31T23:59:59Z"] {
            assert_eq!(bad.parse::<UnixMillis>(), Err(InvalidTimestamp), "{bad}");
        }
        assert_eq!(UnixMillis(951_827_696_789).to_seconds_string(), "2000-02-29T12:34:56Z");
    }

    #[test]
    fn instants_never_run_backwards() {
        let early = Instant::from_micros(5);
        assert_eq!(early - (early + Duration::from_secs(1)), Duration::ZERO);
        assert_eq!(Instant::from_micros(u64::MAX) + Duration::MAX, Instant::from_micros(u64::MAX));
    }
}
