//! The shapes of the change feed.

use std::collections::BTreeMap;

use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::FileEntry;

/// The response header with [`scope_digest`].
pub const SCOPE_HEADER: &str = "kepler-scope";

/// Identifies the names with `prefix` that a caller may list; `None` if it may list all of them. Pages with the same digest
/// cover the same names, although a user's permissions can change between two requests.
pub fn scope_digest(caller: &Caller, prefix: &str) -> Option<String> {
    if caller.may_all(Right::Read, prefix) {
        return None;
    }
    Some(ChunkId::of(Codec::Raw, caller.reads_below(prefix).join("\n").as_bytes()).to_string())
}

/// The response to `GET /v1/changes`: the changed names, and what happens to whole folders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Changes {
    /// The names that changed after the request's cursor, each once, in the order of their last change.
    pub changes: Vec<ChangedName>,
    /// Pass as `cursor` to continue.
    pub cursor: String,
    /// Whether further changes may be waiting.
    pub more: bool,
    /// Whether the caller may list every name with the prefix. Otherwise the cursor may have passed changes to others.
    pub complete: bool,
    /// The size of this node's chunks, for computing the CID that a local file would get.
    pub chunk_bytes: u64,
    /// The folders that names are leaving or entering, because a move or a recursive delete is running. A waiting request
    /// does not end when that has finished.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub moving: Vec<String>,
    /// The folders of this page whose markers were moved to a name that the caller may list.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub moved: Vec<MovedFolder>,
    /// The present names of the homes and shared folders that concern the prefix, by ids that a rename does not change.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub shared_folders: BTreeMap<String, Name>,
}

/// A folder that has got another name. Its files are still arriving while it is in `moving`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MovedFolder {
    /// The old name.
    pub from: Name,
    /// The new name.
    pub to: Name,
    /// The version tokens of the old name that the move has ended. They tell the folder from others that had this name.
    pub versions: Vec<String>,
}

/// The current state of a name that changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ChangedName {
    /// The name.
    pub name: Name,
    /// Its entry in a listing; absent if it is deleted.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub file: Option<FileEntry>,
    /// Version token of the head or of the delete. A node that learned of a delete late may not know it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub version: Option<String>,
    /// When that version was written, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub created_at: Option<UnixMillis>,
    /// The caller that wrote it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub by: Option<CallerId>,
}
