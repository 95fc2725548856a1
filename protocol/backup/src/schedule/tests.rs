use kepler_api::BackupTask::{Check, Open, Prune, Run};

use super::*;

fn at(minutes: u64) -> UnixMillis {
    UnixMillis(minutes * 60_000)
}

fn backup(append_only: bool) -> Backup {
    Backup {
        id: 1,
        target: String::new(),
        sealed: Vec::new(),
        every: DAY,
        append_only,
        added_at: at(0),
        options: BackupOptions::default(),
    }
}

fn lease(token: u64, task: BackupTask, minutes: u64) -> Lease {
    Lease {
        token,
        renewed_at: at(minutes),
        progress: BackupProgress { task, node: "a".parse().unwrap(), done: 0, total: 0, bytes: 0 },
    }
}

fn opened() -> Outcome {
    Outcome { repository: Some(Id([1; 32])), ..Outcome::default() }
}

fn attempt(state: State, task: BackupTask, minutes: u64, outcome: Outcome) -> State {
    let lease = lease(1, task, minutes);
    let revision = state.revision;
    state.claim(revision, lease).unwrap().finish(&backup(false), lease, outcome).unwrap()
}

/// Plays `minutes`, and returns when each task ran. Runs fail before `fails_until`.
fn play(backup: &Backup, minutes: u64, fails_until: u64, skipped: u64) -> (State, Vec<(u64, BackupTask)>) {
    let (mut state, mut tasks) = (State::default(), Vec::new());
    for now in 0..minutes {
        let Some(task) = state.due(backup, at(now), |_| true) else { continue };
        let error = (task == Run && now < fails_until).then(String::new);
        let snapshot = (task == Run && error.is_none()).then(|| BackupSnapshot {
            time: at(now),
            skipped,
            ..Default::default()
        });
        let outcome = Outcome {
            repository: Some(Id([1; 32])),
            began_at: at(now),
            snapshot,
            error,
            ..Outcome::default()
        };
        let (revision, lease) = (state.revision, lease(now, task, now));
        state = state.claim(revision, lease).unwrap().finish(backup, lease, outcome).unwrap();
        tasks.push((now, task));
    }
    (state, tasks)
}

#[test]
fn a_backup_runs_and_prunes_daily_and_retries_sooner() {
    assert_eq!(
        play(&backup(false), 1500, 2, 0).1,
        [(0, Open), (1, Run), (16, Run), (1440, Prune), (1456, Run)]
    );
    assert_eq!(play(&backup(true), 1500, 0, 0).1, [(0, Open), (1, Run), (1441, Run)]);
    assert_eq!(play(&backup(true), 400, 0, 1).1, [(0, Open), (1, Run), (361, Run)]);
}

#[test]
fn only_a_complete_run_keeps_a_backup_from_being_late() {
    let is_late =
        |now, skipped| play(&backup(true), now, 0, skipped).0.problem(&backup(true), at(now)).is_some();
    assert_eq!([is_late(2880, 1), is_late(2881, 1), is_late(2881, 0)], [false, true, false]);
}

#[test]
fn prunes_that_keep_failing_are_a_problem_beside_a_late_run() {
    let prune = |state, error: Option<&str>| {
        attempt(state, Prune, 0, Outcome { error: error.map(str::to_owned), ..opened() })
    };
    let kinds = |state: &State, now| -> Vec<FaultKind> {
        state.faults(&backup(false), at(now)).into_iter().map(|fault| fault.kind).collect()
    };
    let once = prune(State::default(), Some("locked"));
    assert_eq!(kinds(&once, 0), []);
    let twice = prune(once, Some("locked"));
    assert_eq!(kinds(&twice, 3_000), [FaultKind::Late, FaultKind::Unpruned]);
    let fault = &twice.faults(&backup(false), at(0))[0];
    assert_eq!(
        (&*fault.text, fault.error),
        ("frees no space, because its last 2 prunes failed", Some("locked"))
    );
    assert_eq!(kinds(&prune(twice, None), 0), []);
}

#[test]
fn a_task_is_taken_over_when_its_holder_is_down_or_silent() {
    let held = State::default().request(Check).claim(1, lease(1, Check, 10)).unwrap();
    let due = |now, is_up| held.due(&backup(false), at(now), |_| is_up);
    assert_eq!([due(11, true), due(11, false), due(12, true)], [None, Some(Check), Some(Check)]);
    assert_eq!(held.clone().claim(1, lease(2, Check, 10)), None, "it lost the race");
    let taken = held.claim(2, lease(2, Check, 12)).unwrap();
    assert_eq!(taken.finish(&backup(false), lease(1, Check, 13), Outcome::default()), None);
}

#[test]
fn a_request_that_is_repeated_after_its_task_was_claimed_queues_no_second_run() {
    let claimed = State::default().request_once(Run, 7).claim(1, lease(1, Run, 0)).unwrap();
    assert_eq!(claimed.clone().request_once(Run, 7), claimed);
    assert_eq!(claimed.request_once(Run, 8).queued, [Run], "another request");
}

#[test]
fn a_cancelled_run_loses_its_lease_and_waits_for_a_period_or_a_request() {
    let backup = backup(true);
    let (idle, _) = play(&backup, 5, 0, 0);
    assert_eq!(idle.clone().cancel(at(5)), None);
    let revision = idle.revision;
    let cancelled =
        idle.claim(revision, lease(1, Run, 1500)).unwrap().request(Check).cancel(at(1500)).unwrap();
    assert_eq!(cancelled.clone().renew(lease(1, Run, 1501)), None);
    assert_eq!([2939, 2940].map(|now| cancelled.due(&backup, at(now), |_| true)), [None, Some(Run)]);
    assert_eq!(cancelled.request(Run).due(&backup, at(1501), |_| true), Some(Run));
}

#[test]
fn a_runner_whose_clock_differs_from_the_majority_keeps_the_period() {
    let snapshot = Some(BackupSnapshot { time: at(0), ..BackupSnapshot::default() });
    let state = attempt(State::default(), Run, 9000, Outcome { began_at: at(9000), snapshot, ..opened() });
    assert_eq!([9001, 10_440].map(|now| state.due(&backup(true), at(now), |_| true)), [None, Some(Run)]);
}

#[test]
fn a_prune_that_finds_damage_and_the_run_after_it_do_not_repeat_each_other() {
    let mut state = State::default();
    for (pack, after_run) in [(1, &[Prune][..]), (2, &[])] {
        let damage = Damage { corrupt: [Id([pack; 32])].into(), packs: 1, ..Damage::default() };
        let failed = Outcome { damage: damage.clone(), error: Some(String::new()), ..opened() };
        state = attempt(state, Prune, 0, failed);
        assert_eq!(state.queued, [Run]);
        let snapshot = Some(BackupSnapshot::default());
        state = attempt(state, Run, 1, Outcome { damage, snapshot, ..opened() });
        assert_eq!(state.queued, after_run);
    }
}

#[test]
fn a_backup_whose_runs_have_all_failed_is_pruned_daily() {
    let (_, mut tasks) = play(&backup(false), 3000, u64::MAX, 0);
    tasks.retain(|(_, task)| *task == Prune);
    assert_eq!(tasks, [(1440, Prune), (2880, Prune)]);
}

#[test]
fn a_change_keeps_the_other_settings_and_restarts_the_running_task() {
    let yearly = BackupChange { keep_yearly: Some(5), ..BackupChange::default() };
    let hourly = BackupChange { every_secs: Some(3600), ..BackupChange::default() };
    let pruning = State::default().claim(0, lease(1, Prune, 0)).unwrap().request(Check);
    let outdated = pruning.revision;

    let state = pruning.reconfigure(&backup(false), &yearly).reconfigure(&backup(false), &hourly);
    let changed = backup(false).as_of(&state);
    assert_eq!((changed.options.keep.daily, changed.options.keep.yearly, changed.every), (7, 5, DAY / 24));
    assert_eq!(state.queued, [Prune, Check]);
    assert_eq!(state.clone().renew(lease(1, Prune, 1)), None);
    assert_eq!(state.claim(outdated, lease(2, Prune, 1)), None);
}

#[test]
fn a_paused_backup_runs_nothing_until_it_is_resumed() {
    let backup = backup(false);
    let running = State::default().claim(0, lease(1, Run, 0)).unwrap();
    let mut change = BackupChange::default();
    let paused = running.pause().request(Run).reconfigure(&backup, &change);
    assert_eq!(paused.clone().renew(lease(1, Run, 1)), None);
    assert_eq!(paused.due(&backup, at(9_000), |_| true), None);
    assert!(paused.problem(&backup, at(0)).is_some());
    change.resume = true;
    assert!(paused.reconfigure(&backup, &change).due(&backup, at(0), |_| true).is_some());
}

#[test]
fn a_repository_is_on_the_disk_of_the_data_until_it_is_opened_elsewhere() {
    let warnings = |state: &State| state.clone().info(String::new(), backup(false), None, at(0)).warnings;
    let state = attempt(State::default(), Open, 0, Outcome { is_on_data_disk: true, ..opened() });
    let state = attempt(state, Run, 1, Outcome { error: Some("not found".to_owned()), ..Outcome::default() });
    assert_eq!(warnings(&state), [ON_DATA_DISK]);
    assert!(warnings(&attempt(state, Run, 2, opened())).is_empty());
}
