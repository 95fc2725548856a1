//! The start of a pass: brings the sums up to date, and checks that a sample of the settled chunks still have their files.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_base::clock::{elapsed, to_millis};
use kepler_catalog::seen::Seen;
use kepler_chunks::replicator::holding::PAGE;
use kepler_chunks::replicator::rules::GcGrace;
use kepler_chunks::replicator::sums::{Cuts, LeafSums, SAMPLED_FILES, Sums};
use rusqlite::{Connection, params};

use super::pages::Premises;
use super::{File, Holdings};
use crate::catalog;
use crate::chunks::sums::{self, SURVEYED, ended, leaves};
use crate::database::columns::{all, chunk_at, meta, one, saturate, unsigned_at};
use crate::error::DatabaseError;

/// The rows among which a sample looks for chunks with files.
const SAMPLED_ROWS: usize = 256;

/// The first sample is this many times larger, because disks are mostly changed while their node is stopped.
const FIRST_SAMPLE: usize = 16;

/// Looking up one version costs about as much as reading this many in order.
const LOOKUP_COST: u64 = 8;

impl Holdings {
    /// Begins a pass, and returns the sums of the chunks that it need not read. With `may_prune` it deletes the references that
    /// have been ended for the grace.
    ///
    /// # Errors
    /// The database failed or is full. The pass can still read all chunks.
    pub async fn sums(&self, cuts: Cuts, gc_grace: GcGrace, may_prune: bool) -> Result<Sums, DatabaseError> {
        *self.premises.lock() = Arc::default();
        *self.cuts.lock() = cuts.clone();
        let now = self.db.clock().running_millis();
        if may_prune {
            ended::prune(&self.db, now, gc_grace).await?;
        }
        sums::refresh(&self.db, now, gc_grace).await?;
        self.cut_leaves(&cuts).await?;
        let ranges = self.leaves.lock().leaves.values().flat_map(LeafSums::ranges).copied().collect();
        let lacks_files = self.lacks_files().await?;
        let read = move |db: &Connection| {
            let chunks = db.query_row("SELECT chunks FROM totals", [], |row| unsigned_at(row, 0))?;
            let surveyed = meta(db, SURVEYED)?.map(i64::cast_unsigned);
            Ok(Sums { ranges, chunks, next_due: next_due(db, now, gc_grace.ended)?, lacks_files, surveyed })
        };
        let sums = self.db.query(read).await?;
        let live = self.db.query(live_for_backlog).await?;
        *self.premises.lock() = Arc::new(Premises { trusts_sums: true, live });
        Ok(sums)
    }

    /// Reads the changed leaves, and sums those again in which the ring has a new token.
    async fn cut_leaves(&self, cuts: &Cuts) -> Result<(), DatabaseError> {
        loop {
            let cache = self.leaves.clone();
            let wanted = cuts.clone();
            let find = move |db: &Connection| {
                let mut cache = cache.lock();
                cache.update(db)?;
                Ok(cache
                    .leaves
                    .iter()
                    .filter(|(_, sums)| !sums.fits(&wanted))
                    .map(|(leaf, _)| *leaf)
                    .collect())
            };
            let uncut: Vec<u16> = self.db.query(find).await?;
            if uncut.is_empty() {
                return Ok(());
            }
            leaves::rebuild_all(&self.db, cuts.clone(), uncut).await?;
        }
    }

    /// Whether a file of the next sample is missing, or a disk is at the start.
    async fn lacks_files(&self) -> Result<bool, DatabaseError> {
        let after = self.sampled.lock().clone();
        let is_first = after.is_none();
        let scale = if is_first { FIRST_SAMPLE } else { 1 };
        let (files, next) = self.db.query(move |db| sample(db, &after.unwrap_or_default(), scale)).await?;
        let expected = files.len();
        let mut lacks_files = self.present_or_resting(files, self.db.now()).await?.len() < expected;
        if is_first {
            let sql = "SELECT id FROM disks WHERE chunks > 0";
            let disks = self.db.query(move |db| all(db, sql, [], |row| Ok(DiskId(row.get(0)?)))).await?;
            lacks_files |= disks.into_iter().any(|disk| self.blobs.disks().readable(disk).is_none());
        }
        *self.sampled.lock() = Some(next);
        Ok(lacks_files)
    }
}

/// The files of the next counted chunks after `after`, and where the following sample begins.
fn sample(db: &Connection, after: &str, scale: usize) -> Result<(Vec<File>, String), DatabaseError> {
    let sql = "SELECT id, disk, packed ISNULL AND counted NOT NULL FROM chunks WHERE id > ?1 ORDER BY id";
    let mut statement = db.prepare_cached(sql)?;
    let mut rows = statement.query([after])?;
    let mut files = Vec::new();
    let mut rows_read = 0;
    while let Some(row) = rows.next()? {
        if row.get(2)? {
            files.push((chunk_at(row, 0)?, DiskId(row.get(1)?)));
        }
        rows_read += 1;
        if files.len() == SAMPLED_FILES * scale || rows_read == SAMPLED_ROWS * scale {
            return Ok((files, row.get(0)?));
        }
    }
    Ok((files, String::new()))
}

/// The time until the next grace ends in the queue of garbage.
fn next_due(db: &Connection, now: i64, grace: Duration) -> Result<Option<Duration>, DatabaseError> {
    let sql = "SELECT since FROM unreferenced WHERE since > ?1 ORDER BY since LIMIT 1";
    one(db, sql, [now.saturating_sub(to_millis(grace))], |row| {
        Ok(grace.saturating_sub(elapsed(now, row.get(0)?)))
    })
}

/// All live versions if so many chunks are pending that this is cheaper than looking theirs up, as after a migration.
fn live_for_backlog(db: &Connection) -> Result<Seen, DatabaseError> {
    let versions =
        db.query_row("SELECT names + records FROM totals, past_totals", [], |row| unsigned_at(row, 0))?;
    let many = saturate(versions / LOOKUP_COST).max(saturate(PAGE));
    if db.prepare_cached("SELECT 1 FROM pending_chunks LIMIT 1 OFFSET ?1")?.exists(params![many])? {
        catalog::live(db)
    } else {
        Ok(Seen::default())
    }
}
