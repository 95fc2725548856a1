//! The log of changed names, which each change of `files` appends to.
//!
//! A cursor names a row by its number and a random tag, and is valid only while that row exists. So one check refuses a
//! cursor that has expired, is another node's, was guessed, or is newer than a restored database. The log is never empty.
//!
//! Dots cannot be cursors, because tombstones are collected within seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::wire::{FeedChange, FeedChanges, FeedPosition};
use kepler_catalog::storage::Survivor;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;
use rusqlite::{Connection, Row, params};

use super::queries::{CatalogTables, listed};
use super::survivors;
use crate::database::columns::{damaged, decode, name_at, one, saturate};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// How long a row is kept.
const KEPT_SECS: i64 = 30 * 86_400;

/// The most rows after a trim. A new file takes one, and an overwrite or a delete two.
const KEPT_ROWS: i64 = 2_000_000;

/// The most rows that one page examines, or one transaction deletes.
const ROWS_AT_ONCE: i64 = 10_000;

/// The oldest rows, which show whether there is anything to delete.
const ROWS_AT_FIRST: i64 = 100;

/// Where a reader without a cursor begins.
#[derive(Clone, Copy, Debug)]
pub struct FeedReplay {
    pub cursor: FeedPosition,
    /// The time of the last change before the reader started.
    pub last_change: UnixMillis,
    /// The time of the log's first row. In a young database, that is its creation.
    pub log_began: UnixMillis,
}

impl CatalogTables {
    /// Finds the changes from `span` before the last one that preceded `started`. It reads only those rows.
    pub async fn replay_changes(
        &self,
        started: UnixMillis,
        span: Duration,
    ) -> Result<FeedReplay, DatabaseError> {
        self.db.query(move |db| in_snapshot(db, |db| replay(db, started, span))).await
    }

    /// Up to `limit` wanted names that changed after a cursor, or `None` if that is not valid. Without a cursor, an empty
    /// page at the end of the log.
    pub async fn changes(
        &self,
        after: Option<FeedPosition>,
        limit: usize,
        is_wanted: impl Fn(&Name) -> bool + Send + 'static,
    ) -> Result<Option<FeedChanges>, DatabaseError> {
        self.db.query(move |db| in_snapshot(db, |db| page(db, after, limit, &is_wanted))).await
    }

    /// Deletes the rows that are too old or too many.
    pub async fn trim_changes(&self) -> Result<(), DatabaseError> {
        while self.db.execute(|db| trim(db, KEPT_ROWS)).await? > 0 {}
        Ok(())
    }
}

fn page(
    db: &Connection,
    after: Option<FeedPosition>,
    limit: usize,
    is_wanted: &dyn Fn(&Name) -> bool,
) -> Result<Option<FeedChanges>, DatabaseError> {
    let end = one(db, "SELECT number, tag, at FROM changes ORDER BY number DESC LIMIT 1", [], cursor_of)?;
    let end = end.ok_or_else(|| damaged("the log of changes"))?;
    let mut cursor = after.unwrap_or(end);
    let sql =
        "SELECT number, tag, at, name, tombstone FROM changes WHERE number >= ?1 ORDER BY number LIMIT ?2";
    let mut statement = db.prepare_cached(sql)?;
    let mut rows = statement.query(params![cursor.number, ROWS_AT_ONCE])?;
    if rows.next()?.map(cursor_of).transpose()? != Some(cursor) {
        return Ok(None);
    }
    let mut found = BTreeMap::<Name, (i64, Option<Version>)>::new();
    while let Some(row) = rows.next()? {
        // The change behind a damaged row is unknown, so the client has to list again.
        let Ok(name) = name_at(row, 3) else { return Ok(None) };
        if is_wanted(&name) {
            if found.len() >= limit && !found.contains_key(&name) {
                break;
            }
            let (number, tombstone) = found.entry(name).or_default();
            *number = row.get(0)?;
            if let Ok(survivor) = decode::<Survivor>(row, 4) {
                *tombstone = Some(survivor.version);
            }
        }
        cursor = cursor_of(row)?;
    }
    let mut changes = BTreeMap::new();
    for (name, (number, tombstone)) in found {
        let versions = survivors(db, &name)?.into_iter().map(|survivor| survivor.version);
        let live = listed(&mut versions.filter(|version| !version.is_tombstone()).collect());
        let conflicts = live.as_ref().map_or(0, |live| live.conflicts);
        changes.insert(number, FeedChange { name, head: live.map(|live| live.head), conflicts, tombstone });
    }
    Ok(Some(FeedChanges {
        changes: changes.into_values().collect(),
        cursor,
        more: cursor != end,
        has_caught_up: false,
    }))
}

fn replay(db: &Connection, started: UnixMillis, span: Duration) -> Result<FeedReplay, DatabaseError> {
    let read = |row: &Row<'_>| Ok((cursor_of(row)?, row.get::<_, i64>(2)?));
    let first = one(db, "SELECT number, tag, at FROM changes ORDER BY number LIMIT 1", [], read)?;
    let first = first.ok_or_else(|| damaged("the log of changes"))?;
    let last_before = |seconds: i64| {
        let sql = "SELECT number, tag, at FROM changes WHERE at < ?1 ORDER BY number DESC LIMIT 1";
        one(db, sql, [seconds], read).map(|found| found.unwrap_or(first))
    };
    let (_, last_change) = last_before(saturate(started.0 / 1_000))?;
    let (cursor, _) = last_before(last_change.saturating_sub(saturate(span.as_secs())))?;
    let time = |seconds: i64| UnixMillis(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000));
    Ok(FeedReplay { cursor, last_change: time(last_change).min(started), log_began: time(first.1) })
}

/// The time is mixed in because a virtual machine that is restored with its memory repeats its random numbers.
fn cursor_of(row: &Row<'_>) -> Result<FeedPosition, DatabaseError> {
    Ok(FeedPosition { number: row.get(0)?, tag: row.get::<_, i64>(1)? ^ row.get::<_, i64>(2)? })
}

/// Deletes from the start of the log. The newest expired row stays, since a client at that row has missed nothing.
fn trim(db: &Connection, kept_rows: i64) -> Result<usize, DatabaseError> {
    let sql = "DELETE FROM changes WHERE number < (
         SELECT max(number) FROM (SELECT number, at FROM changes ORDER BY number LIMIT ?1)
         WHERE at < unixepoch() - ?2 OR number <= (SELECT max(number) FROM changes) - ?3 + 1)";
    let delete_among = |rows: i64| db.prepare_cached(sql)?.execute(params![rows, KEPT_SECS, kept_rows]);
    let deleted = delete_among(ROWS_AT_FIRST)?;
    let may_have_more = saturate(deleted) == ROWS_AT_FIRST - 1;
    Ok(if may_have_more { deleted + delete_among(ROWS_AT_ONCE)? } else { deleted })
}

#[cfg(test)]
mod tests {
    use kepler_testkit::conformance;

    use super::super::{CatalogMemory, SqlStorage, queries};
    use super::*;
    use crate::database::schema;

    fn database() -> Connection {
        let mut db = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
        schema::migrate(&mut db).unwrap();
        db
    }

    fn read(db: &Connection, after: Option<FeedPosition>) -> Option<FeedChanges> {
        page(db, after, 2, &|_| true).unwrap()
    }

    fn append(db: &Connection, rows: i64) -> FeedPosition {
        for _ in 0..rows {
            db.execute("INSERT INTO changes VALUES (NULL, random(), unixepoch(), 'a', NULL)", []).unwrap();
        }
        read(db, None).unwrap().cursor
    }

    #[test]
    fn the_feed_adds_up_to_the_listing() {
        for seed in 0..10 {
            let db = database();
            let (mut cursor, mut names) = (Some(append(&db, 0)), BTreeMap::new());
            let (mut memory, mut rng) = (CatalogMemory::default(), fastrand::Rng::with_seed(seed));
            conformance::check(&mut SqlStorage::new(&db, &mut memory), &mut rng, 100);
            while cursor.is_some() {
                let page = read(&db, cursor).unwrap();
                for FeedChange { name, head, conflicts, .. } in page.changes {
                    names.insert(name, head.map(|head| (head, conflicts)));
                }
                cursor = page.more.then_some(page.cursor);
            }
            let listing = queries::list(&db, "", None, None, 1000).unwrap().files;
            let listing: Vec<_> = listing.into_iter().map(|live| (live.head, live.conflicts)).collect();
            assert_eq!(names.into_values().flatten().collect::<Vec<_>>(), listing, "seed {seed}");
        }
    }

    #[test]
    fn a_cursor_of_another_or_a_newer_database_is_refused() {
        let db = database();
        assert!(read(&db, Some(append(&database(), 0))).is_none());
        db.execute_batch("BEGIN").unwrap();
        let lost = append(&db, 1);
        db.execute_batch("ROLLBACK").unwrap();
        append(&db, 2);
        assert!(read(&db, Some(lost)).is_none());
    }

    #[test]
    fn a_replay_covers_the_last_changes_before_a_stop_however_long_that_was() {
        let db = database();
        append(&db, 5);
        db.execute("UPDATE changes SET at = iif(number = 6, 9000, 100 * number)", []).unwrap();
        let from = |started| replay(&db, UnixMillis(started), Duration::from_secs(150)).unwrap();
        let found = from(8_000_000);
        assert_eq!((found.cursor.number, found.last_change.0, found.log_began.0), (3, 500_000, 100_000));
        assert!(read(&db, Some(found.cursor)).is_some());
        assert_eq!(from(0).cursor.number, 1);
    }

    #[test]
    fn the_log_is_trimmed_by_length_and_age_and_keeps_its_end() {
        let db = database();
        let cursors = [0, ROWS_AT_ONCE + 5, 2].map(|rows| append(&db, rows));
        assert!(read(&db, Some(cursors[0])).unwrap().more);
        let valid = |kept_rows| {
            while trim(&db, kept_rows).unwrap() > 0 {}
            cursors.map(|cursor| read(&db, Some(cursor)).is_some())
        };
        assert_eq!(valid(KEPT_ROWS), [true, true, true]);
        assert_eq!(valid(3), [false, true, true]);
        db.execute("UPDATE changes SET tag = (tag | at) & ~(tag & at), at = 0", []).unwrap();
        assert_eq!(valid(KEPT_ROWS), [false, false, true]);
    }
}
