//! Runs the sweep in the background, and keeps the figures about history current.

use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_records::history::home;
use kepler_records::history::schedule::{Schedule, Situation, Space};
use kepler_records::history::sweep::{Conditions, Pass, Report, sweep_under};
use kepler_types::level;
use kepler_types::quota::Quota;
use tracing::{debug, info, warn};

use super::clock_watch::ClockWatch;
use super::counter::{Counter, count_on_request};
use super::object_versions::ObjectVersions;
use super::{Base, History};
use crate::WriteError;
use crate::multipart::Multipart;

/// How often a node checks whether a pass is due.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The background work of history. The first reachable home replica of one fixed name sweeps for the whole cluster, so the
/// next one takes over as soon as gossip misses it.
pub struct Sweeper {
    base: Base,
    history: Arc<History>,
    multipart: Arc<Multipart>,
    object_versions: Arc<ObjectVersions>,
    /// How long the chunks of an ended past version take to be collected.
    frees_after: Duration,
    clock: ClockWatch,
}

impl Sweeper {
    pub(crate) fn new(
        base: Base,
        history: Arc<History>,
        multipart: Arc<Multipart>,
        object_versions: Arc<ObjectVersions>,
        frees_after: Duration,
    ) -> Self {
        let clock = ClockWatch::new(base.handles.store.clone());
        Self { base, history, multipart, object_versions, frees_after, clock }
    }

    /// Works until the node stops.
    pub async fn run(self: Arc<Self>) {
        // A long pass must not delay the figures that quotas depend on.
        let working =
            futures::future::join3(self.keep_sweeping(), self.keep_counting(), count_on_request(&self.base));
        self.base.handles.tasks.stop().run_until_cancelled(working).await;
    }

    /// Whether this node's clock may end what has a date. It may not for a while after it has jumped ahead.
    pub(crate) async fn is_clock_steady(&self) -> bool {
        let read = self.clock.read().await.inspect_err(|error| warn!(%error, "cannot check the clock"));
        read.is_ok_and(|(_, is_ahead)| !is_ahead)
    }

    async fn keep_sweeping(&self) {
        let mut schedule = Schedule::new(self.frees_after);
        // The first reading is the one that later ones are compared with.
        self.is_clock_steady().await;
        loop {
            self.next_turn().await;
            if let Err(error) = self.sweep_if_due(&mut schedule).await {
                debug!(%error, "deferred the sweep of history");
            }
        }
    }

    async fn keep_counting(&self) {
        let mut counter = Counter::default();
        loop {
            self.next_turn().await;
            let counted = counter.count_if_due(&self.base).await;
            if let Err(error) = counted.and(self.set_metrics().await) {
                debug!(%error, "deferred the count of history");
            }
        }
    }

    /// Waits for the next check at which the node is ready and the cluster keeps history.
    async fn next_turn(&self) {
        loop {
            self.base.handles.store.activity().pause(CHECK_EVERY).await;
            let is_ready = self.base.handles.roster_status.borrow().standing().is_ok();
            match self.base.past.is_on().await {
                Ok(true) if is_ready => return,
                Ok(_) => {}
                Err(error) => warn!(%error, "cannot tell whether the cluster keeps history"),
            }
        }
    }

    async fn sweep_if_due(&self, schedule: &mut Schedule) -> Result<(), WriteError> {
        let store = &self.base.handles.store;
        let is_sweeper = self.base.names.looks_after(&home());
        let (believed, _) = self.clock.read().await?;
        let had_outage = store.disks().has_outage();
        let usage = store.space().usage().await?;
        let (capacity, has_outage) = (store.space().capacity(), had_outage || store.disks().has_outage());
        let shortage = Space { room: usage.room(), disks: usage.capacity, capacity, has_outage }.shortage();
        if !is_sweeper && shortage == 0 {
            return Ok(());
        }
        let seen = store.catalog().seen().await?;
        let versions = usage.files + self.base.past.usage("").await?.records;
        let is_over_quota = store.quotas().all().await?.iter().any(Quota::has_history_to_evict);
        let situation =
            Situation { is_sweeper, seen: &seen, versions, shortage, is_over_quota, wall: wall_clock() };
        let Some(pass) = schedule.next(store.now(), situation) else { return Ok(()) };
        let has_old_member =
            self.base.names.announced_levels().iter().any(|level| *level < Some(level::FOLDER_EVICTIONS));
        let conditions = Conditions { believed: Some(believed), has_old_member };
        let report = self.base.procedures.run(sweep_under(conditions, pass), None).await;
        schedule.finished(store.now(), pass, situation, report.as_ref().ok());
        let report = report.inspect_err(|_| _ = self.base.handles.metrics.history.failed_sweeps.inc())?;
        self.follow_up(pass, report).await;
        Ok(())
    }

    async fn follow_up(&self, pass: Pass, report: Report) {
        let Report {
            examined, ended, bytes, expired_objects, expired_uploads, interrupted, undecodable, ..
        } = report;
        let metrics = &self.base.handles.metrics.history;
        match pass {
            Pass::Evict(_) if ended > 0 => {
                warn!(
                    versions = ended,
                    bytes, "the disks or CAPACITY are nearly used up, so history was evicted"
                );
            }
            Pass::Trim if ended > 0 => {
                info!(versions = ended, bytes, "evicted history that exceeded the quota of its folder");
            }
            _ => debug!(?pass, examined, ended, "swept history"),
        }
        match pass {
            Pass::Evict(_) | Pass::Trim => metrics.evicted.inc_by(ended),
            Pass::Full | Pass::Since(_) => metrics.expired.inc_by(ended),
        };
        if expired_objects > 0 {
            info!(objects = expired_objects, "lifecycle rules expired objects");
        }
        undecodable.iter().for_each(|record| self.base.records.note(record));
        for (name, versioning) in interrupted {
            if let Err(error) = self.object_versions.repair(&name, &versioning, None).await {
                warn!(%error, %name, "deferred the rest of an interrupted deletion of an S3 version");
            }
        }
        for upload in expired_uploads {
            if let Err(error) = self.multipart.abort_upload(&upload).await {
                warn!(%error, %upload, "deferred the abort of an upload that a lifecycle rule expires");
            }
        }
    }

    async fn set_metrics(&self) -> Result<(), WriteError> {
        let metrics = &self.base.handles.metrics.history;
        if let Some(status) = self.history.status().await? {
            metrics.set(
                status.versions,
                status.bytes,
                wall_clock().0.saturating_sub(status.reaches_back_to.0) / 1_000,
            );
        }
        Ok(())
    }
}
