//! Starts the tasks that are due on this node, and renews their leases while they run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api::{BackupProgress, BackupSecrets, BackupTask};
use kepler_backup::repository::Repository;
use kepler_backup::schedule::{Backup, LEASE, Lease, Outcome, State};
use kepler_backup::{check, io, prune, run};
use kepler_base::clock::wall_clock;
use kepler_offsite::{Connection, Options, Progress};
use kepler_types::record;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::registry::{disk_node, local, snapshot_prefix};
use super::source::ClusterSource;
use super::{Backups, failed, on_own_thread};
use crate::WriteError;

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
    /// Runs the backups for which this node is responsible, until it stops.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (stop, activity) = (self.handles.tasks.stop(), self.handles.store.activity());
            let mut jobs = BTreeMap::new();
            while stop.run_until_cancelled(activity.pause(LOOK_EVERY)).await.is_some() {
                if let Some(Err(error)) = stop.run_until_cancelled(self.start_due(&mut jobs)).await {
                    debug!(%error, "could not read the backups; retrying later");
                }
            }
        })
    }

    async fn start_due(
        self: &Arc<Self>,
        jobs: &mut BTreeMap<String, JoinHandle<()>>,
    ) -> Result<(), WriteError> {
        jobs.retain(|_, job| !job.is_finished());
        let me = self.handles.me;
        for (name, backup, state) in local(&self.records).await? {
            let home = record::name_of::<Backup>(&name)?;
            let is_mine = disk_node(&backup).map_or_else(|| self.names.looks_after(&home), |node| node == me);
            let due =
                state.due(&backup, wall_clock(), |holder| holder != me && self.names.is_reachable(&holder));
            if let Some(task) = due.filter(|_| is_mine && !jobs.contains_key(&name)) {
                let (cancel, token) = (self.handles.tasks.stop().child_token(), fastrand::u64(..));
                let job = Job {
                    backups: self.clone(),
                    name: name.clone(),
                    backup,
                    state,
                    task,
                    token,
                    progress: Arc::default(),
                    cancel,
                };
                let leased = Arc::new(job).under_lease().map(|result| {
                    result.unwrap_or_else(
                        |error| debug!(%error, "could not record a backup's task; retrying later"),
                    );
                });
                jobs.insert(name, self.handles.tasks.spawn(leased.boxed()));
            }
        }
        Ok(())
    }
}

impl Job {
    async fn under_lease(self: Arc<Self>) -> Result<(), WriteError> {
        let (revision, lease, begun) = (self.state.revision, self.lease(), Instant::now());
        if !self.holds_after(Box::new(move |state| state.claim(revision, lease))).await? {
            return Ok(());
        }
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
        self.holds_after(Box::new(move |state| state.finish(lease, outcome.clone()))).await.map(drop)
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
        let secrets = backups.keys.unseal(&backup.sealed).await.map_err(failed)?;
        let BackupSecrets { password, s3 } = serde_json::from_slice(&secrets).map_err(failed)?;
        let options = Options {
            backup_dirs: backups.backup_dirs.clone(),
            credentials: s3,
            may_create: state.repository.is_none(),
            throttle: Some(backups.handles.swarm.throttle().clone()),
            progress: self.progress.clone(),
            cancel: self.cancel.clone(),
        };
        let (io, client) = (
            Connection::open(&backup.target.parse().map_err(failed)?, options).await?,
            backups.client(name)?,
        );
        let repository = match state.repository {
            None => Repository::open_or_create(&io, client, &password).await?,
            known => Repository::open(&io, client, &password, known).await?,
        };
        outcome.repository = Some(repository.id);
        match self.task {
            BackupTask::Open => {}
            BackupTask::Check => {
                check::check(&repository, state.last.as_ref().map(|last| &*last.id), &mut outcome.damage)
                    .await?
            }
            BackupTask::Prune => {
                prune::prune(&repository, state.pruned_at.max(backup.added_at), &mut outcome.damage).await?
            }
            BackupTask::Run => {
                let mut source =
                    Box::pin(ClusterSource::take(backups, &self.snapshot_label())).await.map_err(failed)?;
                outcome.snapshot = Some(run::run(&repository, &mut source, &mut outcome.damage).await?);
            }
        }
        Ok(())
    }
}
