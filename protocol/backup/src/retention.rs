//! Which snapshots are kept: those of the last day, and the newest of some days, weeks, months and years.
//!
//! Only periods that have a snapshot count, so neither a pause nor a wrong clock expires them all. Complete and incomplete
//! snapshots are counted apart, so one that lacks files never displaces one that has them.

use std::collections::BTreeSet;

use kepler_api::{BackupRetention, DAY};
use kepler_types::time::UnixMillis;

use crate::age;

/// For each snapshot, given by its time and whether it is complete, whether it is kept. The newest comes first.
pub fn kept(
    snapshots: impl Iterator<Item = (UnixMillis, bool)>,
    keep: BackupRetention,
    now: UnixMillis,
) -> Vec<bool> {
    // At least one day, so that the newest snapshot stays.
    let counts = [keep.daily.max(1), keep.weekly, keep.monthly, keep.yearly].map(usize::from);
    let mut seen: [[BTreeSet<u64>; 4]; 2] = Default::default();
    let keeps = |(time, is_complete): (UnixMillis, bool)| {
        let mut is_kept = age(time, now) < DAY;
        for ((seen, period), most) in seen[usize::from(is_complete)].iter_mut().zip(periods(time)).zip(counts)
        {
            is_kept |= seen.len() < most && seen.insert(period);
        }
        is_kept
    };
    snapshots.map(keeps).collect()
}

/// The numbers of its day, week, month and year, in UTC.
fn periods(time: UnixMillis) -> [u64; 4] {
    let day = time.0 / 1000 / DAY.as_secs();
    let date = jiff::civil::date(1970, 1, 1).saturating_add(age(UnixMillis(0), time));
    // 1970 began on a Thursday.
    [day, (day + 3) / 7, date.year() as u64 * 12 + date.month() as u64, date.year() as u64]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ages in days of what is kept of three years of daily snapshots, which end on Sunday, 15 March 2026.
    fn ages(incomplete: u64, now: &str) -> Vec<u64> {
        ages_with(BackupRetention::default(), incomplete, now)
    }

    fn ages_with(keep: BackupRetention, incomplete: u64, now: &str) -> Vec<u64> {
        let last: UnixMillis = "2026-03-15T03:00:00Z".parse().unwrap();
        let snapshots = (0..1095).map(|days| (UnixMillis(last.0 - days * 86_400_000), days >= incomplete));
        (0..)
            .zip(kept(snapshots, keep, now.parse().unwrap()))
            .filter_map(|(days, is_kept)| is_kept.then_some(days))
            .collect()
    }

    #[test]
    fn days_weeks_and_months_are_kept_whatever_the_clock_says() {
        let expected = [0, 1, 2, 3, 4, 5, 6, 7, 14, 15, 21, 43, 74, 105, 135, 166, 196, 227, 258, 288, 319];
        assert_eq!(ages(0, "2026-03-15T04:00:00Z"), expected);
        assert_eq!(ages(0, "2099-01-01T00:00:00Z"), expected);
    }

    #[test]
    fn a_chosen_retention_keeps_its_periods_and_always_the_newest() {
        let nothing = BackupRetention { daily: 0, weekly: 0, monthly: 0, yearly: 0 };
        let now = "2026-04-01T00:00:00Z";
        assert_eq!(ages_with(nothing, 0, now), [0]);
        assert_eq!(ages_with(BackupRetention { daily: 2, yearly: 3, ..nothing }, 0, now), [0, 1, 74, 439]);
    }

    #[test]
    fn years_of_incomplete_snapshots_do_not_displace_a_complete_one() {
        let kept = ages(800, "2026-03-15T04:00:00Z");
        assert!(kept.contains(&0) && kept.contains(&800) && !kept.contains(&799), "{kept:?}");
    }
}
