//! Counts the bytes that a node may get back without deleting a file or its history.

use std::collections::BTreeSet;

use kepler_chunks::eviction::{TransientBytes, is_transient};
use kepler_types::version::Dot;
use rusqlite::Connection;

use super::Holdings;
use crate::chunks::references::Judge;
use crate::database::columns::{chunk_at, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// The chunks that are garbage or have changed since the last pass, and those of the versions that have ended since.
const CANDIDATES: &str = "SELECT id, size - saved FROM chunks WHERE recovered = 0 AND id IN (
         SELECT chunk_id FROM unreferenced UNION ALL SELECT chunk_id FROM pending_chunks
         UNION ALL SELECT id FROM ended_dots CROSS JOIN chunks ON file_id = dot WHERE since ISNULL
         UNION ALL SELECT chunk_id FROM ended_dots CROSS JOIN chunk_references USING (dot) WHERE since ISNULL
         UNION ALL SELECT chunks.id FROM json_each(?1) CROSS JOIN chunks ON file_id = value)";

impl Holdings {
    /// Counts the [transient](is_transient) chunks until there are `enough` bytes.
    pub async fn transient(
        &self,
        parts: BTreeSet<Dot>,
        enough: u64,
    ) -> Result<TransientBytes, DatabaseError> {
        let count = move |db: &Connection| {
            let dots: Vec<String> = parts.iter().map(|dot| format!("\"{dot}\"")).collect();
            let mut statement = db.prepare(CANDIDATES)?;
            let mut rows = statement.query([format!("[{}]", dots.join(","))])?;
            let mut judge = Judge::new(db);
            let mut found = TransientBytes::default();
            while found.bytes < enough
                && let Some(row) = rows.next()?
            {
                found.examined += 1;
                if is_transient(&judge.references(&chunk_at(row, 0)?)?, &parts) {
                    found.bytes += unsigned_at(row, 1)?;
                }
            }
            Ok(found)
        };
        self.db.query(move |db| in_snapshot(db, count)).await
    }
}
