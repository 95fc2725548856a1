//! The file of a sealed pack. It is named by the CID of its bytes, and never changes.
//!
//! The chunks come first, without gaps. Then follows a line `ID OFFSET SIZE` for each, and last the offset of those lines in
//! eight digits. So a pack can be read without a database, and a damaged line costs one chunk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use kepler_base::staged::StagedFile;
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use rustix::fs::{Advice, fadvise};

use crate::chunks::blobs::blocks::read_at;
use crate::layout::{Layout, create_folders, if_there, sync_folder};

/// No file is longer.
pub const MAX_BYTES: u64 = 1 << 23;

const TRAILER_BYTES: usize = 8;

/// A chunk in a pack.
#[derive(Clone, Copy, Debug)]
pub struct Slot {
    pub id: ChunkId,
    pub offset: u64,
    pub size: u64,
}

/// A whole pack in memory.
pub struct PackFile {
    pub name: ChunkId,
    pub bytes: Vec<u8>,
    pub slots: Vec<Slot>,
}

impl PackFile {
    pub fn of(chunks: Vec<Chunk>) -> Self {
        let mut bytes = Vec::new();
        let mut slots = Vec::new();
        for chunk in chunks {
            slots.push(Slot { id: chunk.id(), offset: bytes.len() as u64, size: chunk.bytes().len() as u64 });
            bytes.extend_from_slice(chunk.bytes());
        }
        let trailer = format!("{:0TRAILER_BYTES$}", bytes.len());
        for Slot { id, offset, size } in &slots {
            bytes.extend_from_slice(format!("{id} {offset} {size}\n").as_bytes());
        }
        bytes.extend_from_slice(trailer.as_bytes());
        assert!(bytes.len() as u64 <= MAX_BYTES, "a place has 23 bits for the offset");
        Self { name: ChunkId::of(Codec::Raw, &bytes), bytes, slots }
    }

    /// Reads a pack, unverified.
    pub fn read(layout: &Layout, name: ChunkId) -> io::Result<Self> {
        let file = File::open(layout.sealed_pack(&name))?;
        let bytes = read_at(&file, 0, file.metadata()?.len().min(MAX_BYTES) as usize)?;
        let start = bytes.last_chunk::<TRAILER_BYTES>().and_then(|trailer| parse_trailer(trailer));
        let lines = start.and_then(|start| bytes.get(start as usize..)).unwrap_or_default();
        let slots = String::from_utf8_lossy(lines).lines().filter_map(parse_slot).collect();
        Ok(Self { name, bytes, slots })
    }

    pub fn is_intact(&self) -> bool {
        self.name.matches(&self.bytes)
    }

    /// Whether a slot has the bytes of its chunk.
    pub fn has(&self, slot: &Slot) -> bool {
        let range = slot.offset as usize..(slot.offset + slot.size) as usize;
        self.bytes.get(range).is_some_and(|bytes| slot.id.matches(bytes))
    }

    /// Stores it durably in `layout`, once it was read back from the disk under the name `temporary`.
    pub fn write(&self, temporary: &Path, layout: &Layout) -> io::Result<()> {
        let staged = StagedFile::create(temporary, 0o600)?;
        staged.file().write_all(&self.bytes)?;
        staged.file().sync_data()?;
        let _ = fadvise(staged.file(), 0, None, Advice::DontNeed);
        if fs::read(temporary)? != self.bytes {
            return Err(io::Error::other("the disk returns other bytes than were written"));
        }
        create_folders(&layout.sealed_packs())?;
        staged.persist(&layout.sealed_pack(&self.name))?;
        make_durable(layout)
    }
}

/// Makes the names of the packs in `layout` durable.
pub fn make_durable(layout: &Layout) -> io::Result<()> {
    sync_folder(&layout.sealed_packs())?;
    sync_folder(&layout.root)
}

/// The pack that a path is named after.
pub fn name_of(path: &Path) -> Option<ChunkId> {
    path.file_name()?.to_str()?.strip_suffix(".pack")?.parse().ok()
}

/// The packs in `layout`.
pub fn list(layout: &Layout) -> io::Result<BTreeSet<ChunkId>> {
    let mut names = BTreeSet::new();
    for entry in if_there(fs::read_dir(layout.sealed_packs()))?.into_iter().flatten() {
        names.extend(name_of(&entry?.path()));
    }
    Ok(names)
}

/// The unverified bytes of one chunk; fewer if the file ends before them.
pub fn read_slot(path: &Path, offset: u64, size: u64) -> io::Result<Vec<u8>> {
    read_at(&File::open(path)?, offset, size.min(SMALL_BYTES as u64) as usize)
}

/// The slots whose id begins with `prefix`. No chunk is read.
pub fn slots(path: &Path, prefix: &str) -> io::Result<Vec<Slot>> {
    let file = File::open(path)?;
    let end = file.metadata()?.len().min(MAX_BYTES).saturating_sub(TRAILER_BYTES as u64);
    let start = parse_trailer(&read_at(&file, end, TRAILER_BYTES)?).filter(|start| *start < end);
    let start = start.ok_or_else(|| io::Error::other("its list of chunks is damaged"))?;
    let lines = read_at(&file, start, (end - start) as usize)?;
    let lines = String::from_utf8_lossy(&lines);
    Ok(lines.lines().filter(|line| line.starts_with(prefix)).filter_map(parse_slot).collect())
}

fn parse_trailer(trailer: &[u8]) -> Option<u64> {
    str::from_utf8(trailer).ok()?.parse().ok()
}

fn parse_slot(line: &str) -> Option<Slot> {
    let mut words = line.split(' ');
    let id = ChunkId::parse_piece(words.next()?).ok()?;
    let offset = words.next()?.parse().ok()?;
    let size = words.next()?.parse().ok()?;
    (offset < MAX_BYTES && size <= SMALL_BYTES as u64).then_some(Slot { id, offset, size })
}
