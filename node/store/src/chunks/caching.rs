//! Decides which of the chunks that this node writes itself stay in the page cache.
//!
//! A client often reads a small file soon after writing it, and from the same node. Caching all of a large one would triple
//! the CPU time of writing it to disk, because the kernel has to find and clear fresh pages, and would evict other files.

use hashlink::LruCache;
use kepler_types::version::Dot;
use parking_lot::Mutex;

/// The bytes of one version that stay cached.
const CACHED_BYTES: u64 = 64 << 20;

/// The most versions that are tracked. One that was forgotten starts again at zero.
const MAX_VERSIONS: usize = 256;

/// The bytes written for each recent version.
pub(super) struct PageCachePolicy(Mutex<LruCache<Dot, u64>>);

impl PageCachePolicy {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::new(MAX_VERSIONS)))
    }

    /// Counts a chunk of this version, and returns whether it stays cached.
    pub(super) fn admit(&self, version: Dot, size: u64) -> bool {
        let mut written = self.0.lock();
        let total = written.get(&version).map_or(size, |before| before.saturating_add(size));
        written.insert(version, total);
        total <= CACHED_BYTES
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::version::Origin;

    use super::*;

    #[test]
    fn only_the_beginning_of_a_large_file_is_cached_while_small_ones_are_written() {
        let origin = Origin { node: "a".parse().expect("a node id"), generation: 1 };
        let caching = PageCachePolicy::new();
        for chunk in 1..1_000 {
            assert_eq!(caching.admit(Dot { origin, sequence: 0 }, 4 << 20), chunk <= 16, "chunk {chunk}");
            assert!(caching.admit(Dot { origin, sequence: chunk }, 4 << 20));
        }
        assert_eq!(caching.0.lock().len(), MAX_VERSIONS);
    }
}
