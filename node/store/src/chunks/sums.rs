//! The inventory's incremental state: which chunks are pending, and the [sums](kepler_chunks::replicator::sums) of the others.
//!
//! A chunk enters `pending_chunks` in the transaction that changes it, and a dot enters `ended_dots` in the one that
//! removes its version. Before each pass, [`refresh`] takes those chunks out of the sums. Invariants:
//!
//! - `chunk_sums` is the sum over `chunks.counted` and `pending_chunks.was_counted` after every transaction.
//! - A chunk without a row in `pending_chunks` is counted, or waits in `unreferenced`, the queue of garbage.
//! - A chunk settles only if it has not `changed` since the last refresh, so what the pass read of it still holds.
//!
//! The scrub checks the first two with [`verify`].

pub(crate) mod ended;
pub(super) mod leaves;
pub(super) mod verify;

use kepler_base::clock::to_millis;
use kepler_chunks::compression::StoredSize;
use kepler_chunks::replicator::holding::{Item, Note};
use kepler_chunks::replicator::rules::GcGrace;
use kepler_chunks::replicator::sums::Cuts;
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, params};

use self::leaves::LeafEdits;
use crate::chunks::derived::{forget_chunk, make_pending};
use crate::chunks::pieces::Pieces;
use crate::database::Database;
use crate::database::columns::{all, chunk_at, one, saturate, set_meta, size_at};
use crate::error::DatabaseError;

/// The rows that one transaction handles, so that clients' writes do not wait long.
const STEP: usize = 512;

/// The key in `meta` of [`Note::surveyed`].
pub(super) const SURVEYED: &str = "stripes_surveyed";

/// Makes the chunks pending whose versions have ended or whose grace is over at `now`, and takes all changed ones out of the sums.
pub(super) async fn refresh(db: &Database, now: i64, gc_grace: GcGrace) -> Result<(), DatabaseError> {
    ended::take_up(db).await?;
    let due = now.saturating_sub(to_millis(gc_grace.ended));
    in_steps(db, (i64::MIN, String::new()), move |db, after| dequeue(db, due, after)).await?;
    in_steps(db, String::new(), |db, after| uncount_changed(db, &after)).await
}

/// Applies the part of a note that concerns the sums, after its grace times.
pub(super) fn note(db: &Connection, cuts: &Cuts, note: &Note) -> Result<(), DatabaseError> {
    let mut leaves = LeafEdits::new(db);
    for item in &note.settled {
        if let Some(size) = settle(db, &item.chunk)? {
            db.prepare_cached("UPDATE chunks SET counted = ?2 WHERE id = ?1")?
                .execute(params![item.chunk.to_string(), item.references.cast_signed()])?;
            leaves.of(&item.chunk)?.add(cuts, item, size);
        }
    }
    for chunk in &note.queued {
        settle(db, chunk)?;
    }
    for chunk in &note.pending {
        make_pending(db, &chunk.to_string())?;
    }
    if let Some(placement) = note.surveyed {
        set_meta(db, SURVEYED, placement.cast_signed())?;
    }
    leaves.save()
}

/// The digest of a settled chunk's references, as of the last refresh.
pub(super) fn counted(db: &Connection, id: &ChunkId) -> Result<Option<u64>, DatabaseError> {
    let sql = "SELECT counted FROM chunks WHERE id = ?1 AND counted NOT NULL
         AND NOT EXISTS (SELECT 1 FROM pending_chunks WHERE chunk_id = ?1)";
    one(db, sql, [id.to_string()], |row| Ok(row.get::<_, i64>(0)?.cast_unsigned()))
}

/// Runs `step` in one transaction after another, for as long as it returns a cursor.
async fn in_steps<C: Send + 'static>(
    db: &Database,
    first: C,
    step: impl Fn(&Connection, C) -> Result<Option<C>, DatabaseError> + Copy + Send + 'static,
) -> Result<(), DatabaseError> {
    let mut next = Some(first);
    while let Some(cursor) = next {
        next = db.execute(move |db| step(db, cursor)).await?;
    }
    Ok(())
}

/// Takes a chunk off the pending list if it is unchanged and the only piece of its chunk, and then returns its size.
fn settle(db: &Connection, id: &ChunkId) -> Result<Option<StoredSize>, DatabaseError> {
    let sql = "SELECT size, saved FROM pending_chunks JOIN chunks ON id = chunk_id
         WHERE chunk_id = ?1 AND changed = 0 AND counted ISNULL AND NOT EXISTS
             (SELECT 1 FROM chunks WHERE id >= ?2 AND id < ?2 || '/' AND id <> ?1 AND gone = 0)";
    let size = one(db, sql, [id.to_string(), id.whole().to_string()], |row| Ok(size_at(row, 0)?))?;
    if size.is_some() {
        forget_chunk(db, "pending_chunks", id)?;
    }
    Ok(size)
}

/// Makes the next garbage pending that has been unreferenced since `due` or longer.
fn dequeue(db: &Connection, due: i64, after: (i64, String)) -> Result<Option<(i64, String)>, DatabaseError> {
    let sql = "SELECT since, chunk_id FROM unreferenced WHERE (since, chunk_id) > (?1, ?2) AND since <= ?3
         ORDER BY since, chunk_id LIMIT ?4";
    let rows: Vec<(i64, String)> =
        all(db, sql, params![after.0, after.1, due, saturate(STEP)], |row| Ok((row.get(0)?, row.get(1)?)))?;
    let mut enter = db.prepare_cached(
        "INSERT OR IGNORE INTO pending_chunks (chunk_id) SELECT id FROM chunks WHERE id = ?1",
    )?;
    for (_, id) in &rows {
        enter.execute([id])?;
    }
    Ok(rows.into_iter().nth(STEP - 1))
}

/// Takes the changed ones among the next pending chunks out of the sums, with the other pieces of their stripes.
fn uncount_changed(db: &Connection, after: &str) -> Result<Option<String>, DatabaseError> {
    let sql = "SELECT chunk_id, changed FROM pending_chunks WHERE chunk_id > ?1 ORDER BY chunk_id LIMIT ?2";
    let rows: Vec<(String, Option<ChunkId>)> = all(db, sql, params![after, saturate(STEP)], |row| {
        let changed = if row.get(1)? { Some(chunk_at(row, 0)?) } else { None };
        Ok((row.get(0)?, changed))
    })?;
    let mut leaves = LeafEdits::new(db);
    for id in rows.iter().filter_map(|(_, changed)| *changed) {
        let known = Pieces::Known.of(db, &id)?;
        for piece in &known {
            uncount(db, &mut leaves, *piece)?;
        }
        if !known.contains(&id) {
            uncount(db, &mut leaves, id)?;
            forget_chunk(db, "pending_chunks", &id)?;
        }
    }
    leaves.save()?;
    Ok(rows.into_iter().nth(STEP - 1).map(|(id, _)| id))
}

/// Leaves a piece pending, unchanged and outside the sums.
fn uncount(db: &Connection, leaves: &mut LeafEdits<'_>, chunk: ChunkId) -> Result<(), DatabaseError> {
    let text = chunk.to_string();
    let sql = "SELECT counted, size, saved FROM chunks WHERE id = ?1 AND counted NOT NULL
         UNION ALL SELECT was_counted, had_size, had_saved FROM pending_chunks WHERE chunk_id = ?1 AND was_counted NOT NULL";
    let counted: Option<(i64, StoredSize)> =
        one(db, sql, [&text], |row| Ok((row.get(0)?, size_at(row, 1)?)))?;
    if let Some((references, size)) = counted {
        leaves.of(&chunk)?.remove(&Item { chunk, references: references.cast_unsigned() }, size);
        db.prepare_cached("UPDATE chunks SET counted = NULL WHERE id = ?1")?.execute([&text])?;
    }
    db.prepare_cached("REPLACE INTO pending_chunks (chunk_id, changed) VALUES (?1, 0)")?.execute([&text])?;
    Ok(())
}
