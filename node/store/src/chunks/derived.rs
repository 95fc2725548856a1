//! The rows that follow from changes of chunks: the counts in `totals` and `disks`, and the list `pending_chunks`.
//!
//! Code that changes one of the following calls this module in the same transaction:
//!
//! | change | call |
//! | --- | --- |
//! | a new row in `chunks` | [`count`] and [`make_pending`] |
//! | `chunks.file_id`, `gone` or `recovered`, or `verified_at` to unreadable | [`make_pending`] |
//! | `chunks.disk` | [`count_on_disk`] |
//! | a new row in `surplus`, any change in `chunk_references`, a deleted row of `unreferenced` | [`make_pending`] |
//!
//! Only `blobs::rows` deletes a row of `chunks` or changes its place or size. All counts of bytes are those on disk.

use kepler_api::DiskId;
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, params};

/// Has the next pass of the inventory read a chunk.
pub(crate) fn make_pending(db: &Connection, id: &str) -> rusqlite::Result<()> {
    let sql = "INSERT INTO pending_chunks (chunk_id) VALUES (?1) ON CONFLICT DO UPDATE SET changed = 1";
    db.prepare_cached(sql)?.execute([id]).map(drop)
}

/// Adds to the node's totals.
pub(crate) fn count(db: &Connection, chunks: i64, bytes: i64) -> rusqlite::Result<()> {
    let sql = "UPDATE OR FAIL totals SET chunks = chunks + ?1, bytes = bytes + ?2";
    db.prepare_cached(sql)?.execute([chunks, bytes]).map(drop)
}

/// Adds to the bytes that compression saves.
pub(crate) fn count_saved(db: &Connection, bytes: i64) -> rusqlite::Result<()> {
    if bytes == 0 {
        return Ok(());
    }
    db.prepare_cached("UPDATE OR FAIL totals SET saved = saved + ?1")?.execute([bytes]).map(drop)
}

/// Adds to the counts of a disk. The data directory has none: it holds the rest of the totals.
pub(crate) fn count_on_disk(db: &Connection, disk: DiskId, chunks: i64, bytes: i64) -> rusqlite::Result<()> {
    if disk == DiskId::DATA_DIR {
        return Ok(());
    }
    let sql = "INSERT INTO disks VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET chunks = chunks + ?2, bytes = bytes + ?3";
    db.prepare_cached(sql)?.execute(params![disk.0, chunks, bytes]).map(drop)
}

/// Drops what a table says of a chunk, and makes it pending if the inventory depends on that.
pub(crate) fn forget_chunk(db: &Connection, table: &str, id: &ChunkId) -> rusqlite::Result<()> {
    let id = id.to_string();
    let deleted = db.prepare_cached(&format!("DELETE FROM {table} WHERE chunk_id = ?1"))?.execute([&id])?;
    if deleted > 0 && matches!(table, "chunk_references" | "unreferenced") {
        make_pending(db, &id)?;
    }
    Ok(())
}
