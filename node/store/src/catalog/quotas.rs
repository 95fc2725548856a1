//! What is used of quotas: a sum for each, kept in the transactions that change names.
//!
//! The names that are there when a folder gets its quota are counted a part at a time, in the order of names: the sum is that of
//! the names before `counted_to`, whatever happens to them meanwhile.
//!
//! History is counted in the background, because time and snapshots change what a past version counts as. A second sum has the
//! bytes that became history since, so that a client cannot outrun the count.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use kepler_types::name::Name;
use kepler_types::quota::{HistoryBytes, Quota, folders_of};
use parking_lot::Mutex;
use rusqlite::{Connection, Row, params};

use crate::database::Database;
use crate::database::columns::{all, name_at, one, saturate, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// Names that are counted in one transaction: a few milliseconds.
const COUNTED_AT_ONCE: u64 = 1_000;

/// Adds to what is used of a folder, if it has a quota and counts this name already. Files made of one another may have any
/// sizes: beyond 2^62 bytes a sum stays there.
pub(crate) const ADD: &str = "UPDATE OR FAIL quotas SET used = max(0, min(used + ?2, 4611686018427387904))
     WHERE folder = ?1 AND counted_to > ?3";

/// Adds a new past version to a folder, if it has a quota.
pub(crate) const RETIRE: &str =
    "UPDATE OR FAIL quotas SET retired = min(retired + ?2, 4611686018427387904) WHERE folder = ?1";

/// Whether there is any quota.
pub(crate) fn any(db: &Connection) -> Result<bool, DatabaseError> {
    Ok(db.prepare_cached("SELECT 1 FROM quotas LIMIT 1")?.exists([])?)
}

/// A quota without its history, and the bytes that were ever retired in its folder.
fn quota_at_0(row: &Row<'_>) -> Result<(Quota, u64), DatabaseError> {
    Ok((Quota::new(name_at(row, 0)?, unsigned_at(row, 1)?, unsigned_at(row, 2)?), unsigned_at(row, 3)?))
}

fn quotas(db: &Connection) -> Result<Vec<(Quota, u64)>, DatabaseError> {
    all(db, "SELECT folder, bytes, used, retired FROM quotas ORDER BY folder", [], quota_at_0)
}

/// The least text that sorts after all names in a folder: a zero follows the slash.
fn end_of(folder: &str) -> String {
    format!("{}0", folder.strip_suffix('/').unwrap_or(folder))
}

/// What follows a name and nothing else: no name has a control character.
fn after(name: &str) -> String {
    format!("{name}\u{1}")
}

/// The first folder of which not all is counted, and where to go on.
fn uncounted(db: &Connection) -> Result<Option<(String, String)>, DatabaseError> {
    let sql = "SELECT folder, counted_to FROM quotas WHERE counted_to < substr(folder, 1, length(folder) - 1) || '0' LIMIT 1";
    one(db, sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// Bytes of all files from one name up to another.
fn sum_of(db: &Connection, from: &str, to: &str) -> Result<u64, DatabaseError> {
    let sql = "SELECT CAST(min(total(size), 4611686018427387904) AS INTEGER) FROM files
         WHERE deleted = 0 AND name >= ?1 AND name < ?2";
    Ok(one(db, sql, [from, to], |row| Ok(unsigned_at(row, 0)?))?.unwrap_or(0))
}

/// Counts the next names of a folder.
fn count_on(db: &Connection, folder: &str, from: &str) -> Result<(), DatabaseError> {
    let end = end_of(folder);
    let last = "SELECT name FROM files WHERE deleted = 0 AND name >= ?1 AND name < ?2
         ORDER BY name LIMIT 1 OFFSET ?3";
    let last: Option<String> =
        one(db, last, params![from, end, saturate(COUNTED_AT_ONCE - 1)], |row| Ok(row.get(0)?))?;
    let to = last.map_or(end, |last| after(&last));
    let counted = sum_of(db, from, &to)?;
    db.prepare_cached("UPDATE quotas SET counted_to = ?2 WHERE folder = ?1")?.execute([folder, &to])?;
    db.prepare_cached(ADD)?.execute(params![folder, saturate(counted), from])?;
    Ok(())
}

/// The quotas that this node enforces, and their usage.
pub struct Quotas {
    db: Database,
    any: AtomicBool,
    /// The history in each folder as last counted, with the bytes that had been retired there before that count.
    counted: Mutex<BTreeMap<Name, (HistoryBytes, u64)>>,
}

/// The state of the folders with quotas before a count of their history.
#[derive(Clone, Debug)]
pub struct BeforeCount(BTreeMap<Name, u64>);

impl BeforeCount {
    /// The folders.
    pub fn folders(&self) -> Vec<Name> {
        self.0.keys().cloned().collect()
    }
}

impl Quotas {
    pub(crate) const fn new(db: Database, any: bool) -> Self {
        Self { db, any: AtomicBool::new(any), counted: Mutex::new(BTreeMap::new()) }
    }

    /// Begins a count of history.
    pub async fn before_count(&self) -> Result<BeforeCount, DatabaseError> {
        let quotas = self.db.query(quotas).await?.into_iter();
        Ok(BeforeCount(quotas.map(|(quota, retired)| (quota.folder, retired)).collect()))
    }

    /// Sets the history of some folders, by a count that began at `before`.
    pub fn set_history(&self, before: &BeforeCount, history: BTreeMap<Name, HistoryBytes>) {
        let counts = history.into_iter().filter_map(|(folder, bytes)| {
            let retired = *before.0.get(&folder)?;
            Some((folder, (bytes, retired)))
        });
        self.counted.lock().extend(counts);
    }

    /// Whether history can count in a folder's `used`. There a write frees nothing by replacing a file.
    pub fn can_pin(&self, folder: &Name) -> bool {
        self.counted.lock().get(folder).is_some_and(|(history, _)| history.pinned.is_some())
    }

    /// Until the first count, a folder has only the history that has entered it since this process first looked.
    fn with_history(&self, (quota, retired): (Quota, u64)) -> Quota {
        let (history, before) =
            *self.counted.lock().entry(quota.folder.clone()).or_insert((HistoryBytes::default(), retired));
        quota.with_history(history, retired.saturating_sub(before))
    }

    /// Whether there are quotas: without one nothing has to be looked up.
    pub fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// All quotas, by folder.
    pub async fn all(&self) -> Result<Vec<Quota>, DatabaseError> {
        Ok(self.db.query(quotas).await?.into_iter().map(|row| self.with_history(row)).collect())
    }

    /// The quotas of the folders that a name is in, each with the bytes that a write of the name frees there: those that it
    /// replaces, and those of a name that is `moved`.
    pub async fn of(&self, name: &Name, moved: Option<&Name>) -> Result<Vec<(Quota, u64)>, DatabaseError> {
        let name = name.clone();
        let moved = moved.cloned();
        let found =
            self.db.query(move |db| in_snapshot(db, |db| quotas_of(db, &name, moved.as_ref()))).await?;
        let with_freed = found.into_iter().map(|FreedBytes { quota, replaced, moved }| {
            let quota = self.with_history(quota);
            let replaced = if self.can_pin(&quota.folder) { 0 } else { replaced };
            (quota, replaced.saturating_add(moved))
        });
        Ok(with_freed.collect())
    }

    /// Bytes of all files in a folder. Takes a second for some hundred thousand.
    pub async fn size_below(&self, folder: &Name) -> Result<u64, DatabaseError> {
        let folder = folder.to_string();
        self.db.query(move |db| sum_of(db, &folder, &end_of(&folder))).await
    }

    /// Replaces all quotas with `set`, and counts one batch of the files under a new quota. Returns whether there is more to
    /// count.
    pub async fn set(&self, set: BTreeMap<Name, u64>) -> Result<bool, DatabaseError> {
        let (kept, to_count) = self.db.query(|db| Ok((quotas(db)?, uncounted(db)?.is_some()))).await?;
        let kept: BTreeMap<Name, u64> =
            kept.into_iter().map(|(quota, _)| (quota.folder, quota.bytes)).collect();
        if kept == set && !to_count {
            return Ok(false);
        }
        let any = !set.is_empty();
        self.counted.lock().retain(|folder, _| kept.contains_key(folder) && set.contains_key(folder));
        let more = self.db.execute(move |db| {
            for folder in kept.keys().filter(|folder| !set.contains_key(*folder)) {
                db.prepare_cached("DELETE FROM quotas WHERE folder = ?1")?.execute([folder.as_str()])?;
            }
            for (folder, bytes) in set.iter().filter(|(folder, bytes)| kept.get(*folder) != Some(*bytes)) {
                let sql = "INSERT INTO quotas (folder, bytes, used, counted_to) VALUES (?1, ?2, 0, ?1)
                     ON CONFLICT DO UPDATE SET bytes = excluded.bytes";
                db.prepare_cached(sql)?.execute(params![folder.as_str(), saturate(*bytes)])?;
            }
            if let Some((folder, from)) = uncounted(db)? {
                count_on(db, &folder, &from)?;
            }
            Ok(uncounted(db)?.is_some())
        });
        let more = more.await?;
        self.any.store(any, Ordering::Relaxed);
        Ok(more)
    }
}

/// The bytes that a write takes out of a quota's folder.
struct FreedBytes {
    quota: (Quota, u64),
    replaced: u64,
    moved: u64,
}

fn quotas_of(db: &Connection, name: &Name, moved: Option<&Name>) -> Result<Vec<FreedBytes>, DatabaseError> {
    let mut found = Vec::new();
    for folder in folders_of(name.as_str()) {
        let sql = "SELECT folder, bytes, used, retired FROM quotas WHERE folder = ?1";
        found.extend(one(db, sql, [folder], quota_at_0)?);
    }
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let size_of = |name: &Name| sum_of(db, name.as_str(), &after(name.as_str()));
    let replaced = size_of(name)?;
    let moved_bytes = moved.map_or(Ok(0), size_of)?;
    let freed = found.into_iter().map(|quota| {
        let is_inside = moved.is_some_and(|moved| moved.as_str().starts_with(quota.0.folder.as_str()));
        FreedBytes { quota, replaced, moved: if is_inside { moved_bytes } else { 0 } }
    });
    Ok(freed.collect())
}
