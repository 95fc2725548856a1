//! Measures file systems and the database.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use kepler_chunks::disks::Volume;
use rusqlite::Connection;
use rustix::fs::statvfs;

use crate::database::columns::unsigned_at;

/// Bytes free on the disk of a folder, and in all.
pub(crate) fn space(folder: &Path) -> io::Result<(u64, u64)> {
    let disk = statvfs(folder)?;
    Ok((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
}

/// The file system of a folder.
pub(crate) fn volume(folder: &Path) -> io::Result<Volume> {
    let (free, size) = space(folder)?;
    Ok(Volume { device: fs::metadata(folder)?.dev(), free, size })
}

/// Bytes of all chunks that have a row.
pub(crate) fn held_bytes(db: &Connection) -> rusqlite::Result<u64> {
    db.prepare_cached("SELECT bytes FROM totals")?.query_row([], |row| unsigned_at(row, 0))
}

/// Bytes of the free pages of the database.
pub(super) fn spare_bytes(db: &Connection) -> rusqlite::Result<u64> {
    let number = |pragma: &str| db.prepare_cached(pragma)?.query_row([], |row| row.get::<_, i64>(0));
    let bytes = number("PRAGMA freelist_count")? * number("PRAGMA page_size")?;
    Ok(u64::try_from(bytes).unwrap_or(0))
}
