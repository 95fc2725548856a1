//! The disks of one node: its data directory and the folders of `CHUNK_DIRS`.

use std::fmt;
use std::num::ParseIntError;
use std::path::Path;
use std::str::FromStr;

use kepler_types::node_id::NodeId;
use kepler_types::text::text_in_json;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Identifies a disk within its node, wherever it is mounted. It is drawn at random, and written as 8 hex digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
#[allow(clippy::exhaustive_structs, reason = "an id gains no field")]
pub struct DiskId(#[n(0)] pub u32);

impl DiskId {
    /// The data directory.
    pub const DATA_DIR: Self = Self(0);
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl FromStr for DiskId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u32::from_str_radix(text, 16).map(Self)
    }
}

text_in_json!(DiskId);

/// The state of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "kebab-case")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum DiskState {
    /// It is read and written.
    #[default]
    #[n(0)]
    Ok,
    /// It has reached its reserve, so new chunks go to the other disks.
    #[n(1)]
    Full,
    /// Its chunks are being moved to the other disks.
    #[n(2)]
    Draining,
    /// It holds no chunks and gets none, so it can be removed.
    #[n(3)]
    Drained,
    /// Writes to it fail. Its chunks are copied to the other disks.
    #[n(4)]
    ReadOnly,
    /// It cannot be read, or does not answer.
    #[n(5)]
    Failed,
    /// Its folder or its marker file is gone.
    #[n(6)]
    Missing,
    /// It was taken out of `CHUNK_DIRS` without being drained.
    #[n(7)]
    Unlisted,
    /// The folder belongs to another node, or is a second path to a disk.
    #[n(8)]
    Refused,
    /// The folder is listed but holds no disk of this node, and none is expected there.
    #[n(9)]
    Unused,
}

impl DiskState {
    /// Whether the chunks on such a disk can be read.
    pub const fn is_readable(self) -> bool {
        matches!(self, Self::Ok | Self::Full | Self::Draining | Self::Drained | Self::ReadOnly)
    }

    /// Whether an operator should look at it.
    pub const fn is_fault(self) -> bool {
        matches!(self, Self::ReadOnly | Self::Failed | Self::Missing | Self::Unlisted | Self::Refused)
    }
}

/// One disk of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DiskStatus {
    /// `00000000` for the data directory; null for a listed folder that holds no disk of this node.
    #[n(0)]
    pub id: Option<DiskId>,
    /// Its folder.
    #[n(1)]
    pub path: String,
    /// Its state.
    #[n(2)]
    pub state: DiskState,
    /// The cause of a fault, or why a drain does not advance.
    #[n(3)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// Chunks stored on it.
    #[n(4)]
    pub chunks: u64,
    /// Their bytes.
    #[n(5)]
    pub bytes: u64,
    /// Bytes free on its file system, the reserve included; 0 if it cannot be read.
    #[n(6)]
    pub free: u64,
    /// Bytes of its file system; 0 if it cannot be read.
    #[n(7)]
    pub size: u64,
    /// Why its file system is a poor place for it.
    #[n(8)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Why the last attempt to copy the database to it failed.
    #[n(9)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_failure: Option<String>,
    /// What it keeps of another node; present while it has the folder `adopted/`.
    #[n(10)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Adopted>,
}

/// The folder `adopted/` on a disk that came from another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Adopted {
    /// The bytes of its files.
    #[n(0)]
    pub bytes: u64,
    /// Whether the node has taken over all chunks of the disk, including those in databases.
    #[n(1)]
    pub complete: bool,
    /// Why the last attempt to do so failed.
    #[n(2)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl DiskStatus {
    /// Whether `text` is its id, or its folder with or without a trailing slash.
    pub fn is_named(&self, text: &str) -> bool {
        let text = kepler_types::typed::value(text);
        Path::new(text) == Path::new(&self.path) || self.id.is_some_and(|id| id.to_string() == text)
    }
}

/// `GET /v1/disks`, and the answer to `POST /v1/disks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NodeDisks {
    /// The node that has the disks.
    pub node: NodeId,
    /// Its disks, the data directory first.
    pub disks: Vec<DiskStatus>,
}

/// `POST /v1/disks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DiskRequest {
    /// What to do.
    pub action: DiskAction,
    /// The folder or the id of one of the node's disks.
    pub disk: String,
    /// With `replace`: accept a folder that looks like an empty mount point.
    #[serde(default)]
    pub force: bool,
}

impl DiskRequest {
    /// A request to apply `action` to a disk, without force.
    pub const fn new(action: DiskAction, disk: String) -> Self {
        Self { action, disk, force: false }
    }
}

/// What an operator does with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "lowercase")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum DiskAction {
    /// Move its chunks to the node's other disks.
    #[n(0)]
    Drain,
    /// Use a draining or drained disk again.
    #[n(1)]
    Resume,
    /// Take the empty folder at this path into use, and give up the disk that was there.
    #[n(2)]
    Replace,
    /// Give up a disk that cannot be read.
    #[n(3)]
    Forget,
    /// Take over the disk of a lost member that is mounted at this path, with its chunks.
    #[n(4)]
    Adopt,
}

/// The room above `MIN_FREE_MB` that a node aims to keep free of `capacity` bytes. With less, it evicts history.
pub fn headroom(capacity: u64) -> u64 {
    (capacity / 20).min(10 << 30)
}

/// What is the matter with a disk, and what follows from it or what to do; `None` if it is in normal use.
pub fn describe_disk(node: NodeId, disk: &DiskStatus) -> Option<(String, String)> {
    let path = &disk.path;
    let replace = format!("mount an empty disk there and run `kepler disk replace {path}` on {node}");
    let forget =
        format!("give it up with `kepler disk forget {path}` if `kepler health` finds no chunk missing");
    let (what, advice) = match (disk.state, disk.id) {
        (DiskState::Ok, _) => return None,
        (DiskState::Full, Some(DiskId::DATA_DIR)) => {
            ("is full", "new chunks go to the other disks, but the database needs room here".to_owned())
        }
        (DiskState::Full, _) => ("is full", "it keeps MIN_FREE_MB free, so new chunks go to the other disks".to_owned()),
        (DiskState::Draining, _) => ("is being drained", format!("{} chunk{} left", disk.chunks, if disk.chunks == 1 { "" } else { "s" })),
        (DiskState::Drained, _) => ("is drained", "take it out of CHUNK_DIRS".to_owned()),
        (DiskState::ReadOnly, _) => (
            "cannot be written",
            format!("its chunks are copied to the other disks. Repair it, or {replace}"),
        ),
        (DiskState::Missing | DiskState::Failed, None) => (
            "cannot be used",
            "provide a folder that the node's user can write and restart the node, or take it out of CHUNK_DIRS".to_owned(),
        ),
        (DiskState::Missing | DiskState::Failed, Some(_)) => (
            if disk.state == DiskState::Missing { "is missing" } else { "has failed" },
            format!("after the repair delay its chunks are fetched from other nodes that have them. Bring it back, or {replace}, or {forget}"),
        ),
        (DiskState::Unlisted, _) => (
            "was taken out of CHUNK_DIRS without being drained",
            format!("after the repair delay its chunks are fetched from other nodes that have them. List it again, or {forget}"),
        ),
        (DiskState::Refused, _) => (
            "is refused",
            format!(
                "mount the right disk there, or correct CHUNK_DIRS. If it is a disk of a lost member, run \
                 `kepler disk adopt {path}` on {node}"
            ),
        ),
        (DiskState::Unused, _) => ("is not in use", format!("take it out of CHUNK_DIRS, or {replace}")),
    };
    let cause = disk.detail.as_ref().map_or_else(String::new, |detail| format!(" ({detail})"));
    Some((format!("the disk {path} of {node} {what}{cause}"), advice))
}
