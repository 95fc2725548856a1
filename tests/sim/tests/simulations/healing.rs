//! The cluster heals itself: copies of what is lost, moves after joins, promises, collection. The same
//! machines as in `simulation.rs`, with longer absences, late joiners, and a look at the disks at the end:
//! every chunk on its owners and nowhere else, nothing kept that nothing refers to, and then quiet.

use std::env;
use std::time::Duration;

use kepler_sim::faults::Fault;
use kepler_sim::node::Setup;
use kepler_sim::run::{Options, Plan, Report};
use kepler_sim::{counts, full_or, run, shrink};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::Instant;

fn number(name: &str, usual: u64) -> u64 {
    env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// Within how many seeds each planted bug is found.
const BUDGET: u64 = 40;

/// How many seeds a sweep runs. Twelve have every number of nodes with every number of late joiners.
fn seeds() -> u64 {
    full_or(40, 12)
}

/// Four to six nodes, of which some join late; absences up to a minute and a half.
fn healing(seed: u64) -> Options {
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
fn rotting(seed: u64) -> Options {
    let mut options = healing(seed);
    options.budget.rot = true;
    options.budget.every = Duration::from_secs(6);
    options
}

/// Databases are lost and replaced by older copies all the time, on two nodes of a run.
fn forgetful(seed: u64) -> Options {
    let mut options = healing(seed);
    (options.budget.network, options.budget.clocks, options.budget.disks) = (false, false, false);
    options.budget.every = Duration::from_secs(10);
    options.workload.fast = 50;
    options
}

/// Members leave for good, are forgotten and given up while all that goes on. A node that left has lost its disk, so
/// nobody else may lose anything.
fn changing(seed: u64) -> Options {
    let mut options = healing(seed);
    (options.budget.losses, options.budget.operators, options.budget.drains) = (0, true, true);
    options.budget.every = Duration::from_secs(7);
    options
}

/// All are told to leave at once, now and then but one, and some to stay after all.
fn deserted(seed: u64) -> Options {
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
fn everything(seed: u64) -> Options {
    let mut options = changing(seed);
    options.budget.losses = 1;
    options.workload.moves = Some(Duration::from_secs(2));
    options.workload.fast = 30;
    options
}

/// The same for hours: absences of up to one, and long times in which nothing goes wrong.
fn long(seed: u64) -> Options {
    let mut options = everything(seed);
    options.chaos = Duration::from_secs(3600 * full_or(12, 2));
    (options.budget.scale, options.budget.every) = (40, Duration::from_secs(360));
    options.workload.every = Duration::from_secs(30);
    options.workload.moves = Some(Duration::from_secs(300));
    options
}

/// The settings that ship.
fn shipped_setup() -> Setup {
    Setup {
        forget_after: Duration::from_secs(3600),
        repair_delay: Duration::from_secs(30),
        handoff_grace: Duration::from_secs(600),
        gc_grace: Duration::from_secs(3600),
        inventory_interval: Duration::from_secs(600),
        scrub_interval: Duration::from_secs(604_800),
        ..changing_setup()
    }
}

/// As [`setup`], with members that are given up after a while.
fn changing_setup() -> Setup {
    Setup { forget_after: Duration::from_secs(25), drains: true, ..setup() }
}

fn setup() -> Setup {
    Setup { slow_uploads: true, gc_grace: Duration::from_secs(8), ..Setup::default() }
}

/// What a member that was given up may bring back is waited for no longer than for anything else.
fn short_setup() -> Setup {
    Setup { lost_grace: setup().gc_grace, ..setup() }
}

fn rotting_setup() -> Setup {
    Setup { scrub_interval: Duration::from_secs(20), ..setup() }
}

/// Runs seeds; prints those that break something, shrinks the first of them, and fails.
fn sweep(title: &str, count: u64, setup: Setup, options: impl Fn(u64) -> Options) -> Report {
    let mut sum = Report::default();
    let first = number("SEED", 0);
    let mut broken = Vec::new();
    for seed in first..first + number("SEEDS", count) {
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
    let count = number("SEEDS", count);
    let ceiling = if options(first).budget.operators { count } else { 0 };
    assert!(sum.excused <= ceiling, "{title}: more than {ceiling} excused: {sum}");
    if let Some(plan) = broken.first() {
        let small = shrink(plan, &setup, if env::var("SHRINK").is_ok() { 200 } else { 0 });
        panic!("{title}: {} seeds broke something, the first with {small}", broken.len());
    }
    sum
}

#[test]
fn copies_end_where_they_belong_after_whatever_went_wrong() {
    let sum = sweep("healing", seeds(), setup(), healing);
    assert!(sum.copies.iter().all(|count| *count > 100), "hardly anything was healed: {sum}");
}

#[test]
fn rot_and_lost_files_are_mended_from_whatever_good_copy_there_is() {
    let sum = sweep("rot", seeds(), rotting_setup(), rotting);
    assert!(sum.rot.iter().all(|count| *count > full_or(100, 50)), "hardly anything rotted: {sum}");
}

#[test]
fn references_of_lost_databases_end_and_nothing_else_does() {
    let sum = sweep("lost databases", seeds(), setup(), forgetful);
    assert!(sum.rebound > seeds() && sum.copies[2] > 100, "hardly any database was dropped: {sum}");
}

#[test]
fn copies_end_where_they_belong_while_members_leave_and_are_forgotten() {
    let sum = sweep("changing rosters", seeds(), changing_setup(), changing);
    assert!(sum.gone.iter().all(|count| *count > full_or(5, 0)), "hardly anybody went: {sum}");
}

#[test]
fn copies_end_where_they_belong_whatever_goes_wrong_together() {
    let sum = sweep("everything together", seeds() / 2, changing_setup(), everything);
    assert!(
        sum.rebound > seeds() / 2 && sum.gone[0] > seeds() / 4 && sum.copies[2] > 500,
        "hardly anything happened: {sum}"
    );
}

#[test]
fn copies_end_where_they_belong_after_hours_with_the_settings_that_ship() {
    let sum = sweep("the settings that ship", full_or(40, 1), shipped_setup(), long);
    assert!(sum.faults > 10 && sum.copies[2] > 20, "hardly anything happened: {sum}");
}

#[test]
fn copies_end_where_they_belong_while_members_leave_in_the_midst_of_fast_writes() {
    let sum = sweep("changing rosters and fast writes", full_or(40, 6), changing_setup(), hasty);
    assert!(sum.gone[0] > full_or(10, 3), "hardly anybody left: {sum}");
}

#[test]
fn where_all_are_told_to_leave_somebody_stays_and_nothing_is_lost() {
    let sum = sweep("all leave at once", full_or(200, 8), changing_setup(), deserted);
    assert!(
        sum.gone[0] > full_or(40, 12) && sum.stayed > full_or(20, 6),
        "hardly anybody left or stayed: {sum}"
    );
}

/// While a member is away that has lost its disk, another leaves. Both are soon back, though nobody is given up for an hour.
#[test]
fn a_lost_disk_is_replaced_while_another_member_leaves() {
    for seed in 0..full_or(30, 3) {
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

/// Of an even number of copies a majority is more than half.
#[test]
fn copies_end_where_they_belong_with_two_copies_and_with_four() {
    for replication_factor in [2, 4] {
        let setup = Setup { replication_factor, ..changing_setup() };
        sweep(&format!("{replication_factor} copies"), seeds() / 4, setup, everything);
    }
}

/// Seeds far beyond those of the sweep above that have found something, each another mistake.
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
    sweep("healing without a queue", seeds(), without_queue(), healing);
}

/// Every list that ships is far too short for it.
#[test]
fn more_chunks_than_any_list_holds_come_back_to_a_blank_disk_and_health_counts_them() {
    let chunks = full_or(1_000_000, 100_000);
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

/// Runs the seeds with a bug until one of `invariants` is found to be broken. (What needs nodes that differ
/// for minutes, or a healer that stalls, is planted in the machine's own tests. The sweeps show
/// that these seeds pass without a bug: the first twelve in every run, and all with `FULL=1`.)
fn missed(name: &str, invariants: &[&str], bug: Bug) -> Option<String> {
    missed_in(name, invariants, without_queue(), healing, bug)
}

fn missed_in(
    name: &str,
    invariants: &[&str],
    setup: Setup,
    options: fn(u64) -> Options,
    bug: Bug,
) -> Option<String> {
    let _planted = Bugs::from([bug]).plant();
    // The search begins with a seed that is known to find the bug.
    let known = match bug {
        Bug::LostIsEnded => 15,
        Bug::LeavesUndrained => 21,
        Bug::LeavesUnshared => 9,
        Bug::QuarantinedIsHeld => 7,
        Bug::StalePromises => 6,
        Bug::VouchesUnhashed => 5,
        Bug::GraceNotDurable => 3,
        Bug::RecountsNothing => 2,
        Bug::DowntimeCounts | Bug::GraceNotReset | Bug::CollectWhenCutOff | Bug::SendsUnhashed => 1,
        _ => 0,
    };
    for seed in (known..BUDGET).chain(0..known) {
        let report = run(&Plan::new(options(seed)), setup);
        let hit = report.violations.iter().find(|v| invariants.contains(&v.invariant));
        if let Some(violation) = hit {
            let what = violation.to_string();
            println!("{name}: found at seed {seed} of {BUDGET}: {}", what.lines().next().unwrap_or_default());
            return None;
        }
    }
    println!("{name}: missed");
    Some(format!("{name} was not found in {BUDGET} seeds"))
}

#[test]
fn planted_bugs_of_rot_are_found() {
    let missed = |name, invariants, bug| missed_in(name, invariants, rotting_setup(), rotting, bug);
    let missed: Vec<String> = [
        missed("a promise without hashing", &["I8"], Bug::VouchesUnhashed),
        missed("a chunk sent without hashing", &["I2"], Bug::SendsUnhashed),
        missed("a quarantined chunk counted as held", &["I5"], Bug::QuarantinedIsHeld),
    ]
    .into_iter()
    .flatten()
    .collect();
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn planted_bugs_of_lost_databases_are_found() {
    let missed = |name, invariants, bug| missed_in(name, invariants, setup(), forgetful, bug);
    let missed: Vec<String> = [
        missed("logs of a lost database never ended", &["I5"], Bug::LostLogsLive),
        missed_in(
            "logs of its successor ended too",
            &["I7"],
            short_setup(),
            forgetful,
            Bug::SuccessorIsDropped,
        ),
        missed("lost references taken for none", &["I7"], Bug::RecountsNothing),
    ]
    .into_iter()
    .flatten()
    .collect();
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn planted_bugs_of_leaving_are_found() {
    let missed = |name, invariants, bug| missed_in(name, invariants, changing_setup(), changing, bug);
    let missed: Vec<String> = [
        missed("leaving undrained", &["I8"], Bug::LeavesUndrained),
        missed("references left behind", &["I7"], Bug::ReferencesLeftBehind),
        missed("breaker ignored with changing rosters", &["I20"], Bug::BreakerIgnored),
        missed("what was given up never waited for", &["I7"], Bug::LostIsEnded),
        missed_in(
            "leaving with what nobody else knows",
            &["I1"],
            changing_setup(),
            hasty,
            Bug::LeavesUnshared,
        ),
    ]
    .into_iter()
    .flatten()
    .collect();
    assert!(missed.is_empty(), "{missed:#?}");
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
    assert!(run(&plan, changing_setup()).violations.iter().any(|violation| violation.invariant == "I17"));
}

/// Schedules that once broke an invariant.
fn holds(seed: u64, nodes: usize) {
    let plan = Plan::new(changing(seed));
    assert_eq!(plan.options.nodes, nodes, "another schedule than the one that is meant");
    let report = run(&plan, changing_setup());
    assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
}

#[test]
fn a_node_removed_while_it_was_leaving_gets_to_leave() {
    holds(13, 5);
    holds(15, 6);
}

#[test]
fn a_leaving_node_takes_no_copy_that_it_would_take_along() {
    holds(61, 5);
    holds(84, 4);
}

#[test]
fn promises_for_a_smaller_n_are_void_once_n_has_grown() {
    holds(0, 4);
}

#[test]
fn planted_bugs_of_healing_are_found() {
    let missed: Vec<String> = [
        missed("collection of an unseen dot", &["I7"], Bug::UnseenIsEnded),
        missed("collection without grace", &["I7"], Bug::NoGcGrace),
        missed("grace by wall clock and downtime", &["I7", "I8"], Bug::DowntimeCounts),
        missed("hand-off deadline not reset", &["I8"], Bug::GraceNotReset),
        missed("breaker ignored", &["I20"], Bug::BreakerIgnored),
        missed("repair without delay", &["I5"], Bug::NoRepairDelay),
        missed("hit without a reference", &["I7"], Bug::HitWithoutReference),
        missed("surplus counted instead of asked", &["I8"], Bug::SurplusCounted),
        missed("collection when cut off", &["I7"], Bug::CollectWhenCutOff),
        missed("a burst of a whole second", &["I18"], Bug::Bursts),
        missed("stale promises", &["I8", "I7"], Bug::StalePromises),
        missed_in(
            "hand-off deadline lost over a restart",
            &["I8"],
            rotting_setup(),
            rotting,
            Bug::GraceNotDurable,
        ),
    ]
    .into_iter()
    .flatten()
    .collect();
    assert!(missed.is_empty(), "{missed:#?}");
}
