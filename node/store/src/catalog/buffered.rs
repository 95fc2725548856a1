//! Writes that wait for the end of the transaction, because its later steps often repeat or undo them.

use std::collections::{BTreeMap, BTreeSet};

use kepler_catalog::seen::SeenSet;
use kepler_catalog::storage::{Result, Table};
use kepler_types::name::Name;
use kepler_types::version::{Dot, Origin};
use rusqlite::params;
use rusqlite::types::Value;

use super::{PUT_SEEN, SqlStorage, trash};
use crate::database::columns::{encode, generation};

/// Tells the inventory that the version `?1` is gone, if a chunk here has its reference.
pub(super) const END_DOT: &str = "INSERT OR FAIL INTO ended_dots SELECT ?1, NULL
     WHERE EXISTS (SELECT 1 FROM chunks WHERE file_id = ?1) OR EXISTS (SELECT 1 FROM chunk_references WHERE dot = ?1)
     ON CONFLICT DO UPDATE SET since = NULL";

/// The latest value of each key, or `None` if it is deleted.
type RecordWrites = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// It grows with one transaction, whose messages and time the writer limits.
#[derive(Default)]
pub(super) struct BufferedWrites {
    pub records: BTreeMap<Table, RecordWrites>,
    pub seen: BTreeMap<Origin, SeenSet>,
    /// Statements that delete the oldest rows of a table, each with the number of rows to keep.
    pub trims: BTreeMap<&'static str, i64>,
    /// What is added to `totals.names`.
    pub names: i64,
    /// What is added to `past_totals`.
    pub past_records: i64,
    pub past_bytes: i128,
    /// Names that may have entered or left the trash.
    pub trash: BTreeSet<Name>,
    /// Versions that have lost their row, and got no other.
    pub ended: BTreeSet<Dot>,
}

impl SqlStorage<'_> {
    /// Runs the buffered writes. Call it before the commit, and before other code reads the catalog in this transaction.
    pub(crate) fn flush(&mut self) -> Result<()> {
        let buffered = std::mem::take(&mut self.memory.buffered);
        for (table, records) in &buffered.records {
            for (key, value) in records {
                self.store_record(*table, key, value.as_deref())?;
            }
        }
        for (origin, set) in &buffered.seen {
            self.run(PUT_SEEN, params![origin.node.as_str(), generation(origin), encode(set)])?;
        }
        for (sql, kept_rows) in &buffered.trims {
            self.run(sql, params![kept_rows])?;
        }
        if buffered.names != 0 {
            self.run("UPDATE OR FAIL totals SET names = names + ?1", params![buffered.names])?;
        }
        if buffered.past_records != 0 || buffered.past_bytes != 0 {
            // Files made of one another may have any size. SQLite, too, goes on in floating point.
            let bytes = i64::try_from(buffered.past_bytes)
                .map_or(Value::Real(buffered.past_bytes as f64), Value::Integer);
            let sql = "UPDATE OR FAIL past_totals SET records = records + ?1, bytes = bytes + ?2";
            self.run(sql, params![buffered.past_records, bytes])?;
        }
        for name in &buffered.trash {
            let correction = match self.memory.cache.get_mut().is_live(name) {
                Some(true) => Some(trash::REMOVE),
                _ => self.read(|db| trash::correction(db, name.as_str()))?,
            };
            if let Some(sql) = correction {
                self.run(sql, params![name.as_str()])?;
            }
        }
        for dot in &buffered.ended {
            self.run(END_DOT, params![dot.to_string()])?;
        }
        Ok(())
    }
}
