//! A chunk or shard whose bytes lie in several buffers, so that uploads and downloads pass without being copied.
//!
//! Invariant: as for a [`Chunk`], the id matches the bytes.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::chunk::{Chunk, ChunkId, Codec, Corrupt, Verifier};
use crate::chunker::Leaf;
use crate::crc::Crc64;
use crate::shard::{self, Shard, TRAILER_BYTES};

/// A leaf whose pieces are smaller than this on average is joined. Each piece keeps its whole read buffer in memory, and
/// costs a system call for each copy.
const MIN_MEAN_SLICE: usize = 128 << 10;

/// The bytes of a chunk or a shard in slices, together with their id. Cloning it copies no bytes.
#[derive(Clone)]
pub struct SlicedChunk {
    id: ChunkId,
    slices: Vec<Bytes>,
    checksum: Option<u64>,
    frames: Option<Arc<[Bytes]>>,
}

impl SlicedChunk {
    /// Hashes a leaf to compute its id. Call it on a thread that may block.
    pub fn hash(leaf: Leaf) -> Self {
        let max_slices = leaf.len() / MIN_MEAN_SLICE;
        let mut slices = leaf.into_pieces();
        if slices.len() > max_slices.max(1) {
            slices = vec![join(&slices)];
        }
        let (id, checksum) = ChunkId::with_checksum(Codec::Raw, &slices);
        Self { id, slices, checksum: Some(checksum), frames: None }
    }

    /// Makes a shard of this chunk by appending the trailer to its payload, whose CRC is `payload_crc`.
    #[must_use]
    pub fn seal_shard(&self, shard: Shard, mut payload: Vec<Bytes>, payload_crc: u64) -> Self {
        let payload_bytes = payload.iter().map(|slice| slice.len() as u64).sum();
        let trailer = shard.trailer_by_crc(self.id.digest(), payload_crc, payload_bytes, self.size() as u64);
        payload.push(Bytes::copy_from_slice(&trailer));
        Self { id: self.id.piece(Some(shard)), slices: payload, checksum: None, frames: None }
    }

    /// The chunk's id.
    pub const fn id(&self) -> ChunkId {
        self.id
    }

    /// See [`Chunk::checksum`].
    pub const fn checksum(&self) -> Option<u64> {
        self.checksum
    }

    /// The size in bytes.
    pub fn size(&self) -> usize {
        self.slices.iter().map(Bytes::len).sum()
    }

    /// Its bytes, in order.
    pub fn slices(&self) -> &[Bytes] {
        &self.slices
    }

    /// Adds its compressed form. Each store decodes and verifies the frames before it keeps them.
    pub fn set_frames(&mut self, frames: Arc<[Bytes]>) {
        self.frames = Some(frames);
    }

    /// Its compressed form, if the coordinator has made one for all copies.
    pub fn frames(&self) -> Option<&[Bytes]> {
        self.frames.as_deref()
    }

    /// The bytes that go to a peer which takes the compressed form.
    pub fn transfer_size(&self) -> usize {
        self.frames().unwrap_or(&self.slices).iter().map(Bytes::len).sum()
    }

    /// For a shard, the size of the whole chunk that its trailer gives.
    pub fn whole_size(&self) -> Option<u64> {
        let start = self.size().checked_sub(TRAILER_BYTES)?;
        shard::split(&join(&cut(&self.slices, start..self.size()))).map(|(_, size)| size)
    }

    /// Checks that no bit has flipped in memory since the chunk was hashed. `crc` covers the bytes as the caller used them.
    /// A chunk without a checksum is hashed again.
    ///
    /// # Errors
    /// [`Corrupt`] if the bytes have changed.
    pub fn check_unchanged(&self, crc: u64) -> Result<(), Corrupt> {
        let is_unchanged = match self.checksum {
            Some(checksum) => checksum == Crc64::append(crc, &self.id.checksum_suffix()),
            None => {
                let (id, checksum) = ChunkId::with_checksum(self.id.codec(), &self.slices);
                id == self.id && checksum == Crc64::append(crc, &id.checksum_suffix())
            }
        };
        if is_unchanged { Ok(()) } else { Err(Corrupt { expected: self.id }) }
    }

    /// Its bytes in one buffer: a copy, unless it has one slice.
    pub fn to_bytes(&self) -> Bytes {
        join(&self.slices)
    }

    /// The chunk in one buffer: a copy, unless it has one slice.
    pub fn join(self) -> Chunk {
        Chunk::from_verified(self.id, self.to_bytes(), self.checksum)
    }
}

impl From<Chunk> for SlicedChunk {
    fn from(chunk: Chunk) -> Self {
        Self { id: chunk.id(), checksum: chunk.checksum(), slices: vec![chunk.into_bytes()], frames: None }
    }
}

impl fmt::Debug for SlicedChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SlicedChunk({}, {} bytes)", self.id, self.size())
    }
}

/// A chunk or shard that a peer is sending. Each slice is checked while it is still in the CPU's cache.
pub struct ArrivingChunk {
    id: ChunkId,
    slices: Vec<Bytes>,
    verifier: Verifier,
}

impl ArrivingChunk {
    /// Expects `size` bytes.
    pub fn new(id: ChunkId, size: u64) -> Self {
        Self { id, slices: Vec::new(), verifier: Verifier::new(id, size, None) }
    }

    /// Takes the next bytes.
    pub fn push(&mut self, slice: Bytes) {
        self.verifier.update(&slice);
        self.slices.push(slice);
    }

    /// Ends the check.
    ///
    /// # Errors
    /// [`Corrupt`] if the bytes do not match the id.
    pub fn finish(self) -> Result<SlicedChunk, Corrupt> {
        self.verifier.finish()?;
        Ok(SlicedChunk { id: self.id, slices: self.slices, checksum: None, frames: None })
    }
}

/// Those bytes of `slices` that lie in `range`, in order and not copied.
pub fn cut(slices: &[Bytes], range: Range<usize>) -> Vec<Bytes> {
    let mut within = Vec::new();
    let mut offset = 0;
    for slice in slices {
        let start = range.start.max(offset);
        let end = range.end.min(offset + slice.len());
        if start < end {
            within.push(slice.slice(start - offset..end - offset));
        }
        offset += slice.len();
    }
    within
}

/// The bytes of `slices` in one buffer: a copy, unless there is one slice.
pub fn join(slices: &[Bytes]) -> Bytes {
    match slices {
        [only] => only.clone(),
        _ => slices.concat().into(),
    }
}

impl Leaf {
    /// The bytes in one buffer. They are copied unless they arrived in one piece.
    pub fn into_bytes(self) -> Bytes {
        join(&self.into_pieces())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunker::Chunker;

    const SIZE: usize = 4 * MIN_MEAN_SLICE;

    fn upload() -> Bytes {
        (0..SIZE).map(|at| (at % 251) as u8).collect()
    }

    fn hash_in_pieces_of(upload: &Bytes, step: usize) -> SlicedChunk {
        let mut chunker = Chunker::new(SIZE);
        let mut starts = (0..SIZE).step_by(step);
        SlicedChunk::hash(
            starts.find_map(|at| chunker.cut(&mut upload.slice(at..SIZE.min(at + step)))).unwrap(),
        )
    }

    #[test]
    fn large_pieces_stay_where_they_are_and_small_ones_are_joined() {
        let upload = upload();
        let expected = Chunk::with_checksum(Codec::Raw, upload.clone());
        for (step, slices, is_copy) in [(MIN_MEAN_SLICE, 4, false), (MIN_MEAN_SLICE / 2, 1, true)] {
            let chunk = hash_in_pieces_of(&upload, step);
            assert_eq!(chunk.slices().len(), slices);
            assert_eq!(chunk.slices()[0].as_ptr() != upload.as_ptr(), is_copy);
            assert_eq!(chunk.checksum(), expected.checksum());
            assert_eq!(chunk.join(), expected);
        }
    }

    #[test]
    fn a_range_is_cut_across_slices_and_ends_with_the_chunk() {
        let upload = upload();
        let chunk = hash_in_pieces_of(&upload, MIN_MEAN_SLICE + 1);
        for range in [0..0, 5..9, 7..3 * MIN_MEAN_SLICE, SIZE - 1..SIZE + 9, SIZE + 1..SIZE + 2] {
            let expected = &upload[range.start.min(SIZE)..range.end.min(SIZE)];
            assert!(cut(chunk.slices(), range.clone()).concat() == expected, "{range:?}");
        }
    }

    #[test]
    fn a_bit_that_flips_after_hashing_is_caught_with_and_without_a_checksum() {
        for chunk in [Chunk::with_checksum(Codec::Raw, upload()), Chunk::new(Codec::Raw, upload())] {
            let mut chunk = SlicedChunk::from(chunk);
            assert_eq!(chunk.check_unchanged(Crc64::of(&upload())), Ok(()));
            let mut flipped = upload().to_vec();
            flipped[5] ^= 1;
            let crc = Crc64::of(&flipped);
            assert_eq!(chunk.check_unchanged(crc), Err(Corrupt { expected: chunk.id }), "in a copy");
            chunk.slices = vec![flipped.into()];
            assert_eq!(chunk.check_unchanged(crc), Err(Corrupt { expected: chunk.id }));
        }
    }
}
