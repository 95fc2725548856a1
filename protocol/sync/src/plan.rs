//! Turns the entries that differ into ordered actions, or into a pause.
//!
//! A local rename becomes a move in the store. A remote rename becomes a delete and a later download, for which the
//! client takes the file back out of its trash. That order also frees the name on a disk that ignores case.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::entry::{Entry, Step};
use crate::trees::{Content, Trust};

/// The period over which deletions add up.
pub const DELETION_WINDOW: Duration = Duration::from_secs(600);

/// More deletions than this always pause.
const MANY: u64 = 1_000;

/// From this many on, deleting half of the folder pauses.
const SEVERAL: u64 = 20;

/// What the planner needs to know of the whole folder.
pub struct Folder<'a> {
    /// The files that have a base.
    pub files: u64,
    /// The files that were deleted within [`DELETION_WINDOW`], and have not come back.
    pub recent_deletions: u64,
    /// Whether a settled file has this content.
    pub has_settled: &'a dyn Fn(&Content) -> bool,
}

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Plan {
    /// These, in the order of their phases.
    Act(Vec<Action>),
    /// Nothing, until the user has answered for the entries with these indexes.
    Pause(Pause, Vec<usize>),
}

/// Why the user has to decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Pause {
    /// The store lacks versions that it had, and history does not show that they ended.
    Unexplained,
    /// Too many files would be deleted.
    MassDeletion {
        /// On the disk.
        local: u64,
        /// In the store.
        remote: u64,
    },
}

/// A step for one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action {
    /// The entry's index.
    pub entry: usize,
    /// What to do.
    pub step: Step,
    /// When.
    pub phase: Phase,
    /// Whether it counts towards [`Folder::recent_deletions`].
    pub is_deletion: bool,
}

/// A phase ends before the next begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Conflicts, history, and new folders in the store.
    Prepare,
    /// Moves and deletes of files.
    Remove,
    /// Deletes of folders in the store.
    RemoveMarkers,
    /// Deletes of local folders, the innermost first.
    RemoveFolders,
    /// New local folders, the outermost first.
    MakeFolders,
    /// Uploads and downloads.
    Transfer,
}

impl Phase {
    /// Whether its actions must run one after another.
    pub const fn is_sequential(self) -> bool {
        matches!(self, Self::RemoveFolders | Self::MakeFolders)
    }
}

/// Plans reconciled entries, which are sorted by path.
pub fn plan(entries: &[Entry], folder: &Folder<'_>) -> Plan {
    debug_assert!(entries.is_sorted_by_key(|entry| &entry.path));
    let mut steps: Vec<_> = entries.iter().map(Entry::step).collect();
    // Nothing is changed while the store may be an old copy, or another cluster.
    let (doubted, unchecked): (Vec<_>, Vec<_>) =
        having(&steps, Step::CheckHistory).partition(|at| entries[*at].trust() == Trust::Doubted);
    if !unchecked.is_empty() {
        let check =
            |entry| Action { entry, step: Step::CheckHistory, phase: Phase::Prepare, is_deletion: false };
        return Plan::Act(unchecked.into_iter().map(check).collect());
    }
    if doubted.iter().any(|at| !entries[*at].is_folder()) {
        return Plan::Pause(Pause::Unexplained, doubted);
    }
    // Only an empty folder is ever removed, which is not worth a pause.
    doubted.into_iter().for_each(|at| steps[at] = Some(Step::DeleteLocal));
    keep_needed_folders(entries, &mut steps);
    match_renames(entries, &mut steps);
    let actions = order(entries, &steps, folder);
    let count =
        |step| actions.iter().filter(|action| action.is_deletion && action.step == step).count() as u64;
    let (local, remote) = (count(Step::DeleteLocal), count(Step::DeleteRemote));
    let approved = entries.iter().filter(|entry| entry.may_delete && !entry.is_folder()).count() as u64;
    if is_mass_deletion(local + remote, folder.recent_deletions, folder.files.saturating_sub(approved)) {
        let is_held = |action: &&Action| {
            action.is_deletion || matches!(action.phase, Phase::RemoveMarkers | Phase::RemoveFolders)
        };
        let held = actions.iter().filter(is_held).map(|action| action.entry).collect();
        return Plan::Pause(Pause::MassDeletion { local, remote }, held);
    }
    Plan::Act(actions)
}

fn having(steps: &[Option<Step>], step: Step) -> impl Iterator<Item = usize> {
    (0..steps.len()).filter(move |at| steps[*at] == Some(step))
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
fn match_renames(entries: &[Entry], steps: &mut [Option<Step>]) {
    let mut deleted = BTreeMap::<_, VecDeque<usize>>::new();
    for at in having(steps, Step::DeleteRemote).filter(|at| !entries[*at].is_folder()) {
        deleted.entry(entries[at].remote_content()).or_default().push_back(at);
    }
    for (at, entry) in entries.iter().enumerate() {
        if steps[at] == Some(Step::Upload)
            && entry.remote.is_none()
            && let Some(from) = deleted.get_mut(&entry.local_content()).and_then(VecDeque::pop_front)
        {
            (steps[at], steps[from]) = (Some(Step::Move { from }), None);
        }
    }
}

fn order(entries: &[Entry], steps: &[Option<Step>], folder: &Folder<'_>) -> Vec<Action> {
    let arriving: BTreeSet<_> =
        having(steps, Step::Download).filter_map(|at| entries[at].remote_content()).collect();
    // The feed may show the new name of a move a round before the end of the old one.
    let stays = |content: &Content| arriving.contains(content) || (folder.has_settled)(content);
    let action = |(at, entry): (usize, &Entry)| {
        let step = steps[at]?;
        let removes = step == Step::DeleteRemote
            || step == Step::DeleteLocal && !entry.local_content().is_some_and(stays);
        let is_deletion = removes && !entry.is_folder() && !entry.may_delete;
        Some(Action { entry: at, step, phase: phase(step, entry.is_folder()), is_deletion })
    };
    let mut actions: Vec<_> = entries.iter().enumerate().filter_map(action).collect();
    actions.sort_by_key(|Action { entry, phase, .. }| {
        (*phase, if *phase == Phase::RemoveFolders { entries.len() - entry } else { *entry })
    });
    actions
}

const fn phase(step: Step, is_folder: bool) -> Phase {
    match (step, is_folder) {
        (Step::CheckHistory | Step::SplitConflicts | Step::KeepBoth, _) | (Step::Upload, true) => {
            Phase::Prepare
        }
        (Step::DeleteRemote, true) => Phase::RemoveMarkers,
        (Step::DeleteLocal, true) => Phase::RemoveFolders,
        (Step::Move { .. } | Step::DeleteRemote | Step::DeleteLocal, _) => Phase::Remove,
        (Step::Download, true) => Phase::MakeFolders,
        (Step::Upload | Step::Download | Step::SetMode, _) => Phase::Transfer,
    }
}

const fn is_mass_deletion(planned: u64, recent: u64, files: u64) -> bool {
    let (deleted, before) = (planned + recent, files + recent);
    planned > 0 && (deleted > MANY || deleted >= SEVERAL && 2 * deleted >= before)
}
