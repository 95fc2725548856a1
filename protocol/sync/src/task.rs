//! A step that has been started, and its bookkeeping in the client's state.

use crate::entry::{Entry, Heritage, Outcome, Step};
use crate::folders::within;
use crate::plan::{Action, Phase};

/// The entries that a client stores.
pub trait Entries {
    /// Why the storage failed.
    type Error;

    /// Changes the entry of a path. A path that has none gets [`Entry::new`].
    ///
    /// # Errors
    /// The storage fails.
    fn update(&mut self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<(), Self::Error>;
}

/// An action with the entries as they were planned.
#[derive(Clone, Debug)]
pub struct Task {
    /// What to do.
    pub step: Step,
    /// The path to do it to. For a move, this is the new name.
    pub entry: Entry,
    /// The old name of a move.
    pub from: Option<Entry>,
    /// When it runs.
    pub phase: Phase,
    /// As [`Action::is_deletion`].
    pub is_deletion: bool,
    /// For a folder's move: the new paths, and what each takes over from its old one.
    heirs: Vec<(String, Heritage)>,
}

impl Task {
    pub(crate) fn new(entries: &[Entry], action: Action) -> Self {
        let entry = entries[action.entry].clone();
        let mut heirs = Vec::new();
        if let Step::MoveFolder { from } | Step::RenameFolder { from } = action.step {
            let new = &entries[within(entries, action.entry)];
            for old in &entries[within(entries, from)] {
                let path = format!("{}{}", entry.path, &old.path[entries[from].path.len()..]);
                let arrived = match action.step {
                    Step::MoveFolder { .. } => old,
                    _ => new.binary_search_by(|it| it.path.cmp(&path)).map_or(old, |at| &new[at]),
                };
                heirs.extend(old.heritage(arrived.remote_content()).map(|heritage| (path, heritage)));
            }
        }
        let from = action.step.source().map(|from| entries[from].clone());
        Self { step: action.step, entry, from, phase: action.phase, is_deletion: action.is_deletion, heirs }
    }

    /// The paths that it changes. A folder's move also changes everything inside them.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.planned().map(|entry| entry.path.as_str())
    }

    /// Notes the step. This must be durable before the step is taken.
    ///
    /// # Errors
    /// The storage fails.
    pub fn begin<E: Entries>(&self, entries: &mut E) -> Result<(), E::Error> {
        entries.update(&self.entry.path, |entry| entry.begin(self.step))?;
        if let Some(from) = self.moved_file() {
            entries.update(&from.path, |entry| entry.begin(Step::DeleteRemote))?;
        }
        self.heirs
            .iter()
            .try_for_each(|(path, heritage)| entries.update(path, |entry| entry.inherit(heritage.clone())))
    }

    /// Records the step's result. What it changed on the disk must be durable before this is.
    ///
    /// # Errors
    /// The storage fails.
    pub fn finish<E: Entries>(&self, entries: &mut E, outcome: Outcome) -> Result<(), E::Error> {
        entries.update(&self.entry.path, |entry| entry.conclude(&self.entry, outcome))?;
        self.moved_file()
            .map_or(Ok(()), |from| entries.update(&from.path, |entry| entry.finish(Outcome::Gone)))
    }

    /// Undoes [`Task::begin`] for a step that certainly had no effect.
    ///
    /// # Errors
    /// The storage fails.
    pub fn withdraw<E: Entries>(&self, entries: &mut E) -> Result<(), E::Error> {
        self.planned()
            .try_for_each(|planned| entries.update(&planned.path, |entry| entry.withdraw(planned)))?;
        self.heirs.iter().try_for_each(|(path, _)| entries.update(path, Entry::disinherit))
    }

    fn planned(&self) -> impl Iterator<Item = &Entry> {
        [&self.entry].into_iter().chain(&self.from)
    }

    fn moved_file(&self) -> Option<&Entry> {
        self.from.as_ref().filter(|from| !from.is_folder())
    }
}
