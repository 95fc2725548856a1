//! Runs the sweep in the background, and keeps the figures about history current.

use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_catalog::seen::Seen;
use kepler_records::history::folders::count_pinned;
use kepler_records::history::schedule::{Schedule, Situation};
use kepler_records::history::sweep::{Pass, Report, sweep};
use kepler_records::history::{home, schedule};
use kepler_types::name::Name;
use kepler_types::time::Instant;
use tracing::{debug, info, warn};

use super::object_versions::ObjectVersions;
use super::{Base, History};
use crate::WriteError;
use crate::multipart::Multipart;

/// How often a node checks whether a pass is due.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Pinned history is counted again after this time even if nothing was written, because retentions end.
const RECOUNT_EVERY: Duration = Duration::from_secs(3_600);

/// The background work of history. The first reachable home replica of one fixed name sweeps for the whole cluster, so the
/// next one takes over as soon as gossip misses it.
pub struct Sweeper {
    base: Base,
    history: Arc<History>,
    multipart: Arc<Multipart>,
    object_versions: Arc<ObjectVersions>,
    /// How long the chunks of an ended past version take to be collected.
    frees_after: Duration,
}

/// The last count of pinned history.
#[derive(Default)]
struct Counted {
    /// What the node had seen then, and the folders that had quotas.
    basis: Option<(Seen, Vec<Name>)>,
    at: Instant,
    pause: Duration,
}

impl Sweeper {
    pub(crate) const fn new(
        base: Base,
        history: Arc<History>,
        multipart: Arc<Multipart>,
        object_versions: Arc<ObjectVersions>,
        frees_after: Duration,
    ) -> Self {
        Self { base, history, multipart, object_versions, frees_after }
    }

    /// Works until the node stops.
    pub async fn run(self: Arc<Self>) {
        // A long pass must not delay the figures that quotas depend on.
        let working = futures::future::join(self.keep_sweeping(), self.keep_counting());
        self.base.handles.tasks.stop().run_until_cancelled(working).await;
    }

    async fn keep_sweeping(&self) {
        let mut schedule = Schedule::new(self.frees_after);
        loop {
            self.next_turn().await;
            if let Err(error) = self.sweep_if_due(&mut schedule).await {
                debug!(%error, "deferred the sweep of history");
            }
        }
    }

    async fn keep_counting(&self) {
        let mut counted = Counted::default();
        loop {
            self.next_turn().await;
            if let Err(error) = self.count_if_due(&mut counted).await {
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
        let had_outage = store.disks().has_outage();
        let usage = store.space().usage().await?;
        // A `CAPACITY` far above the disks would ask for more headroom than they have when empty.
        let capacity = store.space().capacity().map_or(usage.capacity, |most| most.min(usage.capacity));
        // The usage leaves out a disk that is out of use. That disk may return, and evicted history would not.
        let is_known = !had_outage && !store.disks().has_outage();
        let shortage = if is_known { schedule::shortage(usage.room(), capacity) } else { 0 };
        if !is_sweeper && shortage == 0 {
            return Ok(());
        }
        let seen = store.catalog().seen().await?;
        let versions = usage.files + self.base.past.usage("").await?.records;
        let situation = Situation { is_sweeper, seen: &seen, versions, shortage, wall: wall_clock() };
        let Some(pass) = schedule.next(store.now(), situation) else { return Ok(()) };
        let report = self.base.procedures.run(sweep(pass), None).await;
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
        if matches!(pass, Pass::Evict(_)) && ended > 0 {
            warn!(
                versions = ended,
                bytes, "the disks or CAPACITY are nearly used up, so the oldest history was evicted"
            );
            metrics.evicted.inc_by(ended);
        } else {
            debug!(?pass, examined, ended, bytes, "swept history");
            metrics.expired.inc_by(ended);
        }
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

    async fn count_if_due(&self, counted: &mut Counted) -> Result<(), WriteError> {
        let (store, metrics) = (&self.base.handles.store, &self.base.handles.metrics.history);
        let waited = store.now().since(counted.at);
        if waited < counted.pause {
            return Ok(());
        }
        let folders: Vec<Name> = store.quotas().all().await?.into_iter().map(|quota| quota.folder).collect();
        if !folders.is_empty() {
            let basis = Some((store.catalog().seen().await?, folders.clone()));
            if basis != counted.basis || waited >= RECOUNT_EVERY {
                *counted = Counted { basis, at: store.now(), pause: Duration::ZERO };
                let pinned = self.base.procedures.run(count_pinned(folders, wall_clock()), None).await?;
                store.quotas().set_pinned(pinned.bytes);
                counted.pause = schedule::pause(pinned.examined);
            }
        }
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
