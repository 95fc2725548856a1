//! What simulated nodes say to each other on streams, as bytes where the machines have a wire form.

use std::collections::BTreeSet;

use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Speed;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::Dot;
use kepler_types::wire::Load;

/// A question to a peer, as bytes where the machines have a wire form.
#[derive(Clone, Debug)]
pub enum Question {
    /// To the replica, with the key that the transport has proved.
    Replica([u8; 32], Vec<u8>),
    /// To the store: keep this chunk for an upload.
    Store(ChunkId, Dot),
    /// To the store: the same, but fetch it from another owner.
    Pull(ForwardedCopy),
    /// To the store: keep this copy.
    Push {
        chunk: ChunkId,
        /// Its references.
        dots: Vec<Dot>,
        /// Whether there may be others.
        recovered: bool,
    },
    /// To the store: have you this chunk?
    Fetch(ChunkId),
    /// To the store: list every piece that you have of this chunk.
    Pieces(ChunkId),
    /// To the store: add an upload's reference to the shards that you have of this chunk.
    Refer(ChunkId, Scheme, Dot),
    /// To the store: add references to a piece that you hold.
    Adopt(ChunkId, Vec<Dot>),
    /// To the store: delete the pieces that only these refused uploads refer to.
    Discard(BTreeSet<Dot>),
    /// To the replicator.
    Heal(Vec<u8>),
    /// To membership: are you there?
    Probe,
    /// To membership: what I know; what do you?
    Exchange(Vec<u8>),
    /// To the fitness monitor: how fast are you?
    Ping,
}

/// A copy that a follower is to fetch.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedCopy {
    pub placement: u64,
    pub chunk: ChunkId,
    pub dot: Dot,
    pub source: NodeId,
    pub follower: NodeId,
}

/// A question to whoever has this identity key, or to anybody at the address.
#[derive(Clone, Debug)]
pub struct Addressed {
    pub(super) key: Option<[u8; 32]>,
    pub(super) request: Question,
}

/// An answer to a peer.
#[derive(Clone, Debug)]
pub enum Reply {
    Replica(Vec<u8>),
    /// From the store: whether the chunk is durable.
    Stored(bool),
    /// From the store.
    Pushed {
        /// Whether the copy is durable.
        stored: bool,
        /// Whether it was there before.
        held: bool,
    },
    /// From the store: it has no room for a pushed piece.
    Full,
    /// From the store: whether its bytes come with this.
    Fetched(bool),
    /// From the store: the intact pieces that it holds; `None` is a whole copy.
    Pieces(Vec<Option<Shard>>),
    /// From the store: the shards that have the reference now.
    Referred(Vec<Shard>),
    /// From the store: it has deleted what it could.
    Discarded,
    /// From the replicator.
    Heal(Vec<u8>),
    /// From membership: yes.
    Here,
    /// From membership.
    Exchanged(Vec<u8>),
    /// From the fitness monitor. A real node asks for the load separately.
    Speed(Speed, Load),
}
