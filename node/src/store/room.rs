//! What room there is: on the disk, and in the database.
//!
//! When a transaction does not fit on the disk any more, the replica has moved on and its part must be
//! written all the same. For that a file of [`BALLAST_BYTES`] is given up. Until there is room for it again only what
//! makes room is begun: deletes, and the collection of what they leave. A start on a full disk gives it up too.
//!
//! Pages of the database that hold nothing any more are room for new rows at once.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use kepler_protocol::wire::Load;
use rusqlite::Connection;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::Store;
use super::columns::unsigned_at;
use super::error::{DiskError, WriteError, is_full};
use super::file_system::FileSystem;
use super::files::Layout;
use super::packs::IN_DATABASE;
use crate::machine;

/// Disk use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Chunks stored.
    pub chunks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Live names.
    pub files: u64,
    /// Bytes free on the disk, and in the database; or below the node's `CAPACITY`, where that is less.
    pub free: u64,
    /// Bytes kept free.
    pub reserve: u64,
    /// Bytes of the disk.
    pub capacity: u64,
}

/// Where no more than this is left beside the reserve, hardly anything is taken: a chunk of the default size.
const LITTLE: u64 = 4 << 20;

impl Usage {
    /// The same where so many bytes are left below `CAPACITY`: of those nothing is kept in reserve.
    fn limited(self, left: Option<u64>) -> Self {
        match left {
            Some(left) if left < self.free.saturating_sub(self.reserve) => {
                Self { free: left, reserve: 0, ..self }
            }
            _ => self,
        }
    }

    /// How many bytes are still taken, where that is next to nothing.
    pub fn room_left(&self) -> Option<u64> {
        Some(self.free.saturating_sub(self.reserve)).filter(|room| *room < LITTLE)
    }
}

/// What a small chunk takes of the database at most, beside its bytes: a page in each tree that gets a row, and
/// those that are split for it.
const ROWS_OF_A_CHUNK: u64 = 64 << 10;

impl Store {
    /// Bytes that are held at most, where that is not left to the disk.
    pub fn capacity(&self) -> Option<u64> {
        self.inner.capacity.most()
    }

    /// What is held.
    ///
    /// # Errors
    /// The disk or the database failed.
    pub async fn usage(&self) -> Result<Usage, WriteError> {
        let (free, capacity) = self.on_disk(Self::space).await?;
        let reserve = self.reserve();
        // Under a user quota the disk reports free space that this node may not use.
        let free = if self.room() == Room::Enough { free } else { free.min(reserve) };
        let usage = self.query(move |db| {
            let free = free.saturating_add(spare_bytes(db)?);
            let mut totals = db.prepare_cached("SELECT chunks, bytes, names FROM totals")?;
            Ok(totals.query_row([], |row| {
                let (chunks, bytes, files) =
                    (unsigned_at(row, 0)?, unsigned_at(row, 1)?, unsigned_at(row, 2)?);
                Ok(Usage { chunks, bytes, files, free, reserve, capacity })
            })?)
        });
        Ok(usage.await?.limited(self.inner.capacity.left()))
    }

    /// What members need to compute the cluster's free space.
    ///
    /// # Errors
    /// The disk or the database failed.
    pub async fn load(&self) -> Result<Load, WriteError> {
        let usage = self.usage().await?;
        let room = usage.free.saturating_sub(usage.reserve);
        let disk = machine::kernel().map(|kernel| kernel ^ self.inner.file_system.device);
        let is_disk_the_limit = self.inner.capacity.left().is_none_or(|left| left > room + LITTLE);
        Ok(Load { used: usage.bytes, room: Some(room), disk: disk.filter(|_| is_disk_the_limit) })
    }

    /// The file system of the data directory.
    pub fn file_system(&self) -> FileSystem {
        self.inner.file_system
    }

    /// Bytes free and in all.
    fn space(&self) -> Result<(u64, u64), DiskError> {
        let root = &self.inner.layout.root;
        space(root).map_err(DiskError::when("measure the disk of", root))
    }

    /// Bytes that are kept free.
    fn reserve(&self) -> u64 {
        match *self.inner.room.borrow() {
            Room::Enough => self.inner.min_free,
            // What was given up is for the database alone.
            Room::Low | Room::Nothing => self.inner.min_free.max(ENOUGH_BYTES),
        }
    }

    /// Refuses to write `bytes` more where that would go below the reserve.
    pub(super) fn check_reserve(&self, bytes: u64) -> Result<(), WriteError> {
        let (free, _) = self.space()?;
        let reserve = self.reserve();
        if free < reserve.saturating_add(bytes) {
            return Err(WriteError::DiskFull { free, reserve });
        }
        Ok(())
    }

    /// The same for a small chunk: in the database it fills free pages first, which takes nothing from the disk.
    pub(super) fn check_reserve_in(
        &self,
        db: &Connection,
        bytes: u64,
    ) -> rusqlite::Result<Result<(), WriteError>> {
        let refused = self.check_reserve(bytes);
        if refused.is_err() && bytes <= IN_DATABASE as u64 && spare_bytes(db)? >= bytes + ROWS_OF_A_CHUNK {
            return Ok(Ok(()));
        }
        Ok(refused)
    }
}

/// Bytes free on the disk of a folder, and in all.
fn space(folder: &Path) -> io::Result<(u64, u64)> {
    let disk = statvfs(folder)?;
    Ok((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
}

/// More than one transaction writes.
const BALLAST_BYTES: u64 = 16 << 20;

/// What has to be free before it is taken again.
const ENOUGH_BYTES: u64 = 2 * BALLAST_BYTES;

/// How much room the database has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Room {
    /// Enough.
    #[default]
    Enough,
    /// The ballast was given up: what is under way ends, and only what makes room is to be begun.
    Low,
    /// Nothing can be written: the machine waits.
    Nothing,
}

/// Gives the ballast up where the disk has too little room for a start: a database that is opened makes files.
pub(super) fn make_way(layout: &Layout) {
    if !has_free(layout, BALLAST_BYTES) || is_over_quota(layout) {
        give_up_ballast(layout);
    }
}

/// Free space says nothing about a user quota; only an allocation does.
fn is_over_quota(layout: &Layout) -> bool {
    let path = layout.root.join("quota.tmp");
    let allocated = fs::File::create_new(&path)
        .and_then(|file| Ok(fallocate(&file, FallocateFlags::empty(), 0, LITTLE)?));
    let _ = fs::remove_file(&path);
    allocated.is_err_and(|error| is_full(&error))
}

fn has_free(layout: &Layout, bytes: u64) -> bool {
    space(&layout.root).is_ok_and(|(free, _)| free >= bytes)
}

/// Gives the room of the ballast back to the disk.
pub(super) fn give_up_ballast(layout: &Layout) {
    let _ = fs::remove_file(layout.ballast());
}

/// Takes the room again; says whether it has it.
pub(super) fn restore_ballast(layout: &Layout) -> bool {
    let path = layout.ballast();
    if fs::symlink_metadata(&path).is_ok_and(|found| found.is_file() && found.len() >= BALLAST_BYTES) {
        return true;
    }
    if !has_free(layout, ENOUGH_BYTES) {
        return false;
    }
    let taken = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .custom_flags(libc::O_NOFOLLOW)
        .open(&path)
        .and_then(|file| {
            // More than the ballast is allocated for a moment, to prove that a quota leaves enough as well.
            match fallocate(&file, FallocateFlags::empty(), 0, ENOUGH_BYTES - LITTLE) {
                // A file system without preallocation gets a sparse file, which frees nothing later.
                Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => file.set_len(BALLAST_BYTES),
                Err(errno) => Err(errno.into()),
            }
        });
    if taken.is_err() {
        give_up_ballast(layout);
    }
    taken.is_ok()
}

/// Bytes of all chunks that have a row.
pub(super) fn held_bytes(db: &Connection) -> rusqlite::Result<u64> {
    db.prepare_cached("SELECT bytes FROM totals")?.query_row([], |row| unsigned_at(row, 0))
}

/// Bytes of the free pages of the database.
pub(super) fn spare_bytes(db: &Connection) -> rusqlite::Result<u64> {
    let number = |pragma: &str| db.prepare_cached(pragma)?.query_row([], |row| row.get::<_, i64>(0));
    let bytes = number("PRAGMA freelist_count")? * number("PRAGMA page_size")?;
    Ok(u64::try_from(bytes).unwrap_or(0))
}
