//! The writer's reads by name and by dot, which ask the cache first.

use std::sync::Arc;

use kepler_catalog::storage::{Result, Survivor};
use kepler_types::name::Name;
use kepler_types::version::Dot;
use rusqlite::{Row, params};

use super::cache::{CachedSurvivor, DotTable};
use super::{OF_NAME, SqlStorage, quotas};
use crate::database::columns::{all, decode, dot_params, generation, one};
use crate::error::DatabaseError;

fn cached_survivor(row: &Row<'_>) -> Result<CachedSurvivor, DatabaseError> {
    let record_bytes = row.get_ref(0)?.as_blob().map_or(0, <[u8]>::len);
    Ok(CachedSurvivor { survivor: Arc::new(decode(row, 0)?), record_bytes })
}

impl SqlStorage<'_> {
    /// Calls `look` with the survivors of a name, by dot.
    pub(super) fn with_survivors<T>(
        &self,
        name: &Name,
        look: impl FnOnce(&[Arc<Survivor>]) -> T,
    ) -> Result<T> {
        let mut cache = self.memory.cache.borrow_mut();
        if let Some(known) = cache.of_name(name) {
            return Ok(look(known));
        }
        let mut found = self.read(|db| all(db, OF_NAME, [name.as_str()], cached_survivor))?;
        found.sort_by_key(|found| found.survivor.version.dot);
        cache.set_name(name, &found);
        let survivors: Vec<_> = found.into_iter().map(|found| found.survivor).collect();
        Ok(look(&survivors))
    }

    /// Whether a name has a survivor that is no tombstone.
    pub(super) fn is_live(&self, name: &Name) -> Result<bool> {
        if let Some(known) = self.memory.cache.borrow().is_live(name) {
            return Ok(known);
        }
        let sql = "SELECT 1 FROM files WHERE deleted = 0 AND name = ?1";
        self.read(|db| Ok(db.prepare_cached(sql)?.exists([name.as_str()])?))
    }

    pub(super) fn shared_survivor(&self, dot: &Dot) -> Result<Option<Arc<Survivor>>> {
        if let Some(known) = self.memory.cache.borrow().of_dot(dot) {
            return Ok(known.clone());
        }
        if !self.may_have(DotTable::Files, dot)? {
            return Ok(None);
        }
        let sql = "SELECT record FROM files WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
        let found = self.read(|db| one(db, sql, dot_params(dot), cached_survivor))?;
        self.memory.cache.borrow_mut().set_dot(*dot, found.clone());
        Ok(found.map(|found| found.survivor))
    }

    /// `false` if the dot is newer than all rows of its origin in a table.
    pub(super) fn may_have(&self, table: DotTable, dot: &Dot) -> Result<bool> {
        let mut cache = self.memory.cache.borrow_mut();
        if let Some(ceiling) = cache.ceiling(table, dot.origin) {
            return Ok(dot.sequence <= ceiling);
        }
        let name = match table {
            DotTable::Files => "files",
            DotTable::Stubs => "stubs",
            DotTable::Past => "past",
        };
        let sql = format!(
            "SELECT sequence FROM {name} WHERE owner_node = ?1 AND generation = ?2 ORDER BY sequence DESC LIMIT 1"
        );
        // A sequence number beyond SQLite's integers is a blob.
        let sequence = |row: &Row<'_>| Ok(row.get(0).map_or(u64::MAX, i64::cast_unsigned));
        let origin = params![dot.origin.node.as_str(), generation(&dot.origin)];
        let ceiling = self.read(|db| one(db, &sql, origin, sequence))?.unwrap_or(0);
        cache.set_ceiling(table, dot.origin, ceiling);
        Ok(dot.sequence <= ceiling)
    }

    pub(super) fn has_quotas(&self) -> Result<bool> {
        let mut cache = self.memory.cache.borrow_mut();
        match cache.has_quotas {
            Some(known) => Ok(known),
            None => Ok(*cache.has_quotas.insert(self.read(quotas::any)?)),
        }
    }
}
