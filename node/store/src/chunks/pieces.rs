//! Finds the pieces of a chunk in the tables: its whole copy and its shards.
//!
//! A shard's id is the CID followed by a dot, so all pieces lie between the CID and the CID followed by `/`, the next character.

use kepler_types::chunk::ChunkId;
use rusqlite::Connection;

use crate::database::columns::{all, chunk_at};
use crate::error::DatabaseError;

#[derive(Clone, Copy)]
pub(crate) enum Pieces {
    /// Those that have a row and are not being deleted.
    Stored,
    /// Those that have a row or references.
    Known,
    /// Those that may have lost references with a database.
    InDoubt,
    /// Those that have no row, but references, or had some that were lost.
    WithoutRow,
}

impl Pieces {
    /// Their ids, for the chunk that `id` names or is a shard of.
    pub(crate) fn of(self, db: &Connection, id: &ChunkId) -> Result<Vec<ChunkId>, DatabaseError> {
        let sql = match self {
            Self::Stored => "SELECT id FROM chunks WHERE id >= ?1 AND id < ?2 AND gone = 0",
            Self::Known => {
                "SELECT id FROM chunks WHERE id >= ?1 AND id < ?2
                 UNION SELECT chunk_id FROM chunk_references WHERE chunk_id >= ?1 AND chunk_id < ?2"
            }
            Self::InDoubt => {
                "SELECT id FROM chunks WHERE id >= ?1 AND id < ?2 AND recovered = 1 AND gone = 0
                 UNION ALL SELECT chunk_id FROM lost_references WHERE chunk_id >= ?1 AND chunk_id < ?2"
            }
            Self::WithoutRow => {
                "SELECT chunk_id FROM chunk_references WHERE chunk_id >= ?1 AND chunk_id < ?2
                 UNION SELECT chunk_id FROM lost_references WHERE chunk_id >= ?1 AND chunk_id < ?2
                 EXCEPT SELECT id FROM chunks WHERE id >= ?1 AND id < ?2"
            }
        };
        let first = id.whole().to_string();
        all(db, sql, [&first, &format!("{first}/")], |row| chunk_at(row, 0))
    }
}
