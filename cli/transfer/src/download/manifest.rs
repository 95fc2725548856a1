//! The leaves of a stored file in order, each proved by the file's root CID.

use std::ops::Range;

use anyhow::{Result, ensure};
use kepler_protocol::chunk::{ChunkId, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::{Node, Walk};

use super::source::{Leaf, Source};
use super::untrusted;

/// Walks a file's manifest, and fetches its nodes as they are needed.
pub struct Manifest<'a> {
    source: Source<'a>,
    walk: Walk,
    /// Where the next leaf begins.
    offset: u64,
    /// The manifest node that was requested last.
    requested: Option<ChunkId>,
}

impl<'a> Manifest<'a> {
    /// Begins with the leaf that starts at `offset`.
    ///
    /// # Errors
    /// The file's size does not fit its root.
    pub fn new(source: &Source<'a>, offset: u64) -> Result<Self> {
        let file = source.file;
        let walk = Walk::new(file.root, file.size, offset..file.size).map_err(untrusted)?;
        Ok(Self { source: source.clone(), walk, offset, requested: None })
    }

    /// The next leaf, or `None` after the last.
    ///
    /// # Errors
    /// As [`Source::manifest_node`].
    pub async fn next_leaf(&mut self) -> Result<Option<Leaf>> {
        loop {
            if let Some(leaf) = self.walk.poll_leaf() {
                let fits = leaf.skip == 0 && leaf.size <= MAX_CHUNK_BYTES as u64;
                ensure!(fits, untrusted(format!("chunk {} does not fit the file's manifest", leaf.id)));
                self.offset = leaf.offset + leaf.size;
                return Ok(Some(Leaf { id: leaf.id, range: leaf.offset..self.offset }));
            }
            self.requested = self.walk.poll_wanted();
            let Some(id) = self.requested else { return Ok(None) };
            let node = self.source.manifest_node(id, self.offset).await?;
            self.walk.handle_node(&node).map_err(untrusted)?;
        }
    }

    /// Goes on behind the manifest node that [`Manifest::next_leaf`] could not fetch. Returns the bytes that are skipped.
    pub(super) async fn skip_lost_node(&mut self) -> Result<Range<u64>> {
        let start = self.offset;
        let mut id = self.source.file.root;
        let mut covered = 0..self.source.file.size;
        // The walk has already passed and checked these ancestors.
        while Some(id) != self.requested {
            let node = self.source.manifest_node(id, start).await?;
            let node = Node::decode(node.bytes()).map_err(untrusted)?;
            for link in node.links() {
                id = link.id;
                covered.end = covered.start + link.size;
                if covered.contains(&start) {
                    break;
                }
                covered.start = covered.end;
            }
        }
        *self = Self::new(&self.source, covered.end)?;
        Ok(start..covered.end)
    }
}
