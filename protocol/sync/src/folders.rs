//! Recognizes a renamed local folder by its id. A disk without ids, or a feed without moves, leaves only the files that a
//! folder still has.
//!
//! The other side then renames the folder as a whole. So it keeps its history policy in the store, its excluded files on a
//! disk, and the changes that were made in it meanwhile.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::entry::Entry;
use crate::planted::Bug;
use crate::trees::{Content, Trust};

/// How many files of a folder are tried to find its new name.
const PROBES: usize = 8;

/// How many equal files of one name are considered for each probe.
const MAX_TWINS: usize = 16;

/// The side on which a folder was renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Local,
    Remote,
}

impl Side {
    /// What this side has at a path.
    pub fn content(self, entry: &Entry) -> Option<&Content> {
        match self {
            Self::Local => entry.local_content(),
            Self::Remote => entry.remote_content(),
        }
    }

    const fn other(self) -> Self {
        match self {
            Self::Local => Self::Remote,
            Self::Remote => Self::Local,
        }
    }

    /// Whether only this side has the path, and has not had it before.
    pub fn has_created(self, entry: &Entry) -> bool {
        self.content(entry).is_some()
            && self.other().content(entry).is_none()
            && entry.base_content().is_none()
    }

    pub fn has_removed(self, entry: &Entry) -> bool {
        let is_known = self == Self::Local || entry.trust() == Trust::Confirmed;
        self.content(entry).is_none() && entry.base_content().is_some() && is_known
    }
}

/// A folder's old and new entry, by their indexes.
pub struct Rename {
    pub from: usize,
    pub to: usize,
}

/// The stored folders that the disk has under a new path, outer ones first.
pub fn renames_by_id(entries: &[Entry]) -> Vec<Rename> {
    if Bug::IgnoresFolderIds.is_planted() {
        return Vec::new();
    }
    let created = entries.iter().enumerate().filter(|(_, entry)| Side::Local.has_created(entry));
    let by_id: BTreeMap<&str, usize> =
        created.filter_map(|(at, entry)| Some((entry.local_folder_id()?, at))).collect();
    let rename = |(from, old): (usize, &Entry)| {
        let has_left = old.local.is_none() || old.is_replaced_folder();
        let to = *by_id.get(old.synchronized_folder_id()?)?;
        let is_stored = old.remote.is_some() && old.base_version().is_some();
        (has_left && is_stored && !overlap(&old.path, &entries[to].path)).then_some(Rename { from, to })
    };
    entries.iter().enumerate().filter_map(rename).collect()
}

/// The folders that were renamed on `side`, judged by their files. `is_possible` gets the old and the new path.
pub fn renames_by_files(
    entries: &[Entry],
    side: Side,
    is_possible: impl Fn(&str, &str) -> bool,
) -> Vec<Rename> {
    let is_gone =
        |entry: &Entry| entry.is_folder() && side.has_removed(entry) && side.other().content(entry).is_some();
    if !entries.iter().any(is_gone) {
        return Vec::new();
    }
    let mut created = BTreeMap::<_, Vec<&str>>::new();
    for entry in entries.iter().filter(|entry| !entry.is_folder() && side.has_created(entry)) {
        created.entry((file_name(&entry.path), side.content(entry))).or_default().push(&entry.path);
    }
    let mut found: Vec<Rename> = Vec::new();
    let mut from = 0;
    while let Some(old) = entries.get(from) {
        let is_free =
            |to: &usize| found.iter().all(|other| !overlap(&entries[other.to].path, &entries[*to].path));
        let to = is_gone(old).then(|| new_name(entries, from, side, &created)).flatten().filter(is_free);
        match to.filter(|to| is_possible(&old.path, &entries[*to].path)) {
            Some(to) => {
                found.push(Rename { from, to });
                from = within(entries, from).end;
            }
            None => from += 1,
        }
    }
    found
}

/// The indexes of a folder's entry and of those inside it.
pub fn within(entries: &[Entry], folder: usize) -> Range<usize> {
    folder..folder + entries[folder..].partition_point(|entry| entry.path.starts_with(&entries[folder].path))
}

/// Like [`within`], for a folder that may have no entry.
pub fn below(entries: &[Entry], folder: &str) -> Range<usize> {
    let start = entries.partition_point(|entry| entry.path.as_str() < folder);
    start..start + entries[start..].partition_point(|entry| entry.path.starts_with(folder))
}

/// The indexes of the folders on the way to `path` that have an entry, the outermost first.
pub fn above(entries: &[Entry], path: &str) -> impl Iterator<Item = usize> {
    path.match_indices('/').filter_map(|(end, _)| find(entries, &path[..=end]))
}

/// The folders on the way to `path`, the outermost first, and then the path itself. The top is not among them.
pub fn lineage(path: &str) -> impl Iterator<Item = &str> {
    let folders = path.match_indices('/').map(|(end, _)| &path[..=end]);
    folders.chain((!path.is_empty() && !path.ends_with('/')).then_some(path))
}

/// The index of a path's entry.
pub fn find(entries: &[Entry], path: &str) -> Option<usize> {
    entries.binary_search_by(|entry| entry.path.as_str().cmp(path)).ok()
}

/// The new folder that has at least half of the files of the folder `from`, unchanged and under the same paths.
fn new_name(
    entries: &[Entry],
    from: usize,
    side: Side,
    created: &BTreeMap<(&str, Option<&Content>), Vec<&str>>,
) -> Option<usize> {
    let find = |path: &str| find(entries, path);
    let inside = &entries[within(entries, from)];
    let files: Vec<_> = inside.iter().filter(|entry| !entry.is_folder() && side.has_removed(entry)).collect();
    let relative = |file: &Entry| file.path[entries[from].path.len()..].to_owned();
    let mut candidates = Vec::new();
    for file in files.iter().step_by(files.len().div_ceil(PROBES).max(1)) {
        let twins = created.get(&(file_name(&file.path), file.base_content())).into_iter().flatten();
        let suffix = relative(file);
        candidates.extend(twins.take(MAX_TWINS).filter_map(|path| find(path.strip_suffix(&suffix)?)));
    }
    candidates.retain(|to| entries[*to].is_folder() && side.has_created(&entries[*to]));
    candidates.sort_unstable();
    candidates.dedup();
    let matches = |to: usize| {
        let is_there = |file: &&&Entry| {
            let new = find(&format!("{}{}", entries[to].path, relative(file)));
            new.is_some_and(|new| side.content(&entries[new]) == file.base_content())
        };
        files.iter().filter(is_there).count()
    };
    let (count, to) =
        candidates.into_iter().rev().map(|to| (matches(to), to)).max_by_key(|(count, _)| *count)?;
    (2 * count >= files.len()).then_some(to)
}

pub fn file_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

/// Whether one of two folders is the other, or lies inside it.
pub fn overlap(one: &str, other: &str) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
