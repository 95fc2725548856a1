//! Block checksums, which let a client's read be verified without hashing the chunk. A packed chunk is one block.
//!
//! Hashing a chunk takes ten times as long as checking all its blocks. The checksums are computed from bytes that were
//! verified, on arrival or during a scrub. If a block fails its checksum, the reader falls back to the whole chunk and its CID.

use std::ops::Range;

use kepler_api::DiskId;
use kepler_types::chunk::{ChunkId, Verifier};
use kepler_types::crc::Crc64;
use rusqlite::{Connection, params};

use super::IN_DATABASE;
use super::chunk_file::{ChunkFile, ReadMode};
use crate::database::columns::{one, saturate};
use crate::error::DatabaseError;

/// Bytes of a block; the last of a chunk may have fewer.
pub(super) const BLOCK: usize = 64 << 10;

/// Sums the blocks of bytes that come in pieces.
#[derive(Default)]
pub(super) struct BlockHasher {
    /// Of the block that is not full, with how many bytes it has.
    open: Option<(Crc64, usize)>,
    sums: Vec<u8>,
}

impl BlockHasher {
    pub(super) fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (mut digest, filled) = self.open.take().unwrap_or_default();
            let (now, later) = bytes.split_at(bytes.len().min(BLOCK - filled));
            digest.update(now);
            bytes = later;
            match filled + now.len() {
                BLOCK => self.sums.extend(digest.value().to_le_bytes()),
                filled => self.open = Some((digest, filled)),
            }
        }
    }

    /// Hands bytes to a verifier, and sums them. If the verifier computes a CRC, the checksum of a whole block follows from
    /// the CRCs before and after it, which saves a second pass.
    pub(super) fn update_with(&mut self, verifier: &mut Verifier, bytes: &[u8]) {
        for block in bytes.chunks(BLOCK) {
            let before = verifier.crc().filter(|_| self.open.is_none() && block.len() == BLOCK);
            verifier.update(block);
            match before.zip(verifier.crc()) {
                Some((before, after)) => {
                    // Concatenation adds the second CRC by XOR, so adding the whole's instead leaves the second.
                    self.sums.extend(Crc64::concatenate(before, after, BLOCK as u64).to_le_bytes())
                }
                None => self.update(block),
            }
        }
    }

    /// The checksums, one after another.
    pub(super) fn finish(mut self) -> Vec<u8> {
        if let Some((digest, _)) = self.open {
            self.sums.extend(digest.value().to_le_bytes());
        }
        self.sums
    }
}

/// Whether a chunk of `size` bytes is read by its checksums. For a smaller one, they would save too little for their row.
pub const fn has_block_sums(size: u64) -> bool {
    size > IN_DATABASE as u64
}

/// The checksums of a chunk's bytes.
pub fn block_sums(bytes: &[u8]) -> Vec<u8> {
    let mut summing = BlockHasher::default();
    summing.update(bytes);
    summing.finish()
}

/// Stores the checksums of a chunk, unless they are empty or already stored.
pub fn note_block_sums(db: &Connection, id: &ChunkId, sums: &[u8]) -> rusqlite::Result<()> {
    if sums.is_empty() {
        return Ok(());
    }
    let sql = "INSERT OR FAIL INTO blocks (chunk_id, sums) SELECT id, ?2 FROM chunks WHERE id = ?1 ON CONFLICT DO NOTHING";
    db.prepare_cached(sql)?.execute(params![id.to_string(), sums]).map(drop)
}

/// The stored checksums of a chunk of `size` bytes, and the disk of its file.
pub(super) fn load(
    db: &Connection,
    id: &ChunkId,
    size: u64,
) -> Result<Option<(Vec<u8>, DiskId)>, DatabaseError> {
    let sql = "SELECT sums, disk FROM blocks JOIN chunks ON id = chunk_id WHERE chunk_id = ?1 AND gone = 0 AND size = ?2";
    one(db, sql, params![id.to_string(), saturate(size)], |row| Ok((row.get(0)?, DiskId(row.get(1)?))))
}

/// Reads `part` in pieces; `None` if the piece has another size, its file was unlinked or cannot be read, or a block fails
/// its checksum.
pub(super) fn read(
    file: &ChunkFile,
    size: u64,
    part: Range<u64>,
    sums: &[u8],
    mode: ReadMode,
) -> Option<Vec<Vec<u8>>> {
    if part.end > size || part.is_empty() || file.size().plain != size {
        return None;
    }
    let block = BLOCK as u64;
    let first = part.start / block;
    let mut from = first * block;
    let mut expected = sums.chunks_exact(8).skip(first as usize);
    let mut pieces = Vec::new();
    for bytes in file.read(from..part.end.next_multiple_of(block).min(size), mode) {
        let mut bytes = bytes.ok()?;
        let holds = |block| expected.next() == Some(&Crc64::of(block).to_le_bytes());
        if !bytes.chunks(BLOCK).all(holds) {
            return None;
        }
        let next = from + bytes.len() as u64;
        bytes.truncate((part.end - from) as usize);
        bytes.drain(..part.start.saturating_sub(from) as usize);
        // Memory budgets count its length, not its capacity.
        bytes.shrink_to_fit();
        pieces.push(bytes);
        from = next;
    }
    // Last: a file system on which this may wait has refused to read without waiting.
    file.is_current().then_some(pieces)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_types::chunk::{Chunk, Codec};
    use kepler_types::shard::{Scheme, TRAILER_BYTES};

    use super::*;

    #[test]
    fn a_part_is_read_by_the_blocks_that_it_touches() {
        let bytes: Vec<u8> = (0..9 * BLOCK + 100).map(|i| (i / 7) as u8).collect();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("chunk");
        let size = bytes.len() as u64;
        let mut summing = BlockHasher::default();
        bytes.chunks(50_000).for_each(|piece| summing.update(piece));
        let sums = summing.finish();
        assert_eq!(sums.len(), 10 * 8);
        let part = |range: Range<usize>| {
            let range = range.start as u64..range.end as u64;
            let file = ChunkFile::open(&path, ChunkId::LEAST).unwrap();
            read(&file, size, range, &sums, ReadMode::Blocking).map(|pieces| pieces.concat())
        };
        std::fs::write(&path, &bytes).unwrap();
        for range in [
            0..1,
            0..bytes.len(),
            BLOCK - 1..BLOCK + 1,
            9 * BLOCK..9 * BLOCK + 100,
            7..8 * BLOCK + 1,
            2 * BLOCK + 5..3 * BLOCK,
        ] {
            assert_eq!(part(range.clone()).unwrap(), bytes[range.clone()], "{range:?}");
        }
        assert_eq!(part(0..bytes.len() + 1), None);
        let mut rotten = bytes.clone();
        rotten[BLOCK + 9] ^= 1;
        std::fs::write(&path, &rotten).unwrap();
        assert!(part(0..BLOCK).is_some() && part(2 * BLOCK..bytes.len()).is_some());
        assert!(part(BLOCK..BLOCK + 1).is_none() && part(0..bytes.len()).is_none());
        for other in [&bytes[..bytes.len() - 1], &[&bytes[..], b"more"].concat()] {
            std::fs::write(&path, other).unwrap();
            assert_eq!(part(0..1), None, "{} bytes", other.len());
        }
    }

    #[test]
    fn checksums_derived_from_a_verifier_equal_computed_ones() {
        // A shard's trailer ends a block, lies across two, or follows one.
        for size in [5 * BLOCK - TRAILER_BYTES, 5 * BLOCK - 12, 5 * BLOCK - 4, 5 * BLOCK] {
            let bytes: Vec<u8> = (0..size).map(|i| (i % 251) as u8).collect();
            let copy = Chunk::with_checksum(Codec::Raw, bytes.clone().into());
            let hashed = Chunk::new(Codec::Raw, copy.bytes().clone());
            let shard = Chunk::seal(copy.id(), 1, Scheme::TwoPlusOne.shard(0).unwrap(), bytes);
            for chunk in [copy, hashed, shard] {
                for step in [4 * BLOCK, BLOCK + BLOCK / 2, 50_000] {
                    let mut verifier =
                        Verifier::new(chunk.id(), chunk.bytes().len() as u64, chunk.checksum());
                    let mut summing = BlockHasher::default();
                    chunk.bytes().chunks(step).for_each(|piece| summing.update_with(&mut verifier, piece));
                    verifier.finish().unwrap();
                    assert_eq!(summing.finish(), block_sums(chunk.bytes()), "{chunk:?} in pieces of {step}");
                }
            }
        }
    }
}
