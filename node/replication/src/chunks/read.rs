//! Reads a chunk from its copies or shards. [`Retrieval`] decides which pieces to ask for; this file fetches and decodes them.
//!
//! A reader also starts the repair of what it finds: it queues missing copies, asks for the review of a stripe that lacks a
//! shard, and has wrong shards replaced.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use kepler_chunks::coding::codec;
use kepler_chunks::retrieval::{
    AVOID_LATE_DISK_FOR, Answer, Holder, LOCAL_HEDGE_AFTER, ReadTarget, Request, Retrieval, Step,
    lacks_shards, piece_bytes,
};
use kepler_chunks::throttle::Pace;
use kepler_chunks::upload::OwedCopy;
use kepler_net::swarm::Part;
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use kepler_types::link::{Direction, Link};
use kepler_types::manifest::LeafRead;
use kepler_types::node_id::NodeId;
use kepler_types::sliced::{self, SlicedChunk};
use kepler_types::version::Dot;
use tracing::warn;

use super::fetch::Reply;
use super::locate::Lookup;
use super::{Chunks, LeafBytes, RetrievedLeaf, Unavailable};

#[derive(Default)]
struct Options<'a> {
    /// The size of the chunk, if it is known.
    size: Option<u64>,
    part: Option<Range<u64>>,
    /// The version that is read.
    reader: Option<Dot>,
    /// The chunks that the reader wants next.
    following: &'a [ChunkId],
    /// The pace of background traffic.
    pace: Option<Pace>,
    /// Whether this node's copy was not tried to the end, because its disk is late.
    avoids_own_disk: bool,
}

enum Event {
    Replied(usize, Reply),
    Found(Lookup),
}

struct ActiveRead<'a> {
    chunks: &'a Chunks,
    id: ChunkId,
    options: Options<'a>,
    machine: Retrieval,
    work: FuturesUnordered<BoxFuture<'a, Event>>,
    replies: BTreeMap<usize, Reply>,
    /// The shards of the attempts to decode that have failed, by request, with their holders.
    suspects: BTreeMap<usize, (NodeId, Chunk)>,
    /// Whether this node's copy was quarantined, and is to be replaced by the result.
    replaces_copy: bool,
}

impl Chunks {
    /// A chunk from here or from another member, verified.
    ///
    /// If `reader` names the version that is read, a copy is queued for each owner that turns out to lack one.
    ///
    /// # Errors
    /// [`Unavailable`] if no member that answers has an intact copy, and too few have shards.
    pub async fn fetch(&self, id: ChunkId, reader: Option<Dot>) -> Result<Chunk, Unavailable> {
        self.fetch_sized(id, None, reader).await
    }

    /// The same with the chunk's size, if it is known: a large chunk then waits for the window of its link.
    ///
    /// # Errors
    /// As [`Chunks::fetch`].
    pub async fn fetch_sized(
        &self,
        id: ChunkId,
        size: Option<u64>,
        reader: Option<Dot>,
    ) -> Result<Chunk, Unavailable> {
        let avoids_own_disk = match self.unless_disk_is_late(self.handles.store.chunks().read(id)).await {
            Some(Ok(chunk)) => return Ok(chunk),
            tried => tried.is_none(),
        };
        let options = Options { size, reader, avoids_own_disk, ..Options::default() };
        self.read(id, self.located(id), options).await.map(RetrievedLeaf::into_whole)
    }

    /// The wanted bytes of a leaf of the version `reader`, or all of it. `following` are the file's next leaves: if this one
    /// has to be looked up, so are they.
    ///
    /// # Errors
    /// As [`Chunks::fetch`].
    pub async fn fetch_leaf(
        &self,
        leaf: &LeafRead,
        reader: Dot,
        following: &[ChunkId],
    ) -> Result<RetrievedLeaf, Unavailable> {
        let LeafRead { id, size, skip, take, .. } = *leaf;
        let local = self.handles.store.chunks().read_part(id, size, skip..skip + take);
        let avoids_own_disk = match self.unless_disk_is_late(local).await {
            Some(Some(pieces)) => return Ok(RetrievedLeaf::Parts(vec![LeafBytes::Pieces(pieces)])),
            tried => tried.is_none(),
        };
        let part = Some(skip..skip + take);
        let options =
            Options { size: Some(size), part, reader: Some(reader), following, pace: None, avoids_own_disk };
        self.read(id, self.located(id), options).await
    }

    /// The wanted bytes of a small leaf, if this node has a copy that passes its block checksum.
    pub async fn read_small_leaf(&self, leaf: &LeafRead) -> Option<Vec<u8>> {
        let LeafRead { id, size, skip, take, .. } = *leaf;
        self.handles.swarm.throttle().serves_client();
        let local = self.handles.store.chunks().read_part(id, size, skip..skip + take);
        let pieces = self.unless_disk_is_late(local).await??;
        let [bytes]: [Vec<u8>; 1] = pieces.try_into().ok()?;
        Some(bytes)
    }

    /// A chunk of which this node has no intact copy, verified, as background traffic. The `known` pieces are tried first.
    ///
    /// # Errors
    /// As [`Chunks::fetch`].
    pub async fn gather(&self, id: ChunkId, known: Vec<Holder>, pace: Pace) -> Result<Chunk, Unavailable> {
        let options = Options { pace: Some(pace), ..Options::default() };
        self.read(id.whole(), known, options).await.map(RetrievedLeaf::into_whole)
    }

    /// Runs a read of this node's disk; `None` if that is late, or was a moment ago. A node without peers waits for its disk.
    async fn unless_disk_is_late<T>(&self, read: impl Future<Output = T>) -> Option<T> {
        if self.handles.view.borrow().ring().len() < 2 {
            return Some(read.await);
        }
        let late_at = *self.shared.disk_late_at.lock();
        if late_at.is_some_and(|at| self.handles.store.now().since(at) < AVOID_LATE_DISK_FOR) {
            return None;
        }
        tokio::time::timeout(LOCAL_HEDGE_AFTER, read).await.inspect_err(|_| self.note_late_disk()).ok()
    }

    fn note_late_disk(&self) {
        *self.shared.disk_late_at.lock() = Some(self.handles.store.now());
    }

    /// The future is boxed, or every read of a local copy would carry its kilobytes along.
    fn read<'a>(
        &'a self,
        id: ChunkId,
        known: Vec<Holder>,
        options: Options<'a>,
    ) -> BoxFuture<'a, Result<RetrievedLeaf, Unavailable>> {
        let size = options.size.unwrap_or(match id.codec() {
            Codec::Raw => self.shared.unknown_bytes as u64,
            Codec::DagPb => SMALL_BYTES as u64,
        });
        let wanted =
            ReadTarget { chunk: id, size, part: options.part.clone(), is_background: options.pace.is_some() };
        let mut machine = self.with_cluster(|cluster| Retrieval::new(cluster, wanted, known));
        if options.avoids_own_disk {
            machine.avoid_own_disk();
        }
        let (work, replies, suspects, replaces_copy) = Default::default();
        ActiveRead { chunks: self, id, options, machine, work, replies, suspects, replaces_copy }
            .run()
            .boxed()
    }

    /// Decodes a chunk or a part of it on a blocking thread, within the memory for coding. A failure is logged.
    async fn decode(&self, shards: Vec<SlicedChunk>, part: Option<Range<u64>>) -> Option<RetrievedLeaf> {
        let id = shards.first()?.id().whole();
        let _share = self.shared.coding.take(shards.iter().map(SlicedChunk::size).sum()).await;
        let decode = move || match part {
            Some(part) => codec::decode_part(&shards, part)
                .map(|slices| RetrievedLeaf::Parts(slices.into_iter().map(LeafBytes::InChunk).collect())),
            None => codec::decode(&Vec::from_iter(shards.into_iter().map(SlicedChunk::join)))
                .map(RetrievedLeaf::Whole),
        };
        let decoded = tokio::task::spawn_blocking(decode).await.ok()?;
        decoded.inspect_err(|error| warn!(chunk = %id, %error, "could not decode a chunk")).ok()
    }
}

impl ActiveRead<'_> {
    async fn run(mut self) -> Result<RetrievedLeaf, Unavailable> {
        let Self { chunks, id, .. } = self;
        let retrieved = loop {
            match self.poll() {
                Step::Ask(..) | Step::Wait => self.wait().await,
                Step::LookUp => {
                    self.work.push(chunks.look_up(id, self.options.following).map(Event::Found).boxed())
                }
                Step::Join(ranges) => {
                    let parts = ranges.into_iter().map(|(number, range)| self.part(number, range));
                    let parts: Option<Vec<Vec<LeafBytes>>> = parts.collect();
                    break parts.map(|parts| RetrievedLeaf::Parts(parts.into_iter().flatten().collect()));
                }
                Step::Take(number) => break self.whole(number).map(|copy| RetrievedLeaf::Whole(copy.join())),
                Step::Decode(numbers) => {
                    if let Some(decoded) = self.decode(numbers).await {
                        break Some(decoded);
                    }
                }
                Step::GiveUp => break None,
            }
        };
        let Some(retrieved) = retrieved else {
            return Err(Unavailable {
                id,
                nowhere: chunks.with_cluster(|cluster| self.machine.is_nowhere(cluster)),
            });
        };
        for node in self.machine.overtaken() {
            if node == chunks.me() {
                chunks.note_late_disk();
            } else {
                chunks.handles.swarm.links().to(node).record(Link::handle_failed_read);
            }
        }
        self.work.clear();
        self.repair(&retrieved).await;
        Ok(retrieved)
    }

    /// Sends the machine's requests, and returns its first other step.
    fn poll(&mut self) -> Step {
        let chunks = self.chunks;
        let _choosing = chunks.shared.choosing.lock();
        chunks.with_cluster(|cluster| {
            loop {
                match self.machine.poll(cluster) {
                    Step::Ask(number, request) => self.ask(number, request),
                    step => return step,
                }
            }
        })
    }

    fn ask(&mut self, number: usize, request: Request) {
        let chunks = self.chunks;
        let (node, shard) = request.holder;
        let size = self.machine.wanted().size;
        let piece = self.id.piece(shard);
        let take = request.bytes(size);
        let pace = self.options.pace;
        let part = request.part.map(|part| Part { size: piece_bytes(shard, size), skip: part.start, take });
        if node == chunks.me() {
            // Otherwise `fetch_leaf` has tried to read the part of a copy already.
            let is_untried = shard.is_some() || self.options.avoids_own_disk;
            let fetching = chunks.fetch_local(piece, if is_untried { part } else { None });
            return self.work.push(fetching.map(move |reply| Event::Replied(number, reply)).boxed());
        }
        let link = chunks.handles.swarm.links().to(node);
        let mut ticket = pace.is_none().then(|| link.enqueue(Direction::Receive, take));
        // A chunk of unknown size may be small, so it does not wait for the window.
        let waits = self.options.size.is_some();
        self.work.push(Box::pin(async move {
            if let Some(ticket) = ticket.as_mut().filter(|_| waits) {
                ticket.admit().await;
            }
            Event::Replied(number, chunks.fetch_remote(node, piece, part, pace).await)
        }));
    }

    async fn wait(&mut self) {
        let chunks = self.chunks;
        match chunks.until(self.machine.poll_timeout(), self.work.next()).await {
            Some(Event::Replied(number, reply)) => self.handle_reply(number, reply),
            Some(Event::Found(Lookup { holders, is_complete })) => {
                if is_complete && self.options.pace.is_none() && lacks_shards(&holders) {
                    let nodes: Vec<NodeId> = holders.iter().map(|(node, _)| *node).collect();
                    chunks.review(self.id.piece(holders[0].1), &nodes);
                }
                self.machine.handle_lookup(holders, is_complete);
            }
            None => chunks.with_cluster(|cluster| self.machine.handle_timeout(cluster)),
        }
    }

    fn handle_reply(&mut self, number: usize, reply: Reply) {
        let answer = match &reply {
            Reply::Whole(_) | Reply::Part(_) => Answer::Delivered,
            Reply::Quarantined => Answer::Damaged,
            Reply::Nothing(answer) => *answer,
        };
        self.replaces_copy |=
            matches!(reply, Reply::Quarantined) && self.machine.holder_of(number).1.is_none();
        if self.replaces_copy
            || matches!(&reply, Reply::Whole(piece) if !fits(piece, self.machine.wanted().size))
        {
            self.machine.want_whole();
        }
        self.replies.insert(number, reply);
        self.machine.handle_answer(self.chunks.handles.swarm.links().now(), number, answer);
    }

    /// `None` if one of the shards is wrong. The machine then chooses others.
    async fn decode(&mut self, numbers: Vec<usize>) -> Option<RetrievedLeaf> {
        let shards: Vec<SlicedChunk> = numbers.iter().filter_map(|number| self.whole(*number)).collect();
        let decoded = self.chunks.decode(shards.clone(), self.machine.wanted().part.clone()).await;
        if decoded.is_none() {
            self.machine
                .handle_undecodable(shards[0].id().shard().expect("only shards are decoded").scheme());
            for (number, shard) in numbers.into_iter().zip(shards) {
                self.suspects.insert(number, (self.machine.holder_of(number).0, shard.join()));
            }
        }
        decoded
    }

    fn part(&mut self, number: usize, range: Range<u64>) -> Option<Vec<LeafBytes>> {
        match self.replies.remove(&number)? {
            Reply::Part(part) => Some(part),
            // The range lies within the piece, which fits the expected size.
            Reply::Whole(piece) => {
                let slices = sliced::cut(piece.slices(), range.start as usize..range.end as usize);
                Some(slices.into_iter().map(LeafBytes::InChunk).collect())
            }
            Reply::Quarantined | Reply::Nothing(_) => None,
        }
    }

    fn whole(&self, number: usize) -> Option<SlicedChunk> {
        if let Reply::Whole(piece) = self.replies.get(&number)? { Some(piece.clone()) } else { None }
    }

    /// Replaces bad pieces, and queues missing copies. If many are being queued already, the next reader finds them again.
    async fn repair(self, retrieved: &RetrievedLeaf) {
        let Self { chunks, id, machine, replaces_copy, .. } = self;
        let store = &chunks.handles.store;
        let mut size = machine.wanted().size;
        if let RetrievedLeaf::Whole(chunk) = retrieved {
            size = chunk.bytes().len() as u64;
            chunks.replace_wrong(chunk, self.suspects.into_values().collect()).await;
            // The references survived the quarantine; the bytes come back under them.
            if replaces_copy && let Err(error) = store.chunks().put(chunk.clone(), &[]).await {
                warn!(chunk = %id, %error, "could not replace a quarantined chunk");
            }
        }
        let Some(dot) = self.options.reader else { return };
        let mut owed = chunks.with_cluster(|cluster| machine.owed(cluster, size));
        owed.retain(|owner| !replaces_copy || *owner != chunks.me());
        if !owed.is_empty()
            && let Ok(permit) = chunks.shared.repairs.clone().try_acquire_owned()
        {
            let rows: Vec<OwedCopy> =
                owed.into_iter().map(|target| OwedCopy { chunk: id, target, dot }).collect();
            let store = store.clone();
            chunks.handles.tasks.spawn(async move {
                let _permit = permit;
                if let Err(error) = store.queue().enqueue(rows).await {
                    warn!(chunk = %id, %error, "could not queue a repair");
                }
            });
        }
    }
}

/// Whether a piece is one of a chunk of `size` bytes.
fn fits(piece: &SlicedChunk, size: u64) -> bool {
    let shard = piece.id().shard();
    piece.size() as u64 == piece_bytes(shard, size) && (shard.is_none() || piece.whole_size() == Some(size))
}
