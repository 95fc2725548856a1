//! Folder jobs, uploads, locks, invitations and the rules of history under the simulator's faults. `SEEDS=1000` runs more than CI does.

use std::ops::Range;
use std::time::Duration;

use kepler_sim::client::Records;
use kepler_sim::faults::{Fault, any_wall};
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::rng;
use kepler_sim::run::{Options, Plan, Report};
use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::search::{BUDGET, found};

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

fn holds(records: Records) {
    holds_in(records, seeds(300, 2));
}

pub fn holds_in(records: Records, seeds: Range<u64>) {
    let reports: Vec<Report> = seeds.map(|seed| run_in_pages(records, seed)).collect();
    let count = reports.len() as u64;
    let violations: Vec<String> =
        reports.iter().filter_map(|report| Some(report.violations.first()?.to_string())).collect();
    assert!(violations.is_empty(), "{records:?}: {violations:#?}");
    let succeeded: u64 = reports.iter().map(|report| report.procedures).sum();
    println!("{records:?}: {succeeded} succeeded in {count} seeds");
    assert!(succeeded >= count, "{records:?}: hardly anything succeeded");
}

#[test]
fn folder_jobs_keep_their_promises() {
    holds(Records::Folders);
}

#[test]
fn a_page_whose_names_share_one_outcome_is_found() {
    let seed = find_seed(Bug::BatchSharesAnswer, 126, BUDGET, |seed| {
        let _planted = Bugs::from([Bug::BatchSharesAnswer]).plant();
        run_in_pages(Records::Folders, seed).violations.into_iter().next()
    });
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
    found(Bug::CommitsOnce, 161, &[Invariant::InvitationAdmitsOne], |seed| run(Records::Invitations, seed));
}

#[test]
fn a_snapshot_has_a_file_that_is_being_renamed() {
    holds(Records::Renames);
}

#[test]
fn a_snapshot_that_misses_a_renamed_file_is_found() {
    found(Bug::SnapshotMissesMoves, 14, &[Invariant::SnapshotHasRenamedFile], |seed| {
        run(Records::Renames, seed)
    });
}

#[test]
fn deleting_s3_versions_leaves_the_latest_other_one_current() {
    holds(Records::Versions);
}

#[test]
fn a_deleted_s3_version_that_stays_current_is_found() {
    found(Bug::RepairsOnce, 6, &[Invariant::LatestVersionIsCurrent], |seed| run(Records::Versions, seed));
}

#[test]
fn overlapping_folder_jobs_are_found() {
    found(Bug::JobIgnoresAnnounced, 0, &[Invariant::FolderJobsExclude], |seed| run(Records::Folders, seed));
}

#[test]
fn an_upload_that_stays_open_is_found() {
    found(Bug::CompletionLeavesMarker, 0, &[Invariant::UploadEndsOnce], |seed| run(Records::Uploads, seed));
}

#[test]
fn a_lock_that_a_late_write_hides_is_found() {
    found(Bug::LocksOfHeadOnly, 254, &[Invariant::LocksExclude, Invariant::LocksLast], |seed| {
        run(Records::Locks, seed)
    });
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
    found(Bug::StalePolicy, 4, &[Invariant::PolicyProtects], |seed| run(Records::Policies, seed));
}

#[test]
fn history_dropped_while_its_snapshot_is_taken_is_found() {
    found(Bug::SnapshotUnannounced, 0, &[Invariant::SnapshotProtects], |seed| run(Records::Snapshots, seed));
}

#[test]
fn history_purged_in_a_race_with_its_hold_is_found() {
    found(Bug::PurgeUnmarked, 55, &[Invariant::ObjectLockProtects], |seed| run(Records::ObjectLock, seed));
}

#[test]
fn history_held_after_its_removal_is_found() {
    found(Bug::HoldOverridesMark, 2, &[Invariant::ObjectLockProtects], |seed| run(Records::ObjectLock, seed));
}

#[test]
fn history_unlocked_by_a_late_mark_is_found() {
    found(Bug::CommitsOnce, 103, &[Invariant::ObjectLockProtects], |seed| run(Records::ObjectLock, seed));
}

#[test]
fn history_unlocked_by_one_clock_is_found() {
    found(Bug::OneClockExpires, 2, &[Invariant::ObjectLockProtects], |seed| run(Records::ObjectLock, seed));
}
