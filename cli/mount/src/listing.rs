//! Folder listings: fetched from the store by page, and returned to the kernel as its buffer allows.

use std::collections::{BTreeMap, HashSet, VecDeque};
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
    /// The time as of which the page is true, and [`Tree::changes`] at its request. `None` before the first page.
    asked: Option<(Instant, u64)>,
    /// Whether the page has the attributes of its folders.
    has_markers: bool,
    /// The cursor for the next page.
    next: Option<String>,
    /// Files that a folder of the same name on a later page would hide.
    held_back: BTreeMap<String, Option<StoreItem>>,
    /// Names that were unpublished when the listing began, and have not appeared in a page yet.
    unpublished: BTreeMap<String, Option<StoreItem>>,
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
        thread: u32,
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
            self.read_page(thread, &path, listing).await?;
        }
        let tree = &mut *self.tree.lock();
        let asked = listing.asked.filter(|(_, changes)| *changes == tree.changes());
        let ttl = asked.map_or(Duration::ZERO, |(at, _)| CACHE_TTL.saturating_sub(at.elapsed()));
        for ((name, found), next) in listing.entries.iter().zip(position + 1..) {
            let is_dot = matches!(name.as_str(), "." | "..");
            let known = if is_dot {
                None
            } else {
                inode_of(tree, &join(&path, name), found.as_ref(), ttl, listing.has_markers)
            };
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

    async fn read_page(&self, thread: u32, path: &str, listing: &mut Listing) -> Result<(), Errno> {
        let is_first = listing.asked.is_none();
        let changes = self.tree.lock().changes();
        let inside = join(path, "");
        // Both come before the page, which may or may not show a change that is sent meanwhile.
        if is_first {
            let tree = self.tree.lock();
            let here = tree
                .waiting(&inside)
                .filter(|(number, own, _)| split(own).0 == path && tree.number(own) == Some(*number));
            let item = |kind| (kind == FileType::Directory).then_some(StoreItem::Folder(None));
            listing.unpublished =
                here.map(|(_, own, inode)| (split(own).1.to_owned(), item(inode.stat.kind))).collect();
        }
        let deleted: HashSet<String> = {
            let queue = self.queue.lock();
            let keys =
                queue.deletions().range(inside.clone()..).map_while(|(key, _)| key.strip_prefix(&inside));
            keys.map(|key| key.trim_end_matches('/').to_owned()).collect()
        };
        let (page, as_of) = self.folder_page(thread, path, listing.next.as_deref()).await?;
        if is_first {
            listing.entries.extend([".", ".."].map(|name| (name.to_owned(), Some(StoreItem::Folder(None)))));
        }
        let last = |name: &str| split(name).1.to_owned();
        let mut entries = std::mem::take(&mut listing.held_back);
        entries.extend(
            page.files.into_iter().map(|entry| (last(entry.name.as_str()), Some(StoreItem::File(entry)))),
        );
        let folders = page.folders.into_iter();
        entries.extend(
            folders.map(|(prefix, marker)| {
                (last(prefix.trim_end_matches('/')), Some(StoreItem::Folder(marker)))
            }),
        );
        // The folder's own marker has an empty name here.
        entries
            .retain(|name, _| !name.is_empty() && !deleted.contains(name) && join(path, name) != STATUS_NAME);
        listing.unpublished.retain(|name, _| !entries.contains_key(name));
        match &page.next {
            Some(next) => {
                let may_be_hidden = |_: &String, found: &mut Option<StoreItem>| matches!(found, Some(StoreItem::File(entry)) if *next < format!("{}/", entry.name));
                listing.held_back = entries.extract_if(.., may_be_hidden).collect();
            }
            None => entries.append(&mut listing.unpublished),
        }
        listing.entries.extend(entries);
        listing.asked = Some((as_of, changes));
        listing.has_markers = page.has_markers;
        listing.next = page.next;
        Ok(())
    }
}

/// The inode for a listed name, and how long the kernel may cache it. `ttl` is the page's remaining lifetime. A page may
/// be older than the tree, so it replaces no known version.
fn inode_of(
    tree: &mut Tree,
    path: &str,
    found: Option<&StoreItem>,
    ttl: Duration,
    has_markers: bool,
) -> Option<(u64, Duration)> {
    let number = match (tree.number(path), found) {
        (Some(number), _) => number,
        (None, Some(found)) if !ttl.is_zero() => tree.learn(path, found),
        (None, _) => return None,
    };
    match (found, tree.found(path)) {
        (Some(StoreItem::File(listed)), Some(StoreItem::File(known))) if listed.etag == known.etag => {
            Some((number, ttl))
        }
        (Some(StoreItem::Folder(listed)), Some(StoreItem::Folder(known))) => {
            let is_current =
                has_markers && listed.as_ref().map(|it| &it.etag) == known.as_ref().map(|it| &it.etag);
            Some((number, if is_current { ttl } else { Duration::ZERO }))
        }
        _ if tree.is_dirty(number) => Some((number, Duration::ZERO)),
        (Some(StoreItem::Folder(_)), _) if !ttl.is_zero() => {
            // A new folder hides this file. Drop the file, because a lookup of a known file does not check for a folder.
            tree.displace(path);
            None
        }
        _ => None,
    }
}
