//! The disk cache of chunks. Every read verifies the CID, so the folder may be damaged or shared with other mounts. All
//! functions block.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::PathBuf;
use std::time::SystemTime;

use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_transfer::attempts::random_id;
use parking_lot::Mutex;

/// File sizes are rounded up to this to estimate disk usage.
const PAGE: u64 = 4096;

/// A folder of chunks with LRU eviction, by modification time.
pub struct Cache {
    folder: PathBuf,
    pub capacity: u64,
    used: Mutex<u64>,
}

impl Cache {
    pub fn new(folder: PathBuf, capacity: u64) -> Self {
        let cache = Self { folder, capacity, used: Mutex::new(0) };
        *cache.used.lock() = cache.evict();
        cache
    }

    /// Whether the chunk's file exists. It is not verified.
    pub fn has(&self, id: ChunkId) -> bool {
        self.path(id).exists()
    }

    /// `None` if the chunk is missing or corrupt.
    pub fn read(&self, id: ChunkId) -> Option<Chunk> {
        let mut file = File::open(self.path(id)).ok()?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).ok()?;
        // If this fails, the chunk is only evicted sooner.
        let _ = file.set_modified(SystemTime::now());
        Chunk::verify(id, bytes.into()).ok()
    }

    /// Caches a chunk. Errors are ignored, because it can be fetched again.
    pub fn write(&self, chunk: &Chunk) {
        let path = self.path(chunk.id());
        let partial = path.with_extension(random_id());
        if fs::write(&partial, chunk.bytes()).and_then(|()| fs::rename(&partial, &path)).is_err() {
            let _ = fs::remove_file(&partial);
            return;
        }
        let mut used = self.used.lock();
        *used += (chunk.bytes().len() as u64).next_multiple_of(PAGE);
        if *used > self.capacity {
            *used = self.evict();
        }
    }

    fn path(&self, id: ChunkId) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// If the cache exceeds its capacity, evicts chunks until it is 90 % full. Returns the bytes in use.
    fn evict(&self) -> u64 {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| {
            let found = entry.metadata().ok()?;
            Some((found.modified().ok()?, found.len().next_multiple_of(PAGE), entry.path()))
        });
        let mut files: Vec<_> = files.collect();
        let mut used: u64 = files.iter().map(|(_, size, _)| size).sum();
        if used > self.capacity {
            files.sort();
            for (_, size, path) in files {
                if used > self.capacity / 10 * 9 && fs::remove_file(path).is_ok() {
                    used -= size;
                }
            }
        }
        used
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::Codec;

    use super::*;

    #[test]
    fn the_cache_stays_within_its_capacity_and_returns_no_corrupt_chunk() -> std::io::Result<()> {
        let place = tempfile::tempdir()?;
        let cache = Cache::new(place.path().to_owned(), 10 * PAGE);
        let chunks: Vec<Chunk> = (0..50).map(|byte| Chunk::new(Codec::Raw, vec![byte].into())).collect();
        chunks.iter().for_each(|chunk| cache.write(chunk));
        let next = Cache::new(place.path().to_owned(), 10 * PAGE);
        let kept: Vec<Chunk> = chunks.iter().filter_map(|chunk| next.read(chunk.id())).collect();
        assert!((9..=10).contains(&kept.len()), "{}", kept.len());
        fs::write(next.path(kept[0].id()), "rot")?;
        assert!(next.read(kept[0].id()).is_none());
        Ok(())
    }
}
