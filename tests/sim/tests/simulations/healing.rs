//! The cluster heals itself: copies of what is lost, moves after joins, promises, collection. The same
//! machines as in `simulation.rs`, with longer absences, late joiners, and a look at the disks at the end:
//! every chunk on its owners and nowhere else, nothing kept that nothing refers to, and then quiet.

use std::env;
use std::ops::Range;
use std::time::Duration;

use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{counts, full_or, run, shrink};
use kepler_testkit::effort::seeds;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::search::breaking_seed;

/// How many seeds a sweep runs without `FULL=1`.
const CORE_SEEDS: u64 = 2;

/// Four to six nodes, of which some join late; absences up to a minute and a half.
pub fn healing(seed: u64) -> Options {
    let mut options = Options::new(seed);
    options.nodes = [4, 5, 5, 6][(seed % 4) as usize];
    options.late = (seed / 4 % 3) as usize;
    options.heal = true;
    options.chaos = Duration::from_secs(180);
    options.budget.long = true;
    options.budget.every = Duration::from_secs(9);
    options.workload.every = Duration::from_millis(900);
    options.workload.names = 10;
    options
}

/// The same while chunk files rot and vanish: each has another good copy that stays.
pub fn rotting(seed: u64) -> Options {
    let mut options = healing(seed);
    options.budget.rot = true;
    options.budget.every = Duration::from_secs(6);
    options
}

/// Databases are lost and replaced by older copies all the time, on two nodes of a run.
pub fn forgetful(seed: u64) -> Options {
    let mut options = healing(seed);
    (options.budget.network, options.budget.clocks, options.budget.disks) = (false, false, false);
    options.budget.every = Duration::from_secs(10);
    options.workload.fast = 50;
    options
}

/// Members leave for good, are forgotten and given up while all that goes on. A node that left has lost its disk, so
/// nobody else may lose anything.
pub fn changing(seed: u64) -> Options {
    let mut options = healing(seed);
    (options.budget.losses, options.budget.operators, options.budget.drains) = (0, true, true);
    options.budget.every = Duration::from_secs(7);
    options
}

/// All are told to leave at once, now and then but one, and some to stay after all.
pub fn deserted(seed: u64) -> Options {
    let mut options = changing(seed);
    options.budget.crowd = true;
    options.budget.every = Duration::from_secs(10);
    options
}

/// The same with many writes, most of them `fast`.
fn hasty(seed: u64) -> Options {
    let mut options = changing(seed);
    options.workload.fast = 80;
    options.workload.every = Duration::from_millis(200);
    options
}

/// All of it together: disks and databases are lost while members leave, are forgotten, stay away for long and come back,
/// and files are copied and moved meanwhile.
pub fn everything(seed: u64) -> Options {
    let mut options = changing(seed);
    options.budget.losses = 1;
    options.workload.moves = Some(Duration::from_secs(2));
    options.workload.fast = 30;
    options
}

/// As [`setup`], with members that are given up after a while.
pub fn changing_setup() -> Setup {
    Setup { forget_after: Duration::from_secs(25), drains: true, ..setup() }
}

pub fn setup() -> Setup {
    Setup { slow_uploads: true, gc_grace: Duration::from_secs(8), ..Setup::default() }
}

/// What a member that was given up may bring back is waited for no longer than for anything else.
fn short_setup() -> Setup {
    Setup { lost_grace: setup().gc_grace, ..setup() }
}

pub fn rotting_setup() -> Setup {
    Setup { scrub_interval: Duration::from_secs(20), ..setup() }
}

/// Runs seeds; prints those that break something, shrinks the first of them, and fails.
pub fn sweep(title: &str, seeds: Range<u64>, setup: Setup, options: impl Fn(u64) -> Options) -> Report {
    let mut sum = Report::default();
    let mut broken = Vec::new();
    for seed in seeds.clone() {
        let plan = Plan::new(options(seed));
        let report = run(&plan, setup);
        sum.add(&report);
        if !report.violations.is_empty() {
            let found: Vec<String> = report.violations.iter().take(3).map(ToString::to_string).collect();
            println!("{title}, seed {seed}:\n{}", found.join("\n"));
            if let Ok(path) = env::var("HISTORY") {
                std::fs::write(path, &report.history).expect("the history can be written");
            }
            broken.push(plan);
        }
    }
    println!("{title}: {sum}");
    // Only members that are given up take anything with them. (Until catalogs are equal no bound holds as in the other
    // simulations: a leaving node drains first, for minutes, and joins again.)
    let count = seeds.end - seeds.start;
    let ceiling = if options(seeds.start).budget.operators { count } else { 0 };
    assert!(sum.excused <= ceiling, "{title}: more than {ceiling} excused: {sum}");
    if let Some(plan) = broken.first() {
        let small = shrink(plan, &setup, if env::var("SHRINK").is_ok() { 200 } else { 0 });
        panic!("{title}: {} seeds broke something, the first with {small}", broken.len());
    }
    sum
}

#[test]
fn copies_end_where_they_belong_after_whatever_went_wrong() {
    let sum = sweep("healing", seeds(40, CORE_SEEDS), setup(), healing);
    assert!(sum.copies.iter().all(|count| *count > full_or(100, 15)), "hardly anything was healed: {sum}");
}

#[test]
fn rot_and_lost_files_are_mended_from_whatever_good_copy_there_is() {
    let sum = sweep("rot", seeds(40, CORE_SEEDS), rotting_setup(), rotting);
    assert!(sum.rot.iter().all(|count| *count > full_or(100, 8)), "hardly anything rotted: {sum}");
}

#[test]
fn references_of_lost_databases_end_and_nothing_else_does() {
    let sum = sweep("lost databases", seeds(40, CORE_SEEDS), setup(), forgetful);
    assert!(
        sum.rebound > full_or(40, 2) && sum.copies[2] > full_or(100, 15),
        "hardly any database was dropped: {sum}"
    );
}

#[test]
fn copies_end_where_they_belong_while_members_leave_and_are_forgotten() {
    let sum = sweep("changing rosters", seeds(40, CORE_SEEDS), changing_setup(), changing);
    assert!(sum.gone.iter().all(|count| *count > full_or(5, 0)), "hardly anybody went: {sum}");
}

#[test]
fn copies_end_where_they_belong_whatever_goes_wrong_together() {
    let sum = sweep("everything together", seeds(20, CORE_SEEDS), changing_setup(), everything);
    assert!(
        sum.rebound > full_or(20, 0) && sum.gone[0] > full_or(10, 0) && sum.copies[2] > full_or(500, 80),
        "hardly anything happened: {sum}"
    );
}

#[test]
fn copies_end_where_they_belong_while_members_leave_in_the_midst_of_fast_writes() {
    let sum = sweep("changing rosters and fast writes", seeds(40, 1), changing_setup(), hasty);
    assert!(sum.gone[0] > full_or(10, 0), "hardly anybody left: {sum}");
}

#[test]
fn where_all_are_told_to_leave_somebody_stays_and_nothing_is_lost() {
    let sum = sweep("all leave at once", seeds(200, CORE_SEEDS), changing_setup(), deserted);
    assert!(
        sum.gone[0] > full_or(40, 3) && sum.stayed > full_or(20, 1),
        "hardly anybody left or stayed: {sum}"
    );
}

/// While a member is away that has lost its disk, another leaves. Both are soon back, though nobody is given up for an hour.
#[test]
fn a_lost_disk_is_replaced_while_another_member_leaves() {
    for seed in seeds(30, 1) {
        let mut options = everything(seed);
        (options.nodes, options.late) = (6, 0);
        options.chaos = Duration::from_secs(600);
        options.workload.every = Duration::from_secs(5);
        let mut plan = Plan::new(options);
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let place = |number: u64| ((seed + number) % 6) as usize;
        plan.faults = vec![
            (at(20), Fault::EmptyDisk { place: place(0), down: Duration::from_secs(500) }),
            (at(25), Fault::Kill { place: place(1), power: false, down: Duration::from_secs(400) }),
            (at(60), Fault::Leave { place: place(2), away: Duration::from_secs(1) }),
        ];
        let report = run(&plan, Setup { forget_after: Duration::from_secs(3600), ..changing_setup() });
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.violations[0]);
    }
}

/// Seeds far beyond those of the sweep with two copies and with four that have found something, each another mistake.
#[test]
#[ignore = "further seeds of the sweep with two copies and with four"]
fn copies_end_where_they_belong_with_what_once_broke_something() {
    let found: [(u8, &[u64]); 2] = [
        (2, &[1041, 1050, 2023, 2041, 2042, 3040, 4041, 4117, 6144]),
        (4, &[8, 5113, 7000, 7047, 7053, 8172]),
    ];
    for (replication_factor, seeds) in found {
        let setup = Setup { replication_factor, ..changing_setup() };
        for seed in seeds {
            let report = run(&Plan::new(everything(*seed)), setup);
            assert!(
                report.violations.is_empty(),
                "{replication_factor} copies, {seed}: {:?}",
                report.violations
            );
        }
    }
}

/// The queue pays what uploads owe before the replicator has to: without it there is more to get wrong.
fn without_queue() -> Setup {
    Setup { queue: false, ..setup() }
}

#[test]
fn copies_end_where_they_belong_without_a_queue_too() {
    sweep("healing without a queue", seeds(40, CORE_SEEDS), without_queue(), healing);
}

/// Every list that ships is far too short for it.
#[test]
#[ignore = "repeats the tests of full lists in kepler-chunks, with the limits that ship"]
fn more_chunks_than_any_list_holds_come_back_to_a_blank_disk_and_health_counts_them() {
    let chunks = full_or(1_000_000, 40_000);
    let within = Duration::from_secs(chunks as u64 / 1_000);
    let took = counts::refill(chunks, within).unwrap_or_else(|why| panic!("{why}"));
    println!("{chunks} chunks were back after {took} s");
    for (name, bug) in [
        ("health reports its list", Bug::HealthReportsItsList),
        ("a full list waits for the interval", Bug::FullListWaits),
    ] {
        let _planted = Bugs::from([bug]).plant();
        let found = counts::refill(chunks, within).expect_err(name);
        println!("{name}: found: {found}");
    }
}

/// Of three members, each leave is confirmed, so none gives way to another. Random plans seldom have that.
#[test]
fn members_that_all_leave_and_wait_for_each_other_are_found() {
    let mut plan = Plan::new(Options { nodes: 3, chaos: Duration::from_secs(30), ..deserted(0) });
    let at = Instant::ZERO + Duration::from_secs(20);
    let leave = |place| (at, Fault::Leave { place, away: Duration::from_secs(1) });
    plan.faults = (0..plan.options.nodes).map(leave).collect();
    let sound = run(&plan, changing_setup()).violations;
    assert!(sound.is_empty(), "{sound:#?}");
    let _planted = Bugs::from([Bug::AllLeave]).plant();
    assert!(
        run(&plan, changing_setup())
            .violations
            .iter()
            .any(|violation| violation.invariant == Invariant::SettlesAfterFaults)
    );
}

/// The bug breaks one of `invariants` in a seed that passes without it. The `known` seed is tried first. What needs nodes that
/// differ for minutes, or a healer that stalls, is planted in the machine's own tests.
fn found(bug: Bug, known: u64, invariants: &[Invariant], setup: Setup, options: fn(u64) -> Options) {
    let run_seed = |seed| run(&Plan::new(options(seed)), setup);
    let seed = breaking_seed([bug], known, invariants, run_seed);
    // The sweeps run the first seeds without a bug.
    if seed >= CORE_SEEDS {
        assert_eq!(run_seed(seed).violations, [], "seed {seed} fails without {bug:?} too");
    }
}

#[test]
fn planted_bugs_of_rot_are_found() {
    found(Bug::VouchesUnhashed, 8, &[Invariant::ReleaseKeepsRedundancy], rotting_setup(), rotting);
    found(Bug::SendsUnhashed, 2, &[Invariant::SentPiecesAreIntact], rotting_setup(), rotting);
    found(Bug::QuarantinedIsHeld, 7, &[Invariant::ChunksEndOnOwners], rotting_setup(), rotting);
}

#[test]
fn planted_bugs_of_lost_databases_are_found() {
    found(Bug::LostLogsLive, 0, &[Invariant::ChunksEndOnOwners], setup(), forgetful);
    found(Bug::SuccessorIsDropped, 0, &[Invariant::NeededChunksStay], short_setup(), forgetful);
    found(Bug::RecountsNothing, 2, &[Invariant::NeededChunksStay], setup(), forgetful);
}

#[test]
fn planted_bugs_of_leaving_are_found() {
    found(Bug::LeavesUndrained, 21, &[Invariant::ReleaseKeepsRedundancy], changing_setup(), changing);
    found(Bug::ReferencesLeftBehind, 0, &[Invariant::NeededChunksStay], changing_setup(), changing);
    found(Bug::BreakerIgnored, 2, &[Invariant::MassOutageStopsDeletion], changing_setup(), changing);
    found(Bug::LostIsEnded, 15, &[Invariant::NeededChunksStay], changing_setup(), changing);
    found(Bug::LeavesUnshared, 10, &[Invariant::AcknowledgedWritesSurvive], changing_setup(), hasty);
}

#[test]
fn planted_bugs_of_healing_are_found() {
    found(Bug::UnseenIsEnded, 0, &[Invariant::NeededChunksStay], without_queue(), healing);
    found(Bug::NoGcGrace, 0, &[Invariant::NeededChunksStay], without_queue(), healing);
    found(
        Bug::DowntimeCounts,
        1,
        &[Invariant::NeededChunksStay, Invariant::ReleaseKeepsRedundancy],
        without_queue(),
        healing,
    );
    found(Bug::GraceNotReset, 3, &[Invariant::ReleaseKeepsRedundancy], without_queue(), healing);
    found(Bug::BreakerIgnored, 1, &[Invariant::MassOutageStopsDeletion], without_queue(), healing);
    found(Bug::NoRepairDelay, 0, &[Invariant::RepairWaitsForDelay], without_queue(), healing);
    found(Bug::HitWithoutReference, 0, &[Invariant::NeededChunksStay], without_queue(), healing);
    found(Bug::SurplusCounted, 3, &[Invariant::ReleaseKeepsRedundancy], without_queue(), healing);
    found(Bug::CollectWhenCutOff, 1, &[Invariant::NeededChunksStay], without_queue(), healing);
    found(Bug::Bursts, 0, &[Invariant::BandwidthCapHolds], without_queue(), healing);
    found(
        Bug::StalePromises,
        6,
        &[Invariant::ReleaseKeepsRedundancy, Invariant::NeededChunksStay],
        without_queue(),
        healing,
    );
    found(Bug::GraceNotDurable, 3, &[Invariant::ReleaseKeepsRedundancy], rotting_setup(), rotting);
}
