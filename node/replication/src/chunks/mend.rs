//! Brings the pieces of a stripe to their owners: the work of conversion, shard repair and shard handoff.
//!
//! A piece that is here is sent as it is. Any other is made from the verified whole chunk.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use kepler_chunks::coding::codec;
use kepler_chunks::replicator::SendOutcome;
use kepler_chunks::throttle::Pace;
use kepler_net::swarm::{How, PeerError, Refusal};
use kepler_store::{ChunkReferences, Entry, ReadError, WriteError};
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Scheme;
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use tracing::{debug, error, warn};

use super::Chunks;

/// A chunk and its shards count as this many chunks in the budget. The shards take 1.5 while they are sent; the chunk
/// is held only during the milliseconds of coding.
pub(super) const CHUNKS_IN_MEMORY: u64 = 2;

#[derive(Debug)]
pub struct MendOutcome {
    /// One for each target.
    pub sent: Vec<SendOutcome>,
    /// Local pieces that could not be read. The caller has them checked and quarantined.
    pub suspects: Vec<ChunkId>,
}

/// The pieces of one chunk on this node, taken together.
struct LocalPieces {
    pieces: BTreeSet<ChunkId>,
    /// The size of the whole chunk, rounded up.
    size: u64,
    dots: Vec<Dot>,
    recovered: bool,
}

impl LocalPieces {
    fn of(pieces: &[(ChunkId, ChunkReferences)]) -> Option<Self> {
        let whole_size = |(id, kept): &(ChunkId, ChunkReferences)| {
            kept.size * id.shard().map_or(1, |shard| shard.scheme().data() as u64)
        };
        let dots: BTreeSet<Dot> = pieces.iter().flat_map(|(_, kept)| &kept.dots).copied().collect();
        Some(Self {
            pieces: pieces.iter().map(|(id, _)| *id).collect(),
            size: pieces.iter().map(whole_size).max()?,
            dots: dots.into_iter().collect(),
            recovered: pieces.iter().any(|(_, kept)| kept.recovered),
        })
    }
}

impl Chunks {
    /// Brings each of `targets` its piece of `chunk`, with the references of all pieces that are here. `holders` are the
    /// pieces that exist; a target among them gets only the references, unless its piece turns out to be corrupt.
    pub async fn mend(
        &self,
        chunk: ChunkId,
        holders: &[(NodeId, ChunkId)],
        targets: &[(NodeId, ChunkId)],
        pace: Pace,
    ) -> MendOutcome {
        let for_all = |sent| MendOutcome { sent: vec![sent; targets.len()], suspects: Vec::new() };
        let local = match self.handles.store.references().of_pieces(chunk).await {
            Ok(pieces) => LocalPieces::of(&pieces),
            Err(error) => {
                warn!(%chunk, %error, "could not read references");
                return for_all(SendOutcome::Failed);
            }
        };
        let Some(local) = local else { return for_all(SendOutcome::NotHere) };
        let adopting = targets.iter().map(async |target| match holders.contains(target) {
            true => self.add_references(target.0, target.1, &local.dots).await,
            false => None,
        });
        let adopted: Vec<Option<SendOutcome>> = join_all(adopting).await;
        let lacking = targets.iter().zip(&adopted).filter(|(_, sent)| sent.is_none());
        let wanted: BTreeSet<ChunkId> = lacking.map(|((_, piece), _)| *piece).collect();
        if wanted.is_empty() {
            return MendOutcome { sent: adopted.into_iter().flatten().collect(), suspects: Vec::new() };
        }

        let bytes = usize::try_from(CHUNKS_IN_MEMORY * local.size).unwrap_or(usize::MAX);
        let _share = self.shared.background.take(bytes).await;
        let mut suspects = Vec::new();
        let pieces = self.obtain(&wanted, &local, holders, pace, &mut suspects).await;
        let storing =
            targets.iter().zip(adopted).map(async |((to, id), sent)| match (sent, pieces.get(id)) {
                (Some(sent), _) => sent,
                (None, Some(piece)) => self.store_piece(*to, piece, &local.dots, local.recovered, pace).await,
                (None, None) => SendOutcome::Failed,
            });
        MendOutcome { sent: join_all(storing).await, suspects }
    }

    /// Whether this node has no room for a chunk of the largest size, so that another node is to take its shards.
    pub async fn is_full(&self) -> bool {
        !self.handles.store.space().has_room_for(self.shared.unknown_bytes as u64).await
    }

    /// Has `node` verify a piece that it holds, and add references to it. `None` if it needs the bytes after all.
    pub(super) async fn add_references(
        &self,
        node: NodeId,
        piece: ChunkId,
        dots: &[Dot],
    ) -> Option<SendOutcome> {
        let adopted = match node == self.handles.me {
            true => Ok(matches!(self.handles.store.chunks().adopt(piece, dots).await, Ok(true))),
            false => self.handles.swarm.adopt(node, piece, dots).await,
        };
        match adopted {
            Ok(is_held) => is_held.then_some(SendOutcome::Stored(0)),
            Err(error) => {
                debug!(chunk = %piece, peer = %node, %error, "a peer did not accept references");
                Some(SendOutcome::Failed)
            }
        }
    }

    /// Reads or encodes the `wanted` pieces, which belong to one redundancy. Unavailable ones are omitted.
    async fn obtain(
        &self,
        wanted: &BTreeSet<ChunkId>,
        local: &LocalPieces,
        holders: &[(NodeId, ChunkId)],
        pace: Pace,
        suspects: &mut Vec<ChunkId>,
    ) -> BTreeMap<ChunkId, Chunk> {
        let mut pieces = BTreeMap::new();
        for id in wanted.intersection(&local.pieces) {
            match self.handles.store.chunks().read(*id).await {
                Ok(piece) => drop(pieces.insert(*id, piece)),
                Err(ReadError::Database(error)) => warn!(chunk = %id, %error, "could not look up a piece"),
                Err(error) => {
                    warn!(chunk = %id, %error, "could not read a piece to be sent");
                    suspects.push(*id);
                }
            }
        }
        if let Some(lacking) = wanted.iter().find(|id| !pieces.contains_key(id)) {
            let is_usable =
                |(node, id): &&(NodeId, ChunkId)| *node != self.handles.me || !suspects.contains(id);
            let sources: Vec<(NodeId, ChunkId)> = holders.iter().filter(is_usable).copied().collect();
            let made = self.make(*lacking, &sources, pace).await.into_iter().map(|piece| (piece.id(), piece));
            pieces.extend(made.filter(|(id, _)| wanted.contains(id)));
        }
        pieces
    }

    /// All pieces of the redundancy that `piece` belongs to; none if that fails.
    async fn make(&self, piece: ChunkId, sources: &[(NodeId, ChunkId)], pace: Pace) -> Vec<Chunk> {
        let known = sources.iter().map(|(node, piece)| (*node, piece.shard())).collect();
        let chunk = match self.gather(piece, known, pace).await {
            Ok(chunk) => chunk,
            Err(error) => {
                debug!(chunk = %piece, %error, "could not rebuild a piece");
                return Vec::new();
            }
        };
        let Some(shard) = piece.shard() else { return vec![chunk] };
        let shards = encode(chunk.into(), shard.scheme()).await.unwrap_or_default();
        shards.into_iter().map(SlicedChunk::join).collect()
    }

    /// Stores a piece with its references on a peer or on this node.
    pub(super) async fn store_piece(
        &self,
        to: NodeId,
        piece: &Chunk,
        dots: &[Dot],
        recovered: bool,
        pace: Pace,
    ) -> SendOutcome {
        let stored = if to == self.handles.me {
            let entry = Entry { chunk: piece.clone(), dots: dots.to_vec(), recovered };
            let storing = async {
                self.handles.store.chunks().for_repair(&piece.id())?.put_all(vec![entry]).await.remove(0)?;
                anyhow::Ok(piece.bytes().len() as u64)
            };
            storing.await
        } else {
            let how = How { pace: Some(pace), recovered };
            self.push(to, piece, dots, how).await.map_err(anyhow::Error::from)
        };
        stored.map_or_else(
            |error| {
                debug!(chunk = %piece.id(), peer = %to, %error, "an owner did not accept its piece");
                if is_lack_of_room(&error) { SendOutcome::NoRoom } else { SendOutcome::Failed }
            },
            SendOutcome::Stored,
        )
    }
}

fn is_lack_of_room(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(PeerError::Refused(Refusal::DiskFull)))
        || matches!(error.downcast_ref(), Some(WriteError::Full(_)))
}

/// The test-decoded shards of a chunk, by index. A failure is logged.
pub(super) async fn encode(chunk: SlicedChunk, scheme: Scheme) -> Option<Vec<SlicedChunk>> {
    let id = chunk.id();
    match tokio::task::spawn_blocking(move || codec::encode_sliced(&chunk, scheme)).await {
        Ok(Ok(shards)) => return Some(shards),
        Ok(Err(error)) => error!(chunk = %id, %error, "new shards are corrupt: check this machine's memory"),
        Err(error) => warn!(chunk = %id, %error, "coding was interrupted"),
    }
    None
}
