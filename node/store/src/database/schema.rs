//! Sets up connections, and creates or upgrades the tables. `schema.sql` describes them.

use std::path::Path;
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use super::migrations::MIGRATIONS;
use crate::error::DatabaseError;

/// Bytes to which the write-ahead log is cut back after a checkpoint.
pub(crate) const WAL_LIMIT: u64 = 64 << 20;

/// Pages in the write-ahead log after which the writer checkpoints.
const CHECKPOINT_PAGES: u32 = 1_000;

/// The writer's cache. SQLite looks at every page in it at the end of each commit that has balanced a tree, and the system still
/// has what is not in it.
const WRITER_CACHE_KIB: u32 = 8_192;

const SCHEMA: &str = include_str!("schema.sql");

/// The newest schema this version knows.
pub(crate) const NEWEST: i64 = MIGRATIONS.len() as i64;

/// Opens the writer's connection, creating the database if there is none.
pub(crate) fn open_writer(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_CREATE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX
        | OpenFlags::SQLITE_OPEN_PRIVATE_CACHE;
    let mut connection = Connection::open_with_flags(path, flags)?;
    set_up(&mut connection)?;
    #[cfg(test)]
    super::trace::attach(&mut connection)?;
    if connection.query_row("PRAGMA page_count", [], |row| row.get::<_, i64>(0))? == 0 {
        // Only a database without a table can be told to keep what giving pages back to the disk takes.
        connection.execute_batch("PRAGMA auto_vacuum = INCREMENTAL")?;
    }
    let mode: String = connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    debug_assert!(mode == "wal" || mode == "memory");
    // Small files are rows. Without `secure_delete`, a purged one would stay in free pages, and in every copy of them.
    connection.execute_batch(&format!(
        "PRAGMA synchronous = FULL;
         PRAGMA secure_delete = ON;
         PRAGMA journal_size_limit = {WAL_LIMIT};
         PRAGMA wal_autocheckpoint = {CHECKPOINT_PAGES};
         PRAGMA cache_size = -{WRITER_CACHE_KIB};"
    ))?;
    Ok(connection)
}

/// Opens a connection that can only read.
pub(crate) fn open_reader(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY
        | OpenFlags::SQLITE_OPEN_NO_MUTEX
        | OpenFlags::SQLITE_OPEN_PRIVATE_CACHE;
    let mut connection = Connection::open_with_flags(path, flags)?;
    set_up(&mut connection)?;
    connection.execute_batch("PRAGMA query_only = ON; PRAGMA cache_size = -8192;")?;
    Ok(connection)
}

/// Runs many queries on one snapshot, which also costs less than one for each of them.
pub(crate) fn in_snapshot<T>(
    db: &Connection,
    work: impl FnOnce(&Connection) -> Result<T, DatabaseError>,
) -> Result<T, DatabaseError> {
    let snapshot = db.unchecked_transaction()?;
    let done = work(&snapshot);
    snapshot.finish()?;
    done
}

fn set_up(connection: &mut Connection) -> rusqlite::Result<()> {
    connection.busy_timeout(Duration::from_secs(10))?;
    // Plans do not depend on what is bound: else SQLite compiles many statements anew each time they are run.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.set_prepared_statement_cache_capacity(128);
    crate::database::steps::count(connection)?;
    connection.execute_batch("PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF;")
}

/// The number of migrations that were applied.
pub(crate) fn version(connection: &Connection) -> rusqlite::Result<i64> {
    connection.query_row("PRAGMA user_version", [], |row| row.get(0))
}

/// Applies what is missing in one transaction, so that the previous release still starts after a failure. The caller has
/// checked that the schema is not newer than [`NEWEST`].
pub(crate) fn migrate(connection: &mut Connection) -> rusqlite::Result<()> {
    let applied = usize::try_from(version(connection)?).unwrap_or(0);
    let steps: &[&str] = match applied {
        0 => &[SCHEMA],
        _ if applied >= MIGRATIONS.len() => return Ok(()),
        _ => {
            sort_on_disk(connection)?;
            &MIGRATIONS[applied..]
        }
    };
    let transaction = connection.transaction()?;
    for sql in steps {
        transaction.execute_batch(sql)?;
    }
    transaction.pragma_update(None, "user_version", NEWEST)?;
    transaction.commit()?;
    connection.pragma_update(None, "temp_store", "MEMORY")
}

/// Has new indexes sorted in files beside the database, because they may not fit in memory or in the system's temporary folder.
fn sort_on_disk(connection: &Connection) -> rusqlite::Result<()> {
    let folder = connection.path().and_then(|path| Path::new(path).parent()?.to_str());
    if let Some(folder) = folder {
        connection.pragma_update(None, "temp_store_directory", folder)?;
    }
    connection.pragma_update(None, "temp_store", "FILE")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::database::columns::all;

    /// The definitions without comments and spaces, and the number of rows in each table.
    fn describe(db: &Connection) -> Vec<(String, i64)> {
        let sql = "SELECT sql, tbl_name FROM sqlite_schema WHERE sql NOT NULL ORDER BY name";
        let described = all(db, sql, [], |row| {
            let (definition, table): (String, String) = row.try_into()?;
            let code = definition.lines().filter_map(|line| line.split("--").next());
            let rows = db.query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0))?;
            Ok((code.flat_map(str::split_whitespace).collect(), rows))
        });
        described.unwrap()
    }

    #[test]
    fn a_new_database_is_like_one_that_was_migrated() {
        let mut new = open_writer(Path::new(":memory:")).unwrap();
        migrate(&mut new).unwrap();
        let mut old = open_writer(Path::new(":memory:")).unwrap();
        old.execute_batch(MIGRATIONS[0]).unwrap();
        old.pragma_update(None, "user_version", 1).unwrap();
        migrate(&mut old).unwrap();
        assert_eq!(describe(&new), describe(&old));
        assert_eq!([version(&new), version(&old)], [Ok(NEWEST), Ok(NEWEST)]);
    }

    #[test]
    fn what_a_database_of_an_earlier_version_holds_is_counted() {
        let mut db = open_writer(Path::new(":memory:")).unwrap();
        MIGRATIONS[..5].iter().for_each(|sql| db.execute_batch(sql).unwrap());
        db.execute_batch(
            "PRAGMA user_version = 5;
             INSERT INTO chunks (id, size, path, created_at) VALUES ('a', 5, '', 0), ('b', 7, '', 0);
             INSERT INTO files (id, name, owner_node, created_at, generation, sequence, deleted, published, record)
             VALUES ('', 'one', 'n', 0, '', 1, 0, 1, ''), ('', 'one', 'n', 0, '', 2, 0, 1, ''),
                    ('', 'two', 'n', 0, '', 3, 0, 1, ''), ('', 'gone', 'n', 0, '', 4, 1, 1, '');",
        )
        .unwrap();
        migrate(&mut db).unwrap();
        let totals = db.query_row("SELECT chunks, bytes, names FROM totals", [], |row| {
            Ok([row.get::<_, i64>(0)?, row.get(1)?, row.get(2)?])
        });
        assert_eq!(totals.unwrap(), [2, 12, 2]);
        let elsewhere =
            db.query_row("SELECT count(*) FROM chunks WHERE disk <> 0", [], |row| row.get::<_, i64>(0));
        assert_eq!(elsewhere.unwrap(), 0, "all are in the data directory");
        let changed = db.query_row("SELECT group_concat(name) FROM changes", [], |row| row.get(0));
        assert_eq!(changed, Ok(String::new()), "the feed starts at the migration");
    }

    #[test]
    fn a_deleted_row_leaves_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("db");
        let has_text_after = |sql: &str| {
            open_writer(&path).unwrap().execute_batch(sql).unwrap();
            std::fs::read(&path).unwrap().windows(8).any(|bytes| bytes == b"password")
        };
        assert!(has_text_after("CREATE TABLE t (text); INSERT INTO t VALUES ('my password'), ('other')"));
        assert!(!has_text_after("DELETE FROM t WHERE rowid = 1"));
    }

    #[test]
    fn a_failure_in_the_last_migration_leaves_the_released_schema() {
        let mut db = open_writer(Path::new(":memory:")).unwrap();
        MIGRATIONS[..17].iter().for_each(|sql| db.execute_batch(sql).unwrap());
        db.execute_batch("PRAGMA user_version = 17; CREATE TABLE sealed_packs (obstacle);").unwrap();
        migrate(&mut db).unwrap_err();
        assert_eq!(version(&db), Ok(17));
    }

    #[test]
    fn the_trash_of_an_earlier_release_is_indexed() {
        let mut db = open_writer(Path::new(":memory:")).unwrap();
        MIGRATIONS[..17].iter().for_each(|sql| db.execute_batch(sql).unwrap());
        db.execute_batch(
            "PRAGMA user_version = 17;
             INSERT INTO files VALUES ('', 'live', 0, NULL, 'n', 0, '', 9, 0, 1, '');
             INSERT INTO past SELECT 'n', '', column1, column2, column1, 0, 0, 0, column3, '' FROM (VALUES
                 (1, 'live', NULL), (2, 'moved', NULL), (3, 'moved', 'x'), (4, 'deleted', 'x'), (5, 'deleted', NULL));",
        )
        .unwrap();
        migrate(&mut db).unwrap();
        let names = db.query_row("SELECT group_concat(name) FROM trash", [], |row| row.get(0));
        assert_eq!(names, Ok("deleted".to_owned()));
    }

    #[test]
    fn a_database_from_before_history_keeps_its_replaced_versions_and_has_no_past() {
        let mut db = open_writer(Path::new(":memory:")).unwrap();
        MIGRATIONS[..12].iter().for_each(|sql| db.execute_batch(sql).unwrap());
        db.execute_batch("PRAGMA user_version = 12; INSERT INTO replaced VALUES (1, 'a', 5, x'01');")
            .unwrap();
        migrate(&mut db).unwrap();
        let sql = "SELECT (SELECT count(*) FROM replaced WHERE name = 'a' AND record = x'01'), records, bytes
             FROM past_totals";
        let found = db.query_row(sql, [], |row| Ok([row.get::<_, i64>(0)?, row.get(1)?, row.get(2)?]));
        assert_eq!(found.unwrap(), [1, 0, 0]);
    }
}
