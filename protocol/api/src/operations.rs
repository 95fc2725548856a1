//! The shapes of the operator's verbs, and of a verification.

use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Background traffic of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Bandwidth {
    /// The cap on all background bytes that this node sends.
    #[n(0)]
    pub cap_bytes_per_second: u64,
    /// What was used within the last second or so.
    #[n(1)]
    pub used_bytes_per_second: u64,
}

/// What to do with a background job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "lowercase")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Action {
    /// Start now, or speed up.
    #[n(0)]
    Start,
    /// Pause until resumed, or until the node restarts.
    #[n(1)]
    Pause,
    /// Go on after a pause.
    #[n(2)]
    Resume,
}

/// `POST /v1/scrub`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ScrubRequest {
    /// What to do.
    pub action: Action,
    /// On every member that answers, not only on the answering node.
    #[serde(default)]
    pub all: bool,
}

impl ScrubRequest {
    /// A command for the answering node alone.
    pub const fn new(action: Action) -> Self {
        Self { action, all: false }
    }
}

/// `POST /v1/repair`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RepairRequest {
    /// What to do.
    pub action: Action,
    /// The limit for background traffic until the node restarts, from 0.1 to 1,000,000 MB/s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth_mbps: Option<f64>,
    /// On every member that answers, not only on the answering node.
    #[serde(default)]
    pub all: bool,
}

impl RepairRequest {
    /// A command for the answering node alone.
    pub const fn new(action: Action) -> Self {
        Self { action, bandwidth_mbps: None, all: false }
    }
}

/// The caps that may be asked for, in MB/s.
pub const BANDWIDTH_MBPS: std::ops::RangeInclusive<f64> = 0.1..=1_000_000.0;

/// The response to an operator's command that continues in the background.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Accepted {
    /// The nodes that were asked.
    pub nodes: Vec<Answered>,
}

/// A node's answer to an operator's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Answered {
    /// The node.
    pub node: NodeId,
    /// Whether it accepted the command.
    pub accepted: bool,
    /// Why it has not, or what an accepted command waits for.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub detail: Option<String>,
}

/// One line of `GET /v1/verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum VerifyLine {
    /// What each node hashed so far; every second or so.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Progress {
        /// Distinct chunks compared.
        chunks: u64,
        /// Copies hashed.
        copies: u64,
        /// Bytes hashed.
        bytes: u64,
    },
    /// A corrupt or missing copy.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    BadCopy {
        /// The chunk.
        cid: ChunkId,
        /// Where.
        node: NodeId,
        /// What is wrong.
        problem: String,
        /// The shard's index, if it is a shard.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        shard: Option<usize>,
    },
    /// A chunk with fewer intact copies than there should be (`all=1`).
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    UnderReplicated {
        /// The chunk.
        cid: ChunkId,
        /// Intact copies, or distinct shards, on nodes that answered.
        intact: u64,
        /// The copies or shards wanted.
        wanted: u64,
        /// The owners that have no intact copy, or no shard of their own.
        lacking: Vec<NodeId>,
        /// The scheme, if shards are counted.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        scheme: Option<Redundancy>,
    },
    /// A chunk that is known and of which no intact copy was found (`all=1`).
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Missing {
        /// The chunk.
        cid: ChunkId,
    },
    /// A file that cannot be read whole (`all=1`).
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Damaged {
        /// The file.
        name: Name,
        /// Its version.
        version: String,
        /// A chunk that it lacks.
        cid: ChunkId,
    },
    /// A node that could not be asked, or stopped answering: its copies do not count.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Silent {
        /// The node.
        node: NodeId,
        /// What happened.
        problem: String,
    },
    /// The verification cannot go on. This is the last line, and there is no total.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Failed {
        /// The cause.
        problem: String,
    },
    /// The end: without this line, the verification was not finished.
    Total(VerifyTotal),
}

/// The last line of `GET /v1/verify`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct VerifyTotal {
    /// Whether nothing is wrong.
    pub ok: bool,
    /// Nodes that hashed all they have.
    pub nodes: Vec<NodeId>,
    /// Distinct chunks.
    pub chunks: u64,
    /// Copies and shards hashed.
    pub copies: u64,
    /// The shards among them.
    #[serde(default)]
    pub shards: u64,
    /// Bytes hashed.
    pub bytes: u64,
    /// Copies that are rotten or gone.
    pub bad_copies: u64,
    /// Chunks that an owner lacks.
    pub under_replicated: u64,
    /// Chunks with one intact copy where there should be more, or with no shard to spare.
    pub single_copy: u64,
    /// Chunks with neither an intact copy nor enough shards.
    pub missing: u64,
    /// Copies on nodes that do not own them.
    pub surplus: u64,
    /// Surviving versions looked at.
    pub files: u64,
    /// Those that cannot be read whole.
    pub damaged: u64,
    /// Nodes that could not be asked.
    pub silent: u64,
}
