//! The owner's summary never says "safe" or "saving works" when that is false, and raises no false alarm.

use std::time::Duration;

use kepler_api::{FilesState, SavingState, Summary};
use kepler_catalog::roster::recoding::Goal;
use kepler_sim::invariants::Invariant;
use kepler_sim::node::DiskSickness::{Hung, Slow};
use kepler_sim::node::{DiskSickness, Setup};
use kepler_sim::run::{ClusterChange, SummaryTrial};
use kepler_testkit::effort::{seeds, sweep};

use crate::coding::{FOUR, TWO};

/// By then a newcomer is admitted, and has a part of its chunks.
const HALF_FILLED: Duration = Duration::from_secs(30);

fn trial(seed: u64, disks: &'static [u64], goal: Goal) -> SummaryTrial {
    let replication_factor = if goal.copies == Some(1) { 1 } else { 3 };
    SummaryTrial {
        seed,
        goal,
        setup: Setup { disks, replication_factor, searches: true, drains: true, ..Setup::default() },
    }
}

#[test]
fn in_every_shape_the_summary_claims_only_what_is_true() {
    let shapes: [(&[u64], Goal); 14] = [
        (&[200], Goal::copies(1)),
        (&[200; 3], Goal::copies(1)),
        (&[200; 2], Goal::copies(2)),
        (&[640, 640, 24], Goal::copies(2)),
        (&[200; 3], Goal::copies(2)),
        (&[200; 5], Goal::copies(2)),
        (&[200; 3], Goal::copies(3)),
        (&[200; 4], Goal::copies(3)),
        (&[200; 5], Goal::copies(3)),
        (&[200; 3], TWO.into()),
        (&[200; 4], TWO.into()),
        (&[200; 6], FOUR.into()),
        // These fill up.
        (&[18; 2], Goal::copies(2)),
        (&[24, 20, 18], Goal::copies(3)),
    ];
    let mut all = Vec::new();
    sweep(shapes, &seeds(50, 2), |(disks, goal), seed| {
        let report = trial(seed, disks, goal).run(|_| ());
        assert_eq!(report.violations, [], "{disks:?} {goal:?}");
        // A summary that never claims anything would pass the judge.
        let has_one_copy = goal.copies == Some(1);
        let files = if has_one_copy { FilesState::OneCopy } else { FilesState::Safe };
        for calm in [report.summaries.first(), report.summaries.last()].into_iter().flatten() {
            let is_full = calm.room.text.contains("full");
            let is_well = (calm.files.state, calm.saving.state) == (files, SavingState::Works);
            assert!(is_full || is_well, "seed {seed}, {disks:?} {goal:?}, without a fault: {calm:?}");
        }
        all.extend(report.summaries);
        let survives_a_new_disk = disks.len() > 2 && !has_one_copy;
        report.has_changed || !survives_a_new_disk
    });
    let count = |words: &str| {
        all.iter().filter(|it| format!("{} {}", it.saving.text, it.files.text).contains(words)).count()
    };
    for words in
        ["answer. Saving works", "too few machines are running", "no room", "more machine", "only one copy"]
    {
        println!("{} of {} summaries say {words:?}", count(words), all.len());
        assert!(count(words) > 0);
    }
}

#[test]
fn machines_that_are_not_filled_yet_do_not_count_in_an_outage() {
    let cases: [(&[u64], Goal, ClusterChange); 5] = [
        (&[200; 3], Goal::copies(3), ClusterChange::Joins(2)),
        (&[200; 2], Goal::copies(2), ClusterChange::Joins(1)),
        (&[200; 3], Goal::copies(2), ClusterChange::NewDisk),
        (&[200; 3], TWO.into(), ClusterChange::NewDisk),
        (&[200; 3], Goal::copies(1), ClusterChange::Redundancy(Goal::copies(3))),
    ];
    sweep(cases, &seeds(20, 1), |(disks, goal, change), seed| {
        let report = trial(seed, disks, goal).interrupt(change, HALF_FILLED);
        let states = Vec::from_iter(report.summaries.iter().map(|summary| summary.files.state));
        let context = format!("seed {seed}, {goal:?}, {change:?}: {states:?}");
        assert!(report.violations.is_empty(), "{context}: {:#?}", report.violations);
        assert!(states.contains(&FilesState::Unavailable), "{context}");
        assert_eq!(states.last(), Some(&FilesState::Safe), "{context}");
        report.has_changed
    });
}

#[test]
fn an_outage_at_any_time_of_a_change_makes_no_claim_false() {
    let cases: [(&[u64], Goal, ClusterChange); 16] = [
        (&[200; 3], Goal::copies(3), ClusterChange::FailingWrites),
        (&[200; 3], Goal::copies(2), ClusterChange::Leave(2)),
        (&[200; 3], Goal::copies(3), ClusterChange::Redundancy(TWO.into())),
        (&[200; 4], Goal::copies(3), ClusterChange::Leave(0)),
        (&[200; 2], Goal::copies(2), ClusterChange::FailingWrites),
        (&[200; 3], Goal::copies(2), ClusterChange::FailingWrites),
        (&[200; 3], TWO.into(), ClusterChange::FailingWrites),
        (&[200; 4], TWO.into(), ClusterChange::Leave(3)),
        (&[200; 4], Goal::copies(3), ClusterChange::Leave(3)),
        (&[200; 3], Goal::copies(3), ClusterChange::Redundancy(Goal::copies(2))),
        (&[200; 3], Goal::copies(2), ClusterChange::Redundancy(Goal::copies(3))),
        (&[200; 3], TWO.into(), ClusterChange::Redundancy(Goal::copies(3))),
        (&[200; 3], Goal::copies(3), ClusterChange::Joins(1)),
        (&[200; 4], TWO.into(), ClusterChange::Joins(1)),
        (&[200; 4], Goal::copies(2), ClusterChange::Joins(2)),
        (&[200; 3], Goal::copies(3), ClusterChange::NewDisk),
    ];
    sweep(cases, &seeds(10, 1), |(disks, goal, change), seed| {
        let after = Duration::from_millis(fastrand::Rng::with_seed(seed).u64(..40_000));
        let report = trial(seed, disks, goal).interrupt(change, after);
        let context = format!("seed {seed}, {goal:?}, {change:?} for {after:?}");
        assert_eq!(report.violations, [], "{context}");
        let last = report.summaries.last().unwrap();
        let states = (last.files.state, last.saving.state);
        assert_eq!(states, (FilesState::Safe, SavingState::Works), "{context}, without a fault: {last:?}");
        report.has_changed
    });
}

#[test]
fn sick_machines_cause_no_false_claim_and_no_false_alarm() {
    const SLOW: DiskSickness = Slow(Duration::from_millis(500));
    let cases: [(&[u64], Goal, &[DiskSickness], bool); 7] = [
        (&[200; 3], TWO.into(), &[Hung], true),
        (&[200; 5], Goal::copies(3), &[Hung], true),
        (&[200; 5], TWO.into(), &[Hung], true),
        (&[200; 5], Goal::copies(3), &[Hung, SLOW], true),
        (&[200; 3], Goal::copies(3), &[Hung, SLOW], true),
        (&[200; 3], Goal::copies(3), &[Hung, Hung], false),
        (&[200; 5], Goal::copies(3), &[Hung, Hung], false),
    ];
    sweep(cases, &seeds(10, 1), |(disks, goal, sicknesses, works), seed| {
        let report = trial(seed, disks, goal).with_sick_disks(sicknesses);
        let context = format!("seed {seed}, {disks:?} {goal:?}, {sicknesses:?}");
        assert_eq!(report.violations, [], "{context}");
        let last = report.summaries.last().unwrap();
        let is_available = matches!(last.files.state, FilesState::Safe | FilesState::OneCopy);
        assert_eq!(
            (is_available, last.saving.state == SavingState::Works),
            (works, works),
            "{context}: {last:?}"
        );
        true
    });
}

#[test]
fn a_growing_cluster_is_not_at_risk() {
    let cases: [(&[u64], Goal, usize); 3] =
        [(&[200; 6], Goal::copies(3), 3), (&[200; 4], Goal::copies(2), 2), (&[200; 5], TWO.into(), 2)];
    sweep(cases, &seeds(10, 1), |(disks, goal, newcomers), seed| {
        let report = trial(seed, disks, goal).grow(newcomers);
        assert_eq!(report.violations, [], "seed {seed}, {disks:?} {goal:?}");
        report.has_changed
    });
}

#[test]
fn a_summary_that_always_alarms_is_found() {
    let alarms: [fn(&mut Summary); 2] =
        [|it| it.files.state = FilesState::Unavailable, |it| it.saving.state = SavingState::Stopped];
    for alarm in alarms {
        let found = trial(1, &[200; 2], Goal::copies(2)).run(alarm).violations;
        assert!(found.iter().any(|violation| violation.invariant == Invariant::AlarmIsTrue), "{found:#?}");
    }
}

#[test]
fn newcomers_that_take_themselves_for_filled_are_found() {
    let mut trial = trial(0, &[200; 3], Goal::copies(3));
    trial.setup.searches = false;
    let found = trial.interrupt(ClusterChange::Joins(2), HALF_FILLED).violations;
    assert!(found.iter().any(|violation| violation.invariant == Invariant::SafeIsTrue), "{found:#?}");
}

#[test]
fn a_full_machine_does_not_count_as_a_copy_while_another_is_away() {
    let found = trial(349, &[24, 20, 18], Goal::copies(3)).run(|_| ()).violations;
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn a_summary_that_always_reassures_is_found() {
    let reassure = |summary: &mut Summary| {
        summary.files.state = FilesState::Safe;
        summary.saving.state = SavingState::Works;
    };
    let found = trial(1, &[200; 2], Goal::copies(2)).run(reassure).violations;
    for invariant in [Invariant::SafeIsTrue, Invariant::SavingWorksIsTrue] {
        assert!(found.iter().any(|violation| violation.invariant == invariant), "{found:#?}");
    }
}
