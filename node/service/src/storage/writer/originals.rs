//! Stored files that a write copies from: finds them, and adds the new version's references to their chunks.
//!
//! What is read here is written again, so names are read from a majority.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::Durability;
use kepler_catalog::command::Consistency;
use kepler_replication::Budget;
use kepler_replication::chunks::{Chunks, PlaceError, PlacedChunk, Source as ChunkSource, Unavailable};
use kepler_store::Store;
use kepler_types::chunk::{Chunk, ChunkId, Codec};
use kepler_types::file_meta::pinned;
use kepler_types::manifest::Node;
use kepler_types::name::Name;
use kepler_types::version::{Content, Dot, Version};

use crate::storage::names::Names;
use crate::{ReadError, Source, WriteError};

/// Chunks that are copied at the same time to owners that lack them.
const COPIED_AT_ONCE: usize = 6;

/// The bytes of such chunks, over all writes. A folder job has hundreds of writes in flight.
const COPIED_BYTES: usize = 32 << 20;

/// How long members have to confirm that a chunk is gone, after copying it has failed.
const LOOK_WITHIN: Duration = Duration::from_millis(500);

/// A stored file that a write copies from.
#[derive(Clone, Debug)]
pub(super) struct Original {
    /// With a pinned date, if the version has none of its own.
    pub content: Content,
    /// Which version it is, unless it was named by its root.
    pub version: Option<(Name, Dot)>,
    /// The identity of that version's file.
    pub file: Option<Dot>,
}

/// A leaf or manifest node that is stored already.
pub(super) struct StoredChunk {
    pub id: ChunkId,
    pub size: usize,
    /// The version that it is from.
    pub of: Option<(Name, Dot)>,
}

/// Access to stored files.
pub(super) struct Originals {
    names: Arc<Names>,
    chunks: Chunks,
    copying: Budget,
    store: Store,
}

impl Originals {
    pub fn new(names: Arc<Names>, chunks: Chunks, store: Store) -> Self {
        Self { names, chunks, copying: Budget::new(COPIED_BYTES), store }
    }

    /// Fetches a chunk of `original`.
    pub async fn fetch(&self, original: &Original, id: ChunkId) -> Result<Chunk, WriteError> {
        let dot = original.version.as_ref().map(|(_, dot)| *dot);
        Box::pin(self.chunks.fetch(id, dot)).await.map_err(|unavailable| {
            match (&original.version, unavailable) {
                (_, Unavailable { id, nowhere: true }) => WriteError::Collected(id),
                (Some((name, _)), unavailable) => ReadError::from(unavailable).of_file(name).into(),
                (None, unavailable) => WriteError::Read(unavailable.into()),
            }
        })
    }

    pub async fn find(&self, source: Source) -> Result<Original, WriteError> {
        let version = match source {
            Source::Name(name, None) => self.names.head(&name).await?,
            Source::Name(name, Some(dot)) => self.names.version(&name, dot, Consistency::Majority).await?.0,
            Source::Version(version) => *version,
            Source::Root(root) => {
                return Ok(Original { content: self.content_of(root).await?, version: None, file: None });
            }
        };
        let file = Some(version.file());
        let Version { name, dot, content, created_at, .. } = version;
        let mut content = content.ok_or_else(|| WriteError::NotFound((&name).into()))?;
        pinned::insert(&mut content.attributes, created_at.into());
        Ok(Original { content, version: Some((name, dot)), file })
    }

    /// The content under a root CID. Its leaves are not counted.
    async fn content_of(&self, root: ChunkId) -> Result<Content, WriteError> {
        let mut content = Content::new(root, 0, 0);
        let chunk =
            self.fetch(&Original { content: content.clone(), version: None, file: None }, root).await?;
        content.size = match root.codec() {
            Codec::Raw => chunk.bytes().len() as u64,
            Codec::DagPb => {
                Node::decode(chunk.bytes()).map_err(|e| ReadError::Manifest(e.to_string()))?.size()
            }
        };
        Ok(content)
    }

    /// Adds references to stored chunks. Returns `None` for one that has too few copies or shards.
    pub async fn refer_only(
        &self,
        leaves: &[StoredChunk],
        dot: Dot,
        durability: Durability,
    ) -> Result<Vec<Option<PlacedChunk>>, WriteError> {
        let sized: Vec<(ChunkId, usize)> = leaves.iter().map(|leaf| (leaf.id, leaf.size)).collect();
        let mut referred = self.chunks.refer(&sized, dot, durability).await;
        let mut published = None;
        for (leaf, placed) in leaves.iter().zip(&mut referred) {
            if !placed.as_ref().is_some_and(PlacedChunk::counts_on_absent_holder) {
                continue;
            }
            match &leaf.of {
                Some((_, source)) if published == Some(source) => {}
                Some((_, source)) if self.store.catalog().published_version(*source).await?.is_some() => {
                    published = Some(source)
                }
                // The absent holder may not have got the chunks of a `fast` write, and may have collected those of an ended one.
                _ => *placed = None,
            }
        }
        Ok(referred)
    }

    /// Adds references to stored chunks, and sends those that have too few copies or shards.
    pub async fn refer(
        &self,
        leaves: Vec<StoredChunk>,
        dot: Dot,
        durability: Durability,
        within: Duration,
    ) -> Result<Vec<(PlacedChunk, usize)>, WriteError> {
        let referred = self.refer_only(&leaves, dot, durability).await?;
        let placing =
            leaves.into_iter().zip(referred).map(async |(StoredChunk { id, size, of }, referred)| {
                if let Some(placed) = referred {
                    return Ok((placed, size));
                }
                let placed = match Box::pin(self.copy(id, size, dot, durability, within)).await {
                    Err(error @ (PlaceError::NoQuorum { .. } | PlaceError::Fetch(_))) => {
                        Err(Box::pin(self.or_collected(id, error.into())).await)
                    }
                    placed => placed.map_err(WriteError::from),
                };
                match (placed, of) {
                    (Err(WriteError::Read(error)), Some((name, _))) => Err(error.of_file(&name).into()),
                    (placed, _) => Ok((placed?, size)),
                }
            });
        stream::iter(placing).buffered(COPIED_AT_ONCE).try_collect().await
    }

    /// Sends a stored chunk to the owners that lack it. The wait for memory does not count against the write's deadline.
    async fn copy(
        &self,
        id: ChunkId,
        size: usize,
        dot: Dot,
        durability: Durability,
        within: Duration,
    ) -> Result<PlacedChunk, PlaceError> {
        let mut resumed = None;
        let _share = match self.copying.try_take(size) {
            Some(share) => share,
            None => {
                let share = self.copying.take(size).await;
                resumed = Some(self.store.now());
                share
            }
        };
        let placed = self.chunks.place_leaf(ChunkSource::Id(id), size, dot, durability, within).await?;
        Ok(PlacedChunk { progressed: placed.progressed.max(resumed), ..placed })
    }

    /// [`WriteError::Collected`] if no member has the chunk, or else the `error` that copying it failed with.
    async fn or_collected(&self, id: ChunkId, error: WriteError) -> WriteError {
        let looked = tokio::time::timeout(LOOK_WITHIN, self.chunks.fetch(id, None)).await;
        match looked {
            Ok(Err(Unavailable { nowhere: true, .. })) => WriteError::Collected(id),
            Ok(Err(unavailable)) => WriteError::Read(unavailable.into()),
            Ok(Ok(_)) | Err(_) => error,
        }
    }
}
