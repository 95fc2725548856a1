//! Durations and points in time as people write them.

mod words;

use std::time::{Duration, SystemTime};

use jiff::civil::{Date, Time};
use jiff::fmt::rfc2822;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{Span, SpanRelativeTo, Timestamp};

use super::value;

/// A duration has no calendar: a month is 30.44 days and a year 365.25.
const MONTH_SECS: u64 = 2_630_016;
const YEAR_SECS: u64 = 31_557_600;

const HOUR: Duration = Duration::from_secs(3_600);

/// A text that is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    /// It has none of the known forms.
    #[error("expected a duration with a unit, such as 90s, 12h, 1h30m or 7 days")]
    Unknown,
    /// This number has the unit `m`, where months are as likely as minutes.
    #[error("{0}m is ambiguous: write {0}min for minutes, or {0}mo for months")]
    MinutesOrMonths(String),
}

/// A text that is not a point in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTime {
    /// It has none of the known forms.
    #[error(
        "expected an age, such as \"2d ago\", or a date with the year first, such as 2026-03-01 or \
         2026-03-01T12:00+01:00"
    )]
    Unknown,
    /// It can mean two days.
    #[error("the date is ambiguous: write {0} or {1}")]
    TwoDays(Date, Date),
    /// The weekday is not that of this date.
    #[error("{0} is a {weekday}, not the weekday that was given", weekday = .0.strftime("%A"))]
    Weekday(Date),
    /// An abbreviation such as CST stands for several zones, so only that of the local zone is accepted.
    #[error("{0} is not the local time zone at that time: write an offset instead, such as +01:00")]
    Zone(String),
}

/// Parses `90s`, `1.5h`, `1h30m`, `2 days, 3 hours` or ISO 8601 (`PT1H`). `m` is a minute. `M` is a month, except after hours.
///
/// # Errors
/// A number has no unit, a unit is unknown, or the duration is negative or too long.
pub fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    let text = value(text);
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if text.starts_with(['P', 'p']) {
        return span_length(text).ok_or(InvalidDuration::Unknown);
    }
    let mut total = Duration::ZERO;
    let mut before = None;
    for (number, unit) in terms(text) {
        let one = unit_length(if unit == "M" && before == Some(HOUR) { "m" } else { unit });
        let sum = one.and_then(|one| total.checked_add(multiple(number, one)?));
        (total, before) = (sum.ok_or(InvalidDuration::Unknown)?, one);
    }
    before.map(|_| total).ok_or(InvalidDuration::Unknown)
}

/// Like [`duration`], for how long data is kept. There a misread `6m` would destroy it.
///
/// # Errors
/// Also for an `m` that no other unit shows to be minutes, as those in `1h30m` and `5m30s` do.
pub fn retention(text: &str) -> Result<Duration, InvalidDuration> {
    let total = duration(text)?;
    let terms = terms(value(text));
    let is_below = |at: usize, secs| unit_length(terms[at].1).is_some_and(|one| one.as_secs() < secs);
    let is_minutes = |at: usize| {
        (0..at).any(|other| is_below(other, MONTH_SECS))
            || (at + 1..terms.len()).any(|other| is_below(other, 60))
    };
    match (0..terms.len()).find(|at| terms[*at].1 == "m" && !is_minutes(*at)) {
        Some(at) if !total.is_zero() && !value(text).starts_with(['P', 'p']) => {
            Err(InvalidDuration::MinutesOrMonths(terms[at].0.to_owned()))
        }
        _ => Ok(total),
    }
}

/// Like [`time_in`] in UTC.
///
/// # Errors
/// As [`time_in`].
pub fn time(text: &str, now: SystemTime) -> Result<SystemTime, InvalidTime> {
    time_in(text, now, &TimeZone::UTC)
}

/// Parses an age (`2d`, `2d ago`), an ISO 8601 or RFC 2822 date, `@` and Unix seconds, or a date as people and programs such
/// as `date` and `ls -l` write it. A date without an offset is in `zone`, and so are `today` and `yesterday`, which mean the
/// start of that day unless a time follows. `14:30` alone is today.
///
/// # Errors
/// It is none of these. `01/02/2026` is refused because it means different days in different countries.
pub fn time_in(text: &str, now: SystemTime, zone: &TimeZone) -> Result<SystemTime, InvalidTime> {
    if let Some(at) = standard(text, now, zone) {
        return Ok(at);
    }
    let words: Vec<&str> = value(text).split_whitespace().collect();
    let article =
        words.first().filter(|word| word.eq_ignore_ascii_case("a") || word.eq_ignore_ascii_case("an"));
    let tidy = article.map_or_else(|| words.join(" "), |_| format!("1 {}", words[1..].join(" ")));
    if let Some(at) = standard(&tidy, now, zone) {
        return Ok(at);
    }
    let now = Timestamp::try_from(now).map_err(|_| InvalidTime::Unknown)?;
    words::parse(&tidy, now, zone)?.try_into().map_err(|_| InvalidTime::Unknown)
}

/// Whether a text is always a time, and so cannot name a snapshot. The other spellings, such as the output of `date`, can;
/// they are times only if no snapshot has that name. This set must not grow, because such snapshots may exist.
pub fn is_reserved_time(text: &str) -> bool {
    standard(text, SystemTime::UNIX_EPOCH, &TimeZone::UTC).is_some()
}

/// The spellings of [`is_reserved_time`].
fn standard(text: &str, now: SystemTime, zone: &TimeZone) -> Option<SystemTime> {
    let text = value(text);
    let today = Timestamp::try_from(now).ok().map(|now| zone.to_datetime(now).date());
    let lower = text.to_ascii_lowercase();
    if lower == "now" {
        return Some(now);
    }
    if let Ok(age) = age(&text[..lower.strip_suffix("ago").map_or(text.len(), str::len)]) {
        return Some(now - age.min(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()));
    }
    let on = |day: Option<Date>, clock: &str| zone.to_timestamp(day?.to_datetime(time_of_day(clock)?)).ok();
    let at = match lower.split_once(' ').unwrap_or((lower.as_str(), "00:00")) {
        ("today", clock) => on(today, clock),
        ("yesterday", clock) => on(today.and_then(|today| today.yesterday().ok()), clock),
        _ => on(today, text).or_else(|| timestamp(text, zone)),
    };
    at?.try_into().ok()
}

/// A duration, also with an article for its number: `an hour`.
fn age(text: &str) -> Result<Duration, InvalidDuration> {
    match text.split_once(' ') {
        Some(("a" | "an", unit)) => duration(&format!("1 {unit}")),
        _ => duration(text),
    }
}

/// `14:30` or `14:30:15`. jiff's own grammar would also take `14` and `1430`.
fn time_of_day(text: &str) -> Option<Time> {
    ["%H:%M", "%H:%M:%S"].into_iter().find_map(|format| Time::strptime(format, text.trim()).ok())
}

fn timestamp(text: &str, zone: &TimeZone) -> Option<Timestamp> {
    if let Some(seconds) = text.strip_prefix('@') {
        return Timestamp::from_second(seconds.parse().ok()?).ok();
    }
    if let Ok(at) = rfc2822::DateTimeParser::new().parse_timestamp(text) {
        return Some(at);
    }
    // `git log` and `ls --full-time` put a space before the offset.
    let iso = text.trim_end_matches("UTC").trim_end().replace(" +", "+").replace(" -", "-");
    let pieces = Pieces::parse(&iso).ok()?;
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    match pieces.to_numeric_offset() {
        Some(offset) => offset.to_timestamp(civil).ok(),
        // A zone's name alone would need the machine's zone database; ignoring it would be wrong.
        None if pieces.time_zone_annotation().is_some() => None,
        None if text.ends_with("UTC") => Offset::UTC.to_timestamp(civil).ok(),
        None => zone.to_timestamp(civil).ok(),
    }
}

fn take_while(text: &str, wanted: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !wanted(c)).unwrap_or(text.len()))
}

/// The numbers of a duration with their units. It ends with the first one that lacks its unit.
fn terms(mut rest: &str) -> Vec<(&str, &str)> {
    let mut terms = Vec::new();
    while !rest.is_empty() {
        let (number, after) = take_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = take_while(after.trim_start(), char::is_alphabetic);
        terms.push((number, unit));
        rest = if unit.is_empty() { "" } else { after.trim_start_matches([' ', ',']) };
    }
    terms
}

/// jiff names the units; its own grammar would refuse `1.5d` and `30m 1h`.
fn unit_length(unit: &str) -> Option<Duration> {
    let unit = if unit == "M" { "mo".to_owned() } else { unit.to_lowercase() };
    span_length(&format!("1{unit}"))
}

fn multiple(number: &str, one: Duration) -> Option<Duration> {
    let nanos = (number.parse::<f64>().ok()? * one.as_nanos() as f64).round() as u128;
    let secs = u64::try_from(nanos / 1_000_000_000).ok()?;
    Some(Duration::new(secs, (nanos % 1_000_000_000) as u32))
}

fn span_length(text: &str) -> Option<Duration> {
    let span: Span = text.parse().ok()?;
    let years = u64::try_from(span.get_years()).ok()?;
    let months = u64::try_from(span.get_months()).ok()?;
    let rest = span.years(0).months(0).to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(rest).ok()?.checked_add(Duration::from_secs(years * YEAR_SECS + months * MONTH_SECS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_in_the_usual_spellings() {
        for (text, secs) in [
            ("0", 0),
            ("90s", 90),
            ("90min", 5_400),
            ("1.5h", 5_400),
            ("1h30m", 5_400),
            ("30m 1h", 5_400),
            ("1H30M", 5_400),
            ("PT1H30M", 5_400),
            ("2 Days, 3 hours", 183_600),
            ("'0.5d'\r", 43_200),
            ("2w", 1_209_600),
            ("1M", MONTH_SECS),
            ("1 month", MONTH_SECS),
            ("10y", 10 * YEAR_SECS),
            ("2000msec", 2),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_secs(secs)), "{text}");
        }
        for bad in
            ["", "7", "d", "-1d", "-P1D", "1 fortnight", "1,5h", "1.2.3h", "2d ago", "99999999999999999999y"]
        {
            assert_eq!(duration(bad), Err(InvalidDuration::Unknown), "{bad}");
        }
    }

    #[test]
    fn a_retention_is_refused_where_m_may_mean_months() {
        for text in ["6m", " 6 m", "1y6m", "6m 2d"] {
            let refusal = retention(text).unwrap_err().to_string();
            assert_eq!(refusal, "6m is ambiguous: write 6min for minutes, or 6mo for months", "{text}");
        }
        for text in
            ["6min", "6mo", "6M", "6 Months", "1h30m", "1d30m", "5m30s", "0m", "0", "PT6M", "p6m", "30d"]
        {
            assert!(retention(text).is_ok() && retention(text) == duration(text), "{text}");
        }
    }

    #[test]
    fn only_a_time_without_an_offset_depends_on_the_zone() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        // Half past midnight there, after the day on which summer time began.
        let now = time("2026-03-29T22:30Z", SystemTime::UNIX_EPOCH).unwrap();
        for (text, utc) in [
            ("today", "2026-03-29T22:00Z"),
            ("yesterday", "2026-03-28T23:00Z"),
            ("Yesterday 14:00", "2026-03-29T12:00Z"),
            ("0:15:30", "2026-03-29T22:15:30Z"),
            ("2026-03-01", "2026-02-28T23:00Z"),
            ("2026-03-29 14:30", "2026-03-29T12:30Z"),
            ("2026-03-29 14:30 UTC", "2026-03-29T14:30Z"),
            ("2026-03-29T14:30-01:00", "2026-03-29T15:30Z"),
            ("1d ago", "2026-03-28T22:30Z"),
        ] {
            assert_eq!(time_in(text, now, &berlin).unwrap(), time(utc, now).unwrap(), "{text}");
        }
    }

    #[test]
    fn times_in_the_usual_spellings() {
        const MARCH_1: u64 = 1_772_323_200;
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        let (noon, now) = (MARCH_1 + 43_200, at(MARCH_1 + 43_200 + 86_400));
        for (text, secs) in [
            ("1d", noon),
            ("1d ago", noon),
            ("24 hours ago", noon),
            ("a day ago", noon),
            ("yesterday", MARCH_1),
            ("2026-03-01", MARCH_1),
            ("2026-03-01 12:00", noon),
            ("2026-03-01 12:00:00 UTC", noon),
            ("2026-03-01T12:00:00.000Z", noon),
            ("2026-03-01T13:00:00+01:00", noon),
            ("2026-03-01 07:00:00 -0500", noon),
            ("Sun, 01 Mar 2026 12:00:00 GMT", noon),
            ("@1772366400", noon),
            ("9999y", 0),
        ] {
            assert_eq!(time(text, now), Ok(at(secs)), "{text}");
        }
        for bad in
            ["", "ago", "2026-02-30", "2026-03-01T12:00[Europe/Paris]", "soon", "14", "25:00", "today 3"]
        {
            assert_eq!(time(bad, now), Err(InvalidTime::Unknown), "{bad}");
        }
    }
}
