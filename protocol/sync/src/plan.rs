//! Turns the entries that differ into ordered actions, and into a question if some look like an accident.
//!
//! A renamed file becomes a move in the store. On a disk it becomes a delete and a download, for which the client takes the
//! file back out of its trash. [`local_deletes`](crate::local_deletes) has their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::action::{Action, Pause, Phase, Question};
use crate::context::{Departure, Folder};
use crate::entry::{Entry, Step};
use crate::folders::{Rename, Side, above, find, lineage, overlap, renames_by_files, renames_by_id, within};
use crate::local_deletes::early_deletes;
use crate::moves::Moves;
use crate::planted::Bug;
use crate::room::deletes_before_moves;
use crate::sharing::{SharingHold, changed_folders, misleads_members, withdrawn_paths};
use crate::successors::Successors;
use crate::trees::{Content, Trust};

/// The period over which deletions add up.
pub const DELETION_WINDOW: Duration = Duration::from_secs(600);

/// More deletions than this always need an answer.
const MANY: u64 = 1_000;

/// From this many on, deleting half of the folder needs an answer.
const SEVERAL: u64 = 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// These, in the order of their phases.
    pub actions: Vec<Action>,
    /// What has to wait for the user. It holds up no other path.
    pub question: Option<Question>,
}

/// Plans reconciled entries, which are sorted by path.
pub fn plan(entries: &[Entry], folder: &Folder<'_>, moves: &Moves, successors: &mut Successors) -> Plan {
    debug_assert!(entries.is_sorted_by_key(|entry| &entry.path));
    let mut steps: Vec<_> = entries.iter().map(Entry::step).collect();
    moves.plan(entries, &mut steps);
    match_folders_by_id(entries, &mut steps, folder, moves);
    let (doubted, unchecked): (Vec<_>, Vec<_>) =
        having(&steps, Step::CheckHistory).partition(|at| entries[*at].trust() == Trust::Doubted);
    let torn = hold_torn_files(entries, &mut steps);
    if !unchecked.is_empty() {
        let changed = changed_folders(entries, folder, moves);
        for at in changed.into_iter().flat_map(|at| within(entries, at)) {
            steps[at].take_if(|step| *step == Step::Upload);
        }
        // The checks decide what was renamed or deleted. Only an edit is certain until then.
        for (at, (step, entry)) in steps.iter_mut().zip(entries).enumerate() {
            let is_edit = *step == Some(Step::Upload) && entry.remote.is_some() && !entry.empties(*step);
            if !is_edit && unchecked.binary_search(&at).is_err() {
                *step = None;
            }
        }
        return Plan { actions: order(entries, &steps, folder), question: None };
    }
    // Only an empty folder is ever removed, which is not worth a question.
    let is_unexplained = doubted.iter().any(|at| !entries[*at].is_folder());
    doubted.iter().for_each(|at| steps[*at] = (!is_unexplained).then_some(Step::DeleteLocal));
    match_folders_by_files(entries, &mut steps, folder, moves);
    let folder_gone = hold_departures(entries, &mut steps, folder);
    await_hashes(entries, &mut steps, folder.unhashed);
    prefer_files_to_empty_folders(entries, &mut steps, folder, moves);
    remove_unneeded_folders(entries, &mut steps, folder);
    keep_needed_folders(entries, &mut steps);
    match_renames(entries, &mut steps, folder);
    await_vacated_names(entries, &mut steps);
    let making_room = deletes_before_moves(entries, &steps, folder, moves);
    for at in making_room.iter().filter_map(|path| find(entries, path)) {
        steps[at] = Some(Step::DeleteRemote);
    }
    let mut actions = order(entries, &steps, folder);
    let mut held = successors.hold(entries, folder, moves);
    held.retain(|path| !making_room.contains(path));
    actions.retain(|action| {
        let is_delete = matches!(action.phase, Phase::Discard | Phase::DiscardMarkers);
        !(is_delete && held.contains(entries[action.entry].path.as_str()))
    });
    let sharing = SharingHold::of(entries, &actions, folder, moves);
    let mass_deletion = hold_mass_deletion(entries, &mut actions, folder, moves);
    let removal = sharing.ask(&mut actions, mass_deletion);
    let unexplained = is_unexplained.then_some(Question { pause: Pause::Unexplained, held: doubted });
    Plan { actions, question: unexplained.or(folder_gone).or(removal).or(torn) }
}

/// The local files that would be deleted without approval, and whose content has no new name in the store's folder.
pub fn vanished(entries: &[Entry]) -> Vec<&Entry> {
    let is_deleted =
        |entry: &&Entry| entry.step() == Some(Step::DeleteLocal) && !entry.is_folder() && !entry.may_delete;
    let mut files: Vec<_> = entries.iter().filter(is_deleted).collect();
    if !files.is_empty() {
        let stored: BTreeSet<_> = entries.iter().filter_map(Entry::remote_content).collect();
        files.retain(|entry| entry.local_content().is_some_and(|content| !stored.contains(content)));
    }
    files
}

/// Holds back the local deletes and asks, if most files have left with the synchronized folder itself.
/// Edits of the files that have left wait too: moving the folder back would overwrite them in the store.
fn hold_departures(entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>) -> Option<Question> {
    let is_affected = |at: &usize| {
        let entry = &entries[*at];
        matches!(steps[*at], Some(Step::DeleteLocal | Step::Upload))
            && entry.is_missing_in_store()
            && !entry.may_delete
    };
    let held: Vec<_> = (0..entries.len()).filter(is_affected).collect();
    // An open question stays, whatever else has been stored under the old name since.
    if held.iter().any(|at| entries[*at].has_departed && !entries[*at].is_folder()) {
        held.iter().for_each(|at| steps[*at] = None);
        return Some(Question { pause: Pause::FolderGone, held });
    }
    if folder.departure == Departure::Ordinary {
        return None;
    }
    let vanished = vanished(entries).len() as u64;
    if vanished == 0 {
        return None;
    }
    let left = (folder.names_left)("");
    let is_moved = folder.departure == Departure::MovedOut;
    let is_gone = left == 0 || is_moved && vanished > left;
    if !is_gone || held.is_empty() {
        return None;
    }
    held.iter().for_each(|at| steps[*at] = None);
    Some(Question { pause: Pause::FolderGone, held })
}

/// Keeps files that look damaged from replacing their stored versions.
fn hold_torn_files(entries: &[Entry], steps: &mut [Option<Step>]) -> Option<Question> {
    let is_torn = |entry: &Entry| {
        let replaces = entry.remote.is_some() && entry.remote_content() != entry.local_content();
        replaces && !entry.may_delete && entry.local.as_ref().is_some_and(|local| local.looks_torn)
    };
    let held: Vec<_> = having(steps, Step::Upload).filter(|at| is_torn(&entries[*at])).collect();
    held.iter().for_each(|at| steps[*at] = None);
    (!held.is_empty()).then_some(Question { pause: Pause::Torn, held })
}

/// Young files may be temporary ones, but that excuses no more than [`MANY`] deletions. Returns whether there are more.
fn count_young_files_if_many(entries: &[Entry], actions: &mut [Action], folder: &Folder<'_>) -> bool {
    let is_counted = |action: &&Action| action.is_loss && !is_git_object(&entries[action.entry].path);
    let planned = actions.iter().filter(is_counted).count() as u64;
    let are_many = planned > 0 && planned + folder.recent_losses > MANY;
    if are_many {
        actions.iter_mut().for_each(|action| action.is_deletion = action.is_loss);
    }
    are_many
}

/// Takes the deletions out of `actions` if they are too many, or if the user has been asked about some of them.
/// Files that leave a shared folder count too.
fn hold_mass_deletion(
    entries: &[Entry],
    actions: &mut Vec<Action>,
    folder: &Folder<'_>,
    moves: &Moves,
) -> Option<Question> {
    let are_many = count_young_files_if_many(entries, actions, folder);
    let withdrawn: Vec<usize> =
        actions.iter().flat_map(|action| withdrawn_paths(entries, action, moves)).collect();
    let withdrawn_files = || withdrawn.iter().map(|at| &entries[*at]).filter(|entry| !entry.is_folder());
    let is_counted = |file: &&Entry| !(folder.is_young)(&file.path) && !is_git_object(&file.path);
    let deletions = || actions.iter().filter(|action| action.is_deletion);
    let local =
        deletions().filter(|action| matches!(action.step, Step::DeleteLocal | Step::Download)).count() as u64;
    let remote = deletions().count() as u64 - local + withdrawn_files().count() as u64;
    let counted = deletions().filter(|action| !is_git_object(&entries[action.entry].path)).count() as u64;
    let counted = counted + withdrawn_files().filter(is_counted).count() as u64;
    let approved = entries.iter().filter(|entry| entry.may_delete && !entry.is_folder()).count() as u64;
    let is_open =
        deletions().any(|action| entries[action.entry].is_held) || withdrawn_files().any(Entry::is_held);
    let files = folder.files.saturating_sub(approved);
    if !is_open && !are_many && !is_mass_deletion(counted, folder.recent_deletions, files) {
        return None;
    }
    let is_held = |action: &mut Action| {
        let removes_folder = entries[action.entry].is_folder()
            && matches!(action.step, Step::DeleteLocal | Step::DeleteRemote);
        action.is_deletion || removes_folder && !entries[action.entry].may_delete
    };
    let mut held: Vec<usize> = actions.extract_if(.., is_held).map(|action| action.entry).collect();
    actions.retain(|action| withdrawn_paths(entries, action, moves).is_empty());
    held.extend(withdrawn);
    if Bug::QuestionHoldsAll.is_planted() {
        actions.clear();
    }
    Some(Question { pause: Pause::MassDeletion { local, remote }, held })
}

/// `git gc` deletes thousands of these after it has packed them. An accident deletes other files too.
pub fn is_git_object(path: &str) -> bool {
    path.starts_with(".git/objects/") || path.contains("/.git/objects/")
}

/// Replaces the steps in a renamed local folder by one move. What else has changed in it is planned in the next round.
fn match_folders_by_id(entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>, moves: &Moves) {
    for (at, new) in entries.iter().enumerate().filter(|(_, entry)| Side::Local.has_created(entry)) {
        // It was renamed while the store is moving it. Once that move has ended, this is an ordinary rename.
        if new.local_folder_id().is_some_and(|id| folder.moving.contains(id)) {
            steps[within(entries, at)].fill(None);
        }
    }
    let mut planned: Vec<Rename> = Vec::new();
    let mut waiting = Vec::new();
    for Rename { from, to } in renames_by_id(entries) {
        let paths = [entries[from].path.as_str(), entries[to].path.as_str()];
        if !is_movable(entries, paths[0], paths[1], folder) {
            continue;
        }
        let mut taken = planned.iter().flat_map(|other| [other.from, other.to]);
        let is_taken = taken.any(|at| paths.iter().any(|path| overlap(path, &entries[at].path)));
        if is_taken || steps[to].is_none() || paths.iter().any(|path| moves.touches(path)) {
            waiting.extend([from, to]);
        } else {
            planned.push(Rename { from, to });
        }
    }
    for at in planned.iter().flat_map(|rename| [rename.from, rename.to]).chain(waiting) {
        steps[within(entries, at)].fill(None);
    }
    for Rename { from, to } in planned {
        steps[to] = Some(Step::MoveFolder { from });
    }
}

/// The same for the folders of either side that only their files identify.
fn match_folders_by_files(entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>, moves: &Moves) {
    let is_at_rest = |from: &str, to: &str| !moves.touches(from) && !moves.touches(to);
    let sent = renames_by_files(entries, Side::Local, |from, to| {
        is_at_rest(from, to)
            && is_movable(entries, from, to, folder)
            && !misleads_members(entries, from, to, moves)
    });
    // While names remain in the old folder, it was not moved as a whole.
    let received = renames_by_files(entries, Side::Remote, |from, to| {
        is_at_rest(from, to) && (folder.may_move)(from) && (folder.names_left)(from) == 0
    });
    let sent = sent.into_iter().map(|rename| (Step::MoveFolder { from: rename.from }, rename));
    let received = received.into_iter().map(|rename| (Step::RenameFolder { from: rename.from }, rename));
    let mut taken: Vec<usize> = Vec::new();
    for (to, step) in steps.iter().enumerate() {
        taken.extend(step.and_then(Step::source).into_iter().flat_map(|from| [from, to]));
    }
    for (step, Rename { from, to }) in sent.chain(received) {
        let is_taken =
            |at: usize| taken.iter().any(|other| overlap(&entries[*other].path, &entries[at].path));
        let is_waiting = steps[from].is_none() || steps[to].is_none();
        if is_waiting || is_taken(from) || is_taken(to) {
            continue;
        }
        steps[within(entries, from)].fill(None);
        steps[within(entries, to)].fill(None);
        steps[to] = Some(step);
        taken.extend([from, to]);
    }
}

/// Whether the store can move a folder as a whole.
fn is_movable(entries: &[Entry], from: &str, to: &str, folder: &Folder<'_>) -> bool {
    (folder.may_move)(from) && !(folder.is_stored)(to) && !is_below_stored_file(entries, to)
}

/// Holds back the delete of a file that may turn out to be renamed, since one of its size is still being hashed. If its folder
/// is gone too, the old and the new folder wait, so that they can be matched as a whole.
fn await_hashes(entries: &[Entry], steps: &mut [Option<Step>], unhashed: &[(&str, u64)]) {
    let sizes: BTreeSet<u64> = unhashed.iter().map(|(_, size)| *size).collect();
    let mut sizes_in_old_folders = BTreeSet::new();
    let mut folders = BTreeSet::new();
    for (at, entry) in entries.iter().enumerate() {
        let Some(Content::File { size, .. }) = entry.remote_content() else { continue };
        if steps[at] != Some(Step::DeleteRemote) || !sizes.contains(size) {
            continue;
        }
        steps[at] = None;
        if let Some(old) = above(entries, &entry.path).find(|at| steps[*at] == Some(Step::DeleteRemote)) {
            folders.insert(old);
            sizes_in_old_folders.insert(*size);
        }
    }
    for (path, _) in unhashed.iter().filter(|(_, size)| sizes_in_old_folders.contains(size)) {
        folders.extend(above(entries, path).find(|at| Side::Local.has_created(&entries[*at])));
    }
    for folder in folders {
        steps[within(entries, folder)].fill(None);
    }
}

/// Whether the store has a file with the name of a folder in `path`. That file has to go first, since no disk can hold both.
fn is_below_stored_file(entries: &[Entry], path: &str) -> bool {
    path.match_indices('/')
        .filter_map(|(end, _)| find(entries, &path[..end]))
        .any(|at| entries[at].remote.is_some())
}

fn having(steps: &[Option<Step>], step: Step) -> impl Iterator<Item = usize> {
    (0..steps.len()).filter(move |at| steps[*at] == Some(step))
}

/// A folder without files gives way to a file of its name. It need not be any user's: a client makes the folders above a
/// download, and may store their markers after the writer has replaced them by the file.
fn prefer_files_to_empty_folders(
    entries: &[Entry],
    steps: &mut [Option<Step>],
    folder: &Folder<'_>,
    moves: &Moves,
) {
    for (entry, step) in entries.iter().zip(steps).filter(|(_, step)| **step == Some(Step::MoveAside)) {
        let namesake = format!("{}/", entry.path);
        if (folder.is_stored)(&namesake)
            && !(folder.has_stored_files)(&namesake)
            && !moves.has_shared(&namesake)
        {
            *step = Some(Step::ClearName);
        }
    }
}

/// Removes the folders that the sync has made for downloads, if the store no longer has anything in them. One that the user has
/// saved a file in is kept by [`keep_needed_folders`].
fn remove_unneeded_folders(entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>) {
    for (entry, step) in entries.iter().zip(steps).filter(|(_, step)| **step == Some(Step::Upload)) {
        let is_implied = entry.local.as_ref().is_some_and(|local| local.is_implied);
        if is_implied && !(folder.is_stored)(&entry.path) && !Bug::StoresOwnFolders.is_planted() {
            *step = Some(Step::DeleteLocal);
        }
    }
}

/// A change in a folder wins over the folder's deletion, so that the folder keeps its mode.
fn keep_needed_folders(entries: &[Entry], steps: &mut [Option<Step>]) {
    for (at, folder) in entries.iter().enumerate().filter(|(_, entry)| entry.is_folder()) {
        let restore = match steps[at] {
            Some(Step::DeleteLocal) => Some(Step::Upload),
            Some(Step::DeleteRemote) => Some(Step::Download),
            _ => continue,
        };
        let mut inside = (at..entries.len()).take_while(|at| entries[*at].path.starts_with(&folder.path));
        if inside.any(|at| steps[at] == restore) {
            steps[at] = restore;
        }
    }
}

/// Pairs deleted and new files of equal content in the order of their paths, which a renamed folder keeps.
fn match_renames(entries: &[Entry], steps: &mut [Option<Step>], folder: &Folder<'_>) {
    let mut deleted = BTreeMap::<_, VecDeque<usize>>::new();
    for at in having(steps, Step::DeleteRemote).filter(|at| !entries[*at].is_folder()) {
        deleted.entry(entries[at].remote_content()).or_default().push_back(at);
    }
    for (at, entry) in entries.iter().enumerate() {
        if steps[at] == Some(Step::Upload)
            && entry.remote.is_none()
            && let Some(twins) = deleted.get_mut(&entry.local_content())
            && !is_below_stored_file(entries, &entry.path)
            && !(folder.is_stored)(&format!("{}/", entry.path))
            && let Some(from) = twins.pop_front()
        {
            (steps[at], steps[from]) = (Some(Step::Move { from }), None);
        }
    }
}

/// A file that has taken the name of a moved folder waits for the move. If that fails, the store would have both.
fn await_vacated_names(entries: &[Entry], steps: &mut [Option<Step>]) {
    for at in 0..steps.len() {
        let Some(Step::MoveFolder { from }) = steps[at] else { continue };
        for file in
            lineage(&entries[from].path).filter_map(|folder| find(entries, folder.trim_end_matches('/')))
        {
            steps[file].take_if(|step| *step == Step::Upload);
        }
    }
}

fn order(entries: &[Entry], steps: &[Option<Step>], folder: &Folder<'_>) -> Vec<Action> {
    let arriving: BTreeSet<_> =
        having(steps, Step::Download).filter_map(|at| entries[at].remote_content()).collect();
    // The feed may show the new name of a move a round before the end of the old one.
    let stays = |content: &Content| arriving.contains(content) || (folder.has_settled)(content);
    let needed = NeededNames::of(entries, steps);
    let early = early_deletes(entries, steps, folder.disk_room);
    let action = |(at, entry): (usize, &Entry)| {
        let step = steps[at]?;
        let removes = step == Step::DeleteRemote
            || step == Step::DeleteLocal && !entry.local_content().is_some_and(stays)
            || entry.empties(Some(step));
        let is_loss = removes && !entry.is_folder() && !entry.may_delete;
        let is_deletion = is_loss && (entry.is_held || !(folder.is_young)(&entry.path));
        let phase = match phase(step, entry.is_folder()) {
            Phase::Discard if needed.are_blocked_by(&entry.path) => Phase::Remove,
            Phase::DiscardMarkers if needed.are_blocked_by(&entry.path) => Phase::RemoveMarkers,
            Phase::Trash if early.contains(&at) => Phase::Remove,
            Phase::TrashFolders if early.contains(&at) => Phase::RemoveFolders,
            phase => phase,
        };
        Some(Action { entry: at, step, phase, is_loss, is_deletion })
    };
    let mut actions: Vec<_> = entries.iter().enumerate().filter_map(action).collect();
    actions.sort_by_key(|Action { entry, phase, .. }| {
        let is_innermost_first = matches!(phase, Phase::RemoveFolders | Phase::TrashFolders);
        (*phase, if is_innermost_first { entries.len() - entry } else { *entry })
    });
    actions
}

const fn phase(step: Step, is_folder: bool) -> Phase {
    match (step, is_folder) {
        (
            Step::CheckHistory
            | Step::SplitConflicts
            | Step::KeepBoth
            | Step::MoveAside
            | Step::ClearName
            | Step::Revive,
            _,
        )
        | (Step::MoveFolder { .. } | Step::RenameFolder { .. }, _) => Phase::Prepare,
        (Step::Move { .. }, _) => Phase::Remove,
        (Step::Download, true) => Phase::MakeFolders,
        (Step::Upload, true) => Phase::MakeMarkers,
        (Step::Upload | Step::Download | Step::SetMode, _) => Phase::Transfer,
        (Step::DeleteRemote, false) => Phase::Discard,
        (Step::DeleteRemote, true) => Phase::DiscardMarkers,
        (Step::DeleteLocal, false) => Phase::Trash,
        (Step::DeleteLocal, true) => Phase::TrashFolders,
    }
}

/// The new names in the store, as a disk that ignores case sees them: in lower case, and without a final slash.
struct NeededNames(BTreeSet<String>);

impl NeededNames {
    fn of(entries: &[Entry], steps: &[Option<Step>]) -> Self {
        if !steps.contains(&Some(Step::DeleteRemote)) {
            return Self(BTreeSet::new());
        }
        let is_new = |(entry, step): &(&Entry, &Option<Step>)| {
            matches!(step, Some(Step::Upload | Step::Move { .. })) && entry.remote.is_none()
        };
        Self(
            entries
                .iter()
                .zip(steps)
                .filter(is_new)
                .map(|(entry, _)| entry.path.trim_end_matches('/').to_lowercase())
                .collect(),
        )
    }

    /// Whether some disk could not hold a new name beside `path`.
    fn are_blocked_by(&self, path: &str) -> bool {
        let path = path.to_lowercase();
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        ends.into_iter().any(|end| self.0.contains(&path[..end]))
    }
}

/// Whether deleting or emptying `planned` of a folder's `files`, after `recent` others, looks like an accident.
pub const fn is_mass_deletion(planned: u64, recent: u64, files: u64) -> bool {
    let deleted = planned + recent;
    let before = files + recent;
    planned > 0 && (deleted > MANY || deleted >= SEVERAL && 2 * deleted >= before)
}
