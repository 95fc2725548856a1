//! The inodes of a mount, by number and by path, for as long as the kernel remembers them or something of them waits.
//!
//! A file that another machine has written is another inode, as on a disk where it was saved by renaming. So the bytes of an
//! inode change only through this kernel, whose page cache is therefore never wrong.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::SystemTime;

use fuser::{Errno, FileType};
use kepler_local::paths::{is_within, split};

use super::folder_times::{FolderTimes, TICK};
use super::inode::{Inode, Stat};
use super::numbers::Numbers;
use super::store::{Entry, StoreItem, has_same_bytes};

/// The number of the top.
pub const TOP: u64 = 1;

/// That of the file which says what waits: see [`STATUS_NAME`].
pub const STATUS: u64 = 2;

/// At the top, shown in no listing: `kepler mount --status` reads it.
pub const STATUS_NAME: &str = ".kepler-mount";

/// All inodes.
pub struct Tree {
    inodes: HashMap<u64, Inode>,
    numbers: BTreeMap<String, u64>,
    /// Those that have a spool.
    dirty: BTreeSet<u64>,
    unused: Numbers,
    changes: u64,
    times: FolderTimes,
}

impl Tree {
    /// Only the top.
    pub fn new() -> Self {
        let (inodes, numbers, dirty) = Default::default();
        let times = FolderTimes::new(SystemTime::UNIX_EPOCH);
        let mut tree = Self { inodes, numbers, dirty, unused: Numbers::after(STATUS), changes: 0, times };
        for (number, path, kind, mode) in
            [(TOP, "", FileType::Directory, 0o755), (STATUS, STATUS_NAME, FileType::RegularFile, 0o400)]
        {
            tree.inodes.insert(number, Inode::new(path, None, Stat::new(kind, mode)));
            tree.numbers.insert(path.to_owned(), number);
        }
        tree
    }

    /// What has this number.
    ///
    /// # Errors
    /// `ESTALE`: nothing has.
    pub fn get(&mut self, number: u64) -> Result<&mut Inode, Errno> {
        self.inodes.get_mut(&number).ok_or(Errno::ESTALE)
    }

    /// The number of what is known at a path.
    pub fn number(&self, path: &str) -> Option<u64> {
        self.numbers.get(path).copied()
    }

    /// What the store had at a path last, as far as that is known.
    pub fn found(&self, path: &str) -> Option<StoreItem> {
        self.inodes.get(self.numbers.get(path)?)?.found()
    }

    /// The same without folders that have no marker.
    pub fn base(&self, path: &str) -> Option<Entry> {
        self.inodes.get(self.numbers.get(path)?)?.base.clone()
    }

    /// Rises whenever a path is forgotten. While it stays, all that was done here is known by path, so that an older listing cannot
    /// bring back what was before.
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// A new inode, in place of what was known at its path.
    pub fn insert(&mut self, path: &str, base: Option<Entry>, stat: Stat) -> u64 {
        self.displace(path);
        let number = self.unused.give(path, |number| self.inodes.contains_key(&number));
        self.inodes.insert(number, Inode::new(path, base, stat));
        self.numbers.insert(path.to_owned(), number);
        number
    }

    /// The inode at a path, if it is what the store has there now. Otherwise it is displaced.
    pub fn confirm(&mut self, path: &str, found: Option<&StoreItem>) -> Option<u64> {
        let number = self.number(path)?;
        let inode = self.inodes.get_mut(&number)?;
        match (inode.found(), found) {
            (Some(StoreItem::File(known)), Some(StoreItem::File(now))) if has_same_bytes(&known, now) => {
                // A version under another name is the same file, which was moved here.
                let is_rewritten = known.name == now.name && known.etag != now.etag;
                if is_rewritten || known.attributes != now.attributes {
                    inode.stat = Stat::of(&StoreItem::File(now.clone()));
                }
                inode.base = Some(now.clone());
            }
            (Some(StoreItem::Folder(known)), Some(found @ StoreItem::Folder(now))) => {
                // When names in it were last changed here is not in its marker.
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

    /// The inode of what the store has at a path now.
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

    /// Takes over those of the last mount, before any folder is looked up.
    pub fn set_folder_times(&mut self, times: FolderTimes) {
        self.times = times;
        if let Some(top) = self.inodes.get_mut(&TOP) {
            self.times.apply("", None, &mut top.stat);
        }
    }

    /// A name was added to a folder here, or removed from it.
    ///
    /// # Errors
    /// As [`Tree::get`].
    pub fn touch_folder(&mut self, number: u64) -> Result<(), Errno> {
        let folder = self.inodes.get_mut(&number).ok_or(Errno::ESTALE)?;
        let now = SystemTime::now();
        let at = folder.path.as_ref().map_or(now, |path| self.times.note(path, now));
        folder.stat.mtime = at;
        folder.stat.ctime = at;
        Ok(())
    }

    /// The same for the folder that contains `path`, which may have no inode.
    pub fn touch_folder_of(&mut self, path: &str) {
        let (folder, _) = split(path);
        let is_touched = self.number(folder).is_some_and(|number| self.touch_folder(number).is_ok());
        if !is_touched {
            self.times.note(folder, SystemTime::now());
        }
    }

    /// A folder's marker was written here, with the time that it shows.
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

    /// Another machine has changed what is at a path. What is open goes on as it was, and keeps the path for its conflict copy.
    pub fn displace(&mut self, path: &str) -> Option<&mut Inode> {
        let inode = self.inodes.get_mut(&self.numbers.remove(path)?)?;
        self.changes += 1;
        Some(inode)
    }

    /// What is at a path was deleted here. What is open goes on without one.
    pub fn remove(&mut self, path: &str) {
        self.times.forget(path);
        if let Some(inode) = self.displace(path) {
            inode.path = None;
        }
    }

    /// One inode has another path from now on.
    pub fn relocate(&mut self, number: u64, to: &str) {
        self.displace(to);
        let Some(inode) = self.inodes.get_mut(&number) else { return };
        let from = inode.path.replace(to.to_owned());
        self.unlist(number, from);
        self.numbers.insert(to.to_owned(), number);
    }

    /// Something, with all that is in it, has another path from now on.
    pub fn rename(&mut self, from: &str, to: &str) {
        self.remove(to);
        let below = self.numbers.range(format!("{from}/")..).take_while(|(path, _)| is_within(path, from));
        let moved = self.numbers.get_key_value(from).into_iter().chain(below);
        let moved: Vec<_> =
            moved.map(|(path, number)| (*number, format!("{to}{}", &path[from.len()..]))).collect();
        moved.into_iter().for_each(|(number, path)| self.relocate(number, &path));
    }

    /// The kernel has forgotten a number, as often as it was told.
    pub fn forget(&mut self, number: u64, times: u64) {
        let Some(inode) = self.inodes.get_mut(&number).filter(|_| number > STATUS) else { return };
        inode.lookups = inode.lookups.saturating_sub(times);
        if inode.lookups == 0 && (inode.path.is_none() || !self.dirty.contains(&number)) {
            self.dirty.remove(&number);
            let path = self.inodes.remove(&number).and_then(|inode| inode.path);
            if let Some(path) = path.as_ref().filter(|path| self.number(path) == Some(number)) {
                self.unused.remember(path, number);
            }
            self.unlist(number, path);
        }
    }

    /// An inode is no longer what is found at this path, if it was.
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

    /// It has got one.
    pub fn mark_dirty(&mut self, number: u64) {
        self.dirty.insert(number);
    }

    /// It has none any more.
    pub fn mark_clean(&mut self, number: u64) {
        self.dirty.remove(&number);
        self.forget(number, 0);
    }

    /// Those that have one and were not deleted, with their numbers and paths.
    pub fn waiting(&self) -> impl Iterator<Item = (u64, &str, &Inode)> {
        self.dirty.iter().filter_map(|number| {
            let inode = self.inodes.get(number)?;
            Some((*number, inode.path.as_deref()?, inode))
        })
    }

    /// The unpublished copies of the file at a path, or of files in it. A deleted copy counts while it is open for writing.
    pub fn copies_of(&self, path: &str) -> Vec<u64> {
        let is_copy = |inode: &Inode| {
            let is_needed = inode.path.is_some() || inode.writers > 0;
            is_needed && inode.copied_from.as_ref().is_some_and(|origin| is_within(origin, path))
        };
        self.dirty.iter().copied().filter(|number| self.inodes.get(number).is_some_and(is_copy)).collect()
    }

    /// The files that wait at a path, or in it.
    pub fn waiting_within(&self, path: &str) -> Vec<u64> {
        self.waiting().filter(|(_, own, _)| is_within(own, path)).map(|(number, ..)| number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tell(tree: &mut Tree, path: &str) -> u64 {
        let number = tree.learn(path, &StoreItem::Folder(None));
        tree.get(number).expect("it was just learnt").lookups += 1;
        number
    }

    #[test]
    fn what_the_kernel_has_forgotten_has_the_same_number_when_it_is_found_again() {
        let tree = &mut Tree::new();
        let plain = tell(tree, "plain");
        tree.forget(plain, 1);
        // More than are remembered, each saved by renaming.
        let saved = ["0", "1", "2", "3", "4"].map(|path| {
            let number = tell(tree, "new");
            tree.rename("new", path);
            tree.forget(number, 1);
            number
        });
        assert_eq!(BTreeSet::from(saved).len(), saved.len());
        assert_eq!(tell(tree, "plain"), plain);
        assert_eq!(["1", "2", "3", "4"].map(|path| tell(tree, path)), saved[1..]);
        assert!(!saved.contains(&tell(tree, "0")), "the oldest made room");
    }

    #[test]
    fn numbers_last_as_long_as_they_are_known_and_follow_what_is_moved() {
        let tree = &mut Tree::new();
        let [a, b, other] = ["a", "a/b", "a.b"].map(|path| tell(tree, path));
        assert_eq!(tell(tree, "a/b"), b);
        tree.rename("a", "c/d");
        let path = |tree: &mut Tree, number| tree.get(number).ok().and_then(|inode| inode.path.clone());
        assert_eq!([a, b, other].map(|n| path(tree, n)), ["c/d", "c/d/b", "a.b"].map(|p| Some(p.to_owned())));
        assert!(![a, b, other].contains(&tell(tree, "a")));
        tree.rename("a.b", "c/d/b");
        assert_eq!(path(tree, b), None, "it was replaced");
        tree.forget(b, 1);
        assert!(tree.get(b).is_ok());
        tree.forget(b, 1);
        assert!(tree.get(b).is_err());
        // Somebody else has replaced what is open.
        let old = tell(tree, "f");
        assert_eq!(tree.confirm("f", None), None);
        let new = tell(tree, "f");
        tree.relocate(old, "f (conflict)");
        assert_eq!([old, new].map(|n| path(tree, n)), ["f (conflict)", "f"].map(|p| Some(p.to_owned())));
        tree.mark_dirty(old);
        tree.forget(old, 1);
        assert!(tree.get(old).is_ok(), "it waits to be published");
        tree.mark_clean(old);
        assert!(tree.get(old).is_err());
        assert_eq!(tell(tree, "f"), new);
        tree.forget(TOP, 9);
        assert!(tree.get(TOP).is_ok());
    }

    #[test]
    fn a_new_name_moves_the_time_of_its_folder_with_or_without_an_inode() {
        let tree = &mut Tree::new();
        tell(tree, "known");
        tree.touch_folder_of("known/file");
        tree.touch_folder_of("unknown/file");
        for (path, has_moved) in [("known", true), ("unknown", true), ("other", false)] {
            let number = tell(tree, path);
            let mtime = tree.get(number).expect("it was just learnt").stat.mtime;
            assert_eq!(mtime > SystemTime::UNIX_EPOCH, has_moved, "{path}");
        }
    }
}
