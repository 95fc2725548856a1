//! Moves chunks and names between members, as the state machines in `protocol` direct.
//!
//! | module | owns |
//! | --- | --- |
//! | [`catalog`] | carries the replica machine's messages, and the services' commands to it |
//! | [`chunks`] | places a chunk on its owners, and fetches it from the nodes that have it |
//! | [`replicator`] | performs the replicator's actions: repair, handoff, deletion, scrub and leaving |
//! | [`sender`] | delivers the replication queue, at least once and across restarts |
//!
//! The root has what they share: [`Handles`], the [`RosterStatus`], and [`Budget`]s for the bytes that they hold in memory.
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod catalog;
pub mod chunks;
pub mod replicator;
pub mod sender;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kepler_api as api;
use kepler_base::tasks::Tasks;
use kepler_base::telemetry::Metrics;
use kepler_catalog::roster::Roster;
use kepler_catalog::roster::council::PendingRemovals;
use kepler_health as health;
use kepler_net::{gossip, swarm};
use kepler_store::Store;
use kepler_types::fitness::{Fitness, Patience};
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::Ring;
use kepler_types::shard::Redundancy;
use kepler_types::view::{Member, State, View};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast, watch};
use tracing::debug;

/// The store, the network and the membership state that all replication tasks share; cheap to clone.
#[derive(Clone)]
pub struct Handles {
    /// This node.
    pub me: NodeId,
    /// Its disk.
    pub store: Store,
    /// Requests and transfers to peers.
    pub swarm: swarm::Handle,
    /// The membership protocol.
    pub gossip: gossip::Handle,
    /// The members and their liveness.
    pub view: watch::Receiver<Arc<View>>,
    /// The voting members, and whether this node is ready to vote.
    pub roster_status: watch::Receiver<RosterStatus>,
    /// The event stream for clients and operators.
    pub events: broadcast::Sender<api::Event>,
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// Where tasks are spawned.
    pub tasks: Tasks,
}

impl Handles {
    /// What this node says of itself.
    pub fn fitness(&self) -> Fitness {
        self.view.borrow().fitness(&self.me)
    }

    /// See [`Roster::patience`].
    pub fn patience(&self) -> Patience {
        patience(&self.view, &self.roster_status)
    }

    /// Why this node's disk is too slow for writes, unless it is needed and writes wait for it.
    pub fn disk_stall(&self) -> Option<String> {
        let why = self.store.stall()?;
        let is_awaited = self.fitness() == Fitness::SlowDisk && self.patience() == Patience::Extended;
        if is_awaited { None } else { Some(why) }
    }

    /// Whether gossip shows a majority of the roster.
    pub fn reaches_majority(&self) -> bool {
        let view = self.view.borrow().clone();
        let status = self.roster_status.borrow();
        status.roster().is_some_and(|roster| health::reaches_majority(self.me, roster, &view))
    }
}

fn patience(view: &watch::Receiver<Arc<View>>, status: &watch::Receiver<RosterStatus>) -> Patience {
    let view = view.borrow().clone();
    status.borrow().roster().map(|roster| roster.patience(&view)).unwrap_or_default()
}

/// Sends a request to a member, and parses the response. `None` if it fails or is malformed.
async fn ask<T, E: Display>(
    swarm: &swarm::Handle,
    to: NodeId,
    service: swarm::Service,
    question: Vec<u8>,
    deadline: Duration,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Option<T> {
    let answer = swarm.call(to, service, question.into(), deadline).await;
    let answer = answer.inspect_err(|error| debug!(peer = %to, %error, "no answer")).ok()?;
    parse(&answer).inspect_err(|error| debug!(peer = %to, %error, "malformed response")).ok()
}

/// The present roster and whether this node may vote by it; a cheap snapshot.
#[derive(Clone, Debug)]
pub struct RosterStatus {
    roster: Option<Arc<Roster>>,
    /// The placement of chunks if every member of the roster were up.
    ring: Ring,
    /// Which members vote on which names.
    voter_ring: Ring,
    standing: Result<(), String>,
    /// Whether this node's catalog has ever caught up with a roster.
    caught_up: bool,
    /// The id of this node's database, once the catalog has announced it.
    database: Option<DatabaseId>,
    /// The members that seem lost for good, if they leave no majority.
    lost: BTreeSet<NodeId>,
    removals: Option<PendingRemovals>,
}

impl Default for RosterStatus {
    fn default() -> Self {
        let standing = Err("it is not admitted to a cluster yet".to_owned());
        Self {
            roster: None,
            ring: Ring::default(),
            voter_ring: Ring::default(),
            standing,
            caught_up: false,
            database: None,
            lost: BTreeSet::new(),
            removals: None,
        }
    }
}

impl RosterStatus {
    /// The voters of a name and their majority; `None` before admission.
    pub fn replicas(&self) -> Option<(usize, usize)> {
        self.roster.as_ref().map(|roster| (roster.replicas(), roster.majority()))
    }

    /// The home replicas of the name with this key.
    pub fn homes(&self, key: u64) -> Vec<NodeId> {
        self.voter_ring.owners(key, self.roster.as_ref().map_or(0, |roster| roster.replicas()))
    }

    /// The owners of a chunk if every member of the roster were up.
    pub fn owners(&self, key: u64) -> Vec<NodeId> {
        self.ring.owners(key, self.roster.as_ref().map_or(0, |roster| roster.copies()))
    }

    /// How large chunks are stored; `None` if the cluster has never been coded, so that no shard exists.
    pub fn redundancy(&self) -> Option<Redundancy> {
        self.roster.as_ref()?.redundancy
    }

    /// The roster, once there is one.
    pub const fn roster(&self) -> Option<&Arc<Roster>> {
        self.roster.as_ref()
    }

    /// See [`Roster::shown_state`].
    pub fn shown_state(&self, view: &View, member: &Member) -> State {
        self.roster.as_ref().map_or_else(|| view.state_in_gossip(member), |it| it.shown_state(view, member))
    }

    /// The ring of chunks over all members of the roster.
    pub const fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Whether this node is admitted and ready, else what it waits for.
    pub const fn standing(&self) -> &Result<(), String> {
        &self.standing
    }

    /// Whether this node's listings were complete when it last reached the other members.
    pub const fn was_caught_up(&self) -> bool {
        self.caught_up
    }

    /// The removals that an operator has requested on this node, and that are not done yet.
    pub const fn removals(&self) -> Option<&PendingRemovals> {
        self.removals.as_ref()
    }

    /// The admission state of node `me`, for health; `None` until its catalog is open.
    pub fn report(&self, me: &NodeId) -> Option<api::Standing> {
        let database = self.database?;
        let roster = self.roster.as_ref();
        Some(api::Standing {
            roster: roster.map_or(0, |roster| roster.number),
            is_registered: roster
                .and_then(|roster| roster.members.get(me))
                .is_some_and(|own| own.database == database),
            lost: self.lost.iter().copied().collect(),
            waiting_for: self.standing.clone().err(),
        })
    }

    /// What this node waits for before it can serve.
    pub fn reason(&self) -> String {
        self.standing.clone().err().unwrap_or_else(|| "it has no roster".to_owned())
    }
}

/// Bytes that one permit stands for.
const UNIT: usize = 1 << 10;

/// A bound on the bytes of chunks that are in memory for one purpose, over all transfers of the node; cheap to clone.
///
/// Outstanding shares never exceed the budget, except that a larger chunk takes all of it. Waiters are served in order.
#[derive(Clone, Debug)]
pub struct Budget {
    units: Arc<Semaphore>,
    total_units: u32,
    /// The number of tasks that wait for a share.
    waiting: watch::Sender<usize>,
    /// The number of tasks that got a share after waiting.
    served: Arc<AtomicU64>,
}

/// Counted as waiting until it is dropped.
struct WaiterGuard<'a>(&'a watch::Sender<usize>);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

/// A part of a [`Budget`]; given back when it is dropped.
pub type Share = OwnedSemaphorePermit;

impl Budget {
    /// A budget of `bytes`, at least 1 KiB.
    pub fn new(bytes: usize) -> Self {
        let total_units =
            u32::try_from((bytes / UNIT).max(1)).unwrap_or(u32::MAX).min(Semaphore::MAX_PERMITS as u32);
        Self {
            units: Arc::new(Semaphore::new(total_units as usize)),
            total_units,
            waiting: watch::Sender::new(0),
            served: Arc::default(),
        }
    }

    /// Waits for room for `bytes`. The wait ends because every holder of a share has a deadline.
    pub async fn take(&self, bytes: usize) -> Share {
        if let Some(share) = self.try_take(bytes) {
            return share;
        }
        self.waiting.send_modify(|waiting| *waiting += 1);
        let _waiting = WaiterGuard(&self.waiting);
        let share = self.units.clone().acquire_many_owned(self.share_of(bytes)).await;
        self.served.fetch_add(1, Ordering::Relaxed);
        share.expect("a budget is never closed")
    }

    /// Waits for room for `bytes` while the queue moves. It gives up after a `patience` in which it did not, unless the holders
    /// `are_busy`.
    pub async fn take_unless_stalled(
        &self,
        bytes: usize,
        patience: Duration,
        are_busy: impl Fn() -> bool,
    ) -> Option<Share> {
        let mut turn = std::pin::pin!(self.take(bytes));
        loop {
            let served = self.served.load(Ordering::Relaxed);
            if let Ok(share) = tokio::time::timeout(patience, turn.as_mut()).await {
                return Some(share);
            }
            if self.served.load(Ordering::Relaxed) == served && !are_busy() {
                return None;
            }
        }
    }

    /// Room for `bytes` if there is any now.
    pub fn try_take(&self, bytes: usize) -> Option<Share> {
        self.units.clone().try_acquire_many_owned(self.share_of(bytes)).ok()
    }

    /// Returns once a task waits for a share. Holders of idle shares should then release them.
    pub async fn wanted(&self) {
        // The sender lives as long as `self`.
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    fn share_of(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).clamp(1, self.total_units)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_never_stand_for_more_than_the_budget() {
        let budget = Budget::new(10 << 20);
        let first = budget.try_take(4 << 20);
        let second = budget.try_take(4 << 20);
        assert!(first.is_some() && second.is_some());
        assert!(budget.try_take(4 << 20).is_none(), "8 of 10 MiB are taken");
        drop(first);
        assert!(budget.try_take(6 << 20).is_some());
    }

    #[tokio::test]
    async fn the_holder_of_a_share_learns_that_another_task_waits() {
        let budget = Budget::new(1 << 20);
        let held = budget.take(1 << 20).await;
        let nobody = tokio::time::timeout(std::time::Duration::from_millis(20), budget.wanted()).await;
        assert!(nobody.is_err(), "nobody waits");
        let other = budget.clone();
        let waiting = tokio::spawn(async move { other.take(1).await });
        budget.wanted().await;
        drop(held);
        drop(waiting.await.expect("a share"));
        let nobody = tokio::time::timeout(std::time::Duration::from_millis(20), budget.wanted()).await;
        assert!(nobody.is_err(), "nobody waits any more");
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_gives_up_only_if_its_queue_stands_still() {
        let budget = Budget::new(1 << 20);
        let hold_for = async |secs: u64| {
            let share = budget.take_unless_stalled(1 << 20, Duration::from_secs(30), || false).await;
            tokio::time::sleep(Duration::from_secs(secs)).await;
            share.is_some()
        };
        assert_eq!(futures::future::join_all((0..5).map(|_| hold_for(17))).await, [true; 5]);
        assert_eq!(tokio::join!(hold_for(31), hold_for(0)), (true, false));
    }

    #[test]
    fn a_chunk_larger_than_the_budget_goes_alone() {
        let budget = Budget::new(4 << 20);
        let large = budget.try_take(64 << 20);
        assert!(large.is_some());
        assert!(budget.try_take(1).is_none());
        drop(large);
        assert!(budget.try_take(1).is_some());
    }
}
