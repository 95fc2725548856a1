//! Background transfers: queued copies, repair and handoff. They are throttled and have their own slots, so that no client
//! waits for them.

use kepler_base::telemetry::{Direction, Purpose};
use kepler_chunks::coding::{MIN_CODED_BYTES, is_codable};
use kepler_chunks::replicator::{ActionOutcome, SendOutcome};
use kepler_chunks::retrieval;
use kepler_chunks::retrieval::Holder;
use kepler_chunks::throttle::Pace;
use kepler_net::swarm::{How, MAX_DOTS, MAX_PACK_BYTES, MAX_PACKED, PeerError, Refusal};
use kepler_store::{DueRow, Entry, ReadError, WriteError};
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use tracing::{debug, warn};

use super::mend::CHUNKS_IN_MEMORY;
use super::{Chunks, HOLDERS_WITHIN};
use crate::Handles;

/// A chunk with more references than this is not sent in a pack.
const FEW_DOTS: usize = MAX_DOTS / MAX_PACKED;

impl Chunks {
    /// Sends the small local chunks of queued rows in packs. Returns the delivered rows, and the remaining ones.
    pub async fn deliver_small(&self, target: NodeId, owed: Vec<DueRow>) -> (Vec<DueRow>, Vec<DueRow>) {
        let ids: Vec<ChunkId> = owed.iter().map(|row| row.chunk).collect();
        let as_owed = |at: usize, entry| Entry { dots: owed[at].dots.clone(), recovered: false, ..entry };
        let sent = self.send_small(&ids, target, Pace::Full, as_owed).await;
        let mut taken = Vec::new();
        let mut rest = Vec::new();
        for (row, sent) in owed.into_iter().zip(sent) {
            if matches!(sent, Some(SendOutcome::Stored(_))) { taken.push(row) } else { rest.push(row) }
        }
        (taken, rest)
    }

    /// Delivers a queued copy to `target`, which may be this node, fetching it if necessary. A chunk that is to be coded goes
    /// to the owners of its shards instead, if they all accept it.
    ///
    /// # Errors
    /// No copy is available, or the target refuses it.
    pub async fn deliver(&self, target: NodeId, id: ChunkId, dots: &[Dot]) -> anyhow::Result<()> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let held = store.chunks().held(vec![id]).await?;
        let size = held.first().copied().flatten().map(|held| held.size);
        let is_coded = self.scheme().is_some() && is_codable(&id, size.unwrap_or(MIN_CODED_BYTES));
        // The first delivery of a chunk makes the shards, and those for its other targets find them.
        let _only_coder = if is_coded { Some(self.sending(*me, id).lock_owned().await) } else { None };
        if is_coded && self.deliver_shards(id, dots, None).await {
            return Ok(());
        }
        let _only_copy = if target == *me { None } else { Some(self.sending(target, id).lock_owned().await) };
        let is_adopted = match target == *me {
            true => matches!(store.chunks().adopt(id, dots).await, Ok(true)),
            false => swarm.adopt(target, id, dots).await?,
        };
        if is_adopted {
            return Ok(());
        }
        let local = (target == *me).then(|| store.chunks().for_repair(&id)).transpose()?;
        let bytes =
            size.unwrap_or(self.shared.unknown_bytes as u64) * if is_coded { CHUNKS_IN_MEMORY } else { 1 };
        let _share = self.shared.background.take(usize::try_from(bytes).unwrap_or(usize::MAX)).await;
        let chunk = match store.chunks().read(id).await {
            Ok(chunk) => chunk,
            Err(_) => self.gather(id, Vec::new(), Pace::Full).await?,
        };
        if is_coded && self.deliver_shards(id, dots, Some(&chunk)).await {
            return Ok(());
        }
        if let Some(local) = local {
            let stored = local.put(chunk.clone(), dots).await;
            match &stored {
                Ok(()) => self.note_stored(target, &chunk),
                Err(WriteError::Full(_)) => self.note_refused(target, &chunk),
                Err(_) => {}
            }
            return Ok(stored?);
        }
        self.push(target, &chunk, dots, How { pace: Some(Pace::Full), recovered: false }).await?;
        Ok(())
    }

    /// Sends local chunks to `to`, with their references that have not ended. Small ones go in packs if the peer accepts those.
    /// The results are in the order of `ids`.
    pub async fn send(&self, ids: Vec<ChunkId>, to: NodeId, pace: Pace) -> Vec<SendOutcome> {
        let sent = self.send_small(&ids, to, pace, |_, entry| entry).await;
        let mut all = Vec::with_capacity(ids.len());
        for (id, sent) in ids.into_iter().zip(sent) {
            all.push(match sent {
                Some(sent) => sent,
                // The chunks of one call need room under the same limit.
                None if all.contains(&SendOutcome::NoRoom) => SendOutcome::NoRoom,
                None => self.send_one(id, to, pace).await,
            });
        }
        all
    }

    /// Sends the small local chunks in packs, and returns each result. `address` sets a chunk's
    /// references. Only one pack is in memory at a time.
    async fn send_small(
        &self,
        ids: &[ChunkId],
        to: NodeId,
        pace: Pace,
        address: impl Fn(usize, Entry) -> Entry + Send,
    ) -> Vec<Option<SendOutcome>> {
        if ids.len() < 2 || to == self.handles.me {
            return vec![None; ids.len()];
        }
        let mut sent = Vec::with_capacity(ids.len());
        while sent.len() < ids.len() && self.has_room_for_pack(&to) {
            let first = sent.len();
            let next = ids[first..].iter().take(MAX_PACKED).copied().collect();
            let _share = self.shared.background.take(MAX_PACK_BYTES as usize).await;
            let read = self.handles.store.chunks().read_small(next, MAX_PACK_BYTES).await;
            sent.resize(first + read.len(), None);
            let mut places = Vec::new();
            let mut pack = Vec::new();
            for (at, read) in (first..).zip(read) {
                let entry = read.map(|entry| address(at, entry));
                if let Some(entry) = entry.filter(|entry| entry.dots.len() <= FEW_DOTS) {
                    places.push(at);
                    pack.push(entry);
                }
            }
            if !pack.is_empty() {
                let each = self.push_pack(to, &pack, pace).await;
                places.into_iter().zip(each).for_each(|(at, one)| sent[at] = Some(one));
            }
        }
        sent.resize(ids.len(), None);
        sent
    }

    async fn push_pack(&self, to: NodeId, pack: &[Entry], pace: Pace) -> Vec<SendOutcome> {
        let started = self.handles.store.now();
        let result = self.handles.swarm.push_pack(to, pack, pace).await;
        let moved = result.as_ref().ok().map(|each| each.iter().flatten().sum());
        self.count(Direction::Out, Purpose::Background, moved, started);
        // The answer to a pack names no cause. If it was not lack of room, the first probe ends the wait.
        for (entry, stored) in pack.iter().zip(result.iter().flatten()) {
            if stored.is_none() {
                self.note_refused(to, &entry.chunk);
            }
        }
        let each = result.unwrap_or_else(|error| {
            debug!(chunks = pack.len(), peer = %to, %error, "a peer did not accept chunks");
            vec![None; pack.len()]
        });
        each.into_iter().map(|bytes| bytes.map_or(SendOutcome::Failed, SendOutcome::Stored)).collect()
    }

    async fn send_one(&self, id: ChunkId, to: NodeId, pace: Pace) -> SendOutcome {
        let Handles { store, swarm, .. } = &self.handles;
        let _only_copy = self.sending(to, id).lock_owned().await;
        let kept = match store.references().kept(vec![id]).await.map(|mut kept| kept.pop().flatten()) {
            Ok(Some(kept)) => kept,
            Ok(None) => return SendOutcome::NotHere,
            Err(error) => {
                warn!(chunk = %id, %error, "could not read references");
                return SendOutcome::Failed;
            }
        };
        // If the peer lacks only references, the chunk need not be read.
        if !kept.recovered {
            match swarm.adopt(to, id, &kept.dots).await {
                Ok(true) => return SendOutcome::Stored(0),
                Ok(false) => {}
                Err(error) => {
                    debug!(chunk = %id, peer = %to, %error, "could not offer a chunk");
                    return SendOutcome::Failed;
                }
            }
        }
        let _share = self.shared.background.take(usize::try_from(kept.size).unwrap_or(usize::MAX)).await;
        let chunk = match store.chunks().read(id).await {
            Ok(chunk) => chunk,
            Err(ReadError::Missing(_)) => return SendOutcome::NotHere,
            Err(error) => {
                warn!(chunk = %id, %error, "could not read a chunk to be sent");
                // A disk error may mean that the chunk is lost. A database error does not.
                return if matches!(error, ReadError::Database(_)) {
                    SendOutcome::Failed
                } else {
                    SendOutcome::NotHere
                };
            }
        };
        let how = How { pace: Some(pace), recovered: kept.recovered };
        match self.push(to, &chunk, &kept.dots, how).await {
            Ok(bytes) => SendOutcome::Stored(bytes),
            Err(PeerError::Refused(Refusal::DiskFull)) => SendOutcome::NoRoom,
            Err(error) => {
                debug!(chunk = %id, peer = %to, %error, "a peer did not accept a chunk");
                SendOutcome::Failed
            }
        }
    }

    /// Fetches a missing chunk from one of `from`, or else from any holder, and stores it under its local references.
    pub async fn restore(&self, id: ChunkId, from: &[NodeId]) -> ActionOutcome {
        let store = &self.handles.store;
        let local = match store.chunks().for_repair(&id) {
            Ok(local) if !(store.disks().has_outage() && self.is_full().await) => local,
            // Do not fetch chunks that cannot be stored. Health must still learn which are lost.
            _ => {
                return without_room(id, self.pieces(&[id], HOLDERS_WITHIN).await);
            }
        };
        let _share = self.shared.background.take(self.shared.unknown_bytes).await;
        // An upload may have stored it since, and no other node need have a copy.
        if let Ok(true) = self.handles.store.chunks().adopt(id, &[]).await {
            return ActionOutcome::Fetched(Some(0));
        }
        let known = from.iter().filter(|node| **node != self.me()).map(|node| (*node, None)).collect();
        let chunk = match self.gather(id, known, Pace::Full).await {
            Ok(chunk) => chunk,
            Err(error) => {
                debug!(chunk = %id, %error, "a lost chunk was not found");
                return ActionOutcome::Fetched(None);
            }
        };
        let bytes = chunk.bytes().len() as u64;
        let stored = local.put(chunk, &[]).await;
        match stored.inspect_err(|error| warn!(chunk = %id, %error, "could not store a refetched chunk")) {
            Ok(()) => ActionOutcome::Fetched(Some(bytes)),
            Err(WriteError::Full(_)) => ActionOutcome::NoRoom,
            Err(_) => ActionOutcome::Fetched(None),
        }
    }

    /// Pushes a chunk, updates the metrics, and returns the bytes sent.
    pub(super) async fn push(
        &self,
        to: NodeId,
        chunk: &Chunk,
        dots: &[Dot],
        how: How,
    ) -> Result<u64, PeerError> {
        let started = self.handles.store.now();
        let sent = self.handles.swarm.push_as(to, &chunk.clone().into(), dots, how).await;
        match &sent {
            Ok(true) => self.note_stored(to, chunk),
            Err(PeerError::Refused(Refusal::DiskFull)) => self.note_refused(to, chunk),
            Ok(false) | Err(_) => {}
        }
        let moved = sent.map(|sent| if sent { chunk.bytes().len() as u64 } else { 0 });
        self.count(Direction::Out, Purpose::Background, moved.as_ref().ok().copied(), started);
        moved
    }
}

/// The answer for a chunk that cannot be stored here, given its holders. A failed query does not prove that it is lost.
fn without_room(id: ChunkId, holders: Result<Vec<Vec<Holder>>, ReadError>) -> ActionOutcome {
    match holders {
        Ok(holders) if retrieval::is_readable(&holders.concat()) => ActionOutcome::NoRoom,
        Ok(_) => ActionOutcome::Fetched(None),
        Err(error) => {
            warn!(chunk = %id, %error, "could not look up the holders of a missing chunk, and will try again");
            ActionOutcome::NoRoom
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn only_an_answer_without_holders_makes_a_chunk_lost() {
        let id = ChunkId::of(Codec::Raw, b"a");
        assert!(matches!(without_room(id, Ok(vec![Vec::new()])), ActionOutcome::Fetched(None)));
        assert!(matches!(without_room(id, Err(ReadError::Missing(id))), ActionOutcome::NoRoom));
    }
}
