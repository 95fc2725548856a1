//! Deletes rows of `chunks` and changes their places and sizes, together with all that counts them.

use kepler_api::DiskId;
use kepler_chunks::compression::StoredSize;
use rusqlite::{Connection, OptionalExtension as _, params};

use super::sealed::table::leave_pack;
use crate::chunks::derived::{count, count_on_disk, count_saved, make_pending};
use crate::database::columns::saturate;

/// The columns of a chunk that other rows follow from.
struct CountedColumns {
    size: i64,
    saved: i64,
    packed: Option<i64>,
    disk: DiskId,
    first_reference: Option<String>,
    counted: Option<i64>,
}

impl CountedColumns {
    const fn on_disk(&self) -> i64 {
        self.size - self.saved
    }
}

fn read(db: &Connection, id: &str) -> rusqlite::Result<Option<CountedColumns>> {
    let mut statement =
        db.prepare_cached("SELECT size, packed, disk, file_id, counted, saved FROM chunks WHERE id = ?1")?;
    let found = statement.query_row([id], |row| {
        Ok(CountedColumns {
            size: row.get(0)?,
            saved: row.get(5)?,
            packed: row.get(1)?,
            disk: DiskId(row.get(2)?),
            // A row whose reference is no text any more must still be deletable.
            first_reference: row.get_ref(3)?.as_str().ok().map(str::to_owned),
            counted: row.get(4)?,
        })
    });
    found.optional()
}

/// Deletes a chunk's row, but neither its bytes nor its references.
pub fn delete(db: &Connection, id: &str) -> rusqlite::Result<()> {
    let Some(old) = read(db, id)? else { return Ok(()) };
    db.prepare_cached("DELETE FROM chunks WHERE id = ?1")?.execute([id])?;
    count(db, -1, -old.on_disk())?;
    count_saved(db, -old.saved)?;
    count_on_disk(db, old.disk, -1, -old.on_disk())?;
    leave_pack(db, old.packed, old.size)?;
    if let Some(dot) = &old.first_reference {
        db.prepare_cached("INSERT OR IGNORE INTO chunk_references VALUES (?1, ?2)")?.execute([id, dot])?;
    }
    leave_sums(db, id, &old)
}

/// Records the size of a chunk's file, which may have replaced one of the other form. A packed chunk stays as it is.
pub fn set_size(db: &Connection, id: &str, size: StoredSize) -> rusqlite::Result<()> {
    let Some(old) = read(db, id)? else { return Ok(()) };
    if old.packed.is_some() || (old.size, old.saved) == (saturate(size.plain), size.saved()) {
        return Ok(());
    }
    let sql = "UPDATE OR FAIL chunks SET size = ?2, saved = ?3, counted = NULL WHERE id = ?1";
    db.prepare_cached(sql)?.execute(params![id, saturate(size.plain), size.saved()])?;
    let growth = saturate(size.on_disk) - old.on_disk();
    count(db, 0, growth)?;
    count_saved(db, size.saved() - old.saved)?;
    count_on_disk(db, old.disk, 0, growth)?;
    leave_sums(db, id, &old)
}

/// Has the next pass of the inventory take what a row was out of the sums.
fn leave_sums(db: &Connection, id: &str, old: &CountedColumns) -> rusqlite::Result<()> {
    make_pending(db, id)?;
    if let Some(counted) = old.counted {
        let sql =
            "UPDATE pending_chunks SET was_counted = ?2, had_size = ?3, had_saved = ?4 WHERE chunk_id = ?1";
        db.prepare_cached(sql)?.execute(params![id, counted, old.size, old.saved])?;
    }
    Ok(())
}

/// Gives a small chunk another row of bytes or place in a pack. A chunk that has a file stays as it is.
pub fn set_place(db: &Connection, id: &str, packed: i64, path: &str) -> rusqlite::Result<()> {
    let Some(old) = read(db, id)? else { return Ok(()) };
    if old.packed.is_none_or(|before| before == packed) {
        return Ok(());
    }
    let sql = "UPDATE OR FAIL chunks SET packed = ?2, path = ?3 WHERE id = ?1";
    db.prepare_cached(sql)?.execute(params![id, packed, path])?;
    leave_pack(db, old.packed, old.size)
}
