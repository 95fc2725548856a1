//! Every bound and deadline of the swarm, in one place; the slots and buffers that keep them; and what it has done and
//! does, counted.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures_rustls::rustls::CipherSuite;
use kepler_base::entry::ALIGNMENT;
use kepler_base::throttle::Throttle;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::links::Links;
use super::{ChunkStore, Inbound, Open, Refusal};

/// Bytes of a chunk that are handled at once, in bytes.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// Chunks of background traffic that this node sends to or asks of one peer at once. They have turns of their own and so
/// never wait before clients.
pub(super) const BACKGROUND_PER_PEER: usize = 4;

/// Calls this node makes to one peer at once.
pub(super) const CALLS_PER_PEER: usize = 128;

/// Chunks sent at the request of peers at once, over all peers; each is held whole.
const SERVE_SLOTS: usize = 8;

/// Chunks of background traffic received at once, over all peers, beside those of clients.
const BACKGROUND_RECEIVE_SLOTS: usize = 16;

/// Chunks of background traffic sent at the request of peers at once; each is held whole.
const BACKGROUND_SERVE_SLOTS: usize = 4;

/// Bytes of call bodies held at once, over all peers.
const CALL_BYTES: usize = 64 << 20;

/// Bytes of them that a permit stands for.
const CALL_UNIT_BYTES: usize = 1 << 10;

/// Calls that wait for the node to take them.
pub(super) const INBOUND_QUEUE: usize = 256;

/// Connections in all; more are refused.
pub(super) const CONNECTIONS: u32 = 4096;

/// Connections whose peer has not proved itself yet; more are refused.
pub(super) const PENDING_INCOMING: u32 = 128;

/// Dials under way; more fail at once.
pub(super) const PENDING_DIALS: u32 = 256;

/// From a TCP connection to a proved peer.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(10);

/// How long an open stream is waited for, dialling included.
pub(super) const CONNECT: Duration = Duration::from_secs(5);

/// How long a connection without streams is kept.
pub(super) const IDLE: Duration = Duration::from_secs(60);

/// Those bounds and deadlines of a swarm that differ from one to another; what they bound is waited for, not dropped.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Chunks this node sends to or asks of one peer at once.
    pub chunks_per_peer: usize,
    /// Chunks received at once, over all peers; each holds a few pieces of 256 KiB. Of these slots and those for other
    /// chunks one peer has [`Limits::share`] at most.
    pub receive_slots: usize,
    /// Connections opened to one peer when there is more to do than one carries.
    pub connections_per_peer: usize,
    /// How long a transfer may make no progress.
    pub stall: Duration,
    /// How long a request waits for a slot before it is refused as busy.
    pub slot_wait: Duration,
    /// How long a call waits for the node's answer before it fails.
    pub answer: Duration,
    /// The bound on background traffic; that of clients never meets it.
    pub throttle: Throttle,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            chunks_per_peer: 16,
            receive_slots: 12,
            connections_per_peer: 2,
            stall: Duration::from_secs(10),
            slot_wait: Duration::from_secs(5),
            answer: Duration::from_secs(30),
            throttle: Throttle::new(50_000_000),
        }
    }
}

impl Limits {
    /// How many of so many slots one peer may hold: it keeps nobody else out, however slow it is.
    pub fn share(slots: usize) -> usize {
        (slots - slots.div_ceil(4)).max(1)
    }

    /// Bytes of a chunk that go at once. What a client waits for has no pace; everything else has one.
    pub(super) fn piece(&self, pace: Option<Pace>) -> usize {
        if pace.is_some() { self.throttle.piece() } else { PIECE_BYTES }
    }

    /// Waits until a piece may go: at once without a pace, else once the bound on background traffic lets it pass.
    pub(super) async fn pass(&self, bytes: usize, pace: Option<Pace>) {
        if let Some(pace) = pace {
            self.throttle.take(bytes, pace).await;
        }
    }
}

/// A semaphore of so many permits, at least one.
pub(super) fn semaphore(permits: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS)))
}

/// What every inbound stream needs: the store, the node, and the slots that bound them.
pub(super) struct Server {
    pub limits: Limits,
    pub chunks: Arc<dyn ChunkStore>,
    pub inbound: mpsc::Sender<Inbound>,
    /// Opens streams to other members, once the swarm runs. Weak, because the swarm ends with its last handle.
    pub opener: OnceLock<mpsc::WeakSender<Open>>,
    pub receive_slots: Slots,
    pub serve_slots: Slots,
    pub background_receive_slots: Slots,
    pub background_serve_slots: Slots,
    pub call_budget: Arc<Semaphore>,
    pub buffers: BufferPool,
    pub counters: Arc<Counters>,
    pub tasks: TaskTracker,
    /// Once cancelled, requests for a slot are refused as busy.
    pub stop: CancellationToken,
}

impl Server {
    pub(super) fn new(
        limits: Limits,
        chunks: Arc<dyn ChunkStore>,
        inbound: mpsc::Sender<Inbound>,
        counters: Arc<Counters>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            chunks,
            inbound,
            opener: OnceLock::new(),
            receive_slots: Slots::new(limits.receive_slots),
            serve_slots: Slots::new(SERVE_SLOTS),
            background_receive_slots: Slots::new(BACKGROUND_RECEIVE_SLOTS),
            background_serve_slots: Slots::new(BACKGROUND_SERVE_SLOTS),
            call_budget: semaphore(CALL_BYTES / CALL_UNIT_BYTES + 1),
            buffers: BufferPool::new(limits.receive_slots * 8),
            limits,
            counters,
            tasks: TaskTracker::new(),
            stop,
        }
    }

    /// One of these slots for a peer; this node is busy if none came free in time.
    pub(super) async fn slot(&self, slots: &Slots, peer: NodeId) -> Result<Slot, Refusal> {
        self.in_time(slots.take(peer)).await
    }

    /// Memory for a body of a call of so many bytes; this node is busy if none came free in time.
    pub(super) async fn share(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Refusal> {
        let units = u32::try_from(bytes / CALL_UNIT_BYTES + 1).expect("bodies are bounded");
        self.in_time(self.call_budget.clone().acquire_many_owned(units)).await
    }

    async fn in_time<T>(
        &self,
        acquired: impl Future<Output = Result<T, AcquireError>>,
    ) -> Result<T, Refusal> {
        if self.stop.is_cancelled() {
            return Err(Refusal::Busy);
        }
        let acquired = tokio::time::timeout(self.limits.slot_wait, acquired).await;
        acquired.map_err(|_| Refusal::Busy)?.map_err(|_| Refusal::Busy)
    }

    /// Records that references of a chunk may have been lost, if its sender says so.
    pub(super) async fn note_recovered(&self, id: ChunkId, recovered: bool) -> Result<(), Refusal> {
        if recovered { self.ask(self.chunks.mark_recovered(id)).await } else { Ok(()) }
    }

    /// Waits for the store, but not for ever.
    pub(super) async fn ask<T>(&self, asked: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
        tokio::time::timeout(self.limits.answer, asked).await.unwrap_or(Err(Refusal::Busy))
    }
}

/// Slots for transfers, of which each peer has a part at most.
pub(super) struct Slots {
    all: Arc<Semaphore>,
    share: usize,
    /// Of peers that hold or wait for one.
    shares: Mutex<HashMap<NodeId, Weak<Semaphore>>>,
}

/// A slot that is held: one of its peer's, and one of all.
pub(super) type Slot = (OwnedSemaphorePermit, OwnedSemaphorePermit);

impl Slots {
    fn new(slots: usize) -> Self {
        Self { all: semaphore(slots), share: Limits::share(slots), shares: Mutex::default() }
    }

    #[cfg(test)]
    pub(super) fn free(&self) -> usize {
        self.all.available_permits()
    }

    async fn take(&self, peer: NodeId) -> Result<Slot, AcquireError> {
        // The peer's first: a peer that waits for its own share must not hold up others.
        let own = self.of(peer).acquire_owned().await?;
        Ok((own, Arc::clone(&self.all).acquire_owned().await?))
    }

    fn of(&self, peer: NodeId) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&peer).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = semaphore(self.share);
        shares.insert(peer, Arc::downgrade(&share));
        share
    }
}

/// Buffers of one piece each that are used again, so that none has to be cleared twice.
#[derive(Clone)]
pub(super) struct BufferPool {
    idle: Arc<Mutex<Vec<BytesMut>>>,
    max_idle: usize,
}

impl BufferPool {
    pub(super) fn new(max_idle: usize) -> Self {
        Self { idle: Arc::default(), max_idle }
    }

    /// A buffer of [`PIECE_BYTES`] with arbitrary content, from which a disk can write directly.
    pub(super) fn take(&self) -> BytesMut {
        let idle = self.idle.lock().pop();
        idle.unwrap_or_else(|| {
            let mut buffer = BytesMut::zeroed(PIECE_BYTES + ALIGNMENT);
            buffer.advance(buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT);
            buffer.truncate(PIECE_BYTES);
            buffer
        })
    }

    /// The first `length` bytes of a buffer; it comes back when the last of them is dropped.
    pub(super) fn freeze(&self, buffer: BytesMut, length: usize) -> Bytes {
        Bytes::from_owner(PooledBuffer { buffer, length, pool: self.clone() })
    }
}

struct PooledBuffer {
    buffer: BytesMut,
    length: usize,
    pool: BufferPool,
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        let mut idle = self.pool.idle.lock();
        if idle.len() < self.pool.max_idle {
            idle.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Bytes read from sockets, encryption and framing included.
    pub bytes_in: u64,
    /// Bytes written to sockets, encryption and framing included.
    pub bytes_out: u64,
    pub chunk_bytes_in: u64,
    pub chunk_bytes_out: u64,
    /// Connections now.
    pub connections: u32,
    /// Requests of this node under way.
    pub in_flight: usize,
    /// Requests of peers being served.
    pub serving: usize,
    /// What the last connection negotiated, such as `TLS13_AES_128_GCM_SHA256`; `None` before the first.
    pub cipher_suite: Option<String>,
}

/// The live form of [`Stats`].
#[derive(Default)]
pub(super) struct Counters {
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub chunk_bytes_in: AtomicU64,
    pub chunk_bytes_out: AtomicU64,
    pub cipher_suite: AtomicU16,
    pub connections: AtomicU32,
    pub paths: super::paths::Paths,
    /// Cloned for each request of this node while it is under way: the clones are counted.
    pub in_flight: Arc<()>,
    /// The same for requests of peers.
    pub serving: Arc<()>,
    pub links: Links,
}

impl Counters {
    /// What was counted so far.
    pub(super) fn read(&self) -> Stats {
        let suite = self.cipher_suite.load(Ordering::Relaxed);
        Stats {
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
            chunk_bytes_in: self.chunk_bytes_in.load(Ordering::Relaxed),
            chunk_bytes_out: self.chunk_bytes_out.load(Ordering::Relaxed),
            connections: self.connections.load(Ordering::Relaxed),
            in_flight: Arc::strong_count(&self.in_flight) - 1,
            serving: Arc::strong_count(&self.serving) - 1,
            cipher_suite: (suite != 0).then(|| format!("{:?}", CipherSuite::from(suite))),
        }
    }
}
