//! The inode table, indexed by number and by path. An inode stays while the kernel references it or it has unpublished
//! changes.
//!
//! A file that another client has rewritten gets a new inode, as if it had been saved by renaming. An inode's bytes thus
//! change only through this kernel, so other clients cannot make its page cache stale.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::SystemTime;

use fuser::{Errno, FileType};
use kepler_local::paths::{is_within, split};

use super::folder_times::{FolderTimes, TICK};
use super::inode::{Inode, Stat};
use super::numbers::InodeNumbers;
use super::store::{Entry, StoreItem, has_same_bytes, is_same};

/// The inode number of the mount's root.
pub const ROOT: u64 = 1;

/// The inode number of [`STATUS_NAME`].
pub const STATUS: u64 = 2;

/// An unlisted file in the mount's root, which `kepler mount --status` reads.
pub const STATUS_NAME: &str = ".kepler-mount";

pub struct Tree {
    inodes: HashMap<u64, Inode>,
    numbers: BTreeMap<String, u64>,
    /// The inodes that have a spool.
    dirty: BTreeSet<u64>,
    /// Those of them that were not deleted, by path.
    waiting: BTreeSet<(String, u64)>,
    /// Those that may be copies, with the paths of their origins. Reading that from a spool would wait for its upload.
    copies: HashMap<u64, String>,
    /// Those that were not deleted and whose last attempt to publish has failed, with its error.
    problems: HashMap<u64, String>,
    allocator: InodeNumbers,
    changes: u64,
    times: FolderTimes,
}

impl Tree {
    /// A tree with only the root and the status file.
    pub fn new() -> Self {
        let mut tree = Self {
            inodes: HashMap::new(),
            numbers: BTreeMap::new(),
            dirty: BTreeSet::new(),
            waiting: BTreeSet::new(),
            copies: HashMap::new(),
            problems: HashMap::new(),
            allocator: InodeNumbers::after(STATUS),
            changes: 0,
            times: FolderTimes::new(SystemTime::UNIX_EPOCH),
        };
        for (number, path, kind, mode) in
            [(ROOT, "", FileType::Directory, 0o755), (STATUS, STATUS_NAME, FileType::RegularFile, 0o400)]
        {
            tree.inodes.insert(number, Inode::new(path, None, Stat::new(kind, mode)));
            tree.numbers.insert(path.to_owned(), number);
        }
        tree
    }

    pub fn get(&mut self, number: u64) -> Result<&mut Inode, Errno> {
        self.inodes.get_mut(&number).ok_or(Errno::ESTALE)
    }

    pub fn number(&self, path: &str) -> Option<u64> {
        self.numbers.get(path).copied()
    }

    /// The last known state of a path in the store.
    pub fn found(&self, path: &str) -> Option<StoreItem> {
        self.inodes.get(self.numbers.get(path)?)?.found()
    }

    /// The last known version at a path; `None` also for a folder without a marker.
    pub fn base(&self, path: &str) -> Option<Entry> {
        self.inodes.get(self.numbers.get(path)?)?.base.clone()
    }

    /// Whether the tree knows nothing that contradicts an item of the name cache, which may be older.
    pub fn agrees_with(&self, path: &str, cached: Option<&StoreItem>) -> bool {
        let Some(number) = self.number(path) else { return true };
        !self.is_dirty(number)
            && match (self.found(path), cached) {
                (Some(StoreItem::Folder(None)), Some(StoreItem::Folder(_))) => true,
                (Some(StoreItem::File(known)), Some(StoreItem::File(cached)))
                | (Some(StoreItem::Folder(Some(known))), Some(StoreItem::Folder(Some(cached)))) => {
                    known.etag == cached.etag
                }
                _ => false,
            }
    }

    /// Incremented whenever a path leaves the tree. While it is unchanged, the tree reflects every local change, so an older
    /// listing cannot resurrect a previous state.
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// Adds an inode, displacing any other at its path.
    pub fn insert(&mut self, path: &str, base: Option<Entry>, stat: Stat) -> u64 {
        self.displace(path);
        let number = self.allocator.allocate(path, |number| self.inodes.contains_key(&number));
        self.inodes.insert(number, Inode::new(path, base, stat));
        self.numbers.insert(path.to_owned(), number);
        number
    }

    /// Updates and returns the inode at a path if it matches `found`, the store's current state. Otherwise displaces it.
    pub fn confirm(&mut self, path: &str, found: Option<&StoreItem>) -> Option<u64> {
        let number = self.number(path)?;
        let inode = self.inodes.get_mut(&number)?;
        match (inode.found(), found) {
            (Some(StoreItem::File(known)), Some(StoreItem::File(now))) if has_same_bytes(&known, now) => {
                // A version under another name is the same file, which was moved here.
                let is_rewritten = known.name == now.name && known.etag != now.etag;
                if is_rewritten || !is_same(&known, now) {
                    inode.stat = Stat::of(&StoreItem::File(now.clone()));
                }
                inode.base = Some(now.clone());
            }
            (Some(StoreItem::Folder(known)), Some(found @ StoreItem::Folder(now))) => {
                // Keep `stat` unless the marker changed, because the marker lacks the time of local changes in the folder.
                if known.as_ref().map(|known| &known.attributes) != now.as_ref().map(|now| &now.attributes) {
                    inode.stat = Stat::of(found);
                    self.times.apply(path, now.as_ref(), &mut inode.stat);
                }
                inode.base.clone_from(now);
            }
            _ => {
                self.displace(path);
                return None;
            }
        }
        Some(number)
    }

    /// Returns the inode for the store's current item at a path, creating it if necessary.
    pub fn learn(&mut self, path: &str, found: &StoreItem) -> u64 {
        self.confirm(path, Some(found)).unwrap_or_else(|| {
            let mut stat = Stat::of(found);
            let base = match found {
                StoreItem::File(entry) => Some(entry.clone()),
                StoreItem::Folder(marker) => {
                    self.times.apply(path, marker.as_ref(), &mut stat);
                    marker.clone()
                }
            };
            self.insert(path, base, stat)
        })
    }

    /// The times of folders, for the next mount.
    pub const fn folder_times(&self) -> &FolderTimes {
        &self.times
    }

    /// Restores the previous mount's folder times. Call it before any folder is looked up.
    pub fn set_folder_times(&mut self, times: FolderTimes) {
        self.times = times;
        if let Some(top) = self.inodes.get_mut(&ROOT) {
            self.times.apply("", None, &mut top.stat);
        }
    }

    /// Updates a folder's times after this mount added or removed an entry.
    pub fn touch_folder(&mut self, number: u64) -> Result<(), Errno> {
        let folder = self.inodes.get_mut(&number).ok_or(Errno::ESTALE)?;
        let now = SystemTime::now();
        let at = folder.path.as_ref().map_or(now, |path| self.times.note(path, now));
        folder.stat.mtime = at;
        folder.stat.ctime = at;
        Ok(())
    }

    /// Like [`Self::touch_folder`], for the parent of `path`, which may have no inode.
    pub fn touch_folder_of(&mut self, path: &str) {
        let (folder, _) = split(path);
        let is_touched = self.number(folder).is_some_and(|number| self.touch_folder(number).is_ok());
        if !is_touched {
            self.times.note(folder, SystemTime::now());
        }
    }

    /// This mount wrote the folder's marker, which now carries the folder's time.
    pub fn note_marker_written(&mut self, path: &str) {
        self.times.forget(path);
    }

    /// Another client has changed a name in a folder, or below it.
    pub fn note_foreign_change(&mut self, path: &str, at: SystemTime) {
        let folder = self.numbers.get(path).and_then(|number| self.inodes.get_mut(number));
        let Some(folder) = folder.filter(|inode| inode.stat.kind == FileType::Directory) else {
            self.times.note(path, at);
            return;
        };
        if folder.base.as_ref().is_none_or(|marker| at > marker.created_at.into()) {
            self.times.note(path, at.max(folder.stat.ctime + TICK));
            self.times.apply(path, folder.base.as_ref(), &mut folder.stat);
        }
    }

    /// Other clients may have changed any folder.
    pub fn note_missed_changes(&mut self, at: SystemTime) {
        self.times.note_missed(at);
        for folder in self.inodes.values_mut().filter(|inode| inode.stat.kind == FileType::Directory) {
            folder.stat.mtime = at;
            folder.stat.ctime = at;
        }
    }

    /// Hides the inode at a path from lookups, as when another client has replaced it. Open handles keep working, and the
    /// inode keeps its path to name a conflict copy.
    pub fn displace(&mut self, path: &str) -> Option<&mut Inode> {
        let inode = self.inodes.get_mut(&self.numbers.remove(path)?)?;
        self.changes += 1;
        Some(inode)
    }

    /// Records a local delete. Open handles keep the inode, which no longer has a path.
    pub fn remove(&mut self, path: &str) {
        self.times.forget(path);
        if let Some(number) = self.number(path) {
            self.waiting.remove(&(path.to_owned(), number));
            self.problems.remove(&number);
        }
        if let Some(inode) = self.displace(path) {
            inode.path = None;
        }
    }

    /// Moves one inode, without its descendants.
    pub fn relocate(&mut self, number: u64, to: &str) {
        self.displace(to);
        let Some(inode) = self.inodes.get_mut(&number) else { return };
        let from = inode.path.replace(to.to_owned());
        if from.clone().is_some_and(|from| self.waiting.remove(&(from, number))) {
            self.waiting.insert((to.to_owned(), number));
        }
        self.unlist(number, from);
        self.numbers.insert(to.to_owned(), number);
    }

    /// Moves an inode with its descendants.
    pub fn rename(&mut self, from: &str, to: &str) {
        self.remove(to);
        let below = self.numbers.range(format!("{from}/")..).take_while(|(path, _)| is_within(path, from));
        let moved = self.numbers.get_key_value(from).into_iter().chain(below);
        let moved: Vec<_> =
            moved.map(|(path, number)| (*number, format!("{to}{}", &path[from.len()..]))).collect();
        moved.into_iter().for_each(|(number, path)| self.relocate(number, &path));
    }

    /// Subtracts `times` from the lookup count. At zero the inode is dropped, unless it still has to be published.
    pub fn forget(&mut self, number: u64, times: u64) {
        let Some(inode) = self.inodes.get_mut(&number).filter(|_| number > STATUS) else { return };
        inode.lookups = inode.lookups.saturating_sub(times);
        if inode.lookups == 0 && (inode.path.is_none() || !self.dirty.contains(&number)) {
            self.dirty.remove(&number);
            self.copies.remove(&number);
            let path = self.inodes.remove(&number).and_then(|inode| inode.path);
            if let Some(path) = path.as_ref().filter(|path| self.number(path) == Some(number)) {
                self.allocator.remember(path, number);
            }
            self.unlist(number, path);
        }
    }

    /// Removes `path` from the index if it refers to this inode.
    pub fn unlist(&mut self, number: u64, path: Option<String>) {
        if let Some(path) = path.filter(|path| self.number(path) == Some(number)) {
            self.numbers.remove(&path);
            self.changes += 1;
        }
    }

    /// Whether an inode has a spool.
    pub fn is_dirty(&self, number: u64) -> bool {
        self.dirty.contains(&number)
    }

    pub fn mark_dirty(&mut self, number: u64) {
        if self.dirty.insert(number) {
            self.waiting.extend(self.path_of(number).map(|path| (path, number)));
        }
    }

    /// Also drops the inode if the kernel no longer references it.
    pub fn mark_clean(&mut self, number: u64) {
        self.dirty.remove(&number);
        self.copies.remove(&number);
        self.problems.remove(&number);
        if let Some(path) = self.path_of(number) {
            self.waiting.remove(&(path, number));
        }
        self.forget(number, 0);
    }

    fn path_of(&self, number: u64) -> Option<String> {
        self.inodes.get(&number)?.path.clone()
    }

    /// Records why a dirty inode could not be published.
    pub fn set_problem(&mut self, number: u64, problem: String) {
        self.problems.insert(number, problem);
    }

    pub fn problem(&self, number: u64) -> Option<&String> {
        self.problems.get(&number)
    }

    pub fn has_failed(&self, number: u64) -> bool {
        self.problems.contains_key(&number)
    }

    /// The number of inodes that could not be published.
    pub fn failures(&self) -> usize {
        self.problems.len()
    }

    /// The dirty inodes that were not deleted and whose paths begin with `prefix`, with their numbers and paths.
    pub fn waiting<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (u64, &'a str, &'a Inode)> {
        let paths = self
            .waiting
            .range((prefix.to_owned(), 0)..)
            .take_while(move |(path, _)| path.starts_with(prefix));
        paths.filter_map(|(path, number)| Some((*number, path.as_str(), self.inodes.get(number)?)))
    }

    /// The waiting inodes whose upload has failed, or a write to which has, with their paths.
    pub fn stuck(&self) -> impl Iterator<Item = (u64, &str)> {
        let stuck = self
            .waiting("")
            .filter(|(number, _, inode)| self.has_failed(*number) || inode.failed_write().is_some());
        stuck.map(|(number, path, _)| (number, path))
    }

    /// Records that a dirty inode is a copy of the file at `origin`.
    pub fn note_copy(&mut self, number: u64, origin: String) {
        self.copies.insert(number, origin);
    }

    /// The unpublished copies of the file at a path, or of files in it. A deleted copy counts while it is open for writing.
    pub fn copies_of(&self, path: &str) -> Vec<u64> {
        let is_needed =
            |number: &u64| self.inodes.get(number).is_some_and(|it| it.path.is_some() || it.writers > 0);
        let copies = self.copies.iter().filter(|(_, origin)| is_within(origin, path));
        copies.map(|(number, _)| *number).filter(is_needed).collect()
    }

    /// The unpublished inodes at or below a path.
    pub fn waiting_within(&self, path: &str) -> Vec<u64> {
        self.waiting(path).filter(|(_, own, _)| is_within(own, path)).map(|(number, ..)| number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_up(tree: &mut Tree, path: &str) -> u64 {
        let number = tree.learn(path, &StoreItem::Folder(None));
        tree.get(number).expect("it was just learnt").lookups += 1;
        number
    }

    #[test]
    fn an_evicted_inode_gets_its_number_back() {
        let tree = &mut Tree::new();
        let plain = look_up(tree, "plain");
        tree.forget(plain, 1);
        // A file that is saved by renaming does not have the number of its path.
        let saved = ["1", "2", "3", "4"].map(|path| {
            let number = look_up(tree, "new");
            tree.rename("new", path);
            tree.forget(number, 1);
            number
        });
        assert_eq!(BTreeSet::from(saved).len(), saved.len());
        assert_eq!(look_up(tree, "plain"), plain);
        assert_eq!(["1", "2", "3", "4"].map(|path| look_up(tree, path)), saved);
    }

    #[test]
    fn numbers_last_as_long_as_they_are_known_and_follow_what_is_moved() {
        let tree = &mut Tree::new();
        let [a, b, other] = ["a", "a/b", "a.b"].map(|path| look_up(tree, path));
        assert_eq!(look_up(tree, "a/b"), b);
        tree.rename("a", "c/d");
        let path = |tree: &mut Tree, number| tree.get(number).ok().and_then(|inode| inode.path.clone());
        assert_eq!([a, b, other].map(|n| path(tree, n)), ["c/d", "c/d/b", "a.b"].map(|p| Some(p.to_owned())));
        assert!(![a, b, other].contains(&look_up(tree, "a")));
        tree.rename("a.b", "c/d/b");
        assert_eq!(path(tree, b), None, "it was replaced");
        tree.forget(b, 1);
        assert!(tree.get(b).is_ok());
        tree.forget(b, 1);
        assert!(tree.get(b).is_err());
        // Another client replaces an open file.
        let old = look_up(tree, "f");
        assert_eq!(tree.confirm("f", None), None);
        let new = look_up(tree, "f");
        tree.relocate(old, "f (conflict)");
        assert_eq!([old, new].map(|n| path(tree, n)), ["f (conflict)", "f"].map(|p| Some(p.to_owned())));
        tree.mark_dirty(old);
        tree.forget(old, 1);
        assert!(tree.get(old).is_ok(), "it waits to be published");
        tree.mark_clean(old);
        assert!(tree.get(old).is_err());
        assert_eq!(look_up(tree, "f"), new);
        tree.forget(ROOT, 9);
        assert!(tree.get(ROOT).is_ok());
    }

    #[test]
    fn a_new_name_moves_the_time_of_its_folder_with_or_without_an_inode() {
        let tree = &mut Tree::new();
        look_up(tree, "known");
        tree.touch_folder_of("known/file");
        tree.touch_folder_of("unknown/file");
        for (path, has_moved) in [("known", true), ("unknown", true), ("other", false)] {
            let number = look_up(tree, path);
            let mtime = tree.get(number).expect("it was just learnt").stat.mtime;
            assert_eq!(mtime > SystemTime::UNIX_EPOCH, has_moved, "{path}");
        }
    }
}
