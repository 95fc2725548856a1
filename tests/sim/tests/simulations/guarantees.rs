//! The real machines under faults, seed by seed. `SEEDS=10000` runs more than CI does.

use std::env;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use kepler_sim::network::Link;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{full_or, run, shrink};
use kepler_testkit::effort::seeds;
use kepler_types::level::DATED_TIES;
use kepler_types::time::Instant;

/// How long catalogs may differ after the faults end, whatever a node has to do before it is ready.
const EQUAL_WITHIN: Duration = Duration::from_secs(30);

/// Runs seeds with pages of random sizes; at the first that breaks something, prints its options, shrinks it, and fails.
fn sweep(title: &str, seeds: Range<u64>, options: impl Fn(u64) -> Options) -> Report {
    sweep_with(title, seeds, Setup::default(), options)
}

fn sweep_with(title: &str, seeds: Range<u64>, setup: Setup, options: impl Fn(u64) -> Options) -> Report {
    let setup = Setup { pages: true, ..setup };
    let mut sum = Report::default();
    for seed in seeds {
        let plan = Plan::new(options(seed));
        let report = run(&plan, setup);
        sum.add(&report);
        if !report.violations.is_empty() {
            let found: Vec<String> = report.violations.iter().take(5).map(ToString::to_string).collect();
            let small = shrink(&plan, &setup, if env::var("SHRINK").is_ok() { 200 } else { 0 });
            panic!("{title}, seed {seed}:\n{}\nwith {small}", found.join("\n"));
        }
    }
    println!("{title}: {sum}");
    // In none of these is anything lost with members that are given up.
    assert_eq!(sum.excused, 0, "{title}: {sum}");
    assert!(sum.equal_after <= EQUAL_WITHIN, "{title}: the catalogs converged late: {sum}");
    sum
}

#[test]
fn every_promise_holds_under_mixed_faults() {
    mixed_faults(seeds(1000, 12));
}

pub fn mixed_faults(seeds: Range<u64>) {
    let count = seeds.end - seeds.start;
    let sum = sweep("mixed faults", seeds, |seed| {
        let mut options = Options::new(seed);
        options.workload.moves = Some(Duration::from_secs(5));
        options
    });
    assert!(sum.moved > count * 2, "hardly anything was moved: {sum}");
    assert!(sum.operations[0] > count * 20, "hardly anything was acknowledged: {sum}");
}

#[test]
fn every_promise_holds_with_half_of_all_messages_doubled() {
    sweep("half of all messages doubled", seeds(60, 4), |seed| Options {
        usual: Link { duplication: 500_000, ..Link::default() },
        ..Options::new(seed)
    });
}

/// Where nothing else goes wrong and nobody races, doubled messages lead to the very survivors and heads that single
/// ones lead to. (What clients see of races and faults depends on which request comes first, so no two such runs end alike.)
#[test]
fn doubled_messages_change_nothing_in_the_end() {
    for seed in seeds(30, 2) {
        let of = |duplication| {
            let mut options = Options::new(seed);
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
    sweep("racing writers", seeds(60, 4), |seed| {
        let mut options = Options::new(seed);
        options.workload.every = Duration::from_millis(150);
        (options.workload.names, options.workload.conditional) = (2, 60);
        options.chaos = Duration::from_secs(40);
        options
    });
}

/// Members are removed while they are away, leave, are forgotten, move to another zone, and return with
/// all they had.
#[test]
fn every_promise_holds_where_members_are_removed_and_return() {
    changing_members(seeds(60, 4));
}

pub fn changing_members(seeds: Range<u64>) {
    let count = seeds.end - seeds.start;
    let setup = Setup { forget_after: Duration::from_secs(6), zones: 2, ..Setup::default() };
    let sum = sweep_with("changing members", seeds, setup, |seed| {
        let mut options = Options::new(seed);
        // A member that is given up counts as lost, so no other may lose anything meanwhile.
        (options.budget.losses, options.budget.operators) = (0, true);
        // Three members lose one only by an operator's command, so most seeds have more.
        options.nodes = [3, 4, 5, 5, 4, 5][(seed % 6) as usize];
        options
    });
    assert!(sum.rosters > full_or(10, 8) * count, "hardly any roster was decided: {sum}");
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
    let sum = sweep_with("three members with two copies", seeds(20, 6), setup, |seed| {
        let mut options = Options { nodes: 3, ..Options::new(seed) };
        options.budget.losses = 0;
        options
    });
    assert!(sum.gone[2] > seeds(20, 6).count() as u64 / 3, "hardly any member was removed: {sum}");
}

/// Below [`DATED_TIES`] ties go by node id, so no clock may decide anything.
#[test]
fn wall_clocks_decide_nothing_but_ties() {
    for seed in seeds(4, 1) {
        let of = |clocks| {
            let mut options = Options { clocks, ..Options::new(seed) };
            options.chaos = Duration::from_secs(40);
            run(&Plan::new(options), Setup { level: DATED_TIES - 1, ..Setup::default() })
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
