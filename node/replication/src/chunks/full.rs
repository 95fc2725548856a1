//! Holds queued copies back from a full node, as [`kepler_chunks::full_nodes`] directs.

use std::collections::BTreeSet;

use kepler_chunks::coding::is_codable;
use kepler_chunks::room::ClusterRoom;
use kepler_net::swarm::MAX_PACK_BYTES;
use kepler_store::DueRow;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;

use super::Chunks;

impl Chunks {
    /// Whether `node` has refused a copy for lack of room, and has taken none like it since.
    pub(crate) fn is_known_full(&self, node: &NodeId) -> bool {
        self.shared.full_nodes.lock().contains(self.handles.store.now(), node)
    }

    /// Whether a full `node` may be offered a chunk again.
    pub(crate) fn is_probe_due(&self, node: &NodeId) -> bool {
        self.shared.full_nodes.lock().is_probe_due(self.handles.store.now(), node)
    }

    /// Notes how much room a member has reported.
    pub fn note_room(&self, node: NodeId, room: Option<u64>) {
        self.shared.full_nodes.lock().handle_room(node, room);
    }

    /// The room that the reachable members have reported last.
    pub fn reported_room(&self) -> ClusterRoom {
        let view = self.view();
        let mut rooms = self.shared.full_nodes.lock().rooms().clone();
        rooms.retain(|node, _| view.member(node).is_some_and(|member| member.state.is_reachable()));
        ClusterRoom::of_free_bytes(rooms)
    }

    /// Whether a pack is worth sending. A node can refuse it only after all its bytes have arrived.
    pub(super) fn has_room_for_pack(&self, node: &NodeId) -> bool {
        self.shared.full_nodes.lock().has_room_for(self.handles.store.now(), node, MAX_PACK_BYTES)
    }

    /// Notes that a member is alive again.
    pub(crate) fn note_returned(&self, node: &NodeId) {
        self.shared.full_nodes.lock().handle_returned(node);
    }

    /// Notes that `node` had no room for a piece. Shards have a reserve of their own, and say nothing about copies.
    pub(super) fn note_refused(&self, node: NodeId, piece: &Chunk) {
        if piece.id().shard().is_none() {
            let now = self.handles.store.now();
            self.shared.full_nodes.lock().handle_refused(now, node, piece.bytes().len() as u64);
        }
    }

    /// Notes that `node` has stored a piece that it lacked.
    pub(super) fn note_stored(&self, node: NodeId, piece: &Chunk) {
        if piece.id().shard().is_none() {
            self.shared.full_nodes.lock().handle_stored(&node, piece.bytes().len() as u64);
        }
    }

    /// The chunks of queued `rows` that are not delivered to `to` now.
    pub(crate) async fn withheld_deliveries(&self, to: NodeId, rows: &[DueRow]) -> BTreeSet<ChunkId> {
        if !self.is_known_full(&to) {
            return BTreeSet::new();
        }
        // The node is asked about a row ever more rarely, so that an old backlog causes no traffic.
        let mut to_ask = Vec::new();
        let mut lacking = Vec::new();
        for row in rows {
            if row.attempts == 0 || row.attempts.is_power_of_two() {
                to_ask.push(row.chunk);
            } else {
                lacking.push(row.chunk);
            }
        }
        lacking.extend(self.lacking_at(to, to_ask).await);
        let mut copies = self.with_sizes(lacking).await;
        if self.scheme().is_some() {
            // The first delivery of these makes shards, for other nodes too.
            let is_new = |id: &ChunkId| rows.iter().any(|row| row.chunk == *id && row.attempts == 0);
            copies.retain(|(id, size)| !(is_codable(id, *size) && is_new(id)));
        }
        self.withheld(to, copies)
    }

    fn withheld(&self, to: NodeId, mut copies: Vec<(ChunkId, u64)>) -> BTreeSet<ChunkId> {
        // The smallest is the cheapest probe, and the first to fit.
        copies.sort_by_key(|(_, size)| *size);
        let now = self.handles.store.now();
        let mut full_nodes = self.shared.full_nodes.lock();
        copies.retain(|(_, size)| !full_nodes.admit(now, &to, *size));
        copies.into_iter().map(|(id, _)| id).collect()
    }

    /// The chunks that `node` is not known to hold. The others need only references, which a full node still takes.
    async fn lacking_at(&self, node: NodeId, mut ids: Vec<ChunkId>) -> Vec<ChunkId> {
        let held = if node == self.me() {
            let held = self.handles.store.chunks().held(ids.clone()).await;
            held.unwrap_or_default().iter().map(Option::is_some).collect()
        } else {
            self.handles.swarm.held(node, ids.clone()).await.unwrap_or_default()
        };
        let mut held = held.into_iter();
        ids.retain(|_| held.next() != Some(true));
        ids
    }

    /// Each chunk with its size. One that is not found here counts as large.
    async fn with_sizes(&self, ids: Vec<ChunkId>) -> Vec<(ChunkId, u64)> {
        let mut held = self.handles.store.chunks().held(ids.clone()).await.unwrap_or_default().into_iter();
        let unknown = self.shared.unknown_bytes as u64;
        ids.into_iter().map(|id| (id, held.next().flatten().map_or(unknown, |held| held.size))).collect()
    }
}
