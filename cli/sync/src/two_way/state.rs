//! What a folder remembers. [`State`] is its database, of which a round reads only the entries that are not settled.
//!
//! | module | owns |
//! | --- | --- |
//! | `aliases`, `trash` | the database's tables of equivalent CIDs, and of trashed files |
//! | `home`, `origin` | `DIR/.kepler/` and its lock; whether the database was made in this folder |
//! | `settings`, `known_nodes` | the folder's set-up; the nodes to fail over to |

mod aliases;
pub mod home;
pub mod known_nodes;
pub mod origin;
mod settings;
mod trash;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use kepler_protocol::chunk::{ChunkId, Codec, SMALL_BYTES};
use kepler_sync::{Content, DELETION_WINDOW, Entries, Entry, is_git_object};
use rusqlite::types::FromSql;
use rusqlite::{Connection, DropBehavior, OptionalExtension as _, Params, Transaction, ffi, params};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::home::{ANSWER, Home, MissingStateError, id_of, is_synchronized};
pub use self::settings::Settings;
pub use self::trash::TrashedFile;

/// `record` is an entry's JSON. The other columns repeat parts of it for queries; those from `is_large` on are local.
const SCHEMA: &str = "
    BEGIN;
    CREATE TABLE meta (key TEXT PRIMARY KEY, value TEXT NOT NULL);
    INSERT INTO meta VALUES ('id', json_quote(hex(randomblob(16))));
    CREATE TABLE entries (
        path TEXT PRIMARY KEY, is_settled INTEGER NOT NULL, has_base INTEGER NOT NULL, is_large INTEGER NOT NULL,
        is_recent INTEGER NOT NULL, stamp TEXT, cid TEXT, record TEXT NOT NULL
    );
    CREATE INDEX unsettled ON entries (path) WHERE NOT is_settled;
    CREATE INDEX recent ON entries (path) WHERE is_recent;
    CREATE INDEX by_cid ON entries (cid, is_settled) WHERE cid IS NOT NULL;
    CREATE INDEX by_stamp ON entries (stamp) WHERE is_large;
    CREATE TABLE trash (path TEXT PRIMARY KEY, cid TEXT NOT NULL, stamp TEXT NOT NULL, origin TEXT NOT NULL, size INTEGER NOT NULL);
    CREATE INDEX trash_by_origin ON trash (origin);
    CREATE INDEX trash_by_cid ON trash (cid);
    CREATE TABLE deletions (path TEXT PRIMARY KEY, at INTEGER NOT NULL);
    PRAGMA user_version = 1;
    COMMIT;";

/// Tables that states of earlier releases lack.
const ADDITIONS: &str = "
    CREATE TABLE IF NOT EXISTS deleted_versions (path TEXT PRIMARY KEY, version TEXT NOT NULL, at INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS arrivals (path TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID;";

/// The keys of the folder in the store, and of the store's chunk size.
pub const FOLDER: &str = "folder";
pub const CHUNK_BYTES: &str = "chunk_bytes";

pub struct State(Connection);

#[derive(Debug, thiserror::Error)]
#[error("the state of the sync is damaged")]
struct DamagedStateError;

impl Entries for &State {
    type Error = anyhow::Error;

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<()> {
        State::update(self, path, change)
    }
}

impl State {
    pub fn open(path: &Path) -> Result<Self> {
        let open = || -> Result<Self> {
            let db = Connection::open(path)?;
            db.busy_timeout(Duration::from_secs(10))?;
            db.set_prepared_statement_cache_capacity(32);
            db.execute_batch(
                "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA journal_size_limit = 8000000",
            )?;
            match db.query_row("PRAGMA user_version", [], |row| row.get::<_, i64>(0))? {
                0 => db.execute_batch(SCHEMA)?,
                version => ensure!(version == 1, "a newer kepler wrote it: upgrade this one"),
            }
            db.execute_batch(ADDITIONS)?;
            db.execute_batch(aliases::ADDITIONS)?;
            db.execute_batch(trash::ADDITIONS)?;
            Ok(Self(db))
        };
        open().map_err(|error| {
            let code =
                error.downcast_ref().and_then(rusqlite::Error::sqlite_error).map(|it| it.extended_code);
            match code {
                Some(ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE) => {
                    anyhow!("the disk of {} is full: free some space", path.display())
                }
                _ => error.context(format!("open {}", path.display())),
            }
        })
    }

    /// Fails if the database's structure is damaged. It reads every page.
    pub fn check_integrity(&self) -> Result<()> {
        let verdict: Option<String> = self.one("PRAGMA quick_check(1)", [])?;
        ensure!(verdict.as_deref() == Some("ok"), DamagedStateError);
        Ok(())
    }

    /// Whether `error` means that a state is damaged.
    pub fn is_damage(error: &anyhow::Error) -> bool {
        let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<rusqlite::Error>());
        let codes = [ffi::ErrorCode::DatabaseCorrupt, ffi::ErrorCode::NotADatabase];
        error.is::<DamagedStateError>()
            || causes.any(|cause| cause.sqlite_error_code().is_some_and(|it| codes.contains(&it)))
    }

    /// Writes a consistent copy to a new file.
    pub fn copy_to(&self, path: &Path) -> Result<()> {
        let target = path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))?;
        self.0.execute("VACUUM INTO ?1", [target]).map(drop).context("copy the state of the sync")
    }

    /// Starts a transaction, which all other methods then take part in.
    pub fn begin(&self) -> Result<Transaction<'_>> {
        Ok(self.0.unchecked_transaction()?)
    }

    /// Starts a transaction that is committed when it is dropped, unless one is open.
    pub fn begin_lasting(&self) -> Result<Option<Transaction<'_>>> {
        if !self.0.is_autocommit() {
            return Ok(None);
        }
        let mut transaction = self.begin()?;
        transaction.set_drop_behavior(DropBehavior::Commit);
        Ok(Some(transaction))
    }

    /// Makes the open transaction's changes durable, and keeps one open.
    pub fn commit_so_far(&self) -> Result<()> {
        self.0.execute_batch("COMMIT; BEGIN").context("write the state of the sync")
    }

    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let json: Option<String> = self.one("SELECT value FROM meta WHERE key = ?1", [key])?;
        json.map(|json| serde_json::from_str(&json)).transpose().context(DamagedStateError)
    }

    /// Writes nothing if the value is unchanged, so that an idle disk can sleep.
    pub fn set(&self, key: &str, value: &impl Serialize) -> Result<()> {
        let sql = "INSERT INTO meta VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2 WHERE value <> ?2";
        self.execute(sql, [key, &serde_json::to_string(value)?])
    }

    pub fn remove(&self, key: &str) -> Result<()> {
        self.execute("DELETE FROM meta WHERE key = ?1", [key])
    }

    /// Tells this database from those of other machines.
    pub fn random_id(&self) -> Result<String> {
        self.get("id")?.context("the state of the sync has no id")
    }

    /// The chunk size for local CIDs, which the feed stores with its first page.
    pub fn chunk_bytes(&self) -> Result<u64> {
        self.get(CHUNK_BYTES)?.context("the store's chunk size is not known yet")
    }

    pub fn entry(&self, path: &str) -> Result<Entry> {
        let json: Option<String> = self.one("SELECT record FROM entries WHERE path = ?1", [path])?;
        let entry = json.map(|json| serde_json::from_str(&json)).transpose().context(DamagedStateError)?;
        let mut entry: Entry = entry.unwrap_or_default();
        path.clone_into(&mut entry.path);
        Ok(entry)
    }

    pub fn put(&self, entry: &Entry) -> Result<()> {
        if entry.is_empty() {
            return self.execute("DELETE FROM entries WHERE path = ?1", [&entry.path]);
        }
        let (cid, is_large) = match entry.local_content() {
            Some(Content::File { cid, size }) => (Some(cid.to_string()), *size > SMALL_BYTES as u64),
            _ => (None, false),
        };
        let stamp = entry.local.as_ref().map(|local| &local.stamp);
        let has_base = entry.base_version().is_some();
        self.execute(
            "REPLACE INTO entries VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
            params![
                entry.path,
                entry.is_settled(),
                has_base,
                is_large,
                entry.local.as_ref().is_some_and(|local| local.recent_cid.is_some()),
                stamp,
                cid,
                serde_json::to_string(entry)?
            ],
        )
    }

    pub fn update(&self, path: &str, change: impl FnOnce(&mut Entry)) -> Result<()> {
        let before = self.entry(path)?;
        let mut entry = before.clone();
        change(&mut entry);
        if entry == before { Ok(()) } else { self.put(&entry) }
    }

    /// The stamp of a path that is on the disk.
    pub fn stamp(&self, path: &str) -> Result<Option<String>> {
        Ok(self.one("SELECT stamp FROM entries WHERE path = ?1", [path])?.flatten())
    }

    /// Whether this stamp proves that the path is unchanged.
    pub fn is_unchanged(&self, path: &str, stamp: &str) -> Result<bool> {
        let sql = "SELECT 1 FROM entries WHERE path = ?1 AND stamp = ?2 AND NOT is_recent";
        Ok(self.one(sql, [path, stamp])?.unwrap_or(false))
    }

    /// The files that have to be read once more, because they were too new for their stamps to be trusted.
    pub fn recent(&self) -> Result<Vec<String>> {
        self.paths("SELECT path FROM entries WHERE is_recent", [], |_| true)
    }

    /// The paths that `keep` accepts among those that need attention, in order.
    pub fn unsettled(&self, keep: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        self.paths("SELECT path FROM entries WHERE NOT is_settled ORDER BY path", [], keep)
    }

    /// The paths that `keep` accepts among the local files that were never synchronized.
    pub fn new_local_files(&self, keep: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let sql = "SELECT path FROM entries WHERE NOT is_settled AND NOT has_base AND cid IS NOT NULL";
        self.paths(sql, [], keep)
    }

    /// A folder's path and all paths in it, in order.
    pub fn all_in(&self, folder: &str) -> Result<Vec<String>> {
        let sql = "SELECT path FROM entries WHERE path >= ?1 || '/' AND path < ?1 || '0' ORDER BY path";
        self.paths(sql, [folder.trim_end_matches('/')], |_| true)
    }

    /// The paths that `keep` accepts.
    pub fn all(&self, keep: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        self.paths("SELECT path FROM entries ORDER BY path", [], keep)
    }

    /// The paths that `keep` accepts at and below `top`, among those that are or were on the disk.
    pub fn scanned(&self, top: &str, keep: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let sql = "SELECT path FROM entries WHERE (stamp IS NOT NULL OR has_base)";
        if top.is_empty() {
            return self.paths(sql, [], keep);
        }
        // `0` follows `/`.
        self.paths(&format!("{sql} AND (path = ?1 OR path >= ?1 || '/' AND path < ?1 || '0')"), [top], keep)
    }

    pub fn conflict_copies(&self) -> Result<Vec<String>> {
        let sql =
            "SELECT path FROM entries WHERE (path GLOB '* (conflict *)*' OR '/' || path GLOB '*/.git/*-conflict-*-[0-9][0-9][0-9][0-9][0-9][0-9]*')
            AND stamp IS NOT NULL ORDER BY path";
        self.paths(sql, [], |_| true)
    }

    pub fn large_file_with_stamp(&self, stamp: &str) -> Result<Option<String>> {
        self.one("SELECT path FROM entries WHERE is_large AND stamp = ?1", [stamp])
    }

    pub fn settled_file_with(&self, cid: ChunkId) -> Result<Option<String>> {
        self.one("SELECT path FROM entries WHERE cid = ?1 AND is_settled = 1", [cid.to_string()])
    }

    pub fn files_with_base(&self) -> Result<u64> {
        self.count("SELECT count(*) FROM entries WHERE has_base AND path NOT LIKE '%/'")
    }

    /// Whether the store has this folder's marker, or any name in it.
    pub fn is_stored(&self, folder: &str) -> Result<bool> {
        let sql = "SELECT 1 FROM entries WHERE path >= ?1 || '/' AND path < ?1 || '0' AND record ->> 'remote' IS NOT NULL";
        Ok(self.one(sql, [folder.trim_end_matches('/')])?.unwrap_or(false))
    }

    /// The paths that the store has in this folder, with its marker.
    pub fn stored_in(&self, folder: &str) -> Result<Vec<String>> {
        let sql = "SELECT path FROM entries WHERE path >= ?1 || '/' AND path < ?1 || '0' AND record ->> 'remote' IS NOT NULL";
        self.paths(sql, [folder.trim_end_matches('/')], |_| true)
    }

    /// How many names in this folder both the store and the base have. An empty path is the whole folder.
    pub fn synchronized_names(&self, folder: &str) -> Result<u64> {
        let sql = "SELECT count(*) FROM entries WHERE path >= ?1 AND path < ?1 || char(0x10ffff)
            AND has_base AND record ->> 'remote' IS NOT NULL";
        Ok(self.one(sql, [folder])?.map_or(0, i64::unsigned_abs))
    }

    /// The first files behind the path `after` on which both sides agree.
    pub fn settled_files(&self, after: &str, limit: usize) -> Result<Vec<String>> {
        let sql = "SELECT path FROM entries WHERE path > ?1 AND is_settled AND cid IS NOT NULL ORDER BY path LIMIT ?2";
        self.paths(sql, params![after, limit as i64], |_| true)
    }

    /// Notes that a file has just appeared. Deleting it within the window is no accident, but the end of a temporary file.
    /// An old file that has only come back stays old.
    pub fn note_arrival(&self, path: &str) -> Result<()> {
        let sql = "REPLACE INTO arrivals SELECT ?1, unixepoch() WHERE ?1 NOT IN (SELECT path FROM deletions)";
        self.execute(sql, [path])
    }

    /// Whether a file has appeared within the window.
    pub fn is_young(&self, path: &str) -> Result<bool> {
        let sql = "SELECT 1 FROM arrivals WHERE path = ?1 AND abs(unixepoch() - at) <= ?2";
        Ok(self.one(sql, params![path, DELETION_WINDOW.as_secs().cast_signed()])?.unwrap_or(false))
    }

    pub fn forget_old_arrivals(&self) -> Result<()> {
        let window = [DELETION_WINDOW.as_secs().cast_signed()];
        self.execute("DELETE FROM arrivals WHERE abs(unixepoch() - at) > ?1", window)
    }

    /// Notes that the sync has deleted or emptied this version of a file, so that it can be brought back.
    pub fn note_deletion(&self, path: &str, version: &str) -> Result<()> {
        self.execute("REPLACE INTO deleted_versions VALUES (?1, ?2, unixepoch())", [path, version])
    }

    /// Lets a deletion count towards a question.
    pub fn count_deletion(&self, path: &str) -> Result<()> {
        self.execute("REPLACE INTO deletions VALUES (?1, unixepoch())", [path])
    }

    /// How many files were deleted or emptied within the window, and have not come back.
    pub fn recent_deletions(&self) -> Result<u64> {
        let sql = "SELECT count(*) FROM deletions LEFT JOIN entries USING (path)
            WHERE abs(unixepoch() - at) <= ?1 AND (has_base IS NOT 1 OR cid = ?2)";
        let count = self.one(sql, params![DELETION_WINDOW.as_secs().cast_signed(), empty_cid()])?;
        Ok(count.map_or(0, i64::unsigned_abs))
    }

    /// Like [`Self::recent_deletions`], with the files that were young.
    pub fn recent_losses(&self) -> Result<u64> {
        let sql = "SELECT path FROM deleted_versions LEFT JOIN entries USING (path)
            WHERE abs(unixepoch() - at) <= ?1 AND (has_base IS NOT 1 OR cid = ?2)";
        let window = DELETION_WINDOW.as_secs().cast_signed();
        let paths = self.paths(sql, params![window, empty_cid()], |path| !is_git_object(path))?;
        Ok(paths.len() as u64)
    }

    /// The paths and versions of the noted deletions that have not come back.
    pub fn deletions(&self) -> Result<Vec<(String, String)>> {
        let sql = "SELECT path, version FROM deleted_versions LEFT JOIN entries USING (path)
            WHERE has_base IS NOT 1 OR cid = ?1";
        let mut statement = self.0.prepare_cached(sql)?;
        let rows = statement.query_map([empty_cid()], |row| row.try_into())?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// Forgets the deletions from before the window.
    pub fn forget_old_deletions(&self) -> Result<()> {
        let window = [DELETION_WINDOW.as_secs().cast_signed()];
        self.execute("DELETE FROM deletions WHERE abs(unixepoch() - at) > ?1", window)?;
        self.execute("DELETE FROM deleted_versions WHERE abs(unixepoch() - at) > ?1", window)
    }

    pub fn forget_deletions(&self) -> Result<()> {
        self.execute("DELETE FROM deletions", [])?;
        self.execute("DELETE FROM deleted_versions", [])
    }

    fn execute(&self, sql: &str, params: impl Params) -> Result<()> {
        self.0.prepare_cached(sql)?.execute(params).map(drop).context("write the state of the sync")
    }

    fn one<T: FromSql>(&self, sql: &str, params: impl Params) -> Result<Option<T>> {
        Ok(self.0.prepare_cached(sql)?.query_row(params, |row| row.get(0)).optional()?)
    }

    fn count(&self, sql: &str) -> Result<u64> {
        Ok(self.one(sql, [])?.map_or(0, i64::unsigned_abs))
    }

    fn paths(&self, sql: &str, params: impl Params, keep: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut statement = self.0.prepare_cached(sql)?;
        let paths = statement.query_map(params, |row| row.get::<_, String>(0))?;
        Ok(paths.filter(|path| path.as_deref().map_or(true, &keep)).collect::<Result<_, _>>()?)
    }
}

fn empty_cid() -> String {
    ChunkId::of(Codec::Raw, b"").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unknown fields are ignored, so a renamed one would silently drop the base of every file.
    #[test]
    fn a_stored_entry_keeps_its_encoding() {
        let cid = "bafkreigks6arfsq3xxfpvqrrwonchxcnu6do76auprhhfomao6c273sixm";
        let file = serde_json::json!({ "file": { "cid": cid, "size": 1 } });
        let stored = serde_json::json!({
            "local": { "content": file, "mode": 420, "stamp": "s", "recent_cid": cid },
            "remote": { "content": { "link": [97] }, "mode": null, "mtime": null, "version": "2", "has_conflicts": false },
            "base": { "content": file, "version": "1", "local_mode": 420, "remote_mode": 420, "trust": "confirmed" },
            "sent": [null, "folder"], "fetched": null, "may_delete": false,
        });
        assert_eq!(serde_json::json!(serde_json::from_value::<Entry>(stored.clone()).unwrap()), stored);
    }
}
