//! Remembers the files that were just hashed for a promise. A conversion has every holder of an old piece ask for the same
//! promises within seconds, and one hash serves them all.
//!
//! A hash is reused only while the file system shows the file unchanged and no read of it has failed. Reuse does not extend it.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use hashlink::LruCache;
use kepler_chunks::replicator::rules::{PROMISE, PROMISE_VALID};
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use parking_lot::Mutex;

/// How long a hash is reused. A release that relies on it then still falls within [`PROMISE`] of the hash.
const REUSED_FOR: Duration = PROMISE.saturating_sub(PROMISE_VALID);

/// The most files that are remembered; others are hashed again.
const MOST: usize = 4096;

/// The metadata that changes when a file is written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileState {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl FileState {
    /// The length of the file.
    pub(crate) const fn length(&self) -> u64 {
        self.size
    }

    /// When the file was written, in milliseconds of the wall clock.
    pub(crate) const fn modified_millis(&self) -> i64 {
        self.modified.0.saturating_mul(1_000).saturating_add(self.modified.1 / 1_000_000)
    }
}

impl From<Metadata> for FileState {
    fn from(file: Metadata) -> Self {
        Self {
            device: file.dev(),
            inode: file.ino(),
            size: file.size(),
            modified: (file.mtime(), file.mtime_nsec()),
            changed: (file.ctime(), file.ctime_nsec()),
        }
    }
}

/// The files that were found intact, each with its state and the time before it was read.
pub(crate) struct VerifiedFiles(Mutex<LruCache<ChunkId, (FileState, Instant)>>);

impl VerifiedFiles {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::new(MOST)))
    }

    /// Whether the chunk's file was intact in this `state` less than [`REUSED_FOR`] ago.
    pub fn is_fresh(&self, id: &ChunkId, state: FileState, now: Instant) -> bool {
        self.0.lock().get(id).is_some_and(|(then, at)| *then == state && now.since(*at) < REUSED_FOR)
    }

    pub fn note(&self, id: ChunkId, state: FileState, at: Instant) {
        self.0.lock().insert(id, (state, at));
    }

    pub(super) fn forget(&self, id: &ChunkId) {
        self.0.lock().remove(id);
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    const STATE: FileState = FileState { device: 1, inode: 2, size: 3, modified: (4, 5), changed: (6, 7) };

    fn id(number: usize) -> ChunkId {
        ChunkId::of(Codec::Raw, &number.to_be_bytes())
    }

    #[test]
    fn a_hash_expires_however_often_it_is_reused() {
        let hashed = VerifiedFiles::new();
        hashed.note(id(0), STATE, Instant::ZERO);
        assert!(hashed.is_fresh(&id(0), STATE, Instant::ZERO + REUSED_FOR / 2));
        assert!(!hashed.is_fresh(&id(0), STATE, Instant::ZERO + REUSED_FOR));
    }

    #[test]
    fn the_oldest_hash_is_forgotten_above_the_limit() {
        let hashed = VerifiedFiles::new();
        (0..=MOST).for_each(|number| hashed.note(id(number), STATE, Instant::ZERO));
        assert!(!hashed.is_fresh(&id(0), STATE, Instant::ZERO));
        assert!(hashed.is_fresh(&id(1), STATE, Instant::ZERO));
    }
}
