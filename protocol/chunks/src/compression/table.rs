//! The end of a compressed file: a skippable zstd frame that lists the other frames. `zstd -d` ignores it.
//!
//! ```text
//! magic (4), length of the rest (4), zeros, for each frame: length (4) and CRC-64 (8), plain size (4), the piece's id as text
//! ```
//!
//! Numbers are little-endian. The id marks a file as compressed, because plain bytes cannot contain their own hash. A magic
//! number could not do that: a user may store a copy of such a file.
//!
//! The zeros make the file one byte shorter than a multiple of 4 KiB, which costs no disk block. So the length alone shows
//! that nearly every plain file is plain, and a scan of a disk need not read them.

use std::ops::Range;

use kepler_types::chunk::{ChunkId, Corrupt};
use kepler_types::crc::Crc64;

use super::{FRAME_BYTES, FrameDecoder, are_frames_of};

/// No table is longer.
pub const MAX_TABLE_BYTES: usize = 8 << 10;

const MAGIC: u32 = 0x184d_2a5b;
const HEADER_BYTES: usize = 8;
const ENTRY_BYTES: usize = 12;
const DISK_BLOCK: u64 = 4 << 10;

/// Whether a file of this length can be compressed.
pub const fn may_be_compressed(file_length: u64) -> bool {
    file_length % DISK_BLOCK == DISK_BLOCK - 1
}

/// The frames of a piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameTable {
    id: ChunkId,
    plain_size: u32,
    frames: Vec<FrameEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FrameEntry {
    length: u32,
    /// Of the frame itself. Some damage to a frame leaves its plain bytes intact, and would otherwise go unnoticed.
    crc: u64,
}

impl FrameTable {
    /// An empty table for a piece of `plain_size` bytes.
    pub const fn new(id: ChunkId, plain_size: u32) -> Self {
        Self { id, plain_size, frames: Vec::new() }
    }

    /// Lists the next frame.
    pub fn push(&mut self, frame: &[u8]) {
        self.frames.push(FrameEntry { length: frame.len() as u32, crc: Crc64::of(frame) });
    }

    /// The bytes that follow the frames in the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut content = Vec::new();
        for frame in &self.frames {
            content.extend(frame.length.to_le_bytes());
            content.extend(frame.crc.to_le_bytes());
        }
        content.extend(self.plain_size.to_le_bytes());
        content.extend(self.id.to_string().into_bytes());
        let unpadded = self.frames_length() + (HEADER_BYTES + content.len()) as u64;
        let zeros = vec![0; (DISK_BLOCK - 1 - unpadded % DISK_BLOCK) as usize];
        let rest = (zeros.len() + content.len()) as u32;
        [&MAGIC.to_le_bytes()[..], &rest.to_le_bytes(), &zeros, &content].concat()
    }

    /// The table of a piece's file; `None` if the file is plain. `tail` is the file, or at least its last [`MAX_TABLE_BYTES`].
    ///
    /// # Errors
    /// The file ends with the id, but not with a table that fits it.
    pub fn parse(id: ChunkId, file_length: u64, tail: &[u8]) -> Result<Option<Self>, Corrupt> {
        if !may_be_compressed(file_length) {
            return Ok(None);
        }
        let Some(before_id) = tail.strip_suffix(id.to_string().as_bytes()) else { return Ok(None) };
        let table = Self::read_entries(id, before_id).ok_or(Corrupt { expected: id })?;
        let encoded = table.encode();
        if !tail.ends_with(&encoded) || table.frames_length() + encoded.len() as u64 != file_length {
            return Err(Corrupt { expected: id });
        }
        Ok(Some(table))
    }

    fn read_entries(id: ChunkId, before_id: &[u8]) -> Option<Self> {
        let (before_size, size) = before_id.split_last_chunk()?;
        let plain_size = u32::from_le_bytes(*size);
        let count = (plain_size as usize).div_ceil(FRAME_BYTES);
        let entries = &before_size[before_size.len().checked_sub(count * ENTRY_BYTES)?..];
        let mut frames = Vec::new();
        for entry in entries.chunks(ENTRY_BYTES) {
            let length = u32::from_le_bytes(*entry.first_chunk()?);
            let crc = u64::from_le_bytes(*entry.last_chunk()?);
            frames.push(FrameEntry { length, crc });
        }
        let is_valid = are_frames_of(frames.iter().map(|frame| frame.length), plain_size.into());
        is_valid.then_some(Self { id, plain_size, frames })
    }

    /// The size of the piece.
    pub const fn plain_size(&self) -> u64 {
        self.plain_size as u64
    }

    /// The bytes of all frames.
    pub fn frames_length(&self) -> u64 {
        self.start_of(self.frames.len())
    }

    /// Where one of the frames lies in the file.
    pub fn place(&self, index: usize) -> Range<u64> {
        self.start_of(index)..self.start_of(index + 1)
    }

    fn start_of(&self, index: usize) -> u64 {
        self.frames[..index].iter().map(|frame| u64::from(frame.length)).sum()
    }

    /// Checks the bytes that were read from a frame's [place](FrameTable::place), and decodes them.
    ///
    /// # Errors
    /// They are not that frame, or do not fill `plain` exactly.
    pub fn decode(
        &self,
        decoder: &mut FrameDecoder,
        index: usize,
        frame: &[u8],
        plain: &mut [u8],
    ) -> Result<(), Corrupt> {
        if Crc64::of(frame) != self.frames[index].crc {
            return Err(Corrupt { expected: self.id });
        }
        decoder.decode(self.id, frame, plain)
    }
}
