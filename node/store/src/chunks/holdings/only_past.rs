//! Counts the bytes that a node stores only for past versions.

use kepler_chunks::compression::StoredSize;
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, params};

use super::Holdings;
use crate::chunks::references::Judge;
use crate::database::columns::{all, chunk_at, dot_params, size_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// The pieces that one query reads.
const PAGE: u32 = 1_000;

const PIECES: &str = "SELECT id, size, saved FROM chunks WHERE id > ?1 AND gone = 0 ORDER BY id LIMIT ?2";
const IS_PAST: &str = "SELECT 1 FROM past WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";

impl Holdings {
    /// The bytes of the pieces that past versions refer to, and nothing else does. It reads all pieces, a page at a time.
    pub async fn bytes_only_of_past(&self) -> Result<StoredSize, DatabaseError> {
        let (mut total, mut after) = (StoredSize::default(), String::new());
        loop {
            let (bytes, last) = self.db.query(move |db| in_snapshot(db, |db| count_page(db, &after))).await?;
            total += bytes;
            let Some(last) = last else { return Ok(total) };
            after = last.to_string();
        }
    }
}

/// Returns the bytes, and the page's last piece.
fn count_page(db: &Connection, after: &str) -> Result<(StoredSize, Option<ChunkId>), DatabaseError> {
    let pieces = all(db, PIECES, params![after, PAGE], |row| Ok((chunk_at(row, 0)?, size_at(row, 1)?)))?;
    let mut judge = Judge::new(db);
    let mut bytes = StoredSize::default();
    for (id, size) in &pieces {
        let mut references = judge.references(id)?;
        references.retain(|_, worth| !worth.has_ended());
        let mut is_only_past = !references.is_empty();
        for dot in references.keys() {
            is_only_past = is_only_past && db.prepare_cached(IS_PAST)?.exists(dot_params(dot))?;
        }
        if is_only_past {
            bytes += *size;
        }
    }
    Ok((bytes, pieces.last().map(|(id, _)| *id)))
}
