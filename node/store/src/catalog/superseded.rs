//! Remembers which versions were superseded, after their stubs are collected and history has dropped them.
//!
//! A dot that is seen and not live proves nothing. A database that is restored from a copy closes the dots of the uploads
//! that were open in it, although they may have been acknowledged since. A stub with a name does prove it, so a small row
//! outlives each. The rows are local: no peer is told of them, and the catalog never reads them.

use kepler_catalog::storage::{Result, Storage as _};
use kepler_types::name::Name;
use kepler_types::version::Dot;
use rusqlite::{Connection, params};

use super::SqlStorage;
use super::queries::CatalogTables;
use crate::database::columns::dot_params;
use crate::error::DatabaseError;

/// The most rows. An overwrite or a delete takes one, and a delete a second for its tombstone.
pub(super) const KEPT_ROWS: i64 = 1_000_000;

impl CatalogTables {
    /// Whether this node knows that a later version of `name` has superseded the version `dot`.
    pub async fn is_superseded(&self, name: &Name, dot: Dot) -> Result<bool, DatabaseError> {
        let name = name.clone();
        self.db.query(move |db| is_superseded(db, &name, &dot)).await
    }
}

impl SqlStorage<'_> {
    /// Adds the row for a stub that is about to be removed, and drops the oldest beyond `kept_rows`.
    pub(super) fn remember_superseded(&mut self, dot: &Dot, kept_rows: i64) -> Result<()> {
        let name = self.stub(dot)?.and_then(|stub| stub.name);
        let Some(name) = name.filter(|name| !name.is_system()) else { return Ok(()) };
        // The generation is random, so it identifies the origin without the node.
        let (_, generation, sequence) = dot_params(dot);
        let row = params![generation, sequence, name.key().cast_signed()];
        self.write("INSERT INTO superseded VALUES (NULL, ?1, ?2, ?3)", row)?;
        let trim = "DELETE FROM superseded WHERE number <= (SELECT max(number) FROM superseded) - ?1";
        self.memory.buffered.trims.insert(trim, kept_rows);
        Ok(())
    }
}

fn is_superseded(db: &Connection, name: &Name, dot: &Dot) -> Result<bool, DatabaseError> {
    let sql = "SELECT 1 FROM stubs WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3 AND name = ?4
         UNION ALL SELECT 1 FROM superseded WHERE generation = ?2 AND sequence = ?3 AND name_key = ?5";
    let (node, generation, sequence) = dot_params(dot);
    let values = params![node, generation, sequence, name.as_str(), name.key().cast_signed()];
    Ok(db.prepare_cached(sql)?.exists(values)?)
}

#[cfg(test)]
mod tests {
    use kepler_catalog::storage::Stub;

    use super::super::CatalogMemory;
    use super::*;
    use crate::database::schema;

    fn database() -> Connection {
        let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
        schema::migrate(&mut db).unwrap();
        db
    }

    fn dot(sequence: u64) -> Dot {
        format!("a.0000000000000001.{sequence}").parse().unwrap()
    }

    fn knows(db: &Connection, name: &str, sequence: u64) -> bool {
        is_superseded(db, &name.parse().unwrap(), &dot(sequence)).unwrap()
    }

    #[test]
    fn a_stub_proves_its_own_name_also_once_it_is_collected_and_a_closed_dot_proves_nothing() {
        let db = database();
        let mut memory = CatalogMemory::default();
        let mut storage = SqlStorage::new(&db, &mut memory);
        storage.put_stub(&Stub { dot: dot(1), name: "a".parse().ok(), by: Some(dot(3)) }).unwrap();
        storage.put_stub(&Stub { dot: dot(2), name: None, by: None }).unwrap();
        let answers = || [("a", 1), ("b", 1), ("a", 2), ("a", 3)].map(|(name, at)| knows(&db, name, at));
        assert_eq!(answers(), [true, false, false, false]);
        storage.remove_stub(&dot(1)).unwrap();
        storage.remove_stub(&dot(2)).unwrap();
        assert_eq!(answers(), [true, false, false, false]);
    }

    #[test]
    fn only_the_latest_rows_are_kept() {
        let db = database();
        let mut memory = CatalogMemory::default();
        let mut storage = SqlStorage::new(&db, &mut memory);
        for sequence in 1..=3 {
            storage.put_stub(&Stub { dot: dot(sequence), name: "a".parse().ok(), by: None }).unwrap();
            storage.remember_superseded(&dot(sequence), 2).unwrap();
        }
        storage.flush().unwrap();
        db.execute("DELETE FROM stubs", []).unwrap();
        assert_eq!([1, 2, 3].map(|sequence| knows(&db, "a", sequence)), [false, true, true]);
    }
}
