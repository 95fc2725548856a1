//! Erasure coding: each large chunk is coded by itself into k data shards and m parity shards on k+m nodes.
//!
//! A shard is stored, sent, referenced, promised and collected like a chunk, under a [`ChunkId`] that adds scheme and index
//! to the CID. A *piece* is a shard or a whole copy, and a *stripe* is all pieces of one chunk.
//!
//! | module | decides |
//! | --- | --- |
//! | [`codec`] | the bytes of the shards |
//! | [`stripe`] | how many lost nodes a stripe survives, which owner or stand-in keeps which index, and what is left to do |
//! | [`placement`] | whether a write is stored as shards or falls back to copies |
//! | [`forecast`] | what a change of the redundancy would cost, and whether it fits |
//! | [`conversion`] | whether such a change is complete |
//! | [`inspection`] | what `locate`, `stat` and `verify` say of a stripe |
//!
//! The replicator converts and repairs stripes. [`kepler_types::shard`] has the schemes and the stored format.

pub mod codec;
pub mod conversion;
pub mod forecast;
pub mod inspection;
pub mod placement;
pub mod stripe;

use kepler_types::chunk::{ChunkId, Codec};

/// Smaller chunks stay copies.
pub const MIN_CODED_BYTES: u64 = 256 << 10;

/// Nodes beyond the owners that are asked for pieces: former owners hold theirs until they have moved, and stand-ins are
/// chosen among them.
pub const FORMER_OWNERS: usize = 8;

/// Whether a whole chunk of this size is coded once the cluster has a scheme. Manifests stay copies.
pub fn is_codable(chunk: &ChunkId, size: u64) -> bool {
    chunk.codec() == Codec::Raw && size >= MIN_CODED_BYTES
}
