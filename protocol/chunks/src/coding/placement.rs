//! Whether a chunk that a client writes is stored as shards.
//!
//! The owners first add the write's reference to the shards that they already hold, and say which those are. If k+1 of them
//! hold distinct shards, the chunk is a deduplication hit. Otherwise every owner must answer and store its shard. Any other
//! course ends in [`Outcome::Copies`], and the writer places copies, which the replicator converts later. So a degraded
//! cluster never writes without redundancy.
//!
//! A fallback sends the chunk over the uplink once or twice more. So the write abandons an owner only if it has stalled, or
//! if it is many times slower than the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::link::{Direction, Link};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use kepler_types::time::Instant;
use kepler_types::view::{State, View};

use super::is_codable;
use super::stripe::{HeldPiece, Layout, Stripe};

/// How long an owner may make no progress before the write goes on without it.
const STALL: Duration = Duration::from_secs(2);

/// The same for a distant link, which pauses for seconds when it is full and loses packets, and for this node's disk, where a
/// shard waits behind other writes and reports no progress.
const LONG_STALL: Duration = Duration::from_secs(5);

/// How many times slower than the others an owner may be and still set the pace of the write.
const TOLERATED_SLOWDOWN: u32 = 10;

/// A shard is slow if it takes so many times as long as the others, and at least this much longer. Later writes leave out an
/// owner whose shards keep being slow. That costs less than a fallback in the middle, so it needs less proof.
const SLOW_SHARD: (u32, Duration) = (5, Duration::from_millis(500));

/// What to send to an owner, which may be this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transmit {
    /// Add the reference to each shard of the chunk that it holds under the scheme; then [`Placement::handle_referred`].
    Refer,
    /// Store this shard with the reference; then [`Placement::handle_ack`].
    Shard(Shard),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// These nodes hold shards with the reference, durably.
    Coded(Vec<NodeId>),
    /// The chunk has to be placed as copies.
    Copies,
}

/// The placement of one chunk on its shard owners.
///
/// [`crate::write::ChunkWrite`] runs it. For a hit no [`Transmit::Shard`] comes, so the chunk's bytes are needed
/// only with the first one. Background work reports neither links nor time.
#[derive(Clone, Debug)]
pub struct Placement {
    me: NodeId,
    scheme: Scheme,
    layout: Layout,
    durability: Durability,
    stripe: Stripe,
    /// The owners with an outstanding request.
    open: BTreeMap<NodeId, PendingRequest>,
    /// The links to the other owners, as last reported.
    links: BTreeMap<NodeId, Link>,
    is_sending: bool,
    /// The owners that have acknowledged a shard.
    stored: Vec<NodeId>,
    /// When k owners had acknowledged.
    readable_at: Option<Instant>,
    progressed: Instant,
    stragglers: Vec<NodeId>,
    /// Whether each peer that has stored a shard or timed out was in time.
    punctuality: Vec<(NodeId, bool)>,
    transmits: VecDeque<(NodeId, Transmit)>,
    outcome: Option<Outcome>,
}

/// A request that an owner has not answered.
#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    /// The time of its last progress.
    moved: Instant,
    /// The most bytes that were queued on the link meanwhile. The request shares the link with them.
    backlog: u64,
    is_suspect: bool,
}

impl Placement {
    /// Begins to place a chunk of `size` bytes from the node `me`. `None` if it is stored as copies in any case.
    pub fn new(
        now: Instant,
        me: NodeId,
        chunk: ChunkId,
        size: u64,
        durability: Durability,
        roster: &Roster,
        view: &View,
    ) -> Option<Self> {
        let is_coded = durability != Durability::Fast && is_codable(&chunk, size);
        let scheme = roster.redundancy().scheme().filter(|_| is_coded)?;
        let owners = view.ring().spread(chunk.key(), scheme.width());
        let awaited = |owner: &NodeId| {
            let is_suspect = view.member(owner).is_some_and(|member| member.state == State::Suspect);
            (*owner, PendingRequest { moved: now, backlog: 0, is_suspect })
        };
        (owners.len() >= hit_needs(scheme, durability)).then(|| Self {
            me,
            scheme,
            durability,
            stripe: Stripe::new(chunk),
            open: owners.iter().map(awaited).collect(),
            links: BTreeMap::new(),
            is_sending: false,
            stored: Vec::new(),
            readable_at: None,
            progressed: now,
            stragglers: Vec::new(),
            punctuality: Vec::new(),
            transmits: owners.iter().map(|owner| (*owner, Transmit::Refer)).collect(),
            layout: Layout { redundancy: Redundancy::Coded(scheme), owners, wanted: scheme.width() },
            outcome: None,
        })
    }

    /// The scheme that the chunk is coded with.
    pub const fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// The owners other than this node.
    pub fn peers(&self) -> Vec<NodeId> {
        self.layout.owners.iter().copied().filter(|owner| *owner != self.me).collect()
    }

    pub fn poll_transmit(&mut self) -> Option<(NodeId, Transmit)> {
        self.transmits.pop_front()
    }

    /// An owner has durably added the reference to these shards, which may be none.
    pub fn handle_referred(&mut self, now: Instant, node: NodeId, shards: &[Shard]) {
        if !self.is_sending && self.open.remove(&node).is_some() {
            let piece = |shard: &Shard| HeldPiece { shard: Some(*shard), references: 0, kept: true };
            self.stripe.answer(node, shards.iter().map(piece).collect());
            self.decide(now);
        }
    }

    /// Records that an owner has synced its shard to disk.
    pub fn handle_ack(&mut self, now: Instant, node: NodeId) {
        if self.is_sending
            && let Some(awaited) = self.open.remove(&node)
        {
            if node != self.me {
                self.punctuality.push((node, self.becomes_slow(&awaited).is_none_or(|at| now <= at)));
            }
            self.progressed = now;
            self.stored.push(node);
            if self.stored.len() == self.scheme.data() {
                self.readable_at = Some(now);
            }
            self.decide(now);
        }
    }

    /// An owner did not answer or did not take its shard.
    pub fn handle_failure(&mut self, now: Instant, node: NodeId) {
        if self.open.remove(&node).is_none() {
            return;
        }
        self.transmits.retain(|(to, _)| *to != node);
        if self.is_sending { self.end(Outcome::Copies) } else { self.decide(now) }
    }

    /// The request to `node` made progress at this instant. Fetching and encoding the chunk count as progress.
    pub fn handle_progress(&mut self, at: Instant, node: NodeId) {
        if let Some(awaited) = self.open.get_mut(&node) {
            awaited.moved = awaited.moved.max(at);
            self.progressed = self.progressed.max(at);
        }
    }

    /// Updates the link to one of [`Placement::peers`]. Report each before the first transmit and before
    /// [`Placement::handle_timeout`]. Any chunk that moves on the link is progress, because the request queues behind it.
    pub fn handle_link(&mut self, node: NodeId, link: &Link) {
        self.links.insert(node, *link);
        let half = link.half(Direction::Send);
        if let Some(awaited) = self.open.get_mut(&node) {
            awaited.backlog = awaited.backlog.max(half.queued);
        }
        if let Some(at) = half.moved {
            self.handle_progress(at, node);
        }
    }

    /// Fails the requests whose deadlines have passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        let overdue: Vec<NodeId> =
            self.deadlines().filter(|(_, due)| *due <= now).map(|(node, _)| node).collect();
        for node in overdue {
            match self.readable_at {
                _ if node == self.me => {}
                Some(_) => self.stragglers.push(node),
                None => self.punctuality.push((node, false)),
            }
            self.handle_failure(now, node);
        }
    }

    /// When to call [`Placement::handle_timeout`]; `None` once it is over.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines().map(|(_, due)| due).min()
    }

    /// The result, once the placement has ended.
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// The peers that timed out although k owners had stored their shards. Report them to [`Link::handle_late_shard`], so
    /// that the next chunks do not wait for them.
    pub fn stragglers(&self) -> &[NodeId] {
        &self.stragglers
    }

    /// For the other peers that have stored a shard or timed out, whether they were in time. Report that to
    /// [`Link::handle_shard`].
    pub fn punctuality(&self) -> &[(NodeId, bool)] {
        &self.punctuality
    }

    /// When a request last made progress.
    pub const fn progressed(&self) -> Instant {
        self.progressed
    }

    /// The deadline of each outstanding request.
    fn deadlines(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        self.open.iter().map(|(node, awaited)| {
            let stalls = awaited.moved + self.patience(*node, awaited);
            (*node, self.falls_behind(*node, awaited).map_or(stalls, |behind| behind.min(stalls)))
        })
    }

    /// How long an owner may make no progress. A suspect is still asked, because a full link delays probes too.
    fn patience(&self, node: NodeId, awaited: &PendingRequest) -> Duration {
        let is_long = node == self.me || self.links.get(&node).is_some_and(Link::is_distant);
        let patience = if is_long { LONG_STALL } else { STALL };
        if awaited.is_suspect { patience / 2 } else { patience }
    }

    /// When a peer that keeps receiving has proved too slow; `None` while there is nothing to compare it with.
    ///
    /// The measure is how long the links that are done would need for the backlog on its link. Comparing the times of single
    /// shards would not do: the queue forms on the slowest link, however little slower that is.
    fn falls_behind(&self, node: NodeId, awaited: &PendingRequest) -> Option<Instant> {
        let readable_at = self.readable_at.filter(|_| node != self.me)?;
        Some(readable_at + self.patience(node, awaited) + self.others_need(awaited)? * TOLERATED_SLOWDOWN)
    }

    /// When a peer's shard counts as slow, by the same measure.
    fn becomes_slow(&self, awaited: &PendingRequest) -> Option<Instant> {
        let (slowdown, least) = SLOW_SHARD;
        Some(self.readable_at? + least.max(self.others_need(awaited)? * slowdown))
    }

    fn others_need(&self, awaited: &PendingRequest) -> Option<Duration> {
        let needs = |other: &NodeId| self.links.get(other)?.send_time(awaited.backlog);
        self.stored.iter().filter_map(needs).max()
    }

    fn decide(&mut self, now: Instant) {
        if !self.open.is_empty() {
            return;
        }
        if self.is_sending {
            return self.end(Outcome::Coded(self.layout.owners.clone()));
        }
        let slots = self.stripe.assign(&self.layout);
        let holders: Vec<NodeId> =
            slots.iter().filter(|slot| slot.held.is_some()).map(|slot| slot.node).collect();
        if holders.len() >= hit_needs(self.scheme, self.durability) {
            return self.end(Outcome::Coded(holders));
        }
        if !self.layout.has_enough_owners() || !slots.iter().all(|slot| self.stripe.has_answered(&slot.node))
        {
            return self.end(Outcome::Copies);
        }
        debug_assert!(holders.len() < slots.len(), "the write would wait without a shard to send");
        self.is_sending = true;
        for slot in slots.iter().filter(|slot| slot.held.is_none()) {
            self.open.insert(slot.node, PendingRequest { moved: now, backlog: 0, is_suspect: false });
            self.transmits.extend(slot.piece.shard().map(|shard| (slot.node, Transmit::Shard(shard))));
        }
    }

    fn end(&mut self, outcome: Outcome) {
        debug_assert!(self.outcome.is_none(), "a placement ends twice");
        self.open.clear();
        self.transmits.clear();
        self.outcome = Some(outcome);
    }
}

/// How many holders of distinct shards must record a reference for a deduplication hit. With k+1 the chunk survives the
/// loss of any one disk.
pub(crate) fn hit_needs(scheme: Scheme, durability: Durability) -> usize {
    match durability {
        _ if Bug::ReferenceMissesHolder.is_planted() => scheme.data(),
        Durability::All => scheme.width(),
        Durability::Quorum | Durability::Fast => scheme.data() + 1,
    }
}

#[cfg(test)]
mod tests;
