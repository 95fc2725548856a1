//! The cluster heals itself: copies of what is lost, moves after joins, promises, collection. The same
//! machines as in `guarantees`, with longer absences, late joiners, and a look at the disks at the end:
//! every chunk on its owners and nowhere else, nothing kept that nothing refers to, and then quiet.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant::{
    self, AcknowledgedWritesSurvive, BandwidthCapHolds, ChunksEndOnOwners, MassOutageStopsDeletion,
    NeededChunksStay, ReleaseKeepsRedundancy, RepairWaitsForDelay, SentPiecesAreIntact, SettlesAfterFaults,
};
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{counts, full_or, run};
use kepler_testkit::effort::{Seeds, seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::search::breaking_seed;
use crate::sweep::{as_planned, short, sweep};

/// How many nodes a cluster has, and how many of them join during the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Members {
    pub nodes: usize,
    pub late: usize,
}

impl Members {
    pub const fn new(nodes: usize, late: usize) -> Self {
        Self { nodes, late }
    }
}

/// The clusters of the core. Those of the scenarios grow.
const FOUNDED: [Members; 3] = [Members::new(4, 0), Members::new(5, 0), Members::new(6, 0)];

/// How a member goes away. A short run seldom has a given way by chance.
#[derive(Clone, Copy, Debug)]
pub enum Departure {
    Leave,
    /// An operator has it forgotten while it is off.
    Forget,
    /// It is off until it is removed.
    Absence,
}

impl Departure {
    /// The plan of `options`, in which `n2` also goes away like this, and returns.
    pub fn plan(self, options: Options) -> Plan {
        let secs = Duration::from_secs;
        let place = 2;
        let off = Fault::Kill { place, power: true, down: secs(50) };
        let faults = match self {
            Self::Leave => vec![(2, Fault::Leave { place, away: secs(10) })],
            Self::Forget => {
                vec![(2, off), (15, Fault::Forget { place, by: 0 }), (15, Fault::Forget { place, by: 1 })]
            }
            Self::Absence => vec![(2, off)],
        };
        let mut plan = Plan::new(options);
        plan.faults.extend(faults.into_iter().map(|(at, fault)| (Instant::ZERO + secs(at), fault)));
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    pub fn has_occurred(self, report: &Report) -> bool {
        let [left, forgotten, removed] = report.gone;
        match self {
            Self::Leave => left > 0,
            Self::Forget => forgotten > 0,
            Self::Absence => removed > 0,
        }
    }
}

/// The options of a run.
pub type Schedule = fn(Members, u64) -> Options;

/// Mixed faults, with absences of up to a minute and a half.
pub fn healing(members: Members, seed: u64) -> Options {
    let mut options = Options { nodes: members.nodes, late: members.late, ..Options::new(seed) };
    options.heal = true;
    options.chaos = Duration::from_secs(180);
    options.budget.long = true;
    options.budget.every = Duration::from_secs(9);
    options.workload.every = Duration::from_millis(900);
    options.workload.names = 10;
    options
}

/// The same while chunk files rot and vanish: each has another good copy that stays.
pub fn rotting(members: Members, seed: u64) -> Options {
    let mut options = healing(members, seed);
    options.budget.rot = true;
    options.budget.every = Duration::from_secs(6);
    options
}

/// Databases are lost and replaced by older copies all the time, on two nodes of a run.
pub fn forgetful(members: Members, seed: u64) -> Options {
    let mut options = healing(members, seed);
    (options.budget.network, options.budget.clocks, options.budget.disks) = (false, false, false);
    options.budget.every = Duration::from_secs(10);
    options.workload.fast = 50;
    options
}

/// Members leave for good, are forgotten and given up while all that goes on. A node that left has lost its disk, so
/// nobody else may lose anything.
pub fn changing(members: Members, seed: u64) -> Options {
    let mut options = healing(members, seed);
    (options.budget.losses, options.budget.operators, options.budget.drains) = (0, true, true);
    options.budget.every = Duration::from_secs(7);
    options
}

/// All are told to leave at once, now and then but one, and some to stay after all.
pub fn deserted(members: Members, seed: u64) -> Options {
    let mut options = changing(members, seed);
    options.budget.crowd = true;
    options.budget.every = Duration::from_secs(10);
    options
}

/// The same with many writes, most of them `fast`.
pub fn hasty(members: Members, seed: u64) -> Options {
    let mut options = changing(members, seed);
    options.workload.fast = 80;
    options.workload.every = Duration::from_millis(200);
    options
}

/// All of it together: disks and databases are lost while members leave, are forgotten, stay away for long and come back,
/// and files are copied and moved meanwhile.
pub fn everything(members: Members, seed: u64) -> Options {
    let mut options = changing(members, seed);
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

/// Sweeps a schedule in its short form.
pub fn holds(
    table: &[Members],
    seeds: &Seeds,
    setup: Setup,
    schedule: Schedule,
    has_occurred: impl Fn(&Report) -> bool,
) {
    let plan = |members, seed| Plan::new(short(schedule(members, seed)));
    let sum = sweep(table.iter().copied(), seeds, setup, plan, has_occurred);
    // Only members that are given up take anything with them. (Until catalogs are equal no bound holds as in the other
    // simulations: a leaving node drains first, for minutes, and joins again.)
    let ceiling = if schedule(table[0], 0).budget.operators { sum.runs } else { 0 };
    assert!(sum.excused <= ceiling, "more than {ceiling} excused: {sum}");
}

/// Whether copies were made, and garbage was collected.
pub fn has_healed(report: &Report) -> bool {
    let [sent, _, collected] = report.copies;
    sent > 0 && collected > 0
}

pub fn has_dropped_a_database(report: &Report) -> bool {
    report.rebound > 0
}

pub fn has_left(report: &Report) -> bool {
    Departure::Leave.has_occurred(report)
}

pub fn has_left_and_stayed(report: &Report) -> bool {
    has_left(report) && report.stayed > 0
}

#[test]
fn copies_end_where_they_belong_after_whatever_went_wrong() {
    holds(&FOUNDED, &seeds(5, 1), setup(), healing, has_healed);
}

#[test]
fn rot_and_lost_files_are_mended_from_whatever_good_copy_there_is() {
    holds(&FOUNDED, &seeds(5, 1), rotting_setup(), rotting, as_planned);
}

#[test]
fn references_of_lost_databases_end_and_nothing_else_does() {
    holds(&FOUNDED, &seeds(5, 1), setup(), forgetful, has_dropped_a_database);
}

#[test]
fn copies_end_where_they_belong_while_members_leave_and_are_forgotten() {
    for departure in [Departure::Leave, Departure::Forget, Departure::Absence] {
        let table = FOUNDED.map(|members| (members, departure));
        let plan = |(members, _), seed| departure.plan(short(changing(members, seed)));
        let sum = sweep(table, &seeds(3, 1), changing_setup(), plan, |report| departure.has_occurred(report));
        assert!(sum.excused <= sum.runs, "{sum}");
    }
}

#[test]
fn copies_end_where_they_belong_whatever_goes_wrong_together() {
    holds(&FOUNDED, &seeds(3, 1), changing_setup(), everything, has_dropped_a_database);
}

#[test]
fn copies_end_where_they_belong_while_members_leave_in_the_midst_of_fast_writes() {
    holds(&FOUNDED, &seeds(5, 1), changing_setup(), hasty, has_left);
}

#[test]
fn where_all_are_told_to_leave_somebody_stays_and_nothing_is_lost() {
    holds(&FOUNDED, &seeds(25, 1), changing_setup(), deserted, has_left_and_stayed);
}

/// While a member is away that has lost its disk, another leaves. Both are soon back, though nobody is given up for an hour.
#[test]
fn a_lost_disk_is_replaced_while_another_member_leaves() {
    for seed in seeds(30, 1) {
        let mut options = everything(Members::new(6, 0), seed);
        options.chaos = Duration::from_secs(600);
        options.workload.every = Duration::from_secs(5);
        let mut plan = Plan::new(options);
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let mut places = [0, 1, 2, 3, 4, 5];
        fastrand::Rng::with_seed(seed).shuffle(&mut places);
        plan.faults = vec![
            (at(20), Fault::EmptyDisk { place: places[0], down: Duration::from_secs(500) }),
            (at(25), Fault::Kill { place: places[1], power: false, down: Duration::from_secs(400) }),
            (at(60), Fault::Leave { place: places[2], away: Duration::from_secs(1) }),
        ];
        let report = run(&plan, Setup { forget_after: Duration::from_secs(3600), ..changing_setup() });
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.violations[0]);
    }
}

/// Seeds far beyond those of the sweep with two copies and with four that have found something, each another mistake.
#[test]
#[ignore = "further seeds of the sweep with two copies and with four"]
fn copies_end_where_they_belong_with_what_once_broke_something() {
    let found = [
        (2, Members::new(5, 2), 1041),
        (2, Members::new(5, 1), 1050),
        (2, Members::new(6, 1), 2023),
        (2, Members::new(5, 0), 2041),
        (2, Members::new(5, 0), 2042),
        (2, Members::new(4, 1), 3040),
        (2, Members::new(5, 2), 4041),
        (2, Members::new(5, 0), 4117),
        (2, Members::new(4, 0), 6144),
        (4, Members::new(4, 2), 8),
        (4, Members::new(5, 0), 5113),
        (4, Members::new(4, 1), 7000),
        (4, Members::new(6, 0), 7047),
        (4, Members::new(5, 2), 7053),
        (4, Members::new(4, 0), 8172),
    ];
    for (replication_factor, members, seed) in found {
        let setup = Setup { replication_factor, ..changing_setup() };
        let report = run(&Plan::new(everything(members, seed)), setup);
        assert_eq!(report.violations, [], "{replication_factor} copies, {members:?}");
    }
}

/// The queue pays what uploads owe before the replicator has to: without it there is more to get wrong.
pub fn without_queue() -> Setup {
    Setup { queue: false, ..setup() }
}

#[test]
fn copies_end_where_they_belong_without_a_queue_too() {
    holds(&FOUNDED, &seeds(5, 1), without_queue(), healing, has_healed);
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
    let mut plan = Plan::new(Options { chaos: Duration::from_secs(30), ..deserted(Members::new(3, 0), 0) });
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
            .any(|violation| violation.invariant == SettlesAfterFaults)
    );
}

/// Each bug breaks one of its invariants in a seed that passes without it. The known seed is tried first. What needs nodes
/// that differ for minutes, or a healer that stalls, is planted in the machine's own tests.
fn found(setup: Setup, schedule: Schedule, bugs: &[(Bug, Members, u64, &[Invariant])]) {
    let mut sound = BTreeSet::new();
    for &(bug, members, known, invariants) in bugs {
        let run_seed = |seed| run(&Plan::new(schedule(members, seed)), setup);
        let seed = breaking_seed([bug], known, invariants, run_seed);
        if sound.insert((members, seed)) {
            assert_eq!(run_seed(seed).violations, [], "seed {seed} fails without {bug:?} too");
        }
    }
}

#[test]
fn planted_bugs_of_rot_are_found() {
    found(
        rotting_setup(),
        rotting,
        &[
            (Bug::VouchesUnhashed, Members::new(4, 2), 8, &[ReleaseKeepsRedundancy]),
            (Bug::SendsUnhashed, Members::new(5, 0), 2, &[SentPiecesAreIntact]),
            (Bug::QuarantinedIsHeld, Members::new(6, 1), 7, &[ChunksEndOnOwners]),
        ],
    );
}

#[test]
fn planted_bugs_of_lost_databases_are_found() {
    found(
        setup(),
        forgetful,
        &[
            (Bug::LostLogsLive, Members::new(4, 0), 11, &[ChunksEndOnOwners]),
            (Bug::RecountsNothing, Members::new(5, 0), 2, &[NeededChunksStay]),
        ],
    );
    found(short_setup(), forgetful, &[(Bug::SuccessorIsDropped, Members::new(4, 0), 0, &[NeededChunksStay])]);
}

#[test]
fn planted_bugs_of_leaving_are_found() {
    found(
        changing_setup(),
        changing,
        &[
            (Bug::LeavesUndrained, Members::new(5, 2), 21, &[ReleaseKeepsRedundancy]),
            (Bug::ReferencesLeftBehind, Members::new(4, 0), 0, &[NeededChunksStay]),
            (Bug::BreakerIgnored, Members::new(5, 0), 2, &[MassOutageStopsDeletion]),
            (Bug::LostIsEnded, Members::new(6, 0), 15, &[NeededChunksStay]),
        ],
    );
    found(
        changing_setup(),
        hasty,
        &[(Bug::LeavesUnshared, Members::new(5, 2), 10, &[AcknowledgedWritesSurvive])],
    );
}

#[test]
fn planted_bugs_of_healing_are_found() {
    found(
        without_queue(),
        healing,
        &[
            (Bug::UnseenIsEnded, Members::new(4, 0), 0, &[NeededChunksStay]),
            (Bug::NoGcGrace, Members::new(4, 0), 0, &[NeededChunksStay]),
            (Bug::DowntimeCounts, Members::new(5, 0), 1, &[NeededChunksStay, ReleaseKeepsRedundancy]),
            (Bug::GraceNotReset, Members::new(6, 0), 5, &[ReleaseKeepsRedundancy]),
            (Bug::BreakerIgnored, Members::new(5, 0), 1, &[MassOutageStopsDeletion]),
            (Bug::NoRepairDelay, Members::new(4, 0), 0, &[RepairWaitsForDelay]),
            (Bug::HitWithoutReference, Members::new(4, 0), 0, &[NeededChunksStay]),
            (Bug::SurplusCounted, Members::new(6, 0), 3, &[ReleaseKeepsRedundancy]),
            (Bug::CollectWhenCutOff, Members::new(5, 0), 1, &[NeededChunksStay]),
            (Bug::Bursts, Members::new(4, 0), 0, &[BandwidthCapHolds]),
            (Bug::StalePromises, Members::new(5, 1), 28, &[ReleaseKeepsRedundancy, NeededChunksStay]),
        ],
    );
    found(
        rotting_setup(),
        rotting,
        &[(Bug::GraceNotDurable, Members::new(6, 0), 3, &[ReleaseKeepsRedundancy])],
    );
}
