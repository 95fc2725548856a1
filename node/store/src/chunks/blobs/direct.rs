//! Writing past the page cache (`O_DIRECT`), for copies that peers send.
//!
//! A client that reads a new chunk most likely asks the node that it uploaded to. On the other nodes, caching the chunk would
//! only cost time. Direct writes are not durable by themselves: the file is synced like any other.

use std::fs::File;
use std::io::{self, IoSlice, Write as _};

use kepler_base::entry::ALIGNMENT;
use rustix::fs::{OFlags, fcntl_setfl};

/// A new file that is written from its first byte to its last: directly, until bytes come that cannot be.
pub(super) struct Appender {
    pub(super) file: File,
    is_direct: bool,
}

impl Appender {
    /// Through the page cache.
    pub(super) const fn buffered(file: File) -> Self {
        Self { file, is_direct: false }
    }

    /// Past it, where the file system can do that.
    pub(super) fn direct(file: File) -> Self {
        Self { is_direct: fcntl_setfl(&file, OFlags::DIRECT).is_ok(), file }
    }

    pub(super) fn append(&mut self, pieces: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let pieces = pieces.iter().map(AsRef::as_ref).filter(|piece| !piece.is_empty());
        let mut slices: Vec<IoSlice<'_>> = pieces.map(IoSlice::new).collect();
        let mut left = &mut slices[..];
        while !left.is_empty() {
            let aligned = left.iter().take_while(|slice| is_aligned(slice)).count();
            if aligned == 0 {
                self.go_buffered()?;
            }
            match self.file.write_vectored(if self.is_direct { &left[..aligned] } else { left }) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => IoSlice::advance_slices(&mut left, written),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // This disk has larger blocks.
                Err(error) if self.is_direct && error.kind() == io::ErrorKind::InvalidInput => {
                    self.go_buffered()?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn go_buffered(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_direct) {
            fcntl_setfl(&self.file, OFlags::empty())?;
        }
        Ok(())
    }
}

fn is_aligned(bytes: &[u8]) -> bool {
    bytes.as_ptr().addr().is_multiple_of(ALIGNMENT) && bytes.len().is_multiple_of(ALIGNMENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_all_pieces_however_they_lie_in_memory() -> io::Result<()> {
        const A: usize = ALIGNMENT;
        let memory: Vec<u8> = (0..9 * A).map(|at| (at / 7) as u8).collect();
        let memory = &memory[memory.as_ptr().align_offset(A)..];
        let folder = tempfile::tempdir()?;
        for (pieces, are_aligned) in [
            ([0..A, A..A, 2 * A..5 * A], true),
            ([0..A, A..3 * A, 4 * A..5 * A + 9], false),
            ([0..A, 1..A + 1, 0..A], false),
            ([0..9, 0..A, 0..A], false),
        ] {
            let (path, pieces) = (folder.path().join("chunk"), pieces.map(|piece| &memory[piece]));
            let mut appender = Appender::direct(File::create(&path)?);
            let can_be_direct = appender.is_direct;
            appender.append(&pieces)?;
            appender.append(&pieces)?;
            assert_eq!(appender.is_direct, can_be_direct && are_aligned);
            assert!(std::fs::read(&path)? == pieces.concat().repeat(2));
        }
        Ok(())
    }
}
