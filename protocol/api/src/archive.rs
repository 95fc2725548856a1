//! The shapes of archives.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/archives`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewArchive {
    /// The folder; empty or `/` for the whole store.
    pub folder: String,
    /// The files and folders to include, relative to `folder`. Folders end in a slash. The default is everything.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub names: Option<Vec<String>>,
}

/// An address that downloads an archive without a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ArchiveLink {
    /// The path and query.
    pub url: String,
    /// How long the download can be started.
    pub expires_in_secs: u64,
    /// The number of files that the archive has now.
    pub files: u64,
    /// The size that the archive has now.
    pub bytes: u64,
}
