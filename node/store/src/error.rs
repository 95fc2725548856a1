//! Why an operation of the store failed: one enum per kind of operation.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytesize::ByteSize;
use kepler_types::chunk::{ChunkId, Corrupt};
use kepler_types::node_id::NodeId;
use rusqlite::ErrorCode;

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has it.
    #[error("the data directory {0} is in use by another process: stop it, or set another DATA_DIR")]
    InUse(PathBuf),
    /// A later version of this software has written it.
    #[error(
        "the database {path} has schema {found}, and this version supports schemas up to {known}: \
         start the version that wrote it, or a later one"
    )]
    NewerSchema {
        /// The database.
        path: PathBuf,
        /// Its schema.
        found: i64,
        /// The newest schema known.
        known: i64,
    },
    /// The migrations did not fit, and were rolled back.
    #[error(
        "the disk is too full to upgrade the database {path}: free about {} on it and start again. \
         The database is unchanged, so the previous release still starts",
        ByteSize(*needed)
    )]
    NoRoomToUpgrade {
        /// The database.
        path: PathBuf,
        /// An estimate of the bytes that the upgrade takes.
        needed: u64,
    },
    /// It was made for a node of another name.
    #[error(
        "the data directory {path} belongs to node {theirs}, not to {ours}: set another DATA_DIR or NODE_ID"
    )]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// Who made it.
        theirs: String,
        ours: NodeId,
    },
    /// It is a folder of some node's `CHUNK_DIRS`, for example since that node has adopted it.
    #[error("the data directory {path} is a chunk disk of node {node}: set another DATA_DIR")]
    ChunkDisk {
        /// The directory.
        path: PathBuf,
        /// The node that uses it.
        node: NodeId,
    },
    /// Another user can read and change all of it, whatever its mode.
    #[error(
        "the data directory {path} belongs to another user (uid {owner}): run the node as that user, \
         change the owner with chown -R, or set another DATA_DIR"
    )]
    OtherUser {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        owner: u32,
    },
    /// The identity key is no secret.
    #[error("{path} can be read by others (mode {mode:o}): chmod 600 it")]
    IdentityMode {
        /// The key's file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file system ignores file modes.
    #[error(
        "{path} is on a file system ({file_system}) that does not keep file permissions, such as exFAT, FAT or NTFS: \
         put DATA_DIR on ext4, XFS, Btrfs or ZFS"
    )]
    NoPermissions {
        /// The directory.
        path: PathBuf,
        /// The type of its file system.
        file_system: &'static str,
    },
    /// The identity key is not 64 hex digits.
    #[error("{0} is not an identity key: restore it, or start with an empty DATA_DIR")]
    Identity(PathBuf),
    /// The list of disks is not what the node wrote.
    #[error(
        "{0} is damaged: mount all disks of CHUNK_DIRS and delete this file. A disk that is not mounted then would be \
         taken for a new one"
    )]
    Inventory(PathBuf),
    /// A file or folder could not be used.
    #[error(transparent)]
    Io(#[from] DiskError),
    /// The database failed in a way that is no damage.
    #[error("open kepler.db")]
    Database(#[from] DatabaseError),
}

impl From<rusqlite::Error> for OpenError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Database(error.into())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{action} {path}")]
pub struct DiskError {
    action: &'static str,
    pub(crate) path: PathBuf,
    pub(crate) source: io::Error,
}

impl DiskError {
    /// What an error is that came `when` this was being done to `path`.
    pub(crate) fn when(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self { action, path, source }
    }

    /// Whether the error says nothing about the file: see [`is_transient`] and [`StalledDiskError`].
    pub(crate) fn is_transient(&self) -> bool {
        is_transient(&self.source) || StalledDiskError::is_cause_of(&self.source)
    }
}

/// An operation was not started, because earlier ones on its disk do not return.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the disk does not respond")]
pub(crate) struct StalledDiskError;

impl StalledDiskError {
    pub(crate) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

impl From<StalledDiskError> for io::Error {
    fn from(stalled: StalledDiskError) -> Self {
        Self::other(stalled)
    }
}

/// Why a transaction or a query was not done. Nothing of it happened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DatabaseError {
    /// A commit or the catalog's storage failed before: the store takes no more writes until a restart.
    #[error("the store no longer accepts writes: {0}")]
    Stopped(Arc<str>),
    /// The disk has no room for the database.
    #[error("the disk is too full for the database")]
    Full,
    #[error("database: {0}")]
    Sql(Arc<rusqlite::Error>),
    /// A row is not what was written.
    #[error("a row of the database is damaged: {0}")]
    Damaged(String),
    /// Bytes beside the database failed that a transaction rests on.
    #[error(transparent)]
    Io(Arc<DiskError>),
}

impl DatabaseError {
    /// Whether the database is not what was written.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_)) || self.is_of(&[ErrorCode::DatabaseCorrupt, ErrorCode::NotADatabase])
    }

    /// Whether the disk failed.
    pub(crate) fn is_io(&self) -> bool {
        matches!(self, Self::Io(_))
            || self.is_of(&[ErrorCode::SystemIoFailure, ErrorCode::CannotOpen, ErrorCode::ReadOnly])
    }

    /// Whether SQLite failed with one of these codes.
    pub(crate) fn is_of(&self, codes: &[ErrorCode]) -> bool {
        matches!(self, Self::Sql(error) if error.sqlite_error_code().is_some_and(|code| codes.contains(&code)))
    }
}

impl From<DiskError> for DatabaseError {
    fn from(error: DiskError) -> Self {
        if is_full(&error.source) { Self::Full } else { Self::Io(Arc::new(error)) }
    }
}

impl From<rusqlite::Error> for DatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Self::Full,
            _ => Self::Sql(Arc::new(error)),
        }
    }
}

/// The limit that leaves a node no room for a write.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum SpaceShortage {
    /// Writing would go below the reserve.
    #[error("the disk is full: {} are free and {} are kept in reserve", ByteSize(*free), ByteSize(*reserve))]
    Disk {
        /// Bytes free.
        free: u64,
        /// Bytes kept free.
        reserve: u64,
    },
    /// The node would hold more than it offers.
    #[error("this node holds {} of the {} that its CAPACITY allows", ByteSize(*held), ByteSize(*capacity))]
    Capacity {
        /// Bytes of the chunks that are here, or on their way.
        held: u64,
        /// Bytes that it offers.
        capacity: u64,
    },
}

/// Why a chunk was not stored. It is not vouched for.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// This node has no room for it.
    #[error(transparent)]
    Full(SpaceShortage),
    /// The bytes are not the chunk's.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// More or fewer bytes than announced, or more than any chunk has.
    #[error("chunk {id} has {actual} bytes and not {expected}")]
    Size {
        id: ChunkId,
        /// Bytes announced.
        expected: u64,
        /// Bytes that came, or the bound they crossed.
        actual: u64,
    },
    #[error(transparent)]
    Io(DiskError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

impl From<DiskError> for WriteError {
    fn from(error: DiskError) -> Self {
        if is_full(&error.source) {
            Self::Full(SpaceShortage::Disk { free: 0, reserve: 0 })
        } else {
            Self::Io(error)
        }
    }
}

/// Whether a write failed for lack of space, on the disk or within a quota.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether this process lacked descriptors or memory, which is no fault of the disk.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM))
}

/// Why an operator's command for a disk was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum DiskCommandError {
    /// It names no disk.
    #[error("{wanted} is not a disk of this node, which has {known}")]
    Unknown {
        /// The folder or id that was given.
        wanted: String,
        /// The folders of all disks.
        known: String,
    },
    /// It makes no sense in the disk's state, or would lose chunks.
    #[error("{0}")]
    Refused(String),
    /// A marker or the list of disks could not be written.
    #[error(transparent)]
    Io(#[from] DiskError),
    /// The disks could not be measured.
    #[error(transparent)]
    Store(#[from] WriteError),
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Ordinary: another node has it.
    #[error("chunk {0} is not stored here")]
    Missing(ChunkId),
    /// The disk lied: quarantine the chunk, fetch a good copy.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    #[error(transparent)]
    Io(#[from] DiskError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}
