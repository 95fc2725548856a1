//! Prepares the entries by which the planner tells whether a shared folder was replaced on the disk.

use anyhow::Result;
use kepler_sync::{Entry, Moves, unchanged_copies};

use super::reader::Reader;
use crate::two_way::state::State;

/// Accepts the unchanged copies of shared folders. Neither an empty folder nor one with unread files is known to be a copy.
pub fn adopt_copies(state: &State, reader: &Reader<'_>, entries: &mut [Entry]) -> Result<()> {
    for at in unchanged_copies(entries, &reader.moves) {
        let folder = &mut entries[at];
        let mut unread = reader.waiting.files().chain(reader.unknown.unreadable.keys());
        let is_read = !unread.any(|path| path.starts_with(&folder.path));
        if is_read && state.synchronized_names(&folder.path)? > 1 {
            folder.adopt_local_folder();
            state.update(&folder.path, Entry::adopt_local_folder)?;
        }
    }
    Ok(())
}

/// Adds the entries of the shared folders that have changes in them. On a disk without ids, even a replaced one is settled.
pub fn add_markers(state: &State, moves: &Moves, entries: &mut Vec<Entry>) -> Result<()> {
    for path in &moves.shared {
        let Err(at) = entries.binary_search_by(|entry| entry.path.cmp(path)) else { continue };
        if !entries.get(at).is_some_and(|next| next.path.starts_with(path)) {
            continue;
        }
        let marker = state.entry(path)?;
        if marker.is_settled() {
            entries.insert(at, marker);
        }
    }
    Ok(())
}
