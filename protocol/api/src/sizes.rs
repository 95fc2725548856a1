//! The sizes of folders.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/sizes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderSizes {
    /// The sums, in the order of the names that they cover. Each file counts in one of them.
    pub folders: Vec<FolderSize>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The sum of some consecutive names in a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderSize {
    /// The folder, with its slash; empty for the whole store.
    pub folder: String,
    /// The bytes of the current versions, without conflicts.
    pub bytes: u64,
    /// The number of files.
    pub files: u64,
}
