//! A step that has been started, and its bookkeeping in the client's state.

use kepler_types::time::UnixMillis;

use crate::action::{Action, Phase};
use crate::entry::{Entry, MovedBase, Outcome, Step};
use crate::folders::{find, within};
use crate::plan::DELETION_WINDOW;
use crate::planted::Bug;

/// The entries that a client stores.
pub trait Entries {
    type Error;

    /// Changes the entry of a path. A path that has none gets [`Entry::new`].
    fn update(&mut self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<(), Self::Error>;
}

/// An action with the entries as they were planned.
#[derive(Clone, Debug)]
pub struct Task {
    pub step: Step,
    /// The path to do it to. For a move, this is the new name.
    pub entry: Entry,
    /// The old name of a move. For a download, it is a local file with the same content that is due to be deleted.
    pub from: Option<Entry>,
    pub phase: Phase,
    /// As [`Action::is_loss`].
    pub is_loss: bool,
    /// As [`Action::is_deletion`].
    pub is_deletion: bool,
    /// For a folder's move: the new paths, and what each takes over from its old one.
    heirs: Vec<(String, MovedBase)>,
    /// The entries whose names a move ends. The user may undo the move at once, and they must not then look deleted.
    vacated: Vec<Entry>,
}

impl Task {
    pub(crate) fn new(entries: &[Entry], action: Action) -> Self {
        let entry = entries[action.entry].clone();
        let from = action.step.source().map(|from| entries[from].clone());
        let mut heirs = Vec::new();
        let mut vacated = Vec::from_iter(from.clone());
        if let Step::MoveFolder { from } | Step::RenameFolder { from } = action.step {
            vacated = entries[within(entries, from)].to_vec();
            if matches!(action.step, Step::RenameFolder { .. }) && !Bug::LeavesSavesBehind.is_planted() {
                // These keep their bases, so that the next plan moves them.
                vacated.retain(|old| !old.is_late_save());
            }
            for old in &vacated {
                let path = format!("{}{}", entry.path, &old.path[entries[from].path.len()..]);
                let moved = find(entries, &path).and_then(|at| entries[at].remote.as_ref());
                heirs.extend(old.moved_base(action.step, &entry.path, moved).map(|carried| (path, carried)));
            }
        }
        let Action { step, phase, is_loss, is_deletion, .. } = action;
        Self { step, entry, from, phase, is_loss, is_deletion, heirs, vacated }
    }

    /// The same download, which may take the local file `old`.
    pub(crate) fn taking(self, old: &Entry) -> Self {
        Self { from: Some(old.clone()), vacated: vec![old.clone()], ..self }
    }

    /// The paths that it changes. A folder's move also changes everything inside them.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        [&self.entry].into_iter().chain(&self.from).map(|entry| entry.path.as_str())
    }

    /// After a failure, the folder whose files are to be moved one by one instead. That is never done because a request was
    /// refused or got no answer: the folder would lose its members and its policies.
    pub fn folder_to_split(&self, has_request_failed: bool) -> Option<&str> {
        let is_split = match self.step {
            Step::MoveFolder { .. } => !has_request_failed || Bug::SplitsFailedMove.is_planted(),
            Step::RenameFolder { .. } => true,
            _ => false,
        };
        if is_split { self.from.as_ref().map(|from| from.path.as_str()) } else { None }
    }

    /// Whether it transfers a file that may be a temporary one. An old file is not, although it is new on this disk.
    pub fn brings_young_file(&self, now: UnixMillis) -> bool {
        if self.entry.base_version().is_some() || self.entry.is_kept() {
            return false;
        }
        if self.step != Step::Download {
            return self.step == Step::Upload;
        }
        let dated = self.entry.remote.as_ref().filter(|remote| !remote.is_undated);
        let mtime = dated.and_then(|remote| remote.mtime.as_deref());
        let Some(Ok(modified)) = mtime.map(str::parse::<UnixMillis>) else { return false };
        u128::from(now.0.abs_diff(modified.0)) <= DELETION_WINDOW.as_millis()
    }

    /// For the move of a folder in the store, its id and those of the folders in it.
    pub(crate) fn moved_folder_ids(&self) -> Vec<String> {
        if !matches!(self.step, Step::MoveFolder { .. }) {
            return Vec::new();
        }
        self.vacated.iter().filter_map(Entry::synchronized_folder_id).map(str::to_owned).collect()
    }

    /// Notes the step. This must be durable before the step is taken.
    pub fn begin<E: Entries>(&self, entries: &mut E) -> Result<(), E::Error> {
        entries.update(&self.entry.path, |entry| entry.begin(self.step))?;
        let ending = match self.step {
            Step::RenameFolder { .. } | Step::Download => Step::DeleteLocal,
            _ => Step::DeleteRemote,
        };
        for old in &self.vacated {
            entries.update(&old.path, |entry| entry.begin(ending))?;
        }
        self.heirs
            .iter()
            .try_for_each(|(path, carried)| entries.update(path, |entry| entry.inherit(carried.clone())))
    }

    /// Records the step's result. What it changed on the disk must be durable before this is.
    pub fn finish<E: Entries>(&self, entries: &mut E, outcome: Outcome) -> Result<(), E::Error> {
        let keeps_old_name = self.step == Step::Download && !matches!(outcome, Outcome::Renamed(_));
        entries.update(&self.entry.path, |entry| entry.conclude(&self.entry, outcome))?;
        if keeps_old_name {
            return Ok(());
        }
        self.heirs.iter().try_for_each(|(path, _)| entries.update(path, Entry::confirm_moved_base))?;
        self.vacated.iter().try_for_each(|old| entries.update(&old.path, |entry| entry.finish(Outcome::Gone)))
    }

    /// Undoes [`Task::begin`] for a step that certainly had no effect.
    pub fn withdraw<E: Entries>(&self, entries: &mut E) -> Result<(), E::Error> {
        // A download may have failed after it took the old file.
        let vacated = if self.step == Step::Download { &[] } else { self.vacated.as_slice() };
        for planned in [&self.entry].into_iter().chain(vacated) {
            entries.update(&planned.path, |entry| entry.withdraw(planned))?;
        }
        self.heirs.iter().try_for_each(|(path, _)| entries.update(path, Entry::disinherit))
    }
}
