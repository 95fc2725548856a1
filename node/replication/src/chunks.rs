//! Writes chunks to their owners, and reads them from any holder.
//!
//! | module | job |
//! | --- | --- |
//! | `place`, `send`, `forward` | write a chunk as copies or shards; send one such piece; have owners pass a copy on |
//! | `refer`, `reference_pages` | add references to stored chunks; send those of several writes together |
//! | `read`, `fetch` | read a chunk from its copies or shards; fetch one such piece |
//! | `locate` | finds the holders of pieces |
//! | `background` | repairs copies, and delivers owed ones |
//! | `full` | holds such copies back from a full node |
//! | `mend` | repairs and converts stripes |
//! | `wrong_shards` | replaces shards that have a valid checksum and the wrong content |
//!
//! This file holds what the parts share. Every chunk that leaves here is verified against its id. Bytes that come from shards are
//! checked by the shards' checksums, and a part of a piece by its holder's block checksums.

mod background;
mod fetch;
mod forward;
mod full;
mod locate;
mod mend;
mod place;
mod read;
mod refer;
mod reference_pages;
mod send;
mod wrong_shards;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kepler_api as api;
use kepler_api::Durability;
use kepler_base::telemetry::{Direction, Purpose};
use kepler_chunks::cluster::Cluster;
use kepler_chunks::coding::MIN_CODED_BYTES;
use kepler_chunks::full_nodes::FullNodes;
use kepler_chunks::replicator::message::Question;
pub use kepler_chunks::write::{PLACEMENT_DEADLINE, PlacedChunk};
use kepler_net::swarm::{PeerError, Service};
use kepler_store as store;
use kepler_types::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::sliced::SlicedChunk;
use kepler_types::time::Instant;
use kepler_types::view::View;
use kepler_types::wire::Message as _;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, broadcast};
use tracing::debug;

use self::locate::HolderCache;
use self::reference_pages::WaitingReferences;
pub use self::wrong_shards::ReportedFold;
use crate::{Budget, Handles, Share};

/// Held while one chunk is being sent to one node.
type SendLock = tokio::sync::Mutex<()>;

/// The memory for chunks that are being uploaded, over all clients.
const UPLOAD_BYTES: usize = 32 << 20;

/// A separate budget for small chunks, which must not wait behind large ones on a slow link.
const SMALL_UPLOAD_BYTES: usize = 8 << 20;

/// The memory for chunks that are being read or prefetched, over all clients.
const READING_BYTES: usize = 64 << 20;

/// The memory for response buffers, over all clients. A download without a share continues with small buffers.
const PIECES_BYTES: usize = 64 << 20;

/// The memory for transfers to slow owners that continue after a write was acknowledged.
const STRAGGLING_BYTES: usize = 16 << 20;

/// The memory for background transfers, over all targets.
const BACKGROUND_BYTES: usize = 16 << 20;

/// Bytes of chunks that are encoded or decoded at once for clients. They may be in memory twice meanwhile.
const CODING_BYTES: usize = 16 << 20;

/// Reports that wait for the replicator; further ones replace the oldest.
const REPORTS: usize = 1_024;

/// The timeout of a request to review a stripe.
const REVIEW_WITHIN: Duration = Duration::from_secs(5);

/// The timeout of a lookup of holders, when accuracy matters more than latency.
pub const HOLDERS_WITHIN: Duration = Duration::from_secs(30);

/// The least that a chunk of unknown size takes from a budget. Other nodes may use a larger chunk size.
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
        needed: usize,
    },
    /// Too few nodes acknowledged it because transfers to members that are alive stopped half-way.
    #[error("{links}")]
    Stalled {
        /// How many acknowledged.
        answered: usize,
        needed: usize,
        /// A description of the stalled links and their throughput.
        links: String,
    },
    /// Enough nodes were reachable, but their disks are full or at their configured capacity.
    #[error("the nodes that should store it have full disks or have used up their CAPACITY")]
    NoRoom,
    /// The member that holds everything until a redundancy is chosen is full.
    #[error("{0} is full, and no other member may store it")]
    SoleHolderFull(NodeId),
    /// The write failed because the local copy could not be stored.
    #[error(transparent)]
    Store(#[from] store::WriteError),
    /// A peer did not take its copy.
    #[error(transparent)]
    Transfer(#[from] PeerError),
    /// A chunk that was given by its id could not be fetched.
    #[error(transparent)]
    Fetch(#[from] Unavailable),
}

/// No reachable member has an intact copy of a chunk.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("no reachable node has an intact copy of chunk {id}")]
pub struct Unavailable {
    pub id: ChunkId,
    /// Every member of the roster, this node included, answered that it has none and keeps no reference to it:
    /// it was collected, or never stored. It is `false` where copies are only damaged or lost.
    pub nowhere: bool,
}

/// Checked bytes of a leaf.
#[derive(Debug)]
pub enum LeafBytes {
    /// Read from the local disk, in buffers that can go to the client as they are.
    Pieces(Vec<Vec<u8>>),
    /// A slice of a chunk or shard, all of which it keeps in memory.
    InChunk(Bytes),
}

/// The result of reading a leaf.
#[derive(Debug)]
pub enum RetrievedLeaf {
    /// The wanted bytes, in order.
    Parts(Vec<LeafBytes>),
    /// The whole chunk.
    Whole(Chunk),
}

impl RetrievedLeaf {
    /// The result of a read that asked for no part.
    fn into_whole(self) -> Chunk {
        match self {
            Self::Whole(chunk) => chunk,
            Self::Parts(_) => unreachable!("only a read of a part gives parts"),
        }
    }
}

/// The chunk to place: its bytes, or the id of a stored one.
#[derive(Clone, Debug)]
pub enum Source {
    /// The bytes.
    Chunk(SlicedChunk),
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

/// A fault that a read or write reports to the replicator.
#[derive(Clone, Copy, Debug)]
pub enum Report {
    /// The stripe of this piece lacks a shard or a reference.
    Incomplete(ChunkId),
    /// This node's disk failed to read this piece.
    Unreadable(ChunkId),
    /// This node's piece was corrupt, and has been quarantined.
    Lost(ChunkId),
}

/// Reads and writes chunks across the cluster; cheap to clone.
#[derive(Clone)]
pub struct Chunks {
    handles: Handles,
    shared: Arc<SharedState>,
}

struct SharedState {
    ack_grace: Duration,
    /// The size that budgets assume for a remote chunk.
    unknown_bytes: usize,
    /// Held while a read chooses its holders and queues there, so that concurrent reads see each other.
    choosing: Mutex<()>,
    /// See [`Chunks::sending`].
    sending: Mutex<BTreeMap<(NodeId, ChunkId), Weak<SendLock>>>,
    uploads: Budget,
    small_uploads: Budget,
    reading: Budget,
    pieces: Budget,
    stragglers: Budget,
    background: Budget,
    coding: Budget,
    /// Stored chunks that their holders are hashing for a move or copy.
    hashing: Budget,
    /// Repairs that readers are queueing.
    repairs: Arc<Semaphore>,
    reports: broadcast::Sender<Report>,
    located: HolderCache,
    /// When a read from this node's disk was last late.
    disk_late_at: Mutex<Option<Instant>>,
    references: Mutex<WaitingReferences>,
    full_nodes: Mutex<FullNodes>,
}

impl Chunks {
    /// `ack_grace` is `ACK_GRACE_MS`, and `chunk_bytes` is the expected size of a remote chunk.
    pub fn new(handles: &Handles, ack_grace: Duration, chunk_bytes: usize) -> Self {
        let shared = SharedState {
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
            coding: Budget::new(CODING_BYTES),
            hashing: Budget::new(refer::HASHING_BYTES),
            repairs: Arc::new(Semaphore::new(REPAIRS_AT_ONCE)),
            reports: broadcast::Sender::new(REPORTS),
            located: HolderCache::default(),
            disk_late_at: Mutex::default(),
            references: Mutex::default(),
            full_nodes: Mutex::new(FullNodes::default()),
        };
        Self { handles: handles.clone(), shared: Arc::new(shared) }
    }

    /// The present view.
    pub fn view(&self) -> Arc<View> {
        self.handles.view.borrow().clone()
    }

    /// Waits for the memory that an uploaded leaf of this size takes until it is placed.
    pub async fn upload_share(&self, size: usize, durability: Durability) -> Share {
        let budget = if size <= SMALL_BYTES { &self.shared.small_uploads } else { &self.shared.uploads };
        budget.take(self.stripe_bytes(size).filter(|_| durability != Durability::Fast).unwrap_or(size)).await
    }

    /// Whether the shards of a leaf of this size exceed the memory for uploads. The next leaf is then not read meanwhile.
    pub fn is_coded_alone(&self, size: usize) -> bool {
        self.stripe_bytes(size).is_some_and(|bytes| bytes > UPLOAD_BYTES)
    }

    /// The bytes of all shards of a leaf of this size, if it is to be coded.
    fn stripe_bytes(&self, size: usize) -> Option<usize> {
        let scheme = self.scheme().filter(|_| size as u64 >= MIN_CODED_BYTES)?;
        Some(scheme.shard_bytes(size as u64) as usize * scheme.width())
    }

    /// The budget for chunks that are being read or prefetched.
    pub fn reading(&self) -> &Budget {
        &self.shared.reading
    }

    /// The budget for response buffers.
    pub fn downloads(&self) -> &Budget {
        &self.shared.pieces
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.handles.me
    }

    /// Calls `decide` with what this node knows of the cluster now.
    fn with_cluster<T>(&self, decide: impl FnOnce(&Cluster<'_>) -> T) -> T {
        let view = self.view();
        let links = self.handles.swarm.links();
        let status = self.handles.roster_status.borrow().clone();
        let roster = status.roster.as_deref();
        let link = &|peer| links.to(peer).measured();
        decide(&Cluster {
            me: self.me(),
            now: links.now(),
            view: &view,
            roster,
            roster_ring: &status.ring,
            link,
        })
    }

    /// Waits for the `next` event of a read or write; `None` if its timer is `due` first.
    async fn until<T>(&self, due: Option<Instant>, next: impl Future<Output = Option<T>>) -> Option<T> {
        let left = due.map_or(Duration::MAX, |due| due.since(self.handles.swarm.links().now()));
        tokio::select! {
            biased;
            Some(event) = next => Some(event),
            () = tokio::time::sleep(left) => None,
        }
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

    /// Reports that a local copy was quarantined.
    pub fn note_quarantined(&self, id: ChunkId) {
        self.handles.metrics.disk.quarantined.inc();
        let _ = self.handles.events.send(api::Event::Quarantined { cid: id.whole() });
    }

    /// Subscribes to the faults that reads and writes find.
    pub fn reports(&self) -> broadcast::Receiver<Report> {
        self.shared.reports.subscribe()
    }

    fn report(&self, report: Report) {
        let _ = self.shared.reports.send(report);
    }

    /// Turns a lack of room into [`PlaceError::SoleHolderFull`] if choosing a redundancy is the remedy.
    fn explain_no_room(&self, error: PlaceError) -> PlaceError {
        let Some(holder) = self.with_cluster(|cluster| cluster.sole_holder()) else { return error };
        let is_full = match &error {
            PlaceError::NoRoom => true,
            PlaceError::Store(store::WriteError::Full(_)) => holder == self.me(),
            _ => false,
        };
        if is_full { PlaceError::SoleHolderFull(holder) } else { error }
    }

    /// Requests a review if the stripe is incomplete. The result's time is by the store's clock, which callers use.
    fn note_placed(&self, placed: PlacedChunk) -> PlacedChunk {
        if placed.needs_review {
            self.review(placed.id.piece(placed.scheme.and_then(|scheme| scheme.shard(0))), &placed.acked);
        }
        let Handles { store, swarm, .. } = &self.handles;
        let by_store = |at| store.now().since(Instant::ZERO).saturating_sub(swarm.links().now().since(at));
        PlacedChunk { progressed: placed.progressed.map(|at| Instant::ZERO + by_store(at)), ..placed }
    }

    /// Asks the replicator of one of `holders` to review the stripe of a piece; only a holder can pass on its references. A
    /// request that is lost is made up for by the replicator's next round.
    fn review(&self, piece: ChunkId, holders: &[NodeId]) {
        match holders.first().filter(|_| !holders.contains(&self.me())) {
            Some(holder) => self.notify(*holder, Question::Review(piece)),
            None => self.report(Report::Incomplete(piece)),
        }
    }

    /// Sends a question to a peer's replicator without waiting for the answer. It is dropped if many are under way.
    fn notify(&self, peer: NodeId, question: Question) {
        let Ok(permit) = self.shared.repairs.clone().try_acquire_owned() else { return };
        let swarm = self.handles.swarm.clone();
        self.handles.tasks.spawn(async move {
            let _permit = permit;
            let bytes = question.to_bytes();
            if let Err(error) = swarm.call(peer, Service::Replicator, bytes.into(), REVIEW_WITHIN).await {
                debug!(%peer, ?question, %error, "could not ask a peer to repair a stripe");
            }
        });
    }

    /// How large chunks are stored; `None` if the cluster has never been coded.
    fn redundancy(&self) -> Option<Redundancy> {
        self.handles.roster_status.borrow().redundancy()
    }

    /// The scheme that new chunks are coded with.
    fn scheme(&self) -> Option<Scheme> {
        self.redundancy()?.scheme()
    }
}
