//! Thumbnails on disk, in a folder of their own that the store never reads. It can be deleted at any time.
//!
//! Files are not synced. Each ends in a checksum of its name and content, so one that a crash has damaged is made again. All
//! methods block.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use hashlink::LruCache;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prometheus_client::metrics::gauge::Gauge;
use tracing::warn;

/// How long an unused thumbnail stays, so that those of deleted files do not stay for ever.
const KEPT_FOR: Duration = Duration::from_secs(30 * 86_400);

/// Files are counted in multiples of this. It also bounds their number, and so the memory of the index.
const BLOCK_BYTES: u64 = 8 << 10;

/// A least-recently-used cache of files.
pub struct Cache {
    folder: PathBuf,
    max_bytes: u64,
    /// Read from the folder at the first use.
    index: Mutex<Option<Index>>,
    gauge: Gauge,
}

struct Index {
    /// The size and last use of each file.
    files: LruCache<String, (u64, SystemTime)>,
    bytes: u64,
}

impl Cache {
    /// A cache of at most `max_bytes`, which reports its size in `gauge`.
    pub fn new(folder: PathBuf, max_bytes: u64, gauge: Gauge) -> Self {
        Self { folder, max_bytes, index: Mutex::default(), gauge }
    }

    /// The value of a key, if it is there and intact.
    pub fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.index().files.get_mut(key)?.1 = SystemTime::now();
        let mut value = fs::read(self.folder.join(key)).ok()?;
        let stored = value.split_off(value.len().checked_sub(4)?);
        (stored == checksum(key, &value)).then_some(value)
    }

    /// Stores a value, and evicts others to make room. `key` must be a plain file name.
    pub fn put(&self, key: &str, value: &[u8]) -> io::Result<()> {
        let content = [value, &checksum(key, value)].concat();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.folder);
        let written = created.and_then(|()| fs::write(self.folder.join(key), &content));
        // A write that failed may have left a part of the file, so it is counted too.
        let mut index = self.index();
        index.insert(key.to_owned(), content.len() as u64, SystemTime::now());
        self.evict(&mut index, self.max_bytes, SystemTime::UNIX_EPOCH);
        written
    }

    /// Removes what has not been used for long at `now`, or everything if the disk is `nearly_full`.
    pub fn sweep(&self, now: SystemTime, nearly_full: bool) {
        self.evict(&mut self.index(), if nearly_full { 0 } else { self.max_bytes }, now - KEPT_FOR);
    }

    fn evict(&self, index: &mut Index, max_bytes: u64, unused_since: SystemTime) {
        while index.files.iter().next().is_some_and(|(_, (_, used))| *used < unused_since)
            || index.bytes > max_bytes
        {
            let Some((key, (bytes, _))) = index.files.remove_lru() else { break };
            index.bytes -= bytes;
            if let Err(error) = fs::remove_file(self.folder.join(&key))
                && error.kind() != io::ErrorKind::NotFound
            {
                warn!(%error, key, "could not remove a cached thumbnail");
            }
        }
        self.gauge.set(index.bytes as i64);
    }

    fn index(&self) -> MappedMutexGuard<'_, Index> {
        MutexGuard::map(self.index.lock(), |index| index.get_or_insert_with(|| self.read_folder()))
    }

    /// The files of an earlier run, as if each was last used when it was written.
    fn read_folder(&self) -> Index {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| {
            let metadata = entry.metadata().ok()?;
            Some((metadata.modified().ok()?, entry.file_name().into_string().ok()?, metadata.len()))
        });
        let mut files: Vec<_> = files.collect();
        files.sort_unstable();
        let mut index = Index { files: LruCache::new_unbounded(), bytes: 0 };
        files.into_iter().for_each(|(written, key, bytes)| index.insert(key, bytes, written));
        index
    }
}

impl Index {
    fn insert(&mut self, key: String, bytes: u64, used: SystemTime) {
        let bytes = bytes.max(1).next_multiple_of(BLOCK_BYTES);
        self.bytes += bytes;
        self.bytes -= self.files.insert(key, (bytes, used)).map_or(0, |(replaced, _)| replaced);
    }
}

fn checksum(key: &str, value: &[u8]) -> [u8; 4] {
    (crc_fast::crc32_iscsi(key.as_bytes()) ^ crc_fast::crc32_iscsi(value)).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_survives_a_restart_and_detects_damage() {
        let data = tempfile::tempdir().unwrap();
        let folder = data.path().join("thumbnails");
        let open = || Cache::new(folder.clone(), 2 * BLOCK_BYTES, Gauge::default());
        let files = || fs::read_dir(&folder).unwrap().count();
        let cache = open();
        cache.put("a", b"A").unwrap();
        cache.put("b", b"B").unwrap();
        assert_eq!(cache.get("a").unwrap(), b"A");
        cache.put("c", b"C").unwrap();
        assert_eq!((cache.get("b"), files(), cache.gauge.get()), (None, 2, 2 * BLOCK_BYTES as i64));

        let cache = open();
        assert_eq!(cache.get("c").unwrap(), b"C");
        for damaged in [Vec::new(), vec![0; 5], fs::read(folder.join("c")).unwrap()] {
            fs::write(folder.join("a"), damaged).unwrap();
            assert_eq!(cache.get("a"), None);
        }
        cache.sweep(SystemTime::now(), false);
        assert_eq!(files(), 2);
        cache.sweep(SystemTime::now() + 2 * KEPT_FOR, false);
        assert_eq!(files(), 0);

        fs::remove_dir(&folder).unwrap();
        cache.put("a", b"A").unwrap();
        cache.sweep(SystemTime::now(), true);
        assert_eq!(files(), 0);
    }
}
