//! Reads stored versions from memory, the disk cache or a node.
//!
//! Sequential reads get whole chunks, which are fetched ahead and checked against their CIDs. Random reads get just their
//! bytes, which the node checks.
//!
//! Verifying the CID of a random read would fetch a whole chunk for it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use hashlink::LruCache;
use kepler_protocol::api::FileEntry;
use kepler_protocol::chunk::{Chunk, ChunkId, Codec};
use kepler_protocol::manifest::Walk;
use kepler_requests::{ErrorExt as _, Failure};
use kepler_transfer::Remote;
use kepler_transfer::download::{Leaf, Route, Source};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::cache::Cache;
use super::deadline::{self, Deadlines};
use super::login::CurrentClient;
use super::retry::Retry;
use super::store::Entry;

/// The capacity of the memory cache.
const MEMORY_BYTES: u64 = 40 << 20;

/// The memory cache keeps so many entries whatever their size: a chunk, the next one, and their manifest.
const MIN_ENTRIES: usize = 3;

/// For files larger than the memory cache: how many fully read chunks are kept, because the kernel's reads may arrive late.
const MAX_PASSED: usize = 2;

/// The minimum size charged for an entry of the memory cache, and the size charged for a manifest node.
const MIN_ENTRY_BYTES: u64 = 64 << 10;

/// A chunk up to this size is always fetched whole.
const SMALL_BYTES: u64 = 256 << 10;

/// Reads count as sequential after this many contiguous bytes.
const SEQUENTIAL_BYTES: u64 = 256 << 10;

/// Read-ahead is eight times the contiguous bytes read so far, up to this limit.
const MAX_READ_AHEAD: u64 = 16 << 20;

/// A file counts as being read sequentially for this long after its last read-ahead.
const STREAM_IDLE: Duration = Duration::from_secs(10);

/// What a sequential reader needs of the memory cache besides its read-ahead: parts of two chunks of the default size.
const STREAM_BYTES: u64 = 8 << 20;

/// The limit on concurrent fetches, and on concurrent cache writes. Beyond the latter, chunks are not cached.
const CONCURRENCY: usize = 16;

/// How many versions are remembered as collected.
const MAX_COLLECTED: usize = 64;

/// The capacity of [`Reader::last_read`] and of [`Reader::suspect`].
const MAX_FILES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPattern {
    Random,
    Sequential,
    /// Sequential, and this many bytes should be prefetched now.
    Ahead(u64),
}

/// The latest contiguous range read through one descriptor.
#[derive(Default)]
pub struct SequentialRun(Range<u64>);

impl SequentialRun {
    /// Records a read and classifies it.
    pub fn follow(&mut self, offset: u64, length: u32) -> ReadPattern {
        let end = offset.saturating_add(length.into());
        self.0 = if offset == self.0.end { self.0.start..end } else { offset..end };
        match offset - self.0.start {
            ..SEQUENTIAL_BYTES => ReadPattern::Random,
            // Prefetch once per MiB.
            run if offset >> 20 != end >> 20 => ReadPattern::Ahead(run.saturating_mul(8).min(MAX_READ_AHEAD)),
            _ => ReadPattern::Sequential,
        }
    }
}

/// A leaf, and where it lies in its file.
type Extent = (ChunkId, Range<u64>);

/// A finished or running fetch. All readers of a chunk share one request.
type SharedFetch = Shared<BoxFuture<'static, Result<Chunk, Arc<anyhow::Error>>>>;

/// A node has answered that the store does not have the bytes.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MissingChunk(String);

struct Memory {
    held: LruCache<ChunkId, (SharedFetch, u64)>,
    bytes: u64,
    /// The latest chunks that sequential readers of large files have finished.
    passed: VecDeque<ChunkId>,
    /// When each file was last read ahead, by its root.
    streams: LruCache<ChunkId, Instant>,
}

impl Memory {
    fn new() -> Self {
        Self {
            held: LruCache::new_unbounded(),
            bytes: 0,
            passed: VecDeque::new(),
            streams: LruCache::new(MAX_FILES),
        }
    }

    fn remove(&mut self, id: &ChunkId) {
        self.bytes -= self.held.remove(id).map_or(0, |(_, size)| size);
    }

    /// How far a file may be read ahead. Files that are read at once share the cache, or they would evict each other's chunks.
    fn read_ahead_limit(&mut self, root: ChunkId, now: Instant) -> u64 {
        self.streams.insert(root, now);
        let active = self.streams.iter().filter(|(_, at)| now.duration_since(**at) < STREAM_IDLE).count();
        (MEMORY_BYTES / active as u64).saturating_sub(STREAM_BYTES)
    }

    /// Frees chunks that a sequential reader has finished. The next chunks then reuse their pages, and evict no other file.
    fn note_passed(&mut self, id: ChunkId) {
        self.passed.retain(|earlier| *earlier != id);
        self.passed.push_back(id);
        if self.passed.len() > MAX_PASSED
            && let Some(oldest) = self.passed.pop_front()
        {
            self.remove(&oldest);
        }
    }
}

pub struct Reader {
    client: CurrentClient,
    /// A fetch has no deadline, since several calls share it and a link may be slow. It only ends when the mount is offline.
    pub deadlines: Deadlines,
    cache: Cache,
    /// [`Route::Cid`] if the key may ask for chunks by their CIDs.
    route: Route,
    memory: Mutex<Memory>,
    /// The ETags of garbage-collected versions, whose fetches are not retried.
    collected: Mutex<LruCache<String, ()>>,
    /// The extent read last, by file root. The kernel reads a chunk in up to 32 pieces, which would each decode the
    /// manifest.
    last_read: Mutex<LruCache<ChunkId, Extent>>,
    /// The roots of files of which a chunk arrived damaged. They are read only in whole chunks: the kernel repeats a failed
    /// read page by page, which would pass as random and unverified.
    suspect: Mutex<LruCache<ChunkId, ()>>,
    fetching: Semaphore,
    caching: Arc<Semaphore>,
}

impl Reader {
    pub fn new(client: CurrentClient, cache: Cache, reads_by_cid: bool) -> Self {
        let memory = Mutex::new(Memory::new());
        let fetching = Semaphore::new(CONCURRENCY);
        let caching = Arc::new(Semaphore::new(CONCURRENCY));
        let collected = Mutex::new(LruCache::new(MAX_COLLECTED));
        let last_read = Mutex::new(LruCache::new(MAX_FILES));
        let suspect = Mutex::new(LruCache::new(MAX_FILES));
        let route = if reads_by_cid { Route::Cid } else { Route::Name };
        let deadlines = Deadlines::default();
        Self { client, deadlines, cache, route, memory, collected, last_read, suspect, fetching, caching }
    }

    /// Records that the store no longer has this version, so retrying its missing chunks is pointless.
    pub fn note_collected(&self, file: &FileEntry) {
        self.collected.lock().insert(file.etag.clone(), ());
    }

    /// Waits for the running cache writes.
    pub async fn finish_caching(&self) {
        let _all = self.caching.acquire_many(CONCURRENCY as u32).await;
    }

    /// Reads a range, which must lie within the file.
    pub async fn read(
        self: &Arc<Self>,
        file: &Entry,
        range: Range<u64>,
        pattern: ReadPattern,
    ) -> Result<Vec<Bytes>> {
        if let ReadPattern::Ahead(bytes) = pattern {
            let bytes = bytes.min(self.memory.lock().read_ahead_limit(file.cid, Instant::now()));
            self.read_ahead(file, range.end..file.size.min(range.end.saturating_add(bytes)));
        }
        let mut pieces = Vec::new();
        for (id, place) in self.extents(file, range.clone()).await? {
            self.last_read.lock().insert(file.cid, (id, place.clone()));
            let wanted = range.start.max(place.start)..range.end.min(place.end);
            let size = place.end - place.start;
            let is_whole = pattern != ReadPattern::Random
                || size <= SMALL_BYTES
                || self.suspect.lock().get(&file.cid).is_some()
                || self.memory.lock().held.contains_key(&id)
                || place.start == 0 && self.cache.has(id);
            // If this fails, the whole chunk may still be available by its CID.
            if !is_whole && let Ok(bytes) = self.unverified(file, wanted.clone()).await {
                pieces.push(bytes);
                continue;
            }
            let whole = self.get(file, id, place.clone()).await?.into_bytes();
            ensure!(whole.len() as u64 == size, "a chunk of {} has an unexpected size", file.name);
            if pattern != ReadPattern::Random && wanted.end == file.size {
                self.memory.lock().streams.remove(&file.cid);
            }
            if pattern != ReadPattern::Random && wanted.end == place.end && file.size > MEMORY_BYTES {
                self.memory.lock().note_passed(id);
            }
            pieces.push(
                whole.slice((wanted.start - place.start) as usize..(wanted.end - place.start) as usize),
            );
        }
        Ok(pieces)
    }

    /// Prefetches a range in the background. Errors are left for the actual read to report.
    fn read_ahead(self: &Arc<Self>, file: &Entry, range: Range<u64>) {
        let reader = Arc::clone(self);
        let file = Arc::clone(file);
        tokio::spawn(async move {
            for (id, place) in reader.extents(&file, range).await.unwrap_or_default() {
                if reader.fetching.available_permits() > 0 {
                    drop(reader.begin(&file, id, place));
                }
            }
        });
    }

    /// The leaves that overlap a range.
    async fn extents(self: &Arc<Self>, file: &Entry, range: Range<u64>) -> Result<Vec<Extent>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let last = self.last_read.lock().get(&file.cid).cloned();
        if let Some(last) = last.filter(|(_, place)| place.start <= range.start && range.end <= place.end) {
            return Ok(vec![last]);
        }
        let mut walk = Walk::new(file.cid, file.size, range.clone())?;
        let mut extents: Vec<Extent> = Vec::new();
        loop {
            let leaves = std::iter::from_fn(|| walk.poll_leaf());
            extents.extend(leaves.map(|leaf| (leaf.id, leaf.offset..leaf.offset + leaf.size)));
            let Some(node) = walk.poll_wanted() else { return Ok(extents) };
            let offset = extents.last().map_or(range.start, |(_, place)| place.end);
            walk.handle_node(&self.get(file, node, offset..offset).await?)?;
        }
    }

    /// A chunk of a file. The `place` of a manifest node is empty, and starts at a byte that the node covers.
    async fn get(self: &Arc<Self>, file: &Entry, id: ChunkId, place: Range<u64>) -> Result<Chunk> {
        let fetched = self.begin(file, id, place).await;
        if fetched.as_ref().is_err_and(|error| error.is_outage()) {
            deadline::note_timeout();
        }
        fetched.map_err(|error| match error.status() {
            Some(404) => MissingChunk(format!("{error:#}")).into(),
            _ => anyhow!("{error:#}"),
        })
    }

    fn begin(self: &Arc<Self>, file: &Entry, id: ChunkId, place: Range<u64>) -> SharedFetch {
        let memory = &mut *self.memory.lock();
        if let Some((fetching, _)) = memory.held.get(&id) {
            return fetching.clone();
        }
        let size = (place.end - place.start).max(MIN_ENTRY_BYTES);
        let reader = Arc::clone(self);
        let file = Arc::clone(file);
        let task = tokio::spawn(async move {
            reader.fetch(&file, id, place).await.inspect_err(|_| reader.memory.lock().remove(&id))
        });
        let fetching = task.map(|ended| ended?).map(|fetched| fetched.map_err(Arc::new)).boxed().shared();
        memory.held.insert(id, (fetching.clone(), size));
        memory.bytes += size;
        while memory.bytes > MEMORY_BYTES
            && memory.held.len() > MIN_ENTRIES
            && let Some((_, (_, size))) = memory.held.remove_lru()
        {
            memory.bytes -= size;
        }
        fetching
    }

    async fn fetch(self: &Arc<Self>, file: &FileEntry, id: ChunkId, place: Range<u64>) -> Result<Chunk> {
        let _permit = self.fetching.acquire().await?;
        let reader = Arc::clone(self);
        if self.cache.has(id)
            && let Some(chunk) = spawn_blocking(move || reader.cache.read(id)).await?
        {
            return Ok(chunk);
        }
        let download = || self.download(file, id, place.clone());
        let is_collected = self.collected.lock().contains_key(&file.etag);
        let chunk = if is_collected { download().await } else { Retry::default().ask(download).await }?;
        // Very large files bypass the disk cache: they would evict everything, including their own start before it is
        // reread.
        if file.size <= self.cache.capacity / 2
            && let Ok(permit) = Arc::clone(&self.caching).try_acquire_owned()
        {
            let reader = Arc::clone(self);
            let chunk = chunk.clone();
            spawn_blocking(move || {
                reader.cache.write(&chunk);
                drop(permit);
            });
        }
        Ok(chunk)
    }

    async fn download(&self, file: &FileEntry, id: ChunkId, place: Range<u64>) -> Result<Chunk> {
        let remote = Remote::listed(file);
        self.deadlines.check_online()?;
        let client = self.client.get();
        let source = Source::by(self.route, &client, &remote);
        if id.codec() == Codec::DagPb {
            return source.manifest_node(id, place.start).await;
        }
        let leaf = Leaf { id, range: place };
        let chunk = source.leaf(&leaf, leaf.range.end).await;
        let is_invalid =
            chunk.as_ref().is_err_and(|error| matches!(error.failure(), Some(Failure::Untrusted(_))));
        if is_invalid || source.has_seen_damage() {
            self.suspect.lock().insert(file.cid, ());
        }
        chunk
    }

    /// Bytes of a version that only the node has checked.
    async fn unverified(&self, file: &FileEntry, range: Range<u64>) -> Result<Bytes> {
        let remote = Remote::listed(file);
        self.deadlines.check_online()?;
        Source::by(Route::Name, &self.client.get(), &remote).unverified(range).await
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::attributes::Attributes;
    use kepler_protocol::time::UnixMillis;
    use kepler_requests::Client;
    use kepler_requests::login::Login;

    use super::*;

    #[test]
    fn only_sequential_reads_are_prefetched() {
        let (mut run, step) = (SequentialRun::default(), 128 << 10);
        let seen: Vec<ReadPattern> =
            (0..80).map(|n| run.follow((1 << 30) + n * u64::from(step), step)).collect();
        assert_eq!(seen[..3], [ReadPattern::Random, ReadPattern::Random, ReadPattern::Sequential]);
        assert_eq!([seen[7], seen[79]], [ReadPattern::Ahead(7 << 20), ReadPattern::Ahead(MAX_READ_AHEAD)]);
        assert_eq!(run.follow(4096, 4096), ReadPattern::Random);
    }

    #[tokio::test]
    async fn more_files_than_are_remembered_are_each_read_right() -> Result<()> {
        // It is never asked: every chunk is in the cache.
        let node = std::net::TcpListener::bind("127.0.0.1:0")?;
        let client =
            Client::new(&Login { url: format!("http://{}", node.local_addr()?), ..Login::default() })?;
        let place = tempfile::tempdir()?;
        let reader = Arc::new(Reader::new(
            CurrentClient::new(client),
            Cache::new(place.path().to_owned(), u64::MAX),
            true,
        ));
        let mut files = Vec::new();
        for number in 0..=MAX_FILES {
            let text = format!("file {number}");
            let chunk = Chunk::new(Codec::Raw, text.clone().into());
            reader.cache.write(&chunk);
            files.push(Arc::new(FileEntry {
                name: text.parse()?,
                cid: chunk.id(),
                size: text.len() as u64,
                content_type: None,
                created_at: UnixMillis(0),
                etag: format!("\"{number}\""),
                conflicts: 0,
                attributes: Attributes::default(),
            }));
        }
        // In the second round each file has just been forgotten.
        for start in [0_usize, 5] {
            for file in &files {
                assert!(!reader.last_read.lock().contains_key(&file.cid));
                let read = reader.read(file, start as u64..file.size, ReadPattern::Sequential).await?;
                assert_eq!(read.concat(), file.name.as_str().as_bytes()[start..]);
            }
            assert_eq!(reader.last_read.lock().len(), MAX_FILES);
        }
        Ok(())
    }

    #[test]
    fn files_that_are_read_at_once_share_the_read_ahead() {
        let mut memory = Memory::new();
        let now = Instant::now();
        let mut limit = |file: u8, now| memory.read_ahead_limit(ChunkId::of(Codec::Raw, &[file]), now) >> 20;
        assert_eq!([0, 0, 1, 2, 3, 4].map(|file| limit(file, now)), [32, 32, 12, 5, 2, 0]);
        assert_eq!(limit(0, now + STREAM_IDLE), 32);
    }

    #[test]
    fn passed_chunks_are_freed_unless_they_repeat() {
        let mut memory = Memory::new();
        let key = |at: u64| ChunkId::of(Codec::Raw, &at.to_le_bytes());
        for at in 0..4 {
            memory.held.insert(key(at), (std::future::pending().boxed().shared(), 1));
            memory.bytes += 1;
        }
        [0, 0, 0, 1, 0, 2].into_iter().for_each(|at| memory.note_passed(key(at)));
        let held: Vec<u64> = (0..4).filter(|at| memory.held.contains_key(&key(*at))).collect();
        assert_eq!((held, memory.bytes), (vec![0, 2, 3], 3));
    }
}
