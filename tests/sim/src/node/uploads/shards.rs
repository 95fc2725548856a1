//! Chunks of writes that are placed as shards, or fall back to copies.

use std::time::Duration;

use kepler_catalog::storage::StorageError;
use kepler_chunks::coding::placement::{Outcome, Placement, Transmit};
use kepler_chunks::upload::Progress;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use crate::node::Node;
use crate::node::commands::Upload;
use crate::node::message::{Question, Reply};
use crate::node::requests::Sent;
use crate::node::room::{CHUNK_BYTES, Room};
use crate::process::Clocks;

const DEADLINE: Duration = Duration::from_secs(5);

/// A chunk of a write on its way to the owners of its shards.
pub(super) struct Coding {
    pub(super) upload: Upload,
    pub(super) placement: Placement,
    progress: Progress,
    chunk: ChunkId,
    /// Whether no shard had to be sent so far.
    is_hit: bool,
}

impl Node {
    /// Places a chunk as shards if the cluster has a scheme, and else as copies.
    pub(super) fn place(
        &mut self,
        room: &mut Room,
        now: Instant,
        upload: Upload,
        progress: Progress,
        chunk: ChunkId,
    ) {
        let begin = |roster| {
            Placement::new(now, self.seat.id, chunk, CHUNK_BYTES, upload.durability, roster, &self.view)
        };
        let Some(mut placement) = self.replica.council().roster().and_then(begin) else {
            return self.place_copies(room, now, upload, progress, chunk);
        };
        for peer in placement.peers() {
            placement.handle_link(now, peer, self.links.entry(peer).or_default());
        }
        self.uploads.last += 1;
        let coding = Coding { upload, placement, progress, chunk, is_hit: true };
        self.uploads.codings.insert(self.uploads.last, coding);
        self.step_coding(room, now, self.uploads.last);
    }

    fn step_coding(&mut self, room: &mut Room, now: Instant, key: u64) {
        while let Some(coding) = self.uploads.codings.get_mut(&key)
            && let Some((to, transmit)) = coding.placement.poll_transmit()
        {
            let (chunk, scheme, dot) = (coding.chunk, coding.placement.scheme(), coding.upload.dot);
            coding.is_hit &= transmit == Transmit::Refer;
            let question = match transmit {
                Transmit::Refer => Question::Refer(chunk, scheme, dot),
                Transmit::Shard(shard) => Question::Store(chunk.piece(Some(shard)), dot),
            };
            if to != self.seat.id {
                self.request(to, question, now + DEADLINE, Sent::Shard(key));
                continue;
            }
            let reply = match question {
                Question::Store(piece, dot) => Reply::Stored(room.take(piece, &[dot], false).0),
                _ => Reply::Referred(room.refer(chunk, scheme, dot)),
            };
            self.shard_answered(room, now, key, to, Some(reply));
        }
    }

    /// An owner answered, or did not.
    pub(in crate::node) fn shard_answered(
        &mut self,
        room: &mut Room,
        now: Instant,
        key: u64,
        owner: NodeId,
        reply: Option<Reply>,
    ) {
        let Some(Coding { placement, .. }) = self.uploads.codings.get_mut(&key) else { return };
        match reply {
            Some(Reply::Referred(shards)) => placement.handle_referred(now, owner, &shards),
            Some(Reply::Stored(true)) => placement.handle_ack(now, owner),
            _ => placement.handle_failure(now, owner),
        }
        self.step_coding(room, now, key);
    }

    /// Goes on with the writes whose placement has ended; whether there were any.
    pub(super) fn end_codings(&mut self, room: &mut Room, clocks: Clocks) -> Result<bool, StorageError> {
        let over = self.uploads.codings.extract_if(.., |_, coding| coding.placement.outcome().is_some());
        let over: Vec<Coding> = over.map(|(_, coding)| coding).collect();
        let any = !over.is_empty();
        for Coding { upload, placement, mut progress, chunk, is_hit } in over {
            let Some(Outcome::Coded(holders)) = placement.outcome() else {
                for peer in placement.stragglers() {
                    self.links.entry(*peer).or_default().handle_late_shard(clocks.now);
                }
                self.place_copies(room, clocks.now, upload, progress, chunk);
                continue;
            };
            room.witness.hits += u64::from(is_hit);
            room.witness.coded += u64::from(!is_hit);
            progress.coded(placement.scheme(), holders);
            self.after_chunk(room, clocks, upload, progress, chunk)?;
        }
        Ok(any)
    }
}
