//! Chunks: storing and reading them.
//!
//! The bytes of a chunk are in a file of its own or, where it is small, in a row of the database or a part of a pack, written in
//! the transaction that enters it. A small chunk costs a part of a commit that is due anyway, instead of a file and two or
//! more syncs. Its bytes are as durable as its row, come and go with it, and are verified on the way out like any others.
//! A database that is lost takes them along: they come back from the peers, or from what was set aside.
//!
//! A chunk is stored when its row is committed, and the row is written after file and folder are durable. Operations on
//! the file of one chunk exclude each other. A row marked *gone* is not there for anybody, until the chunk is stored anew.

use std::time::Duration;

use kepler_protocol::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::Dot;
use rusqlite::{Connection, Row, params};
use tokio::sync::OwnedMutexGuard;
use tracing::warn;

use super::Store;
use super::blocks;
use super::columns::{all, forget_chunk, one, parse, saturate, time_at, unsigned_at};
use super::error::{DatabaseError, DiskError, ReadError, WriteError};
use super::files::{self, Layout, Sink, Written};
use super::packs;
use super::references::{Judge, Kept, insert_references};
use super::schema::in_snapshot;
use crate::clock::{wall_clock, wall_millis};

/// For so long a hashed copy is taken to be intact where only a reference is added. The scrub looks at each far more often.
const TRUSTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// A chunk that is stored here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// Bytes.
    pub size: u64,
    /// When its file was last hashed, by the wall clock.
    pub verified_at: Option<UnixMillis>,
    /// Whether it has a file of its own.
    pub in_file: bool,
    /// Where it is in the packs.
    place: Option<i64>,
}

fn held_at_0(row: &Row<'_>) -> Result<Held, DatabaseError> {
    let packed: Option<i64> = row.get(2)?;
    Ok(Held {
        size: unsigned_at(row, 0)?,
        verified_at: time_at(row, 1)?,
        in_file: packed.is_none(),
        place: packed.filter(|number| *number >= packs::FIRST),
    })
}

/// A chunk that is stored here; `None` where it is not, or is being deleted.
pub(super) fn find(db: &Connection, id: &ChunkId) -> Result<Option<Held>, DatabaseError> {
    let sql = "SELECT size, verified_at, packed FROM chunks WHERE id = ?1 AND gone = 0";
    one(db, sql, [id.to_string()], held_at_0)
}

/// A chunk with what keeps it, to be stored here or by a peer.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its bytes.
    pub chunk: Chunk,
    /// Its references.
    pub dots: Vec<Dot>,
    /// Whether others may have been lost with a database.
    pub recovered: bool,
}

/// What is stored here of a chunk's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// So many of them, in a file.
    File(u64),
    /// So many of them, from this place in the packs on.
    Pack(i64, u64),
    /// They are in a row of the database; `None` if they were lost there.
    Row(Option<Vec<u8>>),
}

pub(super) fn stored(db: &Connection, id: &ChunkId) -> Result<Option<Stored>, DatabaseError> {
    let sql = "SELECT size, packed, bytes FROM chunks LEFT JOIN packed_chunks ON number = packed
         WHERE id = ?1 AND gone = 0";
    one(db, sql, [id.to_string()], |row| {
        let size = unsigned_at(row, 0)?;
        Ok(match row.get::<_, Option<i64>>(1)? {
            None => Stored::File(size),
            Some(place) if place >= packs::FIRST => Stored::Pack(place, size),
            Some(_) => Stored::Row(row.get(2)?),
        })
    })
}

/// Inserts the row of a stored chunk with its references, or makes one that was *gone* valid; says whether there was none.
/// `packed`: the row of its bytes or their place in the packs, where it has no file. `recovered`: it was found after the database was lost.
pub(super) fn insert_row(
    db: &Connection,
    id: &ChunkId,
    size: u64,
    packed: Option<i64>,
    recovered: bool,
    dots: &[Dot],
) -> rusqlite::Result<bool> {
    let (text, now) = (id.to_string(), wall_millis());
    // Where a person would look.
    let path = match packed {
        None => Layout::relative(id),
        Some(place) if place >= packs::FIRST => packs::relative(place),
        Some(_) => "kepler.db".to_owned(),
    };
    let (verified_at, first) = ((!recovered).then_some(now), dots.first().map(Dot::to_string));
    let inserted = db
        .prepare_cached(
            "INSERT INTO chunks (id, size, path, created_at, verified_at, recovered, packed, file_id)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6 OR EXISTS (SELECT 1 FROM lost_references WHERE chunk_id = ?1), ?7, ?8)
             ON CONFLICT DO NOTHING",
        )?
        .execute(params![text, saturate(size), path, now, verified_at, recovered, packed, first])?;
    if inserted == 0 && !recovered {
        db.prepare_cached(
            "UPDATE chunks SET verified_at = ?2, gone = 0, path = CASE WHEN ?4 ISNULL THEN path ELSE ?3 END,
                 packed = coalesce(?4, packed) WHERE id = ?1",
        )?
        .execute(params![text, now, path, packed])?;
    }
    match dots {
        // The new row has it.
        [_] if inserted > 0 => forget_chunk(db, "unreferenced", id)?,
        dots => insert_references(db, id, dots)?,
    }
    Ok(inserted > 0)
}

/// Drops the row of a chunk, with the bytes unless they are in a file of its own.
pub(super) fn delete_row(db: &Connection, id: &ChunkId) -> rusqlite::Result<()> {
    packs::forget_bytes(db, id)?;
    forget_chunk(db, "blocks", id)?;
    db.prepare_cached("DELETE FROM chunks WHERE id = ?1")?.execute([id.to_string()]).map(drop)
}

impl Store {
    /// Stores a chunk and records its references; harmless to repeat. On success both are durable.
    ///
    /// # Errors
    /// See [`WriteError`]; the chunk is then not vouched for.
    pub async fn put(&self, chunk: Chunk, dots: &[Dot]) -> Result<(), WriteError> {
        let entry = Entry { chunk, dots: dots.to_vec(), recovered: false };
        self.put_all(vec![entry]).await.pop().expect("one answer for each")
    }

    /// Stores chunks that came together, small ones in one go; which of them, in their order, are durable now with their
    /// references.
    pub async fn put_all(&self, entries: Vec<Entry>) -> Vec<Result<(), WriteError>> {
        let packed = match self.pack_all(entries.clone()).await {
            Ok(packed) => packed,
            Err(error) => return entries.iter().map(|_| Err(error.clone().into())).collect(),
        };
        let mut stored = Vec::with_capacity(entries.len());
        for (entry, packed) in entries.into_iter().zip(packed) {
            stored.push(match packed {
                Ok(true) => Ok(()),
                Ok(false) => self.put_file(entry).await,
                Err(error) => Err(error),
            });
        }
        stored
    }

    /// Stores a chunk as a file of its own. Keeps off whoever else works on it.
    async fn put_file(&self, Entry { chunk, dots, recovered }: Entry) -> Result<(), WriteError> {
        let (id, size) = (chunk.id(), chunk.bytes().len() as u64);
        let (_alone, written) = self
            .alone_on_disk(&id, move |store| -> Result<Written, WriteError> {
                if store.has_intact_file(&chunk)? {
                    return Ok(Written::default());
                }
                let mut sink = store.create_sink(id, size, true)?;
                sink.write(&[chunk.bytes()])?;
                store.keep(sink)
            })
            .await;
        self.enter(id, size, dots, recovered, written?).await
    }

    /// Whether the chunk is entered and its file has these very bytes. A file without a row may not be
    /// durable, so it is written again.
    fn has_intact_file(&self, chunk: &Chunk) -> Result<bool, WriteError> {
        let layout = &self.inner.layout;
        let path = layout.chunk(&chunk.id());
        Ok(path.try_exists().map_err(DiskError::when("look for", &path))?
            && self.read_now(|db| find(db, &chunk.id()))?.is_some()
            // A file that cannot be read is replaced like one that is rotten.
            && files::is_same(layout, chunk).unwrap_or(false))
    }

    /// Begins a chunk's file where there is room for it.
    pub(super) fn create_sink(&self, id: ChunkId, size: u64, verified: bool) -> Result<Sink, WriteError> {
        self.check_reserve(size)?;
        Sink::create(&self.inner.layout, id, size, verified, self.inner.capacity.reserve(size)?)
    }

    /// Makes a chunk's file durable, and counts the time. What comes back is to be held until [`Store::enter`] is done.
    pub(super) fn keep(&self, sink: Sink) -> Result<Written, WriteError> {
        let (begun, id) = (self.now(), sink.id());
        let written = sink.keep(&self.inner.layout)?;
        // It may have replaced a file.
        self.inner.opened.forget(&id);
        self.inner.meters.sync_seconds.observe((self.now() - begun).as_secs_f64());
        Ok(written)
    }

    /// Writes the row and the references of a chunk whose file is durable.
    pub(super) async fn enter(
        &self,
        id: ChunkId,
        size: u64,
        dots: Vec<Dot>,
        recovered: bool,
        mut written: Written,
    ) -> Result<(), WriteError> {
        let (store, sums) = (self.clone(), std::mem::take(&mut written.sums));
        let entered = self.execute(move |db| {
            insert_row(db, &id, size, None, false, &dots)?;
            blocks::note(db, &id, &sums)?;
            if recovered { store.doubt(db, &id) } else { Ok(()) }
        });
        Ok(entered.await?)
    }

    /// Records references of a chunk that is here already, after hashing its file again. `false` if it
    /// is not here.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] if it is rotten: quarantine it.
    pub async fn adopt(&self, id: ChunkId, dots: &[Dot]) -> Result<bool, ReadError> {
        let Some(_alone) = self.hash(id).await? else { return Ok(false) };
        let dots = dots.to_vec();
        let adopted = self.execute(move |db| {
            let sql = "UPDATE chunks SET verified_at = ?2 WHERE id = ?1 AND gone = 0";
            let is_here = db.prepare_cached(sql)?.execute(params![id.to_string(), wall_millis()])? > 0;
            if is_here {
                insert_references(db, &id, &dots)?;
            }
            Ok(is_here)
        });
        Ok(adopted.await?)
    }

    /// Adds a reference to each of these chunks that is here and was hashed within [`TRUSTED_FOR`]; which those are, in the
    /// order asked. Of a file it is looked only whether it is there and has its size.
    ///
    /// # Errors
    /// The database failed; no reference is recorded.
    pub async fn refer_known(&self, ids: Vec<ChunkId>, dot: Dot) -> Result<Vec<bool>, DatabaseError> {
        let held = self.held(ids.clone()).await?;
        let since = UnixMillis(wall_clock().0.saturating_sub(TRUSTED_FOR.as_millis() as u64));
        let look = move |store: &Self| {
            let is_known = |(id, held): (&ChunkId, &Option<Held>)| {
                let Some(held) = held.filter(|held| held.verified_at.is_some_and(|at| at > since)) else {
                    return false;
                };
                let layout = &store.inner.layout;
                match held.place {
                    Some(place) => packs::has(layout, place, held.size),
                    None if held.in_file => {
                        std::fs::metadata(layout.chunk(id)).is_ok_and(|file| file.len() == held.size)
                    }
                    None => true,
                }
            };
            let known = ids.iter().zip(&held).map(is_known).collect::<Vec<bool>>();
            (ids, known)
        };
        let (ids, mut known) = self.on_disk(look).await;
        self.execute(move |db| {
            for (id, known) in ids.iter().zip(&mut known).filter(|(_, known)| **known) {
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

    /// Hashes a chunk that is to be vouched for; what comes back keeps others off its file. `None` if it is not here.
    pub(super) async fn hash(&self, id: ChunkId) -> Result<Option<OwnedMutexGuard<()>>, ReadError> {
        match self.alone_on_disk(&id, move |store| store.read_verified(id)).await {
            (alone, Ok(_)) => Ok(Some(alone)),
            (_, Err(ReadError::Missing(_))) => Ok(None),
            (_, Err(error)) => Err(error),
        }
    }

    /// Which of these chunks are stored here, in the order asked.
    ///
    /// # Errors
    /// The database failed.
    pub async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<Option<Held>>, DatabaseError> {
        self.query(move |db| in_snapshot(db, |db| ids.iter().map(|id| find(db, id)).collect())).await
    }

    /// Chunks that are stored here, in the order of their CIDs, after `after`, at most `limit`.
    ///
    /// # Errors
    /// The database failed.
    pub async fn chunks_after(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, Held)>, DatabaseError> {
        self.query(move |db| {
            let sql = "SELECT size, verified_at, packed, id FROM chunks WHERE id > ?1 AND gone = 0
                 ORDER BY id LIMIT ?2";
            let after = after.map_or_else(String::new, |id| id.to_string());
            all(db, sql, params![after, saturate(limit)], |row| {
                Ok((parse(row, 3, "a chunk id")?, held_at_0(row)?))
            })
        })
        .await
    }

    /// Reads a chunk and verifies it.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] if it is rotten: [`Store::quarantine`] it.
    pub async fn read(&self, id: ChunkId) -> Result<Chunk, ReadError> {
        self.on_disk(move |store| store.read_verified(id)).await
    }

    /// The same on a thread that may block.
    pub(super) fn read_verified(&self, id: ChunkId) -> Result<Chunk, ReadError> {
        self.verify(id, self.read_now(|db| stored(db, &id))?)
    }

    fn verify(&self, id: ChunkId, found: Option<Stored>) -> Result<Chunk, ReadError> {
        match found {
            Some(Stored::File(size)) => files::read(&self.inner.layout, id, size),
            Some(Stored::Row(Some(bytes))) => Ok(Chunk::verify(id, bytes.into())?),
            Some(Stored::Pack(place, size)) => {
                let chunk = Chunk::verify(id, packs::read(&self.inner.layout, place, size)?.into());
                // It may have been deleted since it was looked up, and its place emptied.
                if chunk.is_err() && self.read_now(|db| stored(db, &id))? != Some(Stored::Pack(place, size)) {
                    return Err(ReadError::Missing(id));
                }
                Ok(chunk?)
            }
            Some(Stored::Row(None)) | None => Err(ReadError::Missing(id)),
        }
    }

    /// The first of these chunks with what keeps them, as many as have `room` bytes together and one at least; `None` where
    /// one is not here, not small or not intact.
    pub async fn read_small(&self, ids: Vec<ChunkId>, room: u64) -> Vec<Option<Entry>> {
        self.on_disk(move |store| {
            let read = |db: &Connection| {
                let (mut judge, mut read, mut bytes) = (Judge::new(db), Vec::new(), 0);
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
            let read = store.read_now(|db| in_snapshot(db, read)).unwrap_or_else(|error| {
                warn!(%error, "could not read small chunks");
                ids.iter().map(|_| None).collect()
            });
            // Those in files are read after the snapshot: a slow disk must not hold it.
            let verified = ids.iter().zip(read).map(|(id, read)| {
                let (stored, Kept { dots, recovered, .. }) = read?;
                Some(Entry { chunk: store.verify(*id, stored).ok()?, dots, recovered })
            });
            verified.collect()
        })
        .await
    }
}
