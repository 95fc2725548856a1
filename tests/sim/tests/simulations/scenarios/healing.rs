//! Healing with late joiners, with other numbers of copies, and over hours.

use std::time::Duration;

use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::Plan;
use kepler_testkit::effort::{full_or, seeds};

use crate::healing::{
    Members, changing, changing_setup, deserted, everything, forgetful, has_dropped_a_database, has_healed,
    has_left, has_left_and_stayed, hasty, healing, holds, rotting, rotting_setup, setup, without_queue,
};
use crate::sweep::{as_planned, sweep};

/// Clusters that grow during the faults.
const GROWING: [Members; 6] = [
    Members::new(4, 1),
    Members::new(4, 2),
    Members::new(5, 1),
    Members::new(5, 2),
    Members::new(6, 1),
    Members::new(6, 2),
];

#[test]
fn copies_end_where_they_belong_while_members_join_late() {
    holds(&GROWING, &seeds(4, 1), setup(), healing, has_healed);
    holds(&GROWING, &seeds(4, 1), without_queue(), healing, has_healed);
}

#[test]
fn rot_and_lost_databases_cost_nothing_while_members_join_late() {
    holds(&GROWING, &seeds(4, 1), rotting_setup(), rotting, as_planned);
    holds(&GROWING, &seeds(4, 1), setup(), forgetful, has_dropped_a_database);
}

#[test]
fn members_leave_while_others_join_late() {
    holds(&GROWING, &seeds(4, 1), changing_setup(), changing, as_planned);
    holds(&GROWING, &seeds(4, 1), changing_setup(), hasty, has_left);
    holds(&GROWING, &seeds(20, 1), changing_setup(), deserted, has_left_and_stayed);
}

#[test]
fn everything_goes_wrong_together_while_members_join_late() {
    holds(&GROWING, &seeds(2, 1), changing_setup(), everything, has_dropped_a_database);
}

/// The same for hours: absences of up to one, and long times in which nothing goes wrong.
fn long(members: Members, seed: u64) -> Plan {
    let mut options = everything(members, seed);
    options.chaos = Duration::from_secs(3600 * full_or(12, 1));
    (options.budget.scale, options.budget.every) = (40, Duration::from_secs(360));
    options.workload.every = Duration::from_secs(30);
    options.workload.moves = Some(Duration::from_secs(300));
    Plan::new(options)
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
    let table = [Members::new(4, 0), Members::new(5, 1)];
    let sum = sweep(table, &seeds(20, 1), shipped_setup(), long, has_healed);
    assert!(sum.excused <= sum.runs, "{sum}");
}

/// Of an even number of copies a majority is more than half.
#[test]
fn copies_end_where_they_belong_with_two_copies_and_with_four() {
    for replication_factor in [2, 4] {
        let setup = Setup { replication_factor, ..changing_setup() };
        holds(
            &[Members::new(4, 0), Members::new(5, 0), Members::new(6, 1)],
            &seeds(4, 1),
            setup,
            everything,
            has_healed,
        );
    }
}

/// Schedules that once broke an invariant.
fn still_holds(seed: u64, nodes: usize) {
    let plan = Plan::new(changing(Members::new(nodes, 0), seed));
    let report = run(&plan, changing_setup());
    assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
}

#[test]
fn a_node_removed_while_it_was_leaving_gets_to_leave() {
    still_holds(13, 5);
    still_holds(15, 6);
}

#[test]
fn a_leaving_node_takes_no_copy_that_it_would_take_along() {
    still_holds(61, 5);
    still_holds(84, 4);
}

#[test]
fn promises_for_a_smaller_n_are_void_once_n_has_grown() {
    still_holds(0, 4);
}
