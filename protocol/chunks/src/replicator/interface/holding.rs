//! The local inventory as the executor reports it, the grace times that the replicator stores, and the Merkle tree for
//! anti-entropy. A comparison costs in proportion to the difference.
//!
//! Two nodes compare the chunks that both own. Each sums its chunks by key prefix, in a tree of fan-out 16 and [`MAX_DEPTH`]
//! levels. Only the leaves are stored, and an inner node is the sum of its leaves. Equal roots cost one small message.
//! Otherwise the requester descends, and lists the chunks of the leaves that differ. See DeCandia et al., *Dynamo*, 2007,
//! section 4.7. Sums replace hashes of hashes, so that one pass in any order builds the tree (Bellare and Micciancio,
//! *Incremental hashing*, 1997).
//!
//! No secret and no irreversible step depends on a fingerprint. Only a member could forge one, and scrub and deletion still
//! check each chunk individually.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};
use sha2::{Digest, Sha256};

/// The most holdings in a page.
pub const PAGE: usize = 1024;

/// A chunk that the store has a row for and that is not marked *gone*.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    pub chunk: ChunkId,
    /// Its size in bytes.
    pub size: u64,
    /// The room that it takes, after compression.
    pub on_disk: u64,
    /// Whether its file is in its folder, and is not `unreadable`.
    pub file: bool,
    /// Whether its last read failed. Its bytes stay on the disk, but it does not count as a copy.
    pub unreadable: bool,
    /// Whether something may still refer to it: a reference that has not [ended](crate::replicator::rules::Reference::has_ended),
    /// or references that were lost with a database.
    pub kept: bool,
    /// Whether references may have been lost with a database.
    pub recovered: bool,
    /// Whether one of its references is [lost](crate::replicator::rules::Reference::Lost).
    pub lost: bool,
    /// Whether a version that this node knows has a reference to it. Only then is its absence a loss.
    pub live: bool,
    /// Whether one of its references is [unseen](crate::replicator::rules::Reference::Unseen).
    pub unseen: bool,
    /// Whether it is neither in the [sums](super::sums) nor in the queue of garbage.
    pub pending: bool,
    /// How long ago it was stored. A wall clock may tell, so no deletion rests on it.
    pub age: Duration,
    /// [`digest_of`] its references that have not ended.
    pub references: u64,
    /// The running time since it was marked as [`Note::unreferenced`].
    pub unreferenced_for: Option<Duration>,
    /// Set if it is marked as [`Note::surplus`].
    pub surplus: Option<Surplus>,
}

/// A chunk with a digest of the references that its holder knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Item {
    #[n(0)]
    pub chunk: ChunkId,
    /// [`digest_of`] its references that have not ended.
    #[n(1)]
    pub references: u64,
}

/// What needs a chunk, as far as the references on this node show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A surviving or past version.
    Version,
    /// No known version, but references may have been lost with a database.
    InDoubt,
    /// No known version. An unfinished upload or a hold may still keep its bytes.
    Nothing,
}

/// The grace period of a surplus copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Surplus {
    /// The chunk's owners when it began.
    pub owners: Vec<NodeId>,
    /// The running time since it began.
    pub held_for: Duration,
}

/// A page of the inventory. The store may use any stable order that keeps the pieces of a chunk together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// At most [`PAGE`].
    pub holdings: Vec<Holding>,
    /// Whether there may be more after the last.
    pub more: bool,
}

/// Grace times that the store writes in one transaction, before it reads the next page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// Copies that this node does not own, with their owners. The handoff grace period starts, or restarts.
    pub surplus: Vec<(ChunkId, Vec<NodeId>)>,
    /// Copies that are no longer surplus.
    pub wanted: Vec<ChunkId>,
    /// Chunks whose references have all ended. The grace period of garbage collection starts.
    pub unreferenced: Vec<ChunkId>,
    /// Chunks that are referenced again. Any transaction that records a reference also ends the grace period.
    pub referenced: Vec<ChunkId>,
    /// Chunks that enter the [sums](super::sums). One that has changed since the pass began stays pending, and so do
    /// several pieces of one chunk.
    pub settled: Vec<Item>,
    /// Garbage that no pass needs to read before its grace ends, unless it changes.
    pub queued: Vec<ChunkId>,
    /// Settled chunks that passes must read again.
    pub pending: Vec<ChunkId>,
    /// A digest of the placement under which all stripes have been surveyed.
    pub surveyed: Option<u64>,
}

impl Note {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A digest of references that does not depend on their order: the sum, mod 2^64, of the first eight
/// bytes, big-endian, of the SHA-256 of each dot's token. No references give zero.
pub fn digest_of<'a>(dots: impl IntoIterator<Item = &'a Dot>) -> u64 {
    dots.into_iter().fold(0, |sum: u64, dot| {
        let hash = Sha256::digest(dot.to_string());
        sum.wrapping_add(u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes")))
    })
}

/// Levels below the root.
pub const MAX_DEPTH: u8 = 3;

/// The first hexadecimal digits of a chunk's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Prefix {
    /// How many digits.
    #[n(0)]
    pub(crate) depth: u8,
    /// The digits, as a number.
    #[n(1)]
    digits: u16,
}

impl Prefix {
    /// The range of all chunks.
    pub const ROOT: Self = Self { depth: 0, digits: 0 };

    /// The first `depth` digits of a key, capped at [`MAX_DEPTH`].
    pub fn of(key: u64, depth: u8) -> Self {
        let depth = depth.min(MAX_DEPTH);
        let digits = if depth == 0 { 0 } else { (key >> (64 - 4 * u32::from(depth))) as u16 };
        Self { depth, digits }
    }
}

/// The fingerprint of a key range: the number of its chunks, and the sum of their hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Fingerprint {
    #[n(0)]
    pub count: u64,
    /// The sum, mod 2^128, of a hash of each chunk's id and references; its upper half.
    #[n(1)]
    high: u64,
    /// The lower half.
    #[n(2)]
    low: u64,
}

impl Fingerprint {
    pub(crate) fn add(&mut self, count: u64, hash: u128) {
        let sum = self.sum().wrapping_add(hash);
        (self.high, self.low) = ((sum >> 64) as u64, sum as u64);
        self.count = self.count.wrapping_add(count);
    }

    fn sum(&self) -> u128 {
        u128::from(self.high) << 64 | u128::from(self.low)
    }
}

/// All shards of a stripe have the same hash, so that their owners can compare them.
pub(crate) fn hash_of(chunk: &ChunkId, references: u64) -> u128 {
    let mut hash = Sha256::new()
        .chain_update([chunk.codec() as u8])
        .chain_update(chunk.digest())
        .chain_update(references.to_be_bytes());
    if let Some(shard) = chunk.shard().and_then(|shard| shard.scheme().shard(0)) {
        hash.update(shard.to_bytes());
    }
    let hash = hash.finalize();
    u128::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
}

/// The leaves of the tree for one peer. They cover the local chunks that both nodes own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The fingerprints, keyed by the digits of the leaf.
    leaves: BTreeMap<u32, Fingerprint>,
}

impl Summary {
    /// Counts a chunk, with the digest of the references that are known to it.
    pub fn add(&mut self, chunk: &ChunkId, references: u64) {
        let leaf = Prefix::of(chunk.key(), MAX_DEPTH);
        self.leaves.entry(leaf.digits.into()).or_default().add(1, hash_of(chunk, references));
    }

    /// Counts chunks of the leaf of `key` by their fingerprint.
    pub(crate) fn add_all(&mut self, key: u64, chunks: Fingerprint) {
        let leaf = Prefix::of(key, MAX_DEPTH);
        self.leaves.entry(leaf.digits.into()).or_default().add(chunks.count, chunks.sum());
    }

    /// The fingerprint of the chunks under a prefix.
    pub fn fingerprint(&self, prefix: Prefix) -> Fingerprint {
        let width = 1 << (4 * (MAX_DEPTH - prefix.depth.min(MAX_DEPTH)));
        let first = u32::from(prefix.digits) * width;
        let mut sum = Fingerprint::default();
        for (_, leaf) in self.leaves.range(first..first + width) {
            sum.add(leaf.count, leaf.sum());
        }
        sum
    }

    /// The non-empty children of a prefix.
    pub fn children(&self, prefix: Prefix) -> Vec<Prefix> {
        let child = |digit| Prefix { depth: prefix.depth + 1, digits: prefix.digits << 4 | digit };
        (0..16).map(child).filter(|child| self.fingerprint(*child).count > 0).collect()
    }
}
