//! The pure part of KeplerFS: everything that decides, and every byte that crosses a wire.
//!
//! Nothing here opens a socket or a file, reads a clock, starts a thread or draws from a global
//! random source. Time, randomness and messages are arguments; what should happen is a return
//! value. The node and the simulator run the same types.
//!
//! The map, from the leaves up:
//!
//! | module | owns |
//! | --- | --- |
//! | [`time`] | monotonic instants that the caller supplies |
//! | [`chunk`], [`chunker`], [`name`], [`node_id`], [`identity`] | bytes and their ids; validated names |
//! | [`manifest`] | the DAG that lists a file's chunks; byte ranges to chunks |
//! | [`version`], [`attributes`] | dots, contexts, stamps: who supersedes whom; what else a writer says of a file |
//! | [`roster`] | the agreed list of members, and how they agree on the next one |
//! | [`catalog`] | names to versions: merging, exchange, voting |
//! | [`past`] | what stays of superseded versions |
//! | [`replica`] | council and catalog on one storage: what a node's writer thread runs |
//! | [`ring`], [`view`] | where chunks belong; who is here, and whom to ask for a chunk |
//! | [`explain`] | why a chunk belongs where it belongs, for people |
//! | [`health`] | one word for a cluster, and why |
//! | [`swim`] | who is alive |
//! | [`level`] | what each member's program understands |
//! | [`record`] | typed values that the cluster keeps for itself |
//! | [`invitation`] | the string that lets a machine join, and the rules for spending it |
//! | [`key_records`] | the records behind access keys |
//! | [`procedure`] | the calls that protocols on records make |
//! | [`folder`], [`multipart`], [`lock`] | folder jobs, the end of a multipart upload, WebDAV locks |
//! | [`object_version`] | S3's versions and delete markers, as a view of a name's history |
//! | [`history`], [`timeline`], [`refusal`] | which past versions are kept, and what may be destroyed |
//! | [`relocation`] | a file gets another name: when the old one ends |
//! | [`as_of`], [`restore`] | the version that a name had at a time or in a snapshot; bringing it back |
//! | [`hint`] | where an owed copy goes when owners change |
//! | [`replicator`] | what to send, fetch, vouch for, delete and re-hash, so that copies are where they belong |
//! | [`recent`] | what a node remembers of the last hour, for people |
//! | [`link`] | what is measured of the link to a peer: windows, frame sizes, hedged reads, lagging peers |
//! | [`forwarding`] | when owners fetch a new chunk from each other, to spare the writer's uplink |
//! | [`throttle`] | when how many bytes of background traffic may pass |
//! | [`quorum`] | when enough replicas have acknowledged, and whom to try instead |
//! | [`shard`], [`coding`] | erasure coding: schemes, the format of a shard, and what a chunk's shards need |
//! | [`upload`] | what a write has left to do, from its first chunk to its end |
//! | [`wire`] | frames and sealed datagrams, with their limits |
//! | [`api`] | the JSON shapes of the HTTP API |
//! | [`space`] | how many bytes of files a cluster can still store |
//! | [`disks`] | which of a node's disks gets a chunk, which disk is in which folder, and when one is stalled |
//! | [`typed`] | settings, small files, durations and dates as people type them |
//! | [`planted`] | bugs that tests plant to show that they find them |

pub mod access;
pub mod api;
pub mod as_of;
pub mod attributes;
pub mod catalog;
pub mod chunk;
pub mod chunker;
pub mod coding;
pub mod disks;
pub mod explain;
pub mod folder;
pub mod forwarding;
#[doc(hidden)]
pub mod fuzz;
pub mod health;
pub mod hint;
pub mod history;
pub mod identity;
pub mod invitation;
pub mod key_records;
pub mod level;
pub mod link;
pub mod lock;
pub mod manifest;
pub mod multipart;
pub mod name;
pub mod node_id;
pub mod object_version;
pub mod planted;
pub mod procedure;
pub mod quorum;
pub mod quota;
pub mod recent;
pub mod record;
#[doc(hidden)]
pub mod recorded;
pub mod refusal;
pub mod relocation;
pub mod replica;
pub mod replicator;
pub mod restore;
pub mod ring;
pub mod roster;
pub mod shard;
pub mod space;
#[cfg(test)]
mod stored_records;
pub mod sums;
pub mod swim;
mod text;
pub mod throttle;
pub mod time;
pub mod timeline;
pub mod typed;
pub mod upload;
pub mod version;
pub mod view;
pub mod wire;

pub use self::catalog::past;
