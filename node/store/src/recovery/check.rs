//! Looks for damage in the database: at the start in what is small and what votes rest on, later in the rest.
//!
//! Reading the rows of a million files takes longer than a restart may. So a thread of its own reads them while the
//! node serves, table by table, and works a quarter of the time at most. What it finds ends the writer like damage
//! that is found in use. It leaves out the bytes of small chunks: they are hashed whenever they are read, and by the
//! scrub.
//!
//! Each table is due a week after its last check, whose time is stored. A small database is checked at every start instead.
//!
//! While a table is read, the write-ahead log cannot begin anew. Where it grows too long meanwhile, the table is left
//! for later.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use kepler_base::clock::{elapsed, wall_millis};
use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode};
use tracing::info;

use crate::catalog;
use crate::database::columns::{meta, set_meta};
use crate::database::{Database, schema};
use crate::error::DatabaseError;
use crate::threads::in_background;

/// What is checked before the node serves: promises and votes, and what they were made on.
const AT_THE_START: [&str; 3] = ["meta", "records", "seen"];

/// Pages, or steps of a query, between two looks at the time.
const STEPS: i32 = 200;

/// How long is read in one go; three times as long is waited then.
const READ_FOR: Duration = Duration::from_millis(10);

/// Above this length of the write-ahead log no more pauses are made, so that it can begin anew soon.
const LONG_LOG: u64 = schema::WAL_LIMIT;

/// Above this one the table is left for later: after a crash, the next start has to copy all of it.
const TOO_LONG_LOG: u64 = 2 * LONG_LOG;

/// How much later.
const LATER: Duration = Duration::from_secs(600);

/// The time between two checks of a table.
const INTERVAL: Duration = Duration::from_secs(7 * 86_400);

/// A database of up to this many bytes is checked in a moment, so no times are stored for it.
const SMALL_DATABASE: i64 = 8 << 20;

/// Checks what the node cannot begin without.
pub(crate) fn at_the_start(db: &Connection) -> Result<(), DatabaseError> {
    AT_THE_START.iter().try_for_each(|name| table(db, name))
}

/// Checks a table and its indices.
pub(crate) fn table(db: &Connection, table: &str) -> Result<(), DatabaseError> {
    pages(db, &format!("PRAGMA integrity_check(\"{table}\")"))?;
    let versions = catalog::VERSION_TABLES.iter().find(|versions| versions.name == table);
    versions.map_or(Ok(()), |versions| versions.check(db))
}

/// Checks every page. That takes as long as reading them all.
pub(crate) fn all(db: &Connection) -> Result<(), DatabaseError> {
    pages(db, "PRAGMA integrity_check(1)")?;
    catalog::VERSION_TABLES.iter().try_for_each(|table| table.check(db))
}

fn pages(db: &Connection, sql: &str) -> Result<(), DatabaseError> {
    let verdict: String = db.query_row(sql, [], |row| row.get(0))?;
    if verdict == "ok" { Ok(()) } else { Err(DatabaseError::Damaged(verdict)) }
}

/// Checks the rest on a thread of its own, until the other end of `open` is dropped. It does not keep the store open.
pub(crate) fn afterwards(database: &Database, path: PathBuf, open: Receiver<Infallible>) {
    let upgrade = database.downgrade();
    in_background("store-check", "the database could not be checked", move || {
        let note = |key: String| match upgrade() {
            Some(database) => database.execute_now(move |db| Ok(set_meta(db, &key, wall_millis())?)),
            None => Ok(()),
        };
        match periodically(&path, &Arc::new(Mutex::new(open)), &note) {
            Err(error) if error.is_damage() => {
                if let Some(database) = upgrade() {
                    database.condemn(error);
                }
                Ok(())
            }
            checked => Ok(checked?),
        }
    });
}

/// Checks each table when it is due, until the store closes.
fn periodically(
    path: &Path,
    open: &Arc<Mutex<Receiver<Infallible>>>,
    note: &impl Fn(String) -> Result<(), DatabaseError>,
) -> Result<(), DatabaseError> {
    while let Some(rest) = due_tables(path, open, note)?
        && wait(open, rest.max(LATER))
    {}
    Ok(())
}

/// The time until a table is due that was last checked at `checked`. A time in the future counts as unknown.
fn due_in(checked: Option<i64>, now: i64) -> Duration {
    checked.filter(|at| *at <= now).map_or(Duration::ZERO, |at| INTERVAL.saturating_sub(elapsed(now, at)))
}

/// Checks the tables that are due, and has `note` store the time under each one's key. Returns the time until the next is due,
/// or `None` if the store has closed.
fn due_tables(
    path: &Path,
    open: &Arc<Mutex<Receiver<Infallible>>>,
    note: &impl Fn(String) -> Result<(), DatabaseError>,
) -> Result<Option<Duration>, DatabaseError> {
    let mut db = schema::open_reader(path)?;
    let size = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
    let is_small = db.query_row(size, [], |row| row.get::<_, i64>(0))? <= SMALL_DATABASE;
    let tables = db
        .prepare(
            "SELECT name FROM sqlite_schema WHERE type = 'table' AND name <> 'packed_chunks' ORDER BY name",
        )?
        .query_map([], |row| row.get(0))?
        .collect::<rusqlite::Result<Vec<String>>>()?;
    let mut due = Vec::new();
    let mut rest = INTERVAL;
    for name in tables.iter().filter(|name| !AT_THE_START.contains(&name.as_str())) {
        let key = format!("checked_{name}");
        match due_in(meta(&db, &key)?, wall_millis()) {
            Duration::ZERO => due.push((name, key)),
            later => rest = rest.min(later),
        }
    }
    if due.is_empty() {
        return Ok(Some(rest));
    }
    let begun = Instant::now();
    for (name, key) in due {
        loop {
            db.progress_handler(STEPS, Some(pace(path, open.clone())))?;
            match table(&db, name) {
                Err(error) if error.is_of(&[ErrorCode::OperationInterrupted]) => {}
                checked => break checked?,
            }
            if !wait(open, LATER) {
                return Ok(None);
            }
        }
        if !is_small {
            match note(key) {
                // The next start checks the table again.
                Err(DatabaseError::Full | DatabaseError::Stopped(_)) => {}
                noted => noted?,
            }
        }
    }
    info!(elapsed_ms = begun.elapsed().as_millis(), "the database is intact");
    Ok(Some(rest))
}

/// Makes pauses, and says when a table is to be left.
fn pace(path: &Path, open: Arc<Mutex<Receiver<Infallible>>>) -> impl FnMut() -> bool + use<> {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let log = PathBuf::from(log);
    let mut begun = Instant::now();
    move || {
        let read = begun.elapsed();
        if read < READ_FOR {
            return false;
        }
        let length = std::fs::metadata(&log).map_or(0, |log| log.len());
        let goes_on = pause(read, length).is_some_and(|pause| wait(&open, pause));
        begun = Instant::now();
        !goes_on
    }
}

/// How long to wait after having read for so long; `None` where the table is to be left.
fn pause(read: Duration, log: u64) -> Option<Duration> {
    if log > TOO_LONG_LOG {
        return None;
    }
    Some(if log > LONG_LOG { Duration::ZERO } else { 3 * read })
}

/// Waits; `false` as soon as the store closes.
fn wait(open: &Mutex<Receiver<Infallible>>, time: Duration) -> bool {
    open.lock().recv_timeout(time) == Err(RecvTimeoutError::Timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_of_a_large_database_is_checked_only_when_its_stored_time_says_so() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("db");
        let mut db = schema::open_writer(&path)?;
        schema::migrate(&mut db)?;
        db.execute("INSERT INTO packed_chunks (bytes) VALUES (zeroblob(?1))", [SMALL_DATABASE])?;
        let (_store, open) = std::sync::mpsc::channel();
        let open = Arc::new(Mutex::new(open));
        let start = || -> Result<Vec<String>, DatabaseError> {
            let checked = Mutex::new(Vec::new());
            due_tables(&path, &open, &|key| {
                set_meta(&db, &key, wall_millis())?;
                checked.lock().push(key);
                Ok(())
            })?;
            Ok(checked.into_inner())
        };
        assert!(start()?.len() > 10);
        assert!(start()?.is_empty());
        set_meta(&db, "checked_chunks", wall_millis() - INTERVAL.as_millis() as i64)?;
        set_meta(&db, "checked_files", i64::MAX)?;
        assert_eq!(start()?, ["checked_chunks", "checked_files"]);
        Ok(())
    }

    #[test]
    fn a_long_log_ends_the_pauses_and_then_the_reading() {
        let read = Duration::from_millis(10);
        assert_eq!(pause(read, LONG_LOG), Some(Duration::from_millis(30)));
        assert_eq!(pause(read, LONG_LOG + 1), Some(Duration::ZERO));
        assert_eq!(pause(read, TOO_LONG_LOG + 1), None);
    }
}
