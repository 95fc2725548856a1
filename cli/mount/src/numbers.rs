//! Which number an inode gets.
//!
//! The kernel forgets inodes whenever it wants memory, and programs rely on finding the same number later: tar, before it makes
//! the links that it has put off. So a number follows from the path, and the exceptions are remembered.

use std::collections::HashSet;

use hashlink::LruCache;
use kepler_protocol::chunk::{ChunkId, Codec};

/// Exceptions that are remembered, the latest.
const MOST: usize = if cfg!(test) { 4 } else { 100_000 };

/// Numbers that follow from paths begin here; those below are counted out.
const FIRST_OF_PATHS: u64 = 1 << 62;

/// The numbers of one mount.
pub struct Numbers {
    /// Of forgotten inodes that were moved, or whose path's number was taken.
    exceptions: LruCache<String, u64>,
    /// The same numbers, which nothing else may get.
    reserved: HashSet<u64>,
    last: u64,
}

impl Numbers {
    /// Those up to `last` are never given out.
    pub fn after(last: u64) -> Self {
        Self { exceptions: LruCache::new_unbounded(), reserved: HashSet::new(), last }
    }

    /// The number for a new inode at a path; none that `is_used`.
    pub fn give(&mut self, path: &str, is_used: impl Fn(u64) -> bool) -> u64 {
        let number = self.take(path).unwrap_or_else(|| of_path(path));
        if !is_used(number) && !self.reserved.contains(&number) {
            return number;
        }
        self.last += 1;
        self.last
    }

    /// The inode at a path is forgotten.
    pub fn remember(&mut self, path: &str, number: u64) {
        self.take(path);
        if number != of_path(path) {
            self.exceptions.insert(path.to_owned(), number);
            self.reserved.insert(number);
        }
        if self.exceptions.len() > MOST
            && let Some((_, oldest)) = self.exceptions.remove_lru()
        {
            self.reserved.remove(&oldest);
        }
    }

    fn take(&mut self, path: &str) -> Option<u64> {
        self.reserved.take(&self.exceptions.remove(path)?)
    }
}

fn of_path(path: &str) -> u64 {
    FIRST_OF_PATHS + ChunkId::of(Codec::Raw, path.as_bytes()).key() % FIRST_OF_PATHS
}
