//! How much a test runs. `FULL=1` chooses the long forms, `SEED` the first seed, and `SEEDS` the number of seeds.

use std::env;
use std::fmt::{Debug, Display};
use std::ops::Range;

/// `full` with `FULL=1`, and otherwise `small`: the least that still shows what the test is about.
pub fn full_or<T>(full: T, small: T) -> T {
    if number("FULL") == Some(1) { full } else { small }
}

/// The seeds of a test that runs `full` of them with `FULL=1`, and otherwise `small`.
pub fn seeds(full: u64, small: u64) -> Range<u64> {
    seeds_or(0..full_or(full, small))
}

/// The seeds that `SEED` and `SEEDS` ask for, or else the `usual` ones.
pub fn seeds_or(usual: Range<u64>) -> Range<u64> {
    let first = number("SEED").unwrap_or(usual.start);
    let count = number("SEEDS").unwrap_or(usual.end - usual.start);
    first..first + count.max(1)
}

/// Returns and prints the first seed in which `trial` finds a planted bug.
///
/// The search begins at a seed that is `known` to find it, so it takes one trial. If the trace has changed since, it goes on
/// with the following seeds.
///
/// # Panics
/// If none of `budget` seeds finds the bug.
pub fn find_seed<T: Display>(
    bug: impl Debug,
    known: u64,
    budget: u64,
    mut trial: impl FnMut(u64) -> Option<T>,
) -> u64 {
    let first = number("SEED").unwrap_or(known);
    for seed in first..first + budget {
        let Some(finding) = trial(seed) else { continue };
        let finding = finding.to_string();
        let headline = finding.lines().next().unwrap_or_default();
        println!("{bug:?}: found at seed {seed} (known: {known}): {headline}");
        return seed;
    }
    panic!("{bug:?} was not found in {budget} seeds from {first}");
}

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok()?.parse().ok()
}
