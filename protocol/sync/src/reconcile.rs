//! Reconciles the entries of a round together, so that a path keeps its base while a rename may still need it.

use std::collections::{BTreeMap, BTreeSet};

use crate::entry::Entry;
use crate::folders::{Side, file_name, find, renames_by_id, within};
use crate::moves::Moves;
use crate::sharing::{is_replaced, namesakes};

/// [Reconciles](Entry::reconcile) entries that are sorted by path, and returns the indexes of those that changed.
///
/// One side may have deleted a file while the other renamed its folder. Both then lack the old name. Its base is kept while
/// either side has an equal new file, so that the delete can follow the folder.
///
/// The entries of a folder that is about to be renamed keep their bases, although a new folder may have its old name.
/// So does a shared folder that was replaced. The entries of a namesake get none.
pub fn reconcile(entries: &mut [Entry], moves: &Moves) -> Vec<usize> {
    let mut changed = forget_failed_renames(entries);
    let is_gone = |entry: &Entry| entry.is_deleted_by_user() && entry.remote.is_none();
    let renamed_here: BTreeSet<usize> = renames_by_id(entries).iter().map(|rename| rename.from).collect();
    let is_due = |at: &usize| {
        !entries[*at].is_unread && !renamed_here.contains(at) && pending_source(entries, *at).is_none()
    };
    let unmerged: Vec<_> = namesakes(entries, moves).into_iter().map(|at| within(entries, at)).collect();
    let keeps_base = |at: &usize| {
        moves.awaits_rename(&entries[*at].path)
            || is_replaced(&entries[*at], moves)
            || unmerged.iter().any(|folder| folder.contains(at))
    };
    let (waiting, due): (Vec<_>, Vec<_>) = (0..entries.len()).filter(is_due).partition(keeps_base);
    changed.extend(waiting.into_iter().filter(|at| entries[*at].recognize_own_steps()));
    let (gone, others): (Vec<_>, Vec<_>) = due.into_iter().partition(|at| is_gone(&entries[*at]));
    changed.extend(others.into_iter().filter(|at| entries[*at].reconcile()));
    // The user may yet have the sync follow its renamed folder, and the deletes then follow too.
    if gone.is_empty() || entries.iter().any(|entry| entry.has_departed) {
        return changed;
    }
    let mut created = BTreeSet::new();
    for side in [Side::Local, Side::Remote] {
        let new = entries.iter().filter(|entry| side.has_created(entry));
        created.extend(new.map(|entry| (file_name(&entry.path), side.content(entry))));
    }
    let has_twin = |entry: &Entry| created.contains(&(file_name(&entry.path), entry.base_content()));
    let ended: Vec<_> = gone.into_iter().filter(|at| !has_twin(&entries[*at])).collect();
    changed.extend(ended.into_iter().filter(|at| entries[*at].reconcile()));
    changed
}

/// The folders that may be renamed as a whole. Their settled entries have to be reconciled and planned too.
pub fn folders_to_plan(entries: &[Entry], moves: &Moves) -> Vec<String> {
    let sources = renames_by_id(entries).into_iter().map(|rename| &entries[rename.from]);
    // A folder that has left the disk has no settled entries.
    let renamed_here = sources.filter(|old| old.local.is_some()).map(|old| old.path.as_str());
    renamed_here.chain(moves.due().map(|(from, _)| from)).map(str::to_owned).collect()
}

/// The old and new paths of the folders whose ids show that they were renamed on the disk, whether or not the store can follow.
pub fn local_renames(entries: &[Entry]) -> Vec<(&str, &str)> {
    let old_paths: BTreeMap<&str, &str> =
        entries.iter().filter_map(|old| Some((old.id_of_departed_folder()?, old.path.as_str()))).collect();
    entries
        .iter()
        .filter_map(|new| Some((*old_paths.get(new.local_folder_id()?)?, new.path.as_str())))
        .collect()
}

/// The index of the stored path that this client's move of a folder may still bring to the entry `heir`. The node's job
/// outlives a client that was killed, so the entry keeps its `base_before_move` meanwhile.
fn pending_source(entries: &[Entry], heir: usize) -> Option<usize> {
    let from = entries[heir].awaited_move()?;
    find(entries, from).filter(|at| entries[*at].remote.is_some() && entries[*at].local.is_none())
}

/// A file that still has its old name was not renamed, so the one under the new name is another, and must not get its base.
/// Returns the indexes of the entries that changed.
fn forget_failed_renames(entries: &mut [Entry]) -> Vec<usize> {
    let is_on_disk = |path: &str| find(entries, path).is_some_and(|at| entries[at].local.is_some());
    let failed: Vec<_> =
        (0..entries.len()).filter(|at| entries[*at].unconfirmed_source().is_some_and(is_on_disk)).collect();
    failed.iter().for_each(|at| entries[*at].disinherit());
    failed
}
