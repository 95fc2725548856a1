//! The search for a planted bug.

use kepler_sim::invariants::Invariant;
use kepler_sim::run::Report;
use kepler_testkit::effort::find_seed;
use kepler_types::planted::{Bug, Bugs};

/// Within how many seeds a planted bug is found.
pub const BUDGET: u64 = 120;

/// The bug breaks one of `invariants` in a seed that passes without it. The `known` seed is tried first.
pub fn found(bug: Bug, known: u64, invariants: &[Invariant], run: impl Fn(u64) -> Report) {
    let seed = breaking_seed([bug], known, invariants, &run);
    assert_eq!(run(seed).violations, [], "seed {seed} fails without {bug:?} too");
}

/// The first seed from `known` on in which these bugs together break one of `invariants`.
pub fn breaking_seed<const N: usize>(
    bugs: [Bug; N],
    known: u64,
    invariants: &[Invariant],
    run: impl Fn(u64) -> Report,
) -> u64 {
    let _planted = Bugs::from(bugs).plant();
    find_seed(bugs, known, BUDGET, |seed| {
        run(seed).violations.into_iter().find(|violation| invariants.contains(&violation.invariant))
    })
}
