//! Writes one consistent copy of the running database.
//!
//! The copy is a single file that is a complete `kepler.db`: the chunks of the packs become rows in it. Every small chunk in
//! it was verified.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, params};

use crate::blobs::{FIRST, read_packed};
use crate::chunks::insert_row;
use crate::columns::{all, chunk_at, one, parse, unsigned_at};
use crate::disks::gate::Turn;
use crate::error::DatabaseError;
use crate::layout::{Layout, if_there, sync_folder};
use crate::{catalog, schema};

/// The pages of 4 KiB, and the small chunks, that one step copies.
const PAGES_AT_ONCE: i32 = 256;
const CHUNKS_AT_ONCE: i64 = 16;

/// Called before each step. It ends the copy with an error, or gives it a turn on the disk.
type Step<'a> = &'a dyn Fn() -> Result<Turn>;

/// The bytes that a copy takes, with a tenth more for the rows of packed chunks.
pub(super) fn size(db: &Connection) -> Result<u64, DatabaseError> {
    let sql = "SELECT (SELECT page_count * page_size FROM pragma_page_count, pragma_page_size)
         + (SELECT coalesce(sum(size), 0) * 11 / 10 FROM chunks WHERE packed >= 1099511627776)";
    Ok(db.query_row(sql, [], |row| unsigned_at(row, 0))?)
}

/// A copy that has no name yet. Dropped, it leaves nothing.
pub(super) struct Snapshot<'a> {
    db: Connection,
    file: Temporary,
    step: Step<'a>,
}

struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl<'a> Snapshot<'a> {
    /// Copies the database of `data_dir` to a temporary file on `disk`.
    pub fn take(data_dir: &Layout, disk: &Layout, step: Step<'a>) -> Result<Self> {
        drop(step()?);
        // After a crash it is swept with the other temporary files.
        let file = Temporary(disk.chunks().join("database.tmp"));
        if_there(fs::remove_file(&file.0))?;
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&file.0);
        created.with_context(|| format!("create {}", file.0.display()))?;
        copy_pages(&data_dir.database(), &mut open(&file.0)?, step)?;
        // The copied header asks for a write-ahead log, which only a new connection notices and turns off.
        let snapshot = Self { db: open(&file.0)?, file, step };
        for table in &catalog::VERSION_TABLES {
            table.check(&snapshot.db)?;
        }
        snapshot.db.execute_batch("BEGIN; DELETE FROM holes")?;
        snapshot.inline_small_chunks(data_dir)?;
        Ok(snapshot)
    }

    pub const fn connection(&self) -> &Connection {
        &self.db
    }

    /// Turns packed chunks into rows, and drops small chunks that are damaged or were deleted meanwhile.
    fn inline_small_chunks(&self, data_dir: &Layout) -> Result<()> {
        each_small_chunk(&self.db, self.step, |id, packed, size| {
            let bytes =
                if packed >= FIRST { read_packed(data_dir, packed, size)? } else { row(&self.db, packed)? };
            if !id.matches(&bytes) {
                self.db.execute("DELETE FROM packed_chunks WHERE number = ?1", [packed])?;
                self.db.execute("DELETE FROM chunks WHERE id = ?1", [id.to_string()])?;
            } else if packed >= FIRST {
                let sql = "UPDATE chunks SET packed = ?2, path = 'kepler.db' WHERE id = ?1";
                self.db.prepare_cached(sql)?.execute(params![id.to_string(), self.add_row(&bytes)?])?;
            }
            Ok(())
        })
    }

    /// Adds the small chunks of an earlier copy that this one lacks, if one of its versions may need them.
    pub fn add_small_chunks_of(&self, earlier: &Connection) -> Result<()> {
        each_small_chunk(earlier, self.step, |id, packed, size| {
            let text = id.to_string();
            if self.db.prepare_cached("SELECT 1 FROM chunks WHERE id = ?1")?.exists([&text])? {
                return Ok(());
            }
            let sql = "SELECT file_id FROM chunks WHERE id = ?1 AND file_id NOT NULL
                 UNION SELECT dot FROM chunk_references WHERE chunk_id = ?1";
            let mut dots: Vec<Dot> = Vec::new();
            for db in [earlier, &self.db] {
                for dot in all(db, sql, [&text], |row| parse(row, 0, "a dot"))? {
                    if catalog::holds(&self.db, &dot)? && !dots.contains(&dot) {
                        dots.push(dot);
                    }
                }
            }
            let in_doubt = earlier
                .prepare_cached("SELECT 1 FROM chunks WHERE id = ?1 AND recovered")?
                .exists([&text])?;
            if in_doubt || !dots.is_empty() {
                let number = self.add_row(&row(earlier, packed)?)?;
                insert_row(&self.db, &id, size, Some(number), in_doubt, &dots)?;
            }
            Ok(())
        })
    }

    fn add_row(&self, bytes: &[u8]) -> rusqlite::Result<i64> {
        self.db.prepare_cached("INSERT INTO packed_chunks (bytes) VALUES (?1)")?.insert([bytes])
    }

    /// Makes the copy durable under its name.
    pub fn finish(self, path: &Path) -> Result<()> {
        self.db.execute_batch("COMMIT")?;
        self.db.close().map_err(|(_, error)| error)?;
        let keep = || {
            File::open(&self.file.0)?.sync_all()?;
            fs::rename(&self.file.0, path)?;
            sync_folder(path.parent().unwrap_or(path))
        };
        keep().with_context(|| format!("write {}", path.display()))
    }
}

/// The file is worthless until it is complete, so it needs no journal and only one sync.
fn open(path: &Path) -> rusqlite::Result<Connection> {
    let db = Connection::open(path)?;
    db.execute_batch(
        "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF; PRAGMA journal_mode = OFF; PRAGMA temp_store = MEMORY;",
    )?;
    Ok(db)
}

fn copy_pages(from: &Path, to: &mut Connection, step: Step<'_>) -> Result<()> {
    let source = schema::open_reader(from)?;
    // Within one read transaction, the node's writes neither show nor restart the backup.
    let reading = source.unchecked_transaction()?;
    schema::version(&reading)?;
    let backup = Backup::new(&reading, to)?;
    loop {
        let _turn = step()?;
        match backup.step(PAGES_AT_ONCE)? {
            StepResult::Done => return Ok(()),
            StepResult::More => {}
            other => bail!("the database is locked: {other:?}"),
        }
    }
}

/// Visits the id, the column `packed` and the size of each small chunk. `visit` may change that chunk's row.
fn each_small_chunk(
    db: &Connection,
    step: Step<'_>,
    mut visit: impl FnMut(ChunkId, i64, u64) -> Result<()>,
) -> Result<()> {
    let sql = "SELECT id, packed, size FROM chunks WHERE id > ?1 AND +packed NOT NULL ORDER BY id LIMIT ?2";
    let mut after = String::new();
    loop {
        let _turn = step()?;
        let rows = all(db, sql, params![after, CHUNKS_AT_ONCE], |row| {
            Ok((chunk_at(row, 0)?, row.get(1)?, unsigned_at(row, 2)?))
        })?;
        let Some((last, ..)) = rows.last() else { return Ok(()) };
        after = last.to_string();
        rows.into_iter().try_for_each(|(id, packed, size)| visit(id, packed, size))?;
    }
}

/// The bytes in a row of `packed_chunks`; none if the row is lost.
fn row(db: &Connection, number: i64) -> Result<Vec<u8>, DatabaseError> {
    let sql = "SELECT bytes FROM packed_chunks WHERE number = ?1";
    Ok(one(db, sql, [number], |row| Ok(row.get(0)?))?.unwrap_or_default())
}
