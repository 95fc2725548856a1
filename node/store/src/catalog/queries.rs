//! Queries that read the catalog's tables without its state machine: the versions of a name, and pages of live names.
//!
//! A page is in the order of the names' bytes. It costs O(log n) and its entries: a folded prefix is stepped over with
//! one seek.

use kepler_api::wire::{MAX_REPLACED, Replaced};
use kepler_catalog::may_be_deleted;
use kepler_catalog::seen::Seen;
use kepler_catalog::storage::Survivor;
use kepler_types::chunk::ChunkId;
use kepler_types::name;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version, count_conflicts, head};
use rusqlite::{Connection, params};

use super::{origins, survivor_of, survivors};
use crate::database::Database;
use crate::database::columns::{after_params, all, decode, dot_params, name_at, one, saturate, unsigned_at};
use crate::error::DatabaseError;

/// The size of a batch of [`CatalogTables::name_lines`].
const LINES_BYTES: usize = 512 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveName {
    /// What a read of the name returns.
    pub head: Version,
    /// See [`count_conflicts`].
    pub conflicts: usize,
    /// The surviving versions that are not tombstones: the head, and its conflicts or duplicates.
    pub versions: usize,
}

/// A page of names, by default of live ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T = LiveName> {
    /// Names, in order.
    pub files: Vec<T>,
    /// What names were folded into, in order.
    pub prefixes: Vec<String>,
    /// Pass as `after` to go on; absent on the last page.
    pub next: Option<String>,
}

impl<T> Default for Page<T> {
    fn default() -> Self {
        Self { files: Vec::new(), prefixes: Vec::new(), next: None }
    }
}

/// The catalog's tables, as last committed.
pub struct CatalogTables {
    pub(super) db: Database,
}

impl CatalogTables {
    pub(crate) const fn new(db: Database) -> Self {
        Self { db }
    }

    /// The survivors of a name, by dot, as last committed.
    pub async fn survivors(&self, name: &Name) -> Result<Vec<Survivor>, DatabaseError> {
        let name = name.clone();
        self.db.query(move |db| survivors(db, &name)).await
    }

    /// Surviving versions after `after`, by dot, at most `limit`.
    pub async fn versions_after(
        &self,
        after: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<Survivor>, DatabaseError> {
        self.db
            .query(move |db| {
                let (node, generation, sequence) = after_params(after.as_ref());
                all(db, AFTER, params![node, generation, sequence, saturate(limit)], survivor_of)
            })
            .await
    }

    /// What is remembered of superseded versions of a name that have no past version, the last to go first; at most [`MAX_REPLACED`].
    pub async fn replaced(&self, name: &Name) -> Result<Vec<Replaced>, DatabaseError> {
        let name = name.clone();
        self.db.query(move |db| replaced(db, &name)).await
    }

    /// Notes the direct links of the root of a version's file, for people who read the database.
    pub async fn note_links(&self, dot: Dot, links: &[ChunkId]) -> Result<(), DatabaseError> {
        let links = format!("[{}]", links.iter().map(|id| format!("\"{id}\"")).collect::<Vec<_>>().join(","));
        // The catalog neither caches nor buffers this column.
        self.db.execute_without_savepoint(move |db| {
            let sql =
                "UPDATE files SET chunk_ids = ?4 WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";
            let (node, generation, sequence) = dot_params(&dot);
            db.prepare_cached(sql)?.execute(params![node, generation, sequence, links])?;
            Ok(())
        })
        .await
    }

    /// What this node has seen, as last committed.
    pub async fn seen(&self) -> Result<Seen, DatabaseError> {
        self.db
            .query(|db| {
                let mut seen = Seen::default();
                origins(db)?.into_iter().for_each(|(origin, set)| seen.set_origin(origin, set));
                Ok(seen)
            })
            .await
    }

    /// How many live names begin so.
    pub async fn count(&self, prefix: &str) -> Result<u64, DatabaseError> {
        let first = prefix.to_owned();
        let last = successor(prefix);
        self.db
            .query(move |db| {
                let sql =
                    "SELECT count(DISTINCT name) FROM files WHERE deleted = 0 AND name >= ?1 AND name < ?2";
                let count = one(db, sql, params![first, last], |row| Ok(unsigned_at(row, 0)?))?;
                Ok(count.unwrap_or_default())
            })
            .await
    }

    /// The next live names with `prefix` after `after`, each followed by a line break; about [`LINES_BYTES`] of them. Only
    /// the index is read, which is many times faster than a listing.
    pub async fn name_lines(&self, prefix: String, after: String) -> Result<String, DatabaseError> {
        self.db.query(move |db| name_lines(db, &prefix, &after)).await
    }

    /// The next live names with `prefix` after `after`, each with the size of its head; at most `limit`.
    pub async fn sizes(
        &self,
        prefix: String,
        after: String,
        limit: usize,
    ) -> Result<Vec<(Name, u64)>, DatabaseError> {
        self.db.query(move |db| sizes(db, &prefix, &after, limit)).await
    }

    /// A page of live names in the order of their bytes. With `delimiter`, names that hold it after
    /// `prefix` are folded into one entry that ends with it. Only entries after `after`; `limit` counts folded ones too.
    /// The store's own names are listed by a prefix of theirs alone.
    pub async fn list(
        &self,
        prefix: String,
        delimiter: Option<String>,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page, DatabaseError> {
        self.db.query(move |db| list(db, &prefix, delimiter.as_deref(), after.as_deref(), limit.max(1))).await
    }

    /// Whether one of these entries of a listing [`may_be_deleted`]. A folded prefix goes by its first live name.
    pub async fn any_may_be_deleted(&self, entries: Vec<String>) -> Result<bool, DatabaseError> {
        self.db.query(move |db| any_may_be_deleted(db, &entries)).await
    }
}

pub(super) const AFTER: &str =
    "SELECT record FROM files WHERE (owner_node, generation, sequence) > (?1, ?2, ?3)
    ORDER BY owner_node, generation, sequence LIMIT ?4";

pub(super) const REPLACED_OF_NAME: &str =
    "SELECT gone_at, record FROM replaced WHERE name = ?1 ORDER BY number DESC LIMIT ?2";

pub(super) const LIVE: &str = "SELECT name, record FROM files WHERE deleted = 0 AND name >= ?1 ORDER BY name";

pub(super) fn replaced(db: &Connection, name: &Name) -> Result<Vec<Replaced>, DatabaseError> {
    let found = all(db, REPLACED_OF_NAME, params![name.as_str(), saturate(MAX_REPLACED)], |row| {
        // They decide nothing, so one that cannot be read is left out.
        Ok((UnixMillis(unsigned_at(row, 0)?), decode::<Survivor>(row, 1).ok()))
    })?;
    let found = found.into_iter().filter_map(|(gone_at, survivor)| {
        let version = survivor?.version;
        let content = version.content?;
        Some(Replaced { dot: version.dot, content, created_at: version.created_at, gone_at })
    });
    Ok(found.collect())
}

pub(super) fn list(
    db: &Connection,
    prefix: &str,
    delimiter: Option<&str>,
    after: Option<&str>,
    limit: usize,
) -> Result<Page, DatabaseError> {
    let mut page = Page::default();
    let delimiter = delimiter.filter(|d| !d.is_empty());
    let mut last: Option<String> = None;
    let mut from = start(prefix, delimiter, after);
    let mut statement = db.prepare_cached(LIVE)?;
    while let Some(begin) = from.take() {
        let mut rows = statement.query([begin])?;
        let mut versions: Vec<Version> = Vec::new();
        loop {
            let row = rows.next()?;
            let name: Option<Name> = row.map(|row| name_at(row, 0)).transpose()?;
            let name = name.filter(|name| name.as_str().starts_with(prefix));
            if let Some(first) = versions.first()
                && name.as_ref() != Some(&first.name)
            {
                last = Some(first.name.to_string());
                page.files.extend(listed(&mut versions));
            }
            let Some(name) = name else { return Ok(page) };
            if after == Some(name.as_str()) {
                continue;
            }
            if versions.is_empty() && page.files.len() + page.prefixes.len() >= limit {
                page.next = last;
                return Ok(page);
            }
            if let Some(folded) = fold(name.as_str(), prefix, delimiter) {
                from = successor(folded);
                last = Some(folded.to_owned());
                page.prefixes.push(folded.to_owned());
                break;
            }
            versions.push(decode::<Survivor>(row.expect("it has a name"), 1)?.version);
        }
    }
    Ok(page)
}

fn any_may_be_deleted(db: &Connection, entries: &[String]) -> Result<bool, DatabaseError> {
    for entry in entries {
        let Some(name) = one(db, LIVE, [entry], |row| name_at(row, 0))? else { continue };
        let versions: Vec<Version> =
            survivors(db, &name)?.into_iter().map(|survivor| survivor.version).collect();
        if may_be_deleted(&versions) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn sizes(
    db: &Connection,
    prefix: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<(Name, u64)>, DatabaseError> {
    // A blob sorts after every text.
    let sql = "SELECT name, size, count(*) FROM files
         WHERE deleted = 0 AND name >= ?1 AND name < coalesce(?2, x'') AND name <> ?3 GROUP BY name ORDER BY name LIMIT ?4";
    let first = after.max(prefix).max(name::FIRST);
    all(db, sql, params![first, successor(prefix), after, saturate(limit)], |row| {
        let name = name_at(row, 0)?;
        if unsigned_at(row, 2)? == 1 {
            return Ok((name, unsigned_at(row, 1)?));
        }
        let conflicts = survivors(db, &name)?;
        let head = head(conflicts.iter().map(|survivor| &survivor.version));
        Ok((name, head.and_then(|head| head.content.as_ref()).map_or(0, |content| content.size)))
    })
}

fn name_lines(db: &Connection, prefix: &str, after: &str) -> Result<String, DatabaseError> {
    let mut statement =
        db.prepare_cached("SELECT name FROM files WHERE deleted = 0 AND name >= ?1 ORDER BY name")?;
    let mut rows = statement.query([after.max(prefix).max(name::FIRST)])?;
    let mut lines = String::new();
    let mut previous = after.to_owned();
    while lines.len() < LINES_BYTES
        && let Some(row) = rows.next()?
    {
        let name = row.get_ref(0)?.as_str().map_err(rusqlite::Error::from)?;
        if !name.starts_with(prefix) {
            break;
        }
        // A name with conflicts has several rows.
        if name != previous {
            name.clone_into(&mut previous);
            lines.push_str(name);
            lines.push('\n');
        }
    }
    Ok(lines)
}

/// Where a listing begins. Nothing if all that could follow is folded into something that is not after `after`.
pub(super) fn start(prefix: &str, delimiter: Option<&str>, after: Option<&str>) -> Option<String> {
    let first = if prefix.is_empty() { name::FIRST } else { prefix };
    let begin = after.filter(|after| *after >= first).unwrap_or(first);
    match fold(begin, prefix, delimiter) {
        Some(folded) => successor(folded),
        None => Some(begin.to_owned()),
    }
}

/// What `name` is folded into.
pub fn fold<'a>(name: &'a str, prefix: &str, delimiter: Option<&str>) -> Option<&'a str> {
    let delimiter = delimiter?;
    let rest = name.strip_prefix(prefix)?;
    let at = rest.find(delimiter)?;
    Some(&name[..prefix.len() + at + delimiter.len()])
}

/// The least text that sorts after everything that begins with `prefix`.
pub(super) fn successor(prefix: &str) -> Option<String> {
    let mut chars: Vec<char> = prefix.chars().collect();
    while let Some(last) = chars.pop() {
        // Surrogates are no characters, so the next one after U+D7FF is U+E000.
        if let Some(next) = (last..=char::MAX).nth(1) {
            chars.push(next);
            return Some(chars.into_iter().collect());
        }
    }
    None
}

pub(super) fn listed(versions: &mut Vec<Version>) -> Option<LiveName> {
    let head = head(versions.iter())?.clone();
    let live = LiveName { head, conflicts: count_conflicts(versions.iter()), versions: versions.len() };
    versions.clear();
    Some(live)
}
