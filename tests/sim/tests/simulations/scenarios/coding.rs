//! Erasure coding with wider schemes, and with more faults at once.

use std::time::Duration;

use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan};
use kepler_testkit::effort::seeds;

use crate::coding::{
    CHANGING, CONVERTING, FOUR, TWO, changing, filling, has_coded, has_converted, mixed, moving, setup,
};
use crate::shapes::{in_the_midst, unequal};
use crate::sweep::{short, sweep};

fn forgetting_setup() -> Setup {
    Setup { forget_after: Duration::from_secs(25), ..setup() }
}

#[test]
fn files_are_moved_and_copied_during_conversions() {
    let plan = |shape, seed| Plan::new(short(moving(shape, seed)));
    sweep(CONVERTING, &seeds(10, 1), setup(), plan, has_converted);
}

#[test]
fn members_finish_leaving_while_disks_fill_and_empty() {
    let plan = |shape, seed| filling(short(changing(shape, seed)));
    sweep(CHANGING, &seeds(15, 1), forgetting_setup(), plan, has_coded);
}

/// It returns with the last shards of deleted files in the first seed. In the others it has a shard, or a whole copy, whose
/// references were lost.
#[test]
fn a_leaver_that_is_forgotten_and_returns_finishes_leaving() {
    for (shape, seed) in [(CHANGING[0], 16), (CHANGING[1], 23), (CHANGING[1], 270_104)] {
        assert_eq!(run(&filling(changing(shape, seed)), forgetting_setup()).violations, []);
    }
}

#[test]
fn a_wider_scheme_raises_the_voters_under_faults() {
    let plan =
        |nodes, seed| in_the_midst(short(Options { copies: &[2], ..mixed(seed, nodes, &[TWO, FOUR]) }));
    sweep([6, 7], &seeds(40, 1), unequal(3), plan, has_coded);
}
