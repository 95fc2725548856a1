//! Healing with late joiners, with other numbers of copies, and over hours.

use std::time::Duration;

use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan};
use kepler_testkit::effort::{full_or, seeds, seeds_or};

use crate::healing::{
    changing, changing_setup, deserted, everything, forgetful, healing, rotting, rotting_setup, setup, sweep,
};

/// Seed 7 has six nodes, of which one joins late. Seed 8 has four, of which two do.
#[test]
fn copies_end_where_they_belong_while_members_join_late() {
    let seeds = || seeds_or(7..9);
    sweep("healing", seeds(), setup(), healing);
    sweep("rot", seeds(), rotting_setup(), rotting);
    sweep("lost databases", seeds(), setup(), forgetful);
    sweep("all leave at once", seeds(), changing_setup(), deserted);
    sweep("everything together", seeds(), changing_setup(), everything);
}

/// The same for hours: absences of up to one, and long times in which nothing goes wrong.
fn long(seed: u64) -> Options {
    let mut options = everything(seed);
    options.chaos = Duration::from_secs(3600 * full_or(12, 2));
    (options.budget.scale, options.budget.every) = (40, Duration::from_secs(360));
    options.workload.every = Duration::from_secs(30);
    options.workload.moves = Some(Duration::from_secs(300));
    options
}

/// The settings that ship.
fn shipped_setup() -> Setup {
    Setup {
        forget_after: Duration::from_secs(3600),
        repair_delay: Duration::from_secs(30),
        handoff_grace: Duration::from_secs(600),
        gc_grace: Duration::from_secs(3600),
        inventory_interval: Duration::from_secs(600),
        scrub_interval: Duration::from_secs(604_800),
        ..changing_setup()
    }
}

#[test]
fn copies_end_where_they_belong_after_hours_with_the_settings_that_ship() {
    let sum = sweep("the settings that ship", seeds(40, 1), shipped_setup(), long);
    assert!(sum.faults > 10 && sum.copies[2] > 20, "hardly anything happened: {sum}");
}

/// Of an even number of copies a majority is more than half.
#[test]
fn copies_end_where_they_belong_with_two_copies_and_with_four() {
    for replication_factor in [2, 4] {
        let setup = Setup { replication_factor, ..changing_setup() };
        sweep(&format!("{replication_factor} copies"), seeds(10, 2), setup, everything);
    }
}

/// Schedules that once broke an invariant.
fn holds(seed: u64, nodes: usize) {
    let plan = Plan::new(changing(seed));
    assert_eq!(plan.options.nodes, nodes, "another schedule than the one that is meant");
    let report = run(&plan, changing_setup());
    assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
}

#[test]
fn a_node_removed_while_it_was_leaving_gets_to_leave() {
    holds(13, 5);
    holds(15, 6);
}

#[test]
fn a_leaving_node_takes_no_copy_that_it_would_take_along() {
    holds(61, 5);
    holds(84, 4);
}

#[test]
fn promises_for_a_smaller_n_are_void_once_n_has_grown() {
    holds(0, 4);
}
