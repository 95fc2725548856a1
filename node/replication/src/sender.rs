//! Delivers the rows of the replication queue.
//!
//! A row is deleted only after its target has acknowledged the chunk durably, or is full and has a substitute
//! ([`Aims::need_substitute`]). Each target has its own lane, so that a dead one holds up no other;
//! when it turns alive its rows are due at once. A full one is only probed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::Durability;
use kepler_base::tasks::{Reporter, Spec};
use kepler_catalog::command::Command;
use kepler_chunks::hint::{Aim, Aims};
use kepler_chunks::upload::OwedCopy;
use kepler_members::replica::Input;
use kepler_net::swarm::{PeerError, Refusal};
use kepler_store::{DatabaseError, DueRow, Store};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use tokio::sync::Notify;
use tracing::debug;

use crate::Handles;
use crate::catalog::CatalogHandle;
use crate::chunks::{Chunks, PLACEMENT_DEADLINE, Source};

/// Rows of one target that are read from the queue at a time.
const BATCH: usize = 256;

/// Rows of a full target that are examined with each probe. Its other rows stay untouched, however many they are.
const PROBE_BATCH: usize = 16;

/// The most concurrent transfers to one target.
const IN_FLIGHT: usize = 4;

/// Versions published in one round.
const SETTLE_BATCH: usize = 256;

/// How often the queue is checked for rows whose target is no longer a member.
const REDIRECT_EVERY: Duration = Duration::from_secs(30);

/// How long a returning member is retried without backoff. It refuses this node until it sees it alive, and failures from its
/// absence no longer apply.
const NO_BACKOFF_AFTER_RETURN: Duration = Duration::from_secs(15);

/// How often the queue is polled without a notification.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The task that delivers queued copies.
pub struct Sender {
    handles: Handles,
    chunks: Chunks,
    catalog: CatalogHandle,
    grew: Arc<Notify>,
    /// The attempts to read the queue and to record deliveries. Health reports undelivered copies by itself.
    deliveries: Reporter,
    /// The attempts to redirect the copies that are queued for removed nodes.
    redirections: Reporter,
    /// The attempts to publish `fast` writes.
    publications: Reporter,
}

impl Sender {
    /// `grew` wakes the sender when rows are added to the queue.
    pub fn new(handles: &Handles, chunks: Chunks, catalog: CatalogHandle, grew: Arc<Notify>) -> Self {
        let reporter = |name, purpose| handles.tasks.reporter(Spec::new(name, purpose));
        Self {
            handles: handles.clone(),
            chunks,
            catalog,
            grew,
            deliveries: reporter("queue-delivery", "delivers queued copies"),
            redirections: reporter("queue-redirection", "redirects copies queued for removed nodes"),
            publications: reporter("fast-writes", "publishes fast writes once they are replicated"),
        }
    }

    /// Runs until the node stops.
    pub async fn run(mut self) {
        let stop = self.handles.tasks.stop().clone();
        let mut alive = BTreeSet::new();
        let mut returned: BTreeMap<NodeId, Instant> = BTreeMap::new();
        let mut lanes: BTreeMap<NodeId, tokio::task::JoinHandle<()>> = BTreeMap::new();
        let mut aims = Aims::default();
        let mut redirected_at: Option<Instant> = None;
        let mut round_trip = Duration::ZERO;
        while !stop.is_cancelled() {
            let view = self.handles.view.borrow_and_update().clone();
            let now_alive: BTreeSet<NodeId> =
                view.members().filter(|m| m.state.is_on_ring()).map(|m| m.id).collect();
            let at = self.handles.store.now();
            for node in now_alive.difference(&alive) {
                returned.insert(*node, at);
                self.chunks.note_returned(node);
            }
            returned
                .retain(|node, since| now_alive.contains(node) && at.since(*since) < NO_BACKOFF_AFTER_RETURN);
            alive = now_alive;
            lanes.retain(|_, lane| !lane.is_finished());
            let roster = self.handles.roster_status.borrow().roster().cloned();
            if let Some(roster) = roster
                && (aims.follow(&roster, &view)
                    || redirected_at.is_none_or(|last| at.since(last) >= REDIRECT_EVERY))
            {
                let redirected = self.redirect_from_former_members(&aims).await;
                redirected_at = redirected.is_ok().then_some(at);
                self.redirections.report(redirected.context("update the replication queue"));
            }
            let mut read = Ok(());
            // The targets include this node, which fetches its missing copies, and joining members, which can store chunks.
            for target in view.members().filter(|m| m.state.is_reachable()).map(|m| &m.id) {
                if lanes.contains_key(target) {
                    continue;
                }
                match self.due(*target, returned.contains_key(target), &aims).await {
                    Ok(rows) if rows.is_empty() => {}
                    Ok(rows) => {
                        lanes.insert(
                            *target,
                            self.handles.tasks.spawn(self.lane(*target, rows, aims.clone())),
                        );
                    }
                    Err(error) => read = Err(error),
                }
            }
            // A lane reports its own result.
            if read.is_err() || lanes.is_empty() {
                self.deliveries.report(read.context("read the replication queue"));
            }
            self.publications.report(self.settle(&aims).await);
            self.report_round_trip(&alive, &mut round_trip).await;
            // The back-off of a queued copy ends without a change to the database.
            let is_empty = self.handles.store.queue().is_empty().await.unwrap_or(false);
            tokio::select! {
                () = self.grew.notified() => {}
                _ = self.handles.view.changed() => {}
                () = tokio::time::sleep(POLL_EVERY), if !is_empty => {}
                () = self.handles.store.activity().pause(POLL_EVERY), if is_empty => {}
                () = stop.cancelled() => {}
            }
        }
    }

    /// The next rows for `target`. `all` ignores their backoff. Rows whose owners have changed are redirected instead.
    async fn due(&self, target: NodeId, all: bool, aims: &Aims) -> Result<Vec<DueRow>, DatabaseError> {
        let queue = self.handles.store.queue();
        let rows = if !self.chunks.is_known_full(&target) {
            queue.due(target, BATCH, all).await?
        } else if self.chunks.is_probe_due(&target) {
            queue.due(target, PROBE_BATCH, false).await?
        } else {
            queue.untried(target, BATCH).await?
        };
        self.redirect(rows, aims).await
    }

    /// Redirects the rows of former members to the current owners.
    async fn redirect_from_former_members(&self, aims: &Aims) -> Result<(), DatabaseError> {
        let Handles { store, tasks, .. } = &self.handles;
        let targets = store.queue().status().await?.targets;
        let mut result = Ok(());
        for target in targets.into_keys().filter(|target| !aims.is_owed(target)) {
            let all = async {
                while !tasks.stop().is_cancelled() && self.redirect_batch(target, aims).await? {}
                Ok::<(), DatabaseError>(())
            };
            // Continue after a failure, because deleting the rows of other targets frees space.
            result = result.and(all.await);
        }
        result
    }

    /// Redirects one batch of rows, and returns whether more may remain.
    async fn redirect_batch(&self, target: NodeId, aims: &Aims) -> Result<bool, DatabaseError> {
        let rows = self.handles.store.queue().due(target, BATCH, true).await?;
        Ok(!rows.is_empty() && self.redirect(rows, aims).await?.is_empty())
    }

    /// Redirects the rows whose target is no longer an owner, and returns the others.
    async fn redirect(&self, rows: Vec<DueRow>, aims: &Aims) -> Result<Vec<DueRow>, DatabaseError> {
        let mut kept = Vec::new();
        let mut moved = Vec::new();
        let mut copies = Vec::new();
        for row in rows {
            match aims.aim(row.target, row.chunk.key()) {
                Aim::Keep => kept.push(row),
                Aim::Instead(owners) => {
                    let dots = &row.dots;
                    copies.extend(owners.into_iter().flat_map(|target| {
                        dots.iter().map(move |dot| OwedCopy { chunk: row.chunk, target, dot: *dot })
                    }));
                    moved.push(row);
                }
            }
        }
        if !moved.is_empty() {
            debug!(rows = moved.len(), "redirected queued copies to the current owners");
            self.handles.store.queue().enqueue(copies).await?;
            self.handles.store.queue().delivered(moved).await?;
            self.grew.notify_one();
        }
        Ok(kept)
    }

    /// Delivers one batch to one target. At shutdown, unacknowledged rows stay queued.
    fn lane(
        &self,
        target: NodeId,
        rows: Vec<DueRow>,
        aims: Aims,
    ) -> impl Future<Output = ()> + Send + 'static {
        let chunks = self.chunks.clone();
        let grew = self.grew.clone();
        let Handles { store, events, metrics, tasks, .. } = self.handles.clone();
        let aims = Arc::new(aims);
        let deliveries = self.deliveries.clone();
        let running = async move {
            let (taken, rows) = chunks.deliver_small(target, rows).await;
            let mut delivered = taken.len() as u64;
            metrics.queue.delivered.inc_by(delivered);
            let mut all_recorded = Ok(());
            if delivered > 0 {
                all_recorded = store.queue().delivered(taken).await.map(drop);
            }
            let withheld = chunks.withheld_deliveries(target, &rows).await;
            let (waiting, rows): (Vec<_>, Vec<_>) =
                rows.into_iter().partition(|row| withheld.contains(&row.chunk));
            if !waiting.is_empty() {
                metrics.queue.failed.inc_by(waiting.len() as u64);
                let substitutes = futures::stream::iter(&waiting);
                substitutes
                    .for_each_concurrent(IN_FLIGHT, |row| try_substitute(&chunks, &store, row, &aims))
                    .await;
                all_recorded = all_recorded.and(store.queue().failed(waiting).await);
            }
            let attempts = futures::stream::iter(rows).map(|row| {
                let chunks = chunks.clone();
                let store = store.clone();
                let aims = aims.clone();
                async move {
                    let result = chunks.deliver(target, row.chunk, &row.dots).await;
                    let refusal = result.as_ref().err().and_then(|error| error.downcast_ref::<PeerError>());
                    if refusal == Some(&PeerError::Refused(Refusal::DiskFull)) {
                        try_substitute(&chunks, &store, &row, &aims).await;
                    }
                    (row, result)
                }
            });
            let mut attempts = std::pin::pin!(attempts.buffer_unordered(IN_FLIGHT));
            while let Some((row, result)) = attempts.next().await {
                let recorded = match result {
                    Ok(()) => {
                        delivered += 1;
                        metrics.queue.delivered.inc();
                        store.queue().delivered(vec![row]).await.map(drop)
                    }
                    Err(error) => {
                        metrics.queue.failed.inc();
                        debug!(peer = %target, chunk = %row.chunk, error = format!("{error:#}"), "not delivered");
                        store.queue().failed(vec![row]).await
                    }
                };
                all_recorded = all_recorded.and(recorded);
            }
            deliveries.report(all_recorded.context("record a delivery"));
            if delivered > 0 {
                let _ = events.send(api::Event::Delivered { node: target, chunks: delivered });
            }
            grew.notify_one();
        };
        async move {
            tasks.stop().run_until_cancelled(running).await;
        }
    }

    /// Reports the longest round trip to a distant live member to the catalog, if it has changed.
    async fn report_round_trip(&self, alive: &BTreeSet<NodeId>, reported: &mut Duration) {
        let links = self.handles.swarm.links().all();
        let distant = links.iter().filter(|(peer, link)| alive.contains(peer) && link.is_distant());
        let longest = distant.filter_map(|(_, link)| link.round_trip()).max().unwrap_or_default();
        if longest != *reported && self.catalog.tell(Input::RoundTrip(longest)).await.is_ok() {
            *reported = longest;
        }
    }

    /// Publishes `fast` versions whose every chunk has a majority of its owners.
    async fn settle(&self, aims: &Aims) -> anyhow::Result<()> {
        let Some(most_owed) = aims.most_owed() else { return Ok(()) };
        // Rows for all owners were queued before the version was stored, so a missing row means an acknowledged copy.
        let settled = self.handles.store.queue().settled(most_owed, SETTLE_BATCH).await;
        let mut result = Ok(());
        for dot in settled.context("find versions to publish")? {
            let published = self.catalog.command(Command::Settle { dot }).await;
            result = result.and(published.map(drop).with_context(|| format!("publish version {dot}")));
        }
        result
    }
}

/// A failure leaves the row queued, so its next attempt tries again.
async fn try_substitute(chunks: &Chunks, store: &Store, row: &DueRow, aims: &Aims) {
    if let Err(error) = substitute(chunks, store, row, aims).await {
        debug!(peer = %row.target, chunk = %row.chunk, %error, "no substitute for a full node");
    }
}

/// Places the chunk that a full owner has refused on the next nodes clockwise, for the versions that need that.
async fn substitute(chunks: &Chunks, store: &Store, row: &DueRow, aims: &Aims) -> anyhow::Result<()> {
    for dot in aims.need_substitute(store.queue().waiting_for(row.chunk).await?) {
        chunks.place(Source::Id(row.chunk), dot, Durability::Quorum, PLACEMENT_DEADLINE).await?;
        store.queue().delivered(vec![DueRow { dots: vec![dot], ..row.clone() }]).await?;
    }
    Ok(())
}
