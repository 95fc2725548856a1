//! How `kepler get -r` and a one-way sync move through the tree that they write, and finish its folders.
//!
//! Each command opens a folder by its own rules for links. Paths are those of an [`Item`].

use std::collections::BTreeMap;
use std::io;

use anyhow::Result;

use crate::item::{Item, Kind, Time};
use crate::platform::folder::Folder;

/// The folders around the last path. If paths arrive in sorted order, each folder is opened once.
pub struct OpenFolders<T> {
    root: T,
    below: Vec<(Vec<u8>, T)>,
}

impl<T> OpenFolders<T> {
    pub const fn new(root: T) -> Self {
        Self { root, below: Vec::new() }
    }

    /// The last folder of `path`. `open` gets the parent and the path of each folder on the way that is not open yet.
    pub fn descend(&mut self, path: &[u8], mut open: impl FnMut(&T, &[u8]) -> Result<T>) -> Result<&T> {
        self.below.retain(|(folder, _)| path.starts_with(folder));
        let slashes = (0..path.len()).filter(|at| path[*at] == b'/');
        for end in slashes.skip(self.below.len()) {
            let folder = open(self.innermost(), &path[..=end])?;
            self.below.push((path[..=end].to_vec(), folder));
        }
        Ok(self.innermost())
    }

    fn innermost(&self) -> &T {
        self.below.last().map_or(&self.root, |(_, folder)| folder)
    }
}

/// The modes and times that folders get once nothing more is written into them.
#[derive(Default)]
pub struct PendingFolders(BTreeMap<Vec<u8>, PendingFolder>);

#[derive(Default)]
struct PendingFolder {
    mode: Option<u32>,
    mtime: Option<Time>,
    mode_before_unlock: Option<u32>,
}

impl PendingFolders {
    pub fn restore_later(&mut self, path: &[u8], mode: Option<u32>, mtime: Option<Time>) {
        let pending = self.0.entry(path.to_vec()).or_default();
        pending.mode = mode;
        pending.mtime = mtime;
    }

    /// Makes a folder writable until the end. An earlier run may have restored a read-only mode.
    pub fn unlock(&mut self, path: &[u8], folder: &Folder) -> io::Result<()> {
        if let Some(mode) = folder.unlock()? {
            self.0.entry(path.to_vec()).or_default().mode_before_unlock = Some(mode);
        }
        Ok(())
    }

    /// Forgets a folder that was removed, since a file may take its name.
    pub fn forget(&mut self, path: &[u8]) {
        self.0.remove(path);
    }

    /// Inner folders come first, because an outer one may become unsearchable.
    pub fn into_items(self) -> impl Iterator<Item = Item> {
        self.0.into_iter().rev().map(|(path, pending)| {
            let mode = match (pending.mode, pending.mode_before_unlock) {
                // This keeps special bits, such as setgid.
                (Some(stored), Some(before)) if stored == before & 0o777 => Some(before),
                (stored, before) => stored.or(before),
            };
            Item { path, kind: Kind::Folder, mtime: pending.mtime, changed: None, mode, version: None }
        })
    }
}
