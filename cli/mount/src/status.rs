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

/// A file with unpublished changes.
#[derive(Serialize, Deserialize)]
pub struct PendingFile {
    /// Relative to the mount's root.
    pub name: String,
    /// The size of the whole file.
    pub size: u64,
    /// Why publishing failed; `None` if the file is only being written.
    pub problem: Option<String>,
    /// Where it is on this disk, if it is unfinished and will not be published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_file: Option<String>,
}
