//! Stores and reads chunks: their rows in the table `chunks`, with their bytes in `blobs`.
//!
//! A small chunk's bytes are written in the transaction that inserts its row, so they cost part of a commit instead of a file
//! and two syncs. They are lost with the database, and then come back from peers or from the damaged file.
//!
//! A large chunk's row is written after its file is durable, under the chunk's lock. A row marked *gone* counts as absent
//! until the chunk is stored again.

pub(crate) mod blobs;
mod caching;
pub(crate) mod derived;
pub(crate) mod holdings;
mod incoming;
pub(crate) mod pieces;
pub(crate) mod queue;
pub(crate) mod references;
pub(crate) mod release;
pub(crate) mod repack;
mod repair;
pub(crate) mod restored;
pub(crate) mod scrub;
pub(crate) mod sums;
pub(crate) mod unclaimed;
mod write_check;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_base::clock::{wall_clock, wall_millis};
use kepler_base::entry::Entry;
use kepler_chunks::compression::{self, StoredSize};
use kepler_types::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_types::shard::{Scheme, Shard};
use kepler_types::sliced::SlicedChunk;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use rusqlite::{Connection, Row, params};
use tokio::sync::OwnedMutexGuard;
use tracing::warn;

use self::blobs::sealed::table::SEALED;
use self::blobs::{BlobLocation, Blobs, DurableFile, Sink, stored};
use self::caching::PageCachePolicy;
use self::derived::{forget_chunk, make_pending};
pub use self::incoming::IncomingChunk;
use self::pieces::Pieces;
use self::references::{ChunkReferences, Judge, References, insert_references};
pub use self::repair::AwaitsDisk;
use self::write_check::WriteCheck;
use crate::database::Database;
use crate::database::columns::{all, chunk_at, one, saturate, time_at, unsigned_at};
use crate::database::schema::in_snapshot;
use crate::disks::set::Claim;
use crate::disks::space::Space;
use crate::error::{DatabaseError, ReadError, WriteError};
use crate::threads::{blocking, joined};

/// For this long after it arrived or was hashed, a copy gets a new reference without being read. The scrub is far more frequent.
const TRUSTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// The `verified_at` of a piece whose last read failed. Storing or verifying the piece overwrites it.
pub(crate) const UNREADABLE: i64 = 0;

/// A chunk that is stored here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldChunk {
    /// Bytes.
    pub size: u64,
    /// The room that it takes, after compression.
    pub on_disk: u64,
    /// When it was last checked, on arrival or by hashing it since, by the wall clock.
    pub verified_at: Option<UnixMillis>,
    /// Whether its last read failed. Readers still try it, but repair does not count it.
    pub is_unreadable: bool,
    /// Whether it has a file of its own.
    pub in_file: bool,
    /// The row or place of its bytes, if it has no file.
    packed: Option<i64>,
    /// The disk of its file.
    pub(crate) disk: DiskId,
}

impl HeldChunk {
    pub(crate) const fn stored_size(&self) -> StoredSize {
        StoredSize { plain: self.size, on_disk: self.on_disk }
    }
}

fn held_at_0(row: &Row<'_>) -> Result<HeldChunk, DatabaseError> {
    let (packed, disk): (Option<i64>, _) = (row.get(2)?, DiskId(row.get(3)?));
    let is_unreadable = row.get::<_, Option<i64>>(1)? == Some(UNREADABLE);
    Ok(HeldChunk {
        size: unsigned_at(row, 0)?,
        on_disk: unsigned_at(row, 4)?,
        verified_at: time_at(row, 1)?.filter(|_| !is_unreadable),
        is_unreadable,
        in_file: packed.is_none(),
        packed,
        disk,
    })
}

/// A chunk that is stored here; `None` where it is not, or is being deleted.
pub(crate) fn find(db: &Connection, id: &ChunkId) -> Result<Option<HeldChunk>, DatabaseError> {
    let sql = "SELECT size, verified_at, packed, disk, size - saved FROM chunks WHERE id = ?1 AND gone = 0";
    one(db, sql, [id.to_string()], held_at_0)
}

/// Inserts the row of a stored chunk with its references, or makes one that was *gone* valid; says whether there was none.
/// `packed`: the row of its bytes or their place in the packs, where it has no file. `recovered`: it was found after the database was lost.
pub(crate) fn insert_row(
    db: &Connection,
    id: &ChunkId,
    size: u64,
    packed: Option<i64>,
    recovered: bool,
    dots: &[Dot],
) -> rusqlite::Result<bool> {
    let text = id.to_string();
    let now = wall_millis();
    let path = blobs::path_of(id, packed);
    let verified_at = (!recovered).then_some(now);
    let first = dots.first().map(Dot::to_string);
    let inserted = db
        .prepare_cached(
            "INSERT INTO chunks (id, size, path, created_at, verified_at, recovered, packed, file_id)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6 OR EXISTS (SELECT 1 FROM lost_references WHERE chunk_id = ?1), ?7, ?8)
             ON CONFLICT DO NOTHING",
        )?
        .execute(params![text, saturate(size), path, now, verified_at, recovered, packed, first])?;
    if inserted > 0 {
        derived::count(db, 1, saturate(size))?;
        make_pending(db, &text)?;
    } else if !recovered {
        db.prepare_cached("UPDATE chunks SET verified_at = ?2 WHERE id = ?1")?.execute(params![text, now])?;
        let revive = "UPDATE OR FAIL chunks SET gone = 0 WHERE id = ?1 AND gone <> 0";
        if db.prepare_cached(revive)?.execute([&text])? > 0 {
            make_pending(db, &text)?;
        }
        if let Some(packed) = packed {
            blobs::rows::set_place(db, &text, packed, &path)?;
        }
    }
    match dots {
        // The new row has it.
        [_] if inserted > 0 => forget_chunk(db, "unreferenced", id)?,
        dots => insert_references(db, id, dots)?,
    }
    Ok(inserted > 0)
}

/// Inserts the row of a file that was found on a disk, unless its chunk has one. Returns whether it did.
pub(crate) fn insert_found_file(
    db: &Connection,
    id: &ChunkId,
    disk: DiskId,
    size: StoredSize,
    recovered: bool,
) -> Result<bool, DatabaseError> {
    let is_new = insert_row(db, id, size.plain, None, recovered, &[])?;
    if is_new && !is_as_inserted(disk, size) {
        set_file(db, id, disk, size)?;
    }
    Ok(is_new)
}

/// Whether a new row already describes this file: a plain one in the data directory.
fn is_as_inserted(disk: DiskId, size: StoredSize) -> bool {
    disk == DiskId::DATA_DIR && size.saved() == 0
}

/// Like [`set_disk`], and records the size of that file.
pub(crate) fn set_file(
    db: &Connection,
    id: &ChunkId,
    disk: DiskId,
    size: StoredSize,
) -> Result<Option<DiskId>, DatabaseError> {
    blobs::rows::set_size(db, &id.to_string(), size)?;
    set_disk(db, id, disk)
}

/// Places a chunk's file on `disk`, where it is durable. Returns the disk whose file of this chunk is superfluous after the
/// commit: the previous one, or `disk` itself if the chunk is packed or has no row.
pub(crate) fn set_disk(db: &Connection, id: &ChunkId, disk: DiskId) -> Result<Option<DiskId>, DatabaseError> {
    let text = id.to_string();
    let sql = "SELECT disk, size - saved FROM chunks WHERE id = ?1 AND packed ISNULL";
    let found = one(db, sql, [&text], |row| Ok((DiskId(row.get(0)?), row.get::<_, i64>(1)?)))?;
    let Some((before, size)) = found else { return Ok(Some(disk)) };
    if before == disk {
        return Ok(None);
    }
    db.prepare_cached("UPDATE OR FAIL chunks SET disk = ?2 WHERE id = ?1")?.execute(params![text, disk.0])?;
    derived::count_on_disk(db, before, -1, -size)?;
    derived::count_on_disk(db, disk, 1, size)?;
    Ok(Some(before))
}

/// Records that the last read of a chunk failed.
pub(crate) fn mark_unreadable(db: &Connection, id: &ChunkId) -> rusqlite::Result<()> {
    let id = id.to_string();
    let sql = "UPDATE chunks SET verified_at = ?2 WHERE id = ?1 AND verified_at IS NOT ?2";
    if db.prepare_cached(sql)?.execute(params![id, UNREADABLE])? > 0 {
        make_pending(db, &id)?;
    }
    Ok(())
}

/// Drops the row of a chunk whose bytes are lost. Its references stay, and hold again once it is fetched anew.
pub(crate) fn forget_lost(db: &Connection, id: &ChunkId) -> rusqlite::Result<()> {
    // References that were lost with a database are still lost then.
    let lost = "INSERT INTO lost_references SELECT id FROM chunks WHERE id = ?1 AND recovered = 1
                ON CONFLICT DO NOTHING";
    db.prepare_cached(lost)?.execute([id.to_string()])?;
    delete_row(db, id)
}

/// Drops the row of a chunk, with the bytes unless they are in a file of its own.
pub(crate) fn delete_row(db: &Connection, id: &ChunkId) -> rusqlite::Result<()> {
    blobs::forget_bytes(db, id)?;
    forget_chunk(db, "blocks", id)?;
    blobs::rows::delete(db, &id.to_string())
}

/// What became of a chunk in the transaction for small ones.
enum PackOutcome {
    Done,
    /// It is large, already has a file that must be checked, or fits only on another disk.
    NeedsFile,
    /// It is in a sealed pack, which the writer's thread must not read.
    NeedsCheck,
    Refused(WriteError),
}

/// What is known of a chunk's copy in a sealed pack, if it has one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SealedCopy {
    Unread,
    Intact,
    Failed,
}

/// The chunks on this node; cheap to clone.
#[derive(Clone)]
pub struct StoredChunks {
    db: Database,
    blobs: Arc<Blobs>,
    space: Space,
    references: References,
    caching: Arc<PageCachePolicy>,
    write_check: WriteCheck,
}

impl StoredChunks {
    pub(crate) fn new(db: Database, blobs: Arc<Blobs>, space: Space, references: References) -> Self {
        let write_check = WriteCheck::new(blobs.clone());
        Self { db, blobs, space, references, caching: Arc::new(PageCachePolicy::new()), write_check }
    }

    /// Why chunks cannot be stored although there is room; `None` if they can.
    pub async fn write_failure(&self) -> Option<String> {
        self.write_check.failure(&self.space).await
    }

    #[cfg(test)]
    pub(crate) fn blobs(&self) -> &Blobs {
        &self.blobs
    }

    /// Stores a chunk and records its references; harmless to repeat. On success both are durable.
    ///
    /// # Errors
    /// See [`WriteError`]; the chunk then does not count as stored.
    pub async fn put(&self, chunk: Chunk, dots: &[Dot]) -> Result<(), WriteError> {
        let entry = Entry { chunk, dots: dots.to_vec(), recovered: false };
        self.put_all(vec![entry]).await.pop().expect("one answer for each")
    }

    /// Gives a chunk its compressed frames, if this node compresses and the chunk's sample shrinks.
    pub async fn compress(&self, chunk: &mut SlicedChunk) {
        if self.blobs.compresses() && chunk.frames().is_none() && compression::is_worthwhile(chunk.slices()) {
            let plain = chunk.clone();
            let frames = blocking(move || compression::compress(plain.slices()).collect()).await;
            chunk.set_frames(frames);
        }
    }

    /// Like [`StoredChunks::put`]. A large chunk is written from its slices.
    ///
    /// # Errors
    /// The same, and [`WriteError::Corrupt`] if a bit has flipped in memory since the chunk was hashed or coded.
    pub async fn put_sliced(&self, chunk: SlicedChunk, dots: &[Dot]) -> Result<(), WriteError> {
        if chunk.size() <= SMALL_BYTES {
            let checked = Chunk::receive(chunk.id(), chunk.to_bytes(), chunk.checksum())?;
            return self.put(checked, dots).await;
        }
        self.put_file(chunk, dots.to_vec(), false).await
    }

    /// Stores several chunks, the small ones in one transaction. Returns a result for each, in order.
    pub async fn put_all(&self, entries: Vec<Entry>) -> Vec<Result<(), WriteError>> {
        let packed = match self.pack_all(&entries).await {
            Ok(packed) => packed,
            Err(error) => return entries.iter().map(|_| Err(error.clone().into())).collect(),
        };
        let mut stored = Vec::with_capacity(entries.len());
        for (entry, packed) in entries.into_iter().zip(packed) {
            stored.push(match packed {
                PackOutcome::Done => Ok(()),
                PackOutcome::NeedsFile => {
                    self.put_file(entry.chunk.into(), entry.dots, entry.recovered).await
                }
                PackOutcome::Refused(error) => Err(error),
                PackOutcome::NeedsCheck => unreachable!("its sealed copy was checked"),
            });
        }
        stored
    }

    /// Stores small chunks in one transaction. Those that are in sealed packs take a second one, once they have been read.
    async fn pack_all(&self, entries: &[Entry]) -> Result<Vec<PackOutcome>, DatabaseError> {
        if entries.iter().all(|entry| entry.chunk.bytes().len() > SMALL_BYTES) {
            return Ok(entries.iter().map(|_| PackOutcome::NeedsFile).collect());
        }
        let unread = entries.iter().map(|entry| (entry.clone(), SealedCopy::Unread)).collect();
        let mut packed = self.pack_each(unread).await?;
        let sealed: Vec<usize> =
            (0..entries.len()).filter(|at| matches!(packed[*at], PackOutcome::NeedsCheck)).collect();
        if sealed.is_empty() {
            return Ok(packed);
        }
        let mut checked = Vec::with_capacity(sealed.len());
        for &at in &sealed {
            let is_intact = self.read(entries[at].chunk.id()).await.is_ok();
            checked
                .push((entries[at].clone(), if is_intact { SealedCopy::Intact } else { SealedCopy::Failed }));
        }
        for (at, outcome) in sealed.into_iter().zip(self.pack_each(checked).await?) {
            packed[at] = outcome;
        }
        Ok(packed)
    }

    async fn pack_each(&self, entries: Vec<(Entry, SealedCopy)>) -> Result<Vec<PackOutcome>, DatabaseError> {
        let store = self.clone();
        self.db
            .execute_without_savepoint(move |db| {
                entries.iter().map(|(entry, sealed)| store.pack(db, entry, *sealed)).collect()
            })
            .await
    }

    /// Stores a small chunk with its references.
    fn pack(&self, db: &Connection, entry: &Entry, sealed: SealedCopy) -> Result<PackOutcome, DatabaseError> {
        let id = entry.chunk.id();
        let bytes = entry.chunk.bytes().as_ref();
        if bytes.len() > SMALL_BYTES {
            return Ok(PackOutcome::NeedsFile);
        }
        let sql = "SELECT packed FROM chunks WHERE id = ?1";
        let before = match one(db, sql, [id.to_string()], |row| Ok(row.get::<_, Option<i64>>(0)?))? {
            Some(None) => return Ok(PackOutcome::NeedsFile),
            found => found.flatten(),
        };
        let number = match before {
            Some(SEALED..) if sealed == SealedCopy::Unread => return Ok(PackOutcome::NeedsCheck),
            Some(place @ SEALED..) if sealed == SealedCopy::Intact => place,
            Some(number) if number < SEALED && self.blobs.is_same_small(db, number, bytes)? => number,
            _ => {
                let size = bytes.len() as u64;
                // A chunk that is rewritten is already counted.
                let hold = || if before.is_none() { self.space.hold(size) } else { Ok(()) };
                let room = self.space.check_reserve_in(db, size, bytes.len() <= blobs::IN_DATABASE)?;
                let is_short = room.is_err() || size > 0 && self.space.is_nearly_full();
                if is_short && before.is_none() && self.space.has_room_elsewhere(size) {
                    return Ok(PackOutcome::NeedsFile);
                }
                if let Err(refused) = room.and_then(|()| hold()) {
                    return Ok(PackOutcome::Refused(refused));
                }
                let number = match self.blobs.write_small(db, bytes)? {
                    Ok(number) => number,
                    Err(error) => return Ok(PackOutcome::Refused(error.into())),
                };
                // If the old bytes were lost, the new ones may have got their number.
                if before.is_some_and(|before| before != number) {
                    blobs::forget_bytes(db, &id)?;
                }
                number
            }
        };
        insert_row(db, &id, bytes.len() as u64, Some(number), false, &entry.dots)?;
        if blobs::has_block_sums(bytes.len() as u64) {
            blobs::note_block_sums(db, &id, &blobs::block_sums(bytes))?;
        }
        if entry.recovered {
            self.references.doubt(db, &id)?;
        }
        Ok(PackOutcome::Done)
    }

    /// Stores a chunk as a file of its own.
    async fn put_file(&self, chunk: SlicedChunk, dots: Vec<Dot>, recovered: bool) -> Result<(), WriteError> {
        let id = chunk.id();
        let size = chunk.size() as u64;
        let is_cached = dots.first().is_none_or(|dot| self.caching.admit(*dot, size));
        let store = self.clone();
        let write = move || -> Result<DurableFile, WriteError> {
            // A file without a row may not be durable, so it is written again.
            if (store.blobs.disks().has_others() || store.blobs.file_state(&id, DiskId::DATA_DIR).is_some())
                && let Some(held) = store.db.read_now(|db| find(db, &id))?
                && let Some(size) = store.blobs.size_if_same(&chunk, held.disk)
            {
                return Ok(DurableFile::earlier(held.disk, size));
            }
            store.space.on_a_disk(&id, size, |claim| {
                let mut sink = store.sink_on(claim, id, size, true)?;
                if !is_cached {
                    sink.leave_uncached();
                }
                // A bit may have flipped in memory since the chunk was hashed or coded.
                sink.expect_checksum(chunk.checksum());
                match chunk.frames() {
                    Some(frames) => sink.write_frames(frames.iter().cloned())?,
                    None => sink.write(chunk.slices())?,
                }
                store.blobs.finish(sink)
            })
        };
        let (lock, written) = self.blobs.run_locked(&id, write).await;
        self.enter(lock, id, dots, recovered, written?).await
    }

    /// Starts to store a chunk whose bytes are still arriving.
    ///
    /// # Errors
    /// [`WriteError::Full`] (for up to 256 KiB only when it is finished), [`WriteError::Size`]
    /// if it is larger than any chunk, or the disk failed.
    pub async fn receive(&self, id: ChunkId, size: u64) -> Result<IncomingChunk, WriteError> {
        IncomingChunk::begin(self.clone(), id, size).await
    }

    /// Starts a chunk's file if there is room for it. Blocks.
    fn create_sink(&self, id: ChunkId, size: u64, verified: bool) -> Result<Sink, WriteError> {
        self.space.on_a_disk(&id, size, |claim| self.sink_on(claim, id, size, verified))
    }

    fn sink_on(&self, claim: Claim, id: ChunkId, size: u64, verified: bool) -> Result<Sink, WriteError> {
        self.blobs.create(claim, id, size, verified, self.space.reserve_file(size)?)
    }

    /// Writes the row and the references of a chunk whose file is durable, and removes its earlier file from another disk.
    async fn enter(
        &self,
        lock: OwnedMutexGuard<()>,
        id: ChunkId,
        dots: Vec<Dot>,
        recovered: bool,
        mut written: DurableFile,
    ) -> Result<(), WriteError> {
        let references = self.references.clone();
        let sums = std::mem::take(&mut written.sums);
        let disk = written.disk;
        let size = written.size;
        let insert = move |db: &Connection| -> Result<Option<DiskId>, DatabaseError> {
            let is_new = insert_row(db, &id, size.plain, None, false, &dots)?;
            let superfluous =
                if is_new && is_as_inserted(disk, size) { None } else { set_file(db, &id, disk, size)? };
            blobs::note_block_sums(db, &id, &sums)?;
            if recovered {
                references.doubt(db, &id)?;
            }
            Ok(superfluous.filter(|_| !is_new))
        };
        let db = self.db.clone();
        let blobs = self.blobs.clone();
        let entering = async move {
            let _held = (lock, written);
            if let Some(other) = db.execute_without_savepoint(insert).await? {
                let remover = blobs.clone();
                blobs.run(move || remover.remove_second_file(id, other)).await;
            }
            Ok::<_, WriteError>(())
        };
        // A caller that gives up must not leave a second file behind, nor unlock the chunk for a drain before the commit.
        if self.blobs.disks().has_others() { joined(tokio::spawn(entering)).await } else { entering.await }
    }

    /// Records references of a chunk that is here already, after hashing its file again. `false` if it
    /// is not here.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] if it is rotten: quarantine it.
    pub async fn adopt(&self, id: ChunkId, dots: &[Dot]) -> Result<bool, ReadError> {
        let Some(_lock) = self.hash(id).await? else { return Ok(false) };
        let dots = dots.to_vec();
        let adopted = self.db.execute_without_savepoint(move |db| {
            let sql = "UPDATE chunks SET verified_at = ?2 WHERE id = ?1 AND gone = 0";
            let is_here = db.prepare_cached(sql)?.execute(params![id.to_string(), wall_millis()])? > 0;
            if is_here {
                insert_references(db, &id, &dots)?;
            }
            Ok(is_here)
        });
        Ok(adopted.await?)
    }

    /// Adds a reference to each of these chunks that is here and was hashed within [`TRUSTED_FOR`], and says for each
    /// whether it did. Files are checked for their size only.
    ///
    /// # Errors
    /// The database failed; no reference is recorded.
    pub async fn refer_known(&self, ids: Vec<ChunkId>, dot: Dot) -> Result<Vec<bool>, DatabaseError> {
        self.refer_page(ids.into_iter().map(|id| (id, dot)).collect()).await
    }

    /// Like [`StoredChunks::refer_known`], for the references of several writes.
    ///
    /// # Errors
    /// The database failed; no reference is recorded.
    pub async fn refer_page(&self, page: Vec<(ChunkId, Dot)>) -> Result<Vec<bool>, DatabaseError> {
        let (ids, dots): (Vec<ChunkId>, Vec<Dot>) = page.into_iter().unzip();
        let since = UnixMillis(wall_clock().0.saturating_sub(TRUSTED_FOR.as_millis() as u64));
        let store = self.clone();
        let look = move || -> Result<_, DatabaseError> {
            let held: Vec<Option<HeldChunk>> =
                store.db.read_now(|db| in_snapshot(db, |db| ids.iter().map(|id| find(db, id)).collect()))?;
            let is_known = |(id, held): (&ChunkId, &Option<HeldChunk>)| {
                held.is_some_and(|held| {
                    held.verified_at.is_some_and(|at| at > since) && store.exists(id, &held)
                })
            };
            let known = ids.iter().zip(&held).map(is_known).collect::<Vec<bool>>();
            Ok((ids, known))
        };
        let (ids, mut known) = self.blobs.run(look).await?;
        self.db
            .execute_without_savepoint(move |db| {
                for ((id, dot), known) in ids.iter().zip(dots).zip(&mut known).filter(|(_, known)| **known) {
                    // It may have been deleted since.
                    *known = find(db, id)?.is_some();
                    if *known {
                        insert_references(db, id, &[dot])?;
                    }
                }
                Ok(known)
            })
            .await
    }

    /// Whether a chunk's file or pack is known to exist and to be long enough. Blocks.
    fn exists(&self, id: &ChunkId, held: &HeldChunk) -> bool {
        if held.packed < Some(SEALED) {
            return self.blobs.exists(id, held.packed, held.disk, held.stored_size());
        }
        let Ok(Some(BlobLocation::Sealed(place))) = self.db.read_now(|db| stored(db, id)) else {
            return false;
        };
        self.blobs.pack_metadata(&place).is_some_and(|file| file.len() >= place.offset + place.size)
    }

    /// Like [`StoredChunks::refer_known`] for every shard of these chunks that is here under `scheme`. Returns for each chunk
    /// the shards that got the reference. Nothing is written if there is no such shard.
    ///
    /// # Errors
    /// The database failed; no reference is recorded.
    pub async fn refer_shards(
        &self,
        ids: Vec<ChunkId>,
        scheme: Scheme,
        dot: Dot,
    ) -> Result<Vec<Vec<Shard>>, DatabaseError> {
        let list = move |db: &Connection| ids.iter().map(|id| Pieces::Stored.of(db, id)).collect();
        let mut stored: Vec<Vec<ChunkId>> = self.db.query(move |db| in_snapshot(db, list)).await?;
        for pieces in &mut stored {
            pieces.retain(|piece| piece.shard().is_some_and(|shard| shard.scheme() == scheme));
        }
        let shards = stored.concat();
        let known = if shards.is_empty() { Vec::new() } else { self.refer_known(shards, dot).await? };
        let mut known = known.into_iter();
        let referred = stored.iter().map(|pieces| {
            pieces.iter().filter(|_| known.next() == Some(true)).filter_map(ChunkId::shard).collect()
        });
        Ok(referred.collect())
    }

    /// Verifies a chunk, and returns its lock. `None` if it is not here.
    async fn hash(&self, id: ChunkId) -> Result<Option<OwnedMutexGuard<()>>, ReadError> {
        let store = self.clone();
        match self.blobs.run_locked(&id, move || store.read_verified(id)).await {
            (lock, Ok(_)) => Ok(Some(lock)),
            (_, Err(ReadError::Missing(_))) => Ok(None),
            (_, Err(error)) => Err(error),
        }
    }

    /// Which of these chunks are stored here, in the order asked.
    pub async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<Option<HeldChunk>>, DatabaseError> {
        self.db.query(move |db| in_snapshot(db, |db| ids.iter().map(|id| find(db, id)).collect())).await
    }

    /// Chunks that are stored here, in the order of their CIDs, after `after`, at most `limit`.
    pub async fn after(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, HeldChunk)>, DatabaseError> {
        self.db
            .query(move |db| {
                let sql = "SELECT size, verified_at, packed, disk, size - saved, id FROM chunks WHERE id > ?1 AND gone = 0
                 ORDER BY id LIMIT ?2";
                let after = after.map_or_else(String::new, |id| id.to_string());
                all(db, sql, params![after, saturate(limit)], |row| Ok((chunk_at(row, 5)?, held_at_0(row)?)))
            })
            .await
    }

    /// Reads a chunk and verifies it.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] if it is rotten: quarantine it.
    pub async fn read(&self, id: ChunkId) -> Result<Chunk, ReadError> {
        let store = self.clone();
        self.blobs.run(move || store.read_verified(id)).await
    }

    /// Reads `part` of a chunk of `size` bytes, in verified pieces of at most 256 KiB. `None` means that the whole chunk has
    /// to be read: it is not here, has no block checksums, or fails them.
    pub async fn read_part(&self, id: ChunkId, size: u64, part: Range<u64>) -> Option<Vec<Vec<u8>>> {
        self.blobs.read_part(&self.db, id, size, part).await
    }

    /// Like [`StoredChunks::read`], on the calling thread.
    pub(crate) fn read_verified(&self, id: ChunkId) -> Result<Chunk, ReadError> {
        self.verify(id, self.db.read_now(|db| stored(db, &id))?)
    }

    fn verify(&self, id: ChunkId, found: Option<BlobLocation>) -> Result<Chunk, ReadError> {
        let mut found = found.ok_or(ReadError::Missing(id))?;
        loop {
            let read = self.blobs.read(id, &found);
            let may_have_moved = match found {
                BlobLocation::Pack(..) | BlobLocation::Sealed(_) => read.is_err(),
                BlobLocation::File(..) => {
                    matches!(read, Err(ReadError::Missing(_))) && self.blobs.disks().has_others()
                }
                BlobLocation::Row(_) => false,
            };
            if !may_have_moved {
                return read;
            }
            match self.db.read_now(|db| stored(db, &id))? {
                None => return Err(ReadError::Missing(id)),
                Some(now) if now == found => return read,
                Some(now) => found = now,
            }
        }
    }

    /// Reads as many of these chunks as fit into `room` bytes, but at least one, with their references. An entry is `None` if
    /// the chunk is not here, not small or not intact.
    pub async fn read_small(&self, ids: Vec<ChunkId>, room: u64) -> Vec<Option<Entry>> {
        let store = self.clone();
        self.blobs
            .run(move || {
                let read = |db: &Connection| {
                    let mut judge = Judge::new(db);
                    let mut read = Vec::new();
                    let mut bytes = 0;
                    for id in &ids {
                        let kept = judge.kept(id)?.filter(|kept| kept.size <= SMALL_BYTES as u64);
                        bytes += kept.as_ref().map_or(0, |kept| kept.size);
                        if bytes > room && !read.is_empty() {
                            break;
                        }
                        read.push(match kept {
                            Some(kept) => Some((stored(db, id)?, kept)),
                            None => None,
                        });
                    }
                    Ok(read)
                };
                let read = store.db.read_now(|db| in_snapshot(db, read)).unwrap_or_else(|error| {
                    warn!(%error, "could not read small chunks");
                    ids.iter().map(|_| None).collect()
                });
                // Those in files are read after the snapshot: a slow disk must not hold it.
                let verified = ids.iter().zip(read).map(|(id, read)| {
                    let (stored, ChunkReferences { dots, recovered, .. }) = read?;
                    Some(Entry { chunk: store.verify(*id, stored).ok()?, dots, recovered })
                });
                verified.collect()
            })
            .await
    }
}
