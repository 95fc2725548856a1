//! Starts the tasks that are due on this node, and renews their leases while they run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
use kepler_api::{BackupProgress, BackupTask};
use kepler_backup::io;
use kepler_backup::repository::Repository;
use kepler_backup::schedule::{Backup, LEASE, Lease, Outcome, State};
use kepler_backup::target::Target;
use kepler_backup::task::Task;
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_offsite::Progress;
use kepler_types::record;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::registry::{disk_node, local, snapshot_prefix};
use super::source::ClusterSource;
use super::{Backups, failed, on_own_thread};
use crate::WriteError;
use crate::common::steps::{is_no_fault_of_task, step_after};
use crate::storage::MemberDisks;

/// How often the records are read while the node is not idle.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long an interrupted task has to release its lock.
const RELEASE_WITHIN: Duration = Duration::from_secs(3);

/// One task of one backup.
struct Job {
    backups: Arc<Backups>,
    name: String,
    backup: Backup,
    /// As it was when the task became due.
    state: State,
    task: BackupTask,
    token: u64,
    progress: Arc<Progress>,
    cancel: CancellationToken,
}

impl Backups {
    /// The worker that runs the backups for which this node is responsible.
    pub(crate) fn worker(self: Arc<Self>) -> impl Worker {
        let state_changed = self.handles.store.meters().touched.watch(record::prefix_of::<State>());
        Runner { backups: self, state_changed, jobs: BTreeMap::new(), unrecorded: BTreeSet::new() }
    }
}

/// Starts jobs. A job's own failure is part of its backup's state, so the runner fails only if it cannot read or write
/// that state.
struct Runner {
    backups: Arc<Backups>,
    /// Notified when any node has queued or cancelled a task.
    state_changed: Arc<Notify>,
    /// The running job of each backup.
    jobs: BTreeMap<String, RunningJob>,
    /// The backups whose last job could not record its outcome, and is therefore repeated.
    unrecorded: BTreeSet<String>,
}

struct RunningJob {
    job: Arc<Job>,
    task: JoinHandle<Result<(), WriteError>>,
}

impl Worker for Runner {
    fn spec(&self) -> Spec {
        Spec::new("backups", "starts backups and records their outcomes").wait_first()
    }

    fn is_ready(&self) -> bool {
        self.backups.handles.roster_status.borrow().standing().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let collected = self.collect_finished().await;
        let started = self.start_due().await;
        self.unrecorded.retain(|name| self.jobs.contains_key(name));
        collected?;
        match started {
            Ok(()) if !self.unrecorded.is_empty() => Ok(Step::NotDue),
            started => step_after(started).context("start a backup's task"),
        }
    }

    async fn wait(&mut self) {
        tokio::select! {
            () = self.backups.handles.store.activity().pause(LOOK_EVERY) => {}
            () = self.state_changed.notified() => {}
        }
    }
}

impl Runner {
    async fn collect_finished(&mut self) -> anyhow::Result<()> {
        let finished: Vec<_> = self.jobs.extract_if(.., |_, it| it.task.is_finished()).collect();
        let mut result = Ok(());
        for (name, running) in finished {
            match running.task.await.unwrap_or_else(|panic| Err(WriteError::Store(panic.into()))) {
                Err(error) if !is_no_fault_of_task(&error) => {
                    result = Err(error).context(format!("record the outcome of the backup {name}"));
                    self.unrecorded.insert(name);
                }
                _ => {
                    self.unrecorded.remove(&name);
                }
            }
        }
        result
    }

    async fn start_due(&mut self) -> Result<(), WriteError> {
        let Backups { handles, names, records, .. } = &*self.backups;
        let me = handles.me;
        let mut result = Ok(());
        for (name, backup, state) in local(records).await? {
            let home = record::name_of::<Backup>(&name)?;
            let is_mine = disk_node(&backup).map_or_else(|| names.looks_after(&home), |node| node == me);
            if let Some(running) = self.jobs.get(&name) {
                running.job.stop_if_cancelled(&state);
                continue;
            }
            if !is_mine {
                continue;
            }
            let due = state.due(&backup, wall_clock(), |holder| holder != me && names.is_working(&holder));
            let Some(task) = due else { continue };
            // After a jump of the clock, a periodic run waits until it is clear which date its snapshot has.
            let is_periodic = task == BackupTask::Run && state.queued.is_empty() && state.last.is_some();
            if is_periodic && !self.backups.sweeper.backup_clock.is_steady().await? {
                continue;
            }
            let job = Arc::new(Job {
                backups: self.backups.clone(),
                name: name.clone(),
                backup,
                state,
                task,
                token: fastrand::u64(..),
                progress: Arc::default(),
                cancel: handles.tasks.stop().child_token(),
            });
            match job.claim().await {
                Ok(true) => {
                    let task = handles.tasks.spawn(job.clone().under_lease().boxed());
                    self.jobs.insert(name, RunningJob { job, task });
                }
                Ok(false) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

impl Job {
    /// Takes the lease, and returns whether this job has it.
    async fn claim(&self) -> Result<bool, WriteError> {
        let revision = self.state.revision;
        let lease = self.lease();
        self.holds_after(Box::new(move |state| state.claim(revision, lease))).await
    }

    /// Stops the work if a state that is later than its claim lacks its lease.
    fn stop_if_cancelled(&self, state: &State) {
        if state.revision > self.state.revision && state.lease.is_none() {
            self.cancel.cancel();
        }
    }

    async fn under_lease(self: Arc<Self>) -> Result<(), WriteError> {
        let begun = Instant::now();
        let job = self.clone();
        let mut working = on_own_thread(async move || job.outcome().await);
        let outcome = loop {
            // Each renewal is a write on every member, so a long task reports less often.
            if let Ok(ended) =
                timeout((begun.elapsed() / 20).clamp(LOOK_EVERY, LEASE / 4), &mut working).await
            {
                let crashed = |error| Outcome {
                    error: Some(format!("{error}")),
                    damage: self.state.damage.clone(),
                    ..Outcome::default()
                };
                break ended.unwrap_or_else(crashed);
            }
            let lease = self.lease();
            if matches!(self.holds_after(Box::new(move |state| state.renew(lease))).await, Ok(false)) {
                self.cancel.cancel();
            }
        };
        self.backups.delete_snapshots(&self.snapshot_label()).await?;
        // The lease stays, so that the task is resumed.
        if self.cancel.is_cancelled() {
            return Ok(());
        }
        match &outcome.error {
            Some(error) => warn!(backup = self.name, task = ?self.task, error, "a backup's task failed"),
            None => info!(backup = self.name, task = ?self.task, "a backup's task has finished"),
        }
        let lease = self.lease();
        let backup = self.backup.clone();
        self.holds_after(Box::new(move |state| state.finish(&backup, lease, outcome.clone()))).await.map(drop)
    }

    /// Changes the state unless the backup was removed, and returns whether this job has the lease then.
    async fn holds_after(
        &self,
        change: Box<dyn Fn(State) -> Option<State> + Send>,
    ) -> Result<bool, WriteError> {
        let exists = self
            .backups
            .records
            .get::<Backup>(&self.name)
            .await?
            .is_some_and(|it| it.value.id == self.backup.id);
        Ok(exists
            && self
                .backups
                .change(&self.backup, change)
                .await?
                .lease
                .is_some_and(|lease| lease.token == self.token))
    }

    fn lease(&self) -> Lease {
        let Progress { done, total, bytes } = &*self.progress;
        let [done, total, bytes] = [done, total, bytes].map(|number| number.load(Ordering::Relaxed));
        let progress = BackupProgress { task: self.task, node: self.backups.handles.me, done, total, bytes };
        Lease { token: self.token, renewed_at: wall_clock(), progress }
    }

    fn snapshot_label(&self) -> String {
        format!("{}{:08x}", snapshot_prefix(&self.name, &self.backup), self.token >> 32)
    }

    async fn outcome(&self) -> Outcome {
        let mut outcome = Outcome { damage: self.state.damage.clone(), ..Outcome::default() };
        let error = tokio::select! {
            result = Box::pin(self.perform(&mut outcome)) => result.err().map(|error| error.to_string()),
            () = self.cancel.cancelled().then(|()| sleep(RELEASE_WITHIN)) => Some("it was interrupted".to_owned()),
        };
        Outcome { error, ..outcome }
    }

    async fn perform(&self, outcome: &mut Outcome) -> io::Result<()> {
        let Self { backups, name, backup, state, .. } = self;
        backups.delete_snapshots(&snapshot_prefix(name, backup)).await.map_err(failed)?;
        let secrets = backups.secrets(backup).await?;
        let may_create = state.repository.is_none();
        let io =
            backups.connect(backup, &secrets, may_create, self.progress.clone(), self.cancel.clone()).await?;
        let client = backups.client(name)?;
        let repository = match state.repository {
            None => Repository::open_or_create(&io, client, &secrets.password).await?,
            known => Repository::open(&io, client, &secrets.password, known).await?,
        };
        if state.repository.is_none() {
            outcome.damage = Box::pin(backups.begin_use(backup, &io, repository.id)).await?;
        }
        if let Ok(Target::Disk { path, .. }) = backup.target.parse() {
            outcome.is_on_data_disk = MemberDisks::is_on_data_disk(&backups.handles.store, path.as_ref());
        }
        let mut time = backups.sweeper.agreed_time().await.map_err(failed)?;
        if self.task == BackupTask::Run {
            time = backups.sweeper.backup_clock.without_jump(time).await.map_err(failed)?;
        }
        let is_restored = backups.has_restored(repository.id).await?;
        let take_source =
            async || Box::pin(ClusterSource::take(backups, &self.snapshot_label())).await.map_err(failed);
        Task { kind: self.task, backup, state, time, is_restored }
            .perform(&repository, take_source, outcome)
            .await
    }
}
