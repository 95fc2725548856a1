//! Maps a byte range to the chunks that hold it.
//!
//! A [`Walk`] yields the manifest nodes to load and, in file order, the parts of leaves to read. It does no IO and accepts
//! only [`Chunk`]s, whose bytes match their ids, so every byte is verified against the root.
//!
//! Invariants: leaves come in file order and cover the range exactly once. A node's sizes match its parent's link. At most
//! two nodes per level are prefetched, and at most [`MAX_READY_LEAVES`] leaves are buffered beyond those of one node. Memory is thus
//! bounded by the manifest's depth, which is limited too. No input causes a panic.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::{DecodeError, Link, MAX_DEPTH, Node};
use crate::chunk::{Chunk, ChunkId, Codec, MAX_CHUNK_BYTES};

/// How many manifest nodes are prefetched.
const PREFETCH_NODES: usize = 2;

/// No further node is expanded while this many leaves wait to be read.
const MAX_READY_LEAVES: usize = 1024;

/// A leaf to read, and the part of it that lies within the range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeafRead {
    /// The leaf.
    pub id: ChunkId,
    /// Bytes of the whole leaf.
    pub size: u64,
    /// Where in the file the leaf begins.
    pub offset: u64,
    /// Bytes of the leaf to skip.
    pub skip: u64,
    /// Bytes to take after those.
    pub take: u64,
}

impl LeafRead {
    /// The requested part of `chunk`, without copying.
    ///
    /// # Errors
    /// [`WalkError::LeafSize`] if the manifest said another size: it is damaged, not the chunk.
    /// [`WalkError::Unexpected`] if it is another chunk.
    pub fn slice(&self, chunk: &Chunk) -> Result<Bytes, WalkError> {
        if chunk.id() != self.id {
            return Err(WalkError::Unexpected(chunk.id()));
        }
        let actual = chunk.bytes().len() as u64;
        if actual != self.size {
            return Err(WalkError::LeafSize { id: self.id, expected: self.size, actual });
        }
        Ok(chunk.bytes().slice(self.skip as usize..(self.skip + self.take) as usize))
    }
}

/// Why a range cannot be read by this manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalkError {
    /// The range is outside the file.
    #[error("bytes {start} to {end} are outside a file of {size} bytes")]
    Range {
        /// First byte.
        start: u64,
        /// The byte after the last.
        end: u64,
        /// The file's size.
        size: u64,
    },
    /// Not a manifest node.
    #[error("manifest node {id}: {source}")]
    Node {
        /// The node.
        id: ChunkId,
        /// What is wrong with it.
        source: DecodeError,
    },
    /// A node's size differs from the one in its parent or in the version.
    #[error("manifest node {id} has {actual} bytes below it where {expected} were announced")]
    NodeSize {
        /// The node.
        id: ChunkId,
        /// The size according to the parent or the version.
        expected: u64,
        /// The size according to the node's own links.
        actual: u64,
    },
    /// A leaf's size differs from the one in its parent or in the version.
    #[error("leaf {id} has {actual} bytes where {expected} were announced")]
    LeafSize {
        /// The leaf.
        id: ChunkId,
        /// The size according to the parent or the version.
        expected: u64,
        /// The leaf's size, or the maximum size of a leaf.
        actual: u64,
    },
    /// More levels of nodes than any file needs.
    #[error("manifest node {0} is deeper than {MAX_DEPTH} levels")]
    TooDeep(ChunkId),
    /// A chunk that was not asked for.
    #[error("chunk {0} was not requested")]
    Unexpected(ChunkId),
}

/// Finds the leaves of a byte range.
///
/// Load each node from [`Walk::poll_wanted`] and pass it to [`Walk::handle_node`]. Read each leaf from [`Walk::poll_leaf`]
/// in order, until [`Walk::is_done`].
#[derive(Debug)]
pub struct Walk {
    range: Range<u64>,
    /// Leaves in file order, which precede everything in `rest`.
    ready: VecDeque<LeafRead>,
    /// A stack of the remaining items. Leaves move to `ready` when they reach the top, so the top is always a node.
    rest: Vec<Item>,
    failed: Option<WalkError>,
}

#[derive(Debug)]
struct Item {
    link: Link,
    offset: u64,
    /// Levels of nodes above it.
    depth: usize,
    state: LoadState,
}

#[derive(Debug)]
enum LoadState {
    Wanted,
    Requested,
    Loaded(Vec<Link>),
}

impl Walk {
    /// A walk over `range` of the file of `size` bytes whose root is `root`.
    ///
    /// # Errors
    /// The range is outside the file, or the root is a leaf and `size` exceeds [`MAX_CHUNK_BYTES`].
    pub fn new(root: ChunkId, size: u64, range: Range<u64>) -> Result<Self, WalkError> {
        if range.start > range.end || range.end > size {
            return Err(WalkError::Range { start: range.start, end: range.end, size });
        }
        if root.codec() == Codec::Raw && size > MAX_CHUNK_BYTES as u64 {
            return Err(WalkError::LeafSize { id: root, expected: size, actual: MAX_CHUNK_BYTES as u64 });
        }
        let mut walk = Self { range, ready: VecDeque::new(), rest: Vec::new(), failed: None };
        if !walk.range.is_empty() {
            // The root has no parent to give its `tsize`. Zero means unknown.
            let link = Link { id: root, size, tsize: 0 };
            walk.rest.push(Item { link, offset: 0, depth: 0, state: LoadState::Wanted });
            walk.advance();
        }
        Ok(walk)
    }

    /// The next manifest node to load. `None` while enough loads are in flight or enough leaves are buffered, and at the
    /// end.
    pub fn poll_wanted(&mut self) -> Option<ChunkId> {
        if self.failed.is_some() || self.ready.len() >= MAX_READY_LEAVES {
            return None;
        }
        let wanted =
            |item: &Item| item.link.id.codec() == Codec::DagPb && matches!(item.state, LoadState::Wanted);
        let id = self.prefetch_window().find(|item| wanted(item))?.link.id;
        // Repeated content gives identical nodes, so one load serves all of them in the prefetch window.
        for item in self.prefetch_window().filter(|item| item.link.id == id && wanted(item)) {
            item.state = LoadState::Requested;
        }
        Some(id)
    }

    /// Accepts a loaded manifest node. A node that is no longer needed is ignored.
    ///
    /// # Errors
    /// The node is malformed or contradicts its parent, which ends the walk. Its bytes match its id, so the manifest was
    /// written that way, and another replica would not help.
    pub fn handle_node(&mut self, chunk: &Chunk) -> Result<(), WalkError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let result = self.load(chunk);
        self.failed = result.err();
        result
    }

    /// The next leaf to read, in file order. `None` while a node is missing, and at the end.
    pub fn poll_leaf(&mut self) -> Option<LeafRead> {
        let leaf = self.ready.pop_front();
        self.advance();
        leaf
    }

    /// Whether every leaf has been returned.
    pub fn is_done(&self) -> bool {
        self.ready.is_empty() && self.rest.is_empty()
    }

    /// The lengths of `ready` and `rest`.
    #[cfg(test)]
    pub(super) fn held(&self) -> (usize, usize) {
        (self.ready.len(), self.rest.len())
    }

    fn prefetch_window(&mut self) -> impl Iterator<Item = &mut Item> {
        self.rest.iter_mut().rev().take(PREFETCH_NODES)
    }

    fn load(&mut self, chunk: &Chunk) -> Result<(), WalkError> {
        let id = chunk.id();
        // Expanding a node pushes prefetched items down the stack, so search all of it.
        let waits = |item: &Item| item.link.id == id && matches!(item.state, LoadState::Requested);
        if !self.rest.iter().any(waits) {
            return Ok(());
        }
        let node = Node::decode(chunk.bytes()).map_err(|source| WalkError::Node { id, source })?;
        let tsize = node.tsize() + chunk.bytes().len() as u64;
        for item in self.rest.iter_mut().filter(|item| waits(item)) {
            if item.depth >= MAX_DEPTH {
                return Err(WalkError::TooDeep(id));
            }
            for (expected, actual) in [(item.link.size, node.size()), (item.link.tsize, tsize)] {
                // Only the root's unknown `tsize` is zero.
                if expected != actual && expected != 0 {
                    return Err(WalkError::NodeSize { id, expected, actual });
                }
            }
            item.state = LoadState::Loaded(node.links().to_vec());
        }
        self.advance();
        Ok(())
    }

    /// Expands loaded nodes, and moves leaves from the top of the stack to `ready`.
    fn advance(&mut self) {
        while let Some(item) = self.rest.pop() {
            match item.state {
                _ if item.link.id.codec() == Codec::Raw => {
                    let part = overlap(&item.link, item.offset, &self.range);
                    self.ready.extend(part);
                }
                LoadState::Loaded(ref links) if self.ready.len() < MAX_READY_LEAVES => {
                    self.expand(links, &item)
                }
                _ => {
                    self.rest.push(item);
                    return;
                }
            }
        }
    }

    /// Replaces a node by its children that overlap the range.
    fn expand(&mut self, links: &[Link], parent: &Item) {
        let begin = self.rest.len();
        let mut offset = parent.offset;
        for link in links {
            if overlap(link, offset, &self.range).is_some() {
                let state = LoadState::Wanted;
                self.rest.push(Item { link: *link, offset, depth: parent.depth + 1, state });
            }
            offset += link.size;
        }
        self.rest[begin..].reverse();
    }
}

/// The part of a child that lies within the range.
fn overlap(link: &Link, offset: u64, range: &Range<u64>) -> Option<LeafRead> {
    let start = range.start.max(offset);
    let end = range.end.min(offset + link.size);
    (start < end).then(|| LeafRead {
        id: link.id,
        size: link.size,
        offset,
        skip: start - offset,
        take: end - start,
    })
}
