//! Past versions and purges under the simulator's mixed faults.

use std::time::Duration;

use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan, Report};
use kepler_testkit::effort::seeds;
use kepler_types::planted::Bug;

use crate::guarantees::NODES;
use crate::healing::Members;
use crate::search::found;
use crate::sweep::{short, sweep};

fn setup() -> Setup {
    Setup { gc_grace: Duration::from_secs(8), ..Setup::default() }
}

fn changing_setup() -> Setup {
    Setup { forget_after: Duration::from_secs(25), drains: true, ..setup() }
}

/// Concurrent writers on few names, partitions, crashes, and lost or restored databases.
fn crowded(nodes: usize, seed: u64) -> Plan {
    let mut options = Options { nodes, chaos: Duration::from_secs(60), ..Options::new(seed) };
    (options.workload.names, options.workload.history) = (2, true);
    options.workload.moves = Some(Duration::from_secs(4));
    Plan::new(options)
}

/// Members also join late, leave, and return after they were removed. In the end every chunk must be on its owners.
fn changing(Members { nodes, late }: Members, seed: u64) -> Options {
    let mut options =
        Options { nodes, late, heal: true, chaos: Duration::from_secs(150), ..Options::new(seed) };
    (options.budget.long, options.budget.operators, options.budget.drains) = (true, true, true);
    options.budget.every = Duration::from_secs(7);
    (options.workload.every, options.workload.history) = (Duration::from_secs(1), true);
    options
}

fn has_freed_copies(report: &Report) -> bool {
    report.copies[2] > 0
}

#[test]
fn history_is_kept_until_it_is_purged() {
    sweep(NODES, &seeds(70, 1), setup(), crowded, has_freed_copies);
}

#[test]
fn history_and_its_chunks_survive_changes_of_members() {
    let table = [Members::new(4, 0), Members::new(5, 0), Members::new(4, 1), Members::new(5, 1)];
    let plan = |members, seed| Plan::new(short(changing(members, seed)));
    sweep(table, &seeds(25, 1), changing_setup(), plan, has_freed_copies);
}

fn run_crowded(seed: u64) -> Report {
    run(&crowded(3, seed), setup())
}

#[test]
fn collected_chunks_of_history_are_found() {
    found(Bug::HistoryCollected, 0, &[Invariant::NeededChunksStay], run_crowded);
}

#[test]
fn a_record_that_an_exchange_leaves_behind_is_found() {
    found(Bug::PastVersionLeftBehind, 0, &[Invariant::HistoryIsKept], run_crowded);
}

#[test]
fn a_purged_version_that_returns_is_found() {
    found(Bug::PurgedReturns, 1, &[Invariant::PurgedStaysPurged], run_crowded);
}

#[test]
fn a_purge_that_a_returning_node_has_missed_is_found() {
    found(Bug::MissedEndingsIgnored, 2, &[Invariant::PurgedStaysPurged], |seed| {
        run(&Plan::new(changing(Members::new(4, 1), seed)), changing_setup())
    });
}
