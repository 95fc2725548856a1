//! Erasure coding with wider schemes, and with more faults at once.

use std::time::Duration;

use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan};
use kepler_testkit::effort::{seeds, seeds_or};

use crate::coding::{
    FOUR, TWO, changing, converting, filling, full_and_dead, mixed, second_faults, setup, steady, sweep,
};
use crate::shapes::{in_the_midst, unequal};

#[test]
fn stripes_end_complete_in_further_seeds() {
    sweep("2+1", seeds_or(1..3), setup(), |seed| Plan::new(steady(seed)));
    sweep("second faults", seeds_or(3..6), setup(), second_faults);
}

#[test]
fn files_are_moved_and_copied_during_conversions() {
    let sum = sweep("moves during conversions", seeds(40, 3), setup(), |seed| {
        let mut options = converting(seed);
        options.workload.moves = Some(Duration::from_secs(10));
        Plan::new(options)
    });
    assert!(sum.moved > 5, "hardly anything was moved: {sum}");
}

#[test]
fn a_stand_in_restores_the_margin_at_four_plus_two() {
    let sum = sweep("stand-ins", seeds_or(1..2), setup(), |seed| full_and_dead(seed, 8, &[FOUR]));
    assert!(sum.degraded == 0 && sum.coded[0] > 0, "{} stripes stayed degraded: {sum}", sum.degraded);
}

#[test]
fn members_finish_leaving_while_disks_fill_and_empty() {
    let setup = Setup { forget_after: Duration::from_secs(25), ..setup() };
    // In the first two seeds a leaver is forgotten and returns: with the last shards of deleted files, and with a shard whose
    // references were lost.
    let sum = sweep("leaving with full disks", seeds(30, 2), setup, |number| {
        let seed = 16 + 7 * number;
        filling(seed, changing(seed))
    });
    assert!(sum.gone.iter().sum::<u64>() > 0, "no member went: {sum}");
}

#[test]
fn a_wider_scheme_raises_the_voters_under_faults() {
    let sum = sweep("five voters", seeds(80, 1), unequal(3), |seed| {
        in_the_midst(Options { copies: &[2], ..mixed(seed, 6 + seed as usize % 2, &[TWO, FOUR]) })
    });
    assert!(sum.coded[0] > 5, "hardly anything was coded: {sum}");
}
