//! Allocates inode numbers.
//!
//! The kernel evicts inodes under memory pressure, but programs expect stable numbers: tar checks them before it creates its
//! delayed links. So a number is a hash of the path, and the exceptions are remembered.

use std::collections::HashSet;

use hashlink::LruCache;
use kepler_protocol::chunk::{ChunkId, Codec};

/// Beyond this, the oldest exception is dropped.
const MAX_EXCEPTIONS: usize = 100_000;

/// Numbers derived from paths start here. Lower ones are allocated sequentially.
const FIRST_HASHED: u64 = 1 << 62;

pub struct InodeNumbers {
    /// The numbers of evicted inodes that were moved, or whose hashed number was taken.
    exceptions: LruCache<String, u64>,
    /// The numbers in `exceptions`, which no other inode may get.
    reserved: HashSet<u64>,
    last: u64,
}

impl InodeNumbers {
    /// Numbers up to `last` are never allocated.
    pub fn after(last: u64) -> Self {
        Self { exceptions: LruCache::new_unbounded(), reserved: HashSet::new(), last }
    }

    /// Returns a number for a new inode at `path`, avoiding those for which `is_used` holds.
    pub fn allocate(&mut self, path: &str, is_used: impl Fn(u64) -> bool) -> u64 {
        let number = self.take(path).unwrap_or_else(|| hashed_number(path));
        if !is_used(number) && !self.reserved.contains(&number) {
            return number;
        }
        self.last += 1;
        self.last
    }

    /// Records the number of an evicted inode, so that its path gets the same one again.
    pub fn remember(&mut self, path: &str, number: u64) {
        self.take(path);
        if number != hashed_number(path) {
            self.exceptions.insert(path.to_owned(), number);
            self.reserved.insert(number);
        }
        if self.exceptions.len() > MAX_EXCEPTIONS
            && let Some((_, oldest)) = self.exceptions.remove_lru()
        {
            self.reserved.remove(&oldest);
        }
    }

    fn take(&mut self, path: &str) -> Option<u64> {
        self.reserved.take(&self.exceptions.remove(path)?)
    }
}

fn hashed_number(path: &str) -> u64 {
    FIRST_HASHED + ChunkId::of(Codec::Raw, path.as_bytes()).key() % FIRST_HASHED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn past_the_limit_only_the_oldest_exception_is_dropped() {
        let last = MAX_EXCEPTIONS as u64;
        let mut numbers = InodeNumbers::after(last);
        for number in 0..=last {
            numbers.remember(&number.to_string(), number);
        }
        assert_eq!(numbers.reserved.len(), MAX_EXCEPTIONS);
        assert_eq!(numbers.allocate("0", |_| false), hashed_number("0"));
        assert_eq!(numbers.allocate("1", |_| false), 1);
    }
}
