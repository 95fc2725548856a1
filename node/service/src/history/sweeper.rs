//! Runs the sweep of history in the background.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_chunks::eviction;
use kepler_records::history::Folder;
use kepler_records::history::agenda::Agenda;
use kepler_records::history::calls::agreed_time;
use kepler_records::history::home;
use kepler_records::history::policy::Eviction;
use kepler_records::history::schedule::{Schedule, Situation};
use kepler_records::history::shortage::{Shortage, Space};
use kepler_records::history::steady_clock::{ClockPurpose, ClockReading};
use kepler_records::history::sweep::record_evictions;
use kepler_records::history::sweep::{Conditions, Pass, Report, sweep_by};
use kepler_store::{DatabaseError, Usage};
use kepler_types::quota::Quota;
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;
use tracing::{debug, info, warn};

use super::counter::{Counter, Recounter};
use super::drift::{self, TrashCheck};
use super::object_versions::ObjectVersions;
use super::size::SizeEstimator;
use super::{CHECK_EVERY, History, OVERDUE_AFTER};
use crate::common::steps::step_after;
use crate::files::multipart::Multipart;
use crate::storage::Storage;
use crate::storage::clock_watch::ClockWatch;
use crate::{ReadError, WriteError};

/// The background work of history. The first reachable home replica of one fixed name sweeps for the whole cluster, so the
/// next one takes over as soon as gossip misses it.
pub struct Sweeper {
    base: Storage,
    history: Arc<History>,
    multipart: Arc<Multipart>,
    object_versions: Arc<ObjectVersions>,
    /// How long the chunks of an ended past version take to be collected.
    frees_after: Duration,
    /// Each sweep reads it, so that its doubt does not begin only when a backup is due.
    pub(crate) backup_clock: ClockWatch,
    /// Whether the last check found this node short of space, but only because it stands in for others.
    is_sparing_history: AtomicBool,
    shortage: Mutex<Shortage>,
}

impl Sweeper {
    pub(crate) fn new(
        base: Storage,
        history: Arc<History>,
        multipart: Arc<Multipart>,
        object_versions: Arc<ObjectVersions>,
    ) -> Self {
        let frees_after = base.config.frees_after;
        let backup_clock = ClockWatch::new(base.handles.store.clone(), ClockPurpose::Backups);
        Self {
            base,
            history,
            multipart,
            object_versions,
            frees_after,
            backup_clock,
            is_sparing_history: false.into(),
            shortage: Mutex::default(),
        }
    }

    /// Starts the sweep and the counts. They are separate, so that a long pass does not delay the figures for quotas.
    pub(crate) fn spawn_workers(self: &Arc<Self>) {
        let tasks = &self.base.handles.tasks;
        let sweeper = self.clone();
        // Later readings are compared with the first, so it does not wait for the node to be ready. The sweep reports a
        // clock that cannot be read.
        tasks.spawn(async move { sweeper.is_clock_steady().await });
        let schedule = Schedule::new(self.frees_after);
        tasks.spawn_worker(Sweep {
            sweeper: self.clone(),
            schedule,
            agenda: Agenda::default(),
            position: 0,
            failed: FailedPasses::default(),
            unrecorded: BTreeMap::new(),
        });
        let count = Arc::default();
        tasks.spawn_worker(Counter::new(self.base.clone(), self.history.clone(), Arc::clone(&count)));
        tasks.spawn_worker(Recounter::new(self.base.clone(), count));
        tasks.spawn_worker(SizeEstimator::new(self.base.clone(), self.history.clone()));
        tasks.spawn_worker(TrashCheck::new(self.base.handles.clone()));
    }

    /// Whether this node's clock may end what has a date. It may not for a while after it has jumped ahead.
    pub(crate) async fn is_clock_steady(&self) -> Result<bool, DatabaseError> {
        let (_, is_ahead) = self.read_clocks().await?;
        Ok(!is_ahead)
    }

    /// The time by the clocks of a majority.
    pub(crate) async fn agreed_time(&self) -> Result<UnixMillis, ReadError> {
        let clocks = self.base.members.clocks(self.base.names.voters()).await;
        agreed_time(&clocks).ok_or_else(|| self.base.names.no_quorum())
    }

    /// Reads both clocks, and returns the [reading](ClockWatch::read) for expiry.
    async fn read_clocks(&self) -> Result<(ClockReading, bool), DatabaseError> {
        self.backup_clock.read().await?;
        self.base.expiry_clock.read().await
    }

    async fn sweep_if_due(
        &self,
        schedule: &mut Schedule,
        agenda: &mut Agenda,
        failed: &mut FailedPasses,
        unrecorded: &mut BTreeMap<Folder, Eviction>,
    ) -> Result<(), WriteError> {
        let store = &self.base.handles.store;
        let is_sweeper = self.base.names.looks_after(&home());
        let (believed, _) = self.read_clocks().await?;
        let (usage, mut shortage) = self.usage_and_shortage().await?;
        if shortage > 0 {
            shortage = self.own_shortage().await?;
        } else {
            self.is_sparing_history.store(false, Ordering::Relaxed);
        }
        if !is_sweeper && shortage == 0 {
            failed.0.clear();
            return Ok(());
        }
        let seen = store.catalog().seen().await?;
        let versions = usage.files + self.base.past.usage("").await?.records;
        let is_over_quota = store.quotas().all().await?.iter().any(Quota::has_history_to_evict);
        let situation = Situation {
            is_sweeper,
            seen: &seen,
            has_changes: agenda.has_changes(),
            versions,
            shortage,
            is_over_quota,
            wall: wall_clock(),
        };
        failed.forget_unneeded(situation);
        let Some(pass) = self.next_pass(schedule, situation).await? else { return Ok(()) };
        let report = self.run(pass, believed, agenda).await;
        schedule.finished(store.now(), pass, situation, report.as_ref().ok());
        let result = match report {
            Ok(mut report) => {
                unrecorded.append(&mut report.unrecorded);
                self.follow_up(pass, report).await
            }
            Err(error) => {
                self.base.handles.metrics.history.failed_sweeps.inc();
                Err(error)
            }
        };
        failed.record(pass, result.is_err());
        result
    }

    /// The pass that is due. An eviction frees only what is lacking without the [transient](eviction::is_transient) pieces.
    /// Idle uploads go before history does.
    async fn next_pass(
        &self,
        schedule: &mut Schedule,
        situation: Situation<'_>,
    ) -> Result<Option<Pass>, WriteError> {
        let store = &self.base.handles.store;
        let pass = schedule.next(store.now(), situation);
        let Some(Pass::Evict(wanted)) = pass else { return Ok(pass) };
        let parts = self.multipart.abort_idle_uploads().await?;
        let arriving = store.space().arriving();
        let transient = store.holdings().transient(parts, situation.shortage).await?;
        // Garbage may have been collected between the first measurement and the count.
        let shortage = situation.shortage.min(self.own_shortage().await?);
        let lasting = shortage.saturating_sub(transient.bytes + arriving);
        if lasting > 0 {
            return Ok(Some(Pass::Evict(wanted.min(lasting))));
        }
        let now = store.now();
        schedule.skip_eviction(now, transient.examined);
        Ok(schedule.next(now, situation))
    }

    /// See [`eviction::own_shortage`].
    async fn own_shortage(&self) -> Result<u64, WriteError> {
        let stand_in_bytes = self.base.replicator.stand_in_bytes().await;
        // An earlier measurement may include pieces that were handed back before the replicator answered.
        let (_, shortage) = self.usage_and_shortage().await?;
        let own_shortage = eviction::own_shortage(shortage, stand_in_bytes);
        let is_sparing = shortage > 0 && own_shortage == 0;
        let was_sparing = self.is_sparing_history.swap(is_sparing, Ordering::Relaxed);
        if is_sparing && !was_sparing {
            warn!(
                "this node is short of space, but evicts no history while it may hold copies for an absent member: start \
                 that member, purge history, or add space"
            );
        }
        Ok(own_shortage)
    }

    /// Measures the disks, and the [part of their shortage](Shortage::evictable) that is a reason to evict.
    async fn usage_and_shortage(&self) -> Result<(Usage, u64), WriteError> {
        let store = &self.base.handles.store;
        let had_outage = store.disks().has_outage();
        let usage = store.space().usage().await?;
        let Usage { bytes: used, free, reserve, capacity: disks, is_capped, .. } = usage;
        let has_outage = had_outage || store.disks().has_outage();
        let space =
            Space { used, free, reserve, disks, capacity: store.space().capacity(), is_capped, has_outage };
        let history = if space.shortage() > 0 { self.base.past.usage("").await?.bytes } else { 0 };
        let history = self.history.own_size.lock().on_disk_of(history);
        let mut shortage = self.shortage.lock();
        if let Some(bytes) = self.base.room_check.take_refusal() {
            shortage.note_refusal(store.now(), bytes);
        }
        Ok((usage, shortage.evictable(store.now(), space, history)))
    }

    async fn run(
        &self,
        mut pass: Pass,
        believed: ClockReading,
        agenda: &mut Agenda,
    ) -> Result<Report, WriteError> {
        let mut conditions = Conditions { believed: Some(believed), least_evictable: 0 };
        // A shortage is in bytes on disk, and the sweep counts the sizes of files.
        let own_size = *self.history.own_size.lock();
        if let Pass::Evict(shortage) = pass {
            let shortage = own_size.plain_of(shortage);
            pass = Pass::Evict(shortage);
            // A node can stay too small for years. The total spares it a scan of all history each minute.
            let history = self.base.past.usage("").await?.bytes;
            match self.least_evictable(shortage).await? {
                Some(least) if least <= history => conditions.least_evictable = least,
                least => {
                    debug!(shortage, ?least, history, "evicting history would not help this node");
                    return Ok(Report::default());
                }
            }
        }
        let (mut report, next) =
            self.base.procedures.run(sweep_by(agenda.clone(), conditions, pass), None).await?;
        *agenda = next;
        report.bytes = own_size.on_disk_of(report.bytes);
        Ok(report)
    }

    /// See [`eviction::least_evictable`].
    async fn least_evictable(&self, shortage: u64) -> Result<Option<u64>, WriteError> {
        let handles = &self.base.handles;
        let mut loads = self.base.members.loads_of_others().await;
        loads.insert(handles.me, handles.store.space().load().await?);
        let roster = handles.roster_status.borrow().roster().cloned();
        Ok(roster.and_then(|roster| eviction::least_evictable(&roster, handles.me, shortage, &loads)))
    }

    async fn follow_up(&self, pass: Pass, report: Report) -> Result<(), WriteError> {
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
            Pass::Full => metrics.expired.inc_by(ended),
        };
        if expired_objects > 0 {
            info!(objects = expired_objects, "lifecycle rules expired objects");
        }
        undecodable.iter().for_each(|record| self.base.records.note(record));
        let mut result = Ok(());
        for (name, versioning) in interrupted {
            result = result.and(self.object_versions.repair(&name, &versioning, None).await.map(drop));
        }
        for upload in expired_uploads {
            result = result.and(self.multipart.abort_upload(&upload).await.map(drop));
        }
        result
    }
}

/// Runs the passes that are due.
struct Sweep {
    sweeper: Arc<Sweeper>,
    schedule: Schedule,
    agenda: Agenda,
    /// Up to where the changed names are known to the agenda.
    position: u64,
    failed: FailedPasses,
    /// The evictions whose records wait for room.
    unrecorded: BTreeMap<Folder, Eviction>,
}

impl Worker for Sweep {
    fn spec(&self) -> Spec {
        Spec::new("history-sweep", "thins, expires and evicts history")
            .overdue_after(OVERDUE_AFTER)
            .wait_first()
    }

    fn is_ready(&self) -> bool {
        self.sweeper.base.handles.roster_status.borrow().standing().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        if !self.sweeper.base.past.is_on().await? {
            return Ok(Step::Skipped);
        }
        let handles = &self.sweeper.base.handles;
        let changed = handles.store.meters().touched.since(&mut self.position);
        drift::update(handles, "sweep", &mut self.agenda, changed);
        let Self { sweeper, schedule, agenda, failed, unrecorded, .. } = self;
        if !unrecorded.is_empty() {
            match sweeper.base.procedures.run(record_evictions(unrecorded.clone()), None).await {
                Ok(()) => unrecorded.clear(),
                Err(error) => debug!(%error, "deferred the record of an eviction"),
            }
        }
        match sweeper.sweep_if_due(schedule, agenda, failed, unrecorded).await {
            Ok(()) if !failed.0.is_empty() => Ok(Step::NotDue),
            result => step_after(result),
        }
    }

    async fn wait(&mut self) {
        self.sweeper.base.handles.store.activity().pause(CHECK_EVERY).await;
    }
}

/// The last pass of each kind, if it failed. Evictions that succeed must not hide a full pass that never does.
#[derive(Default)]
struct FailedPasses(Vec<Pass>);

impl FailedPasses {
    fn record(&mut self, pass: Pass, has_failed: bool) {
        self.0.retain(|earlier| discriminant(earlier) != discriminant(&pass));
        if has_failed {
            self.0.push(pass);
        }
    }

    /// Forgets the passes that will not be retried.
    fn forget_unneeded(&mut self, situation: Situation<'_>) {
        self.0.retain(|pass| match pass {
            Pass::Evict(_) => situation.shortage > 0,
            Pass::Trim => situation.is_sweeper && situation.is_over_quota,
            Pass::Full => situation.is_sweeper,
        });
    }
}

#[cfg(test)]
mod tests {
    use kepler_catalog::seen::Seen;
    use kepler_types::time::UnixMillis;

    use super::*;

    #[test]
    fn a_failed_pass_counts_until_its_work_is_done_or_no_longer_needed() {
        let mut failed = FailedPasses::default();
        failed.record(Pass::Full, true);
        failed.record(Pass::Trim, false);
        assert_eq!(failed.0, [Pass::Full]);
        failed.record(Pass::Evict(1), true);
        failed.record(Pass::Evict(2), true);
        failed.record(Pass::Full, false);
        assert_eq!(failed.0, [Pass::Evict(2)]);

        let seen = Seen::default();
        let wall = UnixMillis(0);
        failed.forget_unneeded(Situation {
            is_sweeper: true,
            seen: &seen,
            has_changes: false,
            versions: 0,
            shortage: 0,
            is_over_quota: false,
            wall,
        });
        assert!(failed.0.is_empty());
    }
}
