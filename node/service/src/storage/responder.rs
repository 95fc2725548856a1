//! Answers members' questions about this node. It reads only local state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use kepler_api as api;
use kepler_api::wire::{
    Answer, Checked, Copied, CopyState, Forms, MAX_CHUNKS, MAX_DETAIL_BYTES, Page, Question,
};
use kepler_api::{HostStatus, MissingDecoder};
use kepler_base::clock::wall_clock;
use kepler_base::config::{ApiTokens, ClusterKey};
use kepler_base::machine;
use kepler_base::tasks::Tasks;
use kepler_chunks::coding::codec::fold;
use kepler_health::{NodeCondition, NodeReport};
use kepler_media::{Sandbox, UnsupportedKinds};
use kepler_net::swarm;
use kepler_replication::{Handles, RosterStatus, replicator};
use kepler_store::{DatabaseError, ReadError, Store};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tracing::warn;

use crate::storage::change_log::ChangeLog;
use crate::storage::clock_watch::ClockWatch;
use crate::storage::leases::Leases;
use crate::storage::recent::RecentActivity;

/// How long a node hashes for one page of a verification.
const PAGE_FOR: Duration = Duration::from_secs(2);

/// Chunks hashed between two looks at the clock.
const STEP: usize = 8;

/// Pages that are hashed at the same time.
const PAGES_AT_ONCE: usize = 2;

/// The answering side of the operations protocol.
pub struct Responder {
    me: NodeId,
    store: Store,
    swarm: swarm::Handle,
    view: watch::Receiver<Arc<View>>,
    roster_status: watch::Receiver<RosterStatus>,
    replicator: replicator::Handle,
    recent: Arc<RecentActivity>,
    leases: Arc<Leases>,
    change_log: ChangeLog,
    expiry_clock: Arc<ClockWatch>,
    hashing: Semaphore,
    key_fingerprints: Mutex<BTreeSet<u32>>,
    token_fingerprints: Mutex<Vec<u32>>,
    tasks: Tasks,
    /// The alerts whose receivers keep failing for this node.
    pub(crate) failing_alerts: Mutex<Vec<api::FailingAlert>>,
}

impl Responder {
    pub(crate) fn new(
        handles: &Handles,
        replicator: replicator::Handle,
        recent: Arc<RecentActivity>,
        leases: Arc<Leases>,
        change_log: ChangeLog,
        expiry_clock: Arc<ClockWatch>,
    ) -> Self {
        let Handles { me, store, swarm, view, roster_status, tasks, .. } = handles.clone();
        let hashing = Semaphore::new(PAGES_AT_ONCE);
        Self {
            me,
            store,
            swarm,
            view,
            roster_status,
            replicator,
            recent,
            leases,
            change_log,
            expiry_clock,
            hashing,
            key_fingerprints: Mutex::default(),
            token_fingerprints: Mutex::default(),
            tasks,
            failing_alerts: Mutex::default(),
        }
    }

    /// Sets the API tokens whose fingerprints this node reports, so that health can compare them between members.
    pub fn set_api_tokens(&self, tokens: &ApiTokens) {
        *self.token_fingerprints.lock() = tokens.fingerprints();
    }

    /// The same for the cluster keys, which a reset compares.
    pub(crate) fn set_cluster_keys(&self, keys: &[ClusterKey]) {
        *self.key_fingerprints.lock() = keys.iter().map(ClusterKey::fingerprint).collect();
    }

    pub(crate) fn key_fingerprints(&self) -> BTreeSet<u32> {
        self.key_fingerprints.lock().clone()
    }

    pub(crate) fn token_fingerprints(&self) -> Vec<u32> {
        self.token_fingerprints.lock().clone()
    }

    /// Answers a question; `None` if this node cannot.
    pub fn answer(&self, question: Question) -> BoxFuture<'_, Option<Answer>> {
        Box::pin(self.answer_unboxed(question))
    }

    async fn answer_unboxed(&self, question: Question) -> Option<Answer> {
        let done = |done: Option<()>| match done {
            Some(()) => Answer::Accepted,
            None => refused("this node is shutting down"),
        };
        match question {
            Question::Health => Some(self.own_report().await?.into_answer()),
            Question::Scrub(action) => Some(done(self.replicator.scrub(action).await)),
            Question::Repair(action, cap) => {
                if let Some(cap) = cap {
                    self.swarm.throttle().set_cap(cap);
                }
                Some(done(self.replicator.repair(action).await))
            }
            Question::Verified(ids) if ids.len() > MAX_CHUNKS => Some(refused("too many chunks at once")),
            Question::Verified(ids) => {
                let held = self.store.chunks().held(ids).await.ok()?;
                let copies = held.into_iter().map(|held| Copied {
                    held: held.is_some(),
                    verified_at: held.and_then(|held| held.verified_at),
                });
                Some(Answer::Verified(copies.collect()))
            }
            Question::Replaced(name) => {
                Some(Answer::Replaced(self.store.catalog().replaced(&name).await.ok()?))
            }
            Question::Recent(millis) => Some(Answer::Recent(self.recent.last(millis))),
            Question::Clock => Some(Answer::Clock(wall_clock())),
            Question::CurrentAfter(id, time) => {
                Some(Answer::CurrentAfter(self.store.references().was_current_after(id, time).await.ok()?))
            }
            Question::Seen => {
                Some(Answer::Seen(minicbor::to_vec(self.store.catalog().seen().await.ok()?).ok()?))
            }
            Question::RevokeBuckets => Some(match self.leases.revoke().await {
                true => Answer::Accepted,
                false => refused("too few members are reachable to catch up"),
            }),
            Question::Changes(query) => {
                Some(self.change_log.answer(query).await.unwrap_or_else(|error| refused(&error.to_string())))
            }
            Question::Forms => Some(Answer::Forms(self.forms().await?)),
            Question::Verify(after) => {
                let _turn = self.hashing.acquire().await.ok()?;
                Some(
                    self.hash_page(after)
                        .await
                        .map_or_else(|error| refused(&error.to_string()), Answer::Page),
                )
            }
            // `Services::answer_member` gives these to the parts that own their subjects.
            Question::ListDisks
            | Question::ChangeDisk { .. }
            | Question::TryBackupFolder(_)
            | Question::ArchiveSelection(_)
            | Question::Discard(_)
            | Question::EnterRound(..)
            | Question::RenderThumbnail { .. } => None,
        }
    }

    /// The state of this node's chunks, queue and machine; `None` once it is stopping.
    pub fn own_report(&self) -> BoxFuture<'_, Option<NodeReport>> {
        Box::pin(self.own_report_unboxed())
    }

    async fn own_report_unboxed(&self) -> Option<NodeReport> {
        let NodeReport { mut health, mut condition } = self.replicator.health().await?;
        condition.write_failure = self.store.chunks().write_failure().await;
        condition.has_new_cluster_setting = kepler_base::installation::has_new_cluster_setting();
        condition.cluster_keys = Some(self.key_fingerprints());
        condition.settings_source = Some(kepler_base::installation::settings_source());
        match self.expiry_clock.jump_ms().await {
            Ok(jump) => condition.clock_jump_ms = jump,
            Err(error) => warn!(%error, "health lacks the state of the clock"),
        }
        match self.store.queue().status().await {
            Ok(queue) => {
                health.queue_depth = queue.depth;
                health.queue_oldest_secs = queue.oldest.map(|oldest| oldest.as_secs());
                if let Some(report) = &mut health.margin {
                    report.owed_to = queue.targets.into_keys().take(api::MAX_LISTED).collect();
                }
            }
            Err(error) => {
                warn!(%error, "health lacks the state of the replication queue");
                // Copies may be owed, so the counts may be too low.
                health.comparing = true;
            }
        }
        if self.store.disks().has_several() {
            match self.store.disks().status().await {
                Ok(disks) => health.disks = disks,
                Err(error) => warn!(%error, "health lacks the state of the disks"),
            }
        }
        health.unclaimed = self.store.unclaimed().report().await.unwrap_or_else(|error| {
            warn!(%error, "health lacks the chunks that no file names");
            Some(api::Unclaimed { counting: true, ..api::Unclaimed::default() })
        });
        if let Err(error) = self.add_restore(&health, &mut condition).await {
            condition.restore_check_failure = Some(error.to_string());
        }
        health.standing = self.roster_status.borrow().report(&self.me);
        health.host = Some(self.own_host().await);
        health.slow_commit_ms =
            self.store.meters().commit_times.lock().slow().map(|took| took.as_millis() as u64);
        let view = self.view.borrow().clone();
        health.relays =
            view.member(&self.me).into_iter().flat_map(|me| view.relays_of(me)).map(|m| m.id).collect();
        health.lagging = Vec::from_iter(self.swarm.links().lagging());
        condition.unreached = self.swarm.links().unreached().into_iter().take(api::MAX_LISTED).collect();
        health.tasks = self.tasks.statuses();
        health.failing_alerts = self.failing_alerts.lock().clone();
        Some(NodeReport { health, condition })
    }

    /// Adds what is known of a restore of this node's database.
    async fn add_restore(
        &self,
        health: &api::NodeHealth,
        condition: &mut NodeCondition,
    ) -> Result<(), DatabaseError> {
        if let Some(unclaimed) = &health.unclaimed {
            condition.restore = self.store.unclaimed().restore(unclaimed).await?;
        }
        let newer_copy = self.store.disks().newer_database_copy().await?;
        condition.newer_database_copy = newer_copy.map(|path| path.display().to_string());
        condition.restore_check_failure = self.store.disks().restore_check_failure();
        Ok(())
    }

    /// What this node stores in each form. The asker may be waiting for copies to be coded, so that begins now.
    async fn forms(&self) -> Option<Forms> {
        let load = self.store.space().load().await.ok()?;
        let mut forms = self.store.holdings().forms(load).await.ok()?;
        let scheme = self.roster_status.borrow().roster().and_then(|roster| roster.redundancy().scheme());
        if scheme.is_some() {
            let uncoded = self.store.holdings().uncoded().await.ok()?;
            if uncoded.copies > 0 {
                self.replicator.report_uncoded().await?;
            }
            forms.uncoded = Some(uncoded);
        }
        Some(forms)
    }

    async fn own_host(&self) -> HostStatus {
        let missing_decoders = Some(missing_decoders().await);
        let file_system = self.store.space().file_system();
        HostStatus {
            clock: wall_clock(),
            file_system: file_system.name.to_owned(),
            file_system_warning: file_system.warning(),
            open_files_limit: machine::open_files_limit(),
            kernel: machine::kernel(),
            missing_decoders,
            tokens: self.token_fingerprints(),
            ..HostStatus::default()
        }
    }

    /// Hashes the next chunks on this disk after `after`, by id, for at most [`PAGE_FOR`]. Bad copies are
    /// repaired like those that the scrub finds.
    async fn hash_page(&self, mut after: Option<ChunkId>) -> Result<Page, DatabaseError> {
        let mut chunks = Vec::<Checked>::new();
        let begun = Instant::now();
        loop {
            let step = self.store.chunks().after(after, STEP).await?;
            // A step whose chunks were all deleted since it was listed ends the page as if there were no more.
            let mut last = true;
            for (id, held) in step {
                let read = self.store.chunks().read(id).await;
                let fold = read.as_ref().ok().and_then(fold::of);
                let state = match read {
                    Ok(_) => CopyState::Intact,
                    Err(ReadError::Database(error)) => return Err(error),
                    // It may have been deleted since the page was read.
                    Err(_)
                        if self.store.chunks().held(vec![id]).await?.first().is_none_or(Option::is_none) =>
                    {
                        continue;
                    }
                    Err(ReadError::Missing(_)) => CopyState::FileMissing,
                    Err(ReadError::Corrupt(_)) => CopyState::Rotten,
                    Err(ReadError::Io { .. }) => CopyState::Unreadable,
                };
                if state != CopyState::Intact || held.is_unreadable {
                    self.replicator.report_bad(id).await;
                }
                (last, after) = (false, Some(id));
                chunks.push(Checked { id, bytes: held.size, state, unneeded: None, in_doubt: None, fold });
            }
            if last || chunks.len() + STEP > MAX_CHUNKS || begun.elapsed() >= PAGE_FOR {
                let kept =
                    self.store.references().kept(chunks.iter().map(|checked| checked.id).collect()).await?;
                for (checked, kept) in chunks.iter_mut().zip(kept) {
                    let (needed, in_doubt) = match checked.state {
                        CopyState::Intact => {
                            kept.map_or((false, false), |kept| (!kept.dots.is_empty(), kept.recovered))
                        }
                        // A quarantined copy has no row any more.
                        _ => (self.store.references().is_lost(checked.id).await?, false),
                    };
                    checked.in_doubt = (in_doubt && !needed).then_some(true);
                    checked.unneeded = (!in_doubt && !needed).then_some(true);
                }
                let total = self.store.space().usage().await.map_or(0, |usage| usage.chunks);
                return Ok(Page { chunks, last, total });
            }
        }
    }
}

/// The kinds of files that this node makes no thumbnails of.
async fn missing_decoders() -> Vec<MissingDecoder> {
    /// On a busy machine, the next report has the result.
    const SAMPLE_WITHIN: Duration = Duration::from_millis(500);
    let sample = tokio::task::spawn_blocking(|| Sandbox::default().render_sample());
    let _ = tokio::time::timeout(SAMPLE_WITHIN, sample).await;
    let describe =
        |UnsupportedKinds { kinds, cause, fix }| MissingDecoder { kinds: kinds.to_owned(), cause, fix };
    Sandbox::default().unrendered().into_iter().map(describe).collect()
}

fn refused(why: &str) -> Answer {
    Answer::Refused(why[..why.floor_char_boundary(MAX_DETAIL_BYTES)].to_owned())
}
