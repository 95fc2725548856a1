//! Copies what a child process needs of a file into a file in memory, which has no name and needs no cleanup.
//!
//! A video can have any size, so only its start and its index are copied. They keep their offsets, with holes between them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use bytes::{Buf as _, Bytes};
use futures::{Stream, StreamExt as _};

use crate::sandbox::memory_file;
use crate::{Format, NoThumbnail};

const MAX_BYTES: u64 = 128 << 20;

/// How much of a video's frames is copied.
const FRAMES_BYTES: u64 = 16 << 20;

/// The most boxes of an MP4 file in which its index and first frames are looked for.
const MAX_BOXES: usize = 32;

/// The input of a [`Converter`](crate::Converter).
pub struct Excerpt {
    pub(crate) file: File,
    copied: u64,
}

impl Excerpt {
    /// Copies from a file of `size` bytes, of which `read` streams any range.
    pub async fn load<S, R, E>(format: Format, size: u64, read: impl Fn(Range<u64>) -> S) -> Result<Self, E>
    where
        S: Stream<Item = Result<Bytes, R>> + Unpin,
        E: From<R> + From<io::Error> + From<NoThumbnail>,
    {
        let mut excerpt = Self { file: memory_file()?, copied: 0 };
        let start = if matches!(format, Format::Video(_)) { size.min(FRAMES_BYTES) } else { size };
        excerpt.copy::<S, R, E>(0..start, &read).await?;
        if format != Format::MP4 {
            return Ok(excerpt);
        }
        let mut at = 0;
        let mut has_index = false;
        let mut has_frames = false;
        for _ in 0..MAX_BOXES {
            if size - at < 16 || has_index && has_frames {
                break;
            }
            excerpt.copy::<S, R, E>(at.max(start)..at + 16, &read).await?;
            let (kind, length) = excerpt.box_at(at)?;
            let length = length.clamp(8, size - at);
            let wanted = match &kind {
                b"moov" => {
                    has_index = true;
                    length
                }
                b"mdat" if !has_frames => {
                    has_frames = length > 16;
                    length.min(FRAMES_BYTES)
                }
                _ => 0,
            };
            excerpt.copy::<S, R, E>(at.max(start)..at + wanted, &read).await?;
            at += length;
        }
        Ok(excerpt)
    }

    /// A whole file that is in memory.
    pub(crate) fn of(bytes: &[u8]) -> io::Result<Self> {
        let file = memory_file()?;
        file.write_all_at(bytes, 0)?;
        Ok(Self { file, copied: bytes.len() as u64 })
    }

    async fn copy<S, R, E>(&mut self, range: Range<u64>, read: impl Fn(Range<u64>) -> S) -> Result<(), E>
    where
        S: Stream<Item = Result<Bytes, R>> + Unpin,
        E: From<R> + From<io::Error> + From<NoThumbnail>,
    {
        if range.is_empty() {
            return Ok(());
        }
        self.copied += range.end - range.start;
        if self.copied > MAX_BYTES {
            return Err(NoThumbnail::TooManyBytes.into());
        }
        let mut at = range.start;
        let mut pieces = read(range);
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            self.file.write_all_at(&piece, at)?;
            at += piece.len() as u64;
        }
        Ok(())
    }

    /// The type and length of an MP4 box (ISO/IEC 14496-12).
    fn box_at(&self, offset: u64) -> io::Result<([u8; 4], u64)> {
        let mut header = [0; 16];
        self.file.read_exact_at(&mut header, offset)?;
        let mut header = &header[..];
        let length = header.get_u32();
        let kind = header.get_u32().to_be_bytes();
        let length = match length {
            0 => u64::MAX, // To the end of the file.
            1 => header.get_u64(),
            length => length.into(),
        };
        Ok((kind, length))
    }
}
