//! The catalog's tables: [`Storage`] over SQLite.
//!
//! Rows keep the record of a survivor as its CBOR and, beside it, the columns that queries need.
//! Nothing here decides: merging and voting are the machines'.

mod buffered;
pub(crate) mod by_root;
mod cache;
mod changes;
mod clock_offset;
pub(crate) mod cluster;
mod deferred;
mod endings;
mod history;
mod journal;
mod lookups;
mod memory;
mod queries;
pub(crate) mod quotas;
mod recent_files;
mod records;
mod superseded;
mod touched;
mod trash;
mod unseen;
mod versions;

use std::cell::RefCell;

pub use changes::FeedReplay;
pub use endings::LatestEndings;
pub(crate) use history::by_dot as past_by_dot;
pub use history::{HistoryPage, NameHistory, PastUsage, Select};
use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::{Seen, SeenSet};
use kepler_catalog::storage::{NamedDot, Result, Storage, StorageError, Stub, Survivor, Table};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Origin, Version};
pub(crate) use memory::CatalogMemory;
pub use queries::{CatalogTables, LiveName, Page, fold};
pub use recent_files::{RecentCursor, RecentPage, RecentQuery, SavedFile};
use rusqlite::types::Value;
use rusqlite::{Connection, Row, ToSql, params, params_from_iter};
pub use touched::TouchedNames;
pub(crate) use versions::recount;

use self::cache::DotTable;
use crate::database::columns::{
    after_params, all, damaged, decode, dot_at, dot_params, encode, generation, name_at, name_if_any, one,
    origin_at, parse_if_any, saturate,
};
use crate::error::DatabaseError;

/// Superseded versions without a past version that are remembered, of all names together. It is for people and decides nothing:
/// no chunk is kept for them, and no peer is told of them by an exchange.
const KEPT_REPLACED: i64 = 16_384;

/// Rows that may be damaged in a database that is kept.
const MOST_DAMAGED: usize = 100;

/// A table with one row for each dot, whose damaged rows the other members can bring again.
pub(crate) struct VersionTable {
    pub name: &'static str,
    /// All columns; the dot is first.
    pub columns: &'static str,
    /// Whether a row's record is the one that was written, and says what the columns say.
    pub is_as_written: fn(&Row<'_>) -> bool,
}

/// The tables of survivors and of past versions.
pub(crate) const VERSION_TABLES: [VersionTable; 2] = [
    VersionTable {
        name: "files",
        columns: "owner_node, generation, sequence, name, deleted, published, record, id, size, chunk_ids, created_at",
        is_as_written: is_survivor_as_written,
    },
    VersionTable {
        name: "past",
        columns: "owner_node, generation, sequence, name, record, created_at, ended_at, learned_at, size, moved_to",
        is_as_written: is_past_as_written,
    },
];

const PUT_SEEN: &str = "INSERT INTO seen (owner_node, generation, record) VALUES (?1, ?2, ?3)
     ON CONFLICT DO UPDATE SET record = excluded.record";

const NOTE_REPLACED: &str = "INSERT INTO replaced (name, gone_at, dot, record)
     VALUES (?1, coalesce(?2, CAST(1000 * unixepoch('now', 'subsec') AS INTEGER)), ?3, ?4)";

/// Forgets what lies further back than so many.
const FORGET_REPLACED: &str = "DELETE FROM replaced WHERE number <= (SELECT max(number) FROM replaced) - ?1";

/// One transaction's view of the catalog.
pub(crate) struct SqlStorage<'a> {
    connection: &'a Connection,
    memory: &'a mut CatalogMemory,
    /// The names whose live or past versions were changed.
    pub(crate) touched: Vec<Name>,
    // The last error in full: `StorageError` has only its text, and the writer needs to know its kind.
    failure: RefCell<Option<DatabaseError>>,
}

impl<'a> SqlStorage<'a> {
    /// Writes are complete only after [`SqlStorage::flush`].
    pub(crate) fn new(connection: &'a Connection, memory: &'a mut CatalogMemory) -> Self {
        Self { connection, memory, touched: Vec::new(), failure: RefCell::new(None) }
    }

    /// What was behind an error that a machine returned.
    pub(crate) fn cause(&self, error: StorageError) -> DatabaseError {
        self.failure.take().unwrap_or_else(|| DatabaseError::Stopped(error.to_string().into()))
    }

    fn read<T>(&self, work: impl FnOnce(&Connection) -> Result<T, DatabaseError>) -> Result<T> {
        work(self.connection).map_err(|error| {
            let text = StorageError(error.to_string());
            self.failure.replace(Some(error));
            text
        })
    }

    /// Runs a write that the replica has asked for.
    fn write(&mut self, sql: &'static str, params: &[&dyn ToSql]) -> Result<()> {
        self.memory.writes += 1;
        self.run(sql, params)
    }

    /// Runs a statement, and keeps it for a replay.
    fn run(&mut self, sql: &'static str, params: &[&dyn ToSql]) -> Result<()> {
        let kept = self.memory.journal.push(sql, params);
        self.read(|db| {
            kept?;
            Ok(db.prepare_cached(sql)?.execute(params).map(drop)?)
        })
    }
}

fn survivor_of(row: &Row<'_>) -> Result<Survivor, DatabaseError> {
    decode(row, 0)
}

fn stub_of(row: &Row<'_>) -> Result<Stub, DatabaseError> {
    Ok(Stub {
        dot: dot_at(row, 0)?,
        name: name_if_any(row, 3)?,
        by: parse_if_any(row, 4, "a stub's successor")?,
    })
}

impl Storage for SqlStorage<'_> {
    fn survivors(&self, name: &Name) -> Result<Vec<Survivor>> {
        self.with_survivors(name, |all| all.iter().map(|survivor| Survivor::clone(survivor)).collect())
    }

    fn survivor(&self, dot: &Dot) -> Result<Option<Survivor>> {
        Ok(self.shared_survivor(dot)?.as_deref().cloned())
    }

    fn put_survivor(&mut self, survivor: &Survivor) -> Result<()> {
        self.write_survivor(survivor)
    }

    fn remove_survivor(&mut self, dot: &Dot) -> Result<()> {
        self.delete_survivor(dot)
    }

    fn unpublished(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<Survivor>> {
        let sql =
            "SELECT record FROM files WHERE published = 0 AND (owner_node, generation, sequence) > (?1, ?2, ?3)
             ORDER BY owner_node, generation, sequence LIMIT ?4";
        let (node, generation, sequence) = after_params(after);
        self.read(|db| all(db, sql, params![node, generation, sequence, saturate(limit)], survivor_of))
    }

    fn stubs(&self, name: &Name, after: Option<&Dot>, limit: usize) -> Result<Vec<Stub>> {
        let sql =
            "SELECT owner_node, generation, sequence, name, superseded_by FROM stubs INDEXED BY stubs_by_name
             WHERE name = ?1 AND (owner_node, generation, sequence) > (?2, ?3, ?4)
             ORDER BY owner_node, generation, sequence LIMIT ?5";
        let (node, generation, sequence) = after_params(after);
        self.read(|db| {
            all(db, sql, params![name.as_str(), node, generation, sequence, saturate(limit)], stub_of)
        })
    }

    fn stub(&self, dot: &Dot) -> Result<Option<Stub>> {
        if !self.may_have(DotTable::Stubs, dot)? {
            return Ok(None);
        }
        let sql = "SELECT owner_node, generation, sequence, name, superseded_by FROM stubs
             WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
        self.read(|db| one(db, sql, dot_params(dot), stub_of))
    }

    fn put_stub(&mut self, stub: &Stub) -> Result<()> {
        self.memory.cache.get_mut().raise_ceiling(DotTable::Stubs, &stub.dot);
        let (node, generation, sequence) = dot_params(&stub.dot);
        let name = stub.name.as_ref().map(Name::as_str);
        let by = stub.by.map(|by| by.to_string());
        self.write(
            "INSERT INTO stubs (owner_node, generation, sequence, name, superseded_by) VALUES (?1, ?2, ?3, ?4, ?5)
             ON CONFLICT DO UPDATE SET name = excluded.name, superseded_by = excluded.superseded_by",
            params![node, generation, sequence, name, by],
        )
    }

    fn remove_stub(&mut self, dot: &Dot) -> Result<()> {
        self.remember_superseded(dot, superseded::KEPT_ROWS)?;
        let (node, generation, sequence) = dot_params(dot);
        self.write(
            "DELETE FROM stubs WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3",
            params![node, generation, sequence],
        )
    }

    fn stubs_after(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<Stub>> {
        let sql = "SELECT owner_node, generation, sequence, name, superseded_by FROM stubs
             WHERE (owner_node, generation, sequence) > (?1, ?2, ?3)
             ORDER BY owner_node, generation, sequence LIMIT ?4";
        let (node, generation, sequence) = after_params(after);
        self.read(|db| all(db, sql, params![node, generation, sequence, saturate(limit)], stub_of))
    }

    fn past(&self, dot: &Dot) -> Result<Option<PastVersion>> {
        if !self.may_have(DotTable::Past, dot)? {
            return Ok(None);
        }
        self.read(|db| history::by_dot(db, dot))
    }

    fn put_past(&mut self, record: &PastVersion) -> Result<()> {
        self.write_past(record)
    }

    fn remove_past(&mut self, dot: &Dot) -> Result<()> {
        self.delete_past(dot)
    }

    fn past_after(&self, after: Option<&Dot>, limit: usize) -> Result<Vec<PastVersion>> {
        self.read(|db| history::after(db, after, limit))
    }

    fn past_unseen_by(
        &self,
        theirs: &Seen,
        name: &Name,
        after: Option<&Dot>,
        limit: usize,
    ) -> Result<Vec<Dot>> {
        self.read(|db| unseen::past(db, theirs, name, after, limit))
    }

    fn note_replaced(&mut self, version: &Version, gone_at: Option<UnixMillis>) -> Result<()> {
        let gone_at = gone_at.map(|at| saturate(at.0));
        let dot = version.dot.to_string();
        let record = encode(&Survivor { version: version.clone(), published: true });
        self.write(NOTE_REPLACED, params![version.name.as_str(), gone_at, dot, record])?;
        self.memory.buffered.trims.insert(FORGET_REPLACED, KEPT_REPLACED);
        Ok(())
    }

    fn forget_replaced(&mut self, dots: &[Dot]) -> Result<()> {
        let dots: Vec<String> = dots.iter().map(|dot| format!("\"{dot}\"")).collect();
        let sql = "DELETE FROM replaced WHERE dot IN (SELECT value FROM json_each(?1))";
        self.write(sql, params![format!("[{}]", dots.join(","))])
    }

    fn names(&self, after: Option<&Name>, limit: usize) -> Result<Vec<Name>> {
        let sql = "SELECT name FROM files WHERE deleted = 0 AND name > ?1
             UNION SELECT name FROM files WHERE deleted = 1 AND name > ?1
             UNION SELECT name FROM stubs WHERE name > ?1
             ORDER BY name LIMIT ?2";
        let after = after.map_or("", Name::as_str);
        self.read(|db| all(db, sql, params![after, saturate(limit)], |row| name_at(row, 0)))
    }

    fn deleted_names(&self, after: Option<&Name>, limit: usize) -> Result<Vec<Name>> {
        let sql = "SELECT DISTINCT name FROM files WHERE deleted = 1 AND name > ?1 ORDER BY name LIMIT ?2";
        let after = after.map_or("", Name::as_str);
        self.read(|db| all(db, sql, params![after, saturate(limit)], |row| name_at(row, 0)))
    }

    fn rows_by_name(&self, after: Option<&Name>, limit: usize) -> Result<Vec<NamedDot>> {
        self.read(|db| unseen::rows_by_name(db, after, limit))
    }

    fn rows_by_dot(&self, first: &Dot, last: u64, limit: usize) -> Result<Vec<NamedDot>> {
        self.read(|db| unseen::rows_by_dot(db, first, last, limit))
    }

    fn closed_unseen_by(&self, theirs: &Seen, after: Option<&Dot>, limit: usize) -> Result<Vec<Dot>> {
        self.read(|db| unseen::closed(db, theirs, after, limit))
    }

    fn seen(&self) -> Result<Seen> {
        let mut seen = self.read(seen)?;
        for (origin, set) in &self.memory.buffered.seen {
            seen.set_origin(*origin, set.clone());
        }
        Ok(seen)
    }

    fn put_seen(&mut self, origin: &Origin, set: &SeenSet) -> Result<()> {
        self.memory.writes += 1;
        self.memory.buffered.seen.insert(*origin, set.clone());
        Ok(())
    }

    fn record(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.read_record(table, key)
    }

    fn put_record(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.write_record(table, key, value)
    }

    fn records_from(&self, table: Table, first: &[u8], limit: usize) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.read_records(table, first, limit)
    }
}

/// SQLite would make a table of its own for `deleted IN (0, 1)`, at each of these most frequent queries.
const OF_NAME: &str = "SELECT record FROM files WHERE deleted = 0 AND name = ?1
    UNION ALL SELECT record FROM files WHERE deleted = 1 AND name = ?1";

/// The survivors of a name, by dot.
fn survivors(db: &Connection, name: &Name) -> Result<Vec<Survivor>, DatabaseError> {
    let mut found = all(db, OF_NAME, [name.as_str()], survivor_of)?;
    found.sort_by_key(|survivor| survivor.version.dot);
    Ok(found)
}

/// Forgets the versions and past versions whose rows are not what was written, and returns how many those are. They count as never seen, so
/// that the other members bring them.
///
/// # Errors
/// The database failed, or so many are damaged that the rest cannot be relied on either.
pub(crate) fn forget_damaged(db: &mut Connection) -> Result<usize, DatabaseError> {
    let transaction = db.transaction()?;
    let (mut keys, mut dots): (Vec<(&str, [Value; 3])>, Vec<Dot>) = Default::default();
    for table in &VERSION_TABLES {
        table.each_damaged(&transaction, |row| {
            keys.push((table.name, [row.get(0)?, row.get(1)?, row.get(2)?]));
            dots.extend(dot_at(row, 0).ok());
            if keys.len() > MOST_DAMAGED { Err(damaged("hundreds of versions")) } else { Ok(()) }
        })?;
    }
    for dot in dots {
        transaction.execute(buffered::END_DOT, [dot.to_string()])?;
        if let Some(mut seen) = seen_of(&transaction, &dot.origin)? {
            seen.forget(dot.sequence, dot.sequence);
            put_seen(&transaction, &dot.origin, &seen)?;
        }
    }
    for (table, key) in &keys {
        if *table == "files" {
            let feed = "INSERT INTO changes SELECT NULL, random(), unixepoch(), name, NULL FROM files
                 WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3 AND deleted = 0 AND name >= ' '";
            transaction.execute(feed, params_from_iter(key))?;
        }
        let sql = format!("DELETE FROM {table} WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3");
        transaction.execute(&sql, params_from_iter(key))?;
    }
    // What was used with them is counted anew.
    transaction.execute("DELETE FROM quotas", [])?;
    // The damaged column may be one that an index was made from.
    transaction.execute_batch("REINDEX files; REINDEX past")?;
    // Otherwise a rescue follows, which compares what it could copy with the old totals.
    if !keys.is_empty() {
        recount(&transaction)?;
    }
    transaction.commit()?;
    Ok(keys.len())
}

impl VersionTable {
    /// Whether all rows are what was written.
    pub(crate) fn check(&self, db: &Connection) -> Result<(), DatabaseError> {
        self.each_damaged(db, |_| Err(damaged("a version")))
    }

    fn each_damaged(
        &self,
        db: &Connection,
        mut found: impl FnMut(&Row<'_>) -> Result<(), DatabaseError>,
    ) -> Result<(), DatabaseError> {
        let mut statement = db.prepare(&format!("SELECT {} FROM {}", self.columns, self.name))?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            if !(self.is_as_written)(row) {
                found(row)?;
            }
        }
        Ok(())
    }
}

/// Whether a new database lacks few of the names of an old one.
pub(crate) fn has_most(new: &Connection, old: &Connection) -> Result<bool, DatabaseError> {
    let names = |db: &Connection| db.query_row("SELECT names FROM totals", [], |row| row.get::<_, i64>(0));
    Ok(names(old)?.saturating_sub(names(new)?) <= saturate(MOST_DAMAGED))
}

fn is_past_as_written(row: &Row<'_>) -> bool {
    let Ok(record) = decode::<PastVersion>(row, 4) else { return false };
    let name = row.get_ref(3).ok().and_then(|name| name.as_str().ok());
    name == Some(record.version.name.as_str())
        && dot_at(row, 0).is_ok_and(|dot| dot == record.dot())
        && row.get(5) == Ok(saturate(record.version.created_at.0))
        && row.get(6) == Ok(saturate(record.ended_at().0))
}

fn is_survivor_as_written(row: &Row<'_>) -> bool {
    let Ok(Survivor { version, published }) = decode(row, 6) else { return false };
    let name = row.get_ref(3).ok().and_then(|name| name.as_str().ok());
    name == Some(version.name.as_str())
        && dot_at(row, 0).is_ok_and(|dot| dot == version.dot)
        && row.get(4) == Ok(version.is_tombstone())
        && row.get(5) == Ok(published)
}

/// The dots of all survivors and past versions. They take hardly any memory while few are deleted, and at most 20 MiB a million.
pub(crate) fn live(db: &Connection) -> Result<Seen, DatabaseError> {
    let sql = "SELECT owner_node, generation, sequence FROM files UNION ALL
         SELECT owner_node, generation, sequence FROM past ORDER BY 1, 2, 3";
    let mut live = Seen::default();
    let mut statement = db.prepare_cached(sql)?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        live.insert(dot_at(row, 0)?);
    }
    Ok(live)
}

/// Whether a survivor, published or not, or a past version has this dot, so that its chunks are needed.
pub(crate) fn holds(db: &Connection, dot: &Dot) -> Result<bool, DatabaseError> {
    let sql = "SELECT 1 FROM files WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3
         UNION ALL SELECT 1 FROM past WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
    Ok(db.prepare_cached(sql)?.exists(dot_params(dot))?)
}

pub(crate) fn seen(db: &Connection) -> Result<Seen, DatabaseError> {
    let mut seen = Seen::default();
    origins(db)?.into_iter().for_each(|(origin, set)| seen.set_origin(origin, set));
    Ok(seen)
}

/// The origins of all versions, each with what is seen of it.
pub(crate) fn origins(db: &Connection) -> Result<Vec<(Origin, SeenSet)>, DatabaseError> {
    all(db, "SELECT owner_node, generation, record FROM seen", [], |row| {
        Ok((origin_at(row, 0)?, decode(row, 2)?))
    })
}

pub(crate) fn put_seen(db: &Connection, origin: &Origin, seen: &SeenSet) -> Result<(), DatabaseError> {
    let params = params![origin.node.as_str(), generation(origin), encode(seen)];
    Ok(db.prepare_cached(PUT_SEEN)?.execute(params).map(drop)?)
}

pub(crate) fn seen_of(db: &Connection, origin: &Origin) -> Result<Option<SeenSet>, DatabaseError> {
    let sql = "SELECT record FROM seen WHERE owner_node = ?1 AND generation = ?2";
    one(db, sql, params![origin.node.as_str(), generation(origin)], |row| decode(row, 0))
}

#[cfg(test)]
mod tests;
