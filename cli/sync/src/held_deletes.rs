//! Holds back the deletes of a sync until its writes have ended, because a deleted file may have been renamed.
//!
//! They go earlier only if a write lacks room, or if there are too many to remember.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use kepler_local::item::{Item, Kind};
use kepler_protocol::chunk::ChunkId;
use kepler_terminal::report::ends_all;
use kepler_transfer::TRANSFERS;
use tokio::sync::OnceCell;

use crate::Change;
use crate::merge::{Action, Reason};

/// The most files that are held, and the most folders.
const MAX_HELD: usize = 200_000;

/// Size, CID and path, so that an upload finds the old name of a renamed file.
type FileKey = (u64, Option<ChunkId>, Vec<u8>);

#[derive(Default)]
pub struct HeldDeletes {
    /// Whether a file goes although it may be the old name of one that has not arrived.
    force: bool,
    /// Files and links.
    files: RefCell<BTreeMap<FileKey, Item>>,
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
        let mut files = self.files.borrow_mut();
        let mut folders = self.folders.borrow_mut();
        if item.kind == Kind::Folder && folders.len() < MAX_HELD {
            folders.push(item.clone());
        } else if item.kind != Kind::Folder && files.len() < MAX_HELD && !self.is_closed.get() {
            files.insert(key_of(item), item.clone());
        } else {
            return false;
        }
        true
    }

    /// Up to `most` held files that have `size` bytes, and this CID if one is given.
    pub fn find(&self, size: u64, cid: Option<ChunkId>, most: usize) -> Vec<Item> {
        let files = self.files.borrow();
        let found = files.range((size, cid, Vec::new())..);
        let found = found.take_while(|(key, _)| key.0 == size && (cid.is_none() || key.1 == cid));
        found.take(most).map(|(_, item)| item.clone()).collect()
    }

    /// Withdraws the delete of a file. Returns `None` if it is no longer held.
    pub fn take(&self, file: &Item) -> Option<Item> {
        self.files.borrow_mut().remove(&key_of(file))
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
            Action::Delete(item) | Action::Fail(item, _) => self.keep(item),
            _ => {}
        }
    }

    fn keep(&self, item: &Item) {
        let mut kept = self.kept.borrow_mut();
        if kept.len() < MAX_HELD {
            kept.insert(item.path.clone());
        }
    }

    /// Whether a file stays that was to be deleted, and has the name of `item` or is in a folder of that name.
    pub fn keeps_name_of(&self, item: &Item) -> bool {
        let name = item.path.strip_suffix(b"/").unwrap_or(&item.path);
        self.kept.borrow().contains(name) || self.keeps_any_in(&[name, b"/"].concat())
    }

    fn keeps_any_in(&self, folder: &[u8]) -> bool {
        self.kept.borrow().range(folder.to_vec()..).next().is_some_and(|path| path.starts_with(folder))
    }

    /// What is to be done with the held files and links.
    pub fn take_files(&self) -> impl Iterator<Item = Action> {
        self.is_closed.set(true);
        let mut files: Vec<Item> = self.files.take().into_values().collect();
        files.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        files.into_iter().map(|item| match item.kind {
            Kind::File { size, .. } if !self.force && self.missing_sizes.borrow().contains(&size) => {
                self.keep(&item);
                Action::LeaveOut(item, Reason::MayBeRenamed)
            }
            _ => Action::Delete(item),
        })
    }

    /// The deletes of the held folders in which nothing stays. Call it when the files are deleted.
    pub fn take_folders(&self) -> impl Iterator<Item = Action> {
        self.folders.take().into_iter().filter(|folder| !self.keeps_any_in(&folder.path)).map(Action::Delete)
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

fn key_of(item: &Item) -> FileKey {
    match item.kind {
        Kind::File { size, cid } => (size, cid, item.path.clone()),
        _ => (0, None, item.path.clone()),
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
        assert_eq!(deleted(false), ["b/empty", "b/gone", "b/"]);
        assert_eq!(deleted(true), ["a/renamed", "b/empty", "b/gone", "a/", "b/"]);
    }

    #[test]
    fn no_file_is_held_past_the_limit_or_after_the_release() {
        let held = HeldDeletes::default();
        let delete = |number: usize| Action::Delete(file(&number.to_string(), 1));
        assert_eq!((0..=MAX_HELD).filter(|number| held.hold(&delete(*number))).count(), MAX_HELD);
        assert_eq!(held.take_files().count(), MAX_HELD);
        assert!(!held.hold(&delete(0)) && held.hold(&Action::Delete(Item::implied("folder/"))));
    }
}
