//! A snapshot of what a node knows of its cluster. Reads and writes of chunks base their decisions on it.

use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::{Patience, Responsiveness};
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::ring::Ring;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::view::{State, View};

/// The cluster as one node sees it.
#[derive(Clone, Copy)]
pub struct Cluster<'a> {
    /// This node.
    pub me: NodeId,
    /// The time, by the clock of the links.
    pub now: Instant,
    /// The members, as gossip reports them.
    pub view: &'a View,
    /// `None` until this node is admitted.
    pub roster: Option<&'a Roster>,
    /// The ring over the whole roster, dead members included.
    pub roster_ring: &'a Ring,
    /// The measurements of the link to a peer.
    pub link: &'a dyn Fn(NodeId) -> Link,
}

impl Cluster<'_> {
    /// `None` if the cluster has never been coded, so that no shard exists.
    pub(crate) fn redundancy(&self) -> Option<Redundancy> {
        self.roster?.redundancy
    }

    pub(crate) fn copies(&self) -> usize {
        self.roster.map_or(1, Roster::copies)
    }

    /// The owners of a chunk's copies if every member were up.
    pub(crate) fn owners(&self, chunk: ChunkId) -> Vec<NodeId> {
        self.roster_ring.owners(chunk.key(), self.copies())
    }

    /// The only member that may take a write's copy: the roster's sole holder, unless it is leaving.
    pub fn sole_holder(&self) -> Option<NodeId> {
        let holder = self.roster?.sole_holder_among_several()?;
        let is_leaving = self.view.member(&holder).is_some_and(|member| member.state.is_departing());
        (!is_leaving).then_some(holder)
    }

    /// Whether a holder that misses a write's reference [adds it by itself](kepler_catalog::deferred) if the version is flagged.
    pub(crate) fn defers_references(&self) -> bool {
        self.roster.is_some_and(may_defer)
    }

    /// What a client's request can expect of a node. This node always takes part.
    pub fn responsiveness(&self, node: NodeId) -> Responsiveness {
        if node == self.me {
            return Responsiveness::Prompt;
        }
        Responsiveness::of(self.view.fitness(&node), &(self.link)(node), self.now)
    }

    /// See [`Roster::patience`].
    pub fn patience(&self) -> Patience {
        self.roster.map(|roster| roster.patience(self.view)).unwrap_or_default()
    }

    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        node == self.me || self.view.member(&node).is_some_and(|member| member.state.is_reachable())
    }

    pub(crate) fn is_suspect(&self, node: NodeId) -> bool {
        self.view.member(&node).is_some_and(|member| member.state == State::Suspect)
    }
}

/// Whether a roster's writes may [defer references](kepler_catalog::deferred). A cluster that was ever coded may still have
/// shards, whatever its redundancy is now.
pub(crate) fn may_defer(roster: &Roster) -> bool {
    roster.redundancy.is_some() || writes_without_second_owner(roster)
}

/// Whether names can be written while one of a chunk's two owners is absent. With more copies, one absent member leaves a
/// quorum. With fewer voters, it stops the writes.
pub(crate) fn writes_without_second_owner(roster: &Roster) -> bool {
    roster.copies() == 2 && roster.replicas() > 2
}

#[cfg(test)]
pub(crate) mod tests;
