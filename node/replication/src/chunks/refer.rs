//! Adds references to stored chunks, a thousand at a time. [`Attempt`] decides which nodes to ask and what is enough.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use kepler_api::Durability;
use kepler_chunks::coding::inspection::FoundPieces;
use kepler_chunks::coding::is_codable;
use kepler_chunks::reference::{Attempt, ReferencedPieces, left_out};
use kepler_chunks::replicator::SendOutcome;
use kepler_net::swarm::MAX_REFERENCES;
use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::Dot;

use super::{Chunks, HOLDERS_WITHIN, PlacedChunk};
use crate::Handles;

/// A write with at most this many chunks on a node shares its request with other writes.
const FEW_CHUNKS: usize = MAX_REFERENCES / 4;

/// The bytes that holders hash at a time, over all writes. A folder job has hundreds in flight.
pub(super) const HASHING_BYTES: usize = 16 << 20;

/// The pieces that one node hashes at a time for one write.
const HASHED_AT_ONCE: usize = 4;

impl Chunks {
    /// Adds a reference to each of these chunks, which come with their sizes. Returns where each is then; `None` if too few
    /// owners have answered that they hold it: place it. See also [`PlacedChunk::counts_on_absent_holder`].
    pub async fn refer(
        &self,
        leaves: &[(ChunkId, usize)],
        dot: Dot,
        durability: Durability,
    ) -> Vec<Option<PlacedChunk>> {
        let mut placed = vec![None; leaves.len()];
        let mut failed = BTreeSet::new();
        for left_out in self.with_cluster(|cluster| left_out(cluster, durability)) {
            let mut silent = &failed | &left_out;
            self.refer_open(leaves, &mut placed, dot, durability, &mut silent).await;
            if placed.iter().all(Option::is_some) {
                break;
            }
            failed = &silent - &left_out;
        }
        placed
    }

    /// One pass for the chunks that are not `placed` yet, without the `silent` nodes.
    async fn refer_open(
        &self,
        leaves: &[(ChunkId, usize)],
        placed: &mut [Option<PlacedChunk>],
        dot: Dot,
        durability: Durability,
        silent: &mut BTreeSet<NodeId>,
    ) {
        self.try_all_forms(leaves, placed, dot, durability, silent).await;
        let open = leaves.iter().zip(&*placed).filter(|(_, placed)| placed.is_none());
        let open: Vec<(ChunkId, usize)> = open.map(|(leaf, _)| *leaf).collect();
        if open.is_empty() || durability == Durability::Fast {
            return;
        }
        // A piece that was not verified lately takes no reference. Hashing it where it is costs less than sending it.
        let mut holders = self.targets_of_all_forms(&open, durability);
        holders.retain(|node| !silent.contains(node));
        if join_all(holders.into_iter().map(|node| self.hash_at(node, &open))).await.contains(&true) {
            Box::pin(self.try_all_forms(leaves, placed, dot, durability, silent)).await;
            let now = self.handles.store.now();
            placed.iter_mut().flatten().for_each(|placed| placed.progressed = Some(now));
        }
    }

    fn targets_of_all_forms(&self, leaves: &[(ChunkId, usize)], durability: Durability) -> BTreeSet<NodeId> {
        self.with_cluster(|cluster| {
            let mut targets = BTreeSet::new();
            for attempt in Attempt::all(cluster, durability) {
                targets.extend(leaves.iter().flat_map(|(id, _)| attempt.targets(cluster, *id, durability)));
            }
            targets
        })
    }

    /// Makes each [`Attempt`] for the chunks that are not `placed` yet.
    async fn try_all_forms(
        &self,
        leaves: &[(ChunkId, usize)],
        placed: &mut [Option<PlacedChunk>],
        dot: Dot,
        durability: Durability,
        silent: &mut BTreeSet<NodeId>,
    ) {
        for attempt in self.with_cluster(|cluster| Attempt::all(cluster, durability)) {
            let may_have =
                |(id, size): (ChunkId, usize)| attempt.scheme().is_none() || is_codable(&id, size as u64);
            let open: Vec<usize> =
                (0..leaves.len()).filter(|at| placed[*at].is_none() && may_have(leaves[*at])).collect();
            let ids: Vec<ChunkId> = open.iter().map(|at| leaves[*at].0).collect();
            let referred = self.attempt(attempt, &ids, dot, durability, silent).await;
            for (at, referred) in open.into_iter().zip(referred) {
                let judged =
                    self.with_cluster(|cluster| attempt.judge(cluster, leaves[at].0, durability, &referred));
                placed[at] = judged.map(|placed| self.note_placed(placed));
            }
        }
    }

    /// Has a node hash its pieces of these chunks, and returns whether any was intact. It stops at the node's first failure.
    async fn hash_at(&self, node: NodeId, leaves: &[(ChunkId, usize)]) -> bool {
        let ids: Vec<ChunkId> = leaves.iter().map(|(id, _)| *id).collect();
        let mut pieces = Vec::new();
        for ((id, size), held) in leaves.iter().zip(self.list_at(node, &ids).await.unwrap_or_default()) {
            pieces.extend(held.into_iter().map(|shard| (id.piece(shard), *size)));
        }
        let hash = |(piece, size): (ChunkId, usize)| async move {
            let _share = self.shared.hashing.take(size.max(SMALL_BYTES)).await;
            self.add_references(node, piece, &[]).await
        };
        let mut outcomes = stream::iter(pieces).map(hash).buffer_unordered(HASHED_AT_ONCE);
        let mut is_any_intact = false;
        while let Some(outcome) = outcomes.next().await
            && outcome != Some(SendOutcome::Failed)
        {
            is_any_intact |= outcome.is_some();
        }
        is_any_intact
    }

    /// Adds a reference to the shards of an owed chunk. Returns whether they make the copy needless.
    pub(super) async fn refer_owed(&self, id: ChunkId, scheme: Scheme, dot: Dot) -> bool {
        let attempt = Attempt::Stripe(scheme);
        let durability = Durability::Quorum;
        let mut silent = BTreeSet::new();
        let referred = self.attempt(attempt, &[id], dot, durability, &mut silent).await.concat();
        if let Some(placed) = self.with_cluster(|cluster| attempt.judge(cluster, id, durability, &referred)) {
            self.note_placed(placed);
            return true;
        }
        if referred.len() < scheme.width() || referred.iter().all(|(_, held)| held.is_empty()) {
            return false;
        }
        // A stand-in may hold the rest. Its full owner would refuse the shard at every retry, after the chunk was encoded.
        let Ok(found) = self.pieces(&[id], HOLDERS_WITHIN).await else { return false };
        let found = FoundPieces { chunk: id, pieces: found.concat() };
        let referring = found.holders().into_iter().map(async |node| {
            let pieces = self.refer_at(node, vec![id], Some(scheme), dot).await.unwrap_or_default();
            pieces.concat().into_iter().map(|piece| (node, piece)).collect::<Vec<_>>()
        });
        found.has_stripe(scheme)
            && FoundPieces { chunk: id, pieces: join_all(referring).await.concat() }.has_stripe(scheme)
    }

    /// Asks the targets of all `ids`, with one request to each node. Nodes that were `silent` are not waited for again.
    async fn attempt(
        &self,
        attempt: Attempt,
        ids: &[ChunkId],
        dot: Dot,
        durability: Durability,
        silent: &mut BTreeSet<NodeId>,
    ) -> Vec<Vec<ReferencedPieces>> {
        let mut asked: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (at, id) in ids.iter().enumerate() {
            for node in self.with_cluster(|cluster| attempt.targets(cluster, *id, durability)) {
                asked.entry(node).or_default().push(at);
            }
        }
        let asking = asked.into_iter().map(async |(node, places)| {
            if silent.contains(&node) {
                return (node, places, None);
            }
            let links = self.handles.swarm.links();
            let asked = links.now();
            let pieces =
                self.refer_at(node, places.iter().map(|at| ids[*at]).collect(), attempt.scheme(), dot).await;
            let has_timed_out = pieces.is_none() && links.now().since(asked) > self.shared.ack_grace;
            if has_timed_out && node != self.me() {
                links.to(node).record(|link, now| link.handle_copy(now, false));
            }
            (node, places, pieces)
        });
        let answers = join_all(asking).await;
        let mut referred = vec![Vec::new(); ids.len()];
        for (node, places, pieces) in answers {
            let Some(pieces) = pieces else {
                silent.insert(node);
                continue;
            };
            places.into_iter().zip(pieces).for_each(|(at, pieces)| referred[at].push((node, pieces)));
        }
        referred
    }

    /// Adds a reference to the shards of `scheme`, or else to the copies, on one node, which may be this one. Returns the
    /// pieces of each chunk that took it; `None` if the request failed.
    pub(super) async fn refer_at(
        &self,
        node: NodeId,
        ids: Vec<ChunkId>,
        scheme: Option<Scheme>,
        dot: Dot,
    ) -> Option<Vec<Vec<Option<Shard>>>> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let shards =
            |all: Vec<Vec<Shard>>| all.into_iter().map(|of| of.into_iter().map(Some).collect()).collect();
        let copies = |all: Vec<bool>| super::locate::copies(all.into_iter());
        // Boxing keeps the future of the usual case small.
        match (scheme, node == *me) {
            (None, _) if ids.len() <= FEW_CHUNKS => self.refer_in_page(node, ids, dot).await.map(copies),
            (None, true) => store.chunks().refer_known(ids, dot).await.ok().map(copies),
            (None, false) => Box::pin(swarm.refer(node, ids, dot)).await.ok().map(copies),
            (Some(scheme), true) => store.chunks().refer_shards(ids, scheme, dot).await.ok().map(shards),
            (Some(scheme), false) => {
                Box::pin(swarm.refer_shards(node, ids, scheme, dot)).await.ok().map(shards)
            }
        }
    }
}
