//! A temporary database that sorts the versions of all sources by name, and finds the files of a chunk.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use kepler_store::offline::Entry;
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, OptionalExtension as _, params};

use crate::merge::Candidate;

/// It is deleted afterwards, so nothing is journaled or synced. The cache bounds its memory.
const SCHEMA: &str = "
    PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -32768;
    BEGIN;
    -- `holders` is a JSON list of the numbers of the databases.
    CREATE TABLE versions (name TEXT, dot TEXT, holders TEXT, record BLOB, PRIMARY KEY (name, dot)) WITHOUT ROWID;
    CREATE TABLE superseded (dot TEXT PRIMARY KEY) WITHOUT ROWID;
    -- `number` keeps the order in which the files were found.
    CREATE TABLE files (chunk TEXT, number INTEGER, piece TEXT, path BLOB, PRIMARY KEY (chunk, number)) WITHOUT ROWID;
    CREATE TABLE used (chunk TEXT PRIMARY KEY) WITHOUT ROWID;
";

/// The versions and chunk files of all sources.
pub struct Index {
    db: Connection,
    files: i64,
}

impl Index {
    pub fn create(path: &Path) -> Result<Self> {
        let db = Connection::open(path)?;
        db.execute_batch(SCHEMA)?;
        Ok(Self { db, files: 0 })
    }

    /// Adds an entry of the database with this number. The store's own records are left out.
    pub fn add_entry(&self, database: usize, entry: &Entry) -> Result<()> {
        match entry {
            Entry::Survivor(version) if version.name.is_system() => {}
            Entry::Survivor(version) => {
                let sql = "INSERT INTO versions VALUES (?1, ?2, json_array(?3), ?4)
                     ON CONFLICT DO UPDATE SET holders = json_insert(holders, '$[#]', ?3)";
                let dot = version.dot.to_string();
                let record = minicbor::to_vec(version)?;
                let database = i64::try_from(database)?;
                self.db.prepare_cached(sql)?.execute(params![
                    version.name.as_str(),
                    dot,
                    database,
                    record
                ])?;
            }
            Entry::Superseded(dot) => {
                self.db
                    .prepare_cached("INSERT OR IGNORE INTO superseded VALUES (?1)")?
                    .execute([dot.to_string()])?;
            }
        }
        Ok(())
    }

    /// Adds the file of a whole copy or of a shard.
    pub fn add_file(&mut self, piece: ChunkId, path: &Path) -> Result<()> {
        self.files += 1;
        let row =
            params![piece.whole().to_string(), self.files, piece.to_string(), path.as_os_str().as_bytes()];
        self.db.prepare_cached("INSERT INTO files VALUES (?1, ?2, ?3, ?4)")?.execute(row)?;
        Ok(())
    }

    /// Visits the candidates of each name, in the byte order of the names.
    pub fn visit_names(&self, mut visit: impl FnMut(Vec<Candidate>) -> Result<()>) -> Result<()> {
        let sql =
            "SELECT record, holders, EXISTS (SELECT 1 FROM superseded WHERE superseded.dot = versions.dot)
             FROM versions ORDER BY name";
        let mut statement = self.db.prepare(sql)?;
        let mut rows = statement.query([])?;
        let mut group: Vec<Candidate> = Vec::new();
        while let Some(row) = rows.next()? {
            let candidate = Candidate {
                version: minicbor::decode(row.get_ref(0)?.as_blob()?)?,
                holders: serde_json::from_str(row.get_ref(1)?.as_str()?)?,
                is_superseded: row.get(2)?,
            };
            if group.first().is_some_and(|first| first.version.name != candidate.version.name) {
                visit(std::mem::take(&mut group))?;
            }
            group.push(candidate);
        }
        if group.is_empty() { Ok(()) } else { visit(group) }
    }

    /// The files of a chunk's copies and shards, which count as used from now on.
    pub fn use_files(&self, chunk: &ChunkId) -> Result<Vec<(ChunkId, PathBuf)>> {
        let chunk = chunk.to_string();
        let mut statement =
            self.db.prepare_cached("SELECT piece, path FROM files WHERE chunk = ?1 ORDER BY number")?;
        let files = statement.query_and_then([&chunk], |row| {
            let path = OsStr::from_bytes(row.get_ref(1)?.as_blob()?).into();
            anyhow::Ok((ChunkId::parse_piece(row.get_ref(0)?.as_str()?)?, path))
        })?;
        let files = files.collect::<Result<Vec<_>>>()?;
        if !files.is_empty() {
            self.db.prepare_cached("INSERT OR IGNORE INTO used VALUES (?1)")?.execute([chunk])?;
        }
        Ok(files)
    }

    /// The next chunk that has a file and was not used.
    pub fn unused_after(&self, after: Option<ChunkId>) -> Result<Option<ChunkId>> {
        let sql = "SELECT chunk FROM files WHERE chunk > ?1
             AND NOT EXISTS (SELECT 1 FROM used WHERE used.chunk = files.chunk) ORDER BY chunk LIMIT 1";
        let after = after.map(|id| id.to_string()).unwrap_or_default();
        let next: Option<String> =
            self.db.prepare_cached(sql)?.query_row([after], |row| row.get(0)).optional()?;
        Ok(next.map(|id| id.parse()).transpose()?)
    }
}
