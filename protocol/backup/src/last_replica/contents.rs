//! Finds leaves and files by their content, whichever snapshot has them. It writes nothing, not even a lock.

use std::collections::BTreeSet;

use kepler_types::chunk::{Chunk, ChunkId, Codec};
use serde::Deserialize;

use crate::format::Id;
use crate::format::documents::TAG;
use crate::format::pack::{self, Kind};
use crate::io::{Error, Folder, Result};
use crate::repository::Repository;
use crate::repository::index::{Index, Location};

/// What a repository has. Its index is downloaded when it is first needed.
pub struct Contents<'a> {
    repository: &'a Repository<'a>,
    index: Option<Index<'a>>,
}

/// A walk through all snapshots, the newest first. A tree that several share is read once.
pub struct FileSearch {
    /// A stack.
    trees: Vec<Id>,
    /// No larger than the index.
    visited: BTreeSet<Id>,
    /// The rest of the tree that was read last.
    nodes: Vec<Links>,
}

#[derive(Deserialize)]
struct Links {
    #[serde(default)]
    size: u64,
    content: Option<Vec<Id>>,
    subtree: Option<Id>,
}

impl<'a> Contents<'a> {
    /// Reads nothing yet.
    pub const fn new(repository: &'a Repository<'a>) -> Self {
        Self { repository, index: None }
    }

    /// A verified leaf; `None` if it was never backed up, or has been pruned.
    ///
    /// # Errors
    /// Its pack is damaged or archived, or the target failed.
    pub async fn leaf(&mut self, id: ChunkId) -> Result<Option<Chunk>> {
        let blob = Id(*id.digest());
        // An empty file has no blob.
        let mut bytes = Vec::new();
        if !id.matches(&bytes) {
            let Some(location) = self.index().await?.locate(Kind::Data, blob)? else { return Ok(None) };
            bytes = match self.read_alone(blob, location).await {
                Ok(Some(bytes)) => bytes,
                // The index tries every copy, and names the fault.
                Ok(None) | Err(Error::Damaged(_) | Error::Archived(_)) => {
                    self.index().await?.read(Kind::Data, blob).await?.into_plain()
                }
                Err(error) => return Err(error),
            };
        }
        Chunk::verify(id, bytes.into()).map(Some).map_err(|error| Error::Damaged(error.to_string()))
    }

    /// Begins a walk for [`Contents::next_file`].
    pub async fn search_files(&self) -> Result<FileSearch> {
        let snapshots = self.repository.snapshots().await?.list.into_iter().map(|(_, snapshot)| snapshot);
        let trees =
            snapshots.rev().filter(|snapshot| snapshot.has_tag(TAG)).map(|snapshot| snapshot.tree).collect();
        Ok(FileSearch { trees, visited: BTreeSet::new(), nodes: Vec::new() })
    }

    /// The leaves, with their lengths, of the next file that has one of these sizes. `None` at the end.
    ///
    /// # Errors
    /// The target failed; or a tree is damaged or archived, after which the walk can go on.
    pub async fn next_file(
        &mut self,
        search: &mut FileSearch,
        sizes: &BTreeSet<u64>,
    ) -> Result<Option<Vec<(ChunkId, u64)>>> {
        let index = self.index().await?;
        loop {
            while let Some(Links { size, content, subtree }) = search.nodes.pop() {
                search.trees.extend(subtree);
                if sizes.contains(&size)
                    && let Some(blobs) = content
                    && let Some(leaves) = leaves(index, blobs)?
                {
                    return Ok(Some(leaves));
                }
            }
            let Some(tree) = search.trees.pop() else { return Ok(None) };
            if search.visited.insert(tree) {
                search.nodes = index.tree(tree).await?;
            }
        }
    }

    /// Reads a blob without its neighbours. Losses are scattered, so reading ahead would multiply the traffic.
    async fn read_alone(&self, blob: Id, location: Location) -> Result<Option<Vec<u8>>> {
        let start = u64::from(location.offset);
        let range = start..start + u64::from(location.length);
        let sealed = self.repository.get(&Folder::Data.path(location.pack), Some(range)).await?;
        Ok(sealed.and_then(|sealed| pack::open(&self.repository.key, blob, location.is_compressed, &sealed)))
    }

    async fn index(&mut self) -> Result<&mut Index<'a>> {
        let index = match self.index.take() {
            Some(index) => index,
            // Whatever the cause, it concerns every blob, and a caller must not go on to the next.
            None => self.load_index().await.map_err(|error| Error::Io(error.to_string()))?,
        };
        Ok(self.index.insert(index))
    }

    async fn load_index(&self) -> Result<Index<'a>> {
        let mut index = Index::load(self.repository, &BTreeSet::new()).await?;
        index.adopt_unindexed().await?;
        Ok(index)
    }
}

/// The leaves of a file with their lengths; `None` if the index lacks one.
fn leaves(index: &Index<'_>, blobs: Vec<Id>) -> Result<Option<Vec<(ChunkId, u64)>>> {
    let mut leaves = Vec::with_capacity(blobs.len());
    for blob in blobs {
        let Some(length) = index.length(Kind::Data, blob)? else { return Ok(None) };
        leaves.push((ChunkId::from_digest(Codec::Raw, blob.0), length));
    }
    Ok(Some(leaves))
}
