//! What the database knows of the regular files in the trash.

use anyhow::Result;
use kepler_protocol::chunk::ChunkId;
use rusqlite::{Params, params};

use super::State;

/// What states of earlier releases lack.
pub(super) const ADDITIONS: &str =
    "CREATE TABLE IF NOT EXISTS trash_versions (path TEXT PRIMARY KEY, version TEXT NOT NULL);";

/// A file as it was when it went to the trash.
pub struct TrashedFile {
    /// Its path in the trash.
    pub inside: String,
    /// Its path in the synchronized folder.
    pub origin: String,
    pub cid: ChunkId,
    pub size: u64,
    pub stamp: String,
    /// The version of `origin` that has this content, unless the store is known to lack it.
    pub version: Option<String>,
}

impl State {
    pub fn note_trashed(&self, file: &TrashedFile) -> Result<()> {
        let row =
            params![file.inside, file.cid.to_string(), file.stamp, file.origin, file.size.cast_signed()];
        self.execute("REPLACE INTO trash VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        match &file.version {
            Some(version) => {
                self.execute("REPLACE INTO trash_versions VALUES (?1, ?2)", [&file.inside, version])
            }
            None => self.forget_trashed_version(&file.inside),
        }
    }

    /// Forgets a file or a folder of the trash.
    pub fn forget_trashed(&self, inside: &str) -> Result<()> {
        // `0` follows `/`.
        let rows = "WHERE path = ?1 OR path >= ?1 || '/' AND path < ?1 || '0'";
        self.execute(&format!("DELETE FROM trash {rows}"), [inside])?;
        self.execute(&format!("DELETE FROM trash_versions {rows}"), [inside])
    }

    /// The files that `keep` accepts among the last `limit` that went to the trash.
    pub fn last_trashed(&self, limit: u32, keep: impl Fn(&TrashedFile) -> bool) -> Result<Vec<TrashedFile>> {
        self.trashed("ORDER BY path DESC LIMIT ?1", [limit], keep)
    }

    /// The files that `keep` accepts in a folder of the trash.
    pub fn trashed_in(&self, folder: &str, keep: impl Fn(&TrashedFile) -> bool) -> Result<Vec<TrashedFile>> {
        self.trashed("WHERE path >= ?1 || '/' AND path < ?1 || '0'", [folder], keep)
    }

    pub fn last_trashed_with(&self, cid: ChunkId) -> Result<Option<TrashedFile>> {
        Ok(self
            .trashed("WHERE cid = ?1 ORDER BY trash.rowid DESC LIMIT 1", [cid.to_string()], |_| true)?
            .pop())
    }

    /// The trashed versions of `origin` that have over `kept_bytes` of later ones, except the first.
    pub fn surplus(&self, origin: &str, kept_bytes: u64) -> Result<Vec<TrashedFile>> {
        let rows = "WHERE path IN (
            SELECT path FROM (SELECT path, min(path) OVER () AS oldest,
                sum(size) OVER (ORDER BY path DESC) - size AS later FROM trash WHERE origin = ?1)
            WHERE path > oldest AND later > ?2)";
        self.trashed(rows, params![origin, kept_bytes.cast_signed()], |_| true)
    }

    /// The largest trashed files that the store may have too.
    pub fn largest_trashed(&self, limit: u32) -> Result<Vec<TrashedFile>> {
        self.trashed(
            "WHERE version IS NOT NULL AND size > 0 ORDER BY size DESC, path LIMIT ?1",
            [limit],
            |_| true,
        )
    }

    /// Notes that a trashed file may be the last copy of its content.
    pub fn forget_trashed_version(&self, inside: &str) -> Result<()> {
        self.execute("DELETE FROM trash_versions WHERE path = ?1", [inside])
    }

    pub fn trashed_bytes(&self) -> Result<u64> {
        self.count("SELECT coalesce(sum(size), 0) FROM trash")
    }

    fn trashed(
        &self,
        rows: &str,
        params: impl Params,
        keep: impl Fn(&TrashedFile) -> bool,
    ) -> Result<Vec<TrashedFile>> {
        let sql = format!(
            "SELECT path, origin, cid, size, stamp, version FROM trash LEFT JOIN trash_versions USING (path) {rows}"
        );
        let mut statement = self.0.prepare_cached(&sql)?;
        let files = statement.query_and_then(params, |row| {
            anyhow::Ok(TrashedFile {
                inside: row.get(0)?,
                origin: row.get(1)?,
                cid: row.get::<_, String>(2)?.parse()?,
                size: row.get::<_, i64>(3)?.unsigned_abs(),
                stamp: row.get(4)?,
                version: row.get(5)?,
            })
        })?;
        files.filter(|file| file.as_ref().map_or(true, &keep)).collect()
    }
}
