//! The table `records`, as the writer sees it with its buffered writes.

use std::collections::BTreeMap;

use kepler_catalog::storage::{Result, Table};
use rusqlite::params;

use super::SqlStorage;
use crate::database::columns::{all, one, record_at, saturate, seal};

/// Whether a transaction often writes a key of this table several times. Only the last write then reaches SQLite.
const fn is_buffered(table: Table) -> bool {
    matches!(table, Table::Catalog | Table::Open)
}

impl SqlStorage<'_> {
    pub(super) fn read_record(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(value) = self.memory.buffered.records.get(&table).and_then(|records| records.get(key)) {
            return Ok(value.clone());
        }
        if !self.may_have_records(table)? {
            return Ok(None);
        }
        let sql = "SELECT value FROM records WHERE tab = ?1 AND key = ?2";
        self.read(|db| one(db, sql, params![table as u8, key], |row| Ok(record_at(row, 0)?.to_vec())))
    }

    pub(super) fn read_records(
        &self,
        table: Table,
        first: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let buffered = self.memory.buffered.records.get(&table);
        // Each buffered write may delete one of the rows.
        let rows = limit.saturating_add(buffered.map_or(0, BTreeMap::len));
        let sql = "SELECT key, value FROM records WHERE tab = ?1 AND key >= ?2 ORDER BY key LIMIT ?3";
        let params = params![table as u8, first, saturate(rows)];
        let stored =
            self.read(|db| all(db, sql, params, |row| Ok((row.get(0)?, record_at(row, 1)?.to_vec()))))?;
        let Some(buffered) = buffered else { return Ok(stored) };
        let mut records = BTreeMap::from_iter(stored);
        for (key, value) in buffered.range(first.to_vec()..) {
            match value {
                Some(value) => records.insert(key.clone(), value.clone()),
                None => records.remove(key),
            };
        }
        Ok(records.into_iter().take(limit).collect())
    }

    pub(super) fn write_record(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.memory.writes += 1;
        if !is_buffered(table) {
            return self.store_record(table, key, value);
        }
        self.memory
            .buffered
            .records
            .entry(table)
            .or_default()
            .insert(key.to_vec(), value.map(<[u8]>::to_vec));
        Ok(())
    }

    pub(super) fn store_record(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let Some(value) = value else {
            return self.run("DELETE FROM records WHERE tab = ?1 AND key = ?2", params![table as u8, key]);
        };
        self.memory.cache.get_mut().has_records.insert(table, true);
        let sql =
            "INSERT INTO records (tab, key, value) VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET value = ?3";
        self.run(sql, params![table as u8, key, seal(value)])
    }

    /// `false` if a table is empty, as those that are asked for each superseded version usually are.
    fn may_have_records(&self, table: Table) -> Result<bool> {
        let mut cache = self.memory.cache.borrow_mut();
        if let Some(known) = cache.has_records.get(&table) {
            return Ok(*known);
        }
        let sql = "SELECT 1 FROM records WHERE tab = ?1";
        let has_any = self.read(|db| Ok(db.prepare_cached(sql)?.exists([table as u8])?))?;
        cache.has_records.insert(table, has_any);
        Ok(has_any)
    }
}
