//! Folder jobs, uploads, locks, invitations and the rules of history under the simulator's faults.

use std::time::Duration;

use kepler_sim::client::Records;
use kepler_sim::faults::{Fault, any_wall};
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{rng, run};
use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::guarantees::NODES;
use crate::search::{BUDGET, breaking_seed, found};
use crate::sweep::{as_planned, sweep};

fn setup(records: Records) -> Setup {
    let history = trusts_clocks(records) || matches!(records, Records::Renames | Records::Versions);
    Setup { history, ..Setup::default() }
}

fn setup_with_pages(records: Records) -> Setup {
    Setup { pages: true, ..setup(records) }
}

/// Whether versions expire by the clocks of a majority.
fn trusts_clocks(records: Records) -> bool {
    matches!(records, Records::Policies | Records::Snapshots | Records::ObjectLock)
}

/// Runs any seed on so many nodes.
fn runner(records: Records, nodes: usize) -> impl Fn(u64) -> Report {
    move |seed| run(&plan(records, nodes, seed), setup(records))
}

fn plan(records: Records, nodes: usize, seed: u64) -> Plan {
    let mut options = Options { nodes, ..Options::new(seed) };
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
        options.usual.delay = 50_000;
    }
    let mut plan = Plan::new(options);
    if records == Records::Policies {
        // A policy does not withstand a clock that changes between a node's storing a version and its sweep (INVARIANTS.md).
        plan.faults.retain(|(_, fault)| !matches!(fault, Fault::Clock { .. }));
    }
    if trusts_clocks(records) {
        give_one_node_a_wrong_clock(&mut plan);
    }
    plan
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
    holds_on(&NODES, records);
}

fn holds_on(sizes: &[usize], records: Records) {
    let plan = |nodes, seed| plan(records, nodes, seed);
    sweep(sizes.iter().copied(), &seeds(100, 1), setup_with_pages(records), plan, as_planned);
}

#[test]
fn folder_jobs_keep_their_promises() {
    holds(Records::Folders);
}

#[test]
fn a_page_whose_names_share_one_outcome_is_found() {
    let run_seed = |seed| run(&plan(Records::Folders, 3, seed), setup_with_pages(Records::Folders));
    let seed = find_seed(Bug::BatchSharesAnswer, 126, BUDGET, |seed| {
        let _planted = Bugs::from([Bug::BatchSharesAnswer]).plant();
        run_seed(seed).violations.into_iter().next()
    });
    assert_eq!(run_seed(seed).violations, [], "seed {seed} fails without it too");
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
fn locks_exclude_each_other_where_replicas_lose_reservations() {
    let crashing = |nodes, seed| {
        let mut plan = plan(Records::Locks, nodes, seed);
        plan.options.budget.reservations = true;
        plan
    };
    sweep(NODES, &seeds(60, 1), setup_with_pages(Records::Locks), crashing, as_planned);
}

#[test]
fn a_one_time_secret_is_used_once() {
    holds(Records::Invitations);
}

#[test]
fn an_invitation_that_admits_two_machines_is_found() {
    found(Bug::CommitsOnce, 24, &[Invariant::InvitationAdmitsOne], runner(Records::Invitations, 3));
}

#[test]
fn a_snapshot_has_a_file_that_is_being_renamed() {
    holds_on(&[5], Records::Renames);
}

/// The members send tombstones alone, so that the moved files are awaited.
#[test]
fn a_snapshot_that_misses_a_renamed_file_is_found() {
    let run = runner(Records::Renames, 5);
    let bugs = [Bug::TombstoneAlone, Bug::SnapshotMissesMoves];
    let seed = breaking_seed(bugs, 253, &[Invariant::SnapshotHasRenamedFile], &run);
    let _planted = Bugs::from([Bug::TombstoneAlone]).plant();
    assert_eq!(run(seed).violations, [], "seed {seed} fails without the snapshot's bug too");
}

#[test]
fn deleting_s3_versions_leaves_the_latest_other_one_current() {
    holds(Records::Versions);
}

#[test]
fn a_deleted_s3_version_that_stays_current_is_found() {
    found(Bug::RepairsOnce, 87, &[Invariant::LatestVersionIsCurrent], runner(Records::Versions, 3));
}

#[test]
fn overlapping_folder_jobs_are_found() {
    found(Bug::JobIgnoresAnnounced, 0, &[Invariant::FolderJobsExclude], runner(Records::Folders, 3));
}

#[test]
fn an_upload_that_stays_open_is_found() {
    found(Bug::CompletionLeavesMarker, 0, &[Invariant::UploadEndsOnce], runner(Records::Uploads, 3));
}

#[test]
fn a_lock_that_a_late_write_hides_is_found() {
    found(Bug::LocksOfHeadOnly, 59, &[Invariant::LocksExclude, Invariant::LocksLast], |seed| {
        let mut plan = plan(Records::Locks, 3, seed);
        plan.options.usual.delay = 100_000;
        run(&plan, setup(Records::Locks))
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
    found(Bug::StalePolicy, 21, &[Invariant::PolicyProtects], runner(Records::Policies, 5));
}

#[test]
fn history_dropped_while_its_snapshot_is_taken_is_found() {
    found(Bug::SnapshotUnannounced, 0, &[Invariant::SnapshotProtects], runner(Records::Snapshots, 3));
}

#[test]
fn history_purged_in_a_race_with_its_hold_is_found() {
    found(Bug::PurgeUnmarked, 63, &[Invariant::ObjectLockProtects], runner(Records::ObjectLock, 3));
}

#[test]
fn history_held_after_its_removal_is_found() {
    found(Bug::HoldOverridesRemoval, 6, &[Invariant::ObjectLockProtects], runner(Records::ObjectLock, 3));
}

#[test]
fn history_unlocked_by_a_late_removal_is_found() {
    found(Bug::CommitsOnce, 103, &[Invariant::ObjectLockProtects], runner(Records::ObjectLock, 4));
}

#[test]
fn history_unlocked_by_one_clock_is_found() {
    found(Bug::OneClockExpires, 2, &[Invariant::ObjectLockProtects], runner(Records::ObjectLock, 3));
}
