//! The way into a swarm: calls, chunks, and what may go wrong with them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use kepler_base::entry::Entry;
use kepler_base::throttle::Throttle;
use kepler_chunks::forwarding;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::fitness::Speed;
use kepler_types::link::Direction;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use libp2p::swarm::Stream;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::limits::{
    BACKGROUND_PER_PEER, BufferPool, CALLS_PER_PEER, CONNECT, Counters, Limits, Server, Stats, semaphore,
};
use super::line::{self, LINE_BYTES, LINE_DOTS, LINE_IDS, Line, Question, shards};
use super::links::{Link, Links};
use super::ping::{self, PingKind};
use super::proof::ClusterKeys;
use super::transfer::Hop;
use super::{
    How, Lane, MAX_BODY_BYTES, MAX_DOTS, MAX_IDS, Open, OpenError, Part, PeerError, Protocol, Refusal,
    Service, calls, transfer,
};

/// The way into a running swarm; cheap to clone.
///
/// Requests beyond what [`Limits`] allows at once wait for their turn, within their deadline.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    commands: mpsc::Sender<Open>,
    limits: Limits,
    counters: Arc<Counters>,
    buffers: BufferPool,
    keys: ClusterKeys,
    turns: Mutex<BTreeMap<NodeId, Turns>>,
    lines: Mutex<BTreeMap<(NodeId, LineKind), Line>>,
    stop: CancellationToken,
    /// Done once the driver has ended.
    driver: Shared<BoxFuture<'static, ()>>,
}

/// How long libp2p is given to notice that a connection has ended, before the next attempt.
const RETRY_AFTER: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(250)];

/// Peers above which those without requests are forgotten.
const MOST_TURNS: usize = 4096;

/// Bytes of small chunks that may be under way on the line of the calls, which wait behind them.
const SHARED_LINE_BYTES: usize = 96 << 10;

/// Which of the two lines to a peer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LineKind {
    /// Calls, and small chunks up to [`SHARED_LINE_BYTES`].
    Shared,
    /// Further small chunks, and questions about many chunks.
    Overflow,
}

/// What may be under way to one peer.
#[derive(Clone)]
struct Turns {
    chunks: Arc<Semaphore>,
    background: Arc<Semaphore>,
    calls: Arc<Semaphore>,
    /// Small chunks, and the bytes of those on the shared line.
    small_chunks: Arc<Semaphore>,
    shared_line: Arc<Semaphore>,
}

impl Turns {
    fn in_use(&self) -> bool {
        [&self.chunks, &self.background, &self.calls, &self.small_chunks]
            .iter()
            .any(|turns| Arc::strong_count(turns) > 1)
    }
}

impl Handle {
    pub(super) fn new(
        node: NodeId,
        commands: mpsc::Sender<Open>,
        server: &Server,
        keys: ClusterKeys,
        driver: JoinHandle<()>,
    ) -> Self {
        let turns = Mutex::default();
        let lines = Mutex::default();
        // How it ended: there is nobody left to tell.
        let driver = driver.map(drop).boxed().shared();
        let inner = Inner {
            node,
            commands,
            limits: server.limits.clone(),
            counters: server.counters.clone(),
            buffers: server.buffers.clone(),
            keys,
            turns,
            lines,
            stop: server.stop.clone(),
            driver,
        };
        Self { inner: Arc::new(inner) }
    }

    /// The bound on background traffic, which gives way to clients.
    pub fn throttle(&self) -> &Throttle {
        &self.inner.limits.throttle
    }

    /// The measured links to the other members.
    pub fn links(&self) -> &Links {
        &self.inner.counters.links
    }

    /// Uses these cluster keys for every connection made from now on: the first is proved, each is
    /// accepted. Where one is accepted or proved no more, all connections are made anew.
    pub fn set_cluster_keys(&self, keys: Vec<[u8; 32]>) {
        self.inner.keys.replace(keys);
    }

    /// Asks a member and waits for its answer, connecting first if need be.
    ///
    /// Where a connection breaks before the answer came, the call is made again on another one: a service
    /// may see a call twice, and must not mind.
    ///
    /// # Errors
    /// See [`PeerError`]. Only [`PeerError::TooLarge`] says that the peer did not act.
    pub async fn call(
        &self,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, PeerError> {
        if body.len() > MAX_BODY_BYTES {
            return Err(PeerError::TooLarge(body.len()));
        }
        if body.len() <= LINE_BYTES {
            let asking = async {
                let _turn = turn(self.turns(to).calls).await;
                let asked = Instant::now();
                let answer = self.on_line(to, LineKind::Shared, Question::call(service, body)).await?;
                self.links().to(to).record(|link, now| link.handle_answer(now, asked.elapsed()));
                Ok(answer)
            };
            return tokio::time::timeout(deadline, asking).await.unwrap_or(Err(PeerError::TimedOut));
        }
        let body = &body[..];
        let limits = &self.inner.limits;
        let calling = async {
            let _turn = turn(self.turns(to).calls).await;
            let _busy = self.inner.counters.in_flight.clone();
            self.attempt(to, Protocol::Call(service), |stream| calls::call(stream, body, limits)).await
        };
        // Boxed, or each call by line would carry the kilobytes of this future along.
        tokio::time::timeout(deadline, Box::pin(calling)).await.unwrap_or(Err(PeerError::TimedOut))
    }

    /// Makes one attempt at a call that only the holder of this identity key may read, whichever node has the name by now.
    pub async fn call_pinned(
        &self,
        to: NodeId,
        identity: [u8; 32],
        service: Service,
        body: &[u8],
        deadline: Duration,
    ) -> Result<Bytes, PeerError> {
        let calling = async {
            let _turn = turn(self.turns(to).calls).await;
            let Lane { stream, _load } = self.open(to, Some(identity), Protocol::Call(service)).await?;
            calls::call(stream, body, &self.inner.limits).await
        };
        tokio::time::timeout(deadline, Box::pin(calling)).await.unwrap_or(Err(PeerError::TimedOut))
    }

    /// Puts a chunk and its references on a member's disk. If it has the chunk, no byte of it is sent.
    ///
    /// It fails when it stalls, however long it has taken. References beyond [`MAX_DOTS`] go in further offers.
    ///
    /// # Errors
    /// See [`PeerError`]; after [`PeerError::Unreachable`] and [`PeerError::TimedOut`] the
    /// peer may have stored it all the same.
    pub async fn push(
        &self,
        to: NodeId,
        chunk: impl Into<SlicedChunk>,
        dots: &[Dot],
    ) -> Result<(), PeerError> {
        self.push_as(to, &chunk.into(), dots, How::default()).await.map(drop)
    }

    /// The same where a client does not wait for it, or more is to be said: see [`How`]. Says whether bytes were sent.
    ///
    /// # Errors
    /// As [`Handle::push`].
    pub async fn push_as(
        &self,
        to: NodeId,
        chunk: &SlicedChunk,
        dots: &[Dot],
        how: How,
    ) -> Result<bool, PeerError> {
        let hop = &self.hop(to);
        let bytes = chunk.size() as u64;
        let background = how.pace.is_some();
        // A line has no pace, and says nothing of lost references.
        let by_line = bytes <= LINE_BYTES as u64 && !background && !how.recovered;
        let mut sent = false;
        for page in pages(dots) {
            if by_line && page.len() <= LINE_DOTS {
                self.push_small(to, &hop.link, chunk, page).await?;
                sent = true;
            } else {
                let push = |stream| transfer::push(stream, chunk, page, how, hop);
                // Boxed, so that the future of a small push stays small.
                sent |= Box::pin(self.transfer(to, background, push)).await?;
            }
        }
        Ok(sent)
    }

    /// Puts small chunks on a member's disk as background traffic, at most [`MAX_PACKED`](super::MAX_PACKED) of
    /// [`MAX_PACK_BYTES`](super::MAX_PACK_BYTES) together. For each the bytes that were sent, none if it was there; `None` where it
    /// was not taken.
    ///
    /// # Errors
    /// As [`Handle::push`].
    pub async fn push_pack(
        &self,
        to: NodeId,
        pack: &[Entry],
        pace: Pace,
    ) -> Result<Vec<Option<u64>>, PeerError> {
        let hop = &self.hop(to);
        let push = |stream| transfer::push_pack(stream, pack, pace, hop);
        self.throttle().beside_clients(self.transfer(to, true, push)).await
    }

    /// Adds references to a chunk if a member has it, which hashes its copy again, and says whether it
    /// does. No byte of the chunk is sent.
    pub async fn adopt(&self, at: NodeId, id: ChunkId, dots: &[Dot]) -> Result<bool, PeerError> {
        let limits = &self.inner.limits;
        for page in pages(dots) {
            let adopt = |stream| transfer::adopt(stream, id, page, limits);
            if !self.transfer(at, false, adopt).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Gets a chunk from a member; what is returned has been verified. With a pace it is background traffic, for which
    /// no client waits.
    pub async fn fetch(&self, from: NodeId, id: ChunkId, pace: Option<Pace>) -> Result<Chunk, PeerError> {
        let hop = &self.hop(from);
        self.transfer(from, pace.is_some(), |stream| transfer::fetch(stream, id, pace, hop)).await
    }

    /// Gets a shard for a client from a member, verified, in pieces that can go to the client as they are.
    pub async fn fetch_shard(&self, from: NodeId, id: ChunkId) -> Result<SlicedChunk, PeerError> {
        let hop = &self.hop(from);
        let pool = &self.inner.buffers;
        self.transfer(from, false, |stream| transfer::fetch_shard(stream, id, pool, hop)).await
    }

    /// Gets a part of a chunk in pieces from a member, which checks it by the sums of its blocks.
    pub async fn fetch_part(&self, from: NodeId, id: ChunkId, part: Part) -> Result<Vec<Bytes>, PeerError> {
        let hop = &self.hop(from);
        let pool = &self.inner.buffers;
        self.transfer(from, false, |stream| transfer::fetch_part(stream, id, part, pool, hop)).await
    }

    /// Has a member fetch a chunk from `source` and put it on its disk, with at most [`MAX_DOTS`] references.
    ///
    /// # Errors
    /// As [`Handle::push`]; [`PeerError::Missing`] if the member could not fetch it over a direct connection.
    pub async fn pull(
        &self,
        to: NodeId,
        chunk: &SlicedChunk,
        dots: &[Dot],
        source: NodeId,
    ) -> Result<(), PeerError> {
        let hop = &self.hop(to);
        let silence = forwarding::silence(&hop.link.measured());
        self.transfer(to, false, |stream| transfer::pull(stream, chunk, dots, source, silence, hop)).await
    }

    /// Asks a member which of these chunks it has; the answers are in the order asked.
    pub async fn held(&self, at: NodeId, ids: Vec<ChunkId>) -> Result<Vec<bool>, PeerError> {
        let limits = &self.inner.limits;
        let mut present = Vec::with_capacity(ids.len());
        for page in ids.chunks(MAX_IDS) {
            let asking = self.transfer(at, false, |stream| transfer::held(stream, page, limits));
            present.extend(asking.await?);
        }
        Ok(present)
    }

    /// Adds a reference to each of these chunks that a member has and hashed lately; which those are, in the order asked.
    pub async fn refer(&self, at: NodeId, ids: Vec<ChunkId>, dot: Dot) -> Result<Vec<bool>, PeerError> {
        let limits = &self.inner.limits;
        let mut referred = Vec::with_capacity(ids.len());
        for page in ids.chunks(MAX_IDS) {
            let refer = |stream| transfer::refer(stream, page, dot, limits);
            referred.extend(self.transfer(at, false, refer).await?);
        }
        Ok(referred)
    }

    /// The same for at most [`MAX_REFERENCES`](super::MAX_REFERENCES) references of several writes, on a line. Copies and
    /// restores of small files come by the thousand, and a stream would cost more than the rest of the write.
    pub async fn refer_page(&self, at: NodeId, page: &[(ChunkId, Dot)]) -> Result<Vec<bool>, PeerError> {
        let count = page.len();
        // A page consists of small requests, and has their timeout.
        let answer = self.about_chunks(at, count.min(LINE_IDS), Question::refer_page(page)).await?;
        self.links().to(at).record(|link, now| link.half_mut(Direction::Send).moved = Some(now));
        Ok((0..count).map(|index| answer.get(index) == Some(&1)).collect())
    }

    /// Asks a member which shards it holds of each of these chunks; `None` stands for a whole copy.
    pub async fn pieces(&self, at: NodeId, ids: Vec<ChunkId>) -> Result<Vec<Vec<Option<Shard>>>, PeerError> {
        let mut pieces = Vec::with_capacity(ids.len());
        for page in ids.chunks(shards::MAX_IDS) {
            let answer = self.about_chunks(at, page.len(), shards::pieces(page)).await?;
            pieces.extend(shards::read_answer(&answer, page.len())?);
        }
        Ok(pieces)
    }

    /// Adds a reference to each shard of `scheme` that a member holds of these chunks and has verified lately. Returns those
    /// shards, in the order asked.
    pub async fn refer_shards(
        &self,
        at: NodeId,
        ids: Vec<ChunkId>,
        scheme: Scheme,
        dot: Dot,
    ) -> Result<Vec<Vec<Shard>>, PeerError> {
        let mut referred = Vec::with_capacity(ids.len());
        for page in ids.chunks(shards::MAX_IDS) {
            let answer = self.about_chunks(at, page.len(), shards::refer(page, scheme, dot)).await?;
            self.links().to(at).record(|link, now| link.half_mut(Direction::Send).moved = Some(now));
            let of_scheme = |pieces: Vec<Option<Shard>>| -> Vec<Shard> {
                pieces.into_iter().flatten().filter(|shard| shard.scheme() == scheme).collect()
            };
            referred.extend(shards::read_answer(&answer, page.len())?.into_iter().map(of_scheme));
        }
        Ok(referred)
    }

    /// Whether a member answers on a stream within `deadline`. It waits for no turn, and measures the round trip.
    pub async fn ping(&self, to: NodeId, deadline: Duration) -> bool {
        self.ping_as(to, PingKind::Plain, deadline).await.is_some()
    }

    /// The same for any kind of ping. Returns the speed that the member has reported, which is unknown after a plain one.
    pub async fn ping_as(&self, to: NodeId, kind: PingKind, deadline: Duration) -> Option<Speed> {
        let ping = async |stream: Stream| {
            let sent = Instant::now();
            let speed = ping::send(stream, kind).await?;
            // On a slow link the padding takes longer than the round trip.
            if kind != PingKind::Padded {
                self.links().to(to).record(|link, now| link.handle_ping(now, sent.elapsed()));
            }
            Ok(speed)
        };
        tokio::time::timeout(deadline, self.attempt(to, Protocol::Ping, ping)).await.ok()?.ok()
    }

    /// Ends the swarm: takes nothing new, lets requests of peers finish, closes all connections; within
    /// seconds. Requests of this node fail from now on. Further calls wait for the first.
    pub async fn shutdown(&self) {
        self.inner.stop.cancel();
        self.inner.driver.clone().await;
    }

    /// Waits until the swarm has ended or is ending, by [`Handle::shutdown`] or by a fault.
    pub async fn closed(&self) {
        self.inner.commands.closed().await;
    }

    /// Which members are reached through relays, and which relay for this node.
    pub fn paths(&self) -> &super::paths::Paths {
        &self.inner.counters.paths
    }

    pub fn stats(&self) -> Stats {
        self.inner.counters.read()
    }

    fn hop(&self, peer: NodeId) -> Hop<'_> {
        Hop::new(peer, &self.inner.limits, &self.inner.counters)
    }

    /// Ends once no chunk has moved on a link, in either direction, for as long as one exchange may wait for its answer.
    async fn gone_quiet(&self, link: &Link) {
        let limits = &self.inner.limits;
        link.stalled(CONNECT + limits.slot_wait + limits.stall + limits.answer).await;
    }

    /// Runs one transfer in its turn. Each of its steps ends when it stalls, so the whole has no deadline.
    async fn transfer<T, F: Future<Output = Result<T, PeerError>>>(
        &self,
        to: NodeId,
        background: bool,
        run: impl Fn(Stream) -> F,
    ) -> Result<T, PeerError> {
        let turns = self.turns(to);
        let link = self.links().to(to);
        let _turn = tokio::select! {
            biased;
            turn = turn(if background { turns.background } else { turns.chunks }) => turn,
            () = self.gone_quiet(&link) => return Err(PeerError::TimedOut),
        };
        let _busy = self.inner.counters.in_flight.clone();
        loop {
            let asked = self.links().now();
            // Boxed, or each small chunk would carry the kilobytes of this future along.
            let result = Box::pin(self.attempt(to, Protocol::Transfer, &run)).await;
            // On a slow link this node's own transfers hold the peer's slots for longer than a request waits for one.
            let is_queued = || {
                self.links().now().since(asked) >= self.inner.limits.slot_wait / 2
                    && link.last_moved().is_some_and(|moved| moved > asked)
            };
            if !(matches!(result, Err(PeerError::Refused(Refusal::Busy))) && is_queued()) {
                return result;
            }
        }
    }

    /// Asks about so many chunks on a line. Calls do not wait behind a long question.
    async fn about_chunks(&self, at: NodeId, chunks: usize, question: Question) -> Result<Bytes, PeerError> {
        let (kind, patience) = match chunks <= LINE_IDS {
            true => (LineKind::Shared, self.links().patience().timeout(CONNECT)),
            false => (LineKind::Overflow, self.inner.limits.answer),
        };
        let asking = async {
            let _turn = turn(self.turns(at).small_chunks).await;
            self.on_line(at, kind, question).await
        };
        // The turn and the answer may wait behind chunks, and behind the references of other writes.
        let link = self.links().to(at);
        tokio::select! {
            biased;
            answer = asking => answer,
            () = link.stalled(patience) => Err(PeerError::TimedOut),
        }
    }

    /// Sends a small chunk whole, on a line.
    async fn push_small(
        &self,
        to: NodeId,
        link: &Link,
        chunk: &SlicedChunk,
        dots: &[Dot],
    ) -> Result<(), PeerError> {
        let turns = self.turns(to);
        let bytes = chunk.size();
        let pushing = async {
            let _turn = turn(turns.small_chunks).await;
            let room = turns.shared_line.try_acquire_many(bytes as u32);
            let kind = if room.is_ok() { LineKind::Shared } else { LineKind::Overflow };
            self.on_line(to, kind, Question::push(chunk, dots)).await
        };
        tokio::select! {
            biased;
            pushed = pushing => pushed?,
            () = self.gone_quiet(link) => return Err(PeerError::TimedOut),
        };
        link.record(|link, now| link.half_mut(Direction::Send).moved = Some(now));
        self.inner.counters.chunk_bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Opens a stream and talks on it, again if the connection turns out to be one that is just ending:
    /// closed as idle by the other end, or not admitted by a peer whose view is behind.
    async fn attempt<T, F: Future<Output = Result<T, PeerError>>>(
        &self,
        to: NodeId,
        protocol: Protocol,
        talk: impl Fn(Stream) -> F,
    ) -> Result<T, PeerError> {
        for pause in RETRY_AFTER {
            match self.open(to, None, protocol).await {
                Ok(Lane { stream, _load }) => match talk(stream).await {
                    Err(PeerError::Unreachable(_)) => {}
                    done => return done,
                },
                Err(OpenError::Stream(_)) => {}
                Err(unreachable) => return Err(unreachable.into()),
            }
            tokio::time::sleep(pause).await;
        }
        let Lane { stream, _load } = self.open(to, None, protocol).await?;
        talk(stream).await
    }

    /// Asks on a line to a member, again if that line turns out to have ended. The caller sets the deadline.
    async fn on_line(&self, to: NodeId, kind: LineKind, question: Question) -> Result<Bytes, PeerError> {
        let _busy = self.inner.counters.in_flight.clone();
        for pause in RETRY_AFTER {
            match line::ask(self.line(to, kind), question.clone()).await {
                Err(OpenError::Stream(_)) => tokio::time::sleep(pause).await,
                done => return Ok(done??),
            }
        }
        Ok(line::ask(self.line(to, kind), question).await??)
    }

    fn line(&self, to: NodeId, kind: LineKind) -> Line {
        let mut lines = self.inner.lines.lock();
        if let Some(line) = lines.get(&(to, kind)).filter(|line| !line.is_closed()) {
            return line.clone();
        }
        if lines.len() >= MOST_TURNS {
            lines.retain(|_, line| !line.is_closed());
        }
        let handle = self.clone();
        // Dropped once it is open: a line keeps no swarm alive.
        let opening = async move { handle.open(to, None, Protocol::Line).await };
        let line = line::open(opening, self.inner.stop.clone(), self.inner.limits.stall);
        lines.insert((to, kind), line.clone());
        line
    }

    async fn open(
        &self,
        to: NodeId,
        identity: Option<[u8; 32]>,
        protocol: Protocol,
    ) -> Result<Lane, OpenError> {
        let inner = &self.inner;
        let gone = || OpenError::Dial("this node is shutting down".into());
        if to == inner.node {
            return Err(OpenError::Dial("it is this node itself".into()));
        }
        if inner.stop.is_cancelled() {
            return Err(gone());
        }
        let (reply, opened) = oneshot::channel();
        let opening = async {
            inner.commands.send(Open { identity, to, protocol, reply }).await.map_err(|_| gone())?;
            opened.await.unwrap_or_else(|_| Err(OpenError::Stream("the connection ended".into())))
        };
        let late = || OpenError::Dial(format!("no connection within {CONNECT:?}"));
        tokio::time::timeout(CONNECT, opening).await.unwrap_or_else(|_| Err(late()))
    }

    fn turns(&self, node: NodeId) -> Turns {
        let mut turns = self.inner.turns.lock();
        let fresh = || Turns {
            chunks: semaphore(self.inner.limits.chunks_per_peer),
            background: semaphore(BACKGROUND_PER_PEER),
            calls: semaphore(CALLS_PER_PEER),
            small_chunks: semaphore(CALLS_PER_PEER),
            shared_line: semaphore(SHARED_LINE_BYTES),
        };
        if turns.len() >= MOST_TURNS {
            turns.retain(|_, turns| turns.in_use());
        }
        turns.entry(node).or_insert_with(fresh).clone()
    }
}

async fn turn(turns: Arc<Semaphore>) -> OwnedSemaphorePermit {
    turns.acquire_owned().await.expect("turns are never closed")
}

/// References in pages that one offer carries, of which there is at least one.
fn pages(dots: &[Dot]) -> impl Iterator<Item = &[Dot]> {
    let (first, rest) = dots.split_at(dots.len().min(MAX_DOTS));
    std::iter::once(first).chain(rest.chunks(MAX_DOTS))
}
