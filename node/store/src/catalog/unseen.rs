//! What a peer has not seen, found without reading what it has.
//!
//! A walk by dot seeks over each run of an origin that the peer has, so it costs what is unseen, plus
//! a seek a run: there is one for each upload that is open while others end. Where very much is unseen, names are
//! read in their order instead: then a page is full after a few rows. A peer that asks for a second page probably lacks
//! much, so that is tried first.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use kepler_catalog::seen::Seen;
use kepler_types::name::Name;
use kepler_types::version::Dot;
use rusqlite::{Connection, params};

use crate::database::columns::{after_params, damaged, dot_at, name_at, name_if_any};
use crate::error::DatabaseError;

type Result<T> = std::result::Result<T, DatabaseError>;

/// Rows that a walk by dot reads before the walk by name is tried.
const SPARSE: usize = 16_384;

/// So many sequence numbers are passed over by seeking; fewer are read.
const SEEK_OVER: u64 = 32;

/// Rows by name for each name of a page that are read before the walk by dot is tried.
const DENSE: usize = 4;

/// Names after `after`, in order, at most `limit`, with a survivor, a stub or a past version that `theirs` lacks.
pub(super) fn names(db: &Connection, theirs: &Seen, after: Option<&Name>, limit: usize) -> Result<Vec<Name>> {
    if after.is_some()
        && let Some(found) = by_name(db, theirs, after, limit, DENSE * limit)?
    {
        return Ok(found);
    }
    names_within(db, theirs, after, limit, SPARSE)
}

fn names_within(
    db: &Connection,
    theirs: &Seen,
    after: Option<&Name>,
    limit: usize,
    sparse: usize,
) -> Result<Vec<Name>> {
    let mut found = BTreeSet::new();
    let mut read = 0;
    for sql in [FILES, STUBS, PAST] {
        let done = walk(db, sql, None, theirs, None, |name, _| {
            read += 1;
            if let Some(name) = name
                && after.is_none_or(|after| name > *after)
            {
                found.insert(name);
                if found.len() > limit {
                    found.pop_last();
                }
            }
            if read > sparse { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if done.is_break() {
            return Ok(by_name(db, theirs, after, limit, usize::MAX)?.unwrap_or_default());
        }
    }
    Ok(found.into_iter().collect())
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

fn dots(
    db: &Connection,
    sql: &str,
    name: Option<&Name>,
    theirs: &Seen,
    after: Option<&Dot>,
    limit: usize,
) -> Result<Vec<Dot>> {
    let mut found = Vec::new();
    if limit == 0 {
        return Ok(found);
    }
    let _full = walk(db, sql, name, theirs, after, |_, dot| {
        found.push(dot);
        if found.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(found)
}

pub(super) const FILES: &str = "SELECT owner_node, generation, sequence, name FROM files
    WHERE (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence";
pub(super) const STUBS: &str = "SELECT owner_node, generation, sequence, name FROM stubs
    WHERE (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence";
pub(super) const PAST: &str = "SELECT owner_node, generation, sequence, name FROM past
    WHERE (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence";
pub(super) const PAST_OF_NAME: &str = "SELECT owner_node, generation, sequence, NULL FROM past INDEXED BY past_by_name
    WHERE name = ?4 AND (owner_node, generation, sequence) > (?1, ?2, ?3) ORDER BY owner_node, generation, sequence";
pub(super) const CLOSED: &str = "SELECT owner_node, generation, sequence, NULL FROM stubs
    WHERE name IS NULL AND (owner_node, generation, sequence) > (?1, ?2, ?3)
    ORDER BY owner_node, generation, sequence";

pub(super) const BY_NAME: &str =
    "SELECT name, owner_node, generation, sequence FROM files WHERE deleted = 0 AND name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM files WHERE deleted = 1 AND name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM stubs WHERE name > ?1
         UNION ALL SELECT name, owner_node, generation, sequence FROM past WHERE name > ?1
         ORDER BY 1";

/// Visits what `theirs` lacks, by dot. `name` is the fourth parameter of `sql`, if it has one.
fn walk(
    db: &Connection,
    sql: &str,
    name: Option<&Name>,
    theirs: &Seen,
    after: Option<&Dot>,
    mut visit: impl FnMut(Option<Name>, Dot) -> ControlFlow<()>,
) -> Result<ControlFlow<()>> {
    let mut statement = db.prepare_cached(sql)?;
    let mut cursor = after.copied();
    'seek: loop {
        let (node, generation, sequence) = after_params(cursor.as_ref());
        let mut rows = match name {
            Some(name) => statement.query(params![node, generation, sequence, name.as_str()])?,
            None => statement.query(params![node, generation, sequence])?,
        };
        while let Some(row) = rows.next()? {
            let dot = dot_at(row, 0)?;
            match theirs.origin(&dot.origin).and_then(|set| set.end_of(dot.sequence)) {
                Some(end) if end - dot.sequence >= SEEK_OVER => {
                    cursor = Some(Dot { origin: dot.origin, sequence: end });
                    continue 'seek;
                }
                Some(_) => continue,
                None => {}
            }
            if visit(name_if_any(row, 3)?, dot).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        return Ok(ControlFlow::Continue(()));
    }
}

/// The same as [`names`], by reading names after `after` in order; nothing if `most` rows are not enough.
fn by_name(
    db: &Connection,
    theirs: &Seen,
    after: Option<&Name>,
    limit: usize,
    most: usize,
) -> Result<Option<Vec<Name>>> {
    let mut statement = db.prepare_cached(BY_NAME)?;
    let mut rows = statement.query([after.map_or("", Name::as_str)])?;
    let mut found: Vec<Name> = Vec::new();
    let mut read = 0;
    while found.len() < limit {
        let Some(row) = rows.next()? else { break };
        read += 1;
        if read > most {
            return Ok(None);
        }
        let text = row.get_ref(0)?.as_str().map_err(|_| damaged("a name"))?;
        if found.last().is_some_and(|last| last.as_str() == text) || theirs.contains(&dot_at(row, 1)?) {
            continue;
        }
        found.push(name_at(row, 0)?);
    }
    Ok(Some(found))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_catalog::storage::{Storage as _, Stub};
    use kepler_types::version::Origin;

    use super::*;
    use crate::catalog::{Journal, SqlStorage};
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
        let (mut theirs, mut journal) = (Seen::default(), Journal::default());
        let mut storage = SqlStorage::new(&db, &mut journal);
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
            assert_eq!(names(db, &theirs, None, 100).unwrap(), ["n5000".parse().unwrap()]);
            assert!(closed(db, &theirs, None, 100).unwrap().is_empty());
        });
        assert!(effort < 20, "a page with one name took {effort} hundred steps");
    }

    #[test]
    fn both_walks_find_the_same_names() {
        let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
        schema::migrate(&mut db).unwrap();
        let mut theirs = Seen::default();
        let mut journal = Journal::default();
        let mut storage = SqlStorage::new(&db, &mut journal);
        for number in 0..400_u64 {
            let origin = Origin {
                node: ["a", "a-b", "c"][number as usize % 3].parse().unwrap(),
                generation: number % 2,
            };
            let dot = Dot { origin, sequence: number / 6 + 1 };
            let name = Some(format!("n{:03}", number * 7 % 300).parse().unwrap());
            storage.put_stub(&Stub { dot, name, by: None }).unwrap();
            if number % 5 < 3 || number < 150 {
                theirs.insert(dot);
            }
        }
        for limit in [1, 10, 1000] {
            let after: Name = "n100".parse().unwrap();
            for after in [None, Some(&after)] {
                let sparse = names_within(&db, &theirs, after, limit, usize::MAX).unwrap();
                let dense = names_within(&db, &theirs, after, limit, 0).unwrap();
                assert!(!sparse.is_empty());
                assert_eq!(sparse, dense, "limit {limit} after {after:?}");
                assert_eq!(
                    sparse,
                    names(&db, &theirs, after, limit).unwrap(),
                    "limit {limit} after {after:?}"
                );
            }
        }
    }
}
