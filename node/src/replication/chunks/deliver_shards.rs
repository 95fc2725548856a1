//! Pays an owed copy with shards. In a coded cluster the copy would only be converted and released again.
//!
//! It runs the writers' [`Placement`], but as background traffic: throttled, and without a client's deadlines.

use std::collections::BTreeSet;

use futures::future::join_all;
use kepler_protocol::api::Durability;
use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_protocol::coding::MIN_CODED_BYTES;
use kepler_protocol::coding::placement::{Outcome, Placement, Transmit};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::replicator::Sent;
use kepler_protocol::shard::Shard;
use kepler_protocol::throttle::Pace;
use kepler_protocol::version::Dot;

use super::Chunks;
use super::mend::encode;

impl Chunks {
    /// Whether the chunk is stored as shards that have all these references now. With the `chunk` in hand, missing shards
    /// are made and sent.
    pub(super) async fn deliver_shards(&self, id: ChunkId, dots: &[Dot], chunk: Option<&Chunk>) -> bool {
        for dot in dots {
            if !self.place_owed(id, *dot, chunk).await {
                return false;
            }
        }
        !dots.is_empty()
    }

    async fn place_owed(&self, id: ChunkId, dot: Dot, chunk: Option<&Chunk>) -> bool {
        let (now, roster) =
            (self.handles.swarm.links().now(), self.handles.roster_status.borrow().roster().cloned());
        // Without the chunk only existing shards can count, and those prove that it is large enough.
        let size = chunk.map_or(MIN_CODED_BYTES, |chunk| chunk.bytes().len() as u64);
        let placement = roster.and_then(|roster| {
            Placement::new(now, self.me(), id, size, Durability::Quorum, &roster, &self.view())
        });
        let Some(mut placement) = placement else { return false };
        let scheme = placement.scheme();
        self.refer_placements(std::slice::from_mut(&mut placement), dot, &BTreeSet::new()).await;

        let mut lacking: Vec<(NodeId, Shard)> = Vec::new();
        while let Some((node, Transmit::Shard(shard))) = placement.poll_transmit() {
            lacking.push((node, shard));
        }
        if let Some(chunk) = chunk.filter(|_| !lacking.is_empty()) {
            let Some(shards) = encode(chunk.clone(), scheme).await else { return false };
            let dots = [dot];
            let storing = lacking.iter().map(|(node, shard)| {
                self.store_piece(*node, &shards[shard.index()], &dots, false, Pace::Full)
            });
            let sent = join_all(storing).await;
            for ((node, _), sent) in lacking.iter().zip(sent) {
                match sent {
                    Sent::Stored(_) => placement.handle_ack(now, *node),
                    Sent::NotHere | Sent::Failed => placement.handle_failure(now, *node),
                }
            }
        }
        let Some(Outcome::Coded(holders)) = placement.outcome() else { return false };
        self.note_coded(id, scheme, holders);
        true
    }
}
