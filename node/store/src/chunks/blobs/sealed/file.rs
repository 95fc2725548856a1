//! The file of a sealed pack. It is named by the CID of its bytes, and never changes.
//!
//! The chunks come first, without gaps. Then follows a line `ID OFFSET SIZE` for each, and last the offset of those lines in
//! eight digits. So a pack can be read without a database, and a damaged line costs one chunk.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use kepler_staged::StagedFile;
use kepler_types::chunk::{Chunk, ChunkId, Codec, SMALL_BYTES};
use rustix::fs::{Advice, fadvise};

use crate::chunks::blobs::chunk_file::read_at;
use crate::layout::{Layout, create_folders, if_there, sync_folder};

/// No file is longer.
pub const MAX_BYTES: u64 = 1 << 23;

const TRAILER_BYTES: usize = 8;

/// No line is longer.
const LINE_BYTES: usize = 100;

/// The lines and the trailer are within so many bytes of the end.
const TAIL_BYTES: usize = 64 << 10;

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

/// The slots whose id begins with `prefix`. No chunk is read, unless the trailer is damaged.
pub fn slots(path: &Path, prefix: &str) -> io::Result<Vec<Slot>> {
    let file = File::open(path)?;
    let end = file.metadata()?.len().min(MAX_BYTES).saturating_sub(TRAILER_BYTES as u64);
    let start = parse_trailer(&read_at(&file, end, TRAILER_BYTES)?).filter(|start| *start < end);
    let Some(start) = start else {
        let slots = salvage(&read_at(&file, 0, end as usize)?);
        if slots.is_empty() {
            return Err(io::Error::other("its list of chunks is damaged"));
        }
        return Ok(slots.into_iter().filter(|slot| format!("{} ", slot.id).starts_with(prefix)).collect());
    };
    let lines = read_at(&file, start, (end - start) as usize)?;
    let lines = String::from_utf8_lossy(&lines);
    Ok(lines.lines().filter(|line| line.starts_with(prefix)).filter_map(parse_slot).collect())
}

/// The intact chunks of a damaged pack, found without its trailer.
pub fn salvage(bytes: &[u8]) -> Vec<Slot> {
    let lines = bytes[bytes.len().saturating_sub(TAIL_BYTES)..].split(|byte| *byte == b'\n');
    let slots = lines.filter_map(|line| {
        // Nothing separates the first line from the last chunk.
        let mut starts = line.len().saturating_sub(LINE_BYTES)..line.len();
        starts.find_map(|start| parse_slot(str::from_utf8(&line[start..]).ok()?))
    });
    let is_intact = |slot: &Slot| {
        let range = slot.offset as usize..(slot.offset + slot.size) as usize;
        bytes.get(range).is_some_and(|bytes| slot.id.matches(bytes))
    };
    // A chunk may contain such lines too. The real ones come later, and replace them.
    let by_offset: BTreeMap<u64, Slot> = slots.filter(is_intact).map(|slot| (slot.offset, slot)).collect();
    by_offset.into_values().collect()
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
