//! Holds back the deletes of a sync until its writes have ended, because a deleted file may have been renamed.
//!
//! They go earlier only if a write lacks room, or if there are too many to remember.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashSet};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use kepler_local::item::{Item, Kind};
use kepler_terminal::report::ends_all;
use kepler_transfer::{REUSED_ABOVE, TRANSFERS};
use tokio::sync::OnceCell;

use crate::Change;
use crate::merge::{Action, Reason};

/// The most deletes in each of the three lists.
const MAX_HELD: usize = 200_000;

#[derive(Default)]
pub struct HeldDeletes {
    /// Whether a file goes although it may be the old name of one that has not arrived.
    force: bool,
    /// Those that an upload can move. They are searched, so they have their own list.
    large_files: RefCell<Vec<Item>>,
    other_files: RefCell<Vec<Item>>,
    /// Each comes after the folders in it.
    folders: RefCell<Vec<Item>>,
    /// The sizes of the files that could not be written.
    missing_sizes: RefCell<HashSet<u64>>,
    /// The paths that were to be deleted, and stay.
    kept: RefCell<BTreeSet<Vec<u8>>>,
    /// Set when the files are taken. None is held afterwards.
    is_closed: Cell<bool>,
    /// Whether the early release has found any file, once it has ended.
    released: OnceCell<bool>,
    outcomes: RefCell<Vec<Result<Option<Change>>>>,
}

impl HeldDeletes {
    pub fn new(force: bool) -> Self {
        Self { force, ..Self::default() }
    }

    /// Returns whether `action` is a delete that is now held back.
    pub fn hold(&self, action: &Action) -> bool {
        let Action::Delete(item) = action else { return false };
        let list = match item.kind {
            Kind::Folder => &self.folders,
            _ if self.is_closed.get() => return false,
            Kind::File { size, .. } if size > REUSED_ABOVE => &self.large_files,
            _ => &self.other_files,
        };
        let mut list = list.borrow_mut();
        let has_room = list.len() < MAX_HELD;
        if has_room {
            list.push(item.clone());
        }
        has_room
    }

    /// The held large files that have `size` bytes.
    pub fn of_size(&self, size: u64) -> Vec<Item> {
        let has_size = |item: &&Item| matches!(item.kind, Kind::File { size: held, .. } if held == size);
        self.large_files.borrow().iter().filter(has_size).cloned().collect()
    }

    /// Withdraws the delete of the large file at `path`. Returns `None` if it is no longer held.
    pub fn take(&self, path: &[u8]) -> Option<Item> {
        let mut items = self.large_files.borrow_mut();
        let at = items.iter().position(|item| item.path == path)?;
        Some(items.swap_remove(at))
    }

    /// Records the outcome of a delete that was taken.
    pub fn add_outcome(&self, change: Change) {
        self.outcomes.borrow_mut().push(Ok(Some(change)));
    }

    /// Notes that `action` has failed, so that the deletes which depend on it are left out.
    pub fn note_failure(&self, action: &Action) {
        match action {
            Action::Write { item: Item { kind: Kind::File { size: size @ 1.., .. }, .. }, .. } => {
                self.missing_sizes.borrow_mut().insert(*size);
            }
            Action::Delete(item) => self.keep(item),
            _ => {}
        }
    }

    fn keep(&self, item: &Item) {
        self.kept.borrow_mut().insert(item.path.clone());
    }

    /// What is to be done with the held files and links.
    pub fn take_files(&self) -> impl Iterator<Item = Action> {
        self.is_closed.set(true);
        self.large_files.take().into_iter().chain(self.other_files.take()).map(|item| match item.kind {
            Kind::File { size, .. } if !self.force && self.missing_sizes.borrow().contains(&size) => {
                self.keep(&item);
                Action::LeaveOut(item, Reason::MayBeRenamed)
            }
            _ => Action::Delete(item),
        })
    }

    /// The deletes of the held folders in which nothing stays. Call it when the files are deleted.
    pub fn take_folders(&self) -> impl Iterator<Item = Action> {
        let is_emptied = |folder: &Item| {
            let kept = self.kept.borrow();
            !kept.range(folder.path.clone()..).next().is_some_and(|path| path.starts_with(&folder.path))
        };
        self.folders.take().into_iter().filter(is_emptied).map(Action::Delete)
    }

    pub fn is_released(&self) -> bool {
        self.released.initialized()
    }

    /// Deletes the held files to make room, or waits for the call that does. Returns whether there were any.
    pub async fn release(&self, act: impl AsyncFn(Action) -> Result<Option<Change>>) -> bool {
        let release = async || {
            let mut has_any = false;
            let mut deletes =
                stream::iter(self.take_files()).map(|action| act(action)).buffer_unordered(TRANSFERS);
            while let Some(outcome) = deletes.next().await {
                has_any = true;
                let is_last = outcome.as_ref().is_err_and(ends_all);
                self.outcomes.borrow_mut().push(outcome);
                if is_last {
                    break;
                }
            }
            has_any
        };
        *self.released.get_or_init(release).await
    }

    /// What the deletes have done that were taken or released.
    pub fn take_outcomes(&self) -> Vec<Result<Option<Change>>> {
        self.outcomes.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, size: u64) -> Item {
        Item { kind: Kind::File { size, cid: None }, ..Item::implied(path) }
    }

    /// The deletes that remain after a file of 5 bytes could not be written, and `c/refused` not be deleted.
    fn deleted(force: bool) -> Vec<String> {
        let held = HeldDeletes::new(force);
        let files = [file("a/renamed", 5), file("b/gone", 6), file("b/empty", 0)];
        for item in files.into_iter().chain(["a/", "b/", "c/"].map(Item::implied)) {
            assert!(held.hold(&Action::Delete(item)));
        }
        for size in [5, 0] {
            held.note_failure(&Action::Write { item: file("new", size), over: None, differs: true });
        }
        held.note_failure(&Action::Delete(file("c/refused", 7)));
        let files: Vec<Action> = held.take_files().collect();
        let actions = files.into_iter().chain(held.take_folders());
        actions
            .filter(|action| matches!(action, Action::Delete(_)))
            .map(|action| action.item().name())
            .collect()
    }

    #[test]
    fn a_failed_write_keeps_the_files_of_its_size_and_a_kept_file_its_folder() {
        assert_eq!(deleted(false), ["b/gone", "b/empty", "b/"]);
        assert_eq!(deleted(true), ["a/renamed", "b/gone", "b/empty", "a/", "b/"]);
    }

    #[test]
    fn no_file_is_held_past_the_limit_or_after_the_release() {
        let held = HeldDeletes::default();
        let delete = Action::Delete(file("small", 1));
        assert_eq!((0..=MAX_HELD).filter(|_| held.hold(&delete)).count(), MAX_HELD);
        assert_eq!(held.take_files().count(), MAX_HELD);
        assert!(!held.hold(&delete) && held.hold(&Action::Delete(Item::implied("folder/"))));
    }
}
