//! Folder jobs, upload completion, locks and the rules of history under the simulator's faults. `SEEDS=1000` runs more than CI does.

use std::time::Duration;

use kepler_protocol::planted::{Bug, Bugs};
use kepler_sim::client::Records;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};

/// Within how many seeds a planted bug is found.
const BUDGET: u64 = 120;

fn run(records: Records, seed: u64) -> Report {
    let mut options = Options::new(seed);
    options.chaos = Duration::from_secs(60);
    options.workload.every = Duration::from_secs(10);
    options.workload.records = Some(records);
    options.budget.clocks = records != Records::Locks;
    let history = matches!(records, Records::Policies | Records::Snapshots | Records::ObjectLock);
    kepler_sim::run(&Plan::new(options), Setup { history, ..Setup::default() })
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn first_seed() -> u64 {
    number("SEED").unwrap_or(0)
}

fn holds(records: Records) {
    let usual = if std::env::var("FULL").is_ok_and(|full| full == "1") { 300 } else { 8 };
    let (first, count) = (first_seed(), number("SEEDS").unwrap_or(usual));
    let reports: Vec<Report> = (first..first + count).map(|seed| run(records, seed)).collect();
    let violations: Vec<String> =
        reports.iter().filter_map(|report| Some(report.violations.first()?.to_string())).collect();
    assert!(violations.is_empty(), "{records:?}: {violations:#?}");
    let succeeded: u64 = reports.iter().map(|report| report.procedures).sum();
    println!("{records:?}: {succeeded} succeeded in {count} seeds");
    assert!(succeeded >= count, "{records:?}: hardly anything succeeded");
}

/// The bug breaks one of `invariants` in a seed that passes without it.
fn found(records: Records, bug: Bug, invariants: &[&str]) {
    let finding = (first_seed()..first_seed() + BUDGET).find_map(|seed| {
        let _planted = Bugs::from([bug]).plant();
        run(records, seed).violations.into_iter().find(|violation| invariants.contains(&violation.invariant))
    });
    let finding = finding.unwrap_or_else(|| panic!("{bug:?} was not found in {BUDGET} seeds"));
    println!("{bug:?}: {finding}");
    assert_eq!(run(records, finding.seed).violations, [], "the seed fails without {bug:?} too");
}

#[test]
fn folder_jobs_keep_their_promises() {
    holds(Records::Folders);
}

#[test]
fn an_upload_ends_once() {
    holds(Records::Uploads);
}

#[test]
fn conflicting_locks_are_never_held_together() {
    holds(Records::Locks);
}

#[test]
fn a_deleted_file_that_a_dead_node_had_moved_is_found() {
    found(Records::Folders, Bug::RewriteForgetsDelete, &["I6"]);
}

#[test]
fn overlapping_folder_jobs_are_found() {
    found(Records::Folders, Bug::JobIgnoresAnnounced, &["F1"]);
}

#[test]
fn an_upload_that_stays_open_is_found() {
    found(Records::Uploads, Bug::CompletionLeavesMarker, &["U1"]);
}

#[test]
fn a_lock_that_a_late_write_hides_is_found() {
    found(Records::Locks, Bug::LocksOfHeadOnly, &["L1", "L2"]);
}

#[test]
fn history_keeps_what_a_policy_protects() {
    holds(Records::Policies);
}

#[test]
fn history_keeps_what_a_snapshot_holds() {
    holds(Records::Snapshots);
}

#[test]
fn history_keeps_a_locked_version_from_every_purge() {
    holds(Records::ObjectLock);
}

#[test]
fn history_dropped_by_a_stale_policy_is_found() {
    found(Records::Policies, Bug::StalePolicy, &["R1"]);
}

#[test]
fn history_dropped_while_its_snapshot_is_taken_is_found() {
    found(Records::Snapshots, Bug::SnapshotUnannounced, &["R2"]);
}

#[test]
fn history_purged_in_a_race_with_its_hold_is_found() {
    for bug in [Bug::PurgeUnmarked, Bug::HoldOverridesMark, Bug::CommitsOnce] {
        found(Records::ObjectLock, bug, &["R3"]);
    }
}

#[test]
fn history_unlocked_by_one_clock_is_found() {
    found(Records::ObjectLock, Bug::OneClockExpires, &["R3"]);
}
