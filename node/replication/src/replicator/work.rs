//! The replicator's actions, each in a task of its own that ends with one input for the machine.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::future::{BoxFuture, Shared};
use futures::{StreamExt as _, stream};
use kepler_base::tasks::Reporter;
use kepler_catalog::command::{Command, Consistency, Outcome};
use kepler_chunks::reference::must_sync_to_collect;
use kepler_chunks::replicator;
use kepler_chunks::replicator::holding::Need;
use kepler_chunks::replicator::message::{Answer, StripeReport, Vouch};
use kepler_chunks::replicator::rules::{GcGrace, KeepReason};
use kepler_chunks::replicator::sums::{Cuts, PassScope};
use kepler_chunks::replicator::{
    Action, ActionId, ActionOutcome, Input, RecheckReport, ScrubReport, SendOutcome, Unreachable, rules,
};
use kepler_net::swarm;
use kepler_store::{ReadError, RecheckOutcome, Unreadable};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::wire::Message;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Mutex, mpsc};
use tracing::warn;

use crate::catalog::CatalogHandle;
use crate::chunks::Chunks;
use crate::{Handles, ask};

/// The promises of one request that run concurrently, and so can share a commit.
const PROMISED_AT_ONCE: usize = 64;

/// The state that the tasks of all actions share.
#[derive(Clone)]
pub(super) struct Worker {
    pub(super) handles: Handles,
    pub(super) chunks: Chunks,
    pub(super) catalog: CatalogHandle,
    /// The result of the last attempt to add deferred references.
    pub(super) deferred: Arc<Mutex<Result<(), String>>>,
    pub(super) gc_grace: GcGrace,
    pub(super) inputs: mpsc::UnboundedSender<Input>,
    /// Whether the last recount met a manifest that it could not read.
    pub(super) is_recount_blocked: Arc<AtomicBool>,
    /// The attempts to list the local chunks, on which repair and garbage collection depend.
    pub(super) inventory: Reporter,
    /// The steps of the scrub.
    pub(super) scrubs: Reporter,
    /// The entries of the inventory's incremental state that the scrub found wrong.
    pub(super) drifted: Counter,
}

impl Worker {
    /// Whether so many members are dead that nothing is unlinked.
    fn breaker(&self) -> bool {
        let view = self.handles.view.borrow().clone();
        self.handles.roster_status.borrow().roster().is_none_or(|roster| rules::breaker(roster, &view))
    }

    pub(super) fn ready(&self) -> bool {
        self.handles.roster_status.borrow().standing().is_ok()
    }

    fn is_leaving(&self) -> bool {
        self.handles.view.borrow().member(&self.handles.me).is_some_and(|me| me.state.is_departing())
    }

    /// Whether this node knows all versions that garbage collection must know. It catches up if necessary.
    async fn sync_to_collect(&self) -> bool {
        let view = self.handles.view.borrow().clone();
        let must_sync = self
            .handles
            .roster_status
            .borrow()
            .roster()
            .is_some_and(|roster| must_sync_to_collect(roster, &view));
        if !must_sync {
            return true;
        }
        let outcome = self.catalog.command(Command::Sync).await;
        let is_current = matches!(outcome, Ok(Outcome::Synced(Consistency::Majority)));
        if !is_current {
            warn!("garbage collection is postponed: the catalog could not sync with a majority");
        }
        is_current
    }

    /// Reads the sums once the notes before them are on disk.
    pub(super) fn sum(
        &self,
        id: ActionId,
        cuts: Cuts,
        may_prune: bool,
        noted: Shared<BoxFuture<'static, ()>>,
    ) {
        let worker = self.clone();
        self.start(id, async move {
            noted.await;
            // Repair goes on after a failure, which the pages report.
            worker.add_deferred().await;
            let may_prune = may_prune && worker.ready() && !worker.breaker();
            let sums = worker.handles.store.holdings().sums(cuts, worker.gc_grace, may_prune).await;
            ActionOutcome::Summed(or_warn(
                sums.map(Some),
                "could not update the inventory: reading all chunks",
                None,
            ))
        });
    }

    /// Reads a page once the notes before it are on disk.
    pub(super) fn page(
        &self,
        id: ActionId,
        scope: PassScope,
        after: Option<ChunkId>,
        noted: Shared<BoxFuture<'static, ()>>,
    ) {
        let worker = self.clone();
        self.start(id, async move {
            noted.await;
            let page = worker
                .handles
                .swarm
                .throttle()
                .beside_clients(worker.handles.store.holdings().page(scope, after))
                .await;
            let deferred = worker.deferred.lock().await.clone();
            worker.inventory.report(page.as_ref().map_err(ToString::to_string).and(deferred.clone()));
            if deferred.is_err() && worker.is_leaving() {
                // A needed chunk could pass for garbage, and be left behind.
                return ActionOutcome::Page(None);
            }
            ActionOutcome::Page(page.ok())
        });
    }

    pub(super) fn carry_out(&self, action: Action) {
        let worker = self.clone();
        match action {
            Action::Ask { id, to, question, deadline } => {
                self.spawn(async move {
                    let (swarm, service) = (&worker.handles.swarm, swarm::Service::Replicator);
                    let asking = ask(swarm, to, service, question.to_bytes(), deadline, Answer::from_bytes);
                    let answer = match question.is_work() {
                        true => swarm.throttle().beside_clients(asking).await,
                        false => asking.await,
                    };
                    worker.send_input(Input::Answer { id, result: answer.ok_or(Unreachable) });
                });
            }
            Action::Look { id, items } => {
                let asked = items.len();
                self.start(id, async move {
                    let looked = worker.handles.store.holdings().look(items).await;
                    // After a failed lookup, report no chunk as held.
                    let nothing = vec![replicator::message::Holds::NotMine; asked];
                    ActionOutcome::Looked(or_warn(looked, "could not look up chunks for a peer", nothing))
                });
            }
            Action::Promise { id, vouches } => self.start(id, async move {
                let promises = vouches.into_iter().map(|vouch| worker.promise(vouch));
                ActionOutcome::Promised(stream::iter(promises).buffered(PROMISED_AT_ONCE).collect().await)
            }),
            Action::References { id, chunks } => self.start(id, async move {
                if !worker.add_deferred().await {
                    return ActionOutcome::References(Vec::new());
                }
                let kept = worker.handles.store.references().kept(chunks).await;
                let kept = or_warn(kept, "could not read references", Vec::new());
                ActionOutcome::References(kept.into_iter().map(|kept| kept.map(|kept| kept.dots)).collect())
            }),
            Action::Send { chunks, to, pace } => {
                self.spawn(async move {
                    let sent =
                        worker.chunks.send(chunks.iter().map(|(_, chunk)| *chunk).collect(), to, pace).await;
                    for ((id, chunk), sent) in chunks.into_iter().zip(sent) {
                        if sent == SendOutcome::NotHere {
                            worker.set_aside(chunk, Unreadable::Stays).await;
                        }
                        worker.send_input(Input::Done { id, done: ActionOutcome::Sent(sent) });
                    }
                });
            }
            Action::Fetch { id, chunk, from } => {
                self.start(id, async move { worker.fetch(chunk, &from).await })
            }
            Action::Release { id, claim } => self.start(id, async move {
                let store = worker.handles.store.clone();
                let released = store.release().delete(claim.chunk, move |facts, now| {
                    rules::release(&claim, facts, now, worker.breaker())
                });
                ActionOutcome::Released(or_warn(
                    released.await,
                    "could not release a chunk",
                    Err(KeepReason::Gone),
                ))
            }),
            Action::Collect { id, chunks } => self.start(id, async move {
                if !(worker.sync_to_collect().await && worker.add_deferred().await) {
                    return ActionOutcome::Collected { chunks: 0, bytes: 0 };
                }
                let store = worker.handles.store.clone();
                let collected = store.release().delete_all(chunks, move |facts, now| {
                    rules::collect(facts, now, worker.gc_grace, worker.ready(), worker.breaker())
                });
                let (chunks, bytes) = or_warn(collected.await, "could not collect chunks", (0, 0));
                ActionOutcome::Collected { chunks, bytes }
            }),
            Action::Refer { id } => {
                self.start(id, async move { ActionOutcome::Referred(worker.refer().await) })
            }
            Action::Recount { id } => self.start(id, async move {
                worker.recount().await;
                ActionOutcome::Recounted
            }),
            Action::Search { id, request } => {
                self.start(id, async move { ActionOutcome::Searched(worker.search(&request).await) })
            }
            Action::SetAside { chunk } => {
                self.spawn(async move { worker.set_aside(chunk, Unreadable::SetAside).await })
            }
            Action::Recheck { id, after } => self.start(id, async move {
                let rechecked = worker.handles.store.scrubber().recheck(after).await;
                let retry = RecheckReport { unreadable: 1, ..RecheckReport::default() };
                ActionOutcome::Rechecked(or_warn(rechecked, "could not try unreadable chunks again", retry))
            }),
            Action::Rebuild { shard } => self.spawn(async move { worker.chunks.rebuild(shard).await }),
            Action::Scrub { id, restart, limit } => {
                self.start(id, async move { ActionOutcome::Scrubbed(worker.scrub(restart, limit).await) });
            }
            Action::Inspect { id, chunks } => self.start(id, async move {
                let is_full = worker.chunks.is_full().await;
                let pieces = worker.handles.store.holdings().survey(chunks).await;
                let awaits_disk = worker.handles.store.disks().repair_wait().map(|_| true);
                let inspected = pieces.map(|pieces| Some(StripeReport { pieces, is_full, awaits_disk }));
                ActionOutcome::Inspected(or_warn(inspected, "could not look up shards", None))
            }),
            Action::Mend { id, chunk, holders, targets, pace } => self.start(id, async move {
                let mended = worker.chunks.mend(chunk, &holders, &targets, pace).await;
                for piece in mended.suspects {
                    worker.set_aside(piece, Unreadable::Stays).await;
                }
                ActionOutcome::Mended(mended.sent)
            }),
            // The driver executes these itself.
            Action::Sum { .. } | Action::Page { .. } | Action::Note(_) | Action::Answer { .. } => {}
        }
    }

    /// Rechecks a copy that was reported as bad, and starts its repair if it is.
    pub(super) fn recheck(&self, id: ChunkId) {
        let worker = self.clone();
        self.spawn(async move { worker.set_aside(id, Unreadable::Stays).await });
    }

    /// Fetches a chunk that should be here. After a failure the answer says whether a version needs it.
    async fn fetch(&self, chunk: ChunkId, from: &[NodeId]) -> ActionOutcome {
        match self.chunks.restore(chunk, from).await {
            ActionOutcome::Fetched(None) => {
                let need = self.handles.store.references().need(chunk).await;
                ActionOutcome::not_fetched(or_warn(
                    need,
                    "could not look up the references of a chunk",
                    Need::Version,
                ))
            }
            done => done,
        }
    }

    /// Quarantines a piece that is corrupt or gone, marks one that is unreadable, and tells the machine.
    async fn set_aside(&self, id: ChunkId, unreadable: Unreadable) {
        let held = self.handles.store.chunks().held(vec![id]).await;
        let Some(held) = held.ok().and_then(|mut held| held.pop()?) else { return };
        match self.handles.store.scrubber().quarantine(id, unreadable).await {
            Ok(RecheckOutcome::SetAside) => {
                self.chunks.note_quarantined(id);
                self.send_input(Input::Lost(id));
            }
            Ok(RecheckOutcome::Unreadable) if !held.is_unreadable => self.report_unreadable(id),
            Ok(RecheckOutcome::Intact) if held.is_unreadable => self.send_input(Input::Readable),
            Ok(RecheckOutcome::Intact | RecheckOutcome::Unreadable | RecheckOutcome::Untried) => {}
            Err(error) => warn!(chunk = %id, %error, "could not quarantine"),
        }
    }

    fn report_unreadable(&self, id: ChunkId) {
        warn!(chunk = %id, "cannot read a chunk from disk: keeping it until it is replaced");
        self.handles.metrics.disk.unreadable.inc();
        self.send_input(Input::Unreadable(id));
    }

    async fn promise(&self, vouch: Vouch) -> bool {
        let period = vouch.period();
        let Vouch { chunk, dots, .. } = vouch;
        match self.handles.store.release().promise(chunk, dots, period).await {
            Ok(promised) => promised,
            Err(bad @ (ReadError::Corrupt(_) | ReadError::Io { .. })) => {
                warn!(chunk = %chunk, error = %bad, "cannot confirm a chunk to a peer: it is corrupt or unreadable");
                self.set_aside(chunk, Unreadable::Stays).await;
                false
            }
            Err(error) => {
                warn!(chunk = %chunk, %error, "could not confirm a chunk to a peer");
                false
            }
        }
    }

    async fn scrub(&self, restart: bool, limit: usize) -> ScrubReport {
        match self.handles.store.scrubber().scrub(restart, limit).await {
            Ok(step) => {
                for id in &step.bad {
                    warn!(chunk = %id, "quarantined a corrupt or missing chunk");
                    self.chunks.note_quarantined(*id);
                }
                step.unreadable.into_iter().for_each(|id| self.report_unreadable(id));
                if step.drifted > 0 {
                    warn!(
                        entries = step.drifted,
                        "the scrub corrected the chunk inventory, which differed from the database"
                    );
                    self.drifted.inc_by(step.drifted);
                }
                self.scrubs.succeeded();
                ScrubReport {
                    checked: step.checked,
                    bad: step.bad,
                    untried: step.untried,
                    finished: step.finished,
                }
            }
            Err(error) => {
                self.scrubs.failed(&error);
                ScrubReport::default()
            }
        }
    }

    fn start(&self, id: ActionId, work: impl Future<Output = ActionOutcome> + Send + 'static) {
        let worker = self.clone();
        self.spawn(async move { worker.send_input(Input::Done { id, done: work.await }) });
    }

    /// Shutdown cancels the work at any await. Steps that must complete run in their own tasks.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let stop = self.handles.tasks.stop().clone();
        // The machine awaits every action's result, so a lost one would stall repair.
        self.handles.tasks.spawn_awaited("replicator", async move {
            let _ = stop.run_until_cancelled(work).await;
        });
    }

    pub(super) fn send_input(&self, input: Input) {
        // The receiver is dropped only at shutdown.
        let _ = self.inputs.send(input);
    }
}

/// Returns the value, or logs the error and returns `otherwise`.
fn or_warn<T>(result: Result<T, impl Display>, message: &str, otherwise: T) -> T {
    result.unwrap_or_else(|error| {
        warn!(%error, "{message}");
        otherwise
    })
}
