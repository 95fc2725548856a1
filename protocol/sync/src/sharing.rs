//! Asks before a local change ends a shared folder, or gives its members the files of another folder.
//!
//! Invariant: a shared folder's base keeps the id of the local folder that was synchronized, until the user accepts another
//! one or that proves to be an unchanged copy. A [namesake](namesakes) and its files get no bases until then, so the user can
//! also rename or delete them without any effect on the store.

use std::collections::BTreeSet;

use crate::action::{Action, Pause, Question};
use crate::context::Folder;
use crate::entry::{Entry, Step};
use crate::folders::{Side, above, find, lineage, renames_by_id, within};
use crate::moves::Moves;
use crate::planted::Bug;

/// The entries that the question about shared folders concerns, by their indexes.
#[derive(Default)]
pub struct SharingHold {
    /// The shared folders, and the local changes in them. The answer applies to these.
    asked: BTreeSet<usize>,
    /// The entries that no step may touch until then.
    waiting: BTreeSet<usize>,
}

impl SharingHold {
    /// Finds the removed and replaced shared folders that `actions` would change in the store.
    pub fn of(entries: &[Entry], actions: &[Action], folder: &Folder<'_>, moves: &Moves) -> Self {
        let mut hold = Self::default();
        for at in changed_folders(entries, folder, moves) {
            let inside = within(entries, at);
            let changes_folder = |action: &&Action| match action.step {
                // Its members follow it.
                Step::MoveFolder { from } if from == at => false,
                Step::Move { from } | Step::MoveFolder { from } => {
                    inside.contains(&from) || inside.contains(&action.entry)
                }
                Step::Upload | Step::DeleteRemote | Step::KeepBoth => inside.contains(&action.entry),
                _ => action.entry == at,
            };
            let changes: Vec<&Action> = actions.iter().filter(changes_folder).collect();
            if !changes.is_empty() {
                hold.add(entries, at, &changes);
            }
        }
        for at in namesakes(entries, moves) {
            hold.add_namesake(entries, at, folder);
        }
        hold
    }

    /// Takes the steps that wait out of `actions`. A `mass_deletion` becomes part of the question, so one answer does for both.
    pub fn ask(mut self, actions: &mut Vec<Action>, mass_deletion: Option<Question>) -> Option<Question> {
        actions.retain(|action| {
            let source = action.step.source().unwrap_or(action.entry);
            !self.waiting.contains(&action.entry) && !self.waiting.contains(&source)
        });
        if self.asked.is_empty() {
            return mass_deletion;
        }
        let mut pause = Pause::SharedFolder { local: 0, remote: 0 };
        if let Some(Question { pause: Pause::MassDeletion { local, remote }, held }) = mass_deletion {
            pause = Pause::SharedFolder { local, remote };
            self.asked.extend(held);
        }
        Some(Question { pause, held: self.asked.into_iter().collect() })
    }

    /// While its files are still being read, it waits without a question.
    fn add_namesake(&mut self, entries: &[Entry], namesake: usize, folder: &Folder<'_>) {
        let inside = within(entries, namesake);
        let unsent: Vec<usize> = inside.clone().filter(|at| entries[*at].is_unsent()).collect();
        let has_unreadable = folder.unsent.iter().any(|file| file.path.starts_with(&entries[namesake].path));
        if !unsent.is_empty() || has_unreadable {
            self.asked.insert(namesake);
            self.asked.extend(unsent);
        }
        self.waiting.extend(inside);
    }

    fn add(&mut self, entries: &[Entry], shared: usize, changes: &[&Action]) {
        let inside = within(entries, shared);
        self.asked.insert(shared);
        self.asked.extend(inside.clone().filter(|at| is_removed(&entries[*at])));
        self.asked.extend(changes.iter().map(|action| action.entry).filter(|at| inside.contains(at)));
        self.waiting.extend(inside);
        // A file may have taken the folder's name.
        self.waiting.extend(find(entries, entries[shared].path.trim_end_matches('/')));
        // The folder that has taken its name stays in the store under its old one.
        if let Some(id) = entries[shared].local_folder_id() {
            let origin = entries.iter().position(|old| old.synchronized_folder_id() == Some(id));
            self.waiting.extend(origin.into_iter().flat_map(|at| within(entries, at)));
        }
        for staying in changes.iter().filter_map(|action| action.step.source()).chain([shared]) {
            self.waiting
                .extend(above(entries, &entries[staying].path).filter(|at| is_removed(&entries[*at])));
        }
    }
}

/// The indexes of the shared folders that the user has removed or replaced on the disk, and has not been asked about.
pub fn changed_folders(entries: &[Entry], folder: &Folder<'_>, moves: &Moves) -> Vec<usize> {
    let is_changed = |at: &usize| {
        let entry = &entries[*at];
        if is_removed(entry) {
            return !entry.may_delete && !Bug::EndsSharing.is_planted();
        }
        is_replaced(entry, moves) || has_only_other_files(entries, *at, folder)
    };
    moves.shared.iter().filter_map(|path| find(entries, path)).filter(is_changed).collect()
}

/// The indexes of the local folders that have the names of shared ones and were never synchronized, as in a first sync. A client
/// [accepts](Entry::accept_namesake) one without a question if it has read all its files, and the store has them.
pub fn namesakes(entries: &[Entry], moves: &Moves) -> Vec<usize> {
    let is_namesake = |at: &usize| entries[*at].is_new_on_disk() && !Bug::MergesNamesake.is_planted();
    moves.shared.iter().filter_map(|path| find(entries, path)).filter(is_namesake).collect()
}

/// The indexes of the shared folders that were replaced by folders with the same contents, as a restore of the disk does.
/// A client that has read all their files [adopts](Entry::adopt_local_folder) them.
pub fn unchanged_copies(entries: &[Entry], moves: &Moves) -> Vec<usize> {
    let is_unchanged = |entry: &Entry| entry.local_content() == entry.base_content();
    let is_copy = |at: &usize| {
        is_replaced(&entries[*at], moves)
            && entries[within(entries, *at)].iter().all(is_unchanged)
            && !renames_by_id(entries).iter().any(|rename| rename.from == *at)
    };
    moves.shared.iter().filter_map(|path| find(entries, path)).filter(is_copy).collect()
}

/// Whether the ids show that another local folder has taken the name of this shared one.
pub fn is_replaced(entry: &Entry, moves: &Moves) -> bool {
    entry.is_replaced_folder()
        && entry.remote.is_some()
        && moves.shared.contains(&entry.path)
        && !Bug::FillsReplacedFolder.is_planted()
}

/// Whether a move would give members to a folder that only has the files of theirs, and is known to be another.
pub fn misleads_members(entries: &[Entry], from: &str, to: &str, moves: &Moves) -> bool {
    let old_id = find(entries, from).and_then(|at| entries[at].synchronized_folder_id());
    let new_id = find(entries, to).and_then(|at| entries[at].local_folder_id());
    moves.has_shared(from) && old_id.zip(new_id).is_some_and(|(old, new)| old != new)
}

/// The indexes of the paths that a move takes out of a shared folder without approval. Its members lose them.
pub fn withdrawn_paths(entries: &[Entry], action: &Action, moves: &Moves) -> Vec<usize> {
    let moved = match action.step {
        Step::Move { from } => from..from + 1,
        Step::MoveFolder { from } if is_removed(&entries[from]) => within(entries, from),
        _ => return Vec::new(),
    };
    let old = &entries[moved.start].path;
    let new = &entries[action.entry].path;
    let is_left = |outer: &str| outer != old && moves.shared.contains(outer) && !new.starts_with(outer);
    if !lineage(old).any(is_left) {
        return Vec::new();
    }
    moved.filter(|at| is_removed(&entries[*at]) && !entries[*at].may_delete).collect()
}

/// On a disk without ids, a folder counts as replaced if all that it had is gone, and it has a new file.
fn has_only_other_files(entries: &[Entry], at: usize, folder: &Folder<'_>) -> bool {
    let shared = &entries[at];
    if shared.local_folder_id().is_some() || !shared.is_synchronized_folder() {
        return false;
    }
    let inside = &entries[within(entries, at)][1..];
    let removed: Vec<&Entry> = inside.iter().filter(|entry| is_removed(entry) && !entry.may_delete).collect();
    let old_contents: BTreeSet<_> = removed.iter().map(|entry| entry.base_content()).collect();
    let is_new = |entry: &Entry| entry.is_unsent() && !old_contents.contains(&entry.local_content());
    let names_with_marker = removed.len() as u64 + 1;
    !removed.is_empty() && inside.iter().any(is_new) && (folder.names_left)(&shared.path) == names_with_marker
}

fn is_removed(entry: &Entry) -> bool {
    Side::Local.has_removed(entry) && entry.remote.is_some()
}
