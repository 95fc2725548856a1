//! The deletions that a question has counted. After a yes, a sync deletes nothing else.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use kepler_local::item::{Item, Kind};

/// Hashes of items, since there may be millions.
#[derive(Debug, Default)]
pub struct CountedDeletions {
    hasher: RandomState,
    items: HashSet<u64>,
}

impl CountedDeletions {
    pub fn insert(&mut self, item: &Item) {
        self.items.insert(self.hash(item));
    }

    /// Whether the item was counted, and has not changed since.
    pub fn contains(&self, item: &Item) -> bool {
        self.items.contains(&self.hash(item))
    }

    fn hash(&self, item: &Item) -> u64 {
        let Item { path, kind, version, .. } = item;
        match kind {
            Kind::File { size, .. } => {
                self.hasher.hash_one((path, version, size, format!("{:?}", [item.mtime, item.changed])))
            }
            Kind::Link(target) => self.hasher.hash_one((path, version, target)),
            // A folder's time changes with its contents.
            _ => self.hasher.hash_one(path),
        }
    }
}
