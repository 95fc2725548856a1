//! Prepares the entries by which the planner tells whether a shared folder was replaced on the disk, or has a namesake there.

use anyhow::Result;
use kepler_sync::{Entry, Moves, namesakes, unchanged_copies};

use crate::two_way::state::State;

/// Accepts the unchanged copies of shared folders. Neither an empty folder nor one with unread files is known to be a copy.
pub fn adopt_copies(
    state: &State,
    moves: &Moves,
    is_read: impl Fn(&str) -> bool,
    entries: &mut [Entry],
) -> Result<()> {
    for at in unchanged_copies(entries, moves) {
        let folder = &mut entries[at];
        if is_read(&folder.path) && state.synchronized_names(&folder.path)? > 1 {
            folder.adopt_local_folder();
            state.update(&folder.path, Entry::adopt_local_folder)?;
        }
    }
    Ok(())
}

/// Accepts the namesakes of shared folders that would give their members nothing new, or that were merged before.
pub fn accept_namesakes(
    state: &State,
    moves: &Moves,
    is_read: impl Fn(&str) -> bool,
    entries: &mut [Entry],
) -> Result<()> {
    let mut in_question: Vec<String> = Vec::new();
    for at in namesakes(entries, moves) {
        let folder = &entries[at].path;
        // Once an inner one is synchronized, the outer one would count as merged.
        if in_question.iter().any(|outer| folder.starts_with(outer)) {
            continue;
        }
        let mut inside = entries[at..].iter().take_while(|entry| entry.path.starts_with(folder));
        let has_nothing_new = is_read(folder) && !inside.any(Entry::is_unsent);
        if has_nothing_new || state.synchronized_names(folder)? > 0 {
            entries[at].accept_namesake();
            state.put(&entries[at])?;
        } else {
            in_question.push(folder.clone());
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
