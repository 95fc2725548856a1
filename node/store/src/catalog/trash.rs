//! Checks the index of the trash, which triggers keep, against the versions.

use rusqlite::{Connection, params};

use super::queries::CatalogTables;
use crate::database::columns::{all, saturate};
use crate::error::DatabaseError;

const POSITION: &str = "trash_checked_to";

impl CatalogTables {
    /// Checks the next `limit` names, also across restarts, and wraps around. Returns how many rows it has corrected.
    ///
    /// # Errors
    /// The database failed.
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
        db.prepare_cached("INSERT INTO trash_updates VALUES (?1)")?.execute([name])?;
    }
    Ok(db.total_changes() - before)
}

#[cfg(test)]
mod tests {
    use kepler_testkit::conformance;

    use super::super::{Journal, SqlStorage};
    use super::*;
    use crate::database::schema;

    #[test]
    fn the_index_follows_every_change_and_the_check_corrects_damage() {
        for seed in 0..10 {
            let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
            schema::migrate(&mut db).unwrap();
            let mut rng = fastrand::Rng::with_seed(seed);
            conformance::check(&mut SqlStorage::new(&db, &mut Journal::default()), &mut rng, 200);
            let check = || correct(&db, &names_after(&db, "", 1_000).unwrap()).unwrap();
            assert_eq!(check(), 0, "seed {seed}");
            db.execute("UPDATE trash SET name = 'wrong' WHERE name = (SELECT min(name) FROM trash)", [])
                .unwrap();
            assert_eq!([check(), check()], [2, 0], "seed {seed}");
        }
    }
}
