//! Dates as people and programs write them: the output of `date`, `ls -l`, `git log`, PowerShell and browsers.
//!
//! Each word is recognized by its form, so their order does not matter. An unknown word or a repeated field is an error.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};

use super::InvalidTime::{self, TwoDays, Unknown};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The fields parsed so far.
#[derive(Default)]
struct Fields {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// 0 for Monday.
    weekday: Option<i8>,
    /// `last`, as in `last friday`.
    last: Option<()>,
    /// 0 for `today` and 1 for `yesterday`.
    days_ago: Option<i8>,
    clock: Option<Time>,
    offset: Option<Offset>,
    is_utc: bool,
    /// Any other word of letters: perhaps the abbreviation of a zone.
    zone: Option<String>,
}

pub(super) fn parse(text: &str, now: Timestamp, local: &TimeZone) -> Result<Timestamp, InvalidTime> {
    // Browsers add the name of the zone in parentheses.
    let text = text.split_once(" (").filter(|_| text.ends_with(')')).map_or(text, |(before, _)| before);
    let text = text.to_lowercase().replace("a.m.", "am").replace("p.m.", "pm");
    let text = text.replace(" am", "am").replace(" pm", "pm");
    let mut fields = Fields::default();
    for word in text.split([' ', ',']).filter(|word| !matches!(*word, "" | "at" | "on" | "of")) {
        match numeric_date(word) {
            Some(date) => {
                let date = date?;
                set(&mut fields.year, date.year())
                    .and(set(&mut fields.month, date.month()))
                    .and(set(&mut fields.day, date.day()))
            }
            None => fields.read(word),
        }
        .ok_or(Unknown)?;
    }
    fields.resolve(now, local)
}

impl Fields {
    fn read(&mut self, word: &str) -> Option<()> {
        if let Some(rest) = ["utc", "gmt"].iter().find_map(|name| word.strip_prefix(name)) {
            self.is_utc = true;
            return if rest.is_empty() { Some(()) } else { set(&mut self.offset, offset(rest)?) };
        }
        let bare = word.trim_end_matches('.');
        let position = |names: &[&str]| {
            i8::try_from(names.iter().position(|name| bare.len() >= 3 && name.starts_with(bare))?).ok()
        };
        if let Some(month) = position(&MONTHS) {
            return set(&mut self.month, month + 1);
        } else if let Some(weekday) = position(&WEEKDAYS) {
            return set(&mut self.weekday, weekday);
        }
        let number = ["st", "nd", "rd", "th"].iter().find_map(|end| bare.strip_suffix(end)).unwrap_or(bare);
        match word {
            "today" => set(&mut self.days_ago, 0),
            "yesterday" => set(&mut self.days_ago, 1),
            "last" => set(&mut self.last, ()),
            "noon" => set(&mut self.clock, Time::new(12, 0, 0, 0).ok()?),
            "z" => set(&mut self.offset, Offset::UTC),
            _ if word.starts_with(['+', '-']) => set(&mut self.offset, offset(word)?),
            _ if is_number(word) && word.len() == 4 => set(&mut self.year, word.parse().ok()?),
            _ if is_number(number) && number.len() <= 2 => set(&mut self.day, number.parse().ok()?),
            _ if (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
                set(&mut self.zone, word.to_uppercase())
            }
            _ => {
                let (time, zone) = word.split_at(word.find(['+', '-', 'z']).unwrap_or(word.len()));
                set(&mut self.clock, clock(time)?)?;
                if zone.is_empty() { Some(()) } else { self.read(zone) }
            }
        }
    }

    fn resolve(&self, now: Timestamp, local: &TimeZone) -> Result<Timestamp, InvalidTime> {
        let zone =
            self.offset.or(self.is_utc.then_some(Offset::UTC)).map_or_else(|| local.clone(), TimeZone::fixed);
        let civil = self.date(zone.to_datetime(now).date())?.to_datetime(self.clock.unwrap_or_default());
        match &self.zone {
            // Without a time of day, the word is not a zone. It may be a part of the date in another language.
            Some(_) if self.clock.is_none() => Err(Unknown),
            Some(name) => named(civil, name, local)
                .filter(|at| zone.to_datetime(*at) == civil)
                .ok_or_else(|| InvalidTime::Zone(name.clone())),
            None => zone.to_timestamp(civil).map_err(|_| Unknown),
        }
    }

    fn date(&self, today: Date) -> Result<Date, InvalidTime> {
        let before = |days: i8| (0..days).try_fold(today, |day, _| day.yesterday().ok()).ok_or(Unknown);
        let weekday_of = |date: Date| date.weekday().to_monday_zero_offset();
        let date = match (self.year, self.month, self.day, self.days_ago, self.weekday, self.last) {
            (Some(year), Some(month), Some(day), None, _, None) => {
                Date::new(year, month, day).map_err(|_| Unknown)?
            }
            // `ls -l` leaves out the year of recent files. Leap years are up to eight years apart.
            (None, Some(month), Some(day), None, _, None) => (0..=8)
                .filter_map(|years| Date::new(today.year() - years, month, day).ok())
                .find(|date| *date <= today)
                .ok_or(Unknown)?,
            (None, None, None, Some(days), _, None) => before(days)?,
            (None, None, None, None, Some(weekday), last) => {
                match (weekday_of(today) - weekday).rem_euclid(7) {
                    0 if last.is_none() => return Err(TwoDays(before(7)?, today)),
                    0 => before(7)?,
                    days => before(days)?,
                }
            }
            (None, None, None, None, None, None) if self.clock.is_some() => today,
            _ => return Err(Unknown),
        };
        match self.weekday {
            Some(weekday) if weekday != weekday_of(date) => Err(InvalidTime::Weekday(date)),
            _ => Ok(date),
        }
    }
}

/// Fails if the field is set already.
fn set<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Reads three numbers with `-`, `/` or `.` between them; `None` for any other word. If the year is last, only one order of
/// day and month may be possible.
fn numeric_date(word: &str) -> Option<Result<Date, InvalidTime>> {
    let parts: Vec<&str> = word.split(['-', '/', '.']).collect();
    let [first, second, third] = parts[..] else { return None };
    let date = |year: &str, month: &str, day: &str| {
        Date::new(year.parse().ok().filter(|_| year.len() == 4)?, month.parse().ok()?, day.parse().ok()?).ok()
    };
    parts.iter().copied().all(is_number).then(|| {
        match (date(third, first, second), date(third, second, first)) {
            (Some(one), Some(other)) if one != other => Err(TwoDays(one, other)),
            (one, other) => one.or(other).or_else(|| date(first, second, third)).ok_or(Unknown),
        }
    })
}

/// `9:05`, `14:30:15.5`, `2:30pm` or `2pm`.
fn clock(word: &str) -> Option<Time> {
    let half =
        [("am", 0), ("pm", 12)].iter().find_map(|(end, hours)| Some((word.strip_suffix(end)?, *hours)));
    let (hour, rest) = match half {
        Some((digits, hours)) => {
            let (hour, rest) = digits.split_once(':').unwrap_or((digits, "00"));
            (hour.parse::<i8>().ok().filter(|hour| (1..=12).contains(hour))? % 12 + hours, rest)
        }
        None => word.split_once(':').and_then(|(hour, rest)| Some((hour.parse().ok()?, rest)))?,
    };
    // jiff's grammar would ignore a zone in brackets.
    format!("{hour:02}:{rest}").parse().ok().filter(|_| !rest.contains('['))
}

/// `+01:00`, `-0500`, `+03` or `+3`.
fn offset(word: &str) -> Option<Offset> {
    let (sign, digits) =
        word.strip_prefix('+').map(|rest| (1, rest)).or_else(|| Some((-1, word.strip_prefix('-')?)))?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "00"),
    };
    let number = |text: &str, limit| text.parse::<u8>().ok().filter(|number| *number < limit).map(i32::from);
    Offset::from_seconds(sign * (number(hours, 24)? * 3_600 + number(minutes, 60)? * 60)).ok()
}

/// The moment at which a zone showed this time under this abbreviation. That also settles the hour that repeats in autumn.
fn named(civil: DateTime, name: &str, zone: &TimeZone) -> Option<Timestamp> {
    let candidates =
        [zone.to_ambiguous_timestamp(civil).earlier(), zone.to_ambiguous_timestamp(civil).later()];
    candidates
        .into_iter()
        .flatten()
        .find(|at| zone.to_offset_info(*at).abbreviation().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use proptest::prelude::*;

    use super::*;
    use crate::typed::{is_reserved_time, time, time_in};

    fn utc(text: &str) -> SystemTime {
        time(text, SystemTime::UNIX_EPOCH).unwrap()
    }

    /// In Berlin, on Monday, 2 March 2026 at 18:00.
    fn read(text: &str) -> Result<SystemTime, InvalidTime> {
        time_in(text, utc("2026-03-02T17:00Z"), &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap())
    }

    #[test]
    fn one_moment_as_people_and_programs_write_it_in_any_case_and_with_extra_blanks() {
        for text in [
            "Sun Mar  1 14:30:00 CET 2026",
            "Sun Mar  1 13:30:00 UTC 2026",
            "Sun Mar  1 02:30:00 PM CET 2026",
            "Sun 01 Mar 2026 02:30:00 PM CET",
            "Sun  1 Mar 14:30:00 CET 2026",
            "Sun Mar  1 16:30:00 +03 2026",
            "Sun, 01 Mar 2026 14:30:00 +0100",
            "Sun Mar 1 08:30:00 2026 -0500",
            "Sun Mar 01 2026 14:30:00 GMT+0100 (Central European Standard Time)",
            "Sunday, March 1, 2026 2:30:00 PM",
            "Mar 1, 2026, 2:30\u{202f}PM",
            "1st of March 2026 at 2:30 p.m.",
            "Mar  1 14:30",
            "2026-03-01T14:30:00+01:00",
            "2026-03-01T14:30:00,000000000+01:00",
            "2026-03-01T13:30:00.000Z",
            "2026-03-01 14:30:00.000000000 +0100",
            "2026-03-01 14:30:00 +0100 CET",
            "2026-03-01 13:30 GMT",
            "2026-03-01 13:30 UTC",
            "2026-3-1 8:30-05:00",
            "2026/03/01 14:30",
            "yesterday at 14:30",
            "yesterday 13:30 UTC",
            "Sunday 14:30",
            "last Sunday 2:30pm",
            "27 hours 30 minutes ago",
        ] {
            let spaced = format!(" {}\r\n", text.replace(' ', " \t"));
            for variant in
                [text.to_owned(), text.to_lowercase(), text.to_uppercase(), spaced, format!("“{text}”")]
            {
                assert_eq!(read(&variant), Ok(utc("2026-03-01T13:30Z")), "{variant:?}");
            }
        }
    }

    #[test]
    fn what_is_left_out_is_taken_from_the_recent_past() {
        for (text, expected) in [
            ("An hour ago", "2026-03-02T16:00Z"),
            ("9:05 UTC", "2026-03-02T09:05Z"),
            ("12:15 am", "2026-03-01T23:15Z"),
            ("12pm", "2026-03-02T11:00Z"),
            ("yesterday noon", "2026-03-01T11:00Z"),
            ("last monday", "2026-02-22T23:00Z"),
            ("Dec 28 08:31", "2025-12-28T07:31Z"),
            ("Feb 29 12:00", "2024-02-29T11:00Z"),
            ("Mar  1  2025", "2025-02-28T23:00Z"),
            ("28.12.2025", "2025-12-27T23:00Z"),
            ("12/28/2025", "2025-12-27T23:00Z"),
            ("Sun Oct 26 02:30:00 CEST 2025", "2025-10-26T00:30Z"),
            ("Sun Oct 26 02:30:00 CET 2025", "2025-10-26T01:30Z"),
        ] {
            assert_eq!(read(text), Ok(utc(expected)), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            ("01/02/2026", "write 2026-01-02 or 2026-02-01"),
            ("1.2.2026 14:30", "write 2026-01-02 or 2026-02-01"),
            ("monday 14:30", "write 2026-02-23 or 2026-03-02"),
            ("Tue Mar 1 14:30:00 UTC 2026", "2026-03-01 is a Sunday"),
            ("Sun Mar 1 14:30:00 CST 2026", "CST is not the local time zone"),
            ("Sun Mar 1 14:30:00 CEST 2026", "CEST is not the local time zone"),
        ] {
            assert!(read(text).unwrap_err().to_string().contains(cause), "{text}: {:?}", read(text));
        }
        for text in
            ["14:30 PM", "0am", "1/2/26", "March", "March 2026", "Mar 1 2", "9:05 10:05", "last", "UTC", "an"]
        {
            assert_eq!(read(text), Err(Unknown), "{text}");
        }
    }

    #[test]
    fn these_spellings_can_name_a_snapshot() {
        assert!(
            ["Sun Mar  1 13:30:00 UTC 2026", "friday", "2pm", "Mar 1"]
                .iter()
                .all(|text| !is_reserved_time(text))
        );
        assert!(["yesterday", "2026-03-01", "2h"].into_iter().all(is_reserved_time));
    }

    proptest! {
        #[test]
        fn no_words_panic(text in "((mar|sun|last|utc|pm|z|ä|an|[0-9]{1,4}|[-+:./(),]) ?){0,9}") {
            let _ = read(&text);
        }
    }
}
