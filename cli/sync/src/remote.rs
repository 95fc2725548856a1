//! The tree in the store: a listing, with the folders that its names imply.

use anyhow::Result;
use futures::{Stream, TryStreamExt as _};
use kepler_local::item::{Item, SkipReason};
use kepler_protocol::api::{FileEntry, Listing};
use kepler_requests::Failure;
use kepler_terminal::warnings::{Warning, Warnings};

use crate::exclude::Filter;

/// The items below `prefix`, in byte order. Names with conflicts are added to `warnings`.
pub fn items<'a>(
    pages: impl Stream<Item = Result<Listing>> + 'a,
    prefix: &'a str,
    filter: &'a Filter,
    warnings: &'a Warnings,
) -> impl Stream<Item = Result<Item>> + 'a {
    let mut tree = Tree { prefix, filter, warnings, last: None, excluded: None };
    let pages = pages.map_ok(move |page| {
        let mut items = Vec::with_capacity(page.files.len());
        let added = page.files.iter().try_for_each(|entry| tree.add(entry, &mut items));
        futures::stream::iter(items.into_iter().map(Ok).chain(added.err().map(Err)))
    });
    pages.try_flatten()
}

struct Tree<'a> {
    prefix: &'a str,
    filter: &'a Filter,
    warnings: &'a Warnings,
    /// The previous path.
    last: Option<String>,
    /// The last excluded folder.
    excluded: Option<String>,
}

impl Tree<'_> {
    fn add(&mut self, entry: &FileEntry, items: &mut Vec<Item>) -> Result<()> {
        let Some(path) = entry.name.as_str().strip_prefix(self.prefix) else {
            return Err(Failure::Untrusted(format!("it lists {} as in {}", entry.name, self.prefix)).into());
        };
        if self.excluded.as_ref().is_some_and(|folder| path.starts_with(folder)) {
            return Ok(());
        }
        let last = self.last.replace(path.to_owned());
        let folders = std::iter::once("").chain(path.match_indices('/').map(|(at, _)| &path[..=at]));
        let is_new =
            |folder: &&str| *folder != path && !last.as_ref().is_some_and(|last| last.starts_with(folder));
        for part in folders.filter(is_new).chain([path]) {
            if self.filter.excludes(part.as_bytes()) {
                self.excluded = part.ends_with('/').then(|| part.to_owned());
                items.push(Item::skipped(part.into(), SkipReason::Excluded));
                return Ok(());
            }
            items.push(if part == path { Item::remote(path, entry) } else { Item::implied(part) });
        }
        if entry.conflicts > 0 {
            self.warnings.add(Warning::Conflict, entry.name.as_str());
        }
        Ok(())
    }
}
