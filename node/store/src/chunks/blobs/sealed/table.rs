//! The table `sealed_packs`, which has a row for each file.

use kepler_api::DiskId;
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, OptionalExtension as _, Params, params};

use super::file::{MAX_BYTES, PackFile};
use crate::chunks::derived::count_on_disk;
use crate::database::columns::{all, chunk_at, one, saturate, unsigned_at};
use crate::error::DatabaseError;

/// The first value of `chunks.packed` that is a place in a sealed pack.
pub const SEALED: i64 = 1 << 62;

/// The places of one pack.
const PLACES: i64 = MAX_BYTES as i64;

/// The chunks from the place `?1` to before `?2`. The last term lets SQLite use the partial index.
pub const BETWEEN_PLACES: &str = "FROM chunks WHERE packed >= ?1 AND packed < ?2 AND packed >= 1099511627776";

/// Leaves out the packs that wait after [`SealedPack::postpone`].
const NOT_POSTPONED: &str = "coalesce(due_at, 0) NOT BETWEEN unixepoch() + 1 AND unixepoch() + 3600";

/// How a pack came to be known, which decides whether its file may be deleted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Provenance {
    /// It was found on a disk, so it may be from another node.
    pub was_found: bool,
    /// It may have a needed chunk that could not be indexed.
    pub is_damaged: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct SealedPack {
    pub number: i64,
    pub disk: DiskId,
    pub name: ChunkId,
    /// The bytes of all chunks in its file.
    pub total: u64,
    /// The chunks that are in use.
    pub chunks: u64,
    pub provenance: Provenance,
}

/// The offset of a place in its pack.
pub const fn offset_of(place: i64) -> u64 {
    (place % PLACES).unsigned_abs()
}

/// Takes a chunk of `size` bytes out of its pack's counts, if the value of `chunks.packed` was a place in a sealed pack.
pub fn leave_pack(db: &Connection, packed: Option<i64>, size: i64) -> rusqlite::Result<()> {
    let Some(place @ SEALED..) = packed else { return Ok(()) };
    let number = place / PLACES;
    let sql = "UPDATE sealed_packs SET chunks = chunks - 1, bytes = bytes - ?2 WHERE number = ?1";
    change_counts(db, number, sql, [number, size])
}

/// Runs a statement that changes a pack's counts. Those of its disk follow, and so does the time of its rewrite.
fn change_counts(db: &Connection, number: i64, sql: &str, params: impl Params) -> rusqlite::Result<()> {
    let counts = || -> rusqlite::Result<(u32, i64, i64)> {
        let sql = "SELECT disk, chunks, bytes FROM sealed_packs WHERE number = ?1";
        db.prepare_cached(sql)?.query_row([number], |row| row.try_into())
    };
    let Some((_, old_chunks, old_bytes)) = counts().optional()? else { return Ok(()) };
    db.prepare_cached(sql)?.execute(params)?;
    let (disk, chunks, bytes) = counts()?;
    count_on_disk(db, DiskId(disk), chunks - old_chunks, bytes - old_bytes)?;
    let schedule = "UPDATE sealed_packs SET due_at = CASE
             WHEN bytes * 2 <= total THEN 0
             WHEN bytes < total THEN coalesce(due_at, unixepoch() + 86400)
         END WHERE number = ?1";
    db.prepare_cached(schedule)?.execute([number]).map(drop)
}

impl SealedPack {
    /// The pack that has a place.
    pub fn at(db: &Connection, place: i64) -> Result<Option<Self>, DatabaseError> {
        Self::first(db, "number = ?1", [place / PLACES])
    }

    pub fn named(db: &Connection, disk: DiskId, name: ChunkId) -> Result<Option<Self>, DatabaseError> {
        Self::first(db, "name = ?1 AND disk = ?2", params![name.to_string(), disk.0])
    }

    /// The next pack after a number. Older packs have lower numbers.
    pub fn after(db: &Connection, number: i64) -> Result<Option<Self>, DatabaseError> {
        Self::first(db, "number > ?1 ORDER BY number", [number])
    }

    /// The same, of the packs on a disk that are in use.
    pub fn next_on(db: &Connection, disk: DiskId, number: i64) -> Result<Option<Self>, DatabaseError> {
        Self::first(db, "disk = ?1 AND number > ?2 AND chunks > 0 ORDER BY number", params![disk.0, number])
    }

    /// A pack whose deleted chunks are to be dropped now.
    pub fn due(db: &Connection) -> Result<Option<Self>, DatabaseError> {
        Self::first(db, "due_at <= unixepoch() ORDER BY due_at", [])
    }

    /// The pack with the most bytes of deleted chunks.
    pub fn most_wasteful(db: &Connection) -> Result<Option<Self>, DatabaseError> {
        Self::first(
            db,
            &format!("due_at >= 0 AND bytes < total AND {NOT_POSTPONED} ORDER BY bytes - total"),
            [],
        )
    }

    /// The next pack after a number that was found on a disk and has deleted chunks.
    pub fn next_found(db: &Connection, number: i64) -> Result<Option<Self>, DatabaseError> {
        let condition =
            format!("was_found = 1 AND due_at NOT NULL AND {NOT_POSTPONED} AND number > ?1 ORDER BY number");
        Self::first(db, &condition, [number])
    }

    /// Whether any disk has a pack of this name that was fully indexed.
    pub fn is_indexed(db: &Connection, name: ChunkId) -> Result<bool, DatabaseError> {
        Ok(Self::first(db, "name = ?1 AND is_damaged = 0", [name.to_string()])?.is_some())
    }

    /// Whether any disk has a pack of this name with members.
    pub fn is_in_use(db: &Connection, name: ChunkId) -> Result<bool, DatabaseError> {
        Ok(Self::first(db, "name = ?1 AND chunks > 0", [name.to_string()])?.is_some())
    }

    fn first(db: &Connection, condition: &str, params: impl Params) -> Result<Option<Self>, DatabaseError> {
        let columns = "number, disk, name, total, chunks, was_found, is_damaged";
        one(db, &format!("SELECT {columns} FROM sealed_packs WHERE {condition} LIMIT 1"), params, |row| {
            Ok(Self {
                number: row.get(0)?,
                disk: DiskId(row.get(1)?),
                name: chunk_at(row, 2)?,
                total: unsigned_at(row, 3)?,
                chunks: unsigned_at(row, 4)?,
                provenance: Provenance { was_found: row.get(5)?, is_damaged: row.get(6)? },
            })
        })
    }

    /// The row of a durable file. Call [`SealedPack::count`] once chunks have their places in it.
    pub fn insert(
        db: &Connection,
        disk: DiskId,
        file: &PackFile,
        provenance: Provenance,
    ) -> Result<Self, DatabaseError> {
        if let Some(known) = Self::named(db, disk, file.name)? {
            return Ok(known);
        }
        let total: u64 = file.slots.iter().map(|slot| slot.size).sum();
        let Provenance { was_found, is_damaged } = provenance;
        let sql = "INSERT INTO sealed_packs (number, disk, name, total, was_found, is_damaged)
             VALUES (coalesce((SELECT max(number) FROM sealed_packs) + 1, ?1), ?2, ?3, ?4, ?5, ?6)";
        let row =
            params![SEALED / PLACES, disk.0, file.name.to_string(), saturate(total), was_found, is_damaged];
        let number = db.prepare_cached(sql)?.insert(row)?;
        Ok(Self { number, disk, name: file.name, total, chunks: 0, provenance })
    }

    /// The value of `chunks.packed` for an offset.
    pub const fn place(&self, offset: u64) -> i64 {
        self.number * PLACES + offset as i64
    }

    /// The chunks that are in use, in the order of the file.
    pub fn members(&self, db: &Connection) -> Result<Vec<ChunkId>, DatabaseError> {
        let sql = format!("SELECT id {BETWEEN_PLACES} ORDER BY packed");
        all(db, &sql, [self.place(0), self.place(MAX_BYTES)], |row| chunk_at(row, 0))
    }

    /// Counts those chunks anew.
    pub fn count(&self, db: &Connection) -> rusqlite::Result<()> {
        let sql = format!(
            "UPDATE sealed_packs SET (chunks, bytes) = (SELECT count(*), coalesce(sum(size), 0) {BETWEEN_PLACES})
             WHERE number = ?3"
        );
        change_counts(db, self.number, &sql, [self.place(0), self.place(MAX_BYTES), self.number])
    }

    /// Makes it due, unless it was postponed. Returns whether that changed anything.
    pub fn make_due(&self, db: &Connection) -> rusqlite::Result<bool> {
        let sql = format!(
            "UPDATE sealed_packs SET due_at = 0 WHERE number = ?1 AND due_at IS NOT 0 AND {NOT_POSTPONED}"
        );
        Ok(db.execute(&sql, [self.number])? > 0)
    }

    /// Records that its file was written, which may have replaced a damaged one.
    pub fn mark_intact(&self, db: &Connection) -> rusqlite::Result<()> {
        db.execute("UPDATE sealed_packs SET is_damaged = 0 WHERE number = ?1", [self.number]).map(drop)
    }

    /// If it still needs a rewrite, makes that due in an hour.
    pub fn postpone(&self, db: &Connection) -> rusqlite::Result<()> {
        let sql = "UPDATE sealed_packs SET due_at = unixepoch() + 3600 WHERE number = ?1 AND due_at NOT NULL";
        db.execute(sql, [self.number]).map(drop)
    }

    /// Drops the row of a pack without members.
    pub fn delete(&self, db: &Connection) -> rusqlite::Result<()> {
        db.execute("DELETE FROM sealed_packs WHERE number = ?1", [self.number]).map(drop)
    }
}
