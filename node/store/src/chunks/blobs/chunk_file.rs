//! Opens the file of a chunk or shard, which is plain or [compressed](compression).
//!
//! The file decides its form. Its row may come from an older database.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use kepler_chunks::compression::{
    self, FRAME_BYTES, FrameDecoder, FrameTable, MAX_FILE_BYTES, MAX_TABLE_BYTES, StoredSize,
    may_be_compressed,
};
use kepler_types::chunk::ChunkId;
use rustix::buffer::spare_capacity;
use rustix::io::{Errno, ReadWriteFlags, pread, preadv2};

use crate::error::{DiskError, ReadError};

/// An open file of a piece, from which parts are read.
#[derive(Debug)]
pub(super) struct ChunkFile {
    file: File,
    length: u64,
    /// `None` if it is plain.
    table: Option<FrameTable>,
}

/// Whether a read may block its thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    Blocking,
    /// It fails unless the bytes are plain and in the page cache.
    Cached,
}

impl ChunkFile {
    /// A damaged table is an error of the kind [`ErrorKind::InvalidData`].
    pub(super) fn open(path: &Path, id: ChunkId) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let mut table = None;
        if may_be_compressed(length) {
            let tail = read_at(&file, length.saturating_sub(MAX_TABLE_BYTES as u64), MAX_TABLE_BYTES)?;
            table = FrameTable::parse(id, length, &tail).map_err(invalid_data)?;
        }
        Ok(Self { file, length, table })
    }

    pub(super) fn size(&self) -> StoredSize {
        StoredSize {
            plain: self.table.as_ref().map_or(self.length, FrameTable::plain_size),
            on_disk: self.length,
        }
    }

    /// Whether it still has a name, and the length that it was opened with.
    pub(super) fn is_current(&self) -> bool {
        self.file.metadata().is_ok_and(|now| now.nlink() > 0 && now.len() == self.length)
    }

    /// Reads the plain bytes of `part`, in pieces that end at multiples of [`FRAME_BYTES`]. `part` must lie within the piece.
    pub(super) fn read(&self, part: Range<u64>, mode: ReadMode) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        let frame_bytes = FRAME_BYTES as u64;
        let mut decoder = None;
        (part.start / frame_bytes..part.end.div_ceil(frame_bytes)).map(move |index| {
            let frame_start = index * frame_bytes;
            let from = part.start.max(frame_start);
            let wanted = (part.end.min(frame_start + frame_bytes) - from) as usize;
            let bytes = match (&self.table, mode) {
                (None, ReadMode::Blocking) => read_at(&self.file, from, wanted)?,
                (None, ReadMode::Cached) => read_cached(&self.file, from, wanted)?,
                (Some(_), ReadMode::Cached) => return Err(ErrorKind::WouldBlock.into()),
                (Some(table), ReadMode::Blocking) => {
                    let mut plain =
                        self.read_frame(table, index as usize, decoder.get_or_insert_default())?;
                    plain.drain(..(from - frame_start) as usize);
                    plain.truncate(wanted);
                    plain
                }
            };
            if bytes.len() == wanted { Ok(bytes) } else { Err(ErrorKind::UnexpectedEof.into()) }
        })
    }

    fn read_frame(
        &self,
        table: &FrameTable,
        index: usize,
        decoder: &mut FrameDecoder,
    ) -> io::Result<Vec<u8>> {
        let place = table.place(index);
        let frame = read_at(&self.file, place.start, (place.end - place.start) as usize)?;
        let mut plain = vec![0; FRAME_BYTES.min(table.plain_size() as usize - index * FRAME_BYTES)];
        table.decode(decoder, index, &frame, &mut plain).map_err(invalid_data)?;
        Ok(plain)
    }
}

/// The size of a piece's file of `length` bytes. One whose table cannot be read counts as plain, until the scrub has read it.
pub(super) fn size_of(path: &Path, id: ChunkId, length: u64) -> StoredSize {
    if may_be_compressed(length)
        && let Ok(file) = ChunkFile::open(path, id)
    {
        return file.size();
    }
    StoredSize::uncompressed(length)
}

/// All plain bytes of a piece's file, not yet verified.
pub(crate) fn read_whole(path: &Path, id: ChunkId) -> Result<Vec<u8>, ReadError> {
    let read = || {
        let file = File::open(path)?;
        // One byte more shows that a file is too long.
        let most = file.metadata()?.len().min(MAX_FILE_BYTES as u64) + 1;
        read_at(&file, 0, most as usize)
    };
    match read() {
        Ok(bytes) => Ok(compression::plain_bytes(id, bytes)?),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(ReadError::Missing(id)),
        Err(error) => Err(DiskError::when("read", path)(error).into()),
    }
}

fn invalid_data(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

/// Reads what the page cache has of so many bytes, and waits for no disk.
fn read_cached(file: &File, from: u64, most: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; most];
    let read = preadv2(file, &mut [io::IoSliceMut::new(&mut bytes)], from, ReadWriteFlags::NOWAIT)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Reads so many bytes of a file in one go; fewer where it ends before them.
pub(super) fn read_at(file: &File, from: u64, most: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(most);
    while bytes.len() < most {
        let next = from + bytes.len() as u64;
        match pread(file, spare_capacity(&mut bytes), next) {
            Ok(0) => break,
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    bytes.truncate(most);
    Ok(bytes)
}
