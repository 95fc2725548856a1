//! Reads what a stopped node has left: a data directory, a chunk disk, or a database file.
//!
//! Nothing is written, created or migrated, so a read-only mount and the formats of earlier releases will do. Bytes are
//! returned unverified.

mod database;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use kepler_types::chunk::ChunkId;

pub use self::database::{Entry, OfflineDatabase};
use crate::chunks::blobs::chunk_file;
use crate::chunks::blobs::sealed::file as sealed;
use crate::error::{DiskError, OpenError, ReadError};
use crate::layout::{Layout, if_there};

/// A folder of a node that is not running, or a single database file.
pub struct Remains {
    layout: Layout,
    /// Set if only this database was named.
    only: Option<PathBuf>,
    /// Keeps a node from starting meanwhile.
    _lock: Option<File>,
}

pub struct DatabaseFile {
    pub path: PathBuf,
    /// A node has replaced it, because it was damaged.
    pub is_set_aside: bool,
}

impl Remains {
    /// Opens a data directory, a folder of `CHUNK_DIRS` or a database file.
    ///
    /// # Errors
    /// It cannot be found, or a node is running on it.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        let path = fs::canonicalize(path).map_err(DiskError::when("open", path))?;
        let (root, only) = match path.parent() {
            Some(parent) if path.is_file() => (parent.to_owned(), Some(path)),
            _ => (path, None),
        };
        let layout = Layout { root };
        let lock = File::open(layout.lock()).ok();
        // A file system without locks is no obstacle.
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(OpenError::InUse(layout.root));
        }
        Ok(Self { layout, only, _lock: lock })
    }

    /// The folder or file, without links in its path.
    pub fn path(&self) -> &Path {
        self.only.as_ref().unwrap_or(&self.layout.root)
    }

    /// Whether it may have anything of a node: a database or a folder of chunks.
    pub fn is_of_a_node(&self) -> bool {
        !self.databases().is_empty() || fs::exists(self.layout.chunks()).unwrap_or(true)
    }

    /// The database in use, those that were set aside, and the copies that a chunk disk has. A folder that cannot be listed
    /// is an error among them.
    pub fn databases(&self) -> Vec<Result<DatabaseFile, DiskError>> {
        if let Some(path) = &self.only {
            return vec![Ok(DatabaseFile { path: path.clone(), is_set_aside: false })];
        }
        let is_set_aside = |path: &Path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with("kepler.db.damaged") && !name.ends_with("-wal") && !name.ends_with("-shm")
        };
        let of_node = |layout: &Layout| {
            let mut paths = list(&layout.root)?;
            paths.retain(|path| is_set_aside(path) || *path == layout.database());
            Ok(paths)
        };
        // An adopted data directory has its databases there.
        let adopted = Layout { root: self.layout.adopted() };
        let mut found = Vec::new();
        for listed in [of_node(&self.layout), of_node(&adopted), database_copies(&self.layout)] {
            match listed {
                Ok(paths) => found.extend(
                    paths
                        .into_iter()
                        .map(|path| Ok(DatabaseFile { is_set_aside: is_set_aside(&path), path })),
                ),
                Err(error) => found.push(Err(error)),
            }
        }
        found
    }

    /// Visits each file that is named after a chunk or shard, and each piece of a sealed pack, quarantined ones last. A
    /// folder that cannot be listed is visited as an error, and the others are still listed.
    ///
    /// # Errors
    /// The first error of `visit`.
    pub fn visit_chunk_files<E>(
        &self,
        mut visit: impl FnMut(Result<(ChunkId, &Path), DiskError>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.only.is_some() {
            return Ok(());
        }
        let mut folders = vec![
            self.layout.quarantine(),
            self.layout.adopted(),
            self.layout.sealed_packs(),
            self.layout.chunks(),
        ];
        while let Some(folder) = folders.pop() {
            let failed = |error| DiskError::when("list", &folder)(error);
            let entries = match if_there(fs::read_dir(&folder)) {
                Ok(entries) => entries,
                Err(error) => {
                    visit(Err(failed(error)))?;
                    continue;
                }
            };
            for entry in entries.into_iter().flatten() {
                match entry.and_then(|entry| Ok((entry.file_type()?, entry.path()))) {
                    Ok((kind, path)) if kind.is_dir() => folders.push(path),
                    Ok((kind, path)) if kind.is_file() && sealed::name_of(&path).is_some() => {
                        match sealed::slots(&path, "") {
                            Ok(slots) => slots.iter().try_for_each(|slot| visit(Ok((slot.id, &path))))?,
                            Err(error) => visit(Err(DiskError::when("read", &path)(error)))?,
                        }
                    }
                    Ok((kind, path)) if kind.is_file() => {
                        piece_of(&path).map_or(Ok(()), |id| visit(Ok((id, &path))))?;
                    }
                    Ok(_) => {}
                    Err(error) => visit(Err(failed(error)))?,
                }
            }
        }
        Ok(())
    }
}

/// Reads the plain bytes of a chunk or shard from the file in which it was visited.
pub fn read_chunk_file(piece: &ChunkId, path: &Path) -> Result<Vec<u8>, ReadError> {
    if sealed::name_of(path).is_none() {
        return chunk_file::read_whole(path, *piece);
    }
    let read = || -> io::Result<_> {
        let slot = sealed::slots(path, &format!("{piece} "))?.pop().ok_or(io::ErrorKind::NotFound)?;
        sealed::read_slot(path, slot.offset, slot.size)
    };
    Ok(read().map_err(DiskError::when("read", path))?)
}

/// The database copies on a chunk disk, sorted by name.
pub(crate) fn database_copies(layout: &Layout) -> Result<Vec<PathBuf>, DiskError> {
    let mut paths = list(&layout.database_copies())?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "db"));
    Ok(paths)
}

/// The sorted entries of a folder, which need not exist, without the files of chunks.
fn list(folder: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let paths = if_there(fs::read_dir(folder)).and_then(|entries| {
        let paths = entries.into_iter().flatten().map(|entry| Ok(entry?.path()));
        paths.filter(|path| path.as_ref().map_or(true, |path: &PathBuf| piece_of(path).is_none())).collect()
    });
    let mut paths: Vec<PathBuf> = paths.map_err(DiskError::when("list", folder))?;
    paths.sort();
    Ok(paths)
}

/// In the quarantine, a number follows the id.
fn piece_of(path: &Path) -> Option<ChunkId> {
    let parse = |name: &std::ffi::OsStr| ChunkId::parse_piece(name.to_str()?).ok();
    parse(path.file_name()?).or_else(|| parse(path.file_stem()?))
}
