//! Replaces shards that have a valid checksum and the wrong content, as bad memory leaves them.
//!
//! A reader that hashes the decoded chunk notices such a shard, and so does a verification that compares folds. Once other
//! shards have given it the chunk, it knows which one is wrong, and tells the holder. The holder decodes the chunk itself, so it
//! relies on no peer's bytes but those that match the CID.

use kepler_api::wire::ShardFold;
use kepler_chunks::coding::codec::fold;
use kepler_chunks::replicator::message::Question;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use tracing::warn;

use super::mend::{CHUNKS_IN_MEMORY, encode};
use super::{Chunks, Unavailable};

/// What a holder has reported of its shard.
#[derive(Clone, Copy, Debug)]
pub struct ReportedFold {
    /// The holder.
    pub node: NodeId,
    /// Which shard it is.
    pub shard: Shard,
    pub fold: ShardFold,
}

impl Chunks {
    /// Finds the wrong ones among a chunk's shards, and has them replaced. It reads the chunk only if the folds disagree.
    ///
    /// # Errors
    /// They disagree, and no combination of pieces gives the chunk.
    pub async fn check_folds(
        &self,
        id: ChunkId,
        reported: &[ReportedFold],
    ) -> Result<Vec<ReportedFold>, Unavailable> {
        let folds: Vec<_> = reported.iter().map(|one| (one.shard, one.fold)).collect();
        let mut wrong = Vec::new();
        if fold::agree(id, &folds) {
            return Ok(wrong);
        }
        let _share = self.shared.background.take(CHUNKS_IN_MEMORY as usize * self.shared.unknown_bytes).await;
        let holders = reported.iter().map(|one| (one.node, Some(one.shard))).collect();
        let chunk = self.gather(id, holders, Pace::Full).await?;
        for one in reported {
            let right = shard_of(&chunk, id.piece(Some(one.shard)))
                .await
                .ok_or(Unavailable { id, nowhere: false })?;
            if fold::of(&right) != Some(one.fold) {
                self.replace_at(one.node, right).await;
                wrong.push(*one);
            }
        }
        Ok(wrong)
    }

    /// Has those of the `fetched` shards replaced that differ from what the verified `chunk` encodes to.
    pub(super) async fn replace_wrong(&self, chunk: &Chunk, fetched: Vec<(NodeId, Chunk)>) {
        for (holder, piece) in fetched {
            let Some(right) = shard_of(chunk, piece.id()).await.filter(|right| *right != piece) else {
                continue;
            };
            self.replace_at(holder, right).await;
        }
    }

    async fn replace_at(&self, holder: NodeId, right: Chunk) {
        warn!(chunk = %right.id(), peer = %holder, "a shard has the wrong content: check its holder's memory");
        if holder == self.me() {
            self.store_right(right).await;
        } else {
            self.notify(holder, Question::Rebuild(right.id()));
        }
    }

    /// Makes a local shard again from the other pieces, and replaces it if it differs. If many repairs are under way, it is
    /// left to the next reader.
    pub async fn rebuild(&self, shard: ChunkId) {
        let Ok(_permit) = self.shared.repairs.try_acquire() else { return };
        let _share = self.shared.background.take(CHUNKS_IN_MEMORY as usize * self.shared.unknown_bytes).await;
        let Ok(chunk) = self.gather(shard, Vec::new(), Pace::Full).await else { return };
        // The decoding may have used the local shard, and replaced it already.
        if let Ok(stored) = self.handles.store.chunks().read(shard).await
            && let Some(right) = shard_of(&chunk, shard).await.filter(|right| *right != stored)
        {
            self.store_right(right).await;
        }
    }

    async fn store_right(&self, shard: Chunk) {
        let id = shard.id();
        match self.handles.store.chunks().put(shard, &[]).await {
            Ok(()) => self.note_quarantined(id),
            Err(error) => warn!(chunk = %id, %error, "could not replace a wrong shard"),
        }
    }
}

/// The shard of a chunk that `id` names; `None` if that is no shard.
async fn shard_of(chunk: &Chunk, id: ChunkId) -> Option<Chunk> {
    let shard = id.shard()?;
    let shards = encode(chunk.clone().into(), shard.scheme()).await?;
    Some(shards.into_iter().nth(shard.index())?.join())
}
