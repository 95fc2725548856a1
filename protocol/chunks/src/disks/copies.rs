//! When a disk gets a new copy of the database, and which earlier copies stay beside it.
//!
//! A database can have seen every write and still be wrong: a fault or a mistaken purge may have removed its files.

use std::time::Duration;

use kepler_catalog::seen::Seen;

/// The bytes that may be copied in each interval, however little has changed.
const ALWAYS_WORTH: u64 = 64 << 20;

/// The further bytes that each change justifies.
const WORTH_OF_A_CHANGE: u64 = 4 << 20;

/// The most intervals that a change waits for its copy.
const MAX_INTERVALS: u64 = 7;

/// The age at which an outdated copy of `bytes` is renewed, after so many `changes` of names and chunks.
pub fn renewal_age(interval: Duration, bytes: u64, changes: u64) -> Duration {
    let worth = changes.saturating_mul(WORTH_OF_A_CHANGE).saturating_add(ALWAYS_WORTH);
    interval.saturating_mul(bytes.div_ceil(worth).clamp(1, MAX_INTERVALS) as u32)
}

/// An earlier copy, all of whose writes the new one has seen.
#[derive(Clone, Debug)]
pub struct SupersededCopy {
    /// The writes that it knows.
    pub writes: Seen,
    /// Its number of names.
    pub names: u64,
}

/// The positions of the copies that stay beside a new one with so many `names`: the latest, and the fullest if the new one
/// has fewer than half of its names. `copies` are in the order of their times, which only break ties.
pub fn retained(copies: &[SupersededCopy], names: u64) -> Vec<usize> {
    let all = || copies.iter().enumerate();
    let latest =
        all().reduce(|best, next| if next.1.writes.is_superset(&best.1.writes) { next } else { best });
    let fullest = all().max_by_key(|(_, copy)| copy.names).filter(|(_, copy)| names < copy.names.div_ceil(2));
    latest.into_iter().chain(fullest).map(|(at, _)| at).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(writes: u64, names: u64) -> SupersededCopy {
        let mut seen = Seen::default();
        for sequence in 1..=writes {
            seen.insert(format!("a.0123456789abcdef.{sequence}").parse().unwrap());
        }
        SupersededCopy { writes: seen, names }
    }

    #[test]
    fn only_a_large_database_with_few_changes_is_copied_less_often() {
        let intervals = |mib: u64, changes| renewal_age(Duration::from_secs(1), mib << 20, changes).as_secs();
        assert_eq!(intervals(64, 0), 1);
        assert_eq!([1, 100, 250].map(|changes| intervals(1_000, changes)), [7, 3, 1]);
    }

    #[test]
    fn the_previous_copy_stays_and_so_does_one_from_before_most_files_went() {
        assert!(retained(&[], 5).is_empty());
        assert_eq!(retained(&[copy(1, 100), copy(2, 90)], 50), [1]);
        assert_eq!(retained(&[copy(1, 100), copy(2, 0), copy(3, 1)], 49), [2, 0]);
        assert_eq!(retained(&[copy(2, 5), copy(1, 5)], 5), [0], "the clock was set back");
    }
}
