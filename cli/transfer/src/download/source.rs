//! The one source of a stored file's chunks. Every chunk that it returns is verified against its CID.
//!
//! The leaves of a large file are requested by its name, with `Range`, because a node then checks only their CRCs. If that
//! fails, the leaf is requested by its CID: the node then hashes it, and replaces a wrong piece. Small files and manifest nodes
//! are requested by CID at once, which saves the node a quorum read of the name. So is every file while the node lacks a
//! majority.
//!
//! A key that may not read the whole store always asks by name, for manifest nodes with the parameter `file`.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use bytes::Bytes;
use futures::future::BoxFuture;
use kepler_protocol::api::endpoint::GetChunk;
use kepler_protocol::chunk::{Chunk, ChunkId, Corrupt, MAX_CHUNK_BYTES};
use kepler_requests::{Client, ErrorExt as _, Failure, Notice};

use super::ranges::Ranges;
use super::{ReplacedVersionError, untrusted};
use crate::hashing;
use crate::remote::Remote;

/// The size of the largest file that is requested by CID first, in bytes.
const SMALL_FILE_BYTES: u64 = 256 << 10;

/// A chunk of a file's content.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// Its CID.
    pub id: ChunkId,
    /// Its place in the file.
    pub range: Range<u64>,
}

impl Leaf {
    /// Its size in bytes.
    pub const fn length(&self) -> u64 {
        self.range.end - self.range.start
    }
}

/// How a key may request chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Also by their CIDs, which takes the permission to read everything.
    Cid,
    /// Only by the name of their file.
    Name,
}

/// Fetches the chunks of one version of a file. Clones share their open response.
#[derive(Clone)]
pub struct Source<'a> {
    /// The cluster.
    pub client: &'a Client,
    pub file: &'a Remote,
    /// Decided by the answer to the first request by CID, which is for the root.
    route: Arc<OnceLock<Route>>,
    ranges: Arc<Ranges<'a>>,
    /// The root of the manifest, which every walk begins with.
    root: Arc<OnceLock<Chunk>>,
    has_seen_damage: Arc<AtomicBool>,
    prefers_cid: bool,
}

impl<'a> Source<'a> {
    /// A source that finds out by itself what the key may request.
    pub fn new(client: &'a Client, file: &'a Remote) -> Self {
        let prefers_cid = file.size <= SMALL_FILE_BYTES || client.lacks_majority();
        Self {
            client,
            file,
            route: Arc::default(),
            ranges: Arc::new(Ranges::new(client, file)),
            root: Arc::default(),
            has_seen_damage: Arc::default(),
            prefers_cid,
        }
    }

    /// A source for a key whose permission is known.
    pub fn by(route: Route, client: &'a Client, file: &'a Remote) -> Self {
        Self { route: Arc::new(route.into()), ..Self::new(client, file) }
    }

    /// The manifest node `id`, which covers the byte at `offset`.
    ///
    /// # Errors
    /// The request fails, the chunk is damaged, or the version was [replaced](ReplacedVersionError).
    pub fn manifest_node(&self, id: ChunkId, offset: u64) -> BoxFuture<'_, Result<Chunk>> {
        Box::pin(async move {
            if id != self.file.root {
                return self.fetch_manifest_node(id, offset).await;
            }
            if let Some(root) = self.root.get() {
                return Ok(root.clone());
            }
            let root = self.fetch_manifest_node(id, offset).await?;
            Ok(self.root.get_or_init(|| root).clone())
        })
    }

    async fn fetch_manifest_node(&self, id: ChunkId, offset: u64) -> Result<Chunk> {
        if let Some(node) = self.by_cid(id).await? {
            return Ok(node);
        }
        let file = Some(self.file.name.clone());
        let request = GetChunk { cid: id, file, version: self.file.version.clone(), offset: Some(offset) };
        match self.client.call(request).bytes(MAX_CHUNK_BYTES).await {
            Ok((_, bytes)) => verify(id, bytes).await,
            Err(error) => Err(ReplacedVersionError::explain(self.file, error)),
        }
    }

    /// A leaf of the file. The caller will also want the leaves up to the byte `run_end`, in order, so one response may serve
    /// them all.
    ///
    /// # Errors
    /// The request fails, the chunk is damaged, or the version was [replaced](ReplacedVersionError).
    pub fn leaf<'b>(&'b self, leaf: &'b Leaf, run_end: u64) -> BoxFuture<'b, Result<Chunk>> {
        Box::pin(async move {
            let _admitted = self.client.admit(Some(leaf.length())).await;
            let chunk = self.fetch_leaf(leaf, run_end).await?;
            if chunk.bytes().len() as u64 != leaf.length() {
                return Err(untrusted(format!("chunk {} does not fit the file's manifest", leaf.id)));
            }
            Ok(chunk)
        })
    }

    /// Bytes that only the node has checked, for a read of less than a chunk.
    ///
    /// # Errors
    /// The request fails, or the version was [replaced](ReplacedVersionError).
    pub async fn unverified(&self, range: Range<u64>) -> Result<Bytes> {
        let _admitted = self.client.admit(Some(range.end - range.start)).await;
        self.by_name(range.clone(), range.end).await
    }

    /// Whether a leaf has arrived damaged by name, even if it was then fetched again.
    pub fn has_seen_damage(&self) -> bool {
        self.has_seen_damage.load(Ordering::Relaxed)
    }

    async fn fetch_leaf(&self, leaf: &Leaf, run_end: u64) -> Result<Chunk> {
        if self.prefers_cid
            && let Some(chunk) = self.by_cid(leaf.id).await?
        {
            return Ok(chunk);
        }
        let bytes = match self.by_name(leaf.range.clone(), run_end).await {
            Ok(bytes) => bytes,
            // Every node has been tried.
            Err(error) if matches!(error.failure(), Some(Failure::Unreachable { .. })) => return Err(error),
            // A version that was replaced or moved may be forgotten while its chunks are still there.
            Err(error) => return self.by_cid(leaf.id).await?.ok_or(error),
        };
        match hashing::verify(leaf.id, bytes).await? {
            Ok(chunk) => Ok(chunk),
            Err(corrupt) => self.refetch(leaf.id, corrupt).await,
        }
    }

    async fn refetch(&self, id: ChunkId, corrupt: Corrupt) -> Result<Chunk> {
        let is_first_damage = !self.has_seen_damage.swap(true, Ordering::Relaxed);
        let Some(chunk) = self.by_cid(id).await? else {
            return Err(untrusted(format!(
                "{corrupt} (if this repeats, have an admin run `kepler verify --all`)"
            )));
        };
        if is_first_damage {
            (self.client.listener)(&Notice::Refetched { name: self.file.name.clone() });
        }
        Ok(chunk)
    }

    async fn by_name(&self, range: Range<u64>, run_end: u64) -> Result<Bytes> {
        // Under a bandwidth limit, files take turns after each chunk. A node would close a response that waits for its turn.
        let run_end = if self.client.limiter.is_some() { range.end } else { run_end };
        let bytes = self.ranges.read(range, run_end).await?;
        self.finish_pacing().await;
        Ok(bytes)
    }

    /// Requests a chunk by its CID. Returns `None` if the key has to ask by name.
    async fn by_cid(&self, id: ChunkId) -> Result<Option<Chunk>> {
        if self.route.get() == Some(&Route::Name) {
            return Ok(None);
        }
        match self.client.call(GetChunk::new(id)).bytes(MAX_CHUNK_BYTES).await {
            Ok((_, bytes)) => {
                self.route.get_or_init(|| Route::Cid);
                self.finish_pacing().await;
                verify(id, bytes).await.map(Some)
            }
            // Once the root has arrived by its CID, a 404 means that the chunk is lost.
            Err(error) if is_refusal(&error) && *self.route.get_or_init(|| Route::Name) == Route::Name => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// A response is read faster than a very low bandwidth limit allows. This waits for the difference.
    async fn finish_pacing(&self) {
        if let Some(limiter) = &self.client.limiter {
            limiter.pace(0).await;
        }
    }
}

/// A node hides a chunk that the key may not name behind 404.
fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(error.status(), Some(401 | 403 | 404))
}

async fn verify(id: ChunkId, bytes: Bytes) -> Result<Chunk> {
    hashing::verify(id, bytes).await?.map_err(untrusted)
}
