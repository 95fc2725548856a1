//! Queries on past versions: by name, by age, and pages of names with their live and past versions.

use std::fmt;
use std::sync::Arc;

use kepler_catalog::history::{PastVersion, Position, Why};
use kepler_catalog::seen::Seen;
use kepler_catalog::storage::{HISTORY_KEY, Table};
use kepler_types::name;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version, head};
use rusqlite::{Connection, Row, params};

use super::queries::{CatalogTables, fold, start, successor};
use super::survivors;
use crate::database::columns::{after_params, all, decode, dot_params, name_at, one, saturate, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// The most past versions of one name in a page of names.
const RECORDS_A_NAME: usize = 256;

/// A page of names ends once it has this many past versions.
const RECORDS_A_PAGE: usize = 4_096;

/// Names examined in one read transaction.
const NAMES_A_STEP: usize = 2_000;

/// Which names and versions a query on history returns.
#[derive(Clone, Debug)]
pub enum Select {
    /// Names with live versions or past versions.
    All,
    /// Names with past versions.
    WithPast,
    /// Names whose last version was deleted, not moved, each with that version.
    Deleted,
    /// Those of them whose last version passes a filter.
    DeletedIf(PastFilter),
    /// Names without a live version whose last version passes a filter, each with that version. No index helps, so this reads
    /// every name with past versions.
    Gone(PastFilter),
    /// The versions that were current at a time.
    At(UnixMillis),
    /// The versions that were current for a node that had seen exactly this.
    Under(Arc<Seen>),
}

#[derive(Clone)]
pub struct PastFilter(Arc<dyn Fn(&PastVersion) -> bool + Send + Sync>);

impl fmt::Debug for PastFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PastFilter")
    }
}

impl Select {
    pub fn gone(filter: impl Fn(&PastVersion) -> bool + Send + Sync + 'static) -> Self {
        Self::Gone(PastFilter(Arc::new(filter)))
    }

    pub fn deleted_if(filter: impl Fn(&PastVersion) -> bool + Send + Sync + 'static) -> Self {
        Self::DeletedIf(PastFilter(Arc::new(filter)))
    }

    const fn is_only_deleted(&self) -> bool {
        matches!(self, Self::Deleted | Self::DeletedIf(_))
    }
}

/// The live and past versions of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameHistory {
    pub name: Name,
    /// Its survivors, without tombstones.
    pub live: Vec<Version>,
    /// Its past versions, newest first.
    pub past: Vec<PastVersion>,
    /// When this node stored each of them, by its own wall clock.
    pub learned_at: Vec<UnixMillis>,
    /// Whether there are older past versions.
    pub more: bool,
}

impl NameHistory {
    /// The version that a read returned, if the query selected one moment.
    pub fn head(&self) -> Option<&Version> {
        head(self.live.iter().chain(self.past.iter().map(|record| &record.version)))
    }
}

/// A page of names with their history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryPage {
    /// Names, in order.
    pub names: Vec<NameHistory>,
    /// What selected names were folded into, in order.
    pub prefixes: Vec<String>,
    /// Pass as `after` to go on; absent on the last page.
    pub next: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PastUsage {
    /// Past versions.
    pub records: u64,
    /// The sizes of their files, without those that were moved.
    pub bytes: u64,
}

pub(super) const BY_DOT: &str =
    "SELECT record FROM past WHERE owner_node = ?1 AND generation = ?2 AND sequence = ?3";

pub(super) const AFTER: &str =
    "SELECT record FROM past WHERE (owner_node, generation, sequence) > (?1, ?2, ?3)
    ORDER BY owner_node, generation, sequence LIMIT ?4";

pub(super) const OF_NAME: &str = "SELECT record, learned_at FROM past INDEXED BY past_by_time
    WHERE name = ?1 AND (created_at, owner_node, generation, sequence) < (?2, ?3, ?4, ?5) AND ended_at > ?6
    ORDER BY created_at DESC, owner_node DESC, generation DESC, sequence DESC";

pub(super) const OLDEST: &str =
    "SELECT record FROM past WHERE (ended_at, owner_node, generation, sequence) > (?1, ?2, ?3, ?4)
    ORDER BY ended_at, owner_node, generation, sequence LIMIT ?5";

pub(super) const MOVED_TO: &str = "SELECT record FROM past WHERE moved_to = ?1";

pub(super) const NEXT_PAST: &str = "SELECT name FROM past WHERE name >= ?1 ORDER BY name LIMIT 1";

const NEXT_DELETED: &str = "SELECT name FROM trash WHERE name >= ?1 ORDER BY name LIMIT 1";

pub(super) const NEXT_LIVE: &str =
    "SELECT name FROM files WHERE deleted = 0 AND name >= ?1 ORDER BY name LIMIT 1";

fn record_of(row: &Row<'_>) -> Result<PastVersion, DatabaseError> {
    decode(row, 0)
}

pub(crate) fn by_dot(db: &Connection, dot: &Dot) -> Result<Option<PastVersion>, DatabaseError> {
    one(db, BY_DOT, dot_params(dot), record_of)
}

pub(super) fn after(
    db: &Connection,
    after: Option<&Dot>,
    limit: usize,
) -> Result<Vec<PastVersion>, DatabaseError> {
    let (node, generation, sequence) = after_params(after);
    all(db, AFTER, params![node, generation, sequence, saturate(limit)], record_of)
}

impl CatalogTables {
    /// Whether superseded versions leave past versions.
    pub async fn keeps_history(&self) -> Result<bool, DatabaseError> {
        let sql = "SELECT 1 FROM records WHERE tab = ?1 AND key = ?2";
        self.db
            .query(|db| Ok(db.prepare_cached(sql)?.exists(params![Table::Catalog as u8, HISTORY_KEY])?))
            .await
    }

    /// The past version with this dot.
    pub async fn past(&self, dot: Dot) -> Result<Option<PastVersion>, DatabaseError> {
        self.db.query(move |db| by_dot(db, &dot)).await
    }

    /// Past versions after `cursor`, by dot, at most `limit`.
    pub async fn past_after(
        &self,
        cursor: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<PastVersion>, DatabaseError> {
        self.db.query(move |db| after(db, cursor.as_ref(), limit)).await
    }

    /// Past versions after the time `since` and the dot `after`, by when they ended and their dot, at most `limit`.
    pub async fn oldest_past(
        &self,
        since: UnixMillis,
        after: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<PastVersion>, DatabaseError> {
        self.db
            .query(move |db| {
                let ended_at = saturate(since.0);
                let (node, generation, sequence) = after_params(after.as_ref());
                all(db, OLDEST, params![ended_at, node, generation, sequence, saturate(limit)], record_of)
            })
            .await
    }

    /// The past versions of the files that were moved to this name.
    pub async fn past_moved_to(&self, name: &Name) -> Result<Vec<PastVersion>, DatabaseError> {
        let name = name.clone();
        self.db.query(move |db| all(db, MOVED_TO, [name.as_str()], record_of)).await
    }

    /// These names, and those from which files were moved to them; `None` if that makes more than `most`.
    pub async fn with_former_names(
        &self,
        names: Vec<Name>,
        most: usize,
    ) -> Result<Option<Vec<Name>>, DatabaseError> {
        self.db.query(move |db| with_former_names(db, names, most)).await
    }

    /// Of [`CatalogTables::past_moved_to`], the `limit` that were current longest.
    pub async fn longest_moved_to(
        &self,
        name: &Name,
        limit: usize,
    ) -> Result<Vec<PastVersion>, DatabaseError> {
        let name = name.clone();
        let sql = format!("{MOVED_TO} ORDER BY ended_at - created_at DESC LIMIT ?2");
        self.db.query(move |db| all(db, &sql, params![name.as_str(), saturate(limit)], record_of)).await
    }

    /// How many names with a prefix have a live version or a past version; with `only_gone`, a past version and no live version.
    pub async fn count_with_history(&self, prefix: &str, only_gone: bool) -> Result<u64, DatabaseError> {
        let first = prefix.max(name::FIRST).to_owned();
        let last = successor(prefix);
        let combine = if only_gone { "EXCEPT" } else { "UNION" };
        // A blob sorts after every text.
        let sql = format!(
            "SELECT count(*) FROM (SELECT name FROM past WHERE name >= ?1 AND name < coalesce(?2, x'') {combine}
             SELECT name FROM files WHERE deleted = 0 AND name >= ?1 AND name < coalesce(?2, x'') ORDER BY name)"
        );
        let count =
            self.db.query(move |db| one(db, &sql, params![first, last], |row| Ok(unsigned_at(row, 0)?)));
        Ok(count.await?.unwrap_or_default())
    }

    /// The history of the names with a prefix. For the empty prefix it reads one row, else all of their past versions.
    pub async fn past_usage(&self, prefix: &str) -> Result<PastUsage, DatabaseError> {
        let first = prefix.to_owned();
        let last = successor(prefix);
        self.db
            .query(move |db| {
                let usage = |row: &Row<'_>| -> Result<PastUsage, DatabaseError> {
                    Ok(PastUsage { records: unsigned_at(row, 0)?, bytes: unsigned_at(row, 1)? })
                };
                let found = if first.is_empty() {
                    one(db, "SELECT records, CAST(bytes AS INTEGER) FROM past_totals", [], usage)?
                } else {
                    // A blob sorts after every text.
                    let sql = "SELECT count(*), CAST(total(size) AS INTEGER) FROM past
                         WHERE name >= ?1 AND name < coalesce(?2, x'')";
                    one(db, sql, params![first, last], usage)?
                };
                Ok(found.unwrap_or_default())
            })
            .await
    }

    /// The selected versions of a name, with at most `limit` past versions that are older than `before`.
    pub async fn history_of(
        &self,
        name: &Name,
        select: Select,
        before: Option<Position>,
        limit: usize,
    ) -> Result<NameHistory, DatabaseError> {
        let name = name.clone();
        self.db.query(move |db| in_snapshot(db, |db| history_of(db, name, &select, before, limit))).await
    }

    /// A page of the selected names, folded and continued like [`CatalogTables::list`]. It may be short and still have a
    /// next page. No name after `until` is read.
    pub async fn list_history(
        &self,
        prefix: String,
        delimiter: Option<String>,
        after: Option<String>,
        until: Option<String>,
        limit: usize,
        select: Select,
    ) -> Result<HistoryPage, DatabaseError> {
        let mut listing =
            Listing { until, ..Listing::new(prefix, delimiter, after.as_deref(), limit, select) };
        // Few names may be selected, and a long transaction would keep the write-ahead log from being reused.
        while listing.from.is_some() {
            listing = self.db.query(move |db| in_snapshot(db, |db| listing.step(db))).await?;
        }
        Ok(listing.page)
    }
}

pub(super) fn with_former_names(
    db: &Connection,
    mut names: Vec<Name>,
    most: usize,
) -> Result<Option<Vec<Name>>, DatabaseError> {
    names.sort_unstable();
    names.dedup();
    let sql = "SELECT name FROM past WHERE moved_to = ?1 LIMIT ?2";
    for to in names.clone() {
        names.extend(all(db, sql, params![to.as_str(), saturate(most)], |row| name_at(row, 0))?);
        if names.len() > most {
            return Ok(None);
        }
    }
    Ok(Some(names))
}

pub(super) fn history_of(
    db: &Connection,
    name: Name,
    select: &Select,
    before: Option<Position>,
    limit: usize,
) -> Result<NameHistory, DatabaseError> {
    let live = survivors(db, &name)?.into_iter().map(|survivor| survivor.version);
    let live = live.filter(|version| match select {
        _ if version.is_tombstone() => false,
        Select::All | Select::WithPast | Select::Deleted | Select::DeletedIf(_) | Select::Gone(_) => true,
        Select::At(time) => version.created_at <= *time,
        Select::Under(seen) => seen.contains(&version.dot),
    });
    let mut history =
        NameHistory { live: live.collect(), name, past: Vec::new(), learned_at: Vec::new(), more: false };
    let only_last = matches!(select, Select::Deleted | Select::DeletedIf(_) | Select::Gone(_));
    if only_last && !std::mem::take(&mut history.live).is_empty() {
        return Ok(history);
    }
    let (created_before, ended_after) = match select {
        Select::At(time) => (saturate(time.0.saturating_add(1)), saturate(time.0)),
        Select::All
        | Select::WithPast
        | Select::Deleted
        | Select::DeletedIf(_)
        | Select::Gone(_)
        | Select::Under(_) => (i64::MAX, -1),
    };
    let before = before.filter(|before| saturate(before.created_at.0) < created_before);
    let created_before = before.map_or(created_before, |before| saturate(before.created_at.0));
    let (node, generation, sequence) = after_params(before.as_ref().map(|before| &before.dot));
    let mut statement = db.prepare_cached(OF_NAME)?;
    let mut rows = statement.query(params![
        history.name.as_str(),
        created_before,
        node,
        generation,
        sequence,
        ended_after
    ])?;
    while let Some(row) = rows.next()? {
        let record = record_of(row)?;
        let is_selected = match select {
            Select::All | Select::WithPast | Select::At(_) => true,
            Select::Deleted | Select::DeletedIf(_) | Select::Gone(_) => !record.version.is_tombstone(),
            Select::Under(seen) => record.was_current_under(seen),
        };
        if !is_selected {
            continue;
        }
        match select {
            _ if select.is_only_deleted() && record.end().is_none_or(|end| end.why != Why::Deleted) => break,
            Select::Gone(PastFilter(accepts)) | Select::DeletedIf(PastFilter(accepts))
                if !accepts(&record) =>
            {
                break;
            }
            _ => {}
        }
        if history.past.len() >= limit {
            history.more = true;
            break;
        }
        history.past.push(record);
        history.learned_at.push(UnixMillis(unsigned_at(row, 1)?));
        if only_last {
            break;
        }
    }
    Ok(history)
}

/// A page that is being filled.
pub(super) struct Listing {
    prefix: String,
    delimiter: Option<String>,
    limit: usize,
    select: Select,
    /// Where to look next; `None` once the page is complete.
    from: Option<String>,
    /// The last name to look at.
    until: Option<String>,
    /// The last entry of the page.
    last: Option<String>,
    records: usize,
    pub page: HistoryPage,
}

/// The least text after a name that a name can be: names have no control characters.
fn just_after(name: &str) -> String {
    format!("{name}\u{1}")
}

impl Listing {
    pub fn new(
        prefix: String,
        delimiter: Option<String>,
        after: Option<&str>,
        limit: usize,
        select: Select,
    ) -> Self {
        let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty());
        let from = start(&prefix, delimiter.as_deref(), after);
        let from = from.map(|from| if after == Some(from.as_str()) { just_after(&from) } else { from });
        // The store's own names have no history.
        let from = from.filter(|from| from.as_str() >= name::FIRST);
        let limit = limit.max(1);
        let page = HistoryPage::default();
        Self { prefix, delimiter, limit, select, from, until: None, last: None, records: 0, page }
    }

    fn next_name(&self, db: &Connection, from: &str) -> Result<Option<Name>, DatabaseError> {
        let sql = if self.select.is_only_deleted() { NEXT_DELETED } else { NEXT_PAST };
        let past = one(db, sql, [from], |row| name_at(row, 0))?;
        let live = match self.select {
            Select::WithPast | Select::Deleted | Select::DeletedIf(_) | Select::Gone(_) => None,
            Select::All | Select::At(_) | Select::Under(_) => {
                one(db, NEXT_LIVE, [from], |row| name_at(row, 0))?
            }
        };
        let is_within = |name: &str| {
            name.starts_with(&self.prefix) && self.until.as_deref().is_none_or(|until| name <= until)
        };
        Ok(past.into_iter().chain(live).min().filter(|name| is_within(name.as_str())))
    }

    /// Examines some more names.
    pub fn step(mut self, db: &Connection) -> Result<Self, DatabaseError> {
        for _ in 0..NAMES_A_STEP {
            let Some(from) = self.from.take() else { break };
            let Some(name) = self.next_name(db, &from)? else { break };
            let folded = fold(name.as_str(), &self.prefix, self.delimiter.as_deref());
            let is_full = self.page.names.len() + self.page.prefixes.len() >= self.limit
                || self.records >= RECORDS_A_PAGE;
            let most = if is_full || folded.is_some() { 1 } else { RECORDS_A_NAME };
            let history = history_of(db, name.clone(), &self.select, None, most)?;
            if history.live.is_empty() && history.past.is_empty() {
                self.from = Some(just_after(name.as_str()));
            } else if is_full {
                self.page.next = self.last.take();
            } else if let Some(folded) = folded {
                (self.from, self.last) = (successor(folded), Some(folded.to_owned()));
                self.page.prefixes.push(folded.to_owned());
            } else {
                (self.from, self.last) = (Some(just_after(name.as_str())), Some(name.to_string()));
                self.records += history.past.len();
                self.page.names.push(history);
            }
        }
        Ok(self)
    }
}
