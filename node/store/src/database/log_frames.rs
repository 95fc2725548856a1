//! Joins the frames of a commit, which SQLite would append to its log with two system calls each.
//!
//! A frame is a header and a page, and the header of a transaction's last frame says so. Everything is written during the
//! call for that frame's page. So SQLite learns of a failure in time, and nothing is held back when it syncs the log or shows
//! it to readers.

use std::io;
use std::os::fd::RawFd;

const LOG_HEADER: u64 = 32;
const FRAME_HEADER: usize = 24;
const PAGE: usize = 4096;
const FRAME: usize = FRAME_HEADER + PAGE;

/// The most frames in one write.
const MAX_FRAMES: usize = 64;

/// Writes all bytes at an offset of a file.
type WriteAll<'a> = &'a mut dyn FnMut(RawFd, u64, &[u8]) -> io::Result<()>;

/// Consecutive frames that are not written yet.
#[derive(Default)]
pub(super) struct FrameBuffer {
    /// From the start of a commit to its last frame.
    is_open: bool,
    file: RawFd,
    offset: u64,
    bytes: Vec<u8>,
}

impl FrameBuffer {
    pub fn begin_commit(&mut self) {
        self.is_open = true;
    }

    /// Returns whether all that was taken has been written. Only a failed commit leaves anything, which is dropped.
    pub fn end_commit(&mut self) -> bool {
        let is_written = self.bytes.is_empty();
        self.is_open = false;
        self.bytes.clear();
        is_written
    }

    /// Takes over one of SQLite's writes. On `false`, all earlier ones are written, and the caller does this one.
    pub fn take(&mut self, file: RawFd, offset: u64, bytes: &[u8], write: WriteAll<'_>) -> io::Result<bool> {
        if !self.is_open {
            return Ok(false);
        }
        if self.bytes.is_empty() {
            self.file = file;
            self.offset = offset;
        }
        let is_next = file == self.file && offset == self.offset + self.bytes.len() as u64;
        let is_header = bytes.len() == FRAME_HEADER && offset % FRAME as u64 == LOG_HEADER;
        let is_page = bytes.len() == PAGE && self.bytes.len() % FRAME == FRAME_HEADER;
        if !(is_next && (is_header || is_page)) {
            // A header without its page means another page size, whose last frame would go unnoticed.
            self.is_open = self.bytes.len().is_multiple_of(FRAME);
            self.flush(write)?;
            return Ok(false);
        }
        self.bytes.extend_from_slice(bytes);
        if is_page {
            let header = &self.bytes[self.bytes.len() - FRAME..];
            let is_last = header[4..8] != [0; 4];
            self.is_open = !is_last;
            if is_last || self.bytes.len() == MAX_FRAMES * FRAME {
                self.flush(write)?;
            }
        }
        Ok(true)
    }

    fn flush(&mut self, write: WriteAll<'_>) -> io::Result<()> {
        if !self.bytes.is_empty() {
            write(self.file, self.offset, &self.bytes)?;
            self.bytes.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(buffer: &mut FrameBuffer, frames: usize, write: WriteAll<'_>) -> io::Result<()> {
        buffer.begin_commit();
        assert!(!buffer.take(3, 0, &[0; LOG_HEADER as usize], write)?);
        for frame in 0..frames {
            let offset = LOG_HEADER + (frame * FRAME) as u64;
            assert!(buffer.take(3, offset, &[u8::from(frame + 1 == frames); FRAME_HEADER], write)?);
            assert!(buffer.take(3, offset + FRAME_HEADER as u64, &[7; PAGE], write)?);
        }
        Ok(())
    }

    #[test]
    fn frames_are_written_at_the_limit_and_with_the_last_one() {
        let mut buffer = FrameBuffer::default();
        let mut writes = Vec::new();
        let mut write = |_, offset, bytes: &[u8]| {
            writes.push((offset as usize / FRAME, bytes.len() / FRAME));
            Ok(())
        };
        commit(&mut buffer, MAX_FRAMES + 3, &mut write).unwrap();
        let is_held = buffer.take(3, LOG_HEADER, &[0; FRAME_HEADER], &mut write).unwrap();
        assert!(!is_held, "SQLite may then correct checksums");
        assert!(buffer.end_commit());
        assert_eq!(writes, [(0, MAX_FRAMES), (MAX_FRAMES, 3)]);
    }

    #[test]
    fn a_failed_write_fails_its_commit_and_leaves_nothing_for_the_next() {
        let mut buffer = FrameBuffer::default();
        commit(&mut buffer, 2, &mut |_, _, _| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert!(!buffer.end_commit());
        assert!(buffer.bytes.is_empty());
    }
}
