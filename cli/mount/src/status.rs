//! What `kepler mount --status` reports.

use serde::{Deserialize, Serialize};

/// The status of one mount.
#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    /// The prefix of all names in the mount.
    pub folder: String,
    /// The node addresses, separated by commas.
    pub nodes: String,
    /// Unpublished and unfinished files.
    pub waiting: Vec<PendingFile>,
}

/// A file or folder with unpublished changes.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct PendingFile {
    /// Relative to the mount's root.
    pub name: String,
    /// The size of the whole file.
    pub size: u64,
    /// Why publishing failed; `None` if it is only being written, or waits for its turn.
    pub problem: Option<String>,
    /// Where it is on this disk, if it is unfinished and will not be published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_file: Option<String>,
    /// Whether it was deleted here, and is still in the store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deletion: bool,
}
