//! A database that is only read: of any schema up to the newest, with or without a write-ahead log, and perhaps damaged.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use kepler_catalog::seen::Seen;
use kepler_catalog::storage::Survivor;
use kepler_types::chunk::ChunkId;
use kepler_types::version::{Dot, Origin, Version};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, Row, params};

use crate::catalog;
use crate::chunks::blobs::sealed::file::read_slot;
use crate::chunks::blobs::sealed::table::{SEALED, SealedPack, offset_of};
use crate::chunks::blobs::{FIRST, read_packed};
use crate::database::columns::{
    all, chunk_at, damaged, decode, dot_at, dot_params, meta, saturate, unsigned_at, value_of,
};
use crate::database::schema;
use crate::error::{DatabaseError, DiskError, OpenError};
use crate::layout::{Layout, if_there};
use crate::recovery::rescue;

/// The first schemas with chunks in rows, and with past versions.
const WITH_SMALL_CHUNKS: i64 = 3;
const WITH_HISTORY: i64 = 13;

/// Unverified bytes, or why they cannot be read.
type ReadResult = Result<Vec<u8>, DatabaseError>;

/// A database of a node that is not running, or a copy of one.
pub struct OfflineDatabase {
    db: Connection,
    schema: i64,
    /// The folder that has its packs.
    layout: Layout,
}

/// What a database says of one write.
pub enum Entry {
    /// Nothing that it knows supersedes this version, which may be a tombstone.
    Survivor(Box<Version>),
    /// The version with this dot was replaced, moved or deleted.
    Superseded(Dot),
}

impl OfflineDatabase {
    /// Opens a database without changing or creating any file.
    ///
    /// # Errors
    /// It is unreadable, or from a later release.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        // SQLite deletes the log of an empty database, even on a read-only connection.
        if fs::metadata(path).map_err(DiskError::when("open", path))?.len() == 0 {
            return Err(damaged("the file is empty").into());
        }
        let has_log = fs::metadata(rescue::with(path, "-wal")).is_ok_and(|log| log.len() > 0);
        // `immutable` ignores a log. In exclusive mode SQLite indexes the log in memory instead of in a file `-shm`, and
        // `unix-none` spares it the exclusive lock that a read-only file cannot get.
        let uri = format!("{}?{}", uri(path), if has_log { "vfs=unix-none" } else { "immutable=1" });
        let db =
            Connection::open_with_flags(uri, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI)?;
        db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        // Otherwise a file that was cut short is refused as a whole.
        db.set_db_config(DbConfig::SQLITE_DBCONFIG_WRITABLE_SCHEMA, true)?;
        db.execute_batch("PRAGMA locking_mode = EXCLUSIVE; PRAGMA trusted_schema = OFF;")?;
        let schema = schema::version(&db)?;
        if schema > schema::NEWEST {
            return Err(OpenError::NewerSchema {
                path: path.to_owned(),
                found: schema,
                known: schema::NEWEST,
            });
        }
        let root = path.parent().unwrap_or(Path::new("/")).to_owned();
        Ok(Self { db, schema, layout: Layout { root } })
    }

    pub(crate) const fn connection(&self) -> &Connection {
        &self.db
    }

    /// The name of its node, if that can be read.
    pub fn node(&self) -> Option<String> {
        meta(&self.db, "node").ok().flatten()
    }

    /// The writes that its node had learned of.
    ///
    /// # Errors
    /// That table is damaged.
    pub fn seen(&self) -> Result<Seen, DatabaseError> {
        catalog::seen(&self.db)
    }

    /// Visits all entries that can be read, some of them twice in a damaged database. Returns the first damage that cost
    /// survivors. Without the other entries a deleted file may come back, but none is lost.
    pub fn visit(&self, mut visit: impl FnMut(Entry)) -> Option<DatabaseError> {
        let mut bad_row = None;
        let bad_page = self.each_row("files", "record", |row| match decode::<Survivor>(row, 3) {
            Ok(survivor) => visit(Entry::Survivor(Box::new(survivor.version))),
            Err(error) => bad_row = Some(error),
        });
        let tables = if self.schema >= WITH_HISTORY { &["stubs", "past"][..] } else { &["stubs"] };
        for table in tables {
            // A stub without a name is an upload that failed.
            self.each_row(table, "name NOT NULL", |row| {
                if let (Ok(dot), Ok(true)) = (dot_at(row, 0), row.get(3)) {
                    visit(Entry::Superseded(dot));
                }
            });
        }
        bad_page.or(bad_row)
    }

    /// Visits the dot and `column` of each row, and goes on behind damaged pages. Returns the first damage.
    fn each_row(&self, table: &str, column: &str, mut visit: impl FnMut(&Row<'_>)) -> Option<DatabaseError> {
        let select = format!("SELECT owner_node, generation, sequence, {column} FROM {table}");
        let mut origins = BTreeSet::<Origin>::new();
        let mut scan = || -> Result<(), DatabaseError> {
            let mut statement = self.db.prepare(&select)?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next()? {
                origins.extend(dot_at(row, 0).ok().map(|dot| dot.origin));
                visit(row);
            }
            Ok(())
        };
        let damage = scan().err()?;
        origins.extend(self.seen().unwrap_or_default().iter().map(|(origin, _)| *origin));
        let sql =
            format!("{select} WHERE owner_node = ?1 AND generation = ?2 AND sequence > ?3 ORDER BY sequence");
        for origin in origins {
            let key = |sequence| {
                let dot = Dot { origin, sequence };
                let (node, generation, sequence) = dot_params(&dot);
                Ok([node.to_owned().into(), generation.into(), value_of(&sequence)?])
            };
            // The damage is reported already, and the other origins may be intact.
            let _ = rescue::around_damage(&self.db, &sql, key, |row| {
                visit(row);
                Ok(dot_at(row, 0)?.sequence)
            });
        }
        Some(damage)
    }

    /// The whole copy and the shards of a chunk that it has in rows or packs.
    pub fn small_pieces(&self, id: &ChunkId) -> Result<Vec<(ChunkId, Vec<u8>)>, DatabaseError> {
        if self.schema < WITH_SMALL_CHUNKS {
            return Ok(Vec::new());
        }
        let sql = "SELECT id, packed, size, bytes FROM chunks LEFT JOIN packed_chunks ON number = packed
             WHERE id >= ?1 AND id < ?2 AND packed NOT NULL";
        all(&self.db, sql, [id.to_string(), format!("{id}/")], |row| {
            Ok((chunk_at(row, 0)?, self.bytes_of(row)?))
        })
    }

    /// The next `limit` pieces that it has in rows or packs, each with the outcome of reading it.
    pub(crate) fn small_pieces_after(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, ReadResult)>, DatabaseError> {
        if self.schema < WITH_SMALL_CHUNKS {
            return Ok(Vec::new());
        }
        let sql = "SELECT id, packed, size, bytes FROM chunks LEFT JOIN packed_chunks ON number = packed
             WHERE id > ?1 AND +packed NOT NULL ORDER BY id LIMIT ?2";
        let after = after.map_or_else(String::new, |id| id.to_string());
        all(&self.db, sql, params![after, saturate(limit)], |row| Ok((chunk_at(row, 0)?, self.bytes_of(row))))
    }

    /// The next `limit` pieces that it has in rows. A database copy has all others in sealed packs.
    pub(crate) fn unsealed_pieces_after(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, Vec<u8>)>, DatabaseError> {
        let sql = "SELECT id, bytes FROM chunks CROSS JOIN packed_chunks ON number = packed WHERE id > ?1 ORDER BY id LIMIT ?2";
        let after = after.map_or_else(String::new, |id| id.to_string());
        all(&self.db, sql, params![after, saturate(limit)], |row| Ok((chunk_at(row, 0)?, row.get(1)?)))
    }

    /// The names of the sealed packs that it needs.
    pub(crate) fn sealed_packs(&self) -> Result<Vec<ChunkId>, DatabaseError> {
        if !self.db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'sealed_packs'")?.exists([])? {
            return Ok(Vec::new());
        }
        all(&self.db, "SELECT name FROM sealed_packs WHERE chunks > 0", [], |row| chunk_at(row, 0))
    }

    /// The bytes at a place in a sealed pack; none unless that pack is beside the database.
    pub(crate) fn read_sealed(&self, place: i64, size: u64) -> ReadResult {
        let Some(pack) = SealedPack::at(&self.db, place)? else { return Ok(Vec::new()) };
        let path = self.layout.sealed_pack(&pack.name);
        let bytes = if_there(read_slot(&path, offset_of(place), size));
        Ok(bytes.map_err(DiskError::when("read", &path))?.unwrap_or_default())
    }

    /// The bytes of a piece, by the columns `packed`, `size` and `bytes` that follow its id.
    fn bytes_of(&self, row: &Row<'_>) -> ReadResult {
        Ok(match row.get(1)? {
            place if place >= SEALED => self.read_sealed(place, unsigned_at(row, 2)?)?,
            place if place >= FIRST => read_packed(&self.layout, place, unsigned_at(row, 2)?)?,
            _ => row.get::<_, Option<Vec<u8>>>(3)?.unwrap_or_default(),
        })
    }
}

/// A path as SQLite takes it together with options.
fn uri(path: &Path) -> String {
    path.as_os_str().as_bytes().iter().fold("file:".to_owned(), |mut uri, byte| {
        write!(uri, "%{byte:02x}").expect("writing to memory cannot fail");
        uri
    })
}
