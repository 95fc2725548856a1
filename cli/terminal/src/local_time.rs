//! Times in the local zone, in a form that `--at` reads back as the same moment.

use jiff::ZonedDateTime;
use jiff::tz::TimeZone;

/// Converts a word that is an RFC 3339 time in UTC. The punctuation around it and its fraction of a second stay.
pub(crate) fn convert(word: &str, zone: &TimeZone) -> Option<String> {
    let utc = word.trim_start_matches('(').trim_end_matches([')', ',', ';', ':', '.', '?']);
    let fraction = utc.strip_suffix('Z')?.get("2026-03-01T12:00:00".len()..)?;
    let time = ZonedDateTime::new(utc.parse().ok()?, zone.clone());
    let mut local = format!("{}{fraction}", time.strftime("%Y-%m-%d %H:%M:%S"));
    // When summer time ends, an hour repeats.
    if zone.to_ambiguous_timestamp(time.datetime()).is_ambiguous() {
        local += &time.strftime("%:z").to_string();
    }
    Some(word.replacen(utc, &local, 1))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use kepler_protocol::time::UnixMillis;
    use kepler_protocol::typed;

    use super::*;

    #[test]
    fn a_local_time_is_read_back_as_the_same_millisecond() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (utc, local) in [
            ("2026-12-31T23:30:00.120Z", "2027-01-01 00:30:00.120"),
            ("2026-03-29T01:00:00Z", "2026-03-29 03:00:00"),
            ("2026-10-25T00:30:00.999Z", "2026-10-25 02:30:00.999+02:00"),
            ("2026-10-25T01:30:00.999Z", "2026-10-25 02:30:00.999+01:00"),
        ] {
            assert_eq!(convert(utc, &berlin).as_deref(), Some(local));
            let read = typed::time_in(local, SystemTime::UNIX_EPOCH, &berlin).unwrap();
            assert_eq!(UnixMillis::from(read), utc.parse().unwrap());
            assert!(typed::is_reserved_time(local), "a snapshot could be named {local}");
        }
    }

    #[test]
    fn a_name_that_contains_a_time_is_not_converted() {
        for name in ["logs/2026-03-01T12:00:00Z", "2026-03-01T12:00:00Z.log", "20260301T120000Z", "Z"] {
            assert_eq!(convert(name, &TimeZone::UTC), None);
        }
    }
}
