//! The files of a data directory: where they lie, and how they survive a power cut.
//!
//! Chunk files are written under a temporary name, synced, renamed, their folder synced. Invariants:
//!
//! - A file under a chunk's name is whole, in every state a crash can leave. After a failed fsync nothing of that
//!   file is kept: the kernel may have dropped the pages and forgotten the error.
//! - Below `chunks/` a name is a chunk's only if it parses as the canonical CID that belongs in that very folder;
//!   names from the network never become paths.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::digest::{self, SHA256};
use kepler_protocol::chunk::{Chunk, ChunkId, Corrupt, MAX_CHUNK_BYTES};

use super::blocks::{Summing, read_at};
use super::capacity::Arriving;
use super::direct::Appender;
use super::error::{DiskError, ReadError, WriteError};

/// The paths of one data directory.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) root: PathBuf,
}

impl Layout {
    pub(super) fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    pub(super) fn identity(&self) -> PathBuf {
        self.root.join("identity.key")
    }

    /// Says of which cluster the chunks are, if that is known, wherever the database is.
    pub(super) fn cluster(&self) -> PathBuf {
        self.root.join("cluster")
    }

    pub(super) fn database(&self) -> PathBuf {
        self.root.join("kepler.db")
    }

    /// Exists after the database was found damaged while it was in use.
    pub(super) fn suspect(&self) -> PathBuf {
        self.root.join("kepler.db.suspect")
    }

    /// A damaged database while a new one is filled from it.
    pub(super) fn aside(&self) -> PathBuf {
        self.root.join("kepler.db.damaged")
    }

    /// Its room is given up for the database where the disk is full.
    pub(super) fn ballast(&self) -> PathBuf {
        self.root.join("ballast")
    }

    pub(super) fn chunks(&self) -> PathBuf {
        self.root.join("chunks")
    }

    pub(super) fn packs(&self) -> PathBuf {
        self.root.join("packs")
    }

    /// A pack, by its number.
    pub(super) fn pack(&self, number: i64) -> PathBuf {
        self.root.join(Self::relative_pack(number))
    }

    /// Its path below the data directory.
    pub(super) fn relative_pack(number: i64) -> String {
        format!("packs/{number}")
    }

    pub(super) fn quarantine(&self) -> PathBuf {
        self.root.join("quarantine")
    }

    pub(super) fn folder(&self, id: &ChunkId) -> PathBuf {
        self.root.join(Self::relative_folder(id))
    }

    pub(super) fn chunk(&self, id: &ChunkId) -> PathBuf {
        self.root.join(Self::relative(id))
    }

    /// The chunk's path below the data directory.
    pub(super) fn relative(id: &ChunkId) -> String {
        format!("{}/{id}", Self::relative_folder(id))
    }

    /// `chunks/ab/cd`: the first digit of the digest in hex, then its second byte (the CIDs of all chunks
    /// begin alike). 4,096 folders soon all exist; with 65,536, most small chunks of a young store each
    /// make a folder, which took a quarter to a hundred percent more CPU when it was measured.
    fn relative_folder(id: &ChunkId) -> String {
        let [a, b, ..] = id.digest();
        format!("chunks/{:02x}/{b:02x}", a >> 4)
    }

    /// The chunk that a file holds, if it has the name and the place of one.
    pub(super) fn parse(&self, path: &Path) -> Option<ChunkId> {
        let id = path.file_name()?.to_str()?.parse().ok()?;
        (path == self.chunk(&id)).then_some(id)
    }
}

/// `None` where what was to be used is not there.
pub(super) fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Makes the entries of a folder durable.
pub(super) fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Writes a small file anew, or in place of the one with its name, durably; whoever reads it finds the old or the new one
/// whole.
///
/// # Errors
/// The disk failed; the old file is then still there, or the new one.
pub fn replace_file(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = OsString::from(path);
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    // What an earlier attempt left would keep its permissions.
    if_there(fs::remove_file(&temporary))?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_folder(path.parent().unwrap_or(Path::new("/")))
}

/// Creates a folder and those above it that are missing, durably and for the owner alone.
///
/// # Errors
/// The disk failed, or something else has one of the names.
pub(super) fn create_folders(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    missing.into_iter().rev().filter_map(Path::parent).try_for_each(sync_folder)
}

/// Tells temporary files of one process apart.
static COUNTER: AtomicU64 = AtomicU64::new(0);

/// A chunk on its way to the disk. Dropped before [`Sink::keep`], it leaves nothing.
pub(super) struct Sink {
    id: ChunkId,
    expected: u64,
    written: u64,
    appender: Appender,
    path: PathBuf,
    kept: bool,
    /// Of the bytes so far, where another node sends them; none where they were verified before.
    hash: Option<digest::Context>,
    blocks: Summing,
    room: Arriving,
}

/// What was written to a file, to be held until its row is committed.
#[derive(Default)]
pub(super) struct Written {
    /// The checksums of its blocks; none where it was there already.
    pub(super) sums: Vec<u8>,
    _room: Arriving,
}

impl Sink {
    /// The chunk that it is to be.
    pub(super) const fn id(&self) -> ChunkId {
        self.id
    }

    /// Begins a file of `expected` bytes, for which there is `room`, to be hashed as it is written unless they are `verified`.
    pub(super) fn create(
        layout: &Layout,
        id: ChunkId,
        expected: u64,
        verified: bool,
        room: Arriving,
    ) -> Result<Self, WriteError> {
        let path = layout.chunks().join(format!("{}.tmp", COUNTER.fetch_add(1, Ordering::Relaxed)));
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(DiskError::when("create", &path))?;
        let hash = (!verified).then(|| digest::Context::new(&SHA256));
        let appender = if verified { Appender::buffered(file) } else { Appender::direct(file) };
        let blocks = Summing::default();
        Ok(Self { id, expected, written: 0, appender, path, kept: false, hash, blocks, room })
    }

    /// Appends bytes.
    pub(super) fn write(&mut self, pieces: &[impl AsRef<[u8]>]) -> Result<(), WriteError> {
        for bytes in pieces.iter().map(AsRef::as_ref) {
            self.written = self.written.saturating_add(bytes.len() as u64);
            if self.written > self.expected {
                return Err(self.wrong_size());
            }
            if let Some(hash) = &mut self.hash {
                hash.update(bytes);
            }
            self.blocks.update(bytes);
        }
        Ok(self.appender.append(pieces).map_err(DiskError::when("write", &self.path))?)
    }

    /// Checks size and hash, and makes the file durable under the chunk's name. What comes back is to be held until its row
    /// is committed.
    pub(super) fn keep(mut self, layout: &Layout) -> Result<Written, WriteError> {
        if self.written != self.expected {
            return Err(self.wrong_size());
        }
        let hash = self.hash.take();
        let from_peer = hash.is_some();
        if let Some(hash) = hash {
            let mut digest = [0; 32];
            digest.copy_from_slice(hash.finish().as_ref());
            let actual = ChunkId::from_digest(self.id.codec(), digest);
            if actual != self.id {
                return Err(Corrupt { expected: self.id, actual }.into());
            }
        }
        self.appender.file.sync_all().map_err(DiskError::when("sync", &self.path))?;
        if from_peer {
            // Of what could not be written directly. Pages that are used again at once cost a fifth of the processor time of
            // fresh ones, and push out none that are read.
            let _ = rustix::fs::fadvise(&self.appender.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        let (folder, path) = (layout.folder(&self.id), layout.chunk(&self.id));
        match fs::rename(&self.path, &path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                create_folder(&folder)?;
                fs::rename(&self.path, &path)
            }
            other => other,
        }
        .map_err(DiskError::when("rename", &path))?;
        self.kept = true;
        let synced = sync_folder(&folder);
        if synced.is_err() {
            // Whether the entry will survive is unknown, and a second sync may wrongly say yes.
            let _ = fs::remove_file(&path);
        }
        synced.map_err(DiskError::when("sync", &folder))?;
        let sums = std::mem::take(&mut self.blocks).finish();
        Ok(Written { sums, _room: std::mem::take(&mut self.room) })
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
fn create_folder(folder: &Path) -> Result<(), DiskError> {
    let outer = folder.parent().expect("a chunk's folder has a parent");
    let chunks = outer.parent().expect("it lies in chunks/");
    for (path, parent) in [(outer, chunks), (folder, outer)] {
        match fs::create_dir(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(DiskError::when("create", path)(error));
            }
            // Also where it existed: whoever made it may not have synced it yet.
            _ => sync_folder(parent).map_err(DiskError::when("sync", parent))?,
        }
    }
    Ok(())
}

/// Reads a chunk and verifies it.
pub(super) fn read(layout: &Layout, id: ChunkId, size: u64) -> Result<Chunk, ReadError> {
    let path = layout.chunk(&id);
    // A file that grew is corrupt: one byte more than the row says is enough to see it.
    let limit = usize::try_from(size).unwrap_or(MAX_CHUNK_BYTES).min(MAX_CHUNK_BYTES) + 1;
    match File::open(&path).and_then(|file| read_at(&file, 0, limit)) {
        Ok(bytes) => Ok(Chunk::verify(id, bytes.into())?),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(ReadError::Missing(id)),
        Err(error) => Err(DiskError::when("read", &path)(error).into()),
    }
}

/// Whether the chunk's file has exactly these bytes.
pub(super) fn is_same(layout: &Layout, chunk: &Chunk) -> io::Result<bool> {
    let Some(file) = if_there(File::open(layout.chunk(&chunk.id())))? else { return Ok(false) };
    let mut expected = chunk.bytes().as_ref();
    let mut piece = vec![0; expected.len().clamp(1, 256 << 10)];
    let mut file = file.take(expected.len() as u64 + 1);
    loop {
        let read = file.read(&mut piece)?;
        let Some(rest) = expected.strip_prefix(&piece[..read]) else { return Ok(false) };
        expected = rest;
        if read == 0 {
            return Ok(expected.is_empty());
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_protocol::chunk::Codec;

    use super::*;

    #[test]
    fn only_a_cid_in_its_own_folder_is_a_chunk() {
        let id = ChunkId::of(Codec::Raw, b"kepler");
        let layout = Layout { root: "data".into() };
        let path = layout.chunk(&id);
        assert_eq!(layout.parse(&path), Some(id));
        let parts: Vec<&str> = path.to_str().unwrap().split('/').collect();
        let [root, chunks, outer, inner, name] = parts[..] else { panic!("{parts:?}") };
        assert_eq!(layout.parse(&[root, chunks, inner, outer, name].iter().collect::<PathBuf>()), None);
        let upper = name.to_uppercase();
        for bad in ["", ".", "x.tmp", "../../etc/passwd", &upper] {
            assert_eq!(layout.parse(&path.with_file_name(bad)), None, "{bad}");
        }
    }

    #[test]
    fn a_file_is_replaced_whole_and_for_its_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        fs::write(folder.path().join("a.json.tmp"), "half").unwrap();
        for text in ["first, and longer", "second"] {
            replace_file(&path, 0o600, text.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "nothing else is left");
        assert!(replace_file(&folder.path().join("none/a"), 0o600, b"").is_err());
    }

    #[test]
    fn folders_are_made_with_those_above_them() {
        let folder = tempfile::tempdir().unwrap();
        let deep = folder.path().join("a/b/c");
        create_folders(&deep).unwrap();
        assert_eq!(fs::metadata(&deep).unwrap().permissions().mode() & 0o777, 0o700);
        create_folders(&deep).unwrap();
        fs::write(folder.path().join("file"), "").unwrap();
        assert!(create_folders(&folder.path().join("file/below")).is_err());
    }
}
