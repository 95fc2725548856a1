//! How much a test runs. `FULL=1` chooses the long forms, `SEED` the first seed, and `SEEDS` the number of seeds.
//!
//! A seed chooses timing, never coverage. A test lists its situations in a table, and runs every row.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::{env, thread};

/// How many further seeds a row of a [`sweep`] may take until its situation occurs.
const SPARE_SEEDS: u64 = 20;

/// `full` with `FULL=1`, and otherwise `small`: the least that still shows what the test is about.
pub fn full_or<T>(full: T, small: T) -> T {
    if number("FULL") == Some(1) { full } else { small }
}

/// The seeds of a test that runs `full` of them with `FULL=1`, and otherwise `small`.
pub fn seeds(full: u64, small: u64) -> Seeds {
    let first = number("SEED").unwrap_or(0);
    let count = number("SEEDS").unwrap_or(full_or(full, small));
    Seeds::of(first..first + count.max(1))
}

/// An iterator over seeds. If the test panics during one, it prints the command that repeats it.
#[derive(Clone, Debug)]
pub struct Seeds {
    rest: Range<u64>,
    current: Option<u64>,
}

impl Seeds {
    const fn of(range: Range<u64>) -> Self {
        Self { rest: range, current: None }
    }
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.current = self.rest.next();
        self.current
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        if let Some(seed) = self.current
            && thread::panicking()
        {
            let full = full_or("FULL=1 ", "");
            let test = thread::current();
            let test = test.name().unwrap_or_default();
            eprintln!("To repeat this failure: {full}SEED={seed} SEEDS=1 make test T={test}");
        }
    }
}

/// Every row of a table with every seed, for a test that brings its situations about by itself.
pub fn with_seeds<Row: Copy>(
    table: impl IntoIterator<Item = Row>,
    seeds: Seeds,
) -> impl Iterator<Item = (Row, u64)> {
    table.into_iter().flat_map(move |row| seeds.clone().map(move |seed| (row, seed)))
}

/// Runs every row of a table with as many seeds as `seeds` has. `trial` returns whether the row's situation has occurred.
///
/// If it has in none of those runs, the row goes on with the following seeds. So a change of the traces cannot take a
/// situation out of the tests unnoticed. Each row has its own seeds, unless `SEED` names the first.
///
/// # Panics
/// If a situation does not occur.
pub fn sweep<Row: Copy + Debug>(
    table: impl IntoIterator<Item = Row>,
    seeds: &Seeds,
    mut trial: impl FnMut(Row, u64) -> bool,
) {
    let count = seeds.rest.end - seeds.rest.start;
    let stride = if number("SEED").is_some() { 0 } else { count };
    for (index, row) in (0..).zip(table) {
        let first = seeds.rest.start + index * stride;
        let end = first + count;
        let mut occurrences = Seeds::of(first..end).filter(|seed| trial(row, *seed)).count();
        let mut spare = Seeds::of(end..end + SPARE_SEEDS);
        let mut runs = count;
        while occurrences == 0
            && let Some(seed) = spare.next()
        {
            occurrences += usize::from(trial(row, seed));
            runs += 1;
        }
        println!("{row:?}: occurred in {occurrences} of {runs} seeds from {first}");
        assert!(occurrences > 0, "the situation {row:?} did not occur");
    }
}

/// Returns and prints the first seed in which `trial` finds a planted bug.
///
/// The search begins at a seed that is `known` to find it, so it takes one trial. If the trace has changed since, it goes on
/// with the following seeds. `SEED` has no effect on it.
///
/// # Panics
/// If none of `budget` seeds finds the bug.
pub fn find_seed<T: Display>(
    bug: impl Debug,
    known: u64,
    budget: u64,
    mut trial: impl FnMut(u64) -> Option<T>,
) -> u64 {
    for seed in known..known + budget {
        let Some(finding) = trial(seed) else { continue };
        let finding = finding.to_string();
        let headline = finding.lines().next().unwrap_or_default();
        println!("{bug:?}: found at seed {seed} (known: {known}): {headline}");
        return seed;
    }
    panic!("{bug:?} was not found in {budget} seeds from {known}");
}

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_runs_until_its_situation_has_occurred() {
        let mut runs = [0; 3];
        sweep([(0, 1), (1, 5), (2, 2)], &Seeds::of(0..2), |(row, needed), _| {
            runs[row] += 1;
            runs[row] == needed
        });
        assert_eq!(runs, [2, 5, 2]);
    }

    #[test]
    #[should_panic = "the situation \"never\" did not occur"]
    fn a_situation_that_never_occurs_fails_the_sweep() {
        sweep(["always", "never"], &Seeds::of(0..1), |row, _| row == "always");
    }
}
