//! Erasure coding under mixed faults: coded writes, deduplication hits, reads from shards, and an operator who changes the
//! redundancy about every half minute. In the end every needed chunk is exactly one piece on each owner.

use std::time::Duration;

use kepler_api::Durability;
use kepler_sim::client::{Kind, Planned};
use kepler_sim::disk::Outage;
use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan, Report};
use kepler_testkit::effort::seeds;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::time::Instant;

use crate::search::found;
use crate::sweep::{as_planned, short, sweep};

pub const COPIES: Redundancy = Redundancy::Copies;
pub const TWO: Redundancy = Redundancy::Coded(Scheme::TwoPlusOne);
pub const FOUR: Redundancy = Redundancy::Coded(Scheme::FourPlusTwo);
const EIGHT: Redundancy = Redundancy::Coded(Scheme::EightPlusThree);

pub fn setup() -> Setup {
    Setup {
        slow_uploads: true,
        gc_grace: Duration::from_secs(8),
        scrub_interval: Duration::from_secs(20),
        drains: true,
        ..Setup::default()
    }
}

/// A cluster's number of nodes, and the redundancies that its operator asks for in turn.
pub type Shape = (usize, &'static [Redundancy]);

/// 2+1 throughout.
const STEADY: [Shape; 3] = [(4, &[TWO]), (5, &[TWO]), (3, &[TWO])];

/// Conversions. Without 2+1, no release may leave a margin below two.
pub const CONVERTING: [Shape; 4] =
    [(4, &[TWO, COPIES]), (6, &[FOUR, COPIES]), (7, &[FOUR, TWO]), (6, &[COPIES, TWO, FOUR])];

/// With and without conversions, on enough nodes that one can leave.
pub const CHANGING: [Shape; 2] = [(5, &[TWO]), (5, &[TWO, COPIES])];

/// Crashes, partitions, failing disks and a node that loses its state again and again, with absences of up to 90 s.
pub fn mixed(seed: u64, nodes: usize, forms: &'static [Redundancy]) -> Options {
    let mut options =
        Options { nodes, forms, heal: true, chaos: Duration::from_secs(180), ..Options::new(seed) };
    (options.budget.long, options.budget.every) = (true, Duration::from_secs(12));
    (options.workload.every, options.workload.names) = (Duration::from_millis(900), 10);
    options
}

/// The same while files are moved and copied.
pub fn moving((nodes, forms): Shape, seed: u64) -> Options {
    let mut options = mixed(seed, nodes, forms);
    options.workload.moves = Some(Duration::from_secs(10));
    options
}

/// Members join late, leave, and are forgotten.
pub fn changing((nodes, forms): Shape, seed: u64) -> Options {
    let mut options = mixed(seed, nodes, forms);
    (options.late, options.budget.operators, options.budget.drains) = (1, true, true);
    options.budget.every = Duration::from_secs(8);
    options
}

/// Shards and copies rot and vanish, one of each chunk at most, and no disk is lost beside them.
fn rotting((nodes, forms): Shape, seed: u64) -> Options {
    let mut options = mixed(seed, nodes, forms);
    (options.budget.rot, options.budget.losses, options.budget.every) = (true, 0, Duration::from_secs(7));
    options
}

/// Whether chunks were written as shards.
pub fn has_coded(report: &Report) -> bool {
    report.coded[0] > 0
}

/// Whether pieces were made, and others were released for them.
pub fn has_converted(report: &Report) -> bool {
    let [sent, released, _] = report.copies;
    sent > 0 && released > 0
}

#[test]
fn coded_writes_survive_mixed_faults_and_end_as_complete_stripes() {
    let plan = |shape, seed| Plan::new(short(moving(shape, seed)));
    sweep(STEADY, &seeds(40, 1), setup(), plan, |report| report.coded.iter().all(|count| *count > 0));
}

#[test]
fn conversions_keep_the_margin_of_the_weaker_scheme_under_mixed_faults() {
    let plan = |(nodes, forms): Shape, seed| Plan::new(short(mixed(seed, nodes, forms)));
    sweep(CONVERTING, &seeds(30, 1), setup(), plan, has_converted);
}

#[test]
fn shards_follow_members_that_join_leave_and_are_forgotten() {
    let setup = Setup { forget_after: Duration::from_secs(25), ..setup() };
    sweep(CHANGING, &seeds(60, 1), setup, |shape, seed| Plan::new(short(changing(shape, seed))), has_coded);
}

#[test]
fn rotten_shards_are_rebuilt() {
    sweep(
        CONVERTING,
        &seeds(20, 1),
        setup(),
        |shape, seed| Plan::new(short(rotting(shape, seed))),
        has_coded,
    );
}

#[test]
fn health_reports_the_margin_that_is_left_while_members_are_down() {
    let table: [Shape; 2] = [(3, &[TWO]), (6, &[FOUR])];
    let plan = |(nodes, forms): Shape, seed| {
        let mut plan = Plan::new(mixed(seed, nodes, forms));
        plan.faults.retain(|(_, fault)| matches!(fault, Fault::Recode { .. }));
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        plan.questions.retain(|question| question.at < at(30));
        for place in 0..nodes / 3 {
            let kill = Fault::Kill { place, power: true, down: Duration::from_secs(150) };
            plan.faults.push((at(40 + 60 * place as u64), kill));
        }
        plan
    };
    sweep(table, &seeds(10, 1), setup(), plan, |report| report.margins > 20);
}

/// One disk fills up, and then another node dies. Both last until the faults end, and clients go on writing for a while.
fn full_and_dead((nodes, forms): Shape, seed: u64) -> Plan {
    let mut plan = Plan::new(mixed(seed, nodes, forms));
    let (at, long) = (|secs| Instant::ZERO + Duration::from_secs(secs), plan.options.chaos);
    plan.faults.retain(|(_, fault)| matches!(fault, Fault::Recode { .. }));
    plan.faults.push((at(40), Fault::DiskFull { place: 1, time: long }));
    plan.faults.push((at(50), Fault::Kill { place: 2, power: true, down: long }));
    // The other chunks are not written again after the death, so only repair can restore their margin.
    plan.questions.retain(|question| question.at < at(45) || (question.at < at(100) && question.name < 3));
    plan
}

#[test]
fn a_member_with_room_stands_in_for_a_full_owner_and_restores_the_margin() {
    let table: [Shape; 2] = [(5, &[TWO]), (8, &[FOUR])];
    let sum = sweep(table, &seeds(20, 1), setup(), full_and_dead, has_coded);
    assert_eq!(sum.degraded, 0, "stripes stayed degraded: {sum}");
    let without_stand_in: Shape = (4, &[TWO]);
    sweep([without_stand_in], &seeds(1, 1), setup(), full_and_dead, |report| report.degraded > 0);
}

/// One or two disks are full at any time.
pub fn filling(options: Options) -> Plan {
    let mut plan = Plan::new(options);
    for turn in 0..options.chaos.as_secs() / 20 {
        let place = (options.seed + 2 * turn) as usize % options.nodes;
        let time = Duration::from_secs(30);
        plan.faults.push((Instant::ZERO + Duration::from_secs(20 * turn), Fault::DiskFull { place, time }));
    }
    plan.faults.sort_by_key(|(at, _)| *at);
    plan
}

#[test]
fn stand_ins_lose_nothing_while_disks_fill_and_empty_under_mixed_faults() {
    let table: [Shape; 3] = [(5, &[TWO]), (5, &[TWO, COPIES]), (7, &[FOUR, TWO])];
    let plan = |(nodes, forms): Shape, seed| filling(short(mixed(seed, nodes, forms)));
    sweep(table, &seeds(10, 1), setup(), plan, has_converted);
}

/// A node is down while the other disks have outages, fill up and rot. The outages overlap.
fn second_faults((nodes, forms): Shape, seed: u64) -> Plan {
    let outages = [Outage::ReadErrors, Outage::Garbled, Outage::Unplugged];
    let mut options = mixed(seed, nodes, forms);
    (options.budget.rot, options.budget.losses) = (true, 0);
    let (mut plan, mut random) = (Plan::new(options), fastrand::Rng::with_seed(seed));
    let (at, secs) = (|secs| Instant::ZERO + Duration::from_secs(secs), Duration::from_secs);
    plan.faults.retain(|(_, fault)| matches!(fault, Fault::Recode { .. } | Fault::Rot { .. }));
    plan.faults.push((at(40), Fault::Kill { place: 0, power: true, down: secs(random.u64(60..150)) }));
    for (start, place) in
        [45, 90, 135].into_iter().flat_map(|start| (1..options.nodes).map(move |at| (start, at)))
    {
        let outage = outages[random.usize(..outages.len())];
        let time = secs(random.u64(3..30));
        plan.faults.push((at(start + random.u64(..15)), Fault::Outage { place, outage, time }));
    }
    plan.faults.push((at(random.u64(40..120)), Fault::DiskFull { place: 1, time: secs(30) }));
    plan.faults.sort_by_key(|(at, _)| *at);
    // Most files are not written again after the faults begin, so only repair can bring them back.
    plan.questions.retain(|question| question.at < at(40) || question.name < 2);
    plan
}

#[test]
fn files_become_readable_again_after_disks_fail_while_a_node_is_down() {
    let table: [Shape; 3] = [(3, &[TWO]), (4, &[TWO]), (4, &[])];
    sweep(table, &seeds(70, 1), setup(), second_faults, as_planned);
}

#[test]
#[ignore = "repeats the conversions with eleven nodes"]
fn conversions_to_and_from_the_widest_scheme_keep_their_margin() {
    sweep(
        [11],
        &seeds(10, 10),
        setup(),
        |nodes, seed| Plan::new(mixed(seed, nodes, &[EIGHT, FOUR])),
        has_converted,
    );
}

#[test]
fn copies_released_before_their_shards_are_durable_are_found() {
    found(Bug::ReleasedBeforeShards, 8, &[Invariant::ReleaseKeepsRedundancy], |seed| {
        run(&Plan::new(mixed(seed, 4, &[TWO, COPIES])), setup())
    });
}

#[test]
fn two_equal_shards_counted_as_two_are_found() {
    found(
        Bug::EqualShardsCount,
        3,
        &[
            Invariant::DurableWhenAcknowledged,
            Invariant::ChunksEndOnOwners,
            Invariant::ReleaseKeepsRedundancy,
            Invariant::MarginIsTrue,
        ],
        |seed| run(&Plan::new(moving((4, &[TWO]), seed)), setup()),
    );
}

#[test]
fn a_reference_that_misses_a_shard_holder_is_found() {
    found(Bug::ReferenceMissesHolder, 0, &[Invariant::DurableWhenAcknowledged], |seed| {
        run(&Plan::new(moving((4, &[TWO]), seed)), setup())
    });
}

#[test]
fn a_deduplication_hit_on_a_rotten_shard_is_found() {
    found(Bug::HitUnread, 0, &[Invariant::DurableWhenAcknowledged], |seed| {
        run(&second_faults((3, &[TWO]), seed), setup())
    });
}

#[test]
fn intact_shards_that_stay_in_the_quarantine_are_found() {
    found(Bug::QuarantineForgotten, 0, &[Invariant::IntactDataRecovers], |seed| {
        run(&second_faults((3, &[TWO]), seed), setup())
    });
}

/// Files are moved while m members are off. Then m others lose their chunk disks, and the first ones run while the rest is
/// off. So no running member has a shard with the references of the new names.
fn moved_before_chunk_disks_are_lost(seed: u64, forms: &'static [Redundancy]) -> Plan {
    let scheme = forms[0].scheme().expect("the cluster is coded");
    let options = mixed(seed, scheme.width(), forms);
    let secs = Duration::from_secs;
    let at = |time| Instant::ZERO + secs(time);
    let mut faults = vec![(at(0), Fault::Recode { by: 0, goal: forms[0].into() })];
    for first in (0..scheme.width()).step_by(3) {
        faults.push((at(30), Fault::Kill { place: first + 2, power: true, down: secs(40) }));
        faults.push((at(60), Fault::Kill { place: first + 1, power: true, down: secs(110) }));
        faults.push((at(60), Fault::EmptyChunkDisk { place: first, down: secs(5) }));
    }
    faults.sort_by_key(|(at, _)| *at);
    let ask =
        |time, name, kind| Planned { at: at(time), place: 0, name, kind, durability: Durability::Quorum };
    let names = 0..options.workload.names;
    let puts = names.clone().map(|name| ask(20, name, Kind::Put));
    let moves = names.map(|name| ask(50, name, Kind::Move { to: 1_000 + name }));
    Plan { options, faults, questions: puts.chain(moves).collect() }
}

fn moved_files_survive_lost_chunk_disks(forms: &'static [Redundancy]) {
    let setup = Setup { repair_delay: Duration::from_secs(120), slow_uploads: false, ..setup() };
    for seed in seeds(20, 1) {
        let mut plan = moved_before_chunk_disks_are_lost(seed, forms);
        let sound = run(&plan, setup);
        assert_eq!(sound.violations, []);
        assert_eq!(sound.moved, plan.options.workload.names as u64);
        // The comparison of the disks would end the run before the clients read their files.
        plan.options.heal = false;
        let _planted = Bugs::from([Bug::AbsentShardsUnflagged]).plant();
        let broken = run(&plan, setup).violations;
        let failed_reads = broken
            .iter()
            .filter(|violation| violation.invariant == Invariant::AcknowledgedWritesSurvive)
            .count();
        println!("seed {seed}: with the bug, {failed_reads} of {} moved files are unreadable", sound.moved);
        assert!(failed_reads > 0, "{broken:#?}");
    }
}

#[test]
fn a_returning_member_keeps_the_shards_of_moved_files_at_two_plus_one() {
    moved_files_survive_lost_chunk_disks(&[TWO]);
}

#[test]
fn returning_members_keep_the_shards_of_moved_files_at_four_plus_two() {
    moved_files_survive_lost_chunk_disks(&[FOUR]);
}
