//! Free and used space, and the checks that refuse a chunk for lack of it.

use std::path::PathBuf;
use std::sync::Arc;

use kepler_protocol::wire::Load;
use rusqlite::Connection;

use super::blobs::IN_DATABASE;
use super::capacity::{Arriving, Capacity};
use super::columns::unsigned_at;
use super::database::Database;
use super::error::{DiskError, WriteError};
use super::file_system::FileSystem;
use super::room::{ENOUGH_BYTES, LITTLE, Room, space, spare_bytes};
use super::threads::joined;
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

impl Usage {
    /// Limits the free space to the bytes `left` below `CAPACITY`, which needs no reserve.
    fn limited(self, left: Option<u64>) -> Self {
        match left {
            Some(left) if left < self.free.saturating_sub(self.reserve) => {
                Self { free: left, reserve: 0, ..self }
            }
            _ => self,
        }
    }

    /// The bytes that can still be stored, if the node is almost full.
    pub fn room_left(&self) -> Option<u64> {
        Some(self.free.saturating_sub(self.reserve)).filter(|room| *room < LITTLE)
    }
}

/// What a small chunk takes of the database at most, beside its bytes: a page in each tree that gets a row, and
/// those that are split for it.
const ROWS_OF_A_CHUNK: u64 = 64 << 10;

/// The space of the data directory; cheap to clone.
#[derive(Clone)]
pub struct Space {
    db: Database,
    root: Arc<PathBuf>,
    file_system: FileSystem,
    /// `MIN_FREE_MB`, in bytes.
    min_free: u64,
    capacity: Capacity,
}

impl Space {
    pub(super) fn new(
        db: Database,
        root: PathBuf,
        file_system: FileSystem,
        min_free: u64,
        capacity: Capacity,
    ) -> Self {
        Self { db, root: Arc::new(root), file_system, min_free, capacity }
    }

    /// `CAPACITY`, if it is set.
    pub fn capacity(&self) -> Option<u64> {
        self.capacity.most()
    }

    /// Used and free space.
    ///
    /// # Errors
    /// The disk or the database failed.
    pub async fn usage(&self) -> Result<Usage, WriteError> {
        let this = self.clone();
        let (free, capacity) = joined(tokio::task::spawn_blocking(move || this.measure())).await?;
        let reserve = self.reserve();
        // Under a user quota the disk reports free space that this node may not use.
        let free = if self.db.room() == Room::Enough { free } else { free.min(reserve) };
        let usage = self.db.query(move |db| {
            let free = free.saturating_add(spare_bytes(db)?);
            let mut totals = db.prepare_cached("SELECT chunks, bytes, names FROM totals")?;
            Ok(totals.query_row([], |row| {
                let (chunks, bytes, files) =
                    (unsigned_at(row, 0)?, unsigned_at(row, 1)?, unsigned_at(row, 2)?);
                Ok(Usage { chunks, bytes, files, free, reserve, capacity })
            })?)
        });
        Ok(usage.await?.limited(self.capacity.left()))
    }

    /// What members need to compute the cluster's free space.
    ///
    /// # Errors
    /// The disk or the database failed.
    pub async fn load(&self) -> Result<Load, WriteError> {
        let usage = self.usage().await?;
        let room = usage.free.saturating_sub(usage.reserve);
        let disk = machine::kernel().map(|kernel| kernel ^ self.file_system.device);
        let is_disk_the_limit = self.capacity.left().is_none_or(|left| left > room + LITTLE);
        Ok(Load { used: usage.bytes, room: Some(room), disk: disk.filter(|_| is_disk_the_limit) })
    }

    /// The file system of the data directory.
    pub fn file_system(&self) -> FileSystem {
        self.file_system
    }

    /// Bytes free and in all.
    fn measure(&self) -> Result<(u64, u64), DiskError> {
        let root = &self.root;
        space(root).map_err(DiskError::when("measure the disk of", root))
    }

    /// Bytes that are kept free.
    fn reserve(&self) -> u64 {
        match self.db.room() {
            Room::Enough => self.min_free,
            // The space of the deleted ballast is for the database alone.
            Room::Low | Room::Nothing => self.min_free.max(ENOUGH_BYTES),
        }
    }

    /// Takes room for a chunk's file, within both the disk's reserve and `CAPACITY`. Blocks.
    pub(super) fn reserve_file(&self, bytes: u64) -> Result<Arriving, WriteError> {
        self.check_reserve(bytes)?;
        self.capacity.reserve(bytes)
    }

    /// Counts a small chunk against `CAPACITY`, in the transaction that stores it.
    pub(super) fn hold(&self, bytes: u64) -> Result<(), WriteError> {
        self.capacity.hold(bytes)
    }

    /// Fails if writing `bytes` would leave less than the reserve.
    fn check_reserve(&self, bytes: u64) -> Result<(), WriteError> {
        let (free, _) = self.measure()?;
        let reserve = self.reserve();
        if free < reserve.saturating_add(bytes) {
            return Err(WriteError::DiskFull { free, reserve });
        }
        Ok(())
    }

    /// Checks the reserve for a small chunk, which can fill the database's free pages without using disk space.
    pub(super) fn check_reserve_in(
        &self,
        db: &Connection,
        bytes: u64,
    ) -> rusqlite::Result<Result<(), WriteError>> {
        // Records refer to the one empty chunk, and a full disk must not refuse a policy or a purge.
        let refused = if bytes == 0 { Ok(()) } else { self.check_reserve(bytes) };
        if refused.is_err() && bytes <= IN_DATABASE as u64 && spare_bytes(db)? >= bytes + ROWS_OF_A_CHUNK {
            return Ok(Ok(()));
        }
        Ok(refused)
    }
}
