//! A model of a disk: a tree of names, a page cache that a power cut loses, and files that programs are writing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Content, Local};

/// No two saves have the same content, so a file's content stands for its inode.
#[derive(Default)]
pub struct Disk {
    /// A folder's path ends in a slash, and every name's folders are present.
    pub names: BTreeMap<String, Content>,
    pub folds_case: bool,
    /// The files whose bytes are only in the page cache.
    pub unflushed: BTreeSet<Content>,
    /// The file that a program has half written, and still has open.
    pub open: Option<Content>,
    pub saved_at: BTreeMap<Content, Duration>,
    /// The files that the sync has replaced: what each held then, and what it holds now.
    pub trash: Vec<(Content, Content)>,
    /// The subfolder that has a sync of its own.
    pub nested: Option<String>,
    /// Whether it shows the ids of its folders.
    pub has_ids: bool,
    /// The id of the last folder under each path.
    ids: BTreeMap<String, u64>,
    last_id: u64,
}

/// The folders that contain a path, the outermost first.
pub fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.trim_end_matches('/').match_indices('/').map(|(at, _)| &path[..=at])
}

impl Disk {
    pub fn get(&self, path: &str) -> Option<&Content> {
        self.names.get(path)
    }

    /// What a scan finds.
    pub fn local(&self, path: &str) -> Option<Local> {
        let folder_id = if self.has_ids { self.ids.get(path).map(u64::to_string) } else { None };
        Some(Local { folder_id, ..super::local(self.get(path)?) })
    }

    /// Whether the disk has the name in another spelling.
    pub fn has_twin(&self, path: &str) -> bool {
        self.folds_case && self.names.keys().any(|other| other != path && other.eq_ignore_ascii_case(path))
    }

    /// Whether a file has the name of a folder that `path` needs, or a folder has the name of that file.
    pub fn is_blocked(&self, path: &str) -> bool {
        let is_file =
            |folder: &str| folder.strip_suffix('/').is_some_and(|file| self.names.contains_key(file));
        parents(path).chain([path]).any(is_file) || self.names.contains_key(&format!("{path}/"))
    }

    pub fn is_open(&self, path: &str) -> bool {
        self.open.is_some() && self.get(path) == self.open.as_ref()
    }

    /// Creates or replaces a name, and makes its folders. Returns what it held.
    pub fn put(&mut self, path: &str, content: Content) -> Option<Content> {
        for folder in parents(path).chain([path]).filter(|part| part.ends_with('/')) {
            if !self.names.contains_key(folder) {
                self.last_id += 1;
                self.ids.insert(folder.to_owned(), self.last_id);
            }
        }
        self.names.extend(parents(path).map(|folder| (folder.to_owned(), Content::Folder)));
        self.names.insert(path.to_owned(), content)
    }

    /// Removes a folder with everything in it, and returns that.
    pub fn remove_tree(&mut self, folder: &str) -> Vec<(String, Content)> {
        self.names.extract_if(.., |path, _| path.starts_with(folder)).collect()
    }

    /// Renames a folder, unless the new name is taken or lies inside it.
    pub fn rename_folder(&mut self, from: &str, to: &str) -> Option<()> {
        self.get(from)?;
        if self.get(to).is_some() || self.is_blocked(to) || to.starts_with(from) {
            return None;
        }
        let ids = self.ids.clone();
        for (path, content) in self.remove_tree(from) {
            let new = format!("{to}{}", &path[from.len()..]);
            self.put(&new, content);
            self.ids.extend(ids.get(&path).map(|id| (new, *id)));
        }
        Some(())
    }

    /// Gives the file with the content `old` the content `new`. Returns its path.
    pub fn rewrite(&mut self, old: &Content, new: Content) -> Option<String> {
        let (path, content) = self.names.iter_mut().find(|(_, content)| *content == old)?;
        *content = new;
        Some(path.clone())
    }
}
