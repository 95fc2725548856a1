//! Performs the actions of [`kepler_chunks::replicator`]: this node's part in repair.
//!
//! One task, the [`Driver`], owns the state machine and feeds it. Each action runs in a task of its own, and the machine
//! bounds their number. Nothing here needs to survive a restart, because unfinished work is found again. Other parts of
//! the node reach the replicator through its [`Handle`], and never wait for it.

mod deletions;
mod events;
mod leaving;
mod needs;
mod unclaimed;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use kepler_api as api;
use kepler_base::tasks::{Reporter, Spec};
use kepler_chunks::replicator;
use kepler_chunks::replicator::departure::{Departure, Stays};
use kepler_chunks::replicator::message::Question;
use kepler_chunks::replicator::{Action, Input, Replicator};
use kepler_health::NodeReport;
use kepler_net::swarm::{Inbound, Reply};
use kepler_store::{Store, WriteError};
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use kepler_types::wire::{Load, Message};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use self::deletions::Deletions;
use self::events::EventPublisher;
use self::work::Worker;
use crate::Handles;
use crate::catalog::CatalogHandle;
use crate::chunks::{Chunks, Report};

/// The most queued commands and peer requests. Further requests are refused.
const MAX_COMMANDS: usize = 1_024;

/// The most peer requests that await a reply. The oldest is evicted.
const MAX_REPLIES: usize = 1_024;

/// How often expired promises and holds are removed, and gauges are updated.
const TIDY_EVERY: Duration = Duration::from_secs(5);

/// A message from a [`Handle`] to the [`Driver`].
#[derive(Debug)]
enum Command {
    Health(oneshot::Sender<NodeReport>),
    StandInBytes(oneshot::Sender<Option<u64>>),
    Admit {
        piece: ChunkId,
        bytes: u64,
        load: Load,
        answer: oneshot::Sender<bool>,
    },
    /// An operator controls repair or the scrub, or the disks have changed.
    Control(Input, oneshot::Sender<()>),
    Leave {
        fewer_copies: bool,
        answer: oneshot::Sender<Result<(), Stays>>,
    },
    Stay(oneshot::Sender<bool>),
    /// Whether the catalog says that this node may leave, or why not.
    MayLeave(Result<(), String>),
    Question(Inbound),
    Bad(ChunkId),
    Lost(ChunkId),
}

/// Sends commands to the replicator; cheap to clone. Its methods return `None` after shutdown.
#[derive(Clone, Debug)]
pub struct Handle {
    commands: mpsc::Sender<Command>,
    refusing: Arc<AtomicBool>,
    limits_repair: Arc<AtomicBool>,
    foreign_bytes: Arc<AtomicU64>,
}

/// The receiving end of a [`Handle`].
pub struct Inbox(mpsc::Receiver<Command>);

impl Handle {
    /// Creates a handle with its inbox.
    pub fn new() -> (Self, Inbox) {
        let (commands, inbox) = mpsc::channel(MAX_COMMANDS);
        let handle = Self {
            commands,
            refusing: Arc::default(),
            limits_repair: Arc::default(),
            foreign_bytes: Arc::default(),
        };
        (handle, Inbox(inbox))
    }

    /// This node's health, without its replication queue.
    pub async fn health(&self) -> Option<NodeReport> {
        self.ask(Command::Health).await
    }

    /// See [`Replicator::stand_in_bytes`].
    pub async fn stand_in_bytes(&self) -> Option<u64> {
        self.ask(Command::StandInBytes).await?
    }

    /// Whether this node accepts copies from peers. A leaving node refuses them.
    pub fn takes_copies(&self) -> bool {
        !self.refusing.load(Ordering::Relaxed)
    }

    /// Starts or pauses the scrub.
    pub async fn scrub(&self, action: api::Action) -> Option<()> {
        self.ask(|done| Command::Control(Input::Scrub(action), done)).await
    }

    /// Starts or pauses repair.
    pub async fn repair(&self, action: api::Action) -> Option<()> {
        self.ask(|done| Command::Control(Input::Repair(action), done)).await
    }

    /// A disk was lost or came back: all chunks are compared with the other owners now.
    pub async fn report_disk_change(&self) -> Option<()> {
        self.ask(|done| Command::Control(Input::DiskChanged, done)).await
    }

    /// Schedules the conversion of copies that writes stored in place of shards.
    pub async fn report_uncoded(&self) -> Option<()> {
        self.ask(|done| Command::Control(Input::Uncoded, done)).await
    }

    /// See [`Replicator::limits_repair`].
    pub fn limits_repair(&self) -> bool {
        self.limits_repair.load(Ordering::Relaxed)
    }

    /// What `store` holds, with its [foreign bytes](Replicator::foreign_bytes).
    pub async fn load(&self, store: &Store) -> Result<Load, WriteError> {
        let load = store.space().load().await?;
        Ok(Load { foreign: Some(self.foreign_bytes.load(Ordering::Relaxed)), ..load })
    }

    /// See [`Replicator::admit`].
    pub async fn admit(&self, piece: ChunkId, bytes: u64, load: Load) -> Option<bool> {
        self.ask(|answer| Command::Admit { piece, bytes, load, answer }).await
    }

    /// Durably starts to decommission this node, or returns why it must stay. `fewer_copies` accepts a lower redundancy. The
    /// answer may take [`HEARD_WITHIN`](kepler_chunks::replicator::departure::HEARD_WITHIN).
    pub async fn leave(&self, fewer_copies: bool) -> Option<Result<(), Stays>> {
        self.ask(|answer| Command::Leave { fewer_copies, answer }).await
    }

    /// Durably cancels the leave. Returns `false` if this node is not leaving, or has left.
    pub async fn stay(&self) -> Option<bool> {
        self.ask(Command::Stay).await
    }

    /// Reports a corrupt or missing local copy, to be rechecked, quarantined and fetched again.
    pub async fn report_bad(&self, id: ChunkId) {
        let _ = self.commands.send(Command::Bad(id)).await;
    }

    /// Reports a quarantined copy, to be fetched again. If the inbox is full, anti-entropy finds it.
    pub fn report_lost(&self, id: ChunkId) {
        let _ = self.commands.try_send(Command::Lost(id));
    }

    /// Reports an unreadable copy, to be rechecked. If the inbox is full, the scrub finds it.
    pub fn report_unreadable(&self, id: ChunkId) {
        let _ = self.commands.try_send(Command::Bad(id));
    }

    /// Passes on a peer's request. If the inbox is full it is dropped, and the peer gets an error.
    pub fn inbound(&self, call: Inbound) {
        let _ = self.commands.try_send(Command::Question(call));
    }

    async fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.commands.send(command(answer)).await.ok()?;
        answered.await.ok()
    }
}

/// The task that owns the state machine.
pub struct Driver {
    handles: Handles,
    machine: Replicator,
    /// The sending end of `inbox`.
    handle: Handle,
    inbox: mpsc::Receiver<Command>,
    inputs: mpsc::UnboundedReceiver<Input>,
    worker: Worker,
    /// The number of the last roster that the machine received.
    applied_roster: Option<u64>,
    replies: BTreeMap<u64, Reply>,
    next_token: u64,
    /// Done once all notes handed over so far are on disk.
    noted: Shared<BoxFuture<'static, ()>>,
    publisher: EventPublisher,
    departure: Departure,
    /// Since when the catalog has not let this node leave, and its latest reason.
    leave_refusal: Option<(Instant, String)>,
    /// The requests to leave that await the decision.
    operators: Vec<oneshot::Sender<Result<(), Stays>>>,
    catalog: CatalogHandle,
    left: CancellationToken,
    /// The attempts to forget expired promises.
    promises: Reporter,
    /// The attempts to open and close the holds on chunks that no file names.
    holds: Reporter,
}

impl Driver {
    /// Creates the driver for `handle`. It cancels `left` once this node has left and the process may exit.
    pub fn new(
        config: replicator::Config,
        handles: &Handles,
        chunks: Chunks,
        catalog: CatalogHandle,
        (handle, inbox): (Handle, Inbox),
        left: CancellationToken,
    ) -> Self {
        let me = handles.me;
        let handles = handles.clone();
        let (sender, inputs) = mpsc::unbounded_channel();
        let drifted = Counter::default();
        handles.metrics.register(|registry| {
            registry.register(
                "scrub_inventory_errors",
                "Wrong inventory entries corrected by scrubbing",
                drifted.clone(),
            );
        });
        Self {
            machine: Replicator::new(handles.store.now(), config),
            handle,
            inbox: inbox.0,
            inputs,
            worker: Worker {
                handles: handles.clone(),
                chunks,
                catalog: catalog.clone(),
                deferred: Arc::new(Ok(()).into()),
                gc_grace: config.gc_grace,
                inputs: sender,
                is_recount_blocked: Arc::default(),
                drifted,
                inventory: handles.tasks.reporter(Spec::new(
                    "inventory",
                    "lists the local chunks for repair and garbage collection",
                )),
                scrubs: handles.tasks.reporter(Spec::new("scrub", "checks the local chunks for corruption")),
            },
            applied_roster: None,
            replies: BTreeMap::new(),
            next_token: 0,
            noted: std::future::ready(()).boxed().shared(),
            publisher: EventPublisher::new(me, handles.events.clone(), &handles.metrics),
            departure: Departure::new(me, config.repair_delay),
            leave_refusal: None,
            operators: Vec::new(),
            catalog,
            left,
            promises: handles
                .tasks
                .reporter(Spec::new("chunk-promises", "forgets expired promises to keep chunks")),
            holds: handles
                .tasks
                .reporter(Spec::new("chunk-holds", "keeps chunks whose files may have been lost")),
            handles,
        }
    }

    /// Runs until the node stops.
    pub async fn run(mut self) {
        let stop = self.handles.tasks.stop().clone();
        if matches!(self.handles.store.cluster().is_leaving().await, Ok(true)) {
            self.departure.resume();
            self.begin_leave().await;
        }
        self.handles.tasks.spawn_worker(Deletions::new(&self.handles));
        match self.handles.store.scrubber().last_scrub().await {
            Ok(Some(last)) => self.machine.handle(self.handles.store.now(), Input::LastScrub(last)),
            Ok(None) => {}
            Err(error) => self.worker.scrubs.failed(&error),
        }
        self.apply_view();
        self.apply_roster().await;
        let mut reports = self.worker.chunks.reports();
        let activity = self.handles.store.activity().clone();
        let mut tidy = std::pin::pin!(activity.pause(Duration::ZERO));
        loop {
            self.carry_out();
            self.advance_leave().await;
            let now = self.handles.store.now();
            let due = [self.machine.poll_timeout(), self.departure.poll_timeout()];
            let due = due.into_iter().flatten().min().map_or(TIDY_EVERY, |at| at.since(now));
            tokio::select! {
                () = stop.cancelled() => return,
                Some(input) = self.inputs.recv() => self.machine.handle(self.handles.store.now(), input),
                // An error means that reports were dropped; a round or the scrub finds their pieces.
                report = reports.recv() => match report {
                    Ok(Report::Incomplete(piece)) => self.machine.handle(self.handles.store.now(), Input::Review(piece)),
                    Ok(Report::Unreadable(piece)) => self.worker.recheck(piece),
                    Ok(Report::Lost(piece)) => self.handle_lost(piece),
                    Err(_) => {}
                },
                Some(command) = self.inbox.recv() => self.command(command).await,
                Ok(()) = self.handles.view.changed() => self.apply_view(),
                Ok(()) = self.handles.roster_status.changed() => self.apply_roster().await,
                () = tokio::time::sleep(due) => self.machine.handle_timeout(self.handles.store.now()),
                () = &mut tidy => {
                    self.tidy().await;
                    tidy.set(activity.pause(TIDY_EVERY));
                }
            }
        }
    }

    fn apply_view(&mut self) {
        self.handles.store.holdings().disturb();
        let view = self.handles.view.borrow_and_update().clone();
        self.machine.handle(self.handles.store.now(), Input::View(view));
    }

    async fn apply_roster(&mut self) {
        let roster_status = self.handles.roster_status.borrow_and_update().clone();
        // If this fails, the next recount tries again before it clears any doubt.
        if let Err(error) = unclaimed::act_on_evidence(&self.handles, &roster_status).await {
            self.holds.failed(&error.context("hold the chunks that no file names"));
        }
        let now = self.handles.store.now();
        if let Some(roster) = roster_status.roster()
            && self.applied_roster != Some(roster.number)
        {
            // Record this first. If the database were lost before that, its chunks could never be collected safely.
            if self.applied_roster.is_none()
                && let Err(error) = self.handles.store.cluster().is_home(roster.constants.cluster).await
            {
                warn!(%error, "could not record which cluster the local chunks belong to");
            }
            if let Some(entry) = roster.members.get(&self.handles.me)
                && let Err(error) = self.handles.store.references().doubt_if_other(entry.database).await
            {
                // Nothing is released or collected by a database that cannot be written.
                warn!(%error, "could not record that references may be lost");
                return;
            }
            if self.applied_roster.is_none() {
                match self.handles.store.cluster().last_search().await {
                    Ok(record) => self.machine.handle(now, Input::LastSearch(record)),
                    Err(error) => {
                        warn!(%error, "could not read the last check for lost chunks; repeating it")
                    }
                }
            }
            self.applied_roster = Some(roster.number);
            self.machine.handle(now, Input::Roster(roster.as_ref().clone()));
        }
        self.machine.handle(now, Input::Ready(roster_status.standing().is_ok()));
    }

    async fn command(&mut self, command: Command) {
        let now = self.handles.store.now();
        if matches!(command, Command::Control(..) | Command::Bad(_)) {
            self.handles.store.holdings().disturb();
        }
        match command {
            Command::Health(answer) => {
                let _ = answer.send(self.health().await);
            }
            Command::StandInBytes(answer) => {
                let _ = answer.send(self.machine.stand_in_bytes(now));
            }
            Command::Admit { piece, bytes, load, answer } => {
                let _ = answer.send(self.machine.admit(&piece, bytes, load));
            }
            Command::Control(input, done) => {
                self.machine.handle(now, input);
                let _ = done.send(());
            }
            Command::Leave { fewer_copies, answer } => self.handle_leave_request(fewer_copies, answer).await,
            Command::Stay(done) => {
                let was_leaving = self.departure.cancel();
                if was_leaving {
                    self.stay().await;
                }
                let _ = done.send(was_leaving);
            }
            Command::MayLeave(may) => self.may_leave(may),
            Command::Question(call) => match Question::from_bytes(&call.body) {
                Ok(question) => {
                    let token = self.next_token;
                    self.next_token += 1;
                    self.replies.insert(token, call.reply);
                    if self.replies.len() > MAX_REPLIES {
                        self.replies.pop_first();
                    }
                    let from = call.from.node;
                    self.machine.handle(now, Input::Question { from, token, question });
                }
                Err(error) => debug!(peer = %call.from.node, %error, "malformed replicator request"),
            },
            Command::Bad(id) => self.worker.recheck(id),
            Command::Lost(id) => {
                let _ = self.handles.events.send(api::Event::Quarantined { cid: id.whole() });
                self.handle_lost(id);
            }
        }
    }

    fn handle_lost(&mut self, piece: ChunkId) {
        self.handles.store.holdings().disturb();
        self.machine.handle(self.handles.store.now(), Input::Lost(piece));
    }

    /// Starts the machine's actions, and publishes its events.
    fn carry_out(&mut self) {
        self.handle.foreign_bytes.store(self.machine.foreign_bytes(), Ordering::Relaxed);
        self.handle.limits_repair.store(self.machine.limits_repair(), Ordering::Relaxed);
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::Note(note) => {
                    let store = self.handles.store.clone();
                    let before = self.noted.clone();
                    let noting = async move {
                        before.await;
                        if let Err(error) = store.holdings().note(note).await {
                            warn!(%error, "could not save the grace times of chunks");
                        }
                    };
                    self.noted = noting.boxed().shared();
                    // Write the notes even if no page is requested next.
                    self.handles.tasks.spawn(self.noted.clone());
                }
                Action::Sum { id, cuts, may_prune } => {
                    self.worker.sum(id, cuts, may_prune, self.noted.clone())
                }
                Action::Page { id, scope, after } => self.worker.page(id, scope, after, self.noted.clone()),
                Action::Answer { token, answer } => {
                    if let Some(reply) = self.replies.remove(&token) {
                        reply.send(answer.to_bytes().into());
                    }
                }
                action => self.worker.carry_out(action),
            }
        }
        while let Some(event) = self.machine.poll_event() {
            let under_replicated = match event {
                replicator::Event::RepairStarted { .. } => {
                    self.machine.health(self.handles.store.now()).under_replicated
                }
                _ => 0,
            };
            self.publisher.publish(event, under_replicated);
        }
    }

    /// Records which databases the roster binds and which it has dropped. Unseen dots of dropped ones then count as ended, so
    /// this waits until the catalog has caught up.
    async fn end_lost_logs(&self) -> anyhow::Result<()> {
        let Handles { store, roster_status, .. } = &self.handles;
        let roster_status = roster_status.borrow().clone();
        let Some(roster) = roster_status.roster() else { return Ok(()) };
        let acted = unclaimed::act_on_evidence(&self.handles, &roster_status).await;
        acted.context("hold the chunks that no file names")?;
        let noted = store.cluster().noted_databases().await.context("read which databases were bound")?;
        if let Some(next) = noted.follow(roster, roster_status.standing().is_ok()) {
            store.cluster().note_databases(next).await.context("record which databases are bound")?;
        }
        Ok(())
    }

    async fn tidy(&mut self) {
        let mut health = self.health().await.health;
        health.count_awaited();
        self.publisher.measure(&health);
        let forgotten = self.handles.store.release().forget_promises().await;
        self.promises.report(forgotten.context("remove expired promises"));
        let ended = self.end_lost_logs().await;
        let closed = unclaimed::close_expired_hold(&self.handles).await.context("close an expired hold");
        self.holds.report(ended.and(closed));
    }
}
