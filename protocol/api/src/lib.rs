//! The operations and JSON shapes of the HTTP API, shared by the gateway and its clients.
//!
//! Times are RFC 3339 strings. Fields may be added; a client ignores what it does not know. This file has the shapes of files
//! and their chunks, and re-exports those of the private modules.
//!
//! | module | owns |
//! | --- | --- |
//! | [`endpoint`] | each operation: its method, path, parameters, body and response |
//! | `writing`, `archive` | recipes, multipart uploads, folder jobs and archives |
//! | `pages` | many small files in one request |
//! | `history` | versions, the trash, restores, policies, snapshots and purges |
//! | `mass_deletions` | many files that one key has deleted or overwritten |
//! | `changes`, `sync` | the change feed; what two-way sync asks and reports |
//! | `access`, `users`, `invitation` | keys, users, quotas and invitations |
//! | `credentials`, `key_reset` | chosen S3 credentials; replacing the master secret |
//! | `lock_out` | locking a stolen machine out |
//! | `second_factor` | authenticator apps and recovery codes |
//! | `oidc` | signing in through an OpenID Connect provider |
//! | `shares` | links to a selection, changing a link, linked names, and ended links |
//! | `recent_files` | the files that were added or edited lately |
//! | `cluster`, `redundancy` | members, health and erasure coding |
//! | `address` | the cluster's name in the home network |
//! | `summary` | the three answers for a cluster's owner |
//! | `problems`, `tasks` | the problems that make up health; each node's background tasks |
//! | `backup`, `backup_restore`, `https` | off-site backups and alerts; restoring a backup; automatic https |
//! | `login` | what a saved login knows of its cluster |
//! | `setup`, `backup_check` | a cluster's first run; checking a backup before it is added |
//! | `recovery` | chunks that no file names, and where a node stands in the roster |
//! | `host`, `disks`, `link` | a node's machine, its disks, and its links to other nodes |
//! | `operations`, `events` | an operator's commands and verifications; events and samples |
//! | [`fitness_header`] | the header by which a slow or unfit node marks its responses |
//! | [`recent`] | the samples and events that a node keeps in memory |
//! | [`wire`] | `/kepler/operations/1`, by which one node asks the others on behalf of an operator |
//!
//! This crate is internal to KeplerFS: any release may change it. Clients reach it as `kepler_protocol::api`.
//! Its types are `non_exhaustive` for them. KeplerFS's own programs turn that off with the feature `exhaustive`.

#![warn(missing_docs)]
#![cfg_attr(not(feature = "exhaustive"), warn(clippy::exhaustive_enums, clippy::exhaustive_structs))]

#[allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "internal")]
pub mod endpoint;
pub mod fitness_header;
pub mod recent;
#[allow(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "internal")]
pub mod wire;

mod access;
mod address;
mod archive;
mod backup;
mod backup_check;
mod backup_folder;
mod backup_restore;
mod changes;
mod cluster;
mod credentials;
mod disks;
mod events;
mod history;
mod host;
mod https;
mod installation;
mod invitation;
mod key_reset;
mod link;
mod lock_out;
mod login;
mod mass_deletions;
mod oidc;
mod operations;
mod pages;
mod problems;
mod recent_files;
mod recovery;
mod redundancy;
mod second_factor;
mod setup;
mod shares;
mod sharing;
mod sizes;
mod summary;
mod sync;
mod tasks;
mod users;
mod writing;

pub use access::*;
pub use address::*;
pub use archive::*;
pub use backup::*;
pub use backup_check::*;
pub use backup_folder::*;
pub use backup_restore::*;
pub use changes::*;
pub use cluster::*;
pub use credentials::*;
pub use disks::*;
pub use events::*;
pub use history::*;
pub use host::*;
pub use https::*;
pub use installation::*;
pub use invitation::*;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
pub use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::UnixMillis;
pub use kepler_types::view::State as Status;
pub use key_reset::*;
pub use link::*;
pub use lock_out::*;
pub use login::*;
pub use mass_deletions::*;
pub use oidc::*;
pub use operations::*;
pub use pages::*;
pub use problems::*;
pub use recent_files::*;
pub use recovery::*;
pub use redundancy::*;
use schemars::JsonSchema;
pub use second_factor::*;
use serde::{Deserialize, Serialize};
pub use setup::*;
pub use shares::*;
pub use sharing::*;
pub use sizes::*;
pub use summary::*;
pub use sync::*;
pub use tasks::*;
pub use users::*;
pub use writing::*;

/// The answer to a successful PUT, copy or move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Receipt {
    /// The name written.
    pub name: Name,
    /// The file's root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// The number of data chunks.
    pub chunks: u64,
    /// `<node id>.<generation>.<sequence>`; in quotes, the `ETag`.
    pub version: String,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// What the write has reached by its durability.
    pub durability: Durability,
    /// The durable and the queued copies.
    pub replicas: Replicas,
}

/// The nodes that hold a write durably, and what is still owed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Replicas {
    /// The copies wanted. Shards count as the copies that survive as many lost disks.
    pub wanted: usize,
    /// The least number of durable copies over all chunks and the version.
    pub acked: usize,
    /// The nodes that acknowledged any part of the write.
    pub nodes: Vec<NodeId>,
    /// What is still queued, and for whom.
    pub queued: Vec<Queued>,
    /// The scheme, if chunks of this write are stored as shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coded: Option<Redundancy>,
}

/// Chunks waiting for one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Queued {
    /// The node that is owed the chunks.
    pub node: NodeId,
    /// How many.
    pub chunks: u64,
}

/// The answer to a form upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Uploaded {
    /// A receipt for each part, in the order of the form.
    pub files: Vec<Receipt>,
}

/// One page of `GET /v1/files`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Listing {
    /// Files, by name.
    pub files: Vec<FileEntry>,
    /// Common prefixes up to the delimiter, where one was given.
    #[serde(default)]
    pub prefixes: Vec<String>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<String>,
    /// With `as_of`, the names of this page whose state at that time is not known exactly.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub inexact: Vec<Inexact>,
}

/// A file in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FileEntry {
    /// The name.
    pub name: Name,
    /// Root CID of the head.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// MIME type, if the writer gave one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// Version token of the head in quotes.
    pub etag: String,
    /// Surviving versions beside the head that are not tombstones.
    pub conflicts: usize,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
}

/// `GET /v1/stat/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Stat {
    /// The name.
    pub name: Name,
    /// Surviving versions, head first.
    pub versions: Vec<VersionInfo>,
    /// The chunks of the head: leaves and manifest nodes, in file order, manifest nodes last.
    pub chunks: Vec<ChunkInfo>,
    /// `majority`, or `local` where no majority of home replicas answered.
    pub consistency: String,
}

/// A surviving version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct VersionInfo {
    /// Version token.
    pub version: String,
    /// Whether reads return it.
    pub head: bool,
    /// Root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// The number of data chunks.
    pub chunks: u64,
    /// MIME type, if the writer gave one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// Version tokens it supersedes.
    pub supersedes: Vec<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
}

/// A chunk of a file and where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ChunkInfo {
    /// The chunk's CID.
    pub cid: ChunkId,
    /// Bytes; null where no holder answered.
    pub size: Option<u64>,
    /// Where it belongs, by the ring of the answering node.
    pub owners: Vec<NodeId>,
    /// The nodes that said just now that they hold a copy or a shard.
    pub holders: Vec<NodeId>,
    /// Its shards; absent if it is stored as copies and stays so.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub coding: Option<ChunkCoding>,
    /// When the answering node last checked its own copy, on arrival or by hashing it, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub verified_at: Option<UnixMillis>,
}

/// `POST /v1/copy` and `POST /v1/move`: what is read is named by either `from` or `cid`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CopyRequest {
    /// The name to read.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub from: Option<Name>,
    /// The version of `from` to copy instead of the head. A move fails unless the file is at this version.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub version: Option<String>,
    /// For a copy: the root CID of a replaced or deleted version.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cid: Option<ChunkId>,
    /// With `cid`: the MIME type of the copy.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// With `cid`: the attributes of the copy. For a move: attributes that replace all of the file's.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// The name to write.
    pub to: Name,
    /// The durability level of the write.
    #[serde(default)]
    pub durability: Durability,
}

impl CopyRequest {
    /// A copy or move to the name `to`. It still needs `from` or `cid`.
    pub fn new(to: Name) -> Self {
        Self {
            from: None,
            version: None,
            cid: None,
            content_type: None,
            attributes: Attributes::default(),
            to,
            durability: Durability::default(),
        }
    }
}

/// `GET /v1/earlier/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Earlier {
    /// The name.
    pub name: Name,
    /// Versions that were replaced or deleted and are still remembered, the last to go first.
    pub versions: Vec<EarlierVersion>,
}

/// A replaced or deleted version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct EarlierVersion {
    /// Version token.
    pub version: String,
    /// Root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// The number of data chunks.
    pub chunks: u64,
    /// MIME type, if the writer gave one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// When a member first learnt that it was replaced or deleted, RFC 3339.
    pub gone_at: UnixMillis,
    /// Whether a node still holds its root chunk, so that it can be read and restored.
    pub held: bool,
}

/// `GET /v1/locate/{name}`: where the chunks of a file belong and why, and who has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Located {
    /// The name.
    pub name: Name,
    /// Version token of the head.
    pub version: String,
    /// The number of copies.
    pub replication_factor: usize,
    /// The node that was asked about.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub if_down: Option<NodeId>,
    /// Leaves in file order, then manifest nodes.
    pub chunks: Vec<LocatedChunk>,
}

/// Where a chunk belongs and why, and who has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LocatedChunk {
    /// The chunk's CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// Its place on the ring: 16 hex digits.
    pub key: String,
    /// How many tokens are passed clockwise until the owners are found.
    pub tokens_walked: u64,
    /// The first token of each node that is met on the way, in that order.
    pub walk: Vec<WalkStep>,
    /// The nodes that take it, in preference order.
    pub owners: Vec<NodeId>,
    /// The nodes that said just now that they hold a copy or a shard.
    pub holders: Vec<Holder>,
    /// Its shards; absent if it is stored as copies and stays so.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub coding: Option<ChunkCoding>,
    /// The owners if the node in question were down.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub owners_if_down: Option<Vec<NodeId>>,
}

/// A node met on the way round the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct WalkStep {
    /// Its first token after the key: 16 hex digits.
    pub token: String,
    /// The node.
    pub node: NodeId,
    /// Its zone, if it has one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub zone: Option<String>,
    /// Whether it is an owner.
    pub owner: bool,
    /// Why it is, or why it is passed over.
    pub why: String,
}

/// A node that holds a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Holder {
    /// The node.
    pub node: NodeId,
    /// When it last checked its copy, on arrival or by hashing it, RFC 3339; null if it did not say.
    pub verified_at: Option<UnixMillis>,
}

/// `POST /v1/links`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
// Clients that are generated from the OpenAPI document know it by this name.
#[schemars(rename = "RawLink")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewLink {
    /// The file's name.
    pub name: String,
    /// The version to open. The default is the file's head at the time of the download.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub version: Option<String>,
    /// Whether the file is sent as an attachment.
    #[serde(default)]
    pub download: bool,
}

impl NewLink {
    /// A link to the head of a file.
    pub const fn new(name: String) -> Self {
        Self { name, version: None, download: false }
    }
}

/// An address that opens one file without a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Link {
    /// Path and query that `GET` and `HEAD` take without a token.
    pub url: String,
    /// For how long.
    pub expires_in_secs: u64,
}

/// An error body: `application/problem+json` (RFC 9457).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Problem {
    /// A stable name of the kind of error, such as `no-quorum`.
    #[serde(rename = "type")]
    pub kind: String,
    /// A stable name of the cause, such as `exists`, where a `type` has several.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub reason: Option<String>,
    /// A short title.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// What went wrong and what to do.
    pub detail: String,
    /// How many replicas answered, where that is why.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub answered: Option<usize>,
    /// How many were needed.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub needed: Option<usize>,
    /// The quota that is used up, where that is why and whoever asks may read the folder.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub quota: Option<Quota>,
    /// What is wrong with a JSON body, without the example and the position.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    #[schemars(with = "String")]
    pub cause: Option<String>,
}

impl Problem {
    /// A problem without the optional fields.
    pub const fn new(kind: String, title: String, status: u16, detail: String) -> Self {
        Self {
            kind,
            reason: None,
            title,
            status,
            detail,
            answered: None,
            needed: None,
            quota: None,
            cause: None,
        }
    }
}
