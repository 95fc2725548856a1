//! Writes a chunk as shards or copies. [`ChunkWrite`] decides what each node is sent and when that is enough; this file
//! encodes, starts the requests, and reports how they progress.
//!
//! Data shards are slices of the chunk, so an upload holds only the chunk and its parity.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use kepler_api::{Durability, LinkInfo};
use kepler_chunks::replicator::SendOutcome;
use kepler_chunks::throttle::Pace;
use kepler_chunks::write::{Answer, ChunkWrite, Failure, Request, Step, Terms};
use kepler_net::swarm::{PeerError, Refusal};
use kepler_types::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_types::link::{Direction, Link};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use kepler_types::sliced::SlicedChunk;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::forward::Role;
use super::mend::encode;
use super::send::Phase;
use super::{Chunks, PLACEMENT_DEADLINE, PlaceError, PlacedChunk, Source, Unavailable};
use crate::Share;

/// A copy to a straggler is left to the queue when its link has moved nothing for this long.
const STRAGGLER_STALL: Duration = Duration::from_secs(10);

/// How a request ended.
type FinishedRequest = (NodeId, Request, Result<Answer, PlaceError>);

struct ActiveWrite<'a> {
    chunks: &'a Chunks,
    id: ChunkId,
    dot: Dot,
    terms: Terms,
    machine: ChunkWrite,
    started: Instant,
    source: Source,
    shards: Vec<SlicedChunk>,
    /// The memory for a stored chunk that had to be fetched; an upload has its own.
    share: Option<Share>,
    /// The pieces that are on their way.
    pending: BTreeMap<NodeId, Arc<Mutex<Phase>>>,
    work: FuturesUnordered<BoxFuture<'static, FinishedRequest>>,
    /// Why this node did not store its own copy.
    local_failure: Option<PlaceError>,
}

impl Chunks {
    /// Brings copies of a chunk to its owners under `dot`, as `durability` asks. It may take any time, but fails after `within` or
    /// [`PLACEMENT_DEADLINE`] without progress.
    ///
    /// Unfinished transfers to peers are cancelled after a failure, and continue after a success if memory allows. The local
    /// write always continues, because cancelling it would leave a file without its row.
    ///
    /// # Errors
    /// [`PlaceError::NoQuorum`] or [`PlaceError::Stalled`] if too few acknowledged, [`PlaceError::NoRoom`] if the others were
    /// full, or what made this node's own copy fail if that is why.
    pub async fn place(
        &self,
        source: Source,
        dot: Dot,
        durability: Durability,
        within: Duration,
    ) -> Result<PlacedChunk, PlaceError> {
        self.write(source, None, dot, durability, Some(within)).await
    }

    /// Places a leaf of `size` bytes: as shards if the cluster has a scheme and all their owners take them, else as copies.
    ///
    /// # Errors
    /// As [`Chunks::place`].
    pub async fn place_leaf(
        &self,
        source: Source,
        size: usize,
        dot: Dot,
        durability: Durability,
        within: Duration,
    ) -> Result<PlacedChunk, PlaceError> {
        self.write(source, Some(size as u64), dot, durability, Some(within)).await
    }

    /// Delivers a queued copy as shards, in the background: a copy would only be converted and released again. Returns whether
    /// a stripe has all these references now. If `chunk` is given, missing shards are encoded and sent.
    pub(super) async fn deliver_shards(&self, id: ChunkId, dots: &[Dot], chunk: Option<&Chunk>) -> bool {
        let (Some(scheme), size) = (self.scheme(), chunk.map(|chunk| chunk.bytes().len() as u64)) else {
            return false;
        };
        for dot in dots {
            let is_placed = match chunk.map(|chunk| Source::Chunk(chunk.clone().into())) {
                Some(source) => self.write(source, size, *dot, Durability::Quorum, None).await.is_ok(),
                None => self.refer_owed(id, scheme, *dot).await,
            };
            if !is_placed {
                return false;
            }
        }
        !dots.is_empty()
    }

    fn write(
        &self,
        source: Source,
        leaf_size: Option<u64>,
        dot: Dot,
        durability: Durability,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<PlacedChunk, PlaceError>> {
        if within.is_some() {
            self.handles.swarm.throttle().serves_client();
        }
        let id = source.id();
        let terms = Terms { leaf_size, durability, ack_grace: self.shared.ack_grace, within };
        let (machine, started) =
            self.with_cluster(|cluster| (ChunkWrite::new(cluster, id, terms), cluster.now));
        let (shards, share, pending, work, local_failure) = Default::default();
        let placing = ActiveWrite {
            chunks: self,
            id,
            dot,
            terms,
            machine,
            started,
            source,
            shards,
            share,
            pending,
            work,
            local_failure,
        };
        placing.run().boxed()
    }
}

impl ActiveWrite<'_> {
    async fn run(mut self) -> Result<PlacedChunk, PlaceError> {
        let chunks = self.chunks;
        loop {
            let step = chunks.with_cluster(|cluster| self.machine.poll(cluster));
            while let Some((peer, event)) = self.machine.poll_event() {
                chunks.handles.swarm.links().to(peer).record(|link, now| event.record(link, now));
            }
            match step {
                Step::Send(requests) => self.send(requests).await?,
                Step::FallBack(late) => self.fall_back(late),
                Step::Wait(due) => {
                    let ended = chunks.until(due, self.work.next()).await;
                    self.report_progress();
                    match ended {
                        Some(ended) => self.handle_end(ended),
                        None => chunks.with_cluster(|cluster| self.machine.handle_timeout(cluster)),
                    }
                }
                Step::End(Ok(placed)) => {
                    self.finish_stragglers();
                    return Ok(chunks.note_placed(placed));
                }
                Step::End(Err(failure)) => {
                    // Background work finishes its other shards, so that a retry need not send them again.
                    while self.terms.within.is_none() && self.work.next().await.is_some() {}
                    let error = self.local_failure.take().unwrap_or_else(|| self.error(failure));
                    return Err(chunks.explain_no_room(error));
                }
            }
        }
    }

    async fn send(&mut self, requests: Vec<(NodeId, Request)>) -> Result<(), Unavailable> {
        let copies = requests.iter().filter(|(_, request)| *request == Request::Store(None));
        let targets = Vec::from_iter(copies.map(|(node, _)| *node));
        // The coordinator compresses once for all copies. A shard is compressed by the one node that stores it.
        if !targets.is_empty()
            && let Source::Chunk(chunk) = &mut self.source
        {
            self.chunks.handles.store.chunks().compress(chunk).await;
        }
        let mut roles = self.chunks.chain(&self.source, &targets);
        for (node, request) in requests {
            match request {
                Request::Refer(scheme) => {
                    let chunks = self.chunks.clone();
                    let id = self.id;
                    let dot = self.dot;
                    self.work.push(Box::pin(async move {
                        let intact = chunks.refer_intact(node, id, scheme, dot).await;
                        (node, request, Ok(intact.map_or(Answer::Failed, Answer::Referred)))
                    }));
                }
                Request::Store(None) => self.store(node, self.source.clone(), roles.remove(&node)),
                Request::Store(Some(shard)) => {
                    let shard = Box::pin(self.shard(shard)).await?;
                    self.machine.handle_progress(self.chunks.handles.swarm.links().now(), node);
                    self.store(node, Source::Chunk(shard), None);
                }
            }
        }
        Ok(())
    }

    /// Stores a piece in a task of its own. Dropping the work ends that, unless the piece is for this node.
    fn store(&mut self, node: NodeId, piece: Source, role: Option<Role>) {
        let chunks = self.chunks.clone();
        let dot = self.dot;
        let phase = Arc::<Mutex<Phase>>::default();
        let request = Request::Store(piece.id().shard());
        let is_background = self.terms.within.is_none();
        self.pending.insert(node, phase.clone());
        let task = self.chunks.handles.tasks.spawn(async move {
            if is_background && let Source::Chunk(shard) = &piece {
                let shard = shard.clone().join();
                let sent = Box::pin(chunks.store_piece(node, &shard, &[dot], false, Pace::Full)).await;
                return Ok(if matches!(sent, SendOutcome::Stored(_)) {
                    Answer::Stored
                } else {
                    Answer::Failed
                });
            }
            chunks.send_piece(node, piece, dot, role, &phase).await.map(|()| Answer::Stored)
        });
        let task = if node == self.chunks.me() {
            Either::Left(task)
        } else {
            Either::Right(AbortOnDropHandle::new(task))
        };
        self.work.push(task.map(move |ended| (node, request, ended.unwrap_or(Ok(Answer::Failed)))).boxed());
    }

    /// One shard. The first call fetches the chunk if necessary, and encodes it.
    async fn shard(&mut self, shard: Shard) -> Result<SlicedChunk, Unavailable> {
        let chunks = self.chunks;
        let id = self.id;
        let size = self.terms.leaf_size;
        if self.shards.is_empty() {
            let chunk = match &self.source {
                Source::Chunk(chunk) => chunk.clone(),
                Source::Id(_) => {
                    self.share =
                        Some(chunks.upload_share(size.unwrap_or(0) as usize, Durability::Quorum).await);
                    chunks.fetch_sized(id, size, None).await?.into()
                }
            };
            self.source = Source::Chunk(chunk.clone());
            let _share = chunks.shared.coding.take(chunk.size()).await;
            self.shards = encode(chunk, shard.scheme()).await.ok_or(Unavailable { id, nowhere: false })?;
        }
        Ok(self.shards[shard.index()].clone())
    }

    /// Cancels the transfers of shards to peers.
    fn fall_back(&mut self, late: Vec<NodeId>) {
        let links = self.chunks.handles.swarm.links();
        debug!(chunk = %self.id, "storing a chunk as copies, because not all owners took their shards");
        late.into_iter().for_each(|peer| links.to(peer).record(Link::handle_late_shard));
        (self.work, self.pending, self.local_failure, self.shards) = Default::default();
        self.started = links.now();
    }

    fn report_progress(&mut self) {
        let links = self.chunks.handles.swarm.links();
        for (node, phase) in &self.pending {
            let moved = match *phase.lock() {
                Phase::Fetching => links.last_received(),
                Phase::Following(source) => links.to(source).moved(Direction::Send),
                Phase::Waiting | Phase::Sending if *node == self.chunks.me() => None,
                Phase::Waiting | Phase::Sending => links.to(*node).moved(Direction::Send),
            };
            if let Some(at) = moved.filter(|at| *at > self.started) {
                self.machine.handle_progress(at, *node);
            }
        }
    }

    fn handle_end(&mut self, (node, request, result): FinishedRequest) {
        let links = self.chunks.handles.swarm.links();
        let is_here = node == self.chunks.me();
        self.pending.remove(&node);
        let answer = result.unwrap_or_else(|error| {
            debug!(peer = %node, chunk = %self.id, ?request, %error, "a piece was not stored");
            match error {
                PlaceError::Transfer(PeerError::Refused(Refusal::DiskFull)) => return Answer::Full,
                error if is_here => self.local_failure = Some(error),
                _ => {}
            }
            Answer::Failed
        });
        if !is_here && request == Request::Store(None) && answer == Answer::Stored {
            links.to(node).record(|link, now| link.handle_copy(now, true));
        }
        self.machine.handle_answer(links.now(), node, request, answer);
    }

    /// Lets copies to stragglers go on, as far as memory allows, so that the queue need not send their bytes again. If no
    /// byte was sent yet they are left to the queue. A copy that ends after `due`, or stalls, counts against its peer.
    fn finish_stragglers(self) {
        let Self { chunks, mut work, mut pending, .. } = self;
        let (Source::Chunk(chunk), Some(due)) = (self.source, self.machine.stragglers_due()) else { return };
        let bytes = chunk.size();
        let links = chunks.handles.swarm.links();
        pending.remove(&chunks.me());
        let begun =
            pending.iter().filter(|(_, phase)| bytes <= SMALL_BYTES || *phase.lock() == Phase::Sending);
        let begun: Vec<_> = begun.map(|(peer, _)| links.to(*peer)).collect();
        if begun.is_empty() {
            return;
        }
        let frame_bytes = chunk.frames().map_or(0, |_| chunk.transfer_size());
        let Some(share) = chunks.shared.stragglers.try_take(bytes + frame_bytes) else { return };
        let swarm = chunks.handles.swarm.clone();
        let stop = chunks.handles.tasks.stop().clone();
        chunks.handles.tasks.spawn(async move {
            let _share = share;
            let finishing = async {
                while let Some((node, _, result)) = work.next().await {
                    if pending.remove(&node).is_some() && matches!(result, Ok(Answer::Stored)) {
                        swarm.links().to(node).record(|link, now| link.handle_copy(now, now <= due));
                    }
                }
            };
            tokio::select! {
                () = finishing => {}
                _ = join_all(begun.iter().map(|link| link.stalled(STRAGGLER_STALL))) => {}
                () = stop.cancelled() => {}
            }
            for peer in pending.into_keys() {
                swarm.links().to(peer).record(|link, now| link.handle_copy(now, false));
            }
        });
    }

    fn error(&self, failure: Failure) -> PlaceError {
        match (failure, self.stalled_links()) {
            (Failure::NotTried, _) => {
                PlaceError::NotReady(self.chunks.handles.roster_status.borrow().reason())
            }
            (Failure::NoRoom, _) => PlaceError::NoRoom,
            (Failure::NoQuorum { answered, needed }, Some(links)) => {
                PlaceError::Stalled { answered, needed, links }
            }
            (Failure::NoQuorum { answered, needed }, None) => PlaceError::NoQuorum { answered, needed },
        }
    }

    /// Describes the links on which a large chunk moved and then stopped, although their peers are still members in good
    /// standing. `None` if there is none: then the peers are down, or their disks are at fault.
    fn stalled_links(&self) -> Option<String> {
        if !matches!(&self.source, Source::Chunk(chunk) if chunk.size() > SMALL_BYTES) {
            return None;
        }
        let view = self.chunks.view();
        let links = self.chunks.handles.swarm.links();
        let stalled = self.pending.keys().filter(|node| **node != self.chunks.me()).filter_map(|peer| {
            if view.fitness(peer).blames_disk() {
                return None;
            }
            let link = links.to(*peer).measured();
            let is_up = view.member(peer).is_some_and(|member| member.state.is_reachable());
            let measured = LinkInfo::from(&link).sending();
            let moved = link.half(Direction::Send).moved?;
            (is_up && moved > self.started && links.now().since(moved) >= PLACEMENT_DEADLINE / 2)
                .then(|| format!("{peer} ({measured})"))
        });
        let stalled: Vec<String> = stalled.collect();
        (!stalled.is_empty())
            .then(|| format!("the transfer stalled on the link to {}", stalled.join(" and to ")))
    }
}
