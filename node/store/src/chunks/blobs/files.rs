//! Chunks that have a file of their own.
//!
//! A file is written under a temporary name on the disk that it stays on, synced and renamed, and then its folder is synced. So a file under a chunk's
//! name is complete after any crash. After a failed fsync the file is removed, because the kernel may have dropped its pages
//! and forgotten the error.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use bytes::Bytes;
use kepler_api::DiskId;
use kepler_chunks::compression::{self, FRAME_BYTES, FrameDecoder, FrameTable, StoredSize};
use kepler_types::chunk::{Chunk, ChunkId, Verifier};
use kepler_types::sliced::{SlicedChunk, cut};

use super::blocks::BlockHasher;
use super::chunk_file::{self, ChunkFile, ReadMode};
use super::direct::Appender;
use crate::disks::gate::Turn;
use crate::disks::set::Claim;
use crate::disks::space::capacity::SpaceReservation;
use crate::error::{DiskError, OpenError, ReadError, WriteError};
use crate::layout::{Layout, if_there, sync_folder};
use crate::threads::Slots;

/// A folder is listed where it holds at least so many of the chunks looked for; else each is looked up.
const LIST_FOLDER_FROM: usize = 4;

/// Tells temporary files of one process apart.
static COUNTER: AtomicU64 = AtomicU64::new(0);

/// A chunk on its way to the disk. Dropped before [`Sink::keep`], it leaves nothing.
pub struct Sink {
    id: ChunkId,
    expected: u64,
    written: u64,
    appender: Appender,
    path: PathBuf,
    kept: bool,
    /// `None` if the bytes are already verified.
    verifier: Option<Verifier>,
    /// Whether the file stays in the page cache.
    is_cached: bool,
    /// Whether plain bytes are compressed if their sample shrinks.
    may_compress: bool,
    /// Of the frames so far; `None` while the file is plain.
    table: Option<FrameTable>,
    blocks: BlockHasher,
    room: SpaceReservation,
    claim: Arc<Claim>,
}

/// A durable file. It holds its share of `CAPACITY`, so keep it until the chunk's row is committed.
pub struct DurableFile {
    pub disk: DiskId,
    pub size: StoredSize,
    /// The checksums of its blocks; empty if the file already existed.
    pub sums: Vec<u8>,
    _held: Option<(SpaceReservation, Arc<Claim>)>,
}

impl DurableFile {
    /// A file that already existed.
    pub const fn earlier(disk: DiskId, size: StoredSize) -> Self {
        Self { disk, size, sums: Vec::new(), _held: None }
    }
}

impl Sink {
    pub(super) const fn id(&self) -> ChunkId {
        self.id
    }

    pub fn disk(&self) -> DiskId {
        self.claim.disk.id
    }

    pub(crate) fn appenders(&self) -> Slots {
        self.claim.disk.appenders.clone()
    }

    /// Counts a write to this file among the operations on its disk.
    pub(crate) fn turn(&self) -> Turn {
        self.claim.disk.join()
    }

    /// Begins a file of `expected` bytes, for which there is `room`, to be checked as it is written unless they are `verified`.
    pub(super) fn create(
        claim: Claim,
        id: ChunkId,
        expected: u64,
        verified: bool,
        room: SpaceReservation,
    ) -> Result<Self, WriteError> {
        let path = claim.layout.chunks().join(format!("{}.tmp", COUNTER.fetch_add(1, Ordering::Relaxed)));
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .inspect_err(|_| claim.disk.note_failed_file(id, expected))
            .map_err(DiskError::when("create", &path))?;
        let verifier = (!verified).then(|| Verifier::new(id, expected, None));
        let is_cached = verified;
        let appender = if verified { Appender::buffered(file) } else { Appender::direct(file) };
        let blocks = BlockHasher::default();
        let claim = Arc::new(claim);
        Ok(Self {
            id,
            expected,
            written: 0,
            appender,
            path,
            kept: false,
            verifier,
            is_cached,
            may_compress: false,
            table: None,
            blocks,
            room,
            claim,
        })
    }

    /// Checks the bytes by this checksum, or a shard's by its trailer. That costs no more than summing their blocks. It has no
    /// effect after the first byte.
    pub fn expect_checksum(&mut self, checksum: Option<u64>) {
        if self.written == 0 && (checksum.is_some() || self.id.shard().is_some()) {
            self.verifier = Some(Verifier::new(self.id, self.expected, checksum));
        }
    }

    /// Drops the file from the page cache once it is durable.
    pub const fn leave_uncached(&mut self) {
        self.is_cached = false;
    }

    /// Decides whether plain bytes may be compressed. Call it before the first byte.
    pub const fn set_compression(&mut self, may_compress: bool) {
        self.may_compress = may_compress;
    }

    /// Appends plain bytes. Each call but the last must bring whole frames, and the first one at least a MiB.
    pub fn write(&mut self, pieces: &[Bytes]) -> Result<(), WriteError> {
        if self.table.is_some()
            || self.written == 0 && self.may_compress && compression::is_worthwhile(pieces)
        {
            return self.write_frames(compression::compress(pieces));
        }
        pieces.iter().try_for_each(|bytes| self.check(bytes))?;
        self.append(pieces)
    }

    /// Appends compressed frames. What they decode to is verified, so a fault of the compressor is never acknowledged.
    pub fn write_frames(&mut self, frames: impl IntoIterator<Item = Bytes>) -> Result<(), WriteError> {
        debug_assert!(self.written == 0 || self.table.is_some(), "a file has one form");
        self.verifier.get_or_insert_with(|| Verifier::new(self.id, self.expected, None));
        let mut decoder = FrameDecoder::default();
        let mut buffer = vec![0; FRAME_BYTES];
        for frame in frames {
            let plain = &mut buffer[..FRAME_BYTES.min((self.expected - self.written) as usize)];
            if plain.is_empty() {
                return Err(self.wrong_size());
            }
            decoder.decode(self.id, &frame, plain)?;
            self.check(plain)?;
            self.table.get_or_insert_with(|| FrameTable::new(self.id, self.expected as u32)).push(&frame);
            self.append(&[frame])?;
        }
        Ok(())
    }

    /// Counts, verifies and sums the next plain bytes.
    fn check(&mut self, plain: &[u8]) -> Result<(), WriteError> {
        self.written = self.written.saturating_add(plain.len() as u64);
        if self.written > self.expected {
            return Err(self.wrong_size());
        }
        match &mut self.verifier {
            Some(verifier) => self.blocks.update_with(verifier, plain),
            None => self.blocks.update(plain),
        }
        Ok(())
    }

    fn append(&mut self, pieces: &[impl AsRef<[u8]>]) -> Result<(), WriteError> {
        let appended = self.appender.append(pieces).inspect_err(|_| self.note_failure());
        Ok(appended.map_err(DiskError::when("write", &self.path))?)
    }

    /// Checks size and hash, and makes the file durable under the chunk's name.
    pub(super) fn keep(mut self) -> Result<DurableFile, WriteError> {
        if self.written != self.expected {
            return Err(self.wrong_size());
        }
        self.verifier.take().map_or(Ok(()), Verifier::finish)?;
        let mut size = StoredSize::uncompressed(self.expected);
        if let Some(table) = self.table.take() {
            let encoded = table.encode();
            size.on_disk = table.frames_length() + encoded.len() as u64;
            self.append(&[encoded])?;
        }
        self.make_durable().inspect_err(|_| self.note_failure())?;
        let sums = std::mem::take(&mut self.blocks).finish();
        let room = std::mem::take(&mut self.room);
        Ok(DurableFile { disk: self.claim.disk.id, size, sums, _held: Some((room, self.claim.clone())) })
    }

    /// Most of a disk's first 65,536 chunks need a new folder. Its two entries are synced beside the file, and not before it.
    fn make_durable(&mut self) -> Result<(), DiskError> {
        let folder = self.claim.layout.folder(&self.id);
        if folder.exists() {
            return self.sync_and_rename(|| Ok(()));
        }
        create_unsynced_folder(&folder)?;
        thread::scope(|scope| {
            let syncing = thread::Builder::new().spawn_scoped(scope, || sync_parents(&folder));
            self.sync_and_rename(|| match syncing {
                Ok(syncing) => syncing.join().expect("a sync does not panic"),
                Err(_) => sync_parents(&folder),
            })
        })
    }

    /// `await_parents` returns once the path to the chunk's folder is durable.
    fn sync_and_rename(
        &mut self,
        await_parents: impl FnOnce() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        self.appender.file.sync_all().map_err(DiskError::when("sync", &self.path))?;
        if !self.is_cached {
            // Drop the pages that were not written directly. Reusing them at once costs a third of the CPU time of fresh
            // pages, and evicts none that readers need.
            let _ = rustix::fs::fadvise(&self.appender.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        let folder = self.claim.layout.folder(&self.id);
        let path = self.claim.layout.chunk(&self.id);
        let has_predecessor = path.exists();
        // An unreadable predecessor is quarantined, so that its bad sectors are not used again.
        if has_predecessor && matches!(read_path(&path, self.id), Err(ReadError::Io(_))) {
            quarantine_file(&self.claim.layout, self.id).map_err(DiskError::when("quarantine", &path))?;
        }
        match fs::rename(&self.path, &path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                create_folder(&folder)?;
                fs::rename(&self.path, &path)
            }
            other => other,
        }
        .map_err(DiskError::when("rename", &path))?;
        self.kept = true;
        let synced =
            sync_folder(&folder).map_err(DiskError::when("sync", &folder)).and_then(|()| await_parents());
        if synced.is_err() && !has_predecessor {
            // Whether the entry will survive is unknown, and a second sync may wrongly say yes. A file that has replaced
            // another one stays, because it may be the last copy.
            let _ = fs::remove_file(&path);
        }
        synced
    }

    fn note_failure(&self) {
        self.claim.disk.note_failed_file(self.id, self.expected);
    }

    fn wrong_size(&self) -> WriteError {
        WriteError::Size { id: self.id, expected: self.expected, actual: self.written }
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if !self.kept {
            // What cannot be removed now is swept at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Creates `chunks/ab/cd` and makes both entries durable.
pub(crate) fn create_folder(folder: &Path) -> Result<(), DiskError> {
    create_unsynced_folder(folder)?;
    sync_parents(folder)
}

/// It never creates `chunks`, whose absence means that the disk is not mounted.
fn create_unsynced_folder(folder: &Path) -> Result<(), DiskError> {
    let outer = folder.parent().expect("a chunk's folder has a parent");
    for path in [outer, folder] {
        if let Err(error) = fs::create_dir(path)
            && error.kind() != ErrorKind::AlreadyExists
        {
            return Err(DiskError::when("create", path)(error));
        }
    }
    Ok(())
}

/// Syncs `chunks/ab` and `chunks`, also if `ab` existed: the thread that made it may not have synced it yet.
fn sync_parents(folder: &Path) -> Result<(), DiskError> {
    for parent in folder.ancestors().skip(1).take(2) {
        sync_folder(parent).map_err(DiskError::when("sync", parent))?;
    }
    Ok(())
}

/// Reads a chunk and verifies it.
pub(super) fn read(layout: &Layout, id: ChunkId) -> Result<Chunk, ReadError> {
    read_path(&layout.chunk(&id), id)
}

/// Reads a file that should hold a chunk, and verifies it.
pub(super) fn read_path(path: &Path, id: ChunkId) -> Result<Chunk, ReadError> {
    Ok(Chunk::verify(id, chunk_file::read_whole(path, id)?.into())?)
}

/// The size of the chunk's file, if that can be read and has exactly these bytes.
pub(super) fn size_if_same(layout: &Layout, chunk: &SlicedChunk) -> Option<StoredSize> {
    let file = ChunkFile::open(&layout.chunk(&chunk.id()), chunk.id()).ok()?;
    if file.size().plain != chunk.size() as u64 {
        return None;
    }
    let mut from = 0;
    for found in file.read(0..file.size().plain, ReadMode::Blocking) {
        let found = found.ok()?;
        let mut rest = &found[..];
        for expected in cut(chunk.slices(), from..from + found.len()) {
            rest = rest.strip_prefix(&expected[..])?;
        }
        from += found.len();
    }
    Some(file.size())
}

/// The size of a chunk's file; `None` if there is none.
pub(super) fn size(layout: &Layout, id: ChunkId) -> Option<StoredSize> {
    let path = layout.chunk(&id);
    Some(chunk_file::size_of(&path, id, fs::metadata(&path).ok()?.len()))
}

/// Those of `ids` whose file exists.
pub(super) fn present(layout: &Layout, ids: &[ChunkId]) -> HashSet<ChunkId> {
    let mut folders: HashMap<PathBuf, Vec<ChunkId>> = HashMap::new();
    for id in ids {
        folders.entry(layout.folder(id)).or_default().push(*id);
    }
    let mut present = HashSet::new();
    for (folder, ids) in folders {
        if ids.len() < LIST_FOLDER_FROM {
            present.extend(ids.into_iter().filter(|id| layout.chunk(id).exists()));
            continue;
        }
        // A folder that cannot be read is as good as empty: each chunk in it is looked up again
        // before anything is done about it.
        let names = fs::read_dir(&folder).into_iter().flatten().flatten();
        let names: HashSet<OsString> = names.map(|entry| entry.file_name()).collect();
        present.extend(ids.into_iter().filter(|id| names.contains(OsStr::new(&id.to_string()))));
    }
    present
}

/// Unlinks the files of chunks durably. A missing file is no error.
pub(super) fn unlink(layout: &Layout, ids: &[ChunkId]) -> io::Result<()> {
    let mut folders = BTreeSet::new();
    for id in ids {
        if if_there(fs::remove_file(layout.chunk(id)))?.is_some() {
            folders.insert(layout.folder(id));
        }
    }
    folders.iter().try_for_each(|folder| sync_folder(folder))
}

/// Visits the chunk files. A file's size is looked up only on demand, and is `None` if it was removed meanwhile.
pub(super) fn scan(
    layout: &Layout,
    mut visit: impl FnMut(ChunkId, &dyn Fn() -> Option<StoredSize>) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let mut folders = vec![layout.chunks()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).map_err(DiskError::when("read", &folder))? {
            let entry = entry.map_err(DiskError::when("read", &folder))?;
            let path = entry.path();
            let kind = entry.file_type().map_err(DiskError::when("look at", &path))?;
            if kind.is_dir() {
                folders.push(path);
            } else if let Some(id) = layout.parse(&path).filter(|_| kind.is_file()) {
                visit(id, &|| Some(chunk_file::size_of(&path, id, entry.metadata().ok()?.len())))?;
            }
        }
    }
    Ok(())
}

/// Moves a chunk's file into the quarantine, if it exists.
pub(super) fn quarantine_file(layout: &Layout, id: ChunkId) -> io::Result<()> {
    if if_there(fs::rename(layout.chunk(&id), free_in_quarantine(layout, id)?))?.is_some() {
        sync_folder(&layout.quarantine())?;
        sync_folder(&layout.folder(&id))?;
    }
    Ok(())
}

/// Writes the bad bytes of a small chunk into the quarantine.
pub(super) fn quarantine_bytes(layout: &Layout, id: ChunkId, bytes: &[u8]) -> io::Result<()> {
    let path = free_in_quarantine(layout, id)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_folder(&layout.quarantine())
}

/// The files in the quarantine, each with the piece that it should hold.
pub(super) fn quarantined(layout: &Layout) -> io::Result<impl Iterator<Item = (ChunkId, PathBuf)> + use<>> {
    let parse = |path: PathBuf| Some((ChunkId::parse_piece(path.file_stem()?.to_str()?).ok()?, path));
    Ok(fs::read_dir(layout.quarantine())?.map_while(Result::ok).map(|entry| entry.path()).filter_map(parse))
}

/// A name that nothing in the quarantine has.
fn free_in_quarantine(layout: &Layout, id: ChunkId) -> io::Result<PathBuf> {
    let mut names = (0..u32::MAX).map(|number| layout.quarantine().join(format!("{id}.{number}")));
    names.find(|path| !path.exists()).ok_or_else(|| io::Error::other("the quarantine is full"))
}
