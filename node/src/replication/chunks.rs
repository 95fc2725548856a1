//! Chunks by name: placing them on their owners and fetching them from wherever they are.
//!
//! This file holds what the parts share: `place` and `forward` write, `fetch` reads, `background` repairs. Every chunk that
//! leaves here is verified against its id; a part of a remote chunk is checked by its holder.

mod background;
mod fetch;
mod forward;
mod place;
mod refer;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use kepler_protocol::api;
use kepler_protocol::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::time::Instant;
use kepler_protocol::view::View;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{Budget, Handles};
use crate::store;
use crate::swarm::PeerError;
use crate::telemetry::{Direction, Purpose};

/// Held while one chunk is being sent to one node.
type SendLock = tokio::sync::Mutex<()>;

/// A placement is refused when it has made no progress for this long.
pub const PLACEMENT_DEADLINE: Duration = Duration::from_secs(9);

/// Bytes of chunks that uploads have under way at once, over all clients.
const UPLOAD_BYTES: usize = 32 << 20;

/// The same of small chunks, which must not wait behind large ones on a slow link.
const SMALL_UPLOAD_BYTES: usize = 8 << 20;

/// Bytes of chunks held for readers, over all clients: what each is given now, and what is fetched ahead.
const READING_BYTES: usize = 64 << 20;

/// Bytes of pieces on their way to clients, over all of them; a download without a share goes on with small ones.
const PIECES_BYTES: usize = 64 << 20;

/// Bytes of chunks still on their way to stragglers after the answer was given.
const STRAGGLING_BYTES: usize = 16 << 20;

/// Bytes of chunks on their way to whom they are owed, over all targets.
const BACKGROUND_BYTES: usize = 16 << 20;

/// How long a busy member may take to say what it holds, where the answer has to be right and not quick.
pub const HOLDERS_WITHIN: Duration = Duration::from_secs(30);

/// What a chunk of unknown size counts for in a budget, in bytes, at least: other nodes may cut larger ones.
const UNKNOWN_BYTES: usize = 4 << 20;

/// Repairs that readers queue at the same time; further ones are left to the next reader.
const REPAIRS_AT_ONCE: usize = 64;

/// Why a chunk did not reach its durability.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// This node knows no roster yet.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// Too few nodes acknowledged it in time.
    #[error("{answered} of the {needed} needed replicas answered")]
    NoQuorum {
        /// How many acknowledged.
        answered: usize,
        /// How many were needed.
        needed: usize,
    },
    /// Too few nodes acknowledged it because transfers to members that are alive stopped half-way.
    #[error("{links}")]
    Stalled {
        /// How many acknowledged.
        answered: usize,
        /// How many were needed.
        needed: usize,
        /// Which links stalled and how fast they were, for people.
        links: String,
    },
    /// There were enough nodes, but their disks are full, or they hold all that they offer.
    #[error("the nodes that should store it have no free space")]
    NoRoom,
    /// This node's own copy failed, and that is why.
    #[error(transparent)]
    Store(#[from] store::WriteError),
    /// A peer did not take its copy.
    #[error(transparent)]
    Transfer(#[from] PeerError),
    /// A chunk that should be somewhere is nowhere.
    #[error(transparent)]
    Fetch(#[from] Unavailable),
}

/// No reachable member has an intact copy of a chunk.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("no reachable node has an intact copy of chunk {id}")]
pub struct Unavailable {
    /// The chunk.
    pub id: ChunkId,
    /// Every member of the roster, this node included, answered that it has none and keeps no reference to it:
    /// it was collected, or never stored. It is `false` where copies are only damaged or lost.
    pub nowhere: bool,
}

/// Where a chunk went.
#[derive(Clone, Debug)]
pub struct Placed {
    /// The chunk.
    pub id: ChunkId,
    /// The nodes that hold it durably.
    pub acked: Vec<NodeId>,
    /// Owners that do not, yet.
    pub owed: Vec<NodeId>,
    /// When a transfer for it last made progress, by the store's clock.
    pub progressed: Option<Instant>,
}

/// What is to be placed: bytes in hand, or a chunk that somebody should hold already.
#[derive(Clone, Debug)]
pub enum Source {
    /// The bytes.
    Chunk(Chunk),
    /// Only the id: bytes are fetched if a target lacks them.
    Id(ChunkId),
}

impl Source {
    fn id(&self) -> ChunkId {
        match self {
            Self::Chunk(chunk) => chunk.id(),
            Self::Id(id) => *id,
        }
    }
}

/// The way to chunks, here and elsewhere; cheap to clone.
#[derive(Clone)]
pub struct Chunks {
    handles: Handles,
    shared: Arc<Shared>,
}

struct Shared {
    ack_grace: Duration,
    /// What a chunk counts for in a budget that is not here.
    unknown_bytes: usize,
    /// Held while a read chooses its replica and queues there, so that concurrent reads see each other.
    choosing: Mutex<()>,
    /// See [`Chunks::sending`].
    sending: Mutex<BTreeMap<(NodeId, ChunkId), Weak<SendLock>>>,
    uploads: Budget,
    small_uploads: Budget,
    reading: Budget,
    pieces: Budget,
    stragglers: Budget,
    background: Budget,
    /// Repairs that readers are queueing.
    repairs: Arc<Semaphore>,
}

impl Chunks {
    /// The way to chunks of one node. `ack_grace` is `ACK_GRACE_MS`; `chunk_bytes` what a chunk that is not here may have.
    pub fn new(handles: &Handles, ack_grace: Duration, chunk_bytes: usize) -> Self {
        let shared = Shared {
            ack_grace,
            unknown_bytes: chunk_bytes.max(UNKNOWN_BYTES),
            choosing: Mutex::default(),
            sending: Mutex::default(),
            small_uploads: Budget::new(SMALL_UPLOAD_BYTES),
            uploads: Budget::new(UPLOAD_BYTES),
            reading: Budget::new(READING_BYTES),
            pieces: Budget::new(PIECES_BYTES),
            stragglers: Budget::new(STRAGGLING_BYTES),
            background: Budget::new(BACKGROUND_BYTES),
            repairs: Arc::new(Semaphore::new(REPAIRS_AT_ONCE)),
        };
        Self { handles: handles.clone(), shared: Arc::new(shared) }
    }

    /// The present view.
    pub fn view(&self) -> Arc<View> {
        self.handles.view.borrow().clone()
    }

    /// What uploaded chunks of this size share.
    pub fn uploads(&self, bytes: usize) -> &Budget {
        if bytes <= SMALL_BYTES { &self.shared.small_uploads } else { &self.shared.uploads }
    }

    /// What chunks that are held for readers share.
    pub fn reading(&self) -> &Budget {
        &self.shared.reading
    }

    /// What pieces on their way to clients share.
    pub fn pieces(&self) -> &Budget {
        &self.shared.pieces
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.handles.me
    }

    /// The lock that is held while a chunk is sent to a peer. Background traffic waits for it, and then finds the chunk
    /// there instead of sending it a second time.
    fn sending(&self, to: NodeId, id: ChunkId) -> Arc<tokio::sync::Mutex<()>> {
        let mut sending = self.shared.sending.lock();
        sending.retain(|_, lock| lock.strong_count() > 0);
        let lock = sending.get(&(to, id)).and_then(Weak::upgrade).unwrap_or_default();
        sending.insert((to, id), Arc::downgrade(&lock));
        lock
    }

    /// Counts a transfer: how many bytes it moved, or `None` where it failed.
    fn count(&self, direction: Direction, purpose: Purpose, moved: Option<u64>, started: Instant) {
        let transfers = &self.handles.metrics.transfers;
        let seconds = (self.handles.store.now() - started).as_secs_f64();
        match moved {
            Some(bytes) => transfers.moved(direction, purpose, bytes, seconds),
            None => transfers.failed(direction, purpose),
        }
    }

    /// Tells people that a copy here was set aside.
    pub fn note_quarantined(&self, id: ChunkId) {
        self.handles.metrics.disk.quarantined.inc();
        let _ = self.handles.events.send(api::Event::Quarantined { cid: id.whole() });
    }

    /// Which reachable members hold each of `ids`, this node included, in the order of `ids`. A member that does not
    /// answer `within` this time is taken to hold none.
    pub async fn holders(
        &self,
        ids: &[ChunkId],
        within: Duration,
    ) -> Result<Vec<Vec<NodeId>>, store::ReadError> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let here = store.chunks().held(ids.to_vec()).await?.iter().map(Option::is_some).collect();
        let view = self.view();
        let peers = view.members().filter(|m| m.state.is_reachable() && m.id != *me);
        let asked = peers.map(|m| async {
            let answer = tokio::time::timeout(within, swarm.held(m.id, ids.to_vec())).await;
            (m.id, answer.ok().and_then(Result::ok).unwrap_or_default())
        });
        let mut holders = vec![Vec::new(); ids.len()];
        for (node, held) in join_all(asked).await.into_iter().chain([(*me, here)]) {
            for (list, _) in holders.iter_mut().zip(held).filter(|(_, held)| *held) {
                list.push(node);
            }
        }
        holders.iter_mut().for_each(|list| list.sort());
        Ok(holders)
    }
}
