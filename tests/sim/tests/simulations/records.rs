//! Folder jobs, uploads, locks, invitations and the rules of history under the simulator's faults. `SEEDS=1000` runs more than CI does.

use std::time::Duration;

use kepler_sim::client::Records;
use kepler_sim::faults::{Fault, any_wall};
use kepler_sim::node::Setup;
use kepler_sim::rng;
use kepler_sim::run::{Options, Plan, Report};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

/// Within how many seeds a planted bug is found.
const BUDGET: u64 = 120;

fn run(records: Records, seed: u64) -> Report {
    run_on(Setup::default(), records, seed)
}

fn run_in_pages(records: Records, seed: u64) -> Report {
    run_on(Setup { pages: true, ..Setup::default() }, records, seed)
}

fn run_on(setup: Setup, records: Records, seed: u64) -> Report {
    let mut options = Options::new(seed);
    options.chaos = Duration::from_secs(60);
    options.workload.every = Duration::from_secs(10);
    options.workload.records = Some(records);
    options.budget.clocks = !matches!(records, Records::Locks | Records::Versions);
    if records == Records::Invitations {
        // With equal clocks an earlier write that surfaces late loses its tie anyway.
        options.clocks = seed + 1;
    }
    if records == Records::Renames {
        // Only a node that is no home replica, or whose messages are late, learns one name of a move without the other.
        (options.nodes, options.usual.delay) = (5, 50_000);
    }
    let history = matches!(records, Records::Policies | Records::Snapshots | Records::ObjectLock);
    let mut plan = Plan::new(options);
    if records == Records::Policies {
        // A policy does not withstand a clock that changes between a node's storing a version and its sweep (INVARIANTS.md).
        plan.faults.retain(|(_, fault)| !matches!(fault, Fault::Clock { .. }));
    }
    if history {
        give_one_node_a_wrong_clock(&mut plan);
    }
    let history = history || matches!(records, Records::Renames | Records::Versions);
    kepler_sim::run(&plan, Setup { history, ..setup })
}

/// History trusts a majority of the clocks, so one node gets all jumps, and one more.
fn give_one_node_a_wrong_clock(plan: &mut Plan) {
    let mut random = rng::stream(plan.options.seed, "wrong clock", 0);
    let wrong = random.usize(..plan.options.nodes);
    for (_, fault) in &mut plan.faults {
        if let Fault::Clock { place, .. } = fault {
            *place = wrong;
        }
    }
    let jump = Fault::Clock { place: wrong, wall: any_wall(&mut random) };
    plan.faults.push((Instant::ZERO + plan.options.chaos / 3, jump));
    plan.faults.sort_by_key(|(at, _)| *at);
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn holds(records: Records) {
    let usual = if std::env::var("FULL").is_ok_and(|full| full == "1") { 300 } else { 8 };
    let (first, count) = (number("SEED").unwrap_or(0), number("SEEDS").unwrap_or(usual));
    let reports: Vec<Report> = (first..first + count).map(|seed| run_in_pages(records, seed)).collect();
    let violations: Vec<String> =
        reports.iter().filter_map(|report| Some(report.violations.first()?.to_string())).collect();
    assert!(violations.is_empty(), "{records:?}: {violations:#?}");
    let succeeded: u64 = reports.iter().map(|report| report.procedures).sum();
    println!("{records:?}: {succeeded} succeeded in {count} seeds");
    assert!(succeeded >= count, "{records:?}: hardly anything succeeded");
}

/// The bug breaks one of `invariants` in a seed that passes without it.
fn found(records: Records, bug: Bug, invariants: &[&str]) {
    found_from(0, records, bug, invariants);
}

/// The same, searching from a seed that found the bug when the test was written. `SEED` overrides it.
fn found_from(known: u64, records: Records, bug: Bug, invariants: &[&str]) {
    let first = number("SEED").unwrap_or(known);
    let finding = (first..first + BUDGET).find_map(|seed| {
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
fn a_page_whose_names_share_one_outcome_is_found() {
    let breaks = |seed: &u64| {
        let _planted = Bugs::from([Bug::BatchSharesAnswer]).plant();
        !run_in_pages(Records::Folders, *seed).violations.is_empty()
    };
    let first = number("SEED").unwrap_or(126);
    let seed = (first..first + BUDGET).find(breaks).expect("no seed finds it");
    println!("found at seed {seed}");
    assert_eq!(run_in_pages(Records::Folders, seed).violations, [], "seed {seed} fails without it too");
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
fn a_one_time_secret_is_used_once() {
    holds(Records::Invitations);
}

#[test]
fn an_invitation_that_admits_two_machines_is_found() {
    found_from(102, Records::Invitations, Bug::CommitsOnce, &["J1"]);
}

#[test]
fn a_snapshot_has_a_file_that_is_being_renamed() {
    holds(Records::Renames);
}

#[test]
fn a_snapshot_that_misses_a_renamed_file_is_found() {
    found_from(73, Records::Renames, Bug::SnapshotMissesMoves, &["R5"]);
}

#[test]
fn deleting_s3_versions_leaves_the_latest_other_one_current() {
    holds(Records::Versions);
}

#[test]
fn a_deleted_s3_version_that_stays_current_is_found() {
    found(Records::Versions, Bug::RepairsOnce, &["V1"]);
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
    found_from(254, Records::Locks, Bug::LocksOfHeadOnly, &["L1", "L2"]);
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
    found_from(28, Records::ObjectLock, Bug::PurgeUnmarked, &["R3"]);
}

#[test]
fn history_held_after_its_removal_is_found() {
    found(Records::ObjectLock, Bug::HoldOverridesMark, &["R3"]);
}

#[test]
fn history_unlocked_by_a_late_mark_is_found() {
    found_from(103, Records::ObjectLock, Bug::CommitsOnce, &["R3"]);
}

#[test]
fn history_unlocked_by_one_clock_is_found() {
    found(Records::ObjectLock, Bug::OneClockExpires, &["R3"]);
}
