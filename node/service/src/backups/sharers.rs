//! Gives the chunks that a restore has brought back to all versions that need them.
//!
//! A lost chunk comes back with the reference of one restored file. A renamed file, a copy or a past version with the same
//! content is then readable again, but would lose the chunk to garbage collection when that one file is deleted.

use anyhow::Result;
use futures::{StreamExt as _, stream};
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_types::chunk::ChunkId;
use kepler_types::record::{Record, Singleton, marker_encoding};
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use super::Backups;

/// Versions that are read at a time. They are handled together, so that they share commits.
const PAGE: usize = 32;

/// Chunks that get a reference at a time.
const CHUNKS: usize = 256;

/// Chunks are told apart by this many bits of their hash, which takes 2 MiB.
const HASH_BITS: u32 = 24;

/// Says that a restore has begun and has not renewed the references. The next one then renews them all.
struct UnfinishedRestore;

impl Record for UnfinishedRestore {
    const PREFIX: &'static str = "unfinished-restore";
    type Key = Singleton;
}

marker_encoding!(UnfinishedRestore);

/// The chunks that a restore has stored. It may contain others too, which only costs time.
#[derive(Default)]
pub(super) struct RestoredChunks {
    began: UnixMillis,
    /// Empty until the first chunk.
    bits: Vec<u64>,
    has_unknown: bool,
}

impl RestoredChunks {
    /// For a repair that writes no versions, so that none is left out.
    pub fn for_all_versions() -> Self {
        Self { began: UnixMillis(u64::MAX), ..Self::default() }
    }

    pub fn insert(&mut self, digest: &[u8; 32]) {
        let bit = bit_of(digest);
        self.bits.resize((1 << HASH_BITS) / 64, 0);
        self.bits[bit / 64] |= 1 << (bit % 64);
    }

    /// Notes that any chunk may have come back.
    pub fn insert_unknown(&mut self) {
        self.has_unknown = true;
    }

    fn may_contain(&self, id: &ChunkId) -> bool {
        let bit = bit_of(id.digest());
        self.has_unknown || self.bits.get(bit / 64).is_some_and(|word| word & (1 << (bit % 64)) != 0)
    }
}

fn bit_of(digest: &[u8; 32]) -> usize {
    (u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) >> (u32::BITS - HASH_BITS)) as usize
}

impl Backups {
    /// Call this before a restore stores its first chunk.
    pub(super) async fn begin_returning(&self) -> Result<RestoredChunks> {
        let has_unknown = self.records.get::<UnfinishedRestore>(&Singleton).await?.is_some();
        if !has_unknown {
            self.records.put(&Singleton, &UnfinishedRestore, Durability::Quorum).await?;
        }
        Ok(RestoredChunks { began: wall_clock(), bits: Vec::new(), has_unknown })
    }

    /// Gives the returned chunks the references of all versions that have them.
    pub(super) async fn renew_references(&self, returned: &RestoredChunks) -> Result<()> {
        if returned.has_unknown || !returned.bits.is_empty() {
            self.visit_versions(returned).await?;
        }
        Ok(self.records.delete::<UnfinishedRestore>(&Singleton).await?)
    }

    /// Leaves out the versions that this node has written since the restore began.
    pub(super) async fn visit_versions(&self, returned: &RestoredChunks) -> Result<()> {
        let catalog = self.handles.store.catalog();
        // Current versions come first, so that one that is superseded meanwhile is met among the past ones.
        for is_past in [false, true] {
            let mut after = None;
            loop {
                let mut page: Vec<Version> = if is_past {
                    catalog.past_after(after, PAGE).await?.into_iter().map(|past| past.version).collect()
                } else {
                    catalog.versions_after(after, PAGE).await?.into_iter().map(|live| live.version).collect()
                };
                let Some(last) = page.last() else { break };
                after = Some(last.dot);
                page.retain(|version| {
                    version.dot.origin.node != self.handles.me || version.created_at <= returned.began
                });
                stream::iter(&page)
                    .for_each_concurrent(None, |version| self.refer_to_chunks(version, returned))
                    .await;
            }
        }
        Ok(())
    }

    /// A manifest or chunk that is still lost is left out. Health and `kepler verify` report it.
    async fn refer_to_chunks(&self, version: &Version, returned: &RestoredChunks) {
        let Ok(chunks) = self.reader.chunks_of(version, u64::MAX).await else { return };
        if !chunks.iter().any(|(id, _)| returned.may_contain(id)) {
            return;
        }
        for batch in chunks.chunks(CHUNKS) {
            let batch: Vec<(ChunkId, usize)> = batch.iter().map(|(id, size)| (*id, *size as usize)).collect();
            self.chunks.refer(&batch, version.dot, Durability::Quorum).await;
        }
    }
}
