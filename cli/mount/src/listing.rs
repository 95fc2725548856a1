//! Folder listings: fetched from the store by page, and returned to the kernel as its buffer allows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use fuser::{Errno, FileAttr, FileType};
use kepler_local::paths::{join, split};

use super::drive::Drive;
use super::inode::{CACHE_TTL, Stat};
use super::store::StoreItem;
use super::tree::{ROOT, STATUS_NAME, Tree};

/// The read position of an open folder.
#[derive(Default)]
pub struct Listing {
    /// Fetched entries that the kernel has not consumed. The item is `None` for an unpublished file.
    entries: VecDeque<(String, Option<StoreItem>)>,
    /// The offset of the first of `entries`.
    position: u64,
    /// The time of the page's request, and [`Tree::changes`] at that time. `None` before the first page.
    asked: Option<(Instant, u64)>,
    /// The cursor for the next page.
    next: Option<String>,
    /// Files that a folder of the same name on a later page would hide.
    held_back: BTreeMap<String, Option<StoreItem>>,
    /// Files that were unpublished when the listing began, and have not appeared in a page yet.
    unpublished: BTreeSet<String>,
}

pub struct FolderEntry<'a> {
    pub name: &'a str,
    pub attributes: FileAttr,
    /// How long the kernel may cache the entry.
    pub ttl: Duration,
    /// The offset of the next entry.
    pub next: u64,
}

impl Drive {
    /// Passes the entries from `position` on to `is_full`, until it returns true or the page ends.
    pub async fn list(
        &self,
        number: u64,
        listing: &mut Listing,
        position: u64,
        mut is_full: impl FnMut(FolderEntry<'_>) -> bool,
    ) -> Result<(), Errno> {
        let ([path], _guard) = self.lock_path(number).await?;
        if position == 0 || position < listing.position {
            *listing = Listing::default();
        }
        loop {
            while listing.position < position && listing.entries.pop_front().is_some() {
                listing.position += 1;
            }
            if !listing.entries.is_empty() || listing.asked.is_some() && listing.next.is_none() {
                break;
            }
            self.read_page(&path, listing).await?;
        }
        let tree = &mut *self.tree.lock();
        let asked = listing.asked.filter(|(_, changes)| *changes == tree.changes());
        let ttl = asked.map_or(Duration::ZERO, |(at, _)| CACHE_TTL.saturating_sub(at.elapsed()));
        for ((name, found), next) in listing.entries.iter().zip(position + 1..) {
            let is_dot = matches!(name.as_str(), "." | "..");
            let known = if is_dot { None } else { inode_of(tree, &join(&path, name), found.as_ref(), ttl) };
            let (attributes, ttl) = match known {
                Some((number, ttl)) => (self.add_lookup(tree, number)?, ttl),
                // The kernel caches no entry that has the root's inode number, and looks the name up when it is used.
                None => {
                    let stat = found.as_ref().map_or_else(|| Stat::new(FileType::RegularFile, 0), Stat::of);
                    (self.attributes(if name == "." { number } else { ROOT }, stat), Duration::ZERO)
                }
            };
            if is_full(FolderEntry { name, attributes, ttl, next }) {
                let before = tree.changes();
                known.inspect(|(number, _)| tree.forget(*number, 1));
                // Dropping an inode that came from this page does not make the page stale.
                if let Some((_, changes)) = listing.asked.as_mut().filter(|(_, changes)| *changes == before) {
                    *changes = tree.changes();
                }
                break;
            }
        }
        Ok(())
    }

    async fn read_page(&self, path: &str, listing: &mut Listing) -> Result<(), Errno> {
        let is_first = listing.asked.is_none();
        let asked = (Instant::now(), self.tree.lock().changes());
        if is_first {
            let tree = self.tree.lock();
            let waiting = tree.waiting().filter(|(number, own, _)| tree.number(own) == Some(*number));
            let here = waiting.map(|(_, own, _)| split(own)).filter(|(folder, _)| *folder == path);
            listing.unpublished = here.map(|(_, name)| name.to_owned()).collect();
        }
        let page = self.store.list(path, listing.next.as_deref()).await?;
        if page.next.is_some() && page.next <= listing.next {
            return Err(Errno::EIO);
        }
        if is_first {
            listing.entries.extend([".", ".."].map(|name| (name.to_owned(), Some(StoreItem::Folder(None)))));
        }
        let last = |name: &str| split(name).1.to_owned();
        let mut entries = std::mem::take(&mut listing.held_back);
        entries.extend(
            page.files
                .into_iter()
                .map(|entry| (last(entry.name.as_str()), Some(StoreItem::File(entry.into())))),
        );
        let folders = page.prefixes.iter().map(|prefix| last(prefix.trim_end_matches('/')));
        entries.extend(folders.map(|name| (name, Some(StoreItem::Folder(None)))));
        // The folder's own marker has an empty name here.
        entries.retain(|name, _| !name.is_empty() && join(path, name) != STATUS_NAME);
        listing.unpublished.retain(|name| !entries.contains_key(name));
        match &page.next {
            Some(next) => {
                let may_be_hidden = |_: &String, found: &mut Option<StoreItem>| matches!(found, Some(StoreItem::File(entry)) if *next < format!("{}/", entry.name));
                listing.held_back = entries.extract_if(.., may_be_hidden).collect();
            }
            None => {
                entries.extend(std::mem::take(&mut listing.unpublished).into_iter().map(|name| (name, None)))
            }
        }
        listing.entries.extend(entries);
        (listing.asked, listing.next) = (Some(asked), page.next);
        Ok(())
    }
}

/// The inode for a listed name, and how long the kernel may cache it. `ttl` is the page's remaining lifetime. A page may
/// be older than the tree, so it replaces no known version. It has no attributes for folders.
fn inode_of(
    tree: &mut Tree,
    path: &str,
    found: Option<&StoreItem>,
    ttl: Duration,
) -> Option<(u64, Duration)> {
    let number = match (tree.number(path), found) {
        (Some(number), _) => number,
        (None, Some(found)) if !ttl.is_zero() => tree.learn(path, found),
        (None, _) => return None,
    };
    match (found, tree.found(path)) {
        (Some(StoreItem::File(listed)), Some(StoreItem::File(known))) if *listed == known => {
            Some((number, ttl))
        }
        (Some(StoreItem::Folder(_)), Some(StoreItem::Folder(_))) => Some((number, Duration::ZERO)),
        _ if tree.is_dirty(number) => Some((number, Duration::ZERO)),
        (Some(StoreItem::Folder(_)), _) if !ttl.is_zero() => {
            // A new folder hides this file. Drop the file, because a lookup of a known file does not check for a folder.
            tree.displace(path);
            None
        }
        _ => None,
    }
}
