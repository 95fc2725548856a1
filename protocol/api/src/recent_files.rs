//! The files that were added or edited lately.

use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::FileEntry;

/// One page of `GET /v1/recent-files`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecentFiles {
    /// The files, the last saved first.
    pub files: Vec<RecentFile>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A file with its last save, which is the last write other than a move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecentFile {
    /// The file under its present name.
    pub file: FileEntry,
    /// When it was saved, RFC 3339.
    pub saved_at: UnixMillis,
    /// The name of the user or key that saved it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_by: Option<String>,
    /// Whether the same key added the file at most an hour before that save.
    pub is_new: bool,
    /// The name of the user or key that added it, if history still shows that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added_by: Option<String>,
}
