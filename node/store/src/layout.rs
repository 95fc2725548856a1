//! The paths of a data directory or a folder of `CHUNK_DIRS`, and durable operations on small files and folders.
//!
//! Below `chunks/`, a name belongs to a chunk only if it is the canonical CID for that very folder. Names from the network
//! never become paths.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use kepler_staged::StagedFile;
use kepler_types::chunk::ChunkId;

/// The paths of one data directory. A folder of `CHUNK_DIRS` has only the marker, chunks, sealed packs and database copies.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) root: PathBuf,
}

impl Layout {
    pub(crate) fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    pub(crate) fn identity(&self) -> PathBuf {
        self.root.join("identity.key")
    }

    /// Names the cluster that the chunks belong to. It survives a lost database.
    pub(crate) fn cluster(&self) -> PathBuf {
        self.root.join("cluster")
    }

    /// Exists from when the node has left its cluster until it starts again.
    pub(crate) fn left(&self) -> PathBuf {
        self.root.join(kepler_api::LEFT_FILE)
    }

    /// Counts the lost majorities that this node has acted on. It survives a lost database too.
    pub(crate) fn losses(&self) -> PathBuf {
        self.root.join("losses")
    }

    /// Lists the disks beside the data directory. It survives a lost database too.
    pub(crate) fn inventory(&self) -> PathBuf {
        self.root.join("disks.json")
    }

    /// Says which disk of which node a folder of `CHUNK_DIRS` is.
    pub(crate) fn marker(&self) -> PathBuf {
        self.root.join("kepler-disk.json")
    }

    pub(crate) fn database(&self) -> PathBuf {
        self.root.join("kepler.db")
    }

    /// Exists after the database was found damaged while it was in use.
    pub(crate) fn suspect(&self) -> PathBuf {
        self.root.join("kepler.db.suspect")
    }

    /// A damaged database while a new one is filled from it.
    pub(crate) fn aside(&self) -> PathBuf {
        self.root.join("kepler.db.damaged")
    }

    /// The database from before a newer copy was merged into it.
    pub(crate) fn older_database(&self, mark: u64) -> PathBuf {
        self.root.join(format!("kepler.db.older-{mark}"))
    }

    /// Deleted to give the database room when the disk is full.
    pub(crate) fn ballast(&self) -> PathBuf {
        self.root.join("ballast")
    }

    pub(crate) fn chunks(&self) -> PathBuf {
        self.root.join("chunks")
    }

    pub(crate) fn packs(&self) -> PathBuf {
        self.root.join("packs")
    }

    pub(crate) fn pack(&self, number: i64) -> PathBuf {
        self.root.join(Self::relative_pack(number))
    }

    /// Its path below the data directory.
    pub(crate) fn relative_pack(number: i64) -> String {
        format!("packs/{number}")
    }

    pub(crate) fn sealed_packs(&self) -> PathBuf {
        self.root.join("sealed-packs")
    }

    pub(crate) fn sealed_pack(&self, name: &ChunkId) -> PathBuf {
        self.sealed_packs().join(format!("{name}.pack"))
    }

    /// The folder of the database copies, which has the sealed packs that they need.
    pub(crate) fn of_copies(&self) -> Self {
        Self { root: self.database_copies() }
    }

    pub(crate) fn quarantine(&self) -> PathBuf {
        self.root.join("quarantine")
    }

    /// The copies of the database on a folder of `CHUNK_DIRS`.
    pub(crate) fn database_copies(&self) -> PathBuf {
        self.root.join("database-copies")
    }

    /// On a folder of `CHUNK_DIRS`: the writes that the database knew after its last change of a file.
    pub(crate) fn database_stamp(&self) -> PathBuf {
        self.root.join("database-stamp")
    }

    /// On a disk from another node: that node's database, and its chunks that this node no longer needs.
    pub(crate) fn adopted(&self) -> PathBuf {
        self.root.join("adopted")
    }

    /// Whether a node has used it as its data directory.
    pub(crate) fn is_data_dir(&self) -> io::Result<bool> {
        Ok(fs::exists(self.identity())? || fs::exists(self.database())?)
    }

    pub(crate) fn folder(&self, id: &ChunkId) -> PathBuf {
        self.root.join(Self::relative_folder(id))
    }

    pub(crate) fn chunk(&self, id: &ChunkId) -> PathBuf {
        self.root.join(Self::relative(id))
    }

    /// The chunk's path below the data directory.
    pub(crate) fn relative(id: &ChunkId) -> String {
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
    pub(crate) fn parse(&self, path: &Path) -> Option<ChunkId> {
        let id = ChunkId::parse_piece(path.file_name()?.to_str()?).ok()?;
        (path == self.chunk(&id)).then_some(id)
    }
}

/// Turns "not found" into `None`.
pub(crate) fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Makes the entries of a folder durable.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Removes what unfinished writes left in a folder.
pub(crate) fn remove_temporary_files(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmp") {
            if_there(fs::remove_file(&path))?;
        }
    }
    Ok(())
}

/// Opens a file for reading without updating its access time, which would wake an idle disk. Only its owner may do so.
pub(crate) fn open_without_atime(path: &Path) -> io::Result<File> {
    match OpenOptions::new().read(true).custom_flags(libc::O_NOATIME).open(path) {
        Err(error) if error.raw_os_error() == Some(libc::EPERM) => File::open(path),
        opened => opened,
    }
}

/// Creates or replaces a small file, durably and atomically.
///
/// # Errors
/// The disk failed; the old file is then still there, or the new one.
pub fn replace_file(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = OsString::from(path);
    temporary.push(".tmp");
    let staged = StagedFile::create(temporary.as_ref(), mode)?;
    staged.file().set_permissions(Permissions::from_mode(mode))?;
    staged.file().write_all(bytes)?;
    staged.persist(path)?;
    sync_folder(path.parent().unwrap_or(Path::new("/")))
}

/// Creates a folder and those above it that are missing, durably and for the owner alone.
///
/// # Errors
/// The disk failed, or something else has one of the names.
pub(crate) fn create_folders(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    missing.into_iter().rev().filter_map(Path::parent).try_for_each(sync_folder)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_types::chunk::Codec;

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
