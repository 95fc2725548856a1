//! What `kepler mount --status` reports.

use serde::{Deserialize, Serialize};

/// The status of one mount.
#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    /// What the names in the mount begin with.
    pub folder: String,
    /// The addresses that it asks, with commas between them.
    pub nodes: String,
    /// What is not in the store yet.
    pub waiting: Vec<PendingFile>,
}

/// A file of which something is not in the store.
#[derive(Serialize, Deserialize)]
pub struct PendingFile {
    /// Below the top of the mount.
    pub name: String,
    /// Bytes of the whole file.
    pub size: u64,
    /// What stopped it; nothing while it is only being written.
    pub problem: Option<String>,
    /// Where it is on this disk, if it is unfinished and will not be published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_file: Option<String>,
}
