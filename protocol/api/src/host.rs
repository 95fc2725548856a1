//! The machines that nodes run on: what each node reports about its own, and what is wrong with them.

use std::net::IpAddr;

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// With a lower limit on open files, a node that has as many clients as it accepts can run out of descriptors.
pub const MIN_OPEN_FILES: u64 = 8_192;

/// What a node reports about its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HostStatus {
    /// Its wall clock when it answered, RFC 3339.
    #[n(0)]
    pub clock: UnixMillis,
    /// How far that clock is ahead of the clock of the node that was asked, in milliseconds.
    #[cbor(skip)]
    pub clock_offset_ms: i64,
    /// The type of the data directory's file system, such as `ext4`.
    #[n(1)]
    pub file_system: String,
    /// Why that file system is a poor place for a node, and what to do; absent if it is fine.
    #[n(2)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_system_warning: Option<String>,
    /// How many files and sockets the process may have open.
    #[n(3)]
    pub open_files_limit: u64,
    /// Identifies the running kernel, which containers on one machine share. Sent between nodes only.
    #[n(4)]
    #[serde(skip)]
    pub kernel: Option<u64>,
    /// A fingerprint of each API token. Sent between nodes only.
    #[n(5)]
    #[serde(skip)]
    pub tokens: Vec<u32>,
    /// The kinds of files that it makes no thumbnails of; absent if it does not report them.
    #[n(6)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_decoders: Option<Vec<MissingDecoder>>,
    /// Its `ZONE`, filled in from gossip by the node that asks.
    #[cbor(skip)]
    #[serde(skip)]
    pub zone: Option<String>,
    /// Its advertised address, filled in likewise.
    #[cbor(skip)]
    #[serde(skip)]
    pub addr: Option<IpAddr>,
}

/// Why a node makes no thumbnails of some kinds of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MissingDecoder {
    /// The kinds, such as `HEIC photos`.
    #[n(0)]
    pub kinds: String,
    /// What the node lacks.
    #[n(1)]
    pub cause: String,
    /// What to do.
    #[n(2)]
    pub fix: String,
}

/// A problem with the machines or their settings, and its fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HostFinding {
    /// What it is about.
    pub kind: HostFindingKind,
    /// The members concerned.
    pub nodes: Vec<NodeId>,
    /// What is wrong.
    pub problem: String,
    /// What to do.
    pub fix: String,
}

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum HostFindingKind {
    /// A wall clock is wrong.
    Clock,
    /// Several nodes share a machine but not a `ZONE`.
    SharedMachine,
    /// Members accept different API tokens.
    ApiTokens,
}

/// Bytes of files in a cluster, counted once however many replicas they have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Space {
    /// Stored now, after compression.
    pub used: u64,
    /// Can still be stored with all replicas, also once absent members return.
    pub free: u64,
}

/// A file in the data directory of a node that has left its cluster. It keeps the machine's service from starting.
pub const LEFT_FILE: &str = "left";
