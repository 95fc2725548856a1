//! Promises to keep chunks, and the deletion of chunks.
//!
//! A deletion starts with one transaction that applies the rule of `protocol::replicator` to facts read in that transaction,
//! and marks the row *gone*. From then on the chunk counts as absent and cannot be promised. Its file is unlinked, the
//! folder synced, and the row deleted with its references and grace times. For a small chunk the first transaction does all of it.
//! Invariants:
//!
//! - All of it happens while no other operation on the chunk's file runs, so a chunk that is stored
//!   anew meanwhile waits until the old bytes are gone.
//! - A crash in between is finished when the store is opened, before anything else is done.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use kepler_api::DiskId;
use kepler_base::clock::{Clock, elapsed, to_millis, wall_millis};
use kepler_chunks::replicator::rules;
use kepler_chunks::replicator::rules::{Facts, KeepReason};
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use rusqlite::{Connection, params};
use tracing::warn;

use crate::chunks::blobs::Blobs;
use crate::chunks::derived::{forget_chunk, make_pending};
use crate::chunks::queue::forget_dot_of;
use crate::chunks::references::{Judge, insert_references};
use crate::chunks::{HeldChunk, StoredChunks, delete_row, find};
use crate::database::Database;
use crate::database::columns::{all, chunk_at, one, saturate};
use crate::error::{DatabaseError, ReadError};
use crate::threads::joined;

/// Chunks of one collection that are deleted at the same time.
const DELETED_AT_ONCE: usize = 16;

/// The pieces of an abandoned write that are listed at a time.
pub(crate) const DISCARDED_AT_ONCE: usize = 256;

/// Deletions that are tried again at a time.
const RETRIED: usize = 64;

/// Promises and deletions; cheap to clone.
#[derive(Clone)]
pub struct Release {
    db: Database,
    blobs: Arc<Blobs>,
    chunks: StoredChunks,
    /// See [`Config::promise`](crate::Config::promise).
    after_restart: Duration,
}

impl Release {
    pub(crate) const fn new(
        db: Database,
        blobs: Arc<Blobs>,
        chunks: StoredChunks,
        after_restart: Duration,
    ) -> Self {
        Self { db, blobs, chunks, after_restart }
    }

    /// Promises to keep a chunk for `period` from the commit on, having verified it and
    /// adopted `dots`. `false` if it is not here, or is being deleted. An earlier promise is never shortened.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`] if it is rotten: quarantine it.
    pub async fn promise(&self, id: ChunkId, dots: Vec<Dot>, period: Duration) -> Result<bool, ReadError> {
        let store = self.clone();
        let (_lock, verified) = self.blobs.run_locked(&id, move || store.verify(id)).await;
        let is_hashed = match verified {
            Err(ReadError::Missing(_)) => return Ok(false),
            verified => verified?,
        };
        let clock = self.db.clock();
        let promised = self.db.execute(move |db| {
            let text = id.to_string();
            let sql = "SELECT gone FROM chunks WHERE id = ?1";
            let gone: Option<bool> = one(db, sql, [&text], |row| Ok(row.get(0)?))?;
            if !rules::promise(gone.is_some(), gone == Some(true)) {
                return Ok(false);
            }
            if is_hashed {
                db.prepare_cached("UPDATE chunks SET verified_at = ?2 WHERE id = ?1")?
                    .execute(params![text, wall_millis()])?;
            }
            insert_references(db, &id, &dots)?;
            // A margin for the time until the commit, from which the promise counts.
            let until = to_millis(clock.running() + period + commit_margin(period));
            db.prepare_cached(
                "INSERT INTO promises (chunk_id, until) VALUES (?1, ?2)
                 ON CONFLICT DO UPDATE SET until = max(until, excluded.until)",
            )?
            .execute(params![text, until])?;
            Ok(true)
        });
        Ok(promised.await?)
    }

    /// Hashes a chunk unless its file was just hashed for another promise, and returns whether it did. Blocks. The caller
    /// holds the chunk's lock.
    fn verify(&self, id: ChunkId) -> Result<bool, ReadError> {
        let held = self.db.read_now(|db| find(db, &id))?.ok_or(ReadError::Missing(id))?;
        let state = held.in_file.then(|| self.blobs.file_state(&id, held.disk)).flatten();
        let hashed = self.blobs.hashed();
        let now = self.db.now();
        if state.is_some_and(|state| hashed.is_fresh(&id, state, now)) {
            return Ok(false);
        }
        self.chunks.read_verified(id)?;
        if let Some(state) = state {
            hashed.note(id, state, now);
        }
        Ok(true)
    }

    /// Forgets promises that are over.
    pub async fn forget_promises(&self) -> Result<(), DatabaseError> {
        if self.db.now() < Instant::ZERO + self.after_restart {
            return Ok(()); // Those of an earlier process hold until then, whatever their rows say.
        }
        let clock = self.db.clock();
        self.db
            .execute(move |db| {
                let sql = "DELETE FROM promises WHERE until <= ?1";
                db.prepare_cached(sql)?.execute([clock.running_millis()])?;
                Ok(())
            })
            .await
    }

    /// Deletes those of these chunks to which `rule` agrees, each like [`Release::delete`]; returns how many and how many
    /// bytes.
    ///
    /// # Errors
    /// The database failed; some may be deleted.
    pub async fn delete_all(
        &self,
        chunks: Vec<ChunkId>,
        rule: impl Fn(&Facts, Instant) -> Result<(), KeepReason> + Clone + Send + 'static,
    ) -> Result<(u64, u64), DatabaseError> {
        let deleting = futures::stream::iter(chunks).map(move |id| self.delete(id, rule.clone()));
        let mut deleting = std::pin::pin!(deleting.buffer_unordered(DELETED_AT_ONCE));
        let mut count = 0;
        let mut freed = 0;
        while let Some(deleted) = deleting.next().await {
            if let Ok(bytes) = deleted? {
                count += 1;
                freed += bytes;
            }
        }
        Ok((count, freed))
    }

    /// Deletes the pieces that came with `abandoned` writes, as far as [`rules::discard`] allows. Returns their bytes.
    ///
    /// # Errors
    /// The database failed; some may be deleted.
    pub async fn discard(&self, abandoned: BTreeSet<Dot>, breaker: bool) -> Result<u64, DatabaseError> {
        let abandoned = Arc::new(abandoned);
        let mut freed = 0;
        for &dot in abandoned.iter() {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let pieces = self.db.query(move |db| brought_by(db, &dot, &after)).await?;
                next = pieces.get(DISCARDED_AT_ONCE - 1).map(ChunkId::to_string);
                let abandoned = abandoned.clone();
                let rule = move |facts: &Facts, now| rules::discard(facts, &abandoned, now, breaker);
                let (_, bytes) = self.delete_all(pieces, rule).await?;
                freed += bytes;
            }
        }
        Ok(freed)
    }

    /// Deletes a chunk if `rule`, asked in the transaction that begins it, agrees to the facts; returns the bytes freed, or
    /// why it stays.
    pub async fn delete(
        &self,
        id: ChunkId,
        rule: impl FnOnce(&Facts, Instant) -> Result<(), KeepReason> + Send + 'static,
    ) -> Result<Result<u64, KeepReason>, DatabaseError> {
        // In a task of its own: given up in the middle, it would leave a chunk that is gone until the
        // next start.
        let store = self.clone();
        let deleting = tokio::spawn(async move {
            let _lock = store.blobs.lock_of(&id).lock_owned().await;
            let clock = store.db.clock();
            let after_restart = store.after_restart;
            let marked = store.db.execute(move |db| mark_gone(db, clock, after_restart, &id, rule)).await?;
            if let Ok(HeldChunk { in_file: true, disk, .. }) = marked {
                store.finish_deletion(id, disk).await?;
            }
            Ok(marked.map(|held| held.on_disk))
        });
        joined(deleting).await
    }

    /// Unlinks a chunk that is marked gone and drops its row. The caller holds the chunk's lock.
    async fn finish_deletion(&self, id: ChunkId, disk: DiskId) -> Result<(), DatabaseError> {
        let blobs = self.blobs.clone();
        let unlinked = self.blobs.run(move || blobs.unlink(&[(id, disk)])).await;
        if let Err(error) = unlinked {
            // It stays marked, and is tried again.
            warn!(chunk = %id, %error, "could not unlink a deleted chunk");
            return Ok(());
        }
        self.db.execute(move |db| forget_gone(db, &id)).await
    }

    /// Tries deletions again that the disk failed: until then this node neither has such a chunk nor takes it. A
    /// few of them, those after `after`; returns after which to go on, none for the first.
    pub async fn retry_deletions(&self, after: Option<ChunkId>) -> Result<Option<ChunkId>, DatabaseError> {
        let gone = self.db.query(move |db| gone(db, after, RETRIED)).await?;
        let next = gone.last().filter(|_| gone.len() == RETRIED).map(|(id, _)| *id);
        for (id, _) in gone {
            // Waits for a deletion that is in progress.
            let _lock = self.blobs.lock_of(&id).lock_owned().await;
            if let Some(disk) = self.db.query(move |db| disk_if_gone(db, &id)).await? {
                self.finish_deletion(id, disk).await?;
            }
        }
        Ok(next)
    }
}

/// The next pieces that were first stored for this write.
fn brought_by(db: &Connection, dot: &Dot, after: &str) -> Result<Vec<ChunkId>, DatabaseError> {
    let sql = "SELECT id FROM chunks WHERE file_id = ?1 AND id > ?2 ORDER BY id LIMIT ?3";
    all(db, sql, params![dot.to_string(), after, saturate(DISCARDED_AT_ONCE)], |row| chunk_at(row, 0))
}

/// How long a commit may take after its transaction looked at the clock: 10 s for a promise of the default length.
fn commit_margin(period: Duration) -> Duration {
    period / 12
}

/// When a promise ends whose row has this `until`. Running time stands still between processes, so a restart only
/// extends a promise. None ends in the first `after_restart` of this process.
pub(crate) fn promise_end(clock: Clock, until: i64, after_restart: Duration) -> Instant {
    clock.instant_of(until).max(Instant::ZERO + after_restart)
}

/// Asks the rule, and marks the chunk; returns what it was. Bytes in the database go with it.
fn mark_gone(
    db: &Connection,
    clock: Clock,
    after_restart: Duration,
    id: &ChunkId,
    rule: impl FnOnce(&Facts, Instant) -> Result<(), KeepReason>,
) -> Result<Result<HeldChunk, KeepReason>, DatabaseError> {
    let Some(held) = find(db, id)? else { return Ok(Err(KeepReason::Gone)) };
    let text = id.to_string();
    let sql = "SELECT recovered, until, since FROM chunks LEFT JOIN promises ON promises.chunk_id = id
         LEFT JOIN unreferenced ON unreferenced.chunk_id = id WHERE id = ?1";
    let mut noted = db.prepare_cached(sql)?;
    let (recovered, until, since): (bool, Option<i64>, Option<i64>) =
        noted.query_row([&text], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?;
    let facts = Facts {
        here: true,
        promised_until: until.map(|until| promise_end(clock, until, after_restart)),
        references: Judge::new(db).references(id)?,
        recovered,
        unreferenced_for: since.map(|since| elapsed(clock.running_millis(), since)),
    };
    if let Err(kept) = rule(&facts, clock.now()) {
        return Ok(Err(kept));
    }
    db.prepare_cached("UPDATE chunks SET gone = 1 WHERE id = ?1")?.execute([&text])?;
    make_pending(db, &text)?;
    // Copies that are owed under references that have ended are owed no more.
    for (dot, _) in facts.references.iter().filter(|(_, worth)| worth.has_ended()) {
        forget_dot_of(db, id, dot)?;
    }
    if !held.in_file {
        forget_gone(db, id)?;
    }
    Ok(Ok(held))
}

/// Drops what is known of a chunk that is marked gone and has no file. A small one that was stored anew meanwhile
/// stays.
fn forget_gone(db: &Connection, id: &ChunkId) -> Result<(), DatabaseError> {
    if disk_if_gone(db, id)?.is_none() {
        return Ok(());
    }
    delete_row(db, id)?;
    // Lost references too: a chunk that the rule lets go has copies elsewhere, or is not needed.
    let tables = ["chunk_references", "surplus", "unreferenced", "promises", "lost_references"];
    Ok(tables.iter().try_for_each(|table| forget_chunk(db, table, id))?)
}

/// Chunks marked gone with their disks, those after `after`, at most `limit`. What does not parse was not written by us; it is never served either.
fn gone(
    db: &Connection,
    after: Option<ChunkId>,
    limit: usize,
) -> Result<Vec<(ChunkId, DiskId)>, DatabaseError> {
    let sql = "SELECT id, disk FROM chunks WHERE gone = 1 AND id > ?1 ORDER BY id LIMIT ?2";
    let after = after.map_or_else(String::new, |id| id.to_string());
    let rows: Vec<(String, u32)> =
        all(db, sql, params![after, saturate(limit)], |row| Ok((row.get(0)?, row.get(1)?)))?;
    Ok(rows
        .iter()
        .filter_map(|(text, disk)| Some((ChunkId::parse_piece(text).ok()?, DiskId(*disk))))
        .collect())
}

fn disk_if_gone(db: &Connection, id: &ChunkId) -> Result<Option<DiskId>, DatabaseError> {
    one(db, "SELECT disk FROM chunks WHERE id = ?1 AND gone = 1", [id.to_string()], |row| {
        Ok(DiskId(row.get(0)?))
    })
}

/// Finishes deletions that a crash cut short. For the opening of the store.
pub(crate) fn finish_deletions(db: &Connection, blobs: &Blobs) -> Result<usize, DatabaseError> {
    let gone = gone(db, None, usize::MAX)?;
    if let Err(error) = blobs.unlink(&gone) {
        warn!(%error, "could not unlink deleted chunks; retrying later");
        return Ok(0);
    }
    for (id, _) in &gone {
        forget_gone(db, id)?;
    }
    Ok(gone.len())
}
