//! Fetches one piece for a reader, from this node's disk or from a peer.

use kepler_base::telemetry::{Direction, Purpose};
use kepler_chunks::retrieval::Answer;
use kepler_chunks::throttle::Pace;
use kepler_net::swarm::{Part, PeerError};
use kepler_store::{ReadError, Unreadable};
use kepler_types::chunk::ChunkId;
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::sliced::SlicedChunk;
use tracing::{debug, warn};

use super::{Chunks, LeafBytes, Report};

/// The result of a request for a piece.
pub(super) enum Reply {
    Whole(SlicedChunk),
    Part(Vec<LeafBytes>),
    /// This node's piece was corrupt, and has just been set aside.
    Quarantined,
    Nothing(Answer),
}

impl Chunks {
    pub(super) async fn fetch_local(&self, id: ChunkId, part: Option<Part>) -> Reply {
        let store = &self.handles.store;
        if let Some(Part { size, skip, take }) = part
            && let Some(pieces) = store.chunks().read_part(id, size, skip..skip + take).await
        {
            return Reply::Part(vec![LeafBytes::Pieces(pieces)]);
        }
        match store.chunks().read(id).await {
            Ok(piece) => return Reply::Whole(piece.into()),
            Err(ReadError::Missing(_)) => match store.references().is_lost(id).await {
                Ok(false) => return Reply::Nothing(Answer::Missing),
                // The files of an absent disk may return with it.
                Ok(true) if store.disks().has_unreadable() => {}
                Ok(true) => self.report(Report::Unreadable(id)),
                Err(error) => warn!(chunk = %id, %error, "could not check whether a chunk was lost here"),
            },
            Err(ReadError::Corrupt(corrupt)) => {
                warn!(chunk = %id, error = %corrupt, "quarantining chunk");
                self.note_quarantined(id.whole());
                if let Err(error) = store.scrubber().quarantine(id, Unreadable::Stays).await {
                    warn!(chunk = %id, %error, "could not quarantine");
                }
                self.report(Report::Lost(id));
                return Reply::Quarantined;
            }
            Err(error) => {
                warn!(chunk = %id, %error, "reading a chunk failed");
                self.report(Report::Unreadable(id));
            }
        }
        Reply::Nothing(Answer::Damaged)
    }

    pub(super) async fn fetch_remote(
        &self,
        peer: NodeId,
        id: ChunkId,
        part: Option<Part>,
        pace: Option<Pace>,
    ) -> Reply {
        let swarm = &self.handles.swarm;
        let started = self.handles.store.now();
        let fetched = match part {
            Some(part) => swarm.fetch_part(peer, id, part).await.map(|pieces| {
                (part.take as usize, Reply::Part(pieces.into_iter().map(LeafBytes::InChunk).collect()))
            }),
            None => {
                let piece = if id.shard().is_some() && pace.is_none() {
                    swarm.fetch_shard(peer, id).await
                } else {
                    swarm.fetch(peer, id, pace).await.map(SlicedChunk::from)
                };
                piece.map(|piece| (piece.size(), Reply::Whole(piece)))
            }
        };
        let purpose = if pace.is_some() { Purpose::Background } else { Purpose::Client };
        let error = match fetched {
            Ok((bytes, reply)) => {
                self.count(Direction::In, purpose, Some(bytes as u64), started);
                return reply;
            }
            Err(PeerError::Missing) if pace.is_some() => return Reply::Nothing(Answer::Missing),
            Err(error) => error,
        };
        debug!(chunk = %id, %peer, %error, "fetching a chunk failed");
        self.count(Direction::In, purpose, None, started);
        let answer = match error {
            PeerError::Missing => Answer::Missing,
            PeerError::Corrupt => Answer::Damaged,
            _ => Answer::Failed,
        };
        // A peer that lacks one copy often lacks the next too. A missing shard may only be a wrong guess of its index.
        if answer == Answer::Failed || id.shard().is_none() {
            swarm.links().to(peer).record(Link::handle_failed_read);
        }
        Reply::Nothing(answer)
    }
}
