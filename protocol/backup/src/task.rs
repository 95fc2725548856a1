//! Performs a task that the schedule has found due, by the procedure for it.

use kepler_api::BackupTask;
use kepler_types::time::UnixMillis;

use crate::io::{Error, Result};
use crate::repository::Repository;
use crate::run::{Plan, Source};
use crate::schedule::{Backup, Outcome, State};
use crate::{check, prune, run};

#[derive(Clone, Copy)]
pub struct Task<'a> {
    pub kind: BackupTask,
    pub backup: &'a Backup,
    /// The state in which it became due.
    pub state: &'a State,
    /// The time by the majority's clocks.
    pub time: UnixMillis,
    /// Whether the cluster has [restored](crate::schedule::RestoredRepository) this repository.
    pub is_restored: bool,
}

impl Task<'_> {
    /// Fills `outcome` as it goes, also if it fails. `take_source` is called if the task needs the cluster's files.
    pub async fn perform<S: Source>(
        self,
        repository: &Repository<'_>,
        take_source: impl AsyncFnOnce() -> Result<S>,
        outcome: &mut Outcome,
    ) -> Result<()> {
        let options = &self.backup.options;
        let last = self.state.last.as_ref();
        let plan = Plan {
            time: self.time,
            excludes: &options.excludes,
            may_take_over: options.take_over || self.is_restored || last.is_some(),
            sample_percent: options.monthly_sample_percent(),
            expects_snapshots: last.is_some(),
            is_retry: self.state.failure(BackupTask::Run).is_some(),
        };
        outcome.repository = Some(repository.id);
        outcome.began_at = repository.io.now();
        let damage = &mut outcome.damage;
        match self.kind {
            BackupTask::Open => {
                plan.check_succession(&repository.snapshots().await?, &repository.client.cluster)
            }
            BackupTask::Check => check::check(repository, last.map(|last| &*last.id), damage).await,
            BackupTask::Prune if plan.is_retry || last.is_none() => {
                prune::prune(repository, Some(&mut take_source().await?), plan, options.keep, damage).await
            }
            BackupTask::Prune => prune::prune(repository, None, plan, options.keep, damage).await,
            BackupTask::Run => {
                let result = run::run(repository, &mut take_source().await?, plan, damage).await;
                outcome.was_cut_off = repository.has_grown.get() && matches!(result, Err(Error::Io(_)));
                outcome.snapshot = Some(result?);
                Ok(())
            }
        }
    }
}
