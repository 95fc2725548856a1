//! Finds the live and past versions that have a root CID.
//!
//! It reads all rows, because an index would slow every write. Each batch is a short transaction, so a scan keeps neither a
//! connection nor the write-ahead log.

use kepler_catalog::history::PastVersion;
use kepler_catalog::storage::Survivor;
use kepler_types::chunk::ChunkId;
use kepler_types::version::{Dot, Version};
use rusqlite::{Connection, params};

use super::queries::CatalogTables;
use crate::database::columns::{after_params, decode, dot_at};
use crate::error::DatabaseError;

/// The rows of one batch.
pub(crate) const BATCH_ROWS: usize = 4_096;

/// Where a scan goes on: in which table, and after which dot.
#[derive(Clone, Copy, Debug)]
pub enum RootCursor {
    Live(Option<Dot>),
    Past(Option<Dot>),
}

impl RootCursor {
    /// Live versions come first, so one that is replaced during the scan is still found.
    pub const START: Self = Self::Live(None);
}

/// What one batch has found.
#[derive(Debug, Default)]
pub struct RootMatches {
    pub live: Vec<Version>,
    pub past: Vec<PastVersion>,
    /// `None` after the last batch.
    pub next: Option<RootCursor>,
}

impl CatalogTables {
    /// The versions with this root in the next batch of rows, those of system names included.
    pub async fn with_root(&self, root: ChunkId, cursor: RootCursor) -> Result<RootMatches, DatabaseError> {
        self.db.query(move |db| with_root(db, root, cursor)).await
    }
}

fn with_root(db: &Connection, root: ChunkId, cursor: RootCursor) -> Result<RootMatches, DatabaseError> {
    let (table, after) = match cursor {
        RootCursor::Live(after) => ("files", after),
        RootCursor::Past(after) => ("past", after),
    };
    // Only a record that contains the digest is decoded.
    let mut statement = db.prepare_cached(&format!(
        "SELECT CASE WHEN instr(record, ?4) THEN record END, owner_node, generation, sequence FROM {table}
         WHERE (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence"
    ))?;
    let (node, generation, sequence) = after_params(after.as_ref());
    let mut rows = statement.query(params![node, generation, sequence, root.digest()])?;
    let mut found = RootMatches::default();
    let mut count = 0;
    let mut last = None;
    while last.is_none()
        && let Some(row) = rows.next()?
    {
        if row.get_ref(0)?.as_blob().is_ok() {
            match cursor {
                RootCursor::Live(_) => found.live.push(decode::<Survivor>(row, 0)?.version),
                RootCursor::Past(_) => found.past.push(decode(row, 0)?),
            }
        }
        count += 1;
        if count == BATCH_ROWS {
            last = Some(dot_at(row, 1)?);
        }
    }
    // An attribute can contain the digest too.
    let has_root = |version: &Version| version.content.as_ref().is_some_and(|content| content.root == root);
    found.live.retain(has_root);
    found.past.retain(|past| has_root(&past.version));
    found.next = match (cursor, last) {
        (RootCursor::Live(_), Some(_)) => Some(RootCursor::Live(last)),
        (RootCursor::Live(_), None) | (RootCursor::Past(_), Some(_)) => Some(RootCursor::Past(last)),
        (RootCursor::Past(_), None) => None,
    };
    Ok(found)
}
