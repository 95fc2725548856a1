//! The queries that find what a peer has not seen.
//!
//! A walk by dot seeks over each run of an origin that the peer has, so it costs what is unseen, plus
//! a seek a run: there is one for each upload that is open while others end.

use kepler_catalog::seen::Seen;
use kepler_catalog::storage::NamedDot;
use kepler_types::name::Name;
use kepler_types::version::Dot;
use rusqlite::{Connection, Row, params};

use crate::database::columns::{after_params, all, dot_at, dot_params, name_at, saturate};
use crate::error::DatabaseError;

type Result<T> = std::result::Result<T, DatabaseError>;

/// So many sequence numbers are passed over by seeking; fewer are read.
const SEEK_OVER: u64 = 32;

pub(super) fn rows_by_name(db: &Connection, after: Option<&Name>, limit: usize) -> Result<Vec<NamedDot>> {
    all(db, BY_NAME, params![after.map_or("", Name::as_str), saturate(limit)], named_dot)
}

pub(super) fn rows_by_dot(db: &Connection, first: &Dot, last: u64, limit: usize) -> Result<Vec<NamedDot>> {
    let (node, generation, from) = dot_params(first);
    let (_, _, to) = dot_params(&Dot { sequence: last, ..*first });
    all(db, BY_DOT, params![node, generation, from, to, saturate(limit)], named_dot)
}

fn named_dot(row: &Row<'_>) -> Result<NamedDot> {
    Ok(NamedDot { name: name_at(row, 0)?, dot: dot_at(row, 1)? })
}

/// Closed dots after `after`, in order, at most `limit`, that `theirs` lacks.
pub(super) fn closed(db: &Connection, theirs: &Seen, after: Option<&Dot>, limit: usize) -> Result<Vec<Dot>> {
    dots(db, CLOSED, None, theirs, after, limit)
}

/// The dots of a name's past versions after `after`, in order, at most `limit`, that `theirs` lacks.
pub(super) fn past(
    db: &Connection,
    theirs: &Seen,
    name: &Name,
    after: Option<&Dot>,
    limit: usize,
) -> Result<Vec<Dot>> {
    dots(db, PAST_OF_NAME, Some(name), theirs, after, limit)
}

pub(super) const PAST_OF_NAME: &str = "SELECT owner_node, generation, sequence FROM past INDEXED BY past_by_name
    WHERE name = ?4 AND (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence";
pub(super) const CLOSED: &str = "SELECT owner_node, generation, sequence FROM stubs
    WHERE name IS NULL AND (owner_node, generation, sequence) > (?1, ?2, ?3)
    ORDER BY owner_node, generation, sequence";

pub(super) const BY_NAME: &str =
    "SELECT name, owner_node, generation, sequence FROM files WHERE deleted = 0 AND name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM files WHERE deleted = 1 AND name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM stubs WHERE name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM past WHERE name > ?1
         ORDER BY 1 LIMIT ?2";

pub(super) const BY_DOT: &str = "SELECT name, owner_node, generation, sequence FROM files
        WHERE owner_node = ?1 AND generation = ?2 AND sequence BETWEEN ?3 AND ?4
    UNION ALL SELECT name, owner_node, generation, sequence FROM stubs
        WHERE owner_node = ?1 AND generation = ?2 AND sequence BETWEEN ?3 AND ?4 AND name NOT NULL
    UNION ALL SELECT name, owner_node, generation, sequence FROM past
        WHERE owner_node = ?1 AND generation = ?2 AND sequence BETWEEN ?3 AND ?4
    ORDER BY 4 LIMIT ?5";

/// The dots that `theirs` lacks, in order. `name` is the fourth parameter of `sql`, if it has one.
fn dots(
    db: &Connection,
    sql: &str,
    name: Option<&Name>,
    theirs: &Seen,
    after: Option<&Dot>,
    limit: usize,
) -> Result<Vec<Dot>> {
    let mut found = Vec::new();
    let mut statement = db.prepare_cached(sql)?;
    let mut cursor = after.copied();
    'seek: loop {
        let (node, generation, sequence) = after_params(cursor.as_ref());
        let mut rows = match name {
            Some(name) => statement.query(params![node, generation, sequence, name.as_str()])?,
            None => statement.query(params![node, generation, sequence])?,
        };
        while found.len() < limit
            && let Some(row) = rows.next()?
        {
            let dot = dot_at(row, 0)?;
            match theirs.origin(&dot.origin).and_then(|set| set.end_of(dot.sequence)) {
                Some(end) if end - dot.sequence >= SEEK_OVER => {
                    cursor = Some(Dot { origin: dot.origin, sequence: end });
                    continue 'seek;
                }
                Some(_) => {}
                None => found.push(dot),
            }
        }
        return Ok(found);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_catalog::storage::{Storage as _, Stub};
    use kepler_types::version::Origin;

    use super::*;
    use crate::catalog::{CatalogMemory, SqlStorage};
    use crate::database::schema;

    /// How often SQLite looks whether it is to go on, once in a hundred steps, while this is done.
    fn effort(db: &mut Connection, work: impl FnOnce(&Connection)) -> u64 {
        let steps = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(0));
        let counted = steps.clone();
        let count = move || {
            counted.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            false
        };
        db.progress_handler(100, Some(count)).unwrap();
        work(db);
        db.progress_handler(0, None::<fn() -> bool>).unwrap();
        steps.load(std::sync::atomic::Ordering::Relaxed)
    }

    #[test]
    fn what_came_behind_an_open_upload_costs_nothing_while_it_is_seen() {
        let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
        schema::migrate(&mut db).unwrap();
        let (mut theirs, mut memory) = (Seen::default(), CatalogMemory::default());
        let mut storage = SqlStorage::new(&db, &mut memory);
        let origin = Origin { node: "a".parse().unwrap(), generation: 1 };
        // The first dot is open.
        for sequence in 2..10_000_u64 {
            let dot = Dot { origin, sequence };
            let name = (sequence % 2 == 0).then(|| format!("n{sequence}").parse().unwrap());
            storage.put_stub(&Stub { dot, name, by: None }).unwrap();
            if sequence != 5_000 {
                theirs.insert(dot);
            }
        }
        let effort = effort(&mut db, |db| {
            assert_eq!(rows_by_dot(db, &Dot { origin, sequence: 5_000 }, u64::MAX, 1).unwrap().len(), 1);
            assert_eq!(rows_by_name(db, None, 1).unwrap().len(), 1);
            assert!(closed(db, &theirs, None, 100).unwrap().is_empty());
        });
        assert!(effort < 20, "a page with one name took {effort} hundred steps");
    }
}
