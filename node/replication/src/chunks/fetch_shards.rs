//! Reads a chunk that may be coded. [`Retrieval`] decides which pieces to ask for; this file fetches and decodes them.
//!
//! If a stripe lacks a shard, the reader asks the replicator for a review. If a shard has the wrong content, the reader has
//! `wrong_shards` replace it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use kepler_base::telemetry::Purpose;
use kepler_chunks::coding::codec::DecodeError;
use kepler_chunks::coding::retrieval::{Holder, Request, Retrieval, Step};
use kepler_chunks::coding::{codec, retrieval};
use kepler_chunks::throttle::Pace;
use kepler_net::swarm::{Link, Part, PeerError};
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::link::Direction::Receive;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use kepler_types::time::Instant;
use kepler_types::view::State;
use kepler_types::{link, shard};
use tracing::{debug, warn};

use super::fetch::{CHECK_EVERY, GIVE_UP_AFTER, Local};
use super::locate::Lookup;
use super::{Chunks, Fetched, Retrieved, Unavailable};

/// How long this node's disk may take before other holders are asked too.
const LOCAL_HEDGE_AFTER: Duration = Duration::from_secs(2);

/// What is to be read.
pub(super) struct Wanted<'a> {
    pub id: ChunkId,
    /// The size of the chunk, if it is known.
    pub size: Option<u64>,
    /// The bytes to read; `None` for the whole chunk, verified against its CID.
    pub part: Option<Range<u64>>,
    /// The chunks that the reader wants next.
    pub following: &'a [ChunkId],
    /// The pace of background traffic, which is not hedged.
    pub pace: Option<Pace>,
}

/// Why a chunk could not be read from its pieces.
pub(super) enum Failure {
    /// Pieces exist or may exist, but too few could be had.
    TooFew,
    /// Every reachable member has answered that it holds no piece.
    NoTrace,
}

/// What a holder has sent.
enum Answer {
    Whole(Chunk),
    Part(Fetched),
}

enum Event {
    Answered(usize, Result<Answer, PeerError>),
    Found(Lookup),
}

/// A request that has not been answered.
struct Asked {
    node: NodeId,
    /// `None` for this node.
    link: Option<Link>,
    read: link::Read,
    is_late: bool,
}

/// One read in progress.
struct Reading<'a> {
    chunks: &'a Chunks,
    wanted: &'a Wanted<'a>,
    machine: Retrieval,
    work: FuturesUnordered<BoxFuture<'a, Event>>,
    open: BTreeMap<usize, Asked>,
    answers: BTreeMap<usize, Answer>,
    /// The shards of the attempts to decode that have failed, by request, with their holders.
    suspects: BTreeMap<usize, (NodeId, Chunk)>,
    /// The nodes that have failed a request.
    failed: BTreeSet<NodeId>,
    /// When the read began, or a piece last arrived.
    moved: Instant,
    /// Whether a member has or had a piece, or did not say.
    has_trace: bool,
}

impl Chunks {
    /// The whole chunk, verified against its CID: from local pieces first, then from a copy or k shards. `holders` are the
    /// known pieces; if they are not enough, the members are asked. With a pace it is background traffic.
    ///
    /// # Errors
    /// [`Unavailable`] if too few intact pieces can be had.
    pub async fn assemble(
        &self,
        id: ChunkId,
        holders: &[(NodeId, ChunkId)],
        pace: Option<Pace>,
    ) -> Result<Chunk, Unavailable> {
        let id = id.whole();
        let holders = holders.iter().map(|(node, piece)| (*node, piece.shard())).collect();
        let retrieved =
            self.retrieve(&Wanted { id, size: None, part: None, following: &[], pace }, holders).await;
        retrieved.map(Retrieved::into_whole).map_err(|_| Unavailable { id, nowhere: false })
    }

    /// Reads from the pieces of a chunk, beginning with those that `holders` are believed to have.
    pub(super) async fn retrieve(
        &self,
        wanted: &Wanted<'_>,
        holders: Vec<Holder>,
    ) -> Result<Retrieved, Failure> {
        let mut reading = Reading {
            chunks: self,
            wanted,
            machine: Retrieval::new(self.me(), wanted.size.zip(wanted.part.clone()), Vec::new()),
            work: FuturesUnordered::new(),
            open: BTreeMap::new(),
            answers: BTreeMap::new(),
            suspects: BTreeMap::new(),
            failed: BTreeSet::new(),
            moved: self.handles.swarm.links().now(),
            has_trace: false,
        };
        reading.consider(holders);
        reading.run().await
    }

    /// The chunk from k shards of one scheme, verified against its CID.
    pub(super) async fn decode(&self, shards: Vec<Chunk>) -> Option<Chunk> {
        self.decode_by(shards, codec::decode).await
    }

    /// The bytes `part` of a chunk from k shards of one scheme, checked only by the shards' checksums.
    async fn decode_part(&self, shards: Vec<Chunk>, part: Range<u64>) -> Option<Vec<Fetched>> {
        let parts = self.decode_by(shards, |shards| codec::decode_part(shards, part)).await?;
        Some(parts.into_iter().map(Fetched::InChunk).collect())
    }

    async fn decode_by<T: Send + 'static>(
        &self,
        shards: Vec<Chunk>,
        decode: impl FnOnce(&[Chunk]) -> Result<T, DecodeError> + Send + 'static,
    ) -> Option<T> {
        let id = shards.first()?.id().whole();
        let _share = self.shared.coding.take(shards.iter().map(|shard| shard.bytes().len()).sum()).await;
        let decoded = tokio::task::spawn_blocking(move || decode(&shards)).await.ok()?;
        decoded.inspect_err(|error| warn!(chunk = %id, %error, "could not decode a chunk")).ok()
    }

    async fn read_local_piece(&self, piece: ChunkId, part: Option<Part>) -> Result<Answer, PeerError> {
        if let Some(Part { size, skip, take }) = part
            && let Some(pieces) = self.handles.store.chunks().read_part(piece, size, skip..skip + take).await
        {
            return Ok(Answer::Part(Fetched::Pieces(pieces)));
        }
        match self.read_local(piece).await {
            Local::Intact(chunk) => Ok(Answer::Whole(chunk)),
            Local::Missing => Err(PeerError::Missing),
            Local::Damaged | Local::Quarantined => Err(PeerError::Corrupt),
        }
    }

    async fn read_remote_piece(
        &self,
        peer: NodeId,
        piece: ChunkId,
        part: Option<Part>,
        pace: Option<Pace>,
    ) -> Result<Answer, PeerError> {
        let swarm = &self.handles.swarm;
        let purpose = if pace.is_some() { Purpose::Background } else { Purpose::Client };
        Ok(match part {
            Some(part) => {
                let bytes = self.counted(purpose, swarm.fetch_part(peer, piece, part), Bytes::len).await?;
                Answer::Part(Fetched::InChunk(bytes))
            }
            None => {
                let fetching = swarm.fetch(peer, piece, pace);
                Answer::Whole(self.counted(purpose, fetching, |chunk| chunk.bytes().len()).await?)
            }
        })
    }
}

impl Reading<'_> {
    async fn run(mut self) -> Result<Retrieved, Failure> {
        let (chunks, wanted) = (self.chunks, self.wanted);
        loop {
            match self.machine.poll() {
                Step::Ask(number, request) => self.ask(number, request),
                Step::LookUp => {
                    self.work.push(chunks.look_up(wanted.id, wanted.following).map(Event::Found).boxed())
                }
                Step::Wait => match tokio::time::timeout(CHECK_EVERY, self.work.next()).await {
                    Ok(Some(Event::Answered(number, answer))) => self.answered(number, answer),
                    Ok(Some(Event::Found(lookup))) => self.found(lookup),
                    Ok(None) => return Err(Failure::TooFew),
                    Err(_) if wanted.pace.is_some() => {}
                    Err(_) if self.is_stalled() => return Err(Failure::TooFew),
                    Err(_) => self.hedge(),
                },
                Step::Join(ranges) => {
                    let parts: Option<Vec<Fetched>> =
                        ranges.into_iter().map(|(number, range)| self.part(number, range)).collect();
                    return self.finish(parts.map(Retrieved::Parts)).await;
                }
                Step::Take(number) => {
                    let chunk = self.whole(number);
                    return self.finish(chunk.map(Retrieved::Whole)).await;
                }
                Step::Decode(numbers) => {
                    let shards: Vec<Chunk> =
                        numbers.iter().filter_map(|number| self.whole(*number)).collect();
                    let shard = shards.first().and_then(|shard| shard.id().shard()).ok_or(Failure::TooFew)?;
                    let decoded = match self.machine.part() {
                        Some(part) => chunks.decode_part(shards, part).await.map(Retrieved::Parts),
                        None => chunks.decode(shards).await.map(Retrieved::Whole),
                    };
                    if decoded.is_some() {
                        return self.finish(decoded).await;
                    }
                    for number in numbers {
                        let suspect =
                            self.whole(number).map(|piece| (number, (self.machine.holder_of(number), piece)));
                        self.suspects.extend(suspect);
                    }
                    self.machine.handle_undecodable(shard.scheme());
                }
                Step::GiveUp if self.has_trace => return Err(Failure::TooFew),
                Step::GiveUp => return Err(Failure::NoTrace),
            }
        }
    }

    /// Hands the reachable holders to the machine, those on the fastest links first.
    fn consider(&mut self, mut holders: Vec<Holder>) {
        let (me, view, links) = (self.chunks.me(), self.chunks.view(), self.chunks.handles.swarm.links());
        let (state, now) = (|node: &NodeId| view.member(node).map(|member| member.state), links.now());
        holders.retain(|(node, _)| *node == me || state(node).is_some_and(State::is_reachable));
        for (node, _) in holders.iter().filter(|(node, _)| *node != me) {
            if state(node) == Some(State::Suspect) || links.to(*node).measured().has_failed_lately(now) {
                self.machine.handle_slow(*node);
            }
        }
        holders.sort_by_cached_key(|(node, shard)| {
            (*node != me).then(|| links.to(*node).measured().read_time(now, self.stored_bytes(*shard)))
        });
        self.machine.handle_holders(holders);
    }

    /// The size of a piece, or an estimate if that of the chunk is unknown.
    fn stored_bytes(&self, shard: Option<Shard>) -> u64 {
        stored_bytes(shard, self.wanted.size.unwrap_or(self.chunks.shared.unknown_bytes as u64))
    }

    fn ask(&mut self, number: usize, Request { holder: (node, shard), part }: Request) {
        let (chunks, pace, piece) = (self.chunks, self.wanted.pace, self.wanted.id.piece(shard));
        let (swarm, size) = (&chunks.handles.swarm, self.stored_bytes(shard));
        let part = part.map(|range| Part { size, skip: range.start, take: range.end - range.start });
        let link = (node != chunks.me()).then(|| swarm.links().to(node));
        let ahead = link.as_ref().map_or(0, |link| link.measured().half(Receive).queued);
        let read =
            link::Read { asked: swarm.links().now(), bytes: part.map_or(size, |part| part.take), ahead };
        let ticket = link.as_ref().filter(|_| pace.is_none()).map(|link| link.enqueue(Receive, read.bytes));
        // A chunk of unknown size may be small, so it does not wait for the window.
        let waits = self.wanted.size.is_some();
        if pace.is_none() {
            swarm.throttle().serves_client();
        }
        self.open.insert(number, Asked { node, link, read, is_late: false });
        self.work.push(Box::pin(async move {
            let mut ticket = ticket;
            if let Some(ticket) = ticket.as_mut().filter(|_| waits) {
                ticket.admit().await;
            }
            let answer = match node == chunks.me() {
                true => chunks.read_local_piece(piece, part).await,
                false => chunks.read_remote_piece(node, piece, part, pace).await,
            };
            Event::Answered(number, answer)
        }));
    }

    fn answered(&mut self, number: usize, answer: Result<Answer, PeerError>) {
        let Some(Asked { node, link, .. }) = self.open.remove(&number) else { return };
        self.has_trace |= !matches!(answer, Err(PeerError::Missing));
        match answer {
            Ok(answer) => {
                if matches!((&answer, self.wanted.size), (Answer::Whole(piece), Some(size)) if !fits(piece, size))
                {
                    self.machine.handle_other_size();
                }
                self.moved = self.chunks.handles.swarm.links().now();
                self.answers.insert(number, answer);
                self.machine.handle_answer(number);
            }
            Err(PeerError::Missing | PeerError::Corrupt) => self.machine.handle_missing(number),
            Err(error) => {
                debug!(chunk = %self.wanted.id, peer = %node, %error, "fetching a piece failed");
                link.iter().for_each(|link| link.record(link::Link::handle_failed_read));
                // The chunk may have no shard to spare, so a node that still answers a lookup gets a second try.
                match self.failed.insert(node) {
                    true => self.machine.handle_missing(number),
                    false => self.machine.handle_failure(number),
                }
            }
        }
    }

    fn found(&mut self, Lookup { holders, is_complete }: Lookup) {
        self.has_trace |= !is_complete || !holders.is_empty();
        if is_complete && self.wanted.pace.is_none() && retrieval::lacks_shards(&holders) {
            let nodes: Vec<NodeId> = holders.iter().map(|(node, _)| *node).collect();
            self.chunks.review(self.wanted.id.piece(holders[0].1), &nodes);
        }
        self.consider(holders);
    }

    /// Tells the machine which holders are late.
    fn hedge(&mut self) {
        let links = self.chunks.handles.swarm.links();
        let now = links.now();
        for asked in self.open.values_mut().filter(|asked| !asked.is_late) {
            asked.is_late = match &asked.link {
                Some(link) => {
                    let (link, spare) =
                        (link.measured(), self.machine.spare().map(|node| links.to(node).measured()));
                    let next = spare.min_by_key(|spare| spare.read_time(now, asked.read.bytes));
                    link.should_hedge(now, &asked.read, &next.unwrap_or(link))
                }
                None => now.since(asked.read.asked) >= LOCAL_HEDGE_AFTER,
            };
            if asked.is_late {
                self.machine.handle_slow(asked.node);
            }
        }
    }

    /// Whether all nodes that were asked are frozen or cut off. This node's disk is waited for.
    fn is_stalled(&self) -> bool {
        let links = self.chunks.handles.swarm.links();
        let now = links.now();
        // The answers to a lookup may wait behind other chunks.
        let looking = links.last_received().filter(|_| self.open.is_empty());
        let received = self.open.values().filter_map(|asked| asked.link.as_ref()?.moved(Receive));
        let is_overdue = |asked: &Asked| asked.is_late && asked.link.is_some();
        now.since(received.chain(looking).fold(self.moved, Ord::max)) >= GIVE_UP_AFTER
            && self.open.values().all(is_overdue)
    }

    fn part(&mut self, number: usize, range: Range<u64>) -> Option<Fetched> {
        Some(match self.answers.remove(&number)? {
            Answer::Part(part) => part,
            // The range lies within the piece, which fits the expected size.
            Answer::Whole(piece) => {
                Fetched::InChunk(piece.bytes().slice(range.start as usize..range.end as usize))
            }
        })
    }

    fn whole(&self, number: usize) -> Option<Chunk> {
        match self.answers.get(&number)? {
            Answer::Whole(piece) => Some(piece.clone()),
            Answer::Part(_) => None,
        }
    }

    /// The next reads avoid the holders that were overtaken, and wrong shards are replaced.
    async fn finish(mut self, retrieved: Option<Retrieved>) -> Result<Retrieved, Failure> {
        let late = self.open.values().filter(|asked| asked.is_late).filter_map(|asked| asked.link.as_ref());
        late.for_each(|link| link.record(link::Link::handle_failed_read));
        self.work.clear();
        if let Some(Retrieved::Whole(chunk)) = retrieved.as_ref().filter(|_| !self.suspects.is_empty()) {
            Box::pin(self.chunks.replace_wrong(chunk, self.suspects.into_values().collect())).await;
        }
        retrieved.ok_or(Failure::TooFew)
    }
}

/// The size of a piece of a chunk of `size` bytes.
fn stored_bytes(shard: Option<Shard>, size: u64) -> u64 {
    shard.map_or(size, |shard| shard.scheme().shard_bytes(size))
}

/// Whether a piece is one of a chunk of `size` bytes.
fn fits(piece: &Chunk, size: u64) -> bool {
    let (shard, bytes) = (piece.id().shard(), piece.bytes());
    bytes.len() as u64 == stored_bytes(shard, size)
        && (shard.is_none() || shard::split(bytes).is_some_and(|(_, whole)| whole == size))
}
