//! The real machines under faults, seed by seed. `SEEDS=10000` runs more than CI does.

use std::env;
use std::process::Command;
use std::time::Duration;

use kepler_sim::invariants::Invariant;
use kepler_sim::network::Link;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{full_or, run};
use kepler_testkit::effort::{Seeds, seeds, with_seeds};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

use crate::search::found;
use crate::sweep::{as_planned, sweep};

/// How long catalogs may differ after the faults end, whatever a node has to do before it is ready.
const EQUAL_WITHIN: Duration = Duration::from_secs(30);

/// The sizes of the clusters.
pub const NODES: [usize; 3] = [3, 4, 5];

/// Sweeps with pages of random sizes.
fn holds(
    sizes: &[usize],
    seeds: &Seeds,
    setup: Setup,
    adjust: impl Fn(&mut Options),
    has_occurred: impl Fn(&Report) -> bool,
) -> Report {
    let plan = |nodes, seed| {
        let mut options = Options { nodes, ..Options::new(seed) };
        adjust(&mut options);
        Plan::new(options)
    };
    let sum = sweep(sizes.iter().copied(), seeds, Setup { pages: true, ..setup }, plan, has_occurred);
    // In none of these is anything lost with members that are given up.
    assert_eq!(sum.excused, 0, "{sum}");
    assert!(sum.equal_after <= EQUAL_WITHIN, "the catalogs converged late: {sum}");
    sum
}

#[test]
fn every_promise_holds_under_mixed_faults() {
    let with_moves = |options: &mut Options| options.workload.moves = Some(Duration::from_secs(5));
    let sum = holds(&NODES, &seeds(330, 4), Setup::default(), with_moves, |report| report.rebound > 0);
    assert!(sum.moved > sum.runs * 2, "hardly anything was moved: {sum}");
    assert!(sum.operations[0] > sum.runs * 20, "hardly anything was acknowledged: {sum}");
}

#[test]
fn every_promise_holds_while_nodes_leave_sick_members_out() {
    let with_moves = |options: &mut Options| options.workload.moves = Some(Duration::from_secs(5));
    holds(&NODES, &seeds(160, 2), Setup { fitness: true, ..Setup::default() }, with_moves, as_planned);
}

#[test]
fn every_promise_holds_with_half_of_all_messages_doubled() {
    let doubled = |options: &mut Options| options.usual = Link { duplication: 500_000, ..Link::default() };
    holds(&NODES, &seeds(20, 1), Setup::default(), doubled, |report| report.disturbed > 1_000);
}

/// Where nothing else goes wrong and nobody races, doubled messages lead to the very survivors and heads that single
/// ones lead to. (What clients see of races and faults depends on which request comes first, so no two such runs end alike.)
#[test]
fn doubled_messages_change_nothing_in_the_end() {
    for (nodes, seed) in with_seeds([3, 5], seeds(15, 1)) {
        let of = |duplication| {
            let mut options = Options { nodes, ..Options::new(seed) };
            options.usual = Link { duplication, ..Link::default() };
            options.budget.every = Duration::from_secs(3600);
            (options.workload.fast, options.workload.conditional) = (0, 0);
            options.workload.moves = Some(Duration::from_secs(9));
            options.workload.every = Duration::from_secs(1);
            let mut plan = Plan::new(options);
            plan.faults.clear();
            // One after the other.
            for (index, question) in plan.questions.iter_mut().enumerate() {
                question.at = Instant::ZERO + Duration::from_millis(700) * index as u32;
            }
            plan.questions.truncate(120);
            let report = run(&plan, Setup::default());
            assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
            report
        };
        let (once, twice) = (of(0), of(500_000));
        assert!(twice.disturbed > 1000, "seed {seed}: hardly anything was doubled: {twice}");
        assert_ne!(once.trace, twice.trace, "seed {seed}: nothing was doubled");
        assert_eq!(once.operations, twice.operations, "seed {seed}");
        assert_eq!(once.state, twice.state, "seed {seed}: other survivors or heads than without doubling");
    }
}

#[test]
fn every_promise_holds_where_writers_race() {
    let racing = |options: &mut Options| {
        options.workload.every = Duration::from_millis(150);
        options.workload.names = 2;
        options.workload.conditional = 60;
        options.chaos = Duration::from_secs(40);
    };
    holds(&NODES, &seeds(20, 1), Setup::default(), racing, |report| report.operations[1] > 10);
}

fn racing(options: &mut Options) {
    options.workload.every = Duration::from_millis(150);
    options.workload.names = 2;
    options.workload.conditional = 60;
    options.workload.moves = Some(Duration::from_secs(2));
    options.budget.reservations = true;
    options.chaos = Duration::from_secs(40);
}

#[test]
fn racing_writes_and_moves_have_one_winner_where_replicas_lose_reservations() {
    holds(&NODES, &seeds(60, 1), Setup::default(), racing, |report| report.operations[1] > 10);
}

/// In this plan a member loses its database during a move, while one peer is off and another is frozen. Few plans have
/// that, so the search keeps the plan and varies only the timing.
#[test]
fn a_tombstone_that_travels_without_the_moved_file_is_found() {
    found(Bug::TombstoneAlone, 0, &[Invariant::AcknowledgedWritesSurvive], |seed| {
        let mut options = Options { nodes: 4, ..Options::new(22_028_734) };
        racing(&mut options);
        let mut plan = Plan::new(options);
        plan.options.seed = seed;
        run(&plan, Setup { pages: true, ..Setup::default() })
    });
}

/// Members are removed while they are away, leave, are forgotten, move to another zone, and return with
/// all they had.
#[test]
fn every_promise_holds_where_members_are_removed_and_return() {
    let setup = Setup { forget_after: Duration::from_secs(6), zones: 2, ..Setup::default() };
    // A member that is given up counts as lost, so no other may lose anything meanwhile.
    let operated = |options: &mut Options| (options.budget.losses, options.budget.operators) = (0, true);
    let sum = holds(&NODES, &seeds(20, 2), setup, operated, as_planned);
    // Three members lose one only by an operator's command.
    assert!(sum.gone[2] > 0, "no member was removed for its absence: {sum}");
}

/// In these seeds a member restarts in another zone, and copies are made before the roster has its new zone.
#[test]
fn repair_follows_a_zone_that_the_roster_has_not_learned() {
    for (seed, nodes, forget_after) in [(30, 4, 6), (19, 6, 3)] {
        let setup = Setup { forget_after: Duration::from_secs(forget_after), zones: 2, ..Setup::default() };
        let mut options = Options { nodes, ..Options::new(seed) };
        (options.budget.losses, options.budget.operators) = (0, true);
        let report = run(&Plan::new(options), setup);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.violations[0]);
    }
}

/// With two copies, automatic removal goes on below three members.
#[test]
fn every_promise_holds_where_three_members_shrink_to_two() {
    let setup = Setup { replication_factor: 2, forget_after: Duration::from_secs(3), ..Setup::default() };
    holds(&[3], &seeds(20, 4), setup, |options| options.budget.losses = 0, |report| report.gone[2] > 0);
}

/// Below [`DATED_TIES`] ties go by node id, so no clock may decide anything.
#[test]
fn wall_clocks_decide_nothing_but_ties() {
    let _undated = Bugs::from([Bug::UndatedVersions]).plant();
    for seed in seeds(4, 1) {
        let of = |clocks| {
            let mut options = Options { clocks, ..Options::new(seed) };
            options.chaos = Duration::from_secs(40);
            run(&Plan::new(options), Setup::default())
        };
        let one = of(1);
        for clocks in 2..=full_or(20, 6) {
            let other = of(clocks);
            assert_eq!((one.state, one.trace), (other.state, other.trace), "seed {seed}, clocks {clocks}");
        }
    }
}

/// Set in the child that only prints its traces.
const CHILD: &str = "KEPLER_TESTS_PRINT_TRACES";

fn traces() -> String {
    (0..3)
        .map(|seed| {
            let report = run(&Plan::new(Options::new(seed)), Setup::default());
            format!("trace {seed} {:016x} {:016x} {}\n", report.trace, report.state, report.history.len())
        })
        .collect()
}

#[test]
fn one_seed_gives_one_trace_in_every_process() {
    let here = traces();
    if env::var(CHILD).is_ok() {
        println!("{here}");
        return;
    }
    let child = Command::new(env::current_exe().expect("this test runs from a file"))
        .args(["--exact", "guarantees::one_seed_gives_one_trace_in_every_process", "--nocapture"])
        .env(CHILD, "1")
        .output()
        .expect("the test can run itself");
    let there = String::from_utf8_lossy(&child.stdout);
    assert!(there.contains(&here), "here:\n{here}\nin another process:\n{there}");
}
