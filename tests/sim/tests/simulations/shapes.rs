//! Machines whose sizes differ a thousandfold, and an operator who changes the copies and raises the voters during crashes
//! and partitions.

use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::roster::recoding::Goal;
use kepler_sim::client::{Kind, Planned};
use kepler_sim::faults::Fault;
use kepler_sim::invariants::Invariant;
use kepler_sim::node::Setup;
use kepler_sim::run;
use kepler_sim::run::{Options, Plan};
use kepler_testkit::effort::{seeds, with_seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::coding::{mixed, setup};
use crate::guarantees::NODES;
use crate::healing::{Departure, Members, has_dropped_a_database, has_healed};
use crate::sweep::{as_planned, short, sweep};

pub fn unequal(replication_factor: u8) -> Setup {
    Setup { replication_factor, largest_gib: 1_000, ..setup() }
}

fn at(secs: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(secs)
}

/// The plan without the operator's first command, which would come before any fault.
pub fn in_the_midst(options: Options) -> Plan {
    let mut plan = Plan::new(options);
    plan.faults.retain(|(when, _)| *when > Instant::ZERO);
    plan
}

#[test]
fn a_cluster_of_one_copy_and_one_voter_grows_under_faults() {
    let table = NODES.into_iter().flat_map(|nodes| [0, 1, 2].map(|late| Members { nodes, late }));
    let plan = |Members { nodes, late }, seed| {
        let mut options = Options { late, copies: &[1, 2, 3], ..mixed(seed, nodes, &[]) };
        options.budget.losses = 0;
        options.budget.every = Duration::from_secs(7);
        in_the_midst(short(options))
    };
    sweep(table, &seeds(17, 1), unequal(1), plan, has_healed);
}

fn alternating(nodes: usize, seed: u64) -> Options {
    let mut options = Options { copies: &[2, 3, 2], ..mixed(seed, nodes, &[]) };
    options.budget.operators = nodes > 4;
    options.budget.drains = true;
    options.workload.moves = Some(Duration::from_secs(10));
    short(options)
}

#[test]
fn two_and_three_copies_alternate_while_a_disk_is_lost() {
    let plan = |nodes, seed| Plan::new(alternating(nodes, seed));
    sweep([3, 4], &seeds(40, 1), unequal(3), plan, has_dropped_a_database);
}

#[test]
fn two_and_three_copies_alternate_while_members_leave_and_are_forgotten() {
    for departure in [Departure::Leave, Departure::Forget] {
        let table = [(5, departure), (6, departure)];
        let plan = |(nodes, _), seed| departure.plan(alternating(nodes, seed));
        sweep(table, &seeds(20, 1), unequal(3), plan, |report| departure.has_occurred(report));
    }
}

/// The only voter of some names is cut off, and goes on writing them while the others raise the voters.
fn raised_beside_a_partition(alone: usize) -> Plan {
    let mut options =
        Options { nodes: 3, copies: &[1], chaos: Duration::from_secs(60), ..Options::new(alone as u64) };
    options.workload.every = Duration::from_millis(150);
    let hears = (0..9).filter(|link| (link / 3 == alone) == (link % 3 == alone)).map(|link| 1 << link).sum();
    let faults = vec![
        (at(5), Fault::Cut { hears, datagrams: true, streams: true, time: Duration::from_secs(45) }),
        (at(20), Fault::Recode { by: (alone + 1) % 3, goal: Goal::copies(2) }),
    ];
    Plan { faults, ..Plan::new(options) }
}

#[test]
fn voters_that_are_raised_without_a_joint_majority_are_found() {
    let setup = Setup { replication_factor: 1, ..Setup::default() };
    let mut broken = Vec::new();
    for plan in (0..3).map(raised_beside_a_partition) {
        let sound = run(&plan, setup).violations;
        assert!(sound.is_empty(), "{sound:#?}");
        let _planted = Bugs::from([Bug::VotersWithoutJointMajority]).plant();
        broken.extend(run(&plan, setup).violations.into_iter().map(|violation| violation.invariant));
    }
    assert!(broken.contains(&Invariant::WritesSupersedeWhatTheySaw), "no stale read was found: {broken:?}");
}

#[test]
fn files_with_two_copies_are_moved_and_copied_under_faults() {
    let table = NODES.into_iter().flat_map(|nodes| [(nodes, false), (nodes, true)]);
    let plan = |(nodes, history), seed| {
        let mut options = Options { copies: &[2], ..mixed(seed, nodes, &[]) };
        options.workload.moves = Some(Duration::from_secs(3));
        options.workload.history = history;
        Plan::new(short(options))
    };
    sweep(table, &seeds(25, 1), unequal(3), plan, as_planned);
}

/// Files are moved while `n1` is off, and `n0` loses its disk before `n1` returns. Its replacement comes `replaced_after` that.
fn moved_before_a_disk_is_lost(replaced_after: Duration, seed: u64) -> Plan {
    let options = Options { copies: &[2], ..mixed(seed, 3, &[]) };
    let faults = vec![
        (at(0), Fault::Recode { by: 0, goal: Goal::copies(2) }),
        (at(30), Fault::Kill { place: 1, power: true, down: Duration::from_secs(40) }),
        (at(60), Fault::EmptyDisk { place: 0, down: replaced_after }),
    ];
    let ask =
        |secs, name, kind| Planned { at: at(secs), place: 2, name, kind, durability: Durability::Quorum };
    let names = 0..options.workload.names;
    let puts = names.clone().map(|name| ask(20, name, Kind::Put));
    let moves = names.map(|name| ask(50, name, Kind::Move { to: 1_000 + name }));
    Plan { options, faults, questions: puts.chain(moves).collect() }
}

#[test]
fn a_returning_member_keeps_the_last_copies_of_moved_files() {
    let setup = Setup { repair_delay: Duration::from_secs(120), slow_uploads: false, ..setup() };
    // At once, and after the garbage collection.
    for (replaced_after, seed) in with_seeds([1, 101].map(Duration::from_secs), seeds(10, 1)) {
        let plan = moved_before_a_disk_is_lost(replaced_after, seed);
        let sound = run(&plan, setup).violations;
        assert!(sound.is_empty(), "{sound:#?}");
        let _planted = Bugs::from([Bug::DeferredReferencesIgnored]).plant();
        let broken = run(&plan, setup).violations;
        assert!(
            broken.iter().any(|violation| [Invariant::ChunksEndOnOwners, Invariant::NeededChunksStay]
                .contains(&violation.invariant)),
            "{broken:#?}"
        );
    }
}
