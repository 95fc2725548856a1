//! The records of a backup, and which of its tasks runs when.
//!
//! One node at a time holds a lease, and another takes over when that ends. The lease only saves work: two runners at once
//! leave a valid repository, because of its locks.

use std::time::Duration;

use kepler_api::{
    BackupAttempt, BackupInfo, BackupProgress, BackupSnapshot, BackupTask, DAY, HealthProblem, HealthStatus,
    ProblemKind,
};
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use crate::age;
use crate::check::Damage;
use crate::format::Id;

/// How long a lease lasts without renewal.
pub const LEASE: Duration = Duration::from_secs(120);

/// The longest wait after a run has failed.
const RETRY_AFTER: Duration = Duration::from_secs(15 * 60);

/// So many failed prunes in a row are a problem. A single one may have met another program's lock.
const FAILED_PRUNES: u32 = 2;

/// The settings of the backup whose name is the key. They never change, so no late write brings a removed backup back.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Backup {
    /// A random number: the key of its [`State`].
    #[n(0)]
    pub id: u64,
    /// A [`Target`](crate::target::Target).
    #[n(1)]
    pub target: String,
    /// The password and the credentials, encrypted with the cluster's master secret.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub sealed: Vec<u8>,
    /// The time between two runs.
    #[n(3)]
    pub every: Duration,
    /// Whether it is never pruned.
    #[n(4)]
    pub append_only: bool,
    /// When it was added.
    #[n(5)]
    pub added_at: UnixMillis,
}

impl Record for Backup {
    const PREFIX: &'static str = "backup/targets/";
    type Key = String;
}

impl Cbor for Backup {}

/// What a backup has done, and is doing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct State {
    /// Grows with each change.
    #[n(0)]
    pub revision: u64,
    /// The repository, once it was opened. It is never created a second time.
    #[n(1)]
    pub repository: Option<Id>,
    /// The tasks that an admin has asked for, each once.
    #[n(2)]
    pub queued: Vec<BackupTask>,
    /// The task that runs, or was interrupted.
    #[n(3)]
    pub lease: Option<Lease>,
    /// The last finished attempt at each task.
    #[n(4)]
    pub attempts: Vec<BackupAttempt>,
    /// The newest snapshot.
    #[n(5)]
    pub last: Option<BackupSnapshot>,
    /// The time of the newest complete one.
    #[n(6)]
    pub complete_at: Option<UnixMillis>,
    /// When a prune was last known to run.
    #[n(7)]
    pub pruned_at: UnixMillis,
    /// The packs that are known to be bad.
    #[n(8)]
    pub damage: Damage,
    /// The prunes that have failed since the last one that worked.
    #[n(9)]
    #[cbor(default, skip_if = "is_zero")]
    pub failed_prunes: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Record for State {
    const PREFIX: &'static str = "backup/states/";
    type Key = u64;
}

impl Cbor for State {}

/// A node's claim on a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Lease {
    /// A random number that tells this claim from the node's others.
    #[n(0)]
    pub token: u64,
    /// By its holder's clock.
    #[n(1)]
    pub renewed_at: UnixMillis,
    /// The task and its holder.
    #[n(2)]
    pub progress: BackupProgress,
}

/// How a task has ended.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The repository that it opened.
    pub repository: Option<Id>,
    /// The snapshot that it wrote.
    pub snapshot: Option<BackupSnapshot>,
    /// The packs that are known to be bad now.
    pub damage: Damage,
    /// Why it failed.
    pub error: Option<String>,
}

/// Something that is wrong with a backup.
struct Fault<'a> {
    kind: ProblemKind,
    /// The end of a sentence about the backup.
    text: String,
    error: Option<&'a str>,
}

impl State {
    /// The task that a node should begin now. `may_hold` says whether a member can still be at work on its lease.
    pub fn due(
        &self,
        backup: &Backup,
        now: UnixMillis,
        may_hold: impl Fn(NodeId) -> bool,
    ) -> Option<BackupTask> {
        // A time far in the future is that of a wrong clock, and must not stop the backups.
        let has_passed = |wait: Duration, since: UnixMillis| age(since, now).max(age(now, since)) >= wait;
        if let Some(Lease { renewed_at, progress, .. }) = self.lease {
            return (!may_hold(progress.node) || has_passed(LEASE, renewed_at)).then_some(progress.task);
        }
        let may_try =
            |task| self.failure(task).is_none_or(|it| has_passed(RETRY_AFTER.min(backup.every), it.ended_at));
        if self.repository.is_none() {
            return may_try(BackupTask::Open).then_some(BackupTask::Open);
        }
        let is_outdated =
            |it: &BackupSnapshot| has_passed(backup.every / if it.skipped > 0 { 4 } else { 1 }, it.time);
        let pruned_at = self.pruned_at.max(backup.added_at);
        let prunes = !backup.append_only && self.last.is_some() && has_passed(DAY, pruned_at);
        let runs = may_try(BackupTask::Run) && self.last.as_ref().is_none_or(is_outdated);
        // A prune goes first, because runs that take longer than their period would never leave it a turn.
        self.queued
            .first()
            .copied()
            .or(prunes.then_some(BackupTask::Prune))
            .or(runs.then_some(BackupTask::Run))
    }

    /// Asks for a task.
    pub fn request(mut self, task: BackupTask) -> Self {
        if !self.queued.contains(&task) {
            self.queued.push(task);
        }
        self.revised()
    }

    /// Takes a lease, unless the state has changed since the `revision` at which its task was due.
    pub fn claim(mut self, revision: u64, lease: Lease) -> Option<Self> {
        if self.revision == revision {
            self.queued.retain(|task| *task != lease.progress.task);
            self.lease = Some(lease);
        }
        self.renew(lease)
    }

    /// `None` if the lease was lost.
    pub fn renew(mut self, lease: Lease) -> Option<Self> {
        self.lease.replace(lease).filter(|held| held.token == lease.token)?;
        if lease.progress.task == BackupTask::Prune {
            self.pruned_at = lease.renewed_at;
        }
        Some(self.revised())
    }

    /// Ends a lease. `None` if it was lost.
    pub fn finish(
        self,
        lease: Lease,
        Outcome { repository, snapshot, damage, error }: Outcome,
    ) -> Option<Self> {
        let (mut state, task) = (self.renew(lease)?, lease.progress.task);
        if task == BackupTask::Prune {
            state.failed_prunes = if error.is_some() { state.failed_prunes.saturating_add(1) } else { 0 };
        }
        state.attempts.retain(|attempt| attempt.task != task);
        state.attempts.push(BackupAttempt { task, ended_at: lease.renewed_at, error });
        // The newest snapshot may rely on a pack that was just found corrupt. A run does not call for itself, since a failing
        // disk would keep it running.
        let is_worse =
            !damage.corrupt.is_subset(&state.damage.corrupt) || damage.is_broken && !state.damage.is_broken;
        if task != BackupTask::Run && is_worse {
            state = state.request(BackupTask::Run);
        }
        let complete_at =
            snapshot.as_ref().filter(|it| it.skipped == 0).map(|it| it.time).or(state.complete_at);
        let (repository, last) = (state.repository.or(repository), snapshot.or(state.last));
        Some(Self { lease: None, repository, last, complete_at, damage, ..state })
    }

    /// The problems of the backup `name`, for health.
    pub fn problems(&self, name: &str, backup: &Backup, now: UnixMillis) -> Vec<HealthProblem> {
        let problems = self.faults(backup, now).into_iter().map(|fault| {
            let text = format!("the backup {name} {}", fault.text);
            let problem = HealthProblem::new(fault.kind, HealthStatus::Degraded, text)
                .about(name)
                .remedy("see `kepler backup status`");
            match fault.error {
                Some(error) => problem.caused_by(error),
                None => problem,
            }
        });
        problems.collect()
    }

    /// The worst problem, as the end of a sentence about the backup.
    pub fn problem(&self, backup: &Backup, now: UnixMillis) -> Option<String> {
        self.faults(backup, now).into_iter().next().map(|fault| fault.text)
    }

    fn faults(&self, backup: &Backup, now: UnixMillis) -> Vec<Fault<'_>> {
        let error_of = |task| self.failure(task).and_then(|attempt| attempt.error.as_deref());
        let mut faults = Vec::new();
        let since = self.complete_at.unwrap_or(backup.added_at);
        if age(since, now) > backup.every.saturating_mul(2) {
            let text = format!("is late, with no complete run since {}", since.to_seconds_string());
            let error = error_of(BackupTask::Run).or(error_of(BackupTask::Open));
            faults.push(Fault { kind: ProblemKind::BACKUP_LATE, text, error });
        }
        if self.damage.is_broken || self.damage.packs > 0 {
            let text = if self.damage.is_broken {
                "counts as damaged until a check passes"
            } else {
                "has damaged packs"
            };
            faults.push(Fault { kind: ProblemKind::BACKUP_DAMAGED, text: text.to_owned(), error: None });
        }
        if self.failed_prunes >= FAILED_PRUNES {
            faults.push(Fault {
                kind: ProblemKind::BACKUP_UNPRUNED,
                text: format!("frees no space, because its last {} prunes failed", self.failed_prunes),
                error: error_of(BackupTask::Prune),
            });
        }
        faults
    }

    /// The backup as the API shows it. `waiting_for` is the member that has its disk, if that is down.
    pub fn info(
        self,
        name: String,
        backup: Backup,
        waiting_for: Option<NodeId>,
        now: UnixMillis,
    ) -> BackupInfo {
        BackupInfo {
            problem: self.problem(&backup, now),
            name,
            target: backup.target,
            every_secs: backup.every.as_secs(),
            append_only: backup.append_only,
            revision: self.revision,
            waiting_for,
            queued: self.queued,
            running: self.lease.map(|lease| lease.progress),
            attempts: self.attempts,
            last: self.last,
            complete_at: self.complete_at,
            damaged_packs: self.damage.packs,
        }
    }

    fn failure(&self, task: BackupTask) -> Option<&BackupAttempt> {
        self.attempts.iter().find(|attempt| attempt.task == task && attempt.error.is_some())
    }

    fn revised(self) -> Self {
        Self { revision: self.revision + 1, ..self }
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::BackupTask::{Check, Open, Prune, Run};

    use super::*;

    fn at(minutes: u64) -> UnixMillis {
        UnixMillis(minutes * 60_000)
    }

    fn backup(append_only: bool) -> Backup {
        Backup { id: 1, target: String::new(), sealed: Vec::new(), every: DAY, append_only, added_at: at(0) }
    }

    fn lease(token: u64, task: BackupTask, minutes: u64) -> Lease {
        Lease {
            token,
            renewed_at: at(minutes),
            progress: BackupProgress { task, node: "a".parse().unwrap(), done: 0, total: 0, bytes: 0 },
        }
    }

    /// Plays `minutes`, and returns when each task ran. Runs fail before `fails_until`.
    fn play(
        backup: &Backup,
        minutes: u64,
        fails_until: u64,
        skipped: u64,
    ) -> (State, Vec<(u64, BackupTask)>) {
        let (mut state, mut tasks) = (State::default(), Vec::new());
        for now in 0..minutes {
            let Some(task) = state.due(backup, at(now), |_| true) else { continue };
            let error = (task == Run && now < fails_until).then(String::new);
            let snapshot = (task == Run && error.is_none()).then(|| BackupSnapshot {
                time: at(now),
                skipped,
                ..Default::default()
            });
            let outcome = Outcome { repository: Some(Id([1; 32])), snapshot, error, ..Outcome::default() };
            let (revision, lease) = (state.revision, lease(now, task, now));
            state = state.claim(revision, lease).unwrap().finish(lease, outcome).unwrap();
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
        let prune = |state: State, error: Option<&str>| {
            let lease = lease(1, Prune, 0);
            let outcome = Outcome { error: error.map(str::to_owned), ..Outcome::default() };
            let revision = state.revision;
            state.claim(revision, lease).unwrap().finish(lease, outcome).unwrap()
        };
        let kinds = |state: &State, now| -> Vec<ProblemKind> {
            state.problems("usb", &backup(false), at(now)).into_iter().map(|problem| problem.kind).collect()
        };
        let once = prune(State::default(), Some("locked"));
        assert_eq!(kinds(&once, 0), []);
        let twice = prune(once, Some("locked"));
        assert_eq!(kinds(&twice, 3_000), [ProblemKind::BACKUP_LATE, ProblemKind::BACKUP_UNPRUNED]);
        assert_eq!(
            twice.problems("usb", &backup(false), at(0))[0].text,
            "the backup usb frees no space, because its last 2 prunes failed (locked)"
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
        assert_eq!(taken.finish(lease(1, Check, 13), Outcome::default()), None);
    }
}
