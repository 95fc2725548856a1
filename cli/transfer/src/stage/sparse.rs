//! Writes a file with holes in place of blocks of zeros.

use std::fs::File;
use std::io::{self, Write};

use kepler_local::platform::files;

/// The block size of common file systems, in bytes.
const BLOCK: usize = 4096;

/// Appends to a file. A hole at the end counts towards the file's length after `flush`.
pub struct Sparse<'a> {
    file: &'a File,
    /// Where the next byte goes.
    pub position: u64,
}

impl<'a> Sparse<'a> {
    /// Continues `file`, which has exactly `length` bytes.
    pub const fn new(file: &'a File, length: u64) -> Self {
        Self { file, position: length }
    }
}

impl Write for Sparse<'_> {
    /// Takes the leading run of blocks that are all zeros, or that all hold data.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_hole = |block: &[u8]| *block == [0; BLOCK][..block.len()];
        let to_boundary = BLOCK - (self.position % BLOCK as u64) as usize;
        let (first, rest) = bytes.split_at(to_boundary.min(bytes.len()));
        let hole = is_hole(first);
        let alike = rest.chunks(BLOCK).take_while(|block| is_hole(block) == hole);
        let length = first.len() + alike.map(<[u8]>::len).sum::<usize>();
        if !hole {
            files::write_at(self.file, &bytes[..length], self.position)?;
        }
        self.position += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.file.metadata()?.len() < self.position { self.file.set_len(self.position) } else { Ok(()) }
    }
}

// The file systems of macOS and Windows do not keep small holes.
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn zeros_take_no_space_and_read_back() {
        let mut bytes = vec![0; 4 << 20];
        for at in [1, 4095, 4096, 1_000_000] {
            bytes[at] = 7;
        }
        for piece in [1000, BLOCK, bytes.len()] {
            let file = tempfile::NamedTempFile::new().expect("a file");
            let mut sparse = Sparse::new(file.as_file(), 0);
            bytes.chunks(piece).try_for_each(|piece| sparse.write_all(piece)).expect("written");
            sparse.flush().expect("flushed");
            assert!(std::fs::read(&file).expect("there") == bytes, "pieces of {piece}");
            assert!(file.path().metadata().expect("there").blocks() * 512 < 1 << 20);
        }
    }
}
