//! Measures file systems and the database.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use kepler_chunks::disks::Volume;
use kepler_types::time::Instant;
use parking_lot::Mutex;
use rusqlite::Connection;
use rustix::fs::statvfs;

use crate::database::columns::unsigned_at;

/// How long a measurement may stand in for a new one.
const VALID_FOR: Duration = Duration::from_millis(100);

/// What all programs together are assumed to write in that time at most.
const WRITTEN_MEANWHILE: u64 = 256 << 20;

/// The latest measurement of a file system, which saves small chunks two system calls each. Clones share it.
#[derive(Clone, Default)]
pub(super) struct LastMeasurement(Arc<Mutex<Option<(Instant, Volume)>>>);

impl LastMeasurement {
    pub fn set(&self, now: Instant, volume: Volume) {
        *self.0.lock() = Some((now, volume));
    }

    /// The file system with the least free space that it can be expected to have, unless the measurement is too old.
    pub fn lower_bound(&self, now: Instant) -> Option<Volume> {
        let (measured_at, volume) = (*self.0.lock())?;
        let free = volume.free.saturating_sub(WRITTEN_MEANWHILE);
        (now < measured_at + VALID_FOR).then_some(Volume { free, ..volume })
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_is_reused_briefly_and_with_a_margin() {
        let last = LastMeasurement::default();
        let free_after = |time| last.lower_bound(Instant::ZERO + time).map(|volume| volume.free);
        assert_eq!(free_after(Duration::ZERO), None);
        last.set(Instant::ZERO, Volume { free: WRITTEN_MEANWHILE + 5, ..Volume::default() });
        assert_eq!(free_after(VALID_FOR / 2), Some(5));
        assert_eq!(free_after(VALID_FOR), None);
    }
}
