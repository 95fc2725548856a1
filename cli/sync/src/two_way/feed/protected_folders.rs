//! Homes and shared folders that have left the disk, although the user may not move or delete them.
//!
//! The store refuses that only for the folder itself. File by file, the sync would empty it for all its members.

use anyhow::Result;
use kepler_protocol::api::endpoint::ListSharing;
use kepler_requests::{Client, ErrorExt as _};
use kepler_sync::{Answer, Entry};

use crate::two_way::state::State;

/// The paths of those folders.
pub async fn missing(client: &Client, prefix: &str, entries: &[Entry]) -> Result<Vec<String>> {
    let removed = || {
        entries
            .iter()
            .filter(|entry| entry.is_folder() && (is_removed_here(entry) || entry.is_replaced_folder()))
    };
    if removed().next().is_none() {
        return Ok(Vec::new());
    }
    let folders = match client.call(ListSharing { protected: true }).send().await {
        // The key is a link.
        Err(error) if error.status() == Some(403) => return Ok(Vec::new()),
        shared => shared?.folders,
    };
    Ok(folders
        .iter()
        .filter_map(|access| access.folder.as_str().strip_prefix(prefix))
        .filter(|path| removed().any(|entry| entry.path == *path))
        .map(str::to_owned)
        .collect())
}

/// Has a folder fetched again. This is committed first, since after a crash the rest of its files would look deleted.
/// Returns whether anything was missing.
pub fn keep(state: &State, folder: &str, entries: &mut [Entry]) -> Result<bool> {
    let mut was_missing = false;
    let transaction = state.begin()?;
    for entry in entries.iter_mut().filter(|entry| entry.path.starts_with(folder) && is_removed_here(entry)) {
        entry.answer(Answer::Keep);
        state.put(entry)?;
        was_missing = true;
    }
    transaction.commit()?;
    Ok(was_missing)
}

fn is_removed_here(entry: &Entry) -> bool {
    entry.local.is_none() && entry.remote.is_some() && entry.base_version().is_some()
}
