//! The swarm: this node's libp2p connections to other members, and what travels on them.
//!
//! TCP, TLS 1.3 with the cluster key proved inside, Yamux, and on each stream
//! one request and its answer, save on the lines of small chunks. Chunks are streamed: their bytes reach the [`ChunkStore`] in pieces
//! while later ones are still on their way, and no more of them are under way than the receiver has
//! slots for. Everything else is an opaque request to a [`Service`].
//!
//! | module | owns |
//! | --- | --- |
//! | `limits` | every bound and deadline, the slots that keep them, and what is counted |
//! | `links` | the measured link to each peer |
//! | `transport`, `tls`, `ciphers`, `proof`, `mux` | from a TCP socket to streams of a proved peer |
//! | `join` | what a new machine presents instead of that proof: its invitation |
//! | `connection`, `link`, `addresses` | which peers may connect, where members are, opening and serving streams |
//! | `relays`, `punching`, `paths` | reaching members behind NATs, and reporting how each member is reached |
//! | `codec`, `transfer`, `calls`, `line`, `ping` | what is said on a stream, both sides |
//! | `driver`, `handle` | the task that polls libp2p, and the way into it |
//!
//! Invariants:
//! - Only members of the current view that are not dead or left hold connections.
//! - Nothing is allocated by a size that a peer declares; every size is checked first.
//! - Every request is answered: with a result or with a typed refusal, never by a bare end of stream.
//! - Every wait ends: at a deadline, or for bulk data when it stops moving.
//!
//! libp2p's own request-response behaviour is deliberately absent: it cannot refuse a chunk before its
//! bytes were sent, drops what exceeds its stream limit, and answers codec errors by closing.

mod addresses;
mod calls;
mod ciphers;
mod codec;
mod connection;
mod driver;
mod handle;
mod join;
mod limits;
mod line;
mod link;
mod links;
mod mux;
mod paths;
mod ping;
mod proof;
mod punching;
mod relays;
mod tls;
mod transfer;
mod transport;
mod unreached;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
pub use codec::{How, Part};
pub use driver::{Config, StartError, start};
pub use handle::Handle;
pub use join::JoinCall;
use kepler_base::entry::Entry;
pub use kepler_catalog::roster::council::Peer;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::Dot;
use libp2p::swarm::Stream;
pub use limits::{Limits, Stats};
pub use line::MAX_REFERENCES;
pub use links::{Link, Links, Ticket};
pub use paths::Paths;
pub use ping::PingKind;
use tokio::sync::oneshot;
pub use transfer::{MAX_DOTS, MAX_IDS, MAX_PACK_BYTES, MAX_PACKED};

use self::codec::StreamError;

/// The largest body of a call and of its answer, in bytes.
pub const MAX_BODY_BYTES: usize = kepler_types::wire::MAX_CALL_BYTES;

/// Why a node does not take or give a chunk, by its number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Refusal {
    /// The disk is at its reserve, or the node at its `CAPACITY`.
    #[error("its disk is full or its CAPACITY used up")]
    DiskFull = 1,
    /// It has too much to do at the moment.
    #[error("it is busy")]
    Busy = 2,
    /// The bytes are not what their id says.
    #[error("the bytes do not match their id")]
    Corrupt = 3,
    /// More than it takes at once.
    #[error("it is too large")]
    TooLarge = 4,
    /// It did not understand: another version of the software.
    #[error("it does not understand the request")]
    Malformed = 5,
    /// It is leaving the cluster and would have to hand it over at once.
    #[error("it is leaving")]
    Leaving = 7,
    /// It failed in some other way, which its log tells.
    #[error("it failed")]
    Failed = 6,
}

impl Refusal {
    /// What a number on the wire means; those of later versions are failures.
    fn from_code(code: u8) -> Self {
        let known =
            [Self::DiskFull, Self::Busy, Self::Corrupt, Self::TooLarge, Self::Malformed, Self::Leaving];
        known.into_iter().find(|refusal| *refusal as u8 == code).unwrap_or(Self::Failed)
    }
}

/// Why a peer did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// It does not have the chunk.
    #[error("the node does not have the chunk")]
    Missing,
    /// What arrived, or what the peer has, is not what the id says.
    #[error("the bytes do not match the chunk id")]
    Corrupt,
    /// The peer answered that it does not do it.
    #[error("the node refused: {0}")]
    Refused(Refusal),
    /// No member, no connection, or it broke before the answer came. Whether the peer acted is unknown.
    #[error("the node is not reachable: {0}")]
    Unreachable(String),
    /// Nothing moved for too long, or no answer came before the deadline. Whether the peer acted is unknown.
    #[error("the node did not answer in time")]
    TimedOut,
    /// The request is larger than [`MAX_BODY_BYTES`]; nothing was sent.
    #[error("the request has {0} bytes, which exceeds the limit")]
    TooLarge(usize),
}

impl From<Refusal> for PeerError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Corrupt => Self::Corrupt,
            other => Self::Refused(other),
        }
    }
}

impl From<StreamError> for PeerError {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::TimedOut(_) => Self::TimedOut,
            other => Self::Unreachable(other.to_string()),
        }
    }
}

/// Where received chunks go and sent ones come from; the composition root implements it over the store.
#[async_trait]
pub trait ChunkStore: Send + Sync + 'static {
    /// Begins to take a chunk of `size` bytes, at most [`MAX_CHUNK_BYTES`].
    ///
    /// [`MAX_CHUNK_BYTES`]: kepler_types::chunk::MAX_CHUNK_BYTES
    ///
    /// # Errors
    /// Whatever speaks against it before a byte was sent; the peer is told.
    async fn receive(&self, id: ChunkId, size: u64) -> Result<Box<dyn ChunkSink>, Refusal>;

    /// Like [`ChunkStore::receive`], for background traffic.
    ///
    /// # Errors
    /// The same.
    async fn receive_in_background(&self, id: ChunkId, size: u64) -> Result<Box<dyn ChunkSink>, Refusal> {
        self.receive(id, size).await
    }

    /// Adds references to a chunk if it is here and intact (its file is hashed again), and says whether.
    async fn adopt(&self, id: ChunkId, dots: Vec<Dot>) -> Result<bool, Refusal>;

    /// Adds a reference to each of these chunks that is here and was hashed lately; which those are, in the order asked.
    async fn refer_known(&self, page: Vec<(ChunkId, Dot)>) -> Result<Vec<bool>, Refusal> {
        Ok(vec![false; page.len()])
    }

    /// Like [`ChunkStore::refer_known`], for every shard of `scheme` that is here; which shards those are.
    async fn refer_shards(
        &self,
        ids: Vec<ChunkId>,
        _scheme: Scheme,
        _dot: Dot,
    ) -> Result<Vec<Vec<Shard>>, Refusal> {
        Ok(vec![Vec::new(); ids.len()])
    }

    /// The shards of each of these chunks that are here, in the order asked; `None` stands for a whole copy.
    async fn pieces(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<Option<Shard>>>, Refusal> {
        Ok(self.held(ids).await?.into_iter().map(|held| Vec::from_iter(held.then_some(None))).collect())
    }

    /// Notes that references of a chunk that is here may have been lost with a database elsewhere.
    async fn mark_recovered(&self, _id: ChunkId) -> Result<(), Refusal> {
        Ok(())
    }

    /// Reads and verifies a chunk, `None` if it is not here.
    ///
    /// # Errors
    /// It cannot be read, or is corrupt.
    async fn read(&self, id: ChunkId) -> Result<Option<Chunk>, Refusal>;

    /// Reads a part of a chunk of `size` bytes in pieces, checked by the sums of its blocks. `None` says nothing of the
    /// chunk: read it whole.
    async fn read_part(&self, _id: ChunkId, _size: u64, _part: Range<u64>) -> Option<Vec<Bytes>> {
        None
    }

    /// Takes a small chunk that came whole; makes it and its references durable.
    ///
    /// # Errors
    /// [`Refusal::Corrupt`] if the bytes fail the checksum or, without one, do not match the id; or whatever failed.
    async fn store(
        &self,
        id: ChunkId,
        bytes: Bytes,
        checksum: Option<u64>,
        dots: Vec<Dot>,
    ) -> Result<(), Refusal> {
        let mut incoming = self.receive(id, bytes.len() as u64).await?;
        if let Some(checksum) = checksum {
            incoming.expect_checksum(checksum);
        }
        incoming.write(bytes).await?;
        incoming.finish(dots).await
    }

    /// Takes small chunks that came together; which of them, in their order, are durable now with their references.
    ///
    /// # Errors
    /// None of them could be stored.
    async fn store_all(&self, pack: Vec<Entry>) -> Result<Vec<bool>, Refusal> {
        let mut stored = Vec::with_capacity(pack.len());
        for Entry { chunk, dots, recovered } in pack {
            let id = chunk.id();
            let kept = self.store(id, chunk.into_bytes(), None, dots).await.is_ok();
            stored.push(kept && (!recovered || self.mark_recovered(id).await.is_ok()));
        }
        Ok(stored)
    }

    /// Which of these chunks are here, in the order asked; at most [`MAX_IDS`].
    async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<bool>, Refusal>;
}

/// A chunk on its way in. Dropping it before [`ChunkSink::finish`] throws away what was written.
#[async_trait]
pub trait ChunkSink: Send {
    /// Gives the sender's [checksum](kepler_types::chunk::Chunk::checksum), before the first piece. The store may check
    /// that instead of the hash.
    fn expect_checksum(&mut self, _checksum: u64) {}

    /// Offers the chunk's [compressed](kepler_chunks::compression) frames, before the first piece. If it returns `true`, each
    /// piece is one frame.
    fn expect_frames(&mut self) -> bool {
        false
    }

    /// Takes the next piece, of 256 KiB or, at the end, less.
    ///
    /// It should return as soon as a bounded queue to a blocking writer has room, so that hashing and
    /// writing go on while the next piece arrives; not returning holds the sender back.
    ///
    /// # Errors
    /// Writing failed; the peer is told and sends no more.
    async fn write(&mut self, piece: Bytes) -> Result<(), Refusal>;

    /// Makes the chunk and its references durable.
    ///
    /// # Errors
    /// [`Refusal::Corrupt`] if the bytes fail the checksum or, without one, do not match the id; or whatever failed.
    async fn finish(self: Box<Self>, dots: Vec<Dot>) -> Result<(), Refusal>;
}

/// Which part of a node a call is for, by its number on a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// `/kepler/catalog/1`: versions, exchange, voting; deciding the roster.
    Catalog = 0,
    /// `/kepler/gossip/1`: full-state exchange of membership.
    Gossip = 1,
    /// `/kepler/load/1`: what the node stores, for people.
    Load = 2,
    /// `/kepler/replicator/1`: who lacks which chunks, promises to keep copies.
    Replicator = 3,
    /// `/kepler/operations/1`: health, and what an operator asks of all nodes through one.
    Operations = 4,
}

impl Service {
    fn from_code(code: u8) -> Option<Self> {
        let all = [Self::Catalog, Self::Gossip, Self::Load, Self::Replicator, Self::Operations];
        all.into_iter().find(|service| *service as u8 == code)
    }
}

/// A call from a peer.
#[derive(Debug)]
pub struct Inbound {
    /// Who calls: a member that proved its identity key and the cluster key.
    pub from: Peer,
    /// What for.
    pub service: Service,
    /// The request, at most [`MAX_BODY_BYTES`].
    pub body: Bytes,
    /// Where the answer goes.
    pub reply: Reply,
}

/// The one answer to a call. Dropped, it tells the peer that the call failed.
#[derive(Debug)]
pub struct Reply {
    answer: oneshot::Sender<Bytes>,
}

impl Reply {
    /// Answers with at most [`MAX_BODY_BYTES`]; what is longer reaches the peer as an error.
    pub fn send(self, body: Bytes) {
        // The peer may have given up meanwhile.
        let _ = self.answer.send(body);
    }

    /// Whether nobody waits for the answer any more.
    pub fn is_closed(&self) -> bool {
        self.answer.is_closed()
    }
}

/// What is spoken on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Transfer,
    Call(Service),
    Line,
    Ping,
}

impl AsRef<str> for Protocol {
    fn as_ref(&self) -> &str {
        match self {
            Self::Transfer => "/kepler/transfer/1",
            Self::Call(Service::Catalog) => "/kepler/catalog/1",
            Self::Call(Service::Gossip) => "/kepler/gossip/1",
            Self::Call(Service::Load) => "/kepler/load/1",
            Self::Call(Service::Replicator) => "/kepler/replicator/1",
            Self::Call(Service::Operations) => "/kepler/operations/1",
            Self::Line => "/kepler/line/1",
            Self::Ping => "/kepler/ping/1",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum OpenError {
    #[error("it is not a member")]
    NotAMember,
    #[error("its release is too old: upgrade it")]
    Fenced,
    #[error("{0}")]
    Dial(String),
    #[error("the stream was not opened: {0}")]
    Stream(String),
}

impl From<OpenError> for PeerError {
    fn from(error: OpenError) -> Self {
        Self::Unreachable(error.to_string())
    }
}

/// Somebody waits for a stream to a member.
#[derive(Debug)]
struct Open {
    /// The identity key that the member must have, if it is pinned.
    identity: Option<[u8; 32]>,
    to: NodeId,
    protocol: Protocol,
    reply: oneshot::Sender<Result<Lane, OpenError>>,
}

/// An [`Open`] that goes to one connection.
#[derive(Debug)]
struct OpenHere {
    open: Open,
    load: Arc<()>,
}

/// An open stream. While it is held, its connection counts as that much busier.
#[derive(Debug)]
struct Lane {
    stream: Stream,
    _load: Arc<()>,
}
