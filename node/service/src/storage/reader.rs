//! Streams the verified bytes of files and chunks, with read-ahead.
//!
//! A stalled client must not hold a chunk in memory while another reader waits for room. So each piece that a client gets
//! has memory of its own, and the chunk is released during the stall and read again when the client resumes.
//! The exception saves that copy: while a small budget of its own lasts, a client is lent the buffers that came from peers.

mod manifests;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use kepler_base::tasks::Tasks;
use kepler_net::swarm;
use kepler_replication::chunks::{Chunks, LeafBytes, RetrievedLeaf, Unavailable};
use kepler_replication::{Budget, Handles, Share};
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use kepler_types::manifest::{Node, Walk};
use kepler_types::record::MAX_BODY_BYTES;
use kepler_types::version::{Content, Dot, Version};
use sync_wrapper::SyncStream;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use self::manifests::Manifests;
use crate::{ByteStream, MissingResource, OpenChunk, ReadError};

/// Chunks that one reader fetches at once, within the read-ahead budget of all readers. Fast links get more.
const READ_AHEAD: usize = 4;

/// Leaves of a file whose holders are looked up together, if one of them is not where it is expected.
const LOCATED_TOGETHER: usize = 64;

/// How long a reader waits for room for its next chunk while the queue stands still and no chunk arrives from a peer.
/// Readers that take nothing release theirs meanwhile.
const TURN_WITHIN: Duration = Duration::from_secs(30);

/// The size of the pieces that a client gets.
const PIECE: usize = 256 << 10;

/// The size of pieces once the budget for them is used up. The HTTP library buffers at most 16.
const SMALL_PIECE: usize = 8 << 10;

/// The most bytes of buffers that are lent to clients. They also count towards the budget for pieces.
const LENT_BYTES: usize = 24 << 20;

/// Pieces that wait for the client, beside what the HTTP library has taken.
const WAITING: usize = 2;

/// A client that stalls this long releases its chunk if another reader waits for memory.
const PATIENCE: Duration = Duration::from_millis(100);

/// The size that is reserved for a chunk before it is fetched, if this node's chunks are not larger.
const UNKNOWN_BYTES: usize = 4 << 20;

/// Reads files and chunks from whichever nodes have them.
pub struct Reader {
    swarm: swarm::Handle,
    tasks: Tasks,
    chunks: Chunks,
    chunk_size: usize,
    manifests: Manifests,
    lent: Budget,
}

impl Reader {
    pub fn new(handles: &Handles, chunks: Chunks, chunk_size: usize) -> Self {
        let Handles { swarm, tasks, .. } = handles.clone();
        let lent = Budget::new(LENT_BYTES);
        Self { swarm, tasks, chunks, chunk_size, manifests: Manifests::default(), lent }
    }

    /// Fetches a chunk by its id.
    pub async fn open_chunk(self: &Arc<Self>, id: ChunkId) -> Result<OpenChunk, ReadError> {
        let (chunk, share) = self.hold_chunk(id, self.chunk_size.max(UNKNOWN_BYTES) as u64).await?;
        let reader = self.clone();
        let size = chunk.bytes().len() as u64;
        Ok(OpenChunk { size, reader: Box::new(move |range| reader.read_chunk(chunk, share, range)) })
    }

    /// Opens the manifest node or leaf `id` of a version. It is found only on the way from the root to the byte at `offset`.
    pub async fn open_manifest_node(
        self: &Arc<Self>,
        version: &Version,
        id: ChunkId,
        offset: u64,
    ) -> Result<OpenChunk, ReadError> {
        let not_found = || ReadError::NotFound(MissingResource::Chunk(id));
        let content =
            version.content.as_ref().filter(|content| offset < content.size).ok_or_else(not_found)?;
        let mut walk = Walk::new(content.root, content.size, offset..offset + 1)?;
        while let Some(wanted) = walk.poll_wanted() {
            let node = self.manifest_node(wanted, version.dot).await.map_err(|e| e.of_file(&version.name))?;
            if wanted == id {
                let size = node.bytes().len() as u64;
                // A node is small enough to go out in one piece, so it needs no share of the read budget.
                let reader = move |range: Range<u64>| -> ByteStream {
                    let piece = node.bytes().slice(range.start as usize..range.end as usize);
                    Box::pin(futures::stream::iter([piece]).map(Ok))
                };
                return Ok(OpenChunk { size, reader: Box::new(reader) });
            }
            walk.handle_node(&node)?;
        }
        match walk.poll_leaf() {
            Some(leaf) if leaf.id == id => self.open_chunk(id).await,
            _ => Err(not_found()),
        }
    }

    /// The body of a record. A small one is no client load, or a backup would yield to the polls of its own status.
    pub async fn read_record(self: &Arc<Self>, content: &Content, dot: Dot) -> Result<Vec<u8>, ReadError> {
        let size = content.size.min(MAX_BODY_BYTES as u64);
        if content.root.codec() == Codec::Raw && size <= SMALL_BYTES as u64 {
            return Ok(self
                .chunks
                .fetch_sized(content.root, Some(size), Some(dot))
                .await?
                .into_bytes()
                .into());
        }
        let pieces: Vec<Bytes> = self.read_range(content, dot, 0..size).try_collect().await?;
        Ok(pieces.concat())
    }

    /// The verified bytes of `range` of a file.
    pub fn read_range(self: &Arc<Self>, content: &Content, dot: Dot, mut range: Range<u64>) -> ByteStream {
        let reader = self.clone();
        let content = content.clone();
        if content.root.codec() == Codec::Raw && content.size <= SMALL_BYTES as u64 && !range.is_empty() {
            // One piece, with nothing to read ahead: tasks and a channel would cost more than its bytes.
            return Box::pin(SyncStream::new(futures::stream::once(async move {
                let leaf = Walk::new(content.root, content.size, range)?.poll_leaf();
                let Some(leaf) = leaf else { return Ok(Bytes::new()) };
                if let Some(bytes) = reader.chunks.read_small_leaf(&leaf).await {
                    return Ok(Bytes::from(bytes));
                }
                Ok(leaf.slice(&reader.chunks.fetch_sized(leaf.id, Some(leaf.size), Some(dot)).await?)?)
            })));
        }
        self.stream(|client| async move {
            let mut reads_ahead = true;
            while let Some(next) =
                reader.send_range(&content, dot, range.clone(), reads_ahead, &client).await?
            {
                if !client.goes_on().await {
                    break;
                }
                // A slow client needs no read-ahead: it would only be fetched again.
                (range.start, reads_ahead) = (next, false);
            }
            Ok(())
        })
    }

    /// Runs `send` in a task and streams what it sends. Dropping the stream ends the task and its read-ahead.
    fn stream<F>(&self, send: impl FnOnce(Arc<PieceSender>) -> F) -> ByteStream
    where
        F: Future<Output = Result<(), ReadError>> + Send + 'static,
    {
        let (sender, mut receiver) = mpsc::channel(WAITING);
        let reading = self.chunks.reading().clone();
        let pieces = self.chunks.downloads().clone();
        let client = Arc::new(PieceSender { sender, reading, pieces, lent: self.lent.clone() });
        let sending = send(Arc::clone(&client));
        self.tasks.spawn(async move {
            let sent = tokio::select! {
                sent = sending => sent,
                () = client.sender.closed() => return,
            };
            if let Err(error) = sent {
                // The client may have disconnected.
                let _ = client.sender.send(Err(error)).await;
            }
        });
        Box::pin(futures::stream::poll_fn(move |cx| receiver.poll_recv(cx)))
    }

    /// Sends the bytes of `range`. If the client stalls, releases all chunks and returns the offset to resume at.
    async fn send_range(
        self: &Arc<Self>,
        content: &Content,
        dot: Dot,
        range: Range<u64>,
        reads_ahead: bool,
        client: &PieceSender,
    ) -> Result<Option<u64>, ReadError> {
        let mut at = range.start;
        let mut walk = Walk::new(content.root, content.size, range)?;
        let mut ahead = FuturesOrdered::new();
        let mut leaves = VecDeque::new();
        let mut batch = Arc::<[ChunkId]>::default();
        let mut most_ahead = if reads_ahead { READ_AHEAD } else { 1 };
        let mut waits = 0;
        loop {
            while ahead.len() < most_ahead {
                if leaves.is_empty() {
                    leaves.extend(std::iter::from_fn(|| walk.poll_leaf()).take(LOCATED_TOGETHER));
                    batch = leaves.iter().map(|leaf| leaf.id).collect();
                }
                let Some(leaf) = leaves.pop_front() else { break };
                if reads_ahead && leaf.take > SMALL_BYTES as u64 {
                    most_ahead = self.swarm.links().download_depth(leaf.size, READ_AHEAD, waits);
                }
                let share = match self.chunks.reading().try_take(bytes_of(leaf.size)) {
                    Some(share) => Some(share),
                    // A small chunk goes out in one piece, so it needs no share of the budget.
                    None if leaf.size <= SMALL_BYTES as u64 => None,
                    // A reader that holds nothing waits for its turn; the others go on with what they have.
                    None if ahead.is_empty() => Some(self.turn(leaf.size).await?),
                    None => {
                        leaves.push_front(leaf);
                        break;
                    }
                };
                self.swarm.throttle().serves_client();
                let (reader, batch, following) = (self.clone(), batch.clone(), batch.len() - leaves.len());
                ahead.push_back(AbortOnDropHandle::new(self.tasks.spawn(async move {
                    let parts = match reader.chunks.fetch_leaf(&leaf, dot, &batch[following..]).await? {
                        RetrievedLeaf::Parts(parts) => parts,
                        RetrievedLeaf::Whole(chunk) => vec![LeafBytes::InChunk(leaf.slice(&chunk)?)],
                    };
                    Ok::<_, ReadError>((parts, leaf.take == leaf.size, share))
                })));
            }
            if leaves.is_empty()
                && ahead.len() < most_ahead
                && let Some(node) = walk.poll_wanted()
            {
                walk.handle_node(&self.manifest_node(node, dot).await?)?;
                continue;
            }
            let next = match ahead.next().now_or_never() {
                Some(ready) => ready,
                None => {
                    waits += 1;
                    ahead.next().await
                }
            };
            let Some(next) = next else { return Ok(None) };
            let (parts, is_whole, _share) = next.map_err(|e| ReadError::Store(e.into()))??;
            for part in parts {
                let (length, passed) = match part {
                    LeafBytes::Pieces(pieces) => {
                        let length: usize = pieces.iter().map(Vec::len).sum();
                        (length, client.pass_pieces(pieces.into_iter().map(Cow::Owned)).await)
                    }
                    // A part of a leaf may keep a much larger buffer alive.
                    LeafBytes::InChunk(bytes) if is_whole => (bytes.len(), client.lend(bytes).await),
                    LeafBytes::InChunk(bytes) => (bytes.len(), client.pass(&bytes).await),
                };
                match passed {
                    DeliveryOutcome::All => at += length as u64,
                    DeliveryOutcome::Some(passed) => return Ok(Some(at + passed as u64)),
                    DeliveryOutcome::Gone => return Ok(None),
                }
            }
        }
    }

    /// A node of the manifest of a file, whose version is `dot`.
    async fn manifest_node(&self, id: ChunkId, dot: Dot) -> Result<Chunk, ReadError> {
        if let Some(node) = self.manifests.find(id) {
            return Ok(node);
        }
        let node = self.chunks.fetch(id, Some(dot)).await?;
        self.manifests.keep(node.clone());
        Ok(node)
    }

    /// Waits for memory for one chunk.
    async fn turn(&self, bytes: u64) -> Result<Share, ReadError> {
        let links = self.swarm.links();
        let is_fetching = || links.last_received().is_some_and(|at| links.now().since(at) <= TURN_WITHIN);
        let share =
            self.chunks.reading().take_unless_stalled(bytes_of(bytes), TURN_WITHIN, is_fetching).await;
        share.ok_or_else(|| ReadError::NotReady("too many downloads are waiting for memory".to_owned()))
    }

    /// Fetches a chunk, with its share of the read budget.
    async fn hold_chunk(&self, id: ChunkId, size: u64) -> Result<(Chunk, Share), ReadError> {
        let share = self.turn(size).await?;
        self.swarm.throttle().serves_client();
        let chunk = self.chunks.fetch(id, None).await.map_err(|unavailable| match unavailable {
            // Only if every member that could have it has answered that it does not.
            Unavailable { id, nowhere: true } => ReadError::NotFound(MissingResource::Chunk(id)),
            unavailable => unavailable.into(),
        })?;
        Ok((chunk, share))
    }

    /// The bytes of `range` of a chunk.
    fn read_chunk(self: &Arc<Self>, chunk: Chunk, share: Share, mut range: Range<u64>) -> ByteStream {
        let reader = self.clone();
        self.stream(|client| async move {
            let id = chunk.id();
            let mut held = (chunk, share);
            // The range lies within the chunk, whose length is a usize.
            while let DeliveryOutcome::Some(passed) =
                client.pass(&held.0.bytes()[range.start as usize..range.end as usize]).await
            {
                range.start += passed as u64;
                let size = held.0.bytes().len() as u64;
                drop(held);
                if !client.goes_on().await {
                    break;
                }
                held = reader.hold_chunk(id, size).await?;
            }
            Ok(())
        })
    }

    /// The chunks of a version: leaves in file order, then manifest nodes, with their sizes.
    pub async fn chunks_of(&self, version: &Version, most: u64) -> Result<Vec<(ChunkId, u64)>, ReadError> {
        let content = version
            .content
            .as_ref()
            .ok_or_else(|| ReadError::NotFound(MissingResource::from(&version.name)))?;
        if content.chunks > most {
            return Err(ReadError::TooManyChunks { chunks: content.chunks, most });
        }
        let mut leaves = Vec::new();
        let mut nodes = Vec::new();
        let mut walk = Dag::new(content, Some(version.dot))?;
        while let Some((id, size)) = self.next_of(&mut walk).await.map_err(|e| e.of_file(&version.name))? {
            match id.codec() {
                Codec::Raw => leaves.push((id, size)),
                Codec::DagPb => nodes.push((id, size)),
            }
        }
        leaves.append(&mut nodes);
        Ok(leaves)
    }

    /// The next chunk of a file: leaves in file order, and manifest nodes as the walk reaches them.
    pub async fn next_of(&self, dag: &mut Dag) -> Result<Option<(ChunkId, u64)>, ReadError> {
        if let Some(only) = dag.only.take() {
            return Ok(Some(only));
        }
        if let Some(leaf) = dag.walk.poll_leaf() {
            return Ok(Some((leaf.id, leaf.size)));
        }
        let Some(id) = dag.walk.poll_wanted() else { return Ok(None) };
        let node = self.chunks.fetch(id, dag.dot).await?;
        dag.walk.handle_node(&node)?;
        if id == dag.root
            && let Ok(node) = Node::decode(node.bytes())
        {
            dag.root_links = node.links().iter().map(|link| link.id).collect();
        }
        Ok(Some((id, node.bytes().len() as u64)))
    }
}

/// Every chunk of a file, one after another; memory does not grow with the file.
pub struct Dag {
    root: ChunkId,
    dot: Option<Dot>,
    walk: Walk,
    /// The one chunk of a file that has no manifest.
    only: Option<(ChunkId, u64)>,
    /// The root's direct links, once the root has come by.
    pub root_links: Vec<ChunkId>,
}

impl Dag {
    /// The chunks of `content`, which `dot` refers to, if a version does.
    pub fn new(content: &Content, dot: Option<Dot>) -> Result<Self, ReadError> {
        let root = content.root;
        let only = (root.codec() == Codec::Raw).then_some((root, content.size));
        let end = if only.is_some() { 0 } else { content.size };
        let walk = Walk::new(root, content.size, 0..end)?;
        Ok(Self { root, dot, walk, only, root_links: vec![root] })
    }
}

fn bytes_of(size: u64) -> usize {
    usize::try_from(size).unwrap_or(usize::MAX)
}

/// Sends pieces to one client.
struct PieceSender {
    sender: mpsc::Sender<Result<Bytes, ReadError>>,
    reading: Budget,
    pieces: Budget,
    lent: Budget,
}

/// How much the client took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeliveryOutcome {
    /// The client has taken all, or will.
    All,
    /// This many bytes; then it stalled while other readers were waiting.
    Some(usize),
    /// The client is gone.
    Gone,
}

/// Bytes that hold their share of a budget until they are sent.
struct BudgetedBytes {
    bytes: Bytes,
    _share: Share,
}

fn counted(bytes: Bytes, share: Share) -> Bytes {
    Bytes::from_owner(BudgetedBytes { bytes, _share: share })
}

impl AsRef<[u8]> for BudgetedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl PieceSender {
    /// Sends `bytes`, unless the client stalls while another reader waits for memory.
    async fn pass(&self, bytes: &[u8]) -> DeliveryOutcome {
        self.pass_pieces(bytes.chunks(PIECE).map(Cow::Borrowed)).await
    }

    /// Like [`PieceSender::pass`], for bytes that are already in pieces. Owned pieces are not copied.
    async fn pass_pieces(&self, pieces: impl Iterator<Item = Cow<'_, [u8]>>) -> DeliveryOutcome {
        let mut passed = 0;
        for mut piece in pieces {
            let mut given = 0;
            while given < piece.len() {
                let permit = match self.reserve(passed).await {
                    Ok(permit) => permit,
                    Err(stopped) => return stopped,
                };
                let next = match self.pieces.try_take(piece.len()) {
                    Some(share) => {
                        let bytes = std::mem::take(&mut piece).into_owned();
                        counted(bytes.into(), share).slice(given..)
                    }
                    None => Bytes::copy_from_slice(&piece[given..piece.len().min(given + SMALL_PIECE)]),
                };
                given += next.len();
                passed += next.len();
                permit.send(Ok(next));
            }
        }
        DeliveryOutcome::All
    }

    /// Like [`PieceSender::pass`] for a whole buffer, which is not copied if the budgets have room for it.
    async fn lend(&self, buffer: Bytes) -> DeliveryOutcome {
        let size = buffer.len();
        let lent = self.lent.try_take(size).filter(|_| size <= LENT_BYTES);
        let Some((lent, share)) = lent.zip(self.pieces.try_take(size)) else {
            return self.pass(&buffer).await;
        };
        let buffer = counted(counted(buffer, lent), share);
        for start in (0..size).step_by(PIECE) {
            match self.reserve(start).await {
                Ok(permit) => permit.send(Ok(buffer.slice(start..size.min(start + PIECE)))),
                Err(stopped) => return stopped,
            }
        }
        DeliveryOutcome::All
    }

    /// Waits until the client takes another piece, after `passed` bytes.
    async fn reserve(
        &self,
        passed: usize,
    ) -> Result<mpsc::Permit<'_, Result<Bytes, ReadError>>, DeliveryOutcome> {
        let slow = async {
            tokio::time::sleep(PATIENCE).await;
            self.reading.wanted().await;
        };
        tokio::select! {
            biased;
            permit = self.sender.reserve() => permit.map_err(|_| DeliveryOutcome::Gone),
            () = slow => Err(DeliveryOutcome::Some(passed)),
        }
    }

    /// Waits until the client resumes; `false` if it has disconnected.
    async fn goes_on(&self) -> bool {
        self.sender.reserve().await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(reading: usize, pieces: usize) -> (PieceSender, mpsc::Receiver<Result<Bytes, ReadError>>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        let [reading, pieces, lent] = [reading, pieces, PIECE].map(Budget::new);
        (PieceSender { sender, reading, pieces, lent }, receiver)
    }

    #[tokio::test]
    async fn a_client_that_reads_gets_everything_in_order() {
        for pieces in [1 << 20, 1 << 10] {
            let (sender, mut receiver) = client(1 << 20, pieces);
            let bytes: Vec<u8> = (0..3_000_000u32).map(|i| (i / 7) as u8).collect();
            let expected = bytes.clone();
            let passing = tokio::spawn(async move { sender.pass(&bytes).await });
            let mut got = Vec::new();
            while let Some(piece) = receiver.recv().await {
                let piece = piece.expect("no error");
                assert!(piece.len() <= PIECE);
                got.extend_from_slice(&piece);
            }
            assert_eq!(passing.await.expect("it ends"), DeliveryOutcome::All);
            assert!(got == expected, "with {pieces} bytes of pieces");
        }
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_lets_go_once_another_waits() {
        let (sender, mut receiver) = client(1 << 20, 1 << 20);
        let reading = sender.reading.clone();
        let held = reading.try_take(1 << 20);
        let passing = tokio::spawn(async move {
            let passed = sender.pass(&[7; 4 << 20]).await;
            drop(held);
            (passed, sender)
        });
        tokio::time::sleep(3 * PATIENCE).await;
        assert!(!passing.is_finished(), "nobody else waits");
        // Only ends if the other lets go.
        drop(reading.take(1).await);
        let (passed, sender) = passing.await.expect("it ends");
        assert_eq!(passed, DeliveryOutcome::Some(WAITING * PIECE));
        assert!(receiver.recv().await.is_some());
        assert!(sender.goes_on().await);
        drop(receiver);
        assert!(!sender.goes_on().await);
        assert_eq!(sender.pass(&[7; 9]).await, DeliveryOutcome::Gone);
    }

    #[tokio::test]
    async fn what_waits_for_clients_is_bounded_over_all_of_them() {
        let (first, _first) = client(1 << 10, 1 << 20);
        let mut others = Vec::new();
        let waits = first.reading.clone();
        let _held = waits.try_take(1 << 10);
        let waiting = tokio::spawn({
            let waits = waits.clone();
            async move { waits.take(1).await }
        });
        let mut passed = 0;
        for _ in 0..40 {
            let (sender, receiver) = mpsc::channel(WAITING);
            let (pieces, lent) = (first.pieces.clone(), first.lent.clone());
            let sender = PieceSender { sender, reading: waits.clone(), pieces, lent };
            match sender.pass(&[7; 4 << 20]).await {
                DeliveryOutcome::Some(bytes) => passed += bytes,
                other => panic!("{other:?}"),
            }
            others.push((sender, receiver));
        }
        assert!(passed <= (1 << 20) + 40 * WAITING * SMALL_PIECE, "{passed} bytes wait for 40 clients");
        waiting.abort();
    }

    #[tokio::test]
    async fn buffers_are_lent_within_their_budget_and_copied_beyond_it() {
        let (sender, mut receiver) = client(1 << 20, 1 << 20);
        let buffer = Bytes::from(vec![7; PIECE]);
        let mut next = async || {
            assert_eq!(sender.lend(buffer.clone()).await, DeliveryOutcome::All);
            receiver.recv().await.expect("a piece").expect("no error")
        };
        let (lent, copied) = (next().await, next().await);
        assert!(lent.as_ptr() == buffer.as_ptr() && copied.as_ptr() != buffer.as_ptr() && lent == copied);
        drop(lent);
        assert_eq!(next().await.as_ptr(), buffer.as_ptr());
    }
}
