//! The values that all other crates share: names, chunks, versions, members and records.
//!
//! Like every crate under `protocol` except `staged`, it opens no socket or file, reads no clock and starts no thread.
//!
//! | module | owns |
//! | --- | --- |
//! | [`name`], [`node_id`], [`identity`] | validated names of files and nodes; the random ids of clusters and databases |
//! | [`time`], [`backoff`] | monotonic instants and wall-clock times, which the caller supplies; the delays between retries |
//! | [`chunk`], [`chunker`], [`shard`] | bytes and their CIDs; cutting a file; erasure coding schemes and the format of a shard |
//! | [`sliced`] | a chunk or shard that stays in the buffers in which it arrived |
//! | [`manifest`], [`holes`] | the DAG that lists a file's chunks, and the chunks of a byte range; the ranges that a damaged file lacks |
//! | [`version`], [`attributes`], [`sums`] | which version supersedes which; a file's metadata and S3 checksums |
//! | [`file_meta`] | the kind, mode and modification time that attributes store |
//! | [`preconditions`] | the evaluation of conditional HTTP requests |
//! | [`crc`] | the checksum of blocks on disk |
//! | [`durability`] | what a write must have reached before it is answered |
//! | [`ring`], [`view`], [`explain`] | where chunks belong, which members are present, and why a chunk belongs there |
//! | [`link`] | the measured link to a peer: windows, frame sizes and hedged reads |
//! | [`fitness`] | how well a member that gossips can work, and which members a request waits for |
//! | [`record`] | typed values that the cluster keeps for itself under system names |
//! | [`access`], [`key_records`], [`quota`], [`invitation`] | permissions, and the records of keys, quotas and invitations |
//! | [`level`], [`wire`] | the formats that a member understands; what all messages have in common |
//! | [`typed`], [`text`] | settings, durations and dates as people type them; types that are serialized as text |
//! | [`wording`] | plurals, and untrusted text on one line |
//! | [`planted`] | bugs that tests enable to show that they find them |
//! | [`lock_out`] | the rounds that replace the secrets after a theft |
//!
//! This crate is internal to KeplerFS: any release may change it.

#[warn(missing_docs)]
pub mod access;
mod answer_times;
#[warn(missing_docs)]
pub mod attributes;
pub mod backoff;
#[warn(missing_docs)]
pub mod chunk;
#[warn(missing_docs)]
pub mod chunker;
pub mod crc;
#[warn(missing_docs)]
pub mod durability;
pub mod explain;
#[warn(missing_docs)]
pub mod file_meta;
pub mod fitness;
#[warn(missing_docs)]
pub mod holes;
#[warn(missing_docs)]
pub mod identity;
#[warn(missing_docs)]
pub mod invitation;
pub mod key_records;
#[warn(missing_docs)]
pub mod level;
#[warn(missing_docs)]
pub mod link;
pub mod lock_out;
#[warn(missing_docs)]
pub mod manifest;
#[warn(missing_docs)]
pub mod name;
#[warn(missing_docs)]
pub mod node_id;
pub mod planted;
pub mod preconditions;
#[warn(missing_docs)]
pub mod quota;
pub mod record;
pub mod ring;
#[warn(missing_docs)]
pub mod shard;
pub mod sliced;
#[warn(missing_docs)]
pub mod sums;
pub mod text;
#[warn(missing_docs)]
pub mod time;
#[warn(missing_docs)]
pub mod typed;
#[warn(missing_docs)]
pub mod version;
#[warn(missing_docs)]
pub mod view;
pub mod wire;
pub mod wording;
