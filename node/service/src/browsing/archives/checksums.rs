//! Remembers the CRC-32 of the files that archives have sent.
//!
//! A ZIP file ends with the checksums of all its members, and the store does not keep them. Without this cache, a resumed
//! download would read every file that it skips.

use crc_fast::{CrcAlgorithm, Digest};
use hashlink::LruCache;
use kepler_types::chunk::ChunkId;
use parking_lot::Mutex;

/// The checksum of the first bytes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prefix {
    pub bytes: u64,
    pub crc: u32,
}

impl Prefix {
    /// Adds the part of `piece` that continues the prefix, if there is one. The piece starts at `offset` in the file.
    pub fn extend(&mut self, offset: u64, piece: &[u8]) {
        if (offset..offset + piece.len() as u64).contains(&self.bytes) {
            let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32IsoHdlc, (!self.crc).into());
            digest.update(&piece[(self.bytes - offset) as usize..]);
            *self = Self { bytes: offset + piece.len() as u64, crc: digest.finalize() as u32 };
        }
    }
}

/// The longest known prefix of the most recently sent files, by their root and size.
pub struct Checksums(Mutex<LruCache<(ChunkId, u64), Prefix>>);

impl Checksums {
    pub fn new(max_files: usize) -> Self {
        Self(Mutex::new(LruCache::new(max_files)))
    }

    pub fn get(&self, root: ChunkId, size: u64) -> Prefix {
        self.0.lock().get(&(root, size)).copied().unwrap_or_default()
    }

    pub fn remember(&self, root: ChunkId, size: u64, prefix: Prefix) {
        let mut files = self.0.lock();
        if prefix.bytes > files.get(&(root, size)).map_or(0, |known| known.bytes) {
            files.insert((root, size), prefix);
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn a_prefix_grows_only_without_gaps_and_the_cache_is_bounded() {
        let mut prefix = Prefix::default();
        for (offset, piece) in [(0, "123"), (5, "67"), (0, "12"), (2, "3456"), (6, "789")] {
            prefix.extend(offset, piece.as_bytes());
        }
        assert_eq!(prefix, Prefix { bytes: 9, crc: 0xcbf4_3926 });

        let (checksums, root) = (Checksums::new(2), ChunkId::of(Codec::Raw, b"x"));
        (10..13).for_each(|size| checksums.remember(root, size, prefix));
        checksums.remember(root, 12, Prefix { bytes: 1, crc: 1 });
        assert_eq!([10, 11, 12].map(|size| checksums.get(root, size)), [Prefix::default(), prefix, prefix]);
    }
}
