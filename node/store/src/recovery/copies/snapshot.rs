//! Writes one consistent copy of the running database.
//!
//! The copy is a `kepler.db` that needs only the mirrors of its sealed packs: all other small chunks become rows in it. Each
//! of those was verified, or is marked as unreadable.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use kepler_staged::StagedFile;
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use rusqlite::{Connection, params};

use super::Step;
use super::mirrors::Mirrors;
use crate::catalog;
use crate::chunks::blobs::sealed::table::{SEALED, SealedPack};
use crate::chunks::blobs::{BlobLocation, Blobs, FIRST, read_packed, rows, stored};
use crate::chunks::{StoredChunks, UNREADABLE, insert_row, mark_unreadable};
use crate::database::columns::{all, chunk_at, one, parse, unsigned_at};
use crate::database::page_copy;
use crate::error::{DatabaseError, ReadError};
use crate::layout::{Layout, sync_folder};
use crate::recovery::offline::OfflineDatabase;

/// The chunks that one step looks at.
const CHUNKS_AT_ONCE: i64 = 64;

/// The bytes that a copy takes without its mirrors, with a tenth more for the rows of packed chunks.
pub(super) fn size(db: &Connection) -> Result<u64, DatabaseError> {
    let sql = "SELECT (SELECT page_count * page_size FROM pragma_page_count, pragma_page_size)
         + (SELECT coalesce(sum(size), 0) * 11 / 10 FROM chunks WHERE packed >= 1099511627776 AND packed < 1 << 62)";
    Ok(db.query_row(sql, [], |row| unsigned_at(row, 0))?)
}

/// A copy that has no name yet. Dropped, it leaves nothing.
pub(super) struct Snapshot<'a> {
    db: Connection,
    file: StagedFile,
    step: Step<'a>,
}

/// What a copy lacks of a small chunk.
enum Gap {
    /// The bytes in this row are wrong.
    Damaged { packed: i64 },
    /// It has no row, and these versions need it, or its references are in doubt.
    Missing { dots: Vec<Dot>, in_doubt: bool },
}

impl<'a> Snapshot<'a> {
    /// Copies the running database, whose chunks are `live`, to a temporary file on `disk`.
    pub fn take(
        blobs: &Blobs,
        live: &StoredChunks,
        disk: &Layout,
        mirrors: &Mirrors<'_>,
        step: Step<'a>,
    ) -> Result<Self> {
        drop(step()?);
        // After a crash it is swept with the other temporary files.
        let temporary = disk.chunks().join("database.tmp");
        let file = StagedFile::create(&temporary, 0o600)
            .with_context(|| format!("create {}", temporary.display()))?;
        page_copy::copy(&blobs.layout().database(), file.file(), step)?;
        let snapshot = Self { db: open(file.path())?, file, step };
        let verdict: String = snapshot.db.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
        ensure!(verdict == "ok", "the copy is damaged: {verdict}");
        for table in &catalog::VERSION_TABLES {
            table.check(&snapshot.db)?;
        }
        snapshot.db.execute_batch("BEGIN; DELETE FROM holes")?;
        snapshot.inline_loose_chunks(blobs.layout(), live)?;
        snapshot.mirror_packs(blobs, live, mirrors)?;
        Ok(snapshot)
    }

    pub const fn connection(&self) -> &Connection {
        &self.db
    }

    /// Mirrors the sealed packs. The chunks of one that cannot be mirrored become rows.
    fn mirror_packs(&self, blobs: &Blobs, live: &StoredChunks, mirrors: &Mirrors<'_>) -> Result<()> {
        let mut after = 0;
        while let Some(pack) = SealedPack::after(&self.db, after)? {
            after = pack.number;
            if pack.chunks > 0 && mirrors.provide(&pack, blobs)? {
                continue;
            }
            for id in pack.members(&self.db)? {
                drop((self.step)()?);
                let Some(BlobLocation::Sealed(place)) = stored(&self.db, &id)? else { continue };
                // If this read fails, so does the second one, unless the chunk has moved.
                let bytes = blobs.read_sealed(&id, &place).unwrap_or_default();
                self.inline(id, pack.place(place.offset), &bytes, live)?;
            }
            pack.delete(&self.db)?;
        }
        Ok(())
    }

    /// Verifies the chunks in rows, and turns those of the open packs into rows.
    fn inline_loose_chunks(&self, data_dir: &Layout, live: &StoredChunks) -> Result<()> {
        each_small_chunk(&self.db, self.step, |id, packed, size| match packed {
            SEALED.. => Ok(()),
            FIRST..SEALED => self.inline(id, packed, &read_packed(data_dir, packed, size)?, live),
            _ => self.inline(id, packed, &row(&self.db, packed)?, live),
        })
    }

    /// Gives a chunk a row. If `bytes` fail their checksum, it is read again from the running store, where it may have moved
    /// or been deleted. If it is damaged there too, the bytes stay, marked as unreadable.
    fn inline(&self, id: ChunkId, packed: i64, bytes: &[u8], live: &StoredChunks) -> Result<()> {
        if id.matches(bytes) {
            return if packed >= FIRST { self.replace_bytes(id, packed, bytes) } else { Ok(()) };
        }
        match live.read_verified(id) {
            Ok(chunk) => self.replace_bytes(id, packed, chunk.bytes())?,
            Err(ReadError::Missing(_)) => {
                self.db.execute("DELETE FROM packed_chunks WHERE number = ?1", [packed])?;
                rows::delete(&self.db, &id.to_string())?;
            }
            Err(ReadError::Corrupt(_)) => {
                self.replace_bytes(id, packed, bytes)?;
                mark_unreadable(&self.db, &id)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Adds the small chunks of an earlier copy that are damaged in this one, or that it lacks and may need.
    ///
    /// # Errors
    /// One of them has changed since that copy verified it. It may be read correctly next time, so keep that copy.
    pub fn add_small_chunks_of(&self, copy: &OfflineDatabase) -> Result<()> {
        let earlier = copy.connection();
        let mut changed = 0;
        each_small_chunk(earlier, self.step, |id, packed, size| {
            let Some(gap) = self.gap(id, earlier)? else { return Ok(()) };
            let bytes =
                if packed >= SEALED { copy.read_sealed(packed, size)? } else { row(earlier, packed)? };
            match gap {
                _ if !id.matches(&bytes) => {
                    let sql = "SELECT 1 FROM chunks WHERE id = ?1 AND verified_at IS NOT ?2";
                    changed +=
                        u64::from(earlier.prepare_cached(sql)?.exists(params![id.to_string(), UNREADABLE])?);
                }
                Gap::Damaged { packed } => {
                    self.replace_bytes(id, packed, &bytes)?;
                    self.db
                        .execute("UPDATE chunks SET verified_at = NULL WHERE id = ?1", [id.to_string()])?;
                }
                Gap::Missing { dots, in_doubt } => {
                    insert_row(&self.db, &id, size, Some(self.add_row(&bytes)?), in_doubt, &dots)?;
                }
            }
            Ok(())
        })?;
        ensure!(
            changed == 0,
            "{changed} of its small chunks fail their checksum, and the database lacks them"
        );
        Ok(())
    }

    /// Why this copy needs a small chunk of an earlier one, if it does.
    fn gap(&self, id: ChunkId, earlier: &Connection) -> Result<Option<Gap>> {
        let text = id.to_string();
        let sql = "SELECT CASE WHEN verified_at = ?2 THEN packed END FROM chunks WHERE id = ?1";
        if let Some(marked) =
            one(&self.db, sql, params![text, UNREADABLE], |row| Ok(row.get::<_, Option<i64>>(0)?))?
        {
            return Ok(match marked {
                Some(packed) if !id.matches(&row(&self.db, packed)?) => Some(Gap::Damaged { packed }),
                _ => None,
            });
        }
        let sql = "SELECT file_id FROM chunks WHERE id = ?1 AND file_id NOT NULL
             UNION SELECT dot FROM chunk_references WHERE chunk_id = ?1";
        let mut dots: Vec<Dot> = Vec::new();
        for db in [earlier, &self.db] {
            for dot in all(db, sql, [&text], |row| parse(row, 0, "a dot"))? {
                if catalog::holds(&self.db, &dot)? && !dots.contains(&dot) {
                    dots.push(dot);
                }
            }
        }
        let in_doubt =
            earlier.prepare_cached("SELECT 1 FROM chunks WHERE id = ?1 AND recovered")?.exists([&text])?;
        Ok((in_doubt || !dots.is_empty()).then_some(Gap::Missing { dots, in_doubt }))
    }

    /// Gives a chunk a new row of bytes instead of the row or place `packed`.
    fn replace_bytes(&self, id: ChunkId, packed: i64, bytes: &[u8]) -> Result<()> {
        self.db.prepare_cached("DELETE FROM packed_chunks WHERE number = ?1")?.execute([packed])?;
        Ok(rows::set_place(&self.db, &id.to_string(), self.add_row(bytes)?, "kepler.db")?)
    }

    fn add_row(&self, bytes: &[u8]) -> rusqlite::Result<i64> {
        self.db.prepare_cached("INSERT INTO packed_chunks (bytes) VALUES (?1)")?.insert([bytes])
    }

    /// Makes the copy durable under its name.
    pub fn finish(self, path: &Path) -> Result<()> {
        self.db.execute_batch("COMMIT")?;
        self.db.close().map_err(|(_, error)| error)?;
        let kept = self.file.persist(path).and_then(|()| sync_folder(path.parent().unwrap_or(path)));
        kept.with_context(|| format!("write {}", path.display()))
    }
}

/// The file is worthless until it is complete, so it needs no journal and only one sync.
fn open(path: &Path) -> rusqlite::Result<Connection> {
    let db = Connection::open(path)?;
    db.execute_batch(
        "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF; PRAGMA journal_mode = OFF; PRAGMA temp_store = MEMORY;",
    )?;
    Ok(db)
}

/// Visits the id, the column `packed` and the size of each small chunk. `visit` may change that chunk's row.
fn each_small_chunk(
    db: &Connection,
    step: Step<'_>,
    mut visit: impl FnMut(ChunkId, i64, u64) -> Result<()>,
) -> Result<()> {
    let sql = "SELECT id, packed, size FROM chunks WHERE id > ?1 AND +packed NOT NULL ORDER BY id LIMIT ?2";
    let mut after = String::new();
    loop {
        let _turn = step()?;
        let rows = all(db, sql, params![after, CHUNKS_AT_ONCE], |row| {
            Ok((chunk_at(row, 0)?, row.get(1)?, unsigned_at(row, 2)?))
        })?;
        let Some((last, ..)) = rows.last() else { return Ok(()) };
        after = last.to_string();
        rows.into_iter().try_for_each(|(id, packed, size)| visit(id, packed, size))?;
    }
}

/// The bytes in a row of `packed_chunks`; none if the row is lost.
fn row(db: &Connection, number: i64) -> Result<Vec<u8>, DatabaseError> {
    let sql = "SELECT bytes FROM packed_chunks WHERE number = ?1";
    Ok(one(db, sql, [number], |row| Ok(row.get(0)?))?.unwrap_or_default())
}
