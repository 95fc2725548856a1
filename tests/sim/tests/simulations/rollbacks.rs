//! Machines that are restored from snapshots, with or without their memory.

use kepler_catalog::roster::recoding::Goal;
use kepler_sim::invariants::Invariant;
use kepler_sim::run::Rollback;
use kepler_testkit::effort::{find_seed, seeds, sweep};
use kepler_types::planted::{Bug, Bugs};
use kepler_types::shard::Redundancy;

/// Two of three machines start from one snapshot of their disks, before the untouched third.
fn restored_pair() -> Rollback {
    Rollback {
        machines: 3,
        goal: Goal::copies(3),
        keeps_history: false,
        restored: 2,
        is_staggered: false,
        has_memory: false,
        are_others_off: true,
        is_repeated: false,
    }
}

/// The ways in which a cluster of three is put back in time.
fn situations_of_three(cluster: Rollback) -> [Rollback; 8] {
    [
        Rollback { restored: 1, are_others_off: false, ..cluster },
        Rollback { restored: 1, are_others_off: true, ..cluster },
        Rollback { restored: 2, are_others_off: false, ..cluster },
        Rollback { restored: 2, are_others_off: true, ..cluster },
        Rollback { restored: 2, are_others_off: false, is_staggered: true, ..cluster },
        Rollback { restored: 2, are_others_off: true, is_staggered: true, ..cluster },
        Rollback { restored: 3, ..cluster },
        Rollback { restored: 3, is_staggered: true, ..cluster },
    ]
}

/// Runs each situation with and without memory, and returns how many files were damaged.
fn run_all(situations: &[Rollback]) -> usize {
    let table =
        situations.iter().flat_map(|it| [false, true].map(|has_memory| Rollback { has_memory, ..*it }));
    let mut damaged_files = 0;
    sweep(table, &seeds(40, 1), |situation, seed| {
        let report = situation.run(seed);
        assert!(report.violations.is_empty(), "{situation:?}: {}", report.violations[0]);
        damaged_files += report.damaged_files;
        let is_all_forgotten = situation.restored == situation.machines && !situation.is_staggered;
        is_all_forgotten || report.spanning_files > 0 && report.ended_since > 0
    });
    damaged_files
}

#[test]
fn three_copies_lose_no_file_and_no_deletion_that_a_machine_still_knows() {
    run_all(&situations_of_three(restored_pair()));
}

#[test]
fn coded_files_are_readable_or_reported_as_damaged() {
    let goal = Goal::from("2+1".parse::<Redundancy>().unwrap());
    let damaged_files =
        run_all(&situations_of_three(Rollback { goal, keeps_history: true, ..restored_pair() }));
    assert!(damaged_files > 0, "two restored machines take two of three shards with them");
}

#[test]
fn clusters_of_two_and_five_and_a_second_restore_lose_nothing_either() {
    let pair = restored_pair();
    run_all(&[
        Rollback { machines: 2, goal: Goal::copies(2), restored: 1, are_others_off: false, ..pair },
        Rollback { machines: 5, restored: 3, ..pair },
        Rollback { restored: 1, are_others_off: false, is_repeated: true, ..pair },
        Rollback { is_repeated: true, ..pair },
    ]);
}

fn finds(bug: Bug, situation: Rollback, invariant: Invariant) {
    let _planted = Bugs::from([bug]).plant();
    find_seed(bug, 0, 8, |seed| {
        situation.run(seed).violations.into_iter().find(|it| it.invariant == invariant)
    });
}

#[test]
fn a_restored_pair_that_closes_the_dot_of_its_upload_is_found() {
    for has_memory in [false, true] {
        finds(Bug::ClosesUnasked, Rollback { has_memory, ..restored_pair() }, Invariant::RollbackLosesNoFile);
    }
}

#[test]
fn a_pair_that_goes_on_with_its_old_log_is_found() {
    let situation = Rollback { has_memory: true, ..restored_pair() };
    finds(Bug::KeepsLogInOutage, situation, Invariant::RollbackLosesNoFile);
}

#[test]
fn a_machine_that_learns_of_its_rollback_too_late_is_found() {
    finds(Bug::MarkOnlyInHello, restored_pair(), Invariant::RollbackUndoesNoDeletion);
}
