//! Gives the chunks that a restore has brought back to all versions that need them.
//!
//! A lost chunk comes back with the reference of one restored file. A renamed file, a copy or a past version with the same
//! content is then readable again, but would lose the chunk to garbage collection when that one file is deleted.

use futures::{StreamExt as _, stream};
use kepler_api::Durability;
use kepler_store::DatabaseError;
use kepler_types::chunk::ChunkId;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use super::Backups;

/// Versions that are read at a time. They are handled together, so that they share commits.
const PAGE: usize = 32;

/// Chunks that get a reference at a time.
const CHUNKS: usize = 256;

impl Backups {
    /// Adds each version's reference to its chunks, except for the versions that this node wrote after `began`.
    pub(super) async fn renew_references(&self, began: UnixMillis) -> Result<(), DatabaseError> {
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
                    version.dot.origin.node != self.handles.me || version.created_at <= began
                });
                stream::iter(&page).for_each_concurrent(None, |version| self.refer_to_chunks(version)).await;
            }
        }
        Ok(())
    }

    /// A manifest or chunk that is still lost is left out. Health and `kepler verify` report it.
    async fn refer_to_chunks(&self, version: &Version) {
        let Ok(chunks) = self.reader.chunks_of(version, u64::MAX).await else { return };
        for batch in chunks.chunks(CHUNKS) {
            let batch: Vec<(ChunkId, usize)> = batch.iter().map(|(id, size)| (*id, *size as usize)).collect();
            self.chunks.refer(&batch, version.dot, Durability::Quorum).await;
        }
    }
}
