//! Past versions and purges under the simulator's mixed faults. `SEEDS=1000` runs more than CI does.

use std::ops::Range;
use std::time::Duration;

use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_testkit::effort::seeds;
use kepler_types::planted::Bug;

use crate::search::found;

/// Concurrent writers on few names, partitions, crashes, and lost or restored databases.
fn crowded(seed: u64) -> Report {
    let mut options = Options::new(seed);
    options.chaos = Duration::from_secs(60);
    (options.workload.names, options.workload.history) = (2, true);
    options.workload.moves = Some(Duration::from_secs(4));
    kepler_sim::run(&Plan::new(options), Setup { gc_grace: Duration::from_secs(8), ..Setup::default() })
}

/// Members also join late, leave, and return after they were removed. In the end every chunk must be on its owners.
pub fn changing(seed: u64) -> Report {
    let mut options = Options::new(seed);
    (options.nodes, options.late, options.heal) = (4 + (seed % 2) as usize, (seed / 2 % 2) as usize, true);
    options.chaos = Duration::from_secs(150);
    (options.budget.long, options.budget.operators, options.budget.drains) = (true, true, true);
    options.budget.every = Duration::from_secs(7);
    (options.workload.every, options.workload.history) = (Duration::from_secs(1), true);
    let (forget_after, gc_grace) = (Duration::from_secs(25), Duration::from_secs(8));
    kepler_sim::run(&Plan::new(options), Setup { forget_after, gc_grace, drains: true, ..Setup::default() })
}

pub fn holds(run: fn(u64) -> Report, seeds: Range<u64>) {
    let reports: Vec<Report> = seeds.map(run).collect();
    let count = reports.len() as u64;
    let violations: Vec<String> =
        reports.iter().filter_map(|report| Some(report.violations.first()?.to_string())).collect();
    assert!(violations.is_empty(), "{violations:#?}");
    let purges: u64 = reports.iter().map(|report| report.procedures).sum();
    let collected: u64 = reports.iter().map(|report| report.copies[2]).sum();
    println!("{purges} purges freed {collected} copies in {count} seeds");
    assert!(purges >= count && collected >= count, "hardly anything was purged");
}

#[test]
fn history_is_kept_until_it_is_purged() {
    holds(crowded, seeds(200, 3));
}

#[test]
fn history_and_its_chunks_survive_changes_of_members() {
    holds(changing, seeds(100, 1));
}

#[test]
fn collected_chunks_of_history_are_found() {
    found(Bug::HistoryCollected, 0, &[Invariant::NeededChunksStay], crowded);
}

#[test]
fn a_record_that_an_exchange_leaves_behind_is_found() {
    found(Bug::PastVersionLeftBehind, 0, &[Invariant::HistoryIsKept], crowded);
}

#[test]
fn a_purged_version_that_returns_is_found() {
    found(Bug::PurgedReturns, 1, &[Invariant::PurgedStaysPurged], crowded);
}

#[test]
fn a_purge_that_a_returning_node_has_missed_is_found() {
    found(Bug::MissedEndingsIgnored, 2, &[Invariant::PurgedStaysPurged], changing);
}
