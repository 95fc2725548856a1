//! Decides where the copies and shards of chunks go, and how they are repaired.
//!
//! | module | owns |
//! | --- | --- |
//! | [`upload`] | what a write has left to do, from its first chunk to its end |
//! | [`cluster`] | the members and links that reads and writes decide by |
//! | [`retrieval`] | the read of one chunk, from copies or shards |
//! | [`write`](mod@write), [`reference`](mod@reference) | the write of one chunk, as shards or copies; the reuse of stored pieces |
//! | [`quorum`], [`hint`] | when enough owners have a copy, and where an owed copy goes when the owners change |
//! | [`coding`] | erasure coding: the codec, and the placement and conversion of shards |
//! | [`replicator`] | repair, handoff, scrub, garbage collection and decommissioning |
//! | [`unclaimed`] | when chunks that no file names are kept for an operator |
//! | [`forwarding`], [`throttle`] | when owners fetch a new chunk from each other; the limit on background traffic |
//! | [`disks`], [`space`] | which of a node's disks gets a chunk; how much a cluster can still store |
//! | [`outlook`] | what a set of machines achieves, and which setting suits it better |
//! | [`eviction`] | whether evicting history helps a node that is short of space |
//! | [`full_nodes`] | which copies are held back from a node that has no room |
//! | [`health`] | one word for the state of a cluster, and its reasons |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod cluster;
pub mod coding;
pub mod disks;
pub mod eviction;
pub mod forwarding;
pub mod full_nodes;
pub mod health;
pub mod hint;
pub mod outlook;
pub mod quorum;
pub mod reference;
pub mod replicator;
pub mod retrieval;
pub mod space;
pub mod throttle;
pub mod unclaimed;
pub mod upload;
pub mod write;
