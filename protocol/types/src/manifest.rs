//! The manifest: the DAG that lists a file's chunks (UnixFS v1, balanced layout).
//!
//! [`Builder`] builds it while the file streams in. [`Walk`] ([`range`]) finds the chunks of a byte range in it. Invariants:
//! a file's root is the one that IPFS tools compute for the same bytes, chunk size and fan-out. The root of a single-leaf
//! file is that leaf. Builder and walk hold a bounded number of links per level, whatever the file's size.
//!
//! The bytes of a [`Node`] are dag-pb around UnixFS v1, in the one canonical form:
//! `PBNode { Links = 2: PBLink { Hash = 1, Name = 2, Tsize = 3 }, Data = 1 }` with the links
//! *before* the data, an empty name that is written nevertheless, and as data
//! `Data { Type = 1: File, filesize = 3, blocksizes = 4 }` without bytes of its own (the dag-pb and
//! UnixFS specifications, ipld.io/specs/codecs/dag-pb and specs.ipfs.tech/unixfs).

pub mod range;

use bytes::Bytes;

pub use self::range::{LeafRead, Walk, WalkError};
use crate::chunk::{Chunk, ChunkId, Codec, MAX_CHUNK_BYTES};

/// The default number of links per node, from the IPFS profile `unixfs-v1-2025`.
pub const DEFAULT_LINKS: usize = 1024;

/// The maximum number of links in a decoded node. We write at most 1,024, and other tools few more.
pub const MAX_LINKS: usize = 8192;

/// The maximum number of levels above the leaves. Four levels of 1,024 links hold 4 EiB in leaves of 4 MiB.
pub const MAX_DEPTH: usize = 16;

/// Builds a manifest from a file's leaves in order. Full nodes are returned at once, so at most one node per level is
/// buffered.
#[derive(Debug)]
pub struct Builder {
    max_links: usize,
    /// Links of the unfinished node of each level, the leaves' parents first.
    levels: Vec<Vec<Link>>,
    size: u64,
    leaves: u64,
}

/// A completed manifest: its root and its last nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    /// The file's root: the last of `nodes` or, for a file of one leaf, that leaf.
    pub root: ChunkId,
    /// The file's size in bytes.
    pub size: u64,
    /// The number of leaves.
    pub leaves: u64,
    /// The nodes that [`Builder::push`] has not returned.
    pub nodes: Vec<Chunk>,
}

impl Default for Builder {
    fn default() -> Self {
        Self::new(DEFAULT_LINKS)
    }
}

impl Builder {
    /// A builder of nodes with at most `max_links` links, clamped to 2..=[`MAX_LINKS`].
    pub fn new(max_links: usize) -> Self {
        Self { max_links: max_links.clamp(2, MAX_LINKS), levels: vec![Vec::new()], size: 0, leaves: 0 }
    }

    /// Appends a leaf and returns the nodes that it completed, usually none.
    ///
    /// # Errors
    /// The id or size is invalid for a leaf, or the file would be too large. The builder is left unchanged.
    pub fn push(&mut self, id: ChunkId, size: usize) -> Result<Vec<Chunk>, BuildError> {
        if id.codec() != Codec::Raw {
            return Err(BuildError::NoLeaf(id));
        }
        // An empty leaf is valid only as the sole leaf of an empty file.
        if size > MAX_CHUNK_BYTES || (size == 0 || self.size == 0) && self.leaves > 0 {
            return Err(BuildError::LeafSize(size));
        }
        // More leaves would exceed `MAX_DEPTH`, which is possible only with a very small fan-out.
        let max_leaves = (self.max_links as u64).saturating_pow(MAX_DEPTH as u32);
        let (size, total) = (size as u64, self.size + size as u64);
        if total > MAX_FILE_BYTES || self.leaves == max_leaves {
            return Err(BuildError::TooLarge);
        }
        self.size = total;
        self.leaves += 1;
        self.levels[0].push(Link { id, size, tsize: size });
        let mut finished = Vec::new();
        for level in 0.. {
            if self.levels[level].len() < self.max_links {
                break;
            }
            finished.push(self.wrap(level));
        }
        Ok(finished)
    }

    /// Ends the file. One without leaves is the empty file: its root is the empty leaf.
    pub fn finish(mut self) -> Finished {
        let mut nodes = Vec::new();
        let mut level = 0;
        // The top level is done once it is a single link: the root.
        while level + 1 < self.levels.len() || self.levels[level].len() > 1 {
            if !self.levels[level].is_empty() {
                nodes.push(self.wrap(level));
            }
            level += 1;
        }
        let root = match self.levels[level].first() {
            Some(link) => link.id,
            None => ChunkId::of(Codec::Raw, b""),
        };
        Finished { root, size: self.size, leaves: self.leaves, nodes }
    }

    /// Makes a node of the links of `level` and links it one level up.
    fn wrap(&mut self, level: usize) -> Chunk {
        let node = Node::new(std::mem::take(&mut self.levels[level])).expect("a builder's links make a node");
        let chunk = Chunk::new(Codec::DagPb, Bytes::from(node.encode()));
        let link =
            Link { id: chunk.id(), size: node.size(), tsize: node.tsize() + chunk.bytes().len() as u64 };
        if self.levels.len() == level + 1 {
            self.levels.push(Vec::new());
        }
        self.levels[level + 1].push(link);
        chunk
    }
}

/// The largest file, in bytes: leaves room for the sizes of the manifest's own nodes in 63 bits.
pub const MAX_FILE_BYTES: u64 = 1 << 62;

/// Why a leaf was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// A manifest node in place of a leaf.
    #[error("{0} is not a leaf")]
    NoLeaf(ChunkId),
    /// The leaf is too large, or an empty leaf would not be the only one.
    #[error("a leaf of a file cannot have {0} bytes")]
    LeafSize(usize),
    /// More bytes than a file may have.
    #[error("the file is larger than {MAX_FILE_BYTES} bytes")]
    TooLarge,
}

/// A child of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The child.
    pub id: ChunkId,
    /// Bytes of the file below it.
    pub size: u64,
    /// The total size of the child and all chunks below it.
    pub tsize: u64,
}

/// An inner node of a file.
///
/// Invariants: a node has 1 to [`MAX_LINKS`] links, all to leaves or all to nodes. No link is empty, no leaf exceeds
/// [`MAX_CHUNK_BYTES`], and the sizes add up without overflow. Decoding accepts only bytes that re-encode identically, so
/// equal nodes have equal bytes and equal ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    links: Vec<Link>,
    size: u64,
    tsize: u64,
}

/// Why bytes are not a manifest node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The encoding is not canonical.
    #[error("not the canonical form of a UnixFS file node")]
    Malformed,
    /// Too many links or none.
    #[error("{0} links, but 1 to {MAX_LINKS} are allowed")]
    Links(usize),
    /// Leaves and nodes side by side.
    #[error("links to both leaves and inner nodes")]
    MixedLevels,
    /// Sizes that do not add up.
    #[error("inconsistent sizes")]
    Sizes,
}

impl Node {
    /// A node with these children, in file order.
    ///
    /// # Errors
    /// Links that break an invariant of the type.
    pub fn new(links: Vec<Link>) -> Result<Self, DecodeError> {
        if links.is_empty() || links.len() > MAX_LINKS {
            return Err(DecodeError::Links(links.len()));
        }
        if links.iter().any(|link| link.id.codec() != links[0].id.codec()) {
            return Err(DecodeError::MixedLevels);
        }
        let has_valid_sizes = |link: &Link| match link.id.codec() {
            Codec::Raw => link.size > 0 && link.size <= MAX_CHUNK_BYTES as u64 && link.tsize == link.size,
            Codec::DagPb => link.size > 0 && link.tsize > link.size,
        };
        let sum = |of: fn(&Link) -> u64| links.iter().try_fold(0u64, |sum, link| sum.checked_add(of(link)));
        match (links.iter().all(has_valid_sizes), sum(|link| link.size), sum(|link| link.tsize)) {
            // Half the range, so that a parent can add its own bytes without overflow.
            (true, Some(size), Some(tsize)) if tsize <= u64::MAX / 2 => Ok(Self { links, size, tsize }),
            _ => Err(DecodeError::Sizes),
        }
    }

    /// The children, in file order.
    pub fn links(&self) -> &[Link] {
        &self.links
    }

    /// Bytes of the file below the node.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Bytes of all chunks below the node, without itself.
    pub const fn tsize(&self) -> u64 {
        self.tsize
    }

    /// The node's bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64 * self.links.len() + 32);
        for link in &self.links {
            let mut body = Vec::with_capacity(56);
            field(&mut body, 1, &link.id.to_cid_bytes());
            field(&mut body, 2, b"");
            number(&mut body, 3, link.tsize);
            field(&mut bytes, 2, &body);
        }
        let mut data = Vec::with_capacity(11 * self.links.len() + 16);
        number(&mut data, 1, TYPE_FILE);
        number(&mut data, 3, self.size);
        self.links.iter().for_each(|link| number(&mut data, 4, link.size));
        field(&mut bytes, 1, &data);
        bytes
    }

    /// Reads a node. Takes time and memory in proportion to `bytes`, which need not be trusted.
    ///
    /// # Errors
    /// The bytes are not a possible output of [`Node::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut outer = Reader(bytes);
        let mut children = Vec::new();
        while outer.0.first() == Some(&key(2, LENGTH)) {
            if children.len() == MAX_LINKS {
                return Err(DecodeError::Links(MAX_LINKS + 1));
            }
            let mut link = Reader(outer.field(2)?);
            let id = ChunkId::from_cid_bytes(link.field(1)?).map_err(|_| DecodeError::Malformed)?;
            link.field(2)?;
            children.push((id, link.number(3)?));
        }
        let mut data = Reader(outer.field(1)?);
        let kind = data.number(1)?;
        let filesize = data.number(3)?;
        let mut links = Vec::with_capacity(children.len());
        for (id, tsize) in children {
            links.push(Link { id, size: data.number(4)?, tsize });
        }
        let node = Self::new(links)?;
        if node.size != filesize {
            return Err(DecodeError::Sizes);
        }
        if kind != TYPE_FILE || node.encode() != bytes {
            return Err(DecodeError::Malformed);
        }
        Ok(node)
    }
}

/// UnixFS `Data.DataType.File`.
const TYPE_FILE: u64 = 2;

/// Protobuf wire types.
const VARINT: u8 = 0;
const LENGTH: u8 = 2;

const fn key(field: u8, wire: u8) -> u8 {
    field << 3 | wire
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn number(out: &mut Vec<u8>, field: u8, value: u64) {
    out.push(key(field, VARINT));
    varint(out, value);
}

fn field(out: &mut Vec<u8>, field: u8, body: &[u8]) {
    out.push(key(field, LENGTH));
    varint(out, body.len() as u64);
    out.extend_from_slice(body);
}

/// The unread rest of a protobuf message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Result<u8, DecodeError> {
        let (first, rest) = self.0.split_first().ok_or(DecodeError::Malformed)?;
        self.0 = rest;
        Ok(*first)
    }

    fn expect(&mut self, key: u8) -> Result<(), DecodeError> {
        if self.byte()? == key { Ok(()) } else { Err(DecodeError::Malformed) }
    }

    fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            // Bits beyond the 64th are dropped here. `Node::decode` detects that when it re-encodes the node.
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::Malformed)
    }

    fn number(&mut self, field: u8) -> Result<u64, DecodeError> {
        self.expect(key(field, VARINT))?;
        self.varint()
    }

    fn field(&mut self, field: u8) -> Result<&'a [u8], DecodeError> {
        self.expect(key(field, LENGTH))?;
        let length = usize::try_from(self.varint()?).map_err(|_| DecodeError::Malformed)?;
        let (body, rest) = self.0.split_at_checked(length).ok_or(DecodeError::Malformed)?;
        self.0 = rest;
        Ok(body)
    }
}

#[cfg(test)]
mod tests;
