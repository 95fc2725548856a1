//! The compressed form of a chunk or shard: independent zstd frames, each of [`FRAME_BYTES`] plain bytes.
//!
//! Ids, checksums and erasure coding are always those of the plain bytes. zstd's output differs between its releases, so
//! two nodes can hold different frames of one piece. A file has its frames and then their [`FrameTable`].

mod table;

use std::ops::AddAssign;

use bytes::Bytes;
use kepler_types::chunk::{ChunkId, Corrupt, MAX_CHUNK_BYTES, SMALL_BYTES};
use kepler_types::sliced::{cut, join};
use zstd::bulk::{Compressor, Decompressor};

pub use self::table::{FrameTable, MAX_TABLE_BYTES, may_be_compressed};

/// The plain bytes of a frame; the last one may have fewer. Larger frames save little, and slow down range reads.
pub const FRAME_BYTES: usize = 256 << 10;

/// No frame is longer. zstd adds less than this to bytes that do not compress.
pub const MAX_FRAME_BYTES: usize = FRAME_BYTES + FRAME_BYTES / 256;

/// No file of a piece is longer, in either form.
pub const MAX_FILE_BYTES: usize = MAX_CHUNK_BYTES / FRAME_BYTES * MAX_FRAME_BYTES + MAX_TABLE_BYTES;

/// Higher levels save little more, at twice the CPU time.
const LEVEL: i32 = 1;

/// The end of each of the first frames is a sample. A file's beginning is often a header that compresses.
const SAMPLED_FRAMES: usize = 4;
const SAMPLE_BYTES: usize = 4 << 10;

/// The size of one or more pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredSize {
    /// The bytes that readers get.
    pub plain: u64,
    /// The bytes that count as used room.
    pub on_disk: u64,
}

impl StoredSize {
    /// The size of bytes that are not compressed.
    pub const fn uncompressed(bytes: u64) -> Self {
        Self { plain: bytes, on_disk: bytes }
    }

    /// What compression saves. It is negative if only the sample has shrunk.
    pub const fn saved(self) -> i64 {
        self.plain.wrapping_sub(self.on_disk).cast_signed()
    }

    /// The plain bytes of such pieces that take `on_disk` bytes.
    pub fn plain_of(self, on_disk: u64) -> u64 {
        scale(on_disk, self.plain, self.on_disk)
    }

    /// The room that `plain` bytes of such pieces take.
    pub fn on_disk_of(self, plain: u64) -> u64 {
        scale(plain, self.on_disk, self.plain)
    }
}

impl AddAssign for StoredSize {
    fn add_assign(&mut self, other: Self) {
        self.plain += other.plain;
        self.on_disk += other.on_disk;
    }
}

/// `bytes` times a fraction, or unchanged if that has no denominator.
pub(crate) fn scale(bytes: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = (u128::from(bytes) * u128::from(numerator)).checked_div(denominator.into());
    scaled.map_or(bytes, |scaled| u64::try_from(scaled).unwrap_or(u64::MAX))
}

/// Whether a piece is large, and a sample of it shrinks by an eighth. `beginning` is all of it, or at least its first MiB.
pub fn is_worthwhile(beginning: &[Bytes]) -> bool {
    let size: usize = beginning.iter().map(Bytes::len).sum();
    if size <= SMALL_BYTES {
        return false;
    }
    let mut encoder = FrameEncoder::default();
    (0..size).step_by(FRAME_BYTES).take(SAMPLED_FRAMES).any(|start| {
        let end = size.min(start + FRAME_BYTES);
        encoder.encode(&join(&cut(beginning, end - SAMPLE_BYTES..end))).len() <= SAMPLE_BYTES / 8 * 7
    })
}

/// Compresses bytes that begin at a frame's boundary, one frame for each step of the iterator.
pub fn compress(slices: &[Bytes]) -> impl Iterator<Item = Bytes> {
    let size: usize = slices.iter().map(Bytes::len).sum();
    let mut encoder = FrameEncoder::default();
    (0..size).step_by(FRAME_BYTES).map(move |start| {
        let plain = join(&cut(slices, start..start + FRAME_BYTES));
        Bytes::copy_from_slice(encoder.encode(&plain))
    })
}

/// Whether frames of these lengths can be those of a piece of `size` bytes.
pub fn are_frames_of(lengths: impl ExactSizeIterator<Item = u32>, size: u64) -> bool {
    lengths.len() as u64 == size.div_ceil(FRAME_BYTES as u64)
        && (SMALL_BYTES as u64 + 1..=MAX_CHUNK_BYTES as u64).contains(&size)
        && lengths.into_iter().all(|length| (1..=MAX_FRAME_BYTES).contains(&(length as usize)))
}

/// The plain bytes of a piece's whole file, in either form. They are not yet verified against the id.
///
/// # Errors
/// The file is compressed and damaged.
pub fn plain_bytes(id: ChunkId, file: Vec<u8>) -> Result<Vec<u8>, Corrupt> {
    let Some(table) = FrameTable::parse(id, file.len() as u64, &file)? else { return Ok(file) };
    let mut decoder = FrameDecoder::default();
    let mut plain = vec![0; table.plain_size() as usize];
    for (index, part) in plain.chunks_mut(FRAME_BYTES).enumerate() {
        let place = table.place(index);
        table.decode(&mut decoder, index, &file[place.start as usize..place.end as usize], part)?;
    }
    Ok(plain)
}

struct FrameEncoder {
    compressor: Compressor<'static>,
    frame: Vec<u8>,
}

impl Default for FrameEncoder {
    fn default() -> Self {
        Self { compressor: Compressor::new(LEVEL).expect("zstd has this level"), frame: Vec::new() }
    }
}

impl FrameEncoder {
    fn encode(&mut self, plain: &[u8]) -> &[u8] {
        self.frame.clear();
        self.frame.reserve(zstd::zstd_safe::compress_bound(plain.len()));
        self.compressor.compress_to_buffer(plain, &mut self.frame).expect("a frame fits within its bound");
        &self.frame
    }
}

/// Decodes frames into the caller's memory. It allocates nothing that a frame's header asks for.
#[derive(Default)]
pub struct FrameDecoder(Decompressor<'static>);

impl FrameDecoder {
    /// Decodes a frame of the piece `id`.
    ///
    /// # Errors
    /// The frame is invalid, or does not fill `plain` exactly.
    pub fn decode(&mut self, id: ChunkId, frame: &[u8], plain: &mut [u8]) -> Result<(), Corrupt> {
        match self.0.decompress_to_buffer(frame, plain) {
            Ok(length) if length == plain.len() => Ok(()),
            _ => Err(Corrupt { expected: id }),
        }
    }
}

#[cfg(test)]
mod tests;
