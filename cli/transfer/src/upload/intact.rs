//! Checks that the chunks which a patch would reuse can still be read. The client may have their last good bytes.
//!
//! A chunk with a spare copy or shard is left to the scrub, which can repair it. But people put an identical file to repair it,
//! so then every chunk is read.

use std::collections::HashSet;

use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use kepler_protocol::api::LocatedChunk;
use kepler_protocol::api::endpoint::{GetChunk, LocateFile};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::Client;

use crate::download::Leaf;
use crate::remote::Remote;

const VERIFIED_AT_ONCE: usize = 4;

/// The leaves of one stored version.
pub struct StoredLeaves<'a> {
    client: &'a Client,
    file: &'a Remote,
    with_spare: HashSet<ChunkId>,
}

impl<'a> StoredLeaves<'a> {
    pub async fn locate(client: &'a Client, file: &'a Remote) -> Self {
        let located = client.call(LocateFile { name: file.name.clone(), if_down: None }).send().await;
        // Without an answer, as for a file with too many chunks, every leaf is read.
        let chunks = located.map(|located| located.chunks).unwrap_or_default();
        let with_spare = chunks.into_iter().filter(has_spare).map(|chunk| chunk.cid).collect();
        Self { client, file, with_spare }
    }

    /// Whether the leaf has a spare, or is [intact](Self::is_intact).
    pub async fn is_reusable(&self, leaf: &Leaf) -> bool {
        self.has_spare(leaf) || self.is_intact(leaf).await
    }

    pub fn has_spare(&self, leaf: &Leaf) -> bool {
        self.with_spare.contains(&leaf.id)
    }

    /// Those of `leaves` that are not [intact](Self::is_intact). `bar` shows the progress, and is set back at the end.
    pub async fn damaged(&self, leaves: Vec<Leaf>, bar: &ProgressBar) -> Vec<Leaf> {
        let bytes = leaves.iter().map(Leaf::length).sum();
        let checks = stream::iter(leaves).map(|leaf| async move {
            let is_intact = self.is_intact(&leaf).await;
            bar.inc(leaf.length());
            (!is_intact).then_some(leaf)
        });
        let damaged =
            checks.buffer_unordered(VERIFIED_AT_ONCE).filter_map(std::future::ready).collect().await;
        bar.dec(bytes);
        damaged
    }

    /// Whether a node has just read and verified the leaf. After any failure it is safe to send it.
    async fn is_intact(&self, leaf: &Leaf) -> bool {
        let by_name = GetChunk {
            cid: leaf.id,
            file: Some(self.file.name.clone()),
            version: self.file.version.clone(),
            offset: Some(leaf.range.start),
        };
        self.client.head(by_name).await.is_ok()
    }
}

fn has_spare(chunk: &LocatedChunk) -> bool {
    chunk.coding.as_ref().map_or(chunk.holders.len() > 1, |coding| coding.margin > 0)
}
