//! The small periodic jobs of the services. Each is a worker of its own, so one that fails or hangs holds up no other.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_store::Activity;

use super::Services;
use crate::WriteError;
use crate::common::steps::step_after;

/// How often the frequent jobs run, and a sweep checks whether it can begin.
const TIDY_EVERY: Duration = Duration::from_secs(5);

/// How often expired records are removed. Each sweep also runs after a start, so restarts cannot postpone it.
const SWEEP_EVERY: Duration = Duration::from_secs(600);

/// The longest pause after a sweep that failed.
const SWEEP_BACKOFF: Duration = Duration::from_secs(30);

/// How long a job may take. Some read a whole folder or delete many records.
const OVERDUE_AFTER: Duration = Duration::from_secs(6 * 3_600);

type Job = for<'a> fn(&'a Services) -> BoxFuture<'a, Result<(), WriteError>>;

/// Starts all jobs.
pub(super) fn spawn(services: &Arc<Services>, handles: &Handles) {
    let start = |spec: Spec, is_sweep: bool, job: Job| {
        handles.tasks.spawn_worker(Chore {
            services: services.clone(),
            activity: handles.store.activity().clone(),
            spec: spec.overdue_after(OVERDUE_AFTER).wait_first(),
            job,
            is_sweep,
            has_swept: false,
        });
    };
    let tidy = |name, purpose, job: Job| start(Spec::new(name, purpose), false, job);
    tidy("folder-jobs", "resumes abandoned folder operations", |s| s.folders.resume_jobs().boxed());
    tidy("link-binding", "binds share links of earlier releases", |s| s.keys.links.bind_old_links().boxed());
    tidy("folder-binding", "binds the permissions of users to their folders", |s| {
        s.keys.shared_folders.bind_own_users().boxed()
    });
    tidy("key-use", "records when keys were last used", |s| s.keys.key_records.record_uses().boxed());
    tidy("master-secret", "re-encrypts the master secret for a new CLUSTER_KEY", |s| {
        s.keys.secrets.reseal().boxed()
    });
    tidy("forgotten", "records which secrets forgotten machines know", |s| {
        s.cluster.forgotten.store_pending().boxed()
    });
    tidy("sync-reports", "records the state of two-way syncs", |s| s.syncs.store_reports().boxed());
    tidy("clocks", "compares this node's clock with those of the members", |s| {
        s.member_clocks.refresh().map(Ok).boxed()
    });
    tidy("quotas", "applies quotas set through other nodes", |s| s.quotas.refresh().err_into().boxed());

    let sweep =
        |name, purpose, job: Job| start(Spec::new(name, purpose).longest_backoff(SWEEP_BACKOFF), true, job);
    sweep("upload-sweep", "deletes abandoned multipart uploads", |s| s.multipart.sweep().boxed());
    sweep("key-sweep", "deletes expired keys, links and sign-in codes", |s| s.keys.sweep().boxed());
    sweep("thumbnail-sweep", "deletes unused thumbnails", |s| s.thumbnails.sweep().err_into().boxed());
    sweep("invitation-sweep", "deletes expired invitations", |s| s.invitations.sweep().boxed());
    sweep("change-sweep", "trims the change feed", |s| s.feed.sweep().err_into().boxed());
    sweep("approval-sweep", "deletes expired approvals of deletions", |s| s.approvals.sweep().boxed());
    sweep("sync-sweep", "forgets two-way syncs that have ended", |s| s.syncs.sweep().boxed());
    sweep("deletion-sweep", "forgets old mass deletions", |s| s.mass_deletions.sweep().boxed());
    sweep("lock-sweep", "deletes expired WebDAV locks", |s| s.locks.sweep().boxed());
    sweep("move-sweep", "forgets partial moves that were never retried", |s| s.folders.sweep().boxed());
    sweep("rename-sweep", "forgets the old names of folders", |s| s.folder_moves.sweep().boxed());
}

struct Chore {
    services: Arc<Services>,
    activity: Activity,
    spec: Spec,
    job: Job,
    /// A sweep deletes by date, so it runs seldom and only with a steady clock.
    is_sweep: bool,
    /// Whether a sweep has run since the last wait.
    has_swept: bool,
}

impl Worker for Chore {
    fn spec(&self) -> Spec {
        self.spec
    }

    fn is_ready(&self) -> bool {
        self.services.cluster.readiness().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        if self.is_sweep && !self.services.sweeper.is_clock_steady().await? {
            return Ok(Step::Skipped);
        }
        let step = step_after((self.job)(&self.services).await)?;
        self.has_swept = self.is_sweep;
        Ok(step)
    }

    async fn wait(&mut self) {
        if std::mem::take(&mut self.has_swept) {
            tokio::time::sleep(SWEEP_EVERY).await;
        }
        self.activity.pause(TIDY_EVERY).await;
    }
}
