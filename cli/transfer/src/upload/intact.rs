//! Checks that the chunks which a patch would reuse can still be read. The client may have their last good bytes.
//!
//! A chunk with a spare copy or shard is left to the scrub, which can repair it.

use std::collections::HashSet;

use kepler_protocol::api::LocatedChunk;
use kepler_protocol::api::endpoint::{GetChunk, LocateFile};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::Client;

use crate::download::Leaf;
use crate::remote::Remote;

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

    /// Whether the leaf has a spare, or a node has just read and verified it. After any failure it is safe to send it.
    pub async fn is_reusable(&self, leaf: &Leaf) -> bool {
        let by_name = GetChunk {
            cid: leaf.id,
            file: Some(self.file.name.clone()),
            version: self.file.version.clone(),
            offset: Some(leaf.range.start),
        };
        self.with_spare.contains(&leaf.id) || self.client.head(by_name).await.is_ok()
    }
}

fn has_spare(chunk: &LocatedChunk) -> bool {
    chunk.coding.as_ref().map_or(chunk.holders.len() > 1, |coding| coding.margin > 0)
}
