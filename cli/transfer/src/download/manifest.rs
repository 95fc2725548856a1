//! The leaves of a stored file in order, each proved by the file's root CID.

use std::ops::Range;

use anyhow::{Result, ensure};
use kepler_protocol::chunk::{ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::{Builder, Node, Walk};

use super::source::{Leaf, NoManifest, Source};
use super::untrusted;

/// The default of `CHUNK_SIZE_MB`, in bytes.
const DEFAULT_CHUNK_BYTES: u64 = 4 << 20;

/// Walks a file's manifest, and fetches its nodes as they are needed.
pub struct Manifest<'a> {
    source: Source<'a>,
    walk: Walk,
    /// Where the next leaf begins.
    offset: u64,
    /// The manifest node that was requested last.
    requested: Option<ChunkId>,
    /// The leaves that replace the walk after [`Manifest::guess`].
    guessed: Option<std::vec::IntoIter<Leaf>>,
}

impl<'a> Manifest<'a> {
    /// Begins with the leaf that starts at `offset`.
    ///
    /// # Errors
    /// The file's size does not fit its root.
    pub fn new(source: &Source<'a>, offset: u64) -> Result<Self> {
        let file = source.file;
        let walk = Walk::new(file.root, file.size, offset..file.size).map_err(untrusted)?;
        Ok(Self { source: source.clone(), walk, offset, requested: None, guessed: None })
    }

    /// The next leaf, or `None` after the last.
    ///
    /// # Errors
    /// As [`Source::manifest_node`].
    pub async fn next_leaf(&mut self) -> Result<Option<Leaf>> {
        if let Some(guessed) = &mut self.guessed {
            return Ok(guessed.next());
        }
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

    /// For a node that has [`NoManifest`]: reads the whole file once to compute its leaves. Call it before the first leaf.
    ///
    /// The leaves yield the root if the file was cut evenly. Otherwise they only show that two reads agree. That is an error
    /// with `needs_proof`, and else a warning.
    pub(super) async fn guess(&mut self, needs_proof: bool) -> Result<()> {
        let file = self.source.file;
        let changes = self.source.client.changes(file.name.as_str(), None, false).await;
        let chunk_bytes = changes.map_or(DEFAULT_CHUNK_BYTES, |(page, _)| page.chunk_bytes);
        let chunk_bytes = chunk_bytes.clamp(1 << 20, MAX_CHUNK_BYTES as u64);
        let mut builder = Builder::default();
        // One entry for each MiB that has arrived, at most.
        let mut leaves = Vec::new();
        for start in (0..file.size).step_by(usize::try_from(chunk_bytes)?) {
            let range = start..file.size.min(start + chunk_bytes);
            let bytes = self.source.unverified(range.clone(), file.size).await?;
            let id = ChunkId::of(Codec::Raw, &bytes);
            builder.push(id, bytes.len())?;
            leaves.push(Leaf { id, range });
        }
        if builder.finish().root != file.root {
            ensure!(!needs_proof, NoManifest);
            self.source.warn_unverified();
        }
        self.guessed = Some(leaves.into_iter());
        Ok(())
    }

    /// Where the next leaf begins.
    pub(super) const fn offset(&self) -> u64 {
        self.offset
    }
}
