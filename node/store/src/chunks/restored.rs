//! Finds out whether the database is older than the files around it, even if no other member can tell.
//!
//! - The lock file repeats the epoch and the catalog's mark. A database that is behind them was put back from a copy.
//! - The database records the periods in which it was not in use. If the whole data directory was put back, the chunks on
//!   the other disks have times from such a period.
//! - A chunk disk has a newer copy or stamp of the database, which `recovery::copies` finds.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use kepler_base::clock::{to_millis, wall_millis};
use kepler_catalog::database_copy::CopyRelation;
use kepler_catalog::roster::council::stored_mark;
use kepler_chunks::unclaimed::{RestoreReport, RestoredDatabase};
use kepler_types::identity::DatabaseId;
use kepler_types::time::UnixMillis;
use rusqlite::Connection;

use crate::catalog::{CatalogMemory, SqlStorage};
use crate::database::columns::{decode, encode, meta, one, set_meta};
use crate::error::DatabaseError;
use crate::layout::Layout;

/// Where the mark begins in the lock file.
pub(crate) const MARK_OFFSET: u64 = 64;

/// The database to which the references are complete.
pub(crate) const REFERENCES_OF: &str = "references_of";

/// Exists from the start on an old database until that was acted on; holds what [`REFERENCES_OF`] was then.
const RESTORED: &str = "restored";

/// Exists beside [`RESTORED`] if a newer copy was merged; holds the time of that copy.
const MERGED_UNTIL: &str = "merged_until";

/// Beside [`RESTORED`]: whether the stamps show that no file has changed after the merged copy.
const CAUGHT_UP: &str = "restore_caught_up";

/// The wall clock when running time was last saved.
const IN_USE_AT: &str = "in_use_at";

/// The latest periods in which the database was not in use, by the wall clock.
const GAPS: &str = "gaps";

/// The most periods that are remembered. Beyond that two are merged, which errs towards keeping chunks.
pub(crate) const MAX_GAPS: usize = 16;

/// How long after the last use of the database a chunk file may still have been written.
const LATE_WRITES: Duration = Duration::from_secs(10);

/// What the lock file says of the last process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockFileNote {
    /// 0 if there was none.
    pub epoch: u64,
    /// A lock file that an earlier release wrote has none.
    pub mark: Option<u64>,
}

/// The mark in the lock file.
pub(crate) fn noted_mark(lock: &File) -> Option<u64> {
    let mut bytes = [0; 32];
    let length = lock.read_at(&mut bytes, MARK_OFFSET).ok()?;
    str::from_utf8(&bytes[..length]).ok()?.strip_prefix("mark ")?.trim_end().parse().ok()
}

/// Notes a mark after its commit. It is not synced: a mark that a power cut takes back only weakens the evidence.
pub(crate) fn note_mark(lock: &File, mark: u64) -> io::Result<()> {
    lock.write_all_at(format!("mark {mark}\n").as_bytes(), MARK_OFFSET)
}

/// Notes that the database is in use now.
pub(crate) fn note_use(db: &Connection) -> rusqlite::Result<()> {
    set_meta(db, IN_USE_AT, wall_millis())
}

/// Records the evidence at a start, before the new epoch is written. `unnoted`: for how long the last process may have run
/// after [`note_use`]. `last_write`: see [`last_write`]. Returns whether the database is older than the data directory.
pub(crate) fn examine(
    db: &Connection,
    noted: LockFileNote,
    unnoted: Duration,
    last_write: Option<i64>,
) -> Result<bool, DatabaseError> {
    // A machine without a battery takes its time from the restored image.
    let now = wall_millis().max(last_write.map_or(0, |at| at.saturating_add(1)));
    let stopped = meta::<i64>(db, IN_USE_AT)?.map(|at| at.saturating_add(to_millis(unnoted + LATE_WRITES)));
    if let Some(stopped) = stopped.filter(|stopped| *stopped < now) {
        let mut gaps = gaps(db)?;
        gaps.insert(0, (stopped, now));
        if gaps.len() > MAX_GAPS {
            merge_closest(&mut gaps);
        }
        set_meta(db, GAPS, encode(&gaps))?;
    }
    note_use(db)?;
    let epoch = meta::<i64>(db, "epoch")?;
    let is_older = match (epoch, noted.mark) {
        (None, _) => db.prepare("SELECT 1 FROM chunks")?.exists([])?,
        (Some(_), Some(mark)) => {
            let mut memory = CatalogMemory::default();
            let storage = SqlStorage::new(db, &mut memory);
            stored_mark(&storage).map_err(|error| storage.cause(error))? < mark
        }
        (Some(epoch), None) => epoch.unsigned_abs() < noted.epoch,
    };
    if is_older {
        note_restored(db)?;
    }
    Ok(is_older)
}

/// When a chunk was last written to any of these disks, which all do through a temporary file in `chunks/`. Ask before this
/// process writes there.
pub(crate) fn last_write(chunk_dirs: &[PathBuf]) -> Option<i64> {
    let modified = |root: &PathBuf| {
        let time = fs::metadata(Layout { root: root.clone() }.chunks()).ok()?.modified().ok()?;
        Some(to_millis(time.duration_since(UNIX_EPOCH).ok()?))
    };
    chunk_dirs.iter().filter_map(modified).max()
}

/// Records that the database is an old one.
pub(crate) fn note_restored(db: &Connection) -> Result<(), DatabaseError> {
    set_meta(db, CAUGHT_UP, false)?;
    Ok(set_meta(db, RESTORED, meta::<Vec<u8>>(db, REFERENCES_OF)?.unwrap_or_default())?)
}

/// Records that a newer copy was merged. A later one has brought its roster, which may bind another database id.
pub(crate) fn note_merge(
    db: &Connection,
    copy: &Connection,
    relation: CopyRelation,
) -> Result<(), DatabaseError> {
    if relation == CopyRelation::Later
        && let Some(database) = meta::<Vec<u8>>(copy, REFERENCES_OF)?
    {
        set_meta(db, REFERENCES_OF, database)?;
    }
    note_restored(db)?;
    if let Some(made_at) = meta::<i64>(copy, IN_USE_AT)?.max(meta(db, MERGED_UNTIL)?) {
        set_meta(db, MERGED_UNTIL, made_at)?;
    }
    Ok(())
}

/// Records that the merged copies have every change of a file.
pub(crate) fn note_caught_up(db: &Connection) -> Result<(), DatabaseError> {
    Ok(set_meta(db, CAUGHT_UP, true)?)
}

/// The report of a restore that is being acted on.
pub(crate) fn report(db: &Connection) -> Result<RestoreReport, DatabaseError> {
    Ok(RestoreReport { merged_until: meta::<i64>(db, MERGED_UNTIL)?.map(|at| UnixMillis(at.unsigned_abs())) })
}

/// Merges the two successive periods with the least time in use between them. The latest period is the first.
fn merge_closest(gaps: &mut Vec<(i64, i64)>) {
    if let Some(at) = (1..gaps.len()).min_by_key(|at| gaps[at - 1].0.saturating_sub(gaps[*at].1)) {
        let earlier = gaps.remove(at);
        let later = gaps[at - 1];
        gaps[at - 1] = (earlier.0.min(later.0), earlier.1.max(later.1));
    }
}

/// The evidence of an old database that has not been acted on.
pub(crate) fn pending(db: &Connection) -> Result<Option<RestoredDatabase>, DatabaseError> {
    let id = meta::<Vec<u8>>(db, RESTORED)?;
    let is_caught_up = meta(db, CAUGHT_UP)?.unwrap_or(false);
    Ok(id.map(|id| RestoredDatabase { database: id.try_into().ok().map(DatabaseId), is_caught_up }))
}

/// That evidence was acted on.
pub(crate) fn forget_pending(db: &Connection) -> Result<(), DatabaseError> {
    Ok(db
        .execute("DELETE FROM meta WHERE key IN (?1, ?2, ?3)", [RESTORED, MERGED_UNTIL, CAUGHT_UP])
        .map(drop)?)
}

/// The periods in which the database was not in use, as milliseconds of the wall clock.
pub(crate) fn gaps(db: &Connection) -> Result<Vec<(i64, i64)>, DatabaseError> {
    Ok(one(db, "SELECT value FROM meta WHERE key = ?1", [GAPS], |row| decode(row, 0))?.unwrap_or_default())
}

/// The other members have replaced this database, so it gets the names that were written during those periods.
pub(crate) fn forget_gaps(db: &Connection) -> Result<(), DatabaseError> {
    Ok(db.execute("DELETE FROM meta WHERE key = ?1", [GAPS]).map(drop)?)
}
