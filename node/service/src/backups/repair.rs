//! Compares a stored file with its backup, and puts back the chunks that the cluster cannot read.
//!
//! A repair writes no version. It stores only chunks that the version's root CID names, so it cannot change a file's content,
//! and the file keeps its history, share links and object lock.

use std::ops::Range;

use bytes::Bytes;
use futures::TryStreamExt as _;
use kepler_api::Durability;
use kepler_backup::format::Id;
use kepler_backup::io::{Error, Result};
use kepler_backup::restore::{File, SnapshotReader};
use kepler_chunks::upload::OwedCopy;
use kepler_replication::chunks::{PLACEMENT_DEADLINE, Source};
use kepler_types::chunk::{Chunk, ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_types::file_meta::FileMeta;
use kepler_types::manifest::Builder;
use kepler_types::version::{Content, Version};

use super::sharers::RestoredChunks;
use super::{Backups, failed};
use crate::{ReadError, WriteError};

/// Every chunk size is a multiple of this.
const MIB: usize = 1 << 20;

/// What became of a stored file.
pub(super) enum Outcome {
    /// It has the backup's content, and all of it was read.
    Intact,
    /// It has the backup's content, and is readable again.
    Repaired,
    /// It has the backup's content, but a chunk cannot be read even after it was stored again.
    Unreadable(ReadError),
    /// It has other content, and was not touched.
    Different,
}

/// A leaf, and its place in the file.
#[derive(Clone)]
struct Leaf {
    id: ChunkId,
    range: Range<u64>,
}

/// Checks and repairs stored files.
#[derive(Clone, Copy)]
pub(super) struct Repairer<'a> {
    pub backups: &'a Backups,
    /// Only find out what a repair would do.
    pub dry_run: bool,
}

/// One stored file beside its backup.
struct Repair<'a, 'r> {
    repairer: Repairer<'a>,
    returned: &'a mut RestoredChunks,
    version: &'a Version,
    content: &'a Content,
    reading: &'a mut SnapshotReader<'r>,
    /// The leaves that the file has in the backup.
    blobs: Vec<Leaf>,
    /// The blob that was read last. It may span several of the stored file's leaves.
    last_read: Option<(ChunkId, Bytes)>,
}

impl Repairer<'_> {
    /// Makes `version` readable if it has the content of `file`. [`Error::Damaged`] concerns only this file.
    pub async fn repair(
        self,
        reading: &mut SnapshotReader<'_>,
        version: &Version,
        file: &File,
        only_blob: Option<Bytes>,
        returned: &mut RestoredChunks,
    ) -> Result<Outcome> {
        let Some(content) = &version.content else { return Ok(Outcome::Different) };
        if content.size != file.size
            || FileMeta::of(&content.attributes).kind != FileMeta::of(&file.attributes).kind
        {
            return Ok(Outcome::Different);
        }
        // Empty if the manifest is lost.
        let stored = self.backups.reader.chunks_of(version, content.chunks).await.unwrap_or_default();
        let blobs = blobs_of(reading, file, &stored)?;
        let last_read = only_blob.map(|bytes| (blobs[0].id, bytes));
        let repair = Repair { repairer: self, returned, version, content, reading, blobs, last_read };
        repair.run(leaves_of(stored)).await
    }

    /// Whether a chunk is readable. If so, it gets this version's reference: it may have come back with another file, and
    /// would be collected with that one.
    pub async fn keep_if_readable(self, version: &Version, id: ChunkId, size: u64) -> Result<bool> {
        let chunks = &self.backups.chunks;
        let dot = version.dot;
        let Ok(chunk) = chunks.fetch_sized(id, Some(size), Some(dot)).await else { return Ok(false) };
        if !self.dry_run
            && chunks.refer(&[(id, size as usize)], dot, Durability::Quorum).await.contains(&None)
        {
            self.place(version, chunk).await?;
        }
        Ok(true)
    }

    /// Stores a chunk as an upload of this version would.
    pub async fn place(self, version: &Version, chunk: Chunk) -> Result<()> {
        let chunks = &self.backups.chunks;
        let dot = version.dot;
        let id = chunk.id();
        let size = chunk.bytes().len();
        let source = Source::Chunk(chunk.into());
        let _share = chunks.upload_share(size, Durability::Quorum).await;
        let placed = match id.codec() {
            Codec::Raw => chunks.place_leaf(source, size, dot, Durability::Quorum, PLACEMENT_DEADLINE).await,
            Codec::DagPb => chunks.place(source, dot, Durability::Quorum, PLACEMENT_DEADLINE).await,
        };
        let placed = placed.map_err(|error| {
            failed(anyhow::Error::new(WriteError::from(error)).context(format!("repair {}", version.name)))
        })?;
        let owed: Vec<OwedCopy> =
            placed.owed.into_iter().map(|target| OwedCopy { chunk: id, target, dot }).collect();
        if !owed.is_empty() {
            self.backups.handles.store.queue().enqueue(owed).await.map_err(failed)?;
        }
        Ok(())
    }
}

impl Repair<'_, '_> {
    /// `stored` has the leaves of the stored file, and is empty if its manifest is lost.
    async fn run(mut self, stored: Vec<Leaf>) -> Result<Outcome> {
        if let Some(nodes) = manifest_of(&self.blobs, self.content.root) {
            return self.put_back(self.blobs.clone(), nodes).await;
        }
        // The same bytes have another root if they were cut at other places.
        if stored.is_empty() {
            return self.try_chunk_sizes().await;
        }
        match manifest_of(&stored, self.content.root) {
            Some(nodes) if self.has_same_bytes(&stored).await? => self.put_back(stored, nodes).await,
            _ => Ok(Outcome::Different),
        }
    }

    /// Whether a stored file with other leaves than the backup's has the same bytes.
    async fn has_same_bytes(&mut self, stored: &[Leaf]) -> Result<bool> {
        if stored.iter().map(|leaf| &leaf.range).eq(self.blobs.iter().map(|blob| &blob.range)) {
            return Ok(false);
        }
        // Reading the stored file saves a download.
        if let Ok(is_same) = self.hashes_to_blobs().await {
            return Ok(is_same);
        }
        for leaf in stored {
            if self.read_backup(&leaf.range).await?.id() != leaf.id {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the bytes of the stored file hash to the backup's blobs.
    async fn hashes_to_blobs(&self) -> std::result::Result<bool, ReadError> {
        for blob in &self.blobs {
            let pieces =
                self.repairer.backups.reader.read_range(self.content, self.version.dot, blob.range.clone());
            let bytes: Vec<u8> = pieces.map_ok(Vec::from).try_concat().await?;
            if !blob.id.matches(&bytes) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Repairs a file without a manifest, if the backup's content has its root at some other chunk size.
    async fn try_chunk_sizes(&mut self) -> Result<Outcome> {
        let mut sizes = possible_chunk_sizes(self.content);
        sizes.retain(|size| *size != self.blobs[0].range.end);
        for size in sizes {
            let mut leaves = Vec::new();
            for start in (0..self.content.size).step_by(size as usize) {
                let range = start..self.content.size.min(start + size);
                leaves.push(Leaf { id: self.read_backup(&range).await?.id(), range });
            }
            if let Some(nodes) = manifest_of(&leaves, self.content.root) {
                return self.put_back(leaves, nodes).await;
            }
        }
        Ok(Outcome::Different)
    }

    /// Reads each chunk of the stored file, and replaces those that are unavailable.
    async fn put_back(&mut self, leaves: Vec<Leaf>, nodes: Vec<Chunk>) -> Result<Outcome> {
        let mut replaced = Vec::new();
        let repairer = self.repairer;
        let leaves = leaves.into_iter().map(|leaf| (leaf, None));
        let nodes = nodes
            .into_iter()
            .map(|node| (Leaf { id: node.id(), range: 0..node.bytes().len() as u64 }, Some(node)));
        for (Leaf { id, range }, node) in leaves.chain(nodes) {
            if repairer.keep_if_readable(self.version, id, range.end - range.start).await? {
                continue;
            }
            if repairer.dry_run {
                return Ok(Outcome::Repaired);
            }
            let chunk = match node {
                Some(node) => node,
                None => self.read_backup(&range).await?,
            };
            self.returned.insert(id.digest());
            repairer.place(self.version, chunk).await?;
            replaced.push(id);
        }
        // A write reuses the shards whose checksums are valid, and those can still be wrong.
        for id in &replaced {
            if let Err(unavailable) = self.repairer.backups.chunks.fetch(*id, None).await {
                return Ok(Outcome::Unreadable(unavailable.into()));
            }
        }
        Ok(if replaced.is_empty() { Outcome::Intact } else { Outcome::Repaired })
    }

    /// A range of the backup's content, as a leaf.
    async fn read_backup(&mut self, range: &Range<u64>) -> Result<Chunk> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        let first = self.blobs.partition_point(|blob| blob.range.end <= range.start);
        for blob in self.blobs[first..].iter().take_while(|blob| blob.range.start < range.end) {
            let whole = match self.last_read.take() {
                Some((id, whole)) if id == blob.id => whole,
                _ => Bytes::from(self.reading.read(Id(*blob.id.digest())).await?),
            };
            let start = range.start.saturating_sub(blob.range.start) as usize;
            let end = (range.end.min(blob.range.end) - blob.range.start) as usize;
            bytes.extend_from_slice(whole.get(start..end).ok_or_else(wrong_index)?);
            self.last_read = Some((blob.id, whole));
        }
        Ok(Chunk::new(Codec::Raw, bytes.into()))
    }
}

/// Whether a stored file consists of the backup's blobs. It reads nothing.
pub(super) fn has_same_root(reading: &SnapshotReader<'_>, version: &Version, file: &File) -> bool {
    let Some(content) = &version.content else { return false };
    blobs_of(reading, file, &[]).is_ok_and(|blobs| manifest_of(&blobs, content.root).is_some())
}

/// The leaves of a file in the backup, at least one. The `stored` chunks give the lengths that a damaged index lacks.
fn blobs_of(reading: &SnapshotReader<'_>, file: &File, stored: &[(ChunkId, u64)]) -> Result<Vec<Leaf>> {
    let mut blobs = Vec::with_capacity(file.content.len());
    for (number, blob) in file.content.iter().enumerate() {
        let id = ChunkId::from_digest(Codec::Raw, blob.0);
        let length = match stored.get(number) {
            Some((leaf, length)) if *leaf == id => *length,
            _ => reading.length(*blob)?.ok_or_else(wrong_index)?,
        };
        blobs.push((id, length));
    }
    if blobs.iter().map(|(_, length)| length).sum::<u64>() != file.size {
        return Err(wrong_index());
    }
    if blobs.is_empty() {
        blobs.push((ChunkId::of(Codec::Raw, b""), 0));
    }
    Ok(leaves_of(blobs))
}

/// The leaves among a file's chunks, which come in file order and with their sizes.
fn leaves_of(chunks: Vec<(ChunkId, u64)>) -> Vec<Leaf> {
    let mut leaves = Vec::with_capacity(chunks.len());
    let mut start = 0;
    for (id, size) in chunks.into_iter().filter(|(id, _)| id.codec() == Codec::Raw) {
        leaves.push(Leaf { id, range: start..start + size });
        start += size;
    }
    leaves
}

/// The manifest nodes above these leaves, if they make up the file with this root.
fn manifest_of(leaves: &[Leaf], root: ChunkId) -> Option<Vec<Chunk>> {
    let (built, nodes) = build_manifest(leaves.iter().map(|it| (it.id, it.range.end - it.range.start)))?;
    (built == root).then_some(nodes)
}

/// The root and the manifest nodes of a file whose leaves have these ids and sizes.
pub(super) fn build_manifest(
    leaves: impl IntoIterator<Item = (ChunkId, u64)>,
) -> Option<(ChunkId, Vec<Chunk>)> {
    let mut builder = Builder::default();
    let mut nodes = Vec::new();
    for (id, size) in leaves {
        nodes.extend(builder.push(id, size as usize).ok()?);
    }
    let finished = builder.finish();
    nodes.extend(finished.nodes);
    Some((finished.root, nodes))
}

/// The chunk sizes that give a file its number of leaves.
fn possible_chunk_sizes(content: &Content) -> Vec<u64> {
    let sizes = (MIB..=MAX_CHUNK_BYTES).step_by(MIB).map(|size| size as u64);
    sizes.filter(|size| content.size.div_ceil(*size) == content.chunks).collect()
}

fn wrong_index() -> Error {
    Error::Damaged("the index lacks a blob of this file, or has a wrong length for it".to_owned())
}
