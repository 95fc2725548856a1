//! Locates and verifies chunks, and controls scrub and repair. Healing does not depend on any of it.

mod copies;
mod shard_check;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_api as api;
use kepler_api::wire::{MAX_CHUNKS, Question};
use kepler_catalog::command::Consistency;
use kepler_chunks::coding::inspection::FoundPieces;
use kepler_replication::Handles;
use kepler_replication::chunks::{Chunks, HOLDERS_WITHIN};
use kepler_types::chunk::ChunkId;
use kepler_types::explain::{Explainer, Step};
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use tokio::sync::Semaphore;

use self::shard_check::ShardCheck;
use self::verify::Verifier;
use crate::storage::inspection::{StorageLayout, find};
use crate::storage::{Members, Names, Reader, Storage};
use crate::{Limits, OperatorError, ReadError, VerifyStream};

/// The most leaves of a file whose chunks are located: the answer is built in memory.
const MAX_LOCATED: u64 = 16_384;

/// The operator's tools for chunks.
pub struct Operations {
    handles: Handles,
    chunks: Chunks,
    names: Arc<Names>,
    reader: Arc<Reader>,
    members: Arc<Members>,
    /// A node runs one verification at a time.
    verifying: Arc<Semaphore>,
    limits: Limits,
}

impl Operations {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, chunks, names, reader, members, limits, .. } = storage.clone();
        Self { handles, chunks, names, reader, members, verifying: Arc::new(Semaphore::new(1)), limits }
    }

    pub async fn locate(&self, name: &Name, if_down: Option<NodeId>) -> Result<api::Located, ReadError> {
        let view = self.chunks.view();
        if let Some(node) = if_down
            && view.member(&node).is_none()
        {
            return Err(ReadError::NotAMember(node));
        }
        let (reference_capacity, wanted, storing) = {
            let roster_status = self.handles.roster_status.borrow();
            let roster = roster_status.roster().ok_or_else(|| ReadError::NotReady(roster_status.reason()))?;
            (
                roster.constants.reference_capacity,
                roster.replication_factor(),
                StorageLayout::of(&roster_status),
            )
        };
        let (head, _) = self.names.survivor(name, None, Consistency::Local).await?;
        let list = self.reader.chunks_of(&head, MAX_LOCATED).await?;
        let now = Explainer::new(&view, reference_capacity, None);
        let down = if_down.map(|node| Explainer::new(&view, reference_capacity, Some(node)));
        let mut chunks = Vec::with_capacity(list.len());
        for batch in list.chunks(MAX_CHUNKS) {
            let ids: Vec<ChunkId> = batch.iter().map(|(id, _)| *id).collect();
            let held = self.held_pieces(ids, storing).await?;
            for (id, size) in batch {
                let held = held.get(id).map_or(&[][..], Vec::as_slice);
                let pieces = held.iter().map(|(holder, shard)| (holder.node, *shard)).collect();
                let found = FoundPieces { chunk: *id, pieces };
                let goal = found.goal(*size, storing.redundancy, view.ring());
                let explain = |explainer: &Explainer<'_>| match goal.scheme() {
                    Some(scheme) => explainer.explain_shards(id.key(), scheme),
                    None => explainer.explain(id.key(), storing.copies),
                };
                let explained = explain(&now);
                let mut holders: Vec<api::Holder> = held.iter().map(|(holder, _)| holder.clone()).collect();
                holders.sort_by_key(|holder| (holder.node, holder.verified_at));
                holders.dedup_by_key(|holder| holder.node);
                chunks.push(api::LocatedChunk {
                    cid: *id,
                    size: *size,
                    key: format!("{:016x}", id.key()),
                    tokens_walked: explained.tokens_walked,
                    walk: explained.walk.into_iter().map(step).collect(),
                    owners: explained.owners,
                    holders,
                    coding: found.coding(goal),
                    owners_if_down: down.as_ref().map(|down| explain(down).owners),
                });
            }
        }
        Ok(api::Located {
            name: name.clone(),
            version: head.dot.to_string(),
            replication_factor: wanted,
            if_down,
            chunks,
        })
    }

    /// The copies and shards of these chunks by whole chunk, each with when its holder last verified it.
    async fn held_pieces(
        &self,
        ids: Vec<ChunkId>,
        storing: StorageLayout,
    ) -> Result<BTreeMap<ChunkId, Vec<(api::Holder, Option<Shard>)>>, ReadError> {
        let mut pieces: BTreeSet<ChunkId> = ids.iter().copied().collect();
        if storing.was_coded {
            let found =
                find(&self.chunks, &ids, HOLDERS_WITHIN).await.map_err(|e| ReadError::Store(e.into()))?;
            for FoundPieces { chunk, pieces: held } in found {
                pieces.extend(held.into_iter().map(|(_, shard)| chunk.piece(shard)));
            }
        }
        let pieces = Vec::from_iter(pieces);
        let mut held: BTreeMap<ChunkId, Vec<_>> = BTreeMap::new();
        for batch in pieces.chunks(MAX_CHUNKS) {
            for (node, copies) in self.members.copies(batch).await {
                for (piece, copy) in batch.iter().zip(copies).filter(|(_, copy)| copy.held) {
                    let holder = api::Holder { node, verified_at: copy.verified_at };
                    held.entry(piece.whole()).or_default().push((holder, piece.shard()));
                }
            }
        }
        Ok(held)
    }

    pub async fn scrub(&self, request: api::ScrubRequest) -> api::Accepted {
        self.members.command(request.all, &Question::Scrub(request.action)).await
    }

    pub async fn repair(&self, request: api::RepairRequest) -> api::Accepted {
        // The gateway has checked the range; the cast saturates.
        let cap = request.bandwidth_mbps.map(|mbps| (mbps * 1e6) as u64);
        self.members.command(request.all, &Question::Repair(request.action, cap)).await
    }

    pub fn verify(&self, all: bool) -> Result<VerifyStream, OperatorError> {
        let turn = Arc::clone(&self.verifying).try_acquire_owned().map_err(|_| OperatorError::Busy)?;
        if all && self.handles.roster_status.borrow().roster().is_none() {
            return Err(OperatorError::NotReady(self.handles.roster_status.borrow().reason()));
        }
        Ok(self.verifier().start(all, turn))
    }

    pub(crate) fn spawn_workers(&self) {
        self.handles.tasks.spawn_worker(ShardCheck::new(self.verifier()));
    }

    fn verifier(&self) -> Verifier {
        Verifier {
            most_remembered: self.limits.chunks_remembered,
            handles: self.handles.clone(),
            chunks: self.chunks.clone(),
            names: self.names.clone(),
            reader: self.reader.clone(),
            members: self.members.clone(),
        }
    }
}

fn step(step: Step) -> api::WalkStep {
    api::WalkStep {
        token: format!("{:016x}", step.token),
        node: step.node,
        zone: step.zone,
        owner: step.why.is_owner(),
        why: step.why.to_string(),
    }
}
