//! The index of the trash: which names belong in it, and its periodic check against the versions.

use rusqlite::{Connection, params};

use super::queries::CatalogTables;
use crate::database::columns::{all, saturate};
use crate::error::DatabaseError;

const POSITION: &str = "trash_checked_to";

/// The SQL condition that a name has no live version, and a newest past version that was not moved.
macro_rules! belongs {
    ($name:literal) => {
        concat!(
            "NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = ",
            $name,
            ") AND 1 IS (SELECT moved_to IS NULL FROM past WHERE name = ",
            $name,
            " ORDER BY created_at DESC, owner_node DESC, generation DESC, sequence DESC LIMIT 1)"
        )
    };
}

const ADD: &str = "INSERT INTO trash VALUES (?1) ON CONFLICT DO NOTHING";
pub(super) const REMOVE: &str = "DELETE FROM trash WHERE name = ?1";

/// The statement that brings a name's row up to date, unless it is right.
pub(super) fn correction(db: &Connection, name: &str) -> Result<Option<&'static str>, DatabaseError> {
    let sql = concat!("SELECT EXISTS (SELECT 1 FROM trash WHERE name = ?1), ", belongs!("?1"));
    let (is_listed, belongs) = db.prepare_cached(sql)?.query_row([name], |row| row.try_into())?;
    Ok(match (is_listed, belongs) {
        (false, true) => Some(ADD),
        (true, false) => Some(REMOVE),
        _ => None,
    })
}

/// Makes the whole index anew.
pub(super) fn rebuild(db: &Connection) -> rusqlite::Result<()> {
    db.execute("DELETE FROM trash", [])?;
    let sql = concat!(
        "INSERT OR IGNORE INTO trash SELECT name FROM past AS candidate INDEXED BY past_by_name WHERE ",
        belongs!("candidate.name")
    );
    db.execute(sql, []).map(drop)
}

impl CatalogTables {
    /// Checks the next `limit` names, also across restarts, and wraps around. Returns how many rows it has corrected.
    pub async fn check_trash(&self, limit: usize) -> Result<u64, DatabaseError> {
        let positions = self.db.positions().clone();
        let names = self.db.query(move |db| names_after(db, &positions.get(db, POSITION)?, limit)).await?;
        self.db.positions().set(POSITION, names.get(limit - 1).cloned().unwrap_or_default());
        self.db.execute(move |db| correct(db, &names)).await
    }
}

fn names_after(db: &Connection, after: &str, limit: usize) -> Result<Vec<String>, DatabaseError> {
    let sql = "SELECT name FROM past WHERE name > ?1 UNION SELECT name FROM trash WHERE name > ?1 ORDER BY 1 LIMIT ?2";
    all(db, sql, params![after, saturate(limit)], |row| Ok(row.get(0)?))
}

fn correct(db: &Connection, names: &[String]) -> Result<u64, DatabaseError> {
    let before = db.total_changes();
    for name in names {
        if let Some(sql) = correction(db, name)? {
            db.prepare_cached(sql)?.execute([name])?;
        }
    }
    Ok(db.total_changes() - before)
}

#[cfg(test)]
mod tests {
    use kepler_testkit::conformance;

    use super::super::{CatalogMemory, SqlStorage};
    use super::*;
    use crate::database::schema;

    #[test]
    fn the_index_follows_every_change_and_the_check_corrects_damage() {
        for seed in 0..10 {
            let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
            schema::migrate(&mut db).unwrap();
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut memory = CatalogMemory::default();
            let mut storage = SqlStorage::new(&db, &mut memory);
            conformance::check(&mut storage, &mut rng, 200);
            storage.flush().unwrap();
            let check = || correct(&db, &names_after(&db, "", 1_000).unwrap()).unwrap();
            assert_eq!(check(), 0, "seed {seed}");
            db.execute("UPDATE trash SET name = 'wrong' WHERE name = (SELECT min(name) FROM trash)", [])
                .unwrap();
            assert_eq!([check(), check()], [2, 0], "seed {seed}");
        }
    }
}
