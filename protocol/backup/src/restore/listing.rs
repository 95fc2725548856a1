//! Lists one folder of a snapshot. It uses the walk of a restore, so it also finds the names that are kept in `/extra`.

use std::collections::BTreeMap;

use kepler_api::{BackupFolder, BackupFolderEntry};
use kepler_types::file_meta::FileMeta;
use kepler_types::name::Name;
use kepler_types::typed::likely_meant;

use super::SnapshotReader;
use super::file::File;
use super::selection::{Selection, as_prefix};
use crate::io::Result;

/// No path through a larger folder is suggested.
const MAX_CANDIDATES: usize = 10_000;

const MAX_TYPOS: usize = 2;

impl SnapshotReader<'_> {
    /// At most `limit` entries of a folder that follow `after`. It replaces the selection.
    pub async fn list_folder(
        &mut self,
        folder: &str,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<BackupFolder> {
        let folder = as_prefix(folder);
        self.select(Selection::listing(&folder));
        let after = after.map(sort_key);
        let mut page = BackupFolder::default();
        let mut entries = BTreeMap::new();
        let mut has_more = false;
        while let Some(next) = self.next().await? {
            let file = match next {
                Ok(file) => file,
                Err(skipped) => {
                    page.unreadable.get_or_insert(skipped);
                    continue;
                }
            };
            let Some(entry) = entry_in(&folder, &file) else { continue };
            let key = sort_key(&entry.name);
            if after.as_ref().is_none_or(|after| key > *after) {
                entries.insert(key, entry);
            }
            if entries.len() > limit {
                entries.pop_last();
                has_more = true;
            }
        }
        page.entries = entries.into_values().collect();
        if has_more {
            page.next = page.entries.last().map(|entry| entry.name.clone());
        }
        Ok(page)
    }

    /// A path of the snapshot that differs from `path` only by typos. It replaces the selection.
    pub async fn similar_path(&mut self, path: &Name) -> Result<Option<String>> {
        let mut found = String::new();
        for segment in path.as_str().split_terminator('/') {
            let page = self.list_folder(&found, None, MAX_CANDIDATES).await?;
            let typed = as_prefix(&found) + segment;
            match closest(&typed, &page.entries) {
                Some(name) if page.next.is_none() => found = name.to_owned(),
                _ => return Ok(None),
            }
        }
        Ok(Some(found))
    }
}

/// Folders come first.
fn sort_key(name: &Name) -> (bool, Name) {
    (!name.is_folder(), name.clone())
}

/// The entry of `folder` that is or holds `file`. Conflicts, locked versions and the folder's own marker have none.
fn entry_in(folder: &str, file: &File) -> Option<BackupFolderEntry> {
    if !file.is_in_place {
        return None;
    }
    let segment = file.name.as_str().strip_prefix(folder)?.split_inclusive('/').next()?;
    let name: Name = format!("{folder}{segment}").parse().ok()?;
    if name.is_folder() {
        return Some(BackupFolderEntry { name, size: 0, modified: None });
    }
    let modified = FileMeta::of(&file.attributes).mtime.map(|time| time.to_string());
    Some(BackupFolderEntry { name, size: file.size, modified })
}

fn closest<'a>(typed: &str, entries: &'a [BackupFolderEntry]) -> Option<&'a str> {
    let mut by_spelling = BTreeMap::new();
    for entry in entries {
        let name = entry.name.as_str().trim_end_matches('/');
        if name == typed {
            return Some(name);
        }
        by_spelling.insert(name.to_ascii_uppercase().replace('-', "_"), name);
    }
    let spellings: Vec<&str> = by_spelling.keys().map(String::as_str).collect();
    let meant = likely_meant(typed, &spellings, MAX_TYPOS)?;
    by_spelling.get(meant).copied()
}
