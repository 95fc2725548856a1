//! The records of a backup, and which of its tasks runs when.
//!
//! One node at a time holds a lease, and another takes over when that ends. The lease only saves work: two runners at once
//! leave a valid repository, because of its locks.

mod report;

use std::time::Duration;

use kepler_api::{
    BackupAttempt, BackupChange, BackupOptions, BackupProgress, BackupSnapshot, BackupTask, DAY,
};
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record, marker_encoding};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

pub use self::report::{Fault, FaultKind, ON_DATA_DISK};
use crate::age;
use crate::check::Damage;
use crate::format::Id;

/// How long a lease lasts without renewal.
pub const LEASE: Duration = Duration::from_secs(120);

/// The longest wait after a run has failed.
const RETRY_AFTER: Duration = Duration::from_secs(15 * 60);

/// The wait after a run was cut off while it made progress.
const RESUME_AFTER: Duration = Duration::from_secs(30);

/// So many failed prunes in a row are a problem. A single one may have met another program's lock.
const FAILED_PRUNES: u32 = 2;

/// The settings of the backup whose name is the key. The record never changes, so no late write brings a removed backup
/// back. Later changes are in its [`State`].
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
    #[n(3)]
    pub every: Duration,
    /// Whether it is never pruned.
    #[n(4)]
    pub append_only: bool,
    #[n(5)]
    pub added_at: UnixMillis,
    #[n(6)]
    #[cbor(default, skip_if = "is_default")]
    pub options: BackupOptions,
}

impl Backup {
    /// The backup with the settings that an admin has changed since it was added.
    pub fn as_of(self, state: &State) -> Self {
        match state.settings.clone() {
            Some(ChangedSettings { every, options }) => Self { every, options, ..self },
            None => self,
        }
    }

    /// The backup after `change`, which is not validated here.
    pub fn with(mut self, change: &BackupChange) -> Self {
        self.every = change.every_secs.map_or(self.every, Duration::from_secs);
        let keep = &mut self.options.keep;
        keep.daily = change.keep_daily.unwrap_or(keep.daily);
        keep.weekly = change.keep_weekly.unwrap_or(keep.weekly);
        keep.monthly = change.keep_monthly.unwrap_or(keep.monthly);
        keep.yearly = change.keep_yearly.unwrap_or(keep.yearly);
        if let Some(excludes) = &change.excludes {
            self.options.excludes.clone_from(excludes);
        }
        if let Some(limit) = change.bytes_per_second {
            self.options.bytes_per_second = (limit > 0).then_some(limit);
        }
        self.options.sample_percent = change.sample_percent.or(self.options.sample_percent);
        self
    }

    /// Whether both may use one repository. A prune cannot tell their snapshots apart.
    pub fn keeps_the_same_as(&self, other: &Self) -> bool {
        self.append_only == other.append_only
            && self.options.keep == other.options.keep
            && self.options.excludes == other.options.excludes
    }
}

impl Record for Backup {
    const PREFIX: &'static str = "backup/targets/";
    type Key = String;
}

impl Cbor for Backup {}

/// The cluster has restored the repository whose id is the key, and may therefore continue it.
#[derive(Clone, Copy, Debug)]
pub struct RestoredRepository;

impl Record for RestoredRepository {
    const PREFIX: &'static str = "backup/restored/";
    type Key = Id;
}

marker_encoding!(RestoredRepository);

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
    #[cbor(default, skip_if = "is_default")]
    pub failed_prunes: u32,
    /// Whether the last prune could not open the repository, as on a disk that is unplugged.
    #[n(10)]
    #[cbor(default, skip_if = "is_default")]
    pub is_prune_missed: bool,
    /// When the run of the newest snapshot began. Unlike the snapshot's time, this is by its runner's clock.
    #[n(11)]
    pub ran_at: Option<UnixMillis>,
    /// When the unfinished run was last cut off while it made progress.
    #[n(12)]
    pub cut_off_at: Option<UnixMillis>,
    /// When an admin cancelled the unfinished run.
    #[n(13)]
    pub cancelled_at: Option<UnixMillis>,
    /// The damaged packs that prunes have dropped.
    #[n(14)]
    #[cbor(default, skip_if = "is_default")]
    pub replaced_packs: u64,
    /// What replaces the settings of the [`Backup`].
    #[n(15)]
    pub settings: Option<ChangedSettings>,
    /// Set by a reset of the keys, since a run would store the new ones under a password that a thief may have.
    #[n(16)]
    #[cbor(default, skip_if = "is_default")]
    pub is_paused: bool,
    /// Whether the repository was on a file system with its machine's data when it was last opened.
    #[n(17)]
    #[cbor(default, skip_if = "is_default")]
    pub is_on_data_disk: bool,
    /// The token of the last request of an admin.
    #[n(18)]
    pub last_request: Option<u64>,
}

/// The settings after an admin's change. They are part of the state, so no task can be claimed with outdated ones.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ChangedSettings {
    #[n(0)]
    every: Duration,
    #[n(1)]
    options: BackupOptions,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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

#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The repository that it opened.
    pub repository: Option<Id>,
    /// Whether that is on a file system with its machine's data.
    pub is_on_data_disk: bool,
    /// When it opened the repository, by its runner's clock.
    pub began_at: UnixMillis,
    /// Whether a run stored packs before the target or the cluster failed.
    pub was_cut_off: bool,
    /// The snapshot that it wrote.
    pub snapshot: Option<BackupSnapshot>,
    /// The packs that are known to be bad now.
    pub damage: Damage,
    pub error: Option<String>,
}

impl State {
    /// The task that a node should begin now. `may_hold` says whether a member can still be at work on its lease.
    pub fn due(
        &self,
        backup: &Backup,
        now: UnixMillis,
        may_hold: impl Fn(NodeId) -> bool,
    ) -> Option<BackupTask> {
        if self.is_paused {
            return None;
        }
        // A time far in the future is that of a wrong clock, and must not stop the backups.
        let has_passed = |wait: Duration, since: UnixMillis| age(since, now).max(age(now, since)) >= wait;
        if let Some(Lease { renewed_at, progress, .. }) = self.lease {
            return (!may_hold(progress.node) || has_passed(LEASE, renewed_at)).then_some(progress.task);
        }
        let may_try = |task| {
            self.failure(task)
                .is_none_or(|it| has_passed(self.retry_after(it).min(backup.every), it.ended_at))
        };
        if self.repository.is_none() {
            return may_try(BackupTask::Open).then_some(BackupTask::Open);
        }
        let is_outdated = |last: &BackupSnapshot| {
            let period = if last.skipped > 0 { backup.every / 4 } else { backup.every };
            has_passed(period, self.ran_at.unwrap_or(last.time))
        };
        let pruned_at = self.pruned_at.max(backup.added_at);
        // The first run may fail only because earlier snapshots fill the target.
        let has_run = self.last.is_some() || self.failure(BackupTask::Run).is_some();
        let prunes = !backup.append_only && has_run && has_passed(DAY, pruned_at);
        let is_wanted = match self.cancelled_at {
            Some(time) => has_passed(backup.every, time),
            None => self.failure(BackupTask::Run).is_some() || self.last.as_ref().is_none_or(is_outdated),
        };
        let runs = is_wanted && may_try(BackupTask::Run);
        // A prune goes first, because runs that take longer than their period would never leave it a turn.
        self.queued
            .first()
            .copied()
            .or(prunes.then_some(BackupTask::Prune))
            .or(runs.then_some(BackupTask::Run))
    }

    /// Asks for a task, unless the request with this random `token` was applied already. An update is repeated if a runner
    /// claims the task between its two writes.
    pub fn request_once(self, task: BackupTask, token: u64) -> Self {
        if self.last_request == Some(token) {
            return self;
        }
        Self { last_request: Some(token), ..self.request(task) }
    }

    /// Asks for a task.
    pub fn request(mut self, task: BackupTask) -> Self {
        if !self.queued.contains(&task) {
            self.queued.push(task);
        }
        self.revised()
    }

    /// Changes the settings of `backup`. If they differ, a running task starts again with the new ones.
    pub fn reconfigure(mut self, backup: &Backup, change: &BackupChange) -> Self {
        let before = backup.clone().as_of(&self);
        let after = before.clone().with(change);
        if after != before
            && let Some(lease) = self.lease.take()
        {
            self.queued.retain(|task| *task != lease.progress.task);
            self.queued.insert(0, lease.progress.task);
        }
        self.settings = Some(ChangedSettings { every: after.every, options: after.options });
        if change.resume {
            self.is_paused = false;
        }
        self.revised()
    }

    /// Ends the running task, and begins no other until an admin resumes the backup.
    pub fn pause(self) -> Self {
        Self { is_paused: true, lease: None, queued: Vec::new(), ..self }.revised()
    }

    /// Ends the running task, the queued ones, and the retries of a failed run. `None` if there are none.
    pub fn cancel(mut self, now: UnixMillis) -> Option<Self> {
        let mut tasks = std::mem::take(&mut self.queued);
        tasks.extend(self.lease.take().map(|lease| lease.progress.task));
        if self.cancelled_at.is_none() && (self.last.is_none() || self.failure(BackupTask::Run).is_some()) {
            tasks.push(BackupTask::Run);
        }
        if tasks.is_empty() {
            return None;
        }
        if tasks.contains(&BackupTask::Run) {
            self.cancelled_at = Some(now);
        }
        for task in tasks {
            self.record(BackupAttempt { task, ended_at: now, error: Some("it was cancelled".to_owned()) });
        }
        Some(self.revised())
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
    pub fn finish(self, backup: &Backup, lease: Lease, outcome: Outcome) -> Option<Self> {
        let mut state = self.renew(lease)?;
        let task = lease.progress.task;
        match task {
            BackupTask::Run => state.note_run(&outcome, lease.renewed_at),
            BackupTask::Prune => state.note_prune(&outcome),
            BackupTask::Open | BackupTask::Check => {}
        }
        if outcome.repository.is_some() {
            state.is_on_data_disk = outcome.is_on_data_disk;
        }
        let Outcome { repository, snapshot, damage, error, .. } = outcome;
        state.record(BackupAttempt { task, ended_at: lease.renewed_at, error });
        // The newest snapshot may rely on a pack that was just found corrupt. A run does not call for itself, since a failing
        // disk would keep it running.
        let is_worse =
            !damage.corrupt.is_subset(&state.damage.corrupt) || damage.is_broken && !state.damage.is_broken;
        if task != BackupTask::Run && is_worse {
            state = state.request(BackupTask::Run);
        }
        // A damaged pack leaves the index as soon as it is replaced, because `restic prune` could keep the wrong copy.
        // Once prunes keep failing, it waits for the daily one. On a bad disk, runs and prunes would call for each other.
        let has_replaced = damage.packs > 0 && snapshot.is_some() && state.failed_prunes < FAILED_PRUNES;
        let is_target_back = state.is_prune_missed && repository.is_some();
        if !backup.append_only && (has_replaced || is_target_back) {
            state = state.request(BackupTask::Prune);
        }
        Some(Self { lease: None, repository: state.repository.or(repository), damage, ..state })
    }

    fn note_run(&mut self, outcome: &Outcome, now: UnixMillis) {
        self.cancelled_at = None;
        if outcome.was_cut_off {
            self.cut_off_at = Some(now);
        }
        let Some(snapshot) = &outcome.snapshot else { return };
        self.cut_off_at = None;
        self.ran_at = Some(outcome.began_at);
        self.last = Some(snapshot.clone());
        if snapshot.skipped == 0 {
            self.complete_at = Some(snapshot.time);
        }
    }

    fn note_prune(&mut self, outcome: &Outcome) {
        self.is_prune_missed = outcome.repository.is_none();
        self.replaced_packs += self.damage.packs.saturating_sub(outcome.damage.packs);
        if outcome.error.is_none() {
            self.failed_prunes = 0;
        } else if !self.is_prune_missed {
            // A target that is away shows as a late run instead.
            self.failed_prunes = self.failed_prunes.saturating_add(1);
        }
    }

    fn record(&mut self, attempt: BackupAttempt) {
        self.attempts.retain(|earlier| earlier.task != attempt.task);
        self.attempts.push(attempt);
    }

    /// The wait after a failure. It is short after progress, and grows with the outage.
    fn retry_after(&self, failure: &BackupAttempt) -> Duration {
        match self.cut_off_at {
            Some(time) => (age(time, failure.ended_at) / 4).clamp(RESUME_AFTER, RETRY_AFTER),
            None => RETRY_AFTER,
        }
    }

    /// Whether the last run failed. One that an admin has cancelled does not count.
    pub fn has_run_failed(&self) -> bool {
        self.cancelled_at.is_none() && self.failure(BackupTask::Run).is_some()
    }

    pub(crate) fn failure(&self, task: BackupTask) -> Option<&BackupAttempt> {
        self.attempts.iter().find(|attempt| attempt.task == task && attempt.error.is_some())
    }

    /// Raises the revision. That alone makes the backup's node ask the members for lost chunks.
    pub fn revised(self) -> Self {
        Self { revision: self.revision + 1, ..self }
    }
}

#[cfg(test)]
mod tests;
