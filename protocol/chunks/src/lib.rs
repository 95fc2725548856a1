//! Decides where the replicas and shards of chunks are stored, and how they are repaired.
//!
//! A chunk's *owners* are the members that the ring assigns it to. A *piece* is a whole copy or one shard. A *dot* is the
//! unique id of a write, and a *reference* is a dot that is stored with a piece to keep it from garbage collection.
//!
//! | module | owns |
//! | --- | --- |
//! | [`upload`] | the steps of a file's write, from its first chunk to its publication |
//! | [`cluster`] | the snapshot of members and links that reads and writes use |
//! | [`retrieval`] | the read of one chunk, from copies or shards |
//! | [`write`](mod@write), [`reference`](mod@reference) | the write of one chunk, as shards or copies; the reuse of stored pieces |
//! | [`quorum`], [`hint`] | the quorum write of one chunk; the targets of hinted handoff when the owners change |
//! | [`backlog`] | how far a slower member may fall behind |
//! | [`coding`] | erasure coding: the codec, and the placement and conversion of shards |
//! | [`compression`] | which pieces are compressed, and the format of their files |
//! | [`replicator`] | repair, handoff, scrub, garbage collection and decommissioning |
//! | [`unclaimed`] | when chunks that no file names are kept for an operator |
//! | [`forwarding`], [`throttle`] | when owners fetch a new chunk from each other; the limit on background traffic |
//! | [`disks`], [`space`] | which of a node's disks gets a chunk; how much a cluster can still store |
//! | [`room`] | whether the data fits on a set of members |
//! | [`outlook`] | what a set of machines achieves, and which setting suits it better |
//! | [`eviction`] | whether evicting history helps a node that is short of space |
//! | [`full_nodes`] | backoff for background copies to a node that is full |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod backlog;
pub mod cluster;
pub mod coding;
pub mod compression;
pub mod disks;
pub mod eviction;
pub mod forwarding;
pub mod full_nodes;
pub mod hint;
pub mod outlook;
pub mod quorum;
pub mod reference;
pub mod replicator;
pub mod retrieval;
pub mod room;
pub mod space;
pub mod throttle;
pub mod unclaimed;
pub mod upload;
pub mod write;
