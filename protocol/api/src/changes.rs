//! The shapes of the change feed.

use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::FileEntry;

/// One page of `GET /v1/changes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changes {
    /// The names that changed after the request's cursor, each once, in the order of their last change.
    pub changes: Vec<ChangedName>,
    /// Pass as `cursor` to the same node to continue.
    pub cursor: String,
    /// Whether further changes may be waiting.
    pub more: bool,
    /// Whether the caller may list every name with the prefix. Otherwise the cursor may have passed changes to others.
    pub complete: bool,
    /// The size of this node's chunks, for computing the CID that a local file would get.
    pub chunk_bytes: u64,
}

/// The current state of a name that changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
