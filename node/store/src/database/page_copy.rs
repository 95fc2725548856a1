//! Copies the running database without a long read transaction, during which its log could only grow.
//!
//! The file is copied as it is, and then again the pages that checkpoints have written meanwhile. Only the last few are copied
//! in a read transaction. All of the log is in the file by then, and the transaction keeps further checkpoints out.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use super::schema;
use super::system_calls::{BLOCK, WriteWatch, read_raw};

/// The blocks of one step.
const STEP_BLOCKS: usize = 256;

/// The most rounds that try to leave no more than a step for the read transaction.
const ROUNDS: usize = 8;

/// How long other readers may keep the log from being checkpointed, and how often that is tried.
const PATIENCE: Duration = Duration::from_secs(3_600);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Writes a consistent copy of the database at `from`. What `step` returns is held for one step; its error ends the copy.
pub(crate) fn copy<T>(from: &Path, to: &File, step: &dyn Fn() -> Result<T>) -> Result<()> {
    let source = schema::open_reader(from)?;
    let checkpointer = schema::open_writer(from)?;
    checkpointer.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    let watch = WriteWatch::start(from)?;
    let all = (0..fs::metadata(from)?.len()).step_by(BLOCK as usize);
    copy_blocks(&source, to, all, step)?;
    let begun = Instant::now();
    loop {
        for _ in 0..ROUNDS {
            checkpoint(&checkpointer)?;
            if copy_blocks(&source, to, watch.take(), step)? <= STEP_BLOCKS {
                break;
            }
        }
        let reading = source.unchecked_transaction()?;
        schema::version(&reading)?;
        if checkpoint(&checkpointer)? {
            copy_blocks(&source, to, watch.take(), step)?;
            return Ok(to.set_len(fs::metadata(from)?.len())?);
        }
        drop(reading);
        ensure!(begun.elapsed() < PATIENCE, "another reader has held the database for an hour");
        drop(step()?);
        std::thread::sleep(RETRY_AFTER);
    }
}

/// Returns whether all of the log is in the file now. It waits for no reader or writer.
fn checkpoint(db: &Connection) -> rusqlite::Result<bool> {
    db.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| {
        Ok(!row.get::<_, bool>("busy")? && row.get::<_, i64>("log")? == row.get::<_, i64>("checkpointed")?)
    })
}

/// Copies the blocks at these offsets, and returns their number.
fn copy_blocks<T>(
    source: &Connection,
    to: &File,
    mut offsets: impl Iterator<Item = u64>,
    step: &dyn Fn() -> Result<T>,
) -> Result<usize> {
    let mut copied = 0;
    loop {
        let batch: Vec<u64> = offsets.by_ref().take(STEP_BLOCKS).collect();
        if batch.is_empty() {
            return Ok(copied);
        }
        let _turn = step()?;
        for run in batch.chunk_by(|one, next| one + BLOCK == *next) {
            let mut bytes = vec![0; run.len() * BLOCK as usize];
            read_raw(source, run[0], &mut bytes)?;
            to.write_all_at(&bytes, run[0])?;
        }
        copied += batch.len();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::database::system_calls;

    #[test]
    fn a_database_that_changes_in_every_step_is_copied_as_of_one_commit_and_can_be_checkpointed_meanwhile() {
        system_calls::install();
        let folder = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| folder.path().join(name));
        let db = schema::open_writer(&from).unwrap();
        db.execute_batch(
            "CREATE TABLE counters (value, padding); CREATE INDEX by_value ON counters (value);
             WITH RECURSIVE n (i) AS (VALUES (1) UNION SELECT i + 1 FROM n LIMIT 2000)
             INSERT INTO counters SELECT 0, zeroblob(3000) FROM n",
        )
        .unwrap();
        let checkpoints = RefCell::new(Vec::new());
        let step = || {
            db.execute("UPDATE counters SET value = value + 1 WHERE rowid % 50 = 0", [])?;
            checkpoints.borrow_mut().push(checkpoint(&db)?);
            Ok(())
        };
        copy(&from, &File::create(&to).unwrap(), &step).unwrap();

        let checkpoints = checkpoints.into_inner();
        let (_, before_last) = checkpoints.split_last().unwrap();
        assert!(before_last.len() >= 8 && !before_last.contains(&false), "{checkpoints:?}");
        let copy = Connection::open(to).unwrap();
        let text = |sql: &str| copy.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
        assert_eq!(text("PRAGMA integrity_check"), "ok");
        let values = text("SELECT group_concat(DISTINCT value) FROM counters WHERE rowid % 50 = 0");
        assert_eq!(values, before_last.len().to_string());
    }
}
