//! Bugs planted on purpose: each is found within its budget of seeds, and the seed that finds it passes without it. A
//! harness that finds none of these would prove nothing by passing, and one that complains of sound code nothing by
//! complaining.

use std::time::Duration;

use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant::{
    AcknowledgedWritesSurvive, CatalogsConverge, DeletedStaysDeleted, DotNamesOneVersion,
    DurableWhenAcknowledged, OneConditionalWriteWins, ReadsNeverGoBack, SettlesAfterFaults,
    WritesAreRequested, WritesSupersedeWhatTheySaw,
};
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{full_or, run};
use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::guarantees::NODES;
use crate::search::{breaking_seed, found};
use crate::sweep::{as_planned, sweep};

/// How the clusters are set up in which bugs are planted.
fn setup() -> Setup {
    Setup { queue: false, ..Setup::default() }
}

/// Runs a schedule on so many nodes, for any seed.
fn runner(schedule: fn(u64) -> Options, nodes: usize) -> impl Fn(u64) -> Report {
    move |seed| run(&Plan::new(Options { nodes, ..schedule(seed) }), setup())
}

#[test]
#[ignore = "further seeds: each search below runs its own seed without the bug"]
fn without_a_bug_every_schedule_holds() {
    let schedules: [fn(u64) -> Options; 5] = [crowded, lossy, lagging, doubled, moving];
    for schedule in schedules {
        let plan = |nodes, seed| Plan::new(Options { nodes, ..schedule(seed) });
        sweep(NODES, &seeds(20, 1), setup(), plan, as_planned);
    }
    sweep(["amnesia"], &seeds(60, 1), setup(), |_, seed| amnesia(seed), as_planned);
}

/// More conflicts and deletes on fewer names.
fn crowded(seed: u64) -> Options {
    let mut options = Options::new(seed);
    options.workload.names = 2;
    options
}

/// Databases are lost in every run.
fn lossy(seed: u64) -> Options {
    let mut options = crowded(seed);
    options.budget.every = Duration::from_secs(3);
    options
}

/// A tenth of all messages come up to ten seconds late, so that replicas lag behind one another.
fn lagging(seed: u64) -> Options {
    let mut options = lossy(seed);
    options.usual.delay = 100_000;
    options.workload.every = Duration::from_millis(150);
    options.chaos = Duration::from_secs(60);
    options
}

/// What searching for bugs among lagging replicas rests on: without any, every seed of it holds.
#[test]
fn every_promise_holds_where_replicas_lag() {
    let plan = |nodes, seed| Plan::new(Options { nodes, ..lagging(seed) });
    sweep(NODES, &seeds(35, 1), Setup::default(), plan, as_planned);
}

#[test]
fn majorities_counted_over_the_view_are_found() {
    found(
        Bug::MajorityOverView,
        2,
        &[
            AcknowledgedWritesSurvive,
            DurableWhenAcknowledged,
            DeletedStaysDeleted,
            WritesSupersedeWhatTheySaw,
            ReadsNeverGoBack,
            OneConditionalWriteWins,
        ],
        runner(crowded, 3),
    );
}

#[test]
fn dots_reused_after_a_lost_database_are_found() {
    found(
        Bug::ReuseDots,
        0,
        &[DotNamesOneVersion, WritesSupersedeWhatTheySaw, AcknowledgedWritesSurvive],
        runner(lossy, 3),
    );
}

#[test]
fn a_context_of_the_local_state_alone_is_found() {
    found(Bug::LocalContextOnly, 26, &[WritesSupersedeWhatTheySaw, DeletedStaysDeleted], runner(lagging, 4));
}

#[test]
fn a_tombstone_chosen_as_head_is_found() {
    found(
        Bug::TombstoneAsHead,
        0,
        &[
            WritesSupersedeWhatTheySaw,
            DeletedStaysDeleted,
            ReadsNeverGoBack,
            AcknowledgedWritesSurvive,
            SettlesAfterFaults,
        ],
        runner(crowded, 3),
    );
}

/// Three nodes: one is cut off and falls behind; when it is back another one starts on an old copy of
/// its database, and the third, the only one that knows what was written since, is cut off. Without
/// the third nothing may be answered for but what a majority is proved to have seen.
fn amnesia(seed: u64) -> Plan {
    let mut options = crowded(seed);
    options.workload.names = 1;
    options.workload.fast = 0;
    options.workload.every = Duration::from_millis(100);
    options.usual.delay = 10_000;
    options.chaos = Duration::from_secs(75);
    let mut random = fastrand::Rng::with_seed(seed);
    let mut places = [0, 1, 2];
    random.shuffle(&mut places);
    let [restored, informed, behind] = places;
    let at = |millis: u64| Instant::ZERO + Duration::from_millis(millis);
    let cut = |place: usize, millis: u64| {
        let links = (0..3).flat_map(|from| (0..3).map(move |to| (from, to)));
        let others = links.filter(|(from, to)| *from != place && *to != place);
        let hears = others.map(|(from, to)| 1 << (from * 3 + to)).sum();
        Fault::Cut { hears, datagrams: true, streams: true, time: Duration::from_millis(millis) }
    };
    // For an instant all is well, as an operator who starts an old copy has to believe.
    let well = 22_000 + random.u64(0..4_000);
    let down = random.u64(1_000..5_000);
    let restore = Fault::RestoreDatabase { place: restored, down: Duration::from_millis(down) };
    let mut plan = Plan::new(options);
    plan.faults = vec![
        (at(5_000), Fault::Backup { place: restored }),
        (at(6_000), cut(behind, well - 6_000)),
        (at(well + 10 - down), restore),
        (at(well + 20 + random.u64(0..500)), cut(informed, 30_000)),
    ];
    plan
}

#[test]
fn a_replica_that_votes_before_it_knows_is_found() {
    let invariants = [
        AcknowledgedWritesSurvive,
        DeletedStaysDeleted,
        WritesSupersedeWhatTheySaw,
        CatalogsConverge,
        ReadsNeverGoBack,
        OneConditionalWriteWins,
        DurableWhenAcknowledged,
    ];
    let bugs = [Bug::AnswerBeforeReady, Bug::ReadyWithoutNonces, Bug::KeepDatabaseIdWhenBehind];
    let seed = breaking_seed(bugs, 7, &invariants, |seed| run(&amnesia(seed), setup()));
    assert_eq!(run(&amnesia(seed), setup()).violations, [], "seed {seed} fails without the bugs too");
}

#[test]
fn a_folder_that_is_not_synced_is_found() {
    found(Bug::NoFolderSync, 0, &[DurableWhenAcknowledged], runner(crowded, 3));
}

/// Half of all messages come twice. (A repeated *vote* does not reach the catalog through the replica,
/// which knows each question once; the catalog's own tests plant that one.)
fn doubled(seed: u64) -> Options {
    let mut options = crowded(seed);
    options.usual.duplication = 500_000;
    options
}

#[test]
fn a_repeated_acknowledgement_of_a_chunk_that_counts_again_is_found() {
    found(Bug::CountRepeats, 17, &[DurableWhenAcknowledged], runner(doubled, 4));
}

#[test]
fn a_chunk_acknowledged_one_short_is_found() {
    found(Bug::AckOneShort, 3, &[DurableWhenAcknowledged], runner(crowded, 3));
}

/// Files are moved all the time, while databases and disks are lost.
fn moving(seed: u64) -> Options {
    let mut options = lossy(seed);
    options.workload.names = 4;
    options.workload.moves = Some(Duration::from_millis(500));
    options
}

#[test]
fn a_move_that_ends_the_old_name_before_a_majority_knows_the_new_one_is_found() {
    found(Bug::TombstoneEarly, 0, &[AcknowledgedWritesSurvive, DurableWhenAcknowledged], runner(moving, 3));
}

#[test]
fn a_delete_that_follows_a_move_is_found() {
    found(Bug::DeleteFollowsMove, 0, &[WritesAreRequested], runner(moving, 3));
}

#[test]
fn a_copy_of_a_folder_that_makes_anew_what_was_deleted_is_found() {
    found(Bug::CopiesAnew, 0, &[DeletedStaysDeleted], runner(moving, 3));
}

#[test]
fn a_move_of_what_a_node_remembers_is_found() {
    found(
        Bug::FromMemory,
        6,
        &[AcknowledgedWritesSurvive, DeletedStaysDeleted, ReadsNeverGoBack],
        runner(moving, 3),
    );
}

#[test]
fn a_stamp_from_the_wall_clock_is_found() {
    let ends_alike = |seed, planted| {
        // Ties between undated versions go by node id, so no clock may decide anything.
        let bugs = if planted {
            Bugs::from([Bug::UndatedVersions, Bug::WallClockStamp])
        } else {
            Bugs::from([Bug::UndatedVersions])
        };
        let _planted = bugs.plant();
        let setup = Setup::default();
        let of = |clocks| {
            let report = run(&Plan::new(Options { clocks, ..crowded(seed) }), setup);
            (report.state, report.trace)
        };
        of(1) == of(2)
    };
    let found = find_seed(Bug::WallClockStamp, 0, 10, |seed| {
        (!ends_alike(seed, true)).then_some("the clocks change the trace")
    });
    assert!(
        (0..=full_or(9, found)).all(|seed| ends_alike(seed, false)),
        "the clocks decide something without it"
    );
}
