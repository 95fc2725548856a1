//! Connects the catalog to the services and to other members.
//!
//! The [`Replica`](kepler_members::replica::Replica) runs on the store's writer thread. This file passes its messages to and
//! from the swarm, and returns each command's outcome to the caller.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kepler_api as api;
use kepler_catalog as catalog;
use kepler_catalog::command::{Command, CommandId, Outcome};
use kepler_members::replica;
use kepler_members::replica::{Input, Operator, OperatorRefused, Output, Request, Response, Unreachable};
use kepler_net::swarm;
use kepler_net::swarm::{Inbound, Reply};
use kepler_store::{DatabaseError, Room, Store};
use kepler_types::access::CallerId;
use kepler_types::fitness::Patience;
use kepler_types::version::Dot;
use kepler_types::wire::Message;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::{Handles, RosterStatus, ask};

/// The timeout of a command on an unresponsive disk. The catalog's own deadline is 10 s.
const COMMAND_WITHIN: Duration = Duration::from_secs(20);

/// The retry interval for closing a dot while the catalog is busy.
const CLOSE_RETRY: Duration = Duration::from_millis(500);

/// The most pending commands. Further ones are refused.
const MAX_WAITING: usize = 65_536;

/// The most pending requests from peers. The oldest is evicted, because the catalog may never answer it and its peer has
/// probably timed out.
const MAX_REPLIES: usize = 4_096;

/// The number of unprocessed catalog outputs at which new inputs are refused.
const MAX_BACKLOG: usize = 65_536;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The catalog is overloaded; nothing was done.
    #[error("too many operations are in progress")]
    Busy,
    /// The disk is too full for it; nothing was done.
    #[error("the disk is full")]
    Full,
    /// The node is stopping, or its database failed; nothing was done.
    #[error("it is shutting down")]
    Stopped,
    /// The catalog accepted the command but did not answer, so it may have been applied.
    #[error("it stopped during the operation")]
    Lost,
    /// A commit has not ended for longer than a command may wait; nothing was done.
    #[error("its disk does not answer")]
    Hung,
    /// See [`CatalogHandle::halt`]; nothing was done.
    #[error(
        "it founded a new cluster on an empty data directory, but an older cluster with the same key expects it at this \
         address: mount its data disk and restart it, or see `kepler health` for the CLUSTER_ID to set"
    )]
    Halted,
}

/// Sends commands to the catalog; cheap to clone.
#[derive(Clone)]
pub struct CatalogHandle {
    store: Store,
    waiting: Arc<PendingWork>,
    /// Returns [`Handles::patience`].
    patience: Arc<dyn Fn() -> Patience + Send + Sync>,
}

#[derive(Default)]
struct PendingWork {
    next: AtomicU64,
    commands: Mutex<BTreeMap<CommandId, oneshot::Sender<Outcome>>>,
    /// Pending requests from peers with their arrival times. Tokens increase, so the first is the oldest.
    replies: Mutex<BTreeMap<u64, (Reply, Instant)>>,
    operator_requests: Mutex<BTreeMap<CommandId, oneshot::Sender<Result<(), OperatorRefused>>>>,
    /// The number of unprocessed outputs. The writer must not block, so backpressure applies to inputs instead.
    backlog: AtomicUsize,
    /// Why the catalog is halted, and what the operator can do.
    halted: OnceLock<String>,
}

impl CatalogHandle {
    /// Runs a command. The catalog has its own deadlines, and [`COMMAND_WITHIN`] covers an unresponsive disk.
    pub async fn command(&self, command: Command) -> Result<Outcome, CommandError> {
        if self.is_halted() {
            return Err(CommandError::Halted);
        }
        if self.is_busy() {
            return Err(CommandError::Busy);
        }
        if self.is_hung() && begins_request(&command) {
            return Err(CommandError::Hung);
        }
        // Commands that can be abandoned safely: a dot that comes too late is closed.
        let harmless = matches!(command, Command::Begin { .. } | Command::Read { .. });
        let refused = match (self.store.database().room(), &command) {
            (Room::Enough, _) => false,
            // Deleting makes room.
            (Room::Low, command) => matches!(command, Command::Begin { .. }),
            // These would delay the commands that finish open writes.
            (Room::Nothing, command) => {
                harmless
                    || matches!(
                        command,
                        Command::Delete { .. } | Command::WriteMarker { .. } | Command::End { .. }
                    )
            }
        };
        if refused {
            return Err(CommandError::Full);
        }
        let id = CommandId(self.waiting.next.fetch_add(1, Ordering::Relaxed));
        let (sender, receiver) = oneshot::channel();
        {
            let mut commands = self.waiting.commands.lock();
            if commands.len() >= MAX_WAITING {
                return Err(CommandError::Busy);
            }
            commands.insert(id, sender);
        }
        // Removes the entry if the caller is cancelled before the command is sent.
        let mut entry = UnsentCommandGuard { waiting: &self.waiting, id: Some(id) };
        let within = (self.patience)().timeout(COMMAND_WITHIN);
        let stuck = tokio::time::timeout(within, self.store.database().stuck());
        let mut stuck = std::pin::pin!(stuck);
        let send = self.store.database().tell_replica(Input::Command(id, command));
        let sent = if harmless {
            tokio::select! {
                sent = send => sent,
                full = &mut stuck => return Err(if full.is_ok() { CommandError::Full } else { CommandError::Busy }),
            }
        } else {
            // A command that finishes a write waits for disk space. Otherwise its dot would stay open until a restart.
            tokio::time::timeout(within, send).await.map_err(|_| CommandError::Busy)?
        };
        sent.map_err(|_| CommandError::Stopped)?;
        entry.id = None;
        tokio::select! {
            outcome = receiver => outcome.map_err(|_| CommandError::Lost),
            full = &mut stuck => Err(match (harmless, full) {
                (true, Ok(())) => CommandError::Full,
                (true, Err(_)) => CommandError::Busy,
                (false, _) => CommandError::Lost,
            }),
        }
    }

    /// Closes the dot of an abandoned write, retrying until the catalog accepts. An open dot would keep its chunks until a
    /// restart, and leave a gap in the log. After `stop`, the next start closes it.
    pub async fn close(&self, dot: Dot, stop: &CancellationToken) {
        while let Err(CommandError::Busy | CommandError::Full) = self.command(Command::Abort { dot }).await {
            if stop.run_until_cancelled(tokio::time::sleep(CLOSE_RETRY)).await.is_none() {
                return;
            }
        }
    }

    /// Refuses every command until the process ends, because this node has founded a cluster by mistake: its writes would be
    /// lost and its listings would be empty. Returns whether it was serving until now.
    pub fn halt(&self, why: String) -> bool {
        self.waiting.halted.set(why).is_ok()
    }

    pub fn why_halted(&self) -> Option<&str> {
        self.waiting.halted.get().map(String::as_str)
    }

    pub fn is_halted(&self) -> bool {
        self.why_halted().is_some()
    }

    fn is_busy(&self) -> bool {
        self.waiting.backlog.load(Ordering::Relaxed) >= MAX_BACKLOG
    }

    fn is_hung(&self) -> bool {
        let running = self.store.meters().commit_times.lock().running(self.store.now());
        running.is_some_and(|running| running >= COMMAND_WITHIN)
    }

    /// Whether the catalog is blocked until its disk has free space.
    pub fn is_stuck(&self) -> bool {
        self.store.database().room() == Room::Nothing
    }

    /// Sends an input other than a command to the catalog.
    ///
    /// # Errors
    /// [`CommandError::Stopped`] when there is no catalog any more.
    pub async fn tell(&self, input: Input) -> Result<(), CommandError> {
        self.store.database().tell_replica(input).await.map_err(|_| CommandError::Stopped)
    }

    /// Sends an operator's request to the catalog, and waits for the result.
    ///
    /// # Errors
    /// The refusal; `None` when there is no catalog any more.
    pub async fn operate(&self, request: Operator) -> Result<(), Option<OperatorRefused>> {
        let id = CommandId(self.waiting.next.fetch_add(1, Ordering::Relaxed));
        let (sender, receiver) = oneshot::channel();
        self.waiting.operator_requests.lock().insert(id, sender);
        let asked = async {
            match self.tell(Input::Operator(id, request)).await {
                Ok(()) => receiver.await.map_err(|_| None),
                Err(_) => Err(None),
            }
        };
        let late = || Err(Some(OperatorRefused::NotYet("its disk is full or unresponsive".into())));
        let answered = tokio::time::timeout(COMMAND_WITHIN, asked).await.unwrap_or_else(|_| late());
        self.waiting.operator_requests.lock().remove(&id);
        answered?.map_err(Some)
    }

    /// Passes a peer's request to the catalog. Under overload it is dropped, and the peer gets an error.
    pub fn inbound(&self, inbound: Inbound) {
        if self.is_busy() {
            debug!(peer = %inbound.from.node, "dropped a request: the queue is full");
            return;
        }
        let request = match Request::from_bytes(&inbound.body) {
            Ok(request) => request,
            Err(error) => return debug!(peer = %inbound.from.node, %error, "malformed request"),
        };
        let token = self.waiting.next.fetch_add(1, Ordering::Relaxed);
        {
            let mut replies = self.waiting.replies.lock();
            replies.insert(token, (inbound.reply, Instant::now()));
            if replies.len() > MAX_REPLIES {
                replies.pop_first();
            }
        }
        let from = inbound.from;
        // Do not block: other inbound calls are queued behind this one.
        if !self.store.database().try_tell_replica(Input::Request { from, token, request }).unwrap_or(false) {
            self.waiting.replies.lock().remove(&token);
        }
    }
}

/// Whether a command is the first of a request, so that its refusal leaves nothing open.
const fn begins_request(command: &Command) -> bool {
    matches!(
        command,
        Command::Read { .. }
            | Command::Sync
            | Command::Begin { .. }
            | Command::Delete { .. }
            | Command::WriteMarker { .. }
            | Command::End { .. }
    )
}

/// Removes a command that was never handed over.
struct UnsentCommandGuard<'a> {
    waiting: &'a PendingWork,
    id: Option<CommandId>,
}

impl Drop for UnsentCommandGuard<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.waiting.commands.lock().remove(&id);
        }
    }
}

/// Executes the replica's outputs.
pub struct Driver {
    catalog: CatalogHandle,
    outputs: mpsc::UnboundedReceiver<Vec<Output>>,
    handles: Handles,
    roster_status: watch::Sender<RosterStatus>,
}

impl Driver {
    /// Opens the replica in the store.
    ///
    /// # Errors
    /// What it wrote before cannot be read, or nothing can be written.
    pub async fn open(
        config: replica::Config,
        handles: &Handles,
        roster_status: watch::Sender<RosterStatus>,
    ) -> Result<(Self, CatalogHandle), DatabaseError> {
        let (sender, outputs) = mpsc::unbounded_channel();
        let waiting = Arc::<PendingWork>::default();
        let view = handles.view.clone();
        let status = handles.roster_status.clone();
        let patience = Arc::new(move || crate::patience(&view, &status));
        let catalog = CatalogHandle { store: handles.store.clone(), waiting: waiting.clone(), patience };
        let send_outputs = move |batch: Vec<Output>| {
            waiting.backlog.fetch_add(batch.len(), Ordering::Relaxed);
            // The receiver is dropped only at shutdown.
            let _ = sender.send(batch);
        };
        catalog.store.database().open_replica(config, send_outputs).await?;
        Ok((Self { catalog: catalog.clone(), outputs, handles: handles.clone(), roster_status }, catalog))
    }

    /// Runs until the store ends.
    pub async fn run(mut self) {
        while let Some(outputs) = self.outputs.recv().await {
            for output in outputs {
                self.carry_out(output).await;
                self.catalog.waiting.backlog.fetch_sub(1, Ordering::Relaxed);
            }
        }
        // Dropping the senders fails the pending requests.
        self.catalog.waiting.commands.lock().clear();
        self.catalog.waiting.replies.lock().clear();
        self.catalog.waiting.operator_requests.lock().clear();
    }

    async fn carry_out(&self, output: Output) {
        let Handles { swarm, gossip, events, tasks, .. } = &self.handles;
        match output {
            Output::Completed(id, outcome) => {
                let sender = self.catalog.waiting.commands.lock().remove(&id);
                // The outcome stands even if the caller has gone. Only the caller could use a new dot, so close it.
                if let Some(Outcome::Begun { dot }) = sender.and_then(|sender| sender.send(outcome).err()) {
                    let catalog = self.catalog.clone();
                    let stop = tasks.stop().clone();
                    tasks.spawn(async move { catalog.close(dot, &stop).await });
                }
            }
            Output::Request { to, id, request, deadline } => {
                let swarm = swarm.clone();
                let catalog = self.catalog.clone();
                let service = swarm::Service::Catalog;
                let question = request.to_bytes();
                tasks.spawn(async move {
                    let answer = ask(&swarm, to, service, question, deadline, Response::from_bytes).await;
                    let result = answer.ok_or(Unreachable);
                    let _ = catalog.tell(Input::Response { id, from: to, result }).await;
                });
            }
            Output::Response { token, response } => {
                let reply = self.catalog.waiting.replies.lock().remove(&token);
                let Some((reply, asked)) = reply else { return };
                let body = Bytes::from(response.to_bytes());
                if !matches!(response, Response::Catalog(catalog::message::Response::Page(_), _)) {
                    return reply.send(body);
                }
                // Building a page blocks clients, and a sync may have thousands. Delaying the reply paces the next request.
                let swarm = swarm.clone();
                let stop = tasks.stop().clone();
                tasks.spawn(async move {
                    stop.run_until_cancelled(swarm.throttle().rest(asked.elapsed())).await;
                    reply.send(body);
                });
            }
            Output::Operated(id, result) => {
                let sender = self.catalog.waiting.operator_requests.lock().remove(&id);
                let _ = sender.map(|sender| sender.send(result));
            }
            Output::MajorityLost(lost) => {
                match lost.is_empty() {
                    true => info!("a majority of the roster is reachable again"),
                    false => warn!(
                        ?lost,
                        "a majority of the roster appears permanently lost: if it is, run `kepler cluster \
                         forget --lost`"
                    ),
                }
                self.roster_status.send_modify(|status| status.lost = lost);
            }
            Output::Removals(removals) => {
                match &removals {
                    Some(pending) => {
                        info!(members = ?pending.members, cause = pending.cause, "removals wait")
                    }
                    None => info!(
                        "no removal waits any more: each is done or cancelled, or its member has returned"
                    ),
                }
                self.roster_status.send_modify(|status| status.removals = removals);
            }
            Output::Roster(roster) => {
                info!(number = roster.number, members = roster.members.len(), "roster adopted");
                let _ = gossip.set_roster(roster.clone()).await;
                let members = roster.members.keys().copied().collect();
                let _ = events.send(api::Event::Roster { number: roster.number, members });
                self.roster_status.send_modify(|status| {
                    status.ring = roster.ring();
                    status.voter_ring = roster.voter_ring(&status.ring);
                    status.roster = Some(Arc::new(roster));
                });
            }
            Output::Ready { standing, caught_up } => {
                match &standing {
                    Ok(()) => info!("ready"),
                    Err(reason) => info!(reason, "not ready"),
                }
                let _ = gossip.set_ready(standing.is_ok()).await;
                let _ = events.send(api::Event::Ready { ready: standing.is_ok() });
                self.roster_status.send_modify(|status| {
                    status.standing = standing;
                    status.caught_up = caught_up;
                });
            }
            Output::Announce(announcement) => {
                let database = Some(announcement.database);
                self.roster_status
                    .send_if_modified(|status| std::mem::replace(&mut status.database, database) != database);
                gossip.set_announcement(announcement);
            }
            Output::Refused(reason) => warn!(reason, "the cluster refused this node"),
            // Clients get no events about system names.
            Output::Written { name, .. } | Output::Conflict { name } if name.is_system() => {}
            Output::Written { name, dot, created_at, deleted, by } => {
                debug!(%name, version = %dot, deleted, by = by.as_ref().map(CallerId::as_str), "written");
                let version = dot.to_string();
                let created_at = Some(created_at);
                let _ = events.send(api::Event::Written { name, version, created_at, deleted, by });
            }
            Output::Repaired(versions) => {
                warn!(versions, "this node's database lost versions or reverted to old ones: check the disk");
            }
            Output::Conflict { name } => {
                warn!(%name, "concurrent versions of one name");
                let _ = events.send(api::Event::Conflict { name });
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests;
