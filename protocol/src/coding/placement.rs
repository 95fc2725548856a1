//! Whether a chunk that a client writes is stored as shards.
//!
//! The owners first add the write's reference to the shards that they already hold, and say which those are. If k+1 of them
//! hold distinct shards, the chunk is a deduplication hit. Otherwise every owner must answer and store its shard. Any other
//! course ends in [`Outcome::Copies`], and the writer places copies, which the replicator converts later. So a degraded
//! cluster never writes without redundancy.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::is_codable;
use super::stripe::{Layout, Piece, Stripe};
use crate::api::Durability;
use crate::chunk::ChunkId;
use crate::node_id::NodeId;
use crate::planted::Bug;
use crate::roster::Roster;
use crate::shard::{Scheme, Shard};
use crate::time::Instant;
use crate::view::View;

/// How long an owner may make no progress before the write goes on without it.
const STALL: Duration = Duration::from_secs(2);

/// What to send to an owner, which may be this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transmit {
    /// Add the reference to each shard of the chunk that it holds under the scheme; then [`Placement::handle_referred`].
    Refer,
    /// Store this shard with the reference; then [`Placement::handle_ack`].
    Shard(Shard),
}

/// How a placement ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// These nodes hold shards with the reference, durably.
    Coded(Vec<NodeId>),
    /// The chunk has to be placed as copies.
    Copies,
}

/// The way of one chunk to its shard owners.
///
/// It is driven like [`crate::quorum::Placement`]. For a hit no [`Transmit::Shard`] comes, so the chunk's bytes are needed
/// only with the first one.
#[derive(Clone, Debug)]
pub struct Placement {
    scheme: Scheme,
    layout: Layout,
    durability: Durability,
    stripe: Stripe,
    /// The owners that are waited for, each with the time of its last progress.
    open: BTreeMap<NodeId, Instant>,
    is_sending: bool,
    transmits: VecDeque<(NodeId, Transmit)>,
    outcome: Option<Outcome>,
}

impl Placement {
    /// Begins to place a chunk of `size` bytes. `None` if it is stored as copies in any case.
    pub fn new(
        now: Instant,
        chunk: ChunkId,
        size: u64,
        durability: Durability,
        roster: &Roster,
        view: &View,
    ) -> Option<Self> {
        let redundancy = roster.redundancy();
        let scheme =
            redundancy.scheme().filter(|_| durability != Durability::Fast && is_codable(&chunk, size))?;
        let owners = view.ring().spread(chunk.key(), scheme.width());
        (owners.len() > scheme.data()).then(|| Self {
            scheme,
            durability,
            stripe: Stripe::new(chunk),
            open: owners.iter().map(|owner| (*owner, now)).collect(),
            is_sending: false,
            transmits: owners.iter().map(|owner| (*owner, Transmit::Refer)).collect(),
            layout: Layout { redundancy, owners, wanted: scheme.width() },
            outcome: None,
        })
    }

    /// The scheme that the chunk is coded with.
    pub const fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<(NodeId, Transmit)> {
        self.transmits.pop_front()
    }

    /// An owner has durably added the reference to these shards, which may be none.
    pub fn handle_referred(&mut self, now: Instant, node: NodeId, shards: &[Shard]) {
        if !self.is_sending && self.open.remove(&node).is_some() {
            let piece = |shard: &Shard| Piece { shard: Some(*shard), references: 0, kept: true };
            self.stripe.answer(node, shards.iter().map(piece).collect());
            self.decide(now);
        }
    }

    /// An owner has its shard, synced to its disk.
    pub fn handle_ack(&mut self, now: Instant, node: NodeId) {
        if self.is_sending && self.open.remove(&node).is_some() {
            self.decide(now);
        }
    }

    /// An owner did not answer or did not take its shard, or is too slow to be asked.
    pub fn handle_failure(&mut self, now: Instant, node: NodeId) {
        if self.open.remove(&node).is_none() {
            return;
        }
        if self.is_sending { self.end(Outcome::Copies) } else { self.decide(now) }
    }

    /// Work for `node` made progress at the instant `at`: on this chunk, or on those that it is queued behind.
    pub fn handle_progress(&mut self, at: Instant, node: NodeId) {
        if let Some(moved) = self.open.get_mut(&node) {
            *moved = at.max(*moved);
        }
    }

    /// Time has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        let stalled = self.open.iter().filter(|(_, moved)| **moved + STALL <= now);
        for node in stalled.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.handle_failure(now, node);
        }
    }

    /// When to call [`Placement::handle_timeout`]; `None` once it is over.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.open.values().min().map(|moved| *moved + STALL)
    }

    /// How it ended, once it has.
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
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
        if !self.layout.is_full() || !slots.iter().all(|slot| self.stripe.has_answered(&slot.node)) {
            return self.end(Outcome::Copies);
        }
        self.is_sending = true;
        for slot in slots.iter().filter(|slot| slot.held.is_none()) {
            self.open.insert(slot.node, now);
            self.transmits.extend(slot.piece.shard().map(|shard| (slot.node, Transmit::Shard(shard))));
        }
    }

    fn end(&mut self, outcome: Outcome) {
        self.open.clear();
        self.transmits.clear();
        self.outcome = Some(outcome);
    }
}

/// How many holders of distinct shards must record a reference for a deduplication hit. With k+1 the chunk survives the
/// loss of any one disk.
pub fn hit_needs(scheme: Scheme, durability: Durability) -> usize {
    match durability {
        _ if Bug::ReferenceMissesHolder.is_planted() => scheme.data(),
        Durability::All => scheme.width(),
        Durability::Quorum | Durability::Fast => scheme.data() + 1,
    }
}

#[cfg(test)]
mod tests;
