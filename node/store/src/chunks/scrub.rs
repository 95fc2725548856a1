//! Compares the disk with the database. The scrub hashes all chunks, a few at a time, and quarantines the corrupt ones. After a
//! crash, chunk files without a row get one.
//!
//! A piece with a read error is only marked. `recheck` tries marked and quarantined pieces again.

mod recheck;

use std::sync::Arc;

use kepler_api::DiskId;
use kepler_base::clock::{elapsed, wall_millis};
use kepler_chunks::compression::StoredSize;
use kepler_chunks::replicator::LastScrub;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::time::UnixMillis;
use rusqlite::params;
use tracing::info;

use crate::chunks::blobs::{BlobLocation, Blobs, block_sums, has_block_sums, note_block_sums, rows, stored};
use crate::chunks::references::References;
use crate::chunks::sums::verify::Drift;
use crate::chunks::unclaimed::has_open_hold;
use crate::chunks::{HeldChunk, StoredChunks, forget_lost, insert_found_file, mark_unreadable};
use crate::database::Database;
use crate::database::columns::{meta, set_meta};
use crate::database::schema::in_snapshot;
use crate::error::{DatabaseError, ReadError, WriteError};

/// What to do with a chunk that has a read error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// It stays, and is marked as unreadable.
    Stays,
    /// It is quarantined like a corrupt one. Its replacement must be durable already.
    SetAside,
}

/// The result of checking a suspect chunk again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecheckOutcome {
    /// It is intact, or not stored here.
    Intact,
    /// It was rotten, gone or given up: it is set aside.
    SetAside,
    /// The disk fails to give it. It stays, and is marked as unreadable.
    Unreadable,
    /// It could not be tried, because its disk is stalled or the process lacks resources. Nothing is known of it.
    Untried,
}

/// Where the scrub goes on.
const CURSOR: &str = "scrub_cursor";

/// How many chunks before the cursor it could not try.
const UNTRIED: &str = "scrub_untried";

/// When it last began a pass, by the wall clock.
const BEGAN: &str = "scrub_began";

/// When it last ended a pass that tried every chunk, by the wall clock.
const ENDED: &str = "scrub_ended";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStep {
    /// Chunks hashed.
    pub checked: u64,
    /// Those that were rotten or gone. They were set aside.
    pub bad: Vec<ChunkId>,
    /// Those that the disk failed to give for the first time. They stay, and are marked as unreadable.
    pub unreadable: Vec<ChunkId>,
    /// Chunks that could not be tried since the pass began, also before a restart of the node.
    pub untried: u64,
    /// Entries of the inventory's incremental state that were wrong. They were corrected.
    pub drifted: u64,
    /// Whether there are no more.
    pub finished: bool,
}

/// Finds corrupt chunks and quarantines them; cheap to clone.
#[derive(Clone)]
pub struct Scrubber {
    db: Database,
    blobs: Arc<Blobs>,
    chunks: StoredChunks,
    references: References,
}

impl Scrubber {
    pub(crate) const fn new(
        db: Database,
        blobs: Arc<Blobs>,
        chunks: StoredChunks,
        references: References,
    ) -> Self {
        Self { db, blobs, chunks, references }
    }

    /// Sets the bytes of a chunk aside as evidence and forgets the chunk, but not its references: they hold
    /// again once it is fetched anew. Reads it again first: nothing is done if it is intact by now, or if the
    /// disk fails to give it and `unreadable` ones are to stay.
    pub async fn quarantine(
        &self,
        id: ChunkId,
        unreadable: Unreadable,
    ) -> Result<RecheckOutcome, WriteError> {
        let store = self.clone();
        let look = move || match store.chunks.read_verified(id) {
            // Another task has already replaced it.
            Ok(_) => Ok(RecheckOutcome::Intact),
            Err(ReadError::Database(error)) => Err(error.into()),
            Err(ReadError::Io(error)) if error.is_transient() => Ok(RecheckOutcome::Untried),
            Err(ReadError::Io(_)) if unreadable == Unreadable::Stays => store.mark_unreadable(id),
            Err(ReadError::Corrupt(_) | ReadError::Missing(_) | ReadError::Io { .. }) => store.set_aside(id),
        };
        self.blobs.run_locked(&id, look).await.1
    }

    /// Blocks. The caller holds the chunk's lock. A small chunk that is stored anew meanwhile is marked until its recheck.
    fn mark_unreadable(&self, id: ChunkId) -> Result<RecheckOutcome, WriteError> {
        self.db.execute_now(move |db| Ok(mark_unreadable(db, &id)?))?;
        Ok(RecheckOutcome::Unreadable)
    }

    /// Sets a chunk aside that was found to be bad, unless it is not here or was stored anew since. Blocks. The caller holds
    /// the chunk's lock.
    fn set_aside(&self, id: ChunkId) -> Result<RecheckOutcome, WriteError> {
        let Some(found) = self.db.read_now(|db| stored(db, &id))? else { return Ok(RecheckOutcome::Intact) };
        if !self.blobs.quarantine_small(id, &found)? {
            return Ok(RecheckOutcome::Intact);
        }
        let disk = if let BlobLocation::File(disk) = found { disk } else { DiskId::DATA_DIR };
        let forgotten = self.db.execute_now(move |db| {
            // Storing a small chunk takes no lock, so it may have been replaced by now.
            if stored(db, &id)?.as_ref() != Some(&found) {
                return Ok(false);
            }
            forget_lost(db, &id)?;
            Ok(true)
        })?;
        if !forgotten {
            return Ok(RecheckOutcome::Intact);
        }
        self.blobs.quarantine_file(id, disk)?;
        Ok(RecheckOutcome::SetAside)
    }

    /// Hashes the next `limit` chunks after where the last call ended, or the first ones. Rotten ones
    /// are quarantined, and those whose bytes are gone forgotten; their references stay. A pass
    /// with a chunk that could not be tried does not count for [`Scrubber::scrubbed_at`].
    pub async fn scrub(&self, restart: bool, limit: usize) -> Result<ScrubStep, WriteError> {
        let cursor: Option<String> = match restart {
            true => None,
            false => self.db.query(|db| meta(db, CURSOR)).await?,
        };
        let after = cursor.and_then(|text| ChunkId::parse_piece(&text).ok());
        let mut untried: u32 = match after {
            Some(_) => self.db.query(|db| meta(db, UNTRIED)).await?.unwrap_or(0),
            None => 0,
        };
        let began = wall_millis();
        let limit = limit.max(1);
        let page = self.chunks.after(after, limit).await?;
        let finished = page.len() < limit;
        let mut step = ScrubStep { checked: page.len() as u64, finished, ..ScrubStep::default() };
        let mut intact = Vec::with_capacity(page.len());
        for (id, held) in &page {
            if let Ok(chunk) = self.chunks.read(*id).await {
                let sums = if has_block_sums(held.size) { block_sums(chunk.bytes()) } else { Vec::new() };
                intact.push((*id, sums, self.size_unlike_row(&chunk, held).await));
                continue;
            }
            match self.quarantine(*id, Unreadable::Stays).await? {
                RecheckOutcome::SetAside => step.bad.push(*id),
                RecheckOutcome::Unreadable if !held.is_unreadable => step.unreadable.push(*id),
                // An intact one may also have been deleted since the page was read.
                RecheckOutcome::Unreadable | RecheckOutcome::Intact => {}
                // The next pass reads it.
                RecheckOutcome::Untried => {
                    step.checked -= 1;
                    untried = untried.saturating_add(1);
                }
            }
        }
        step.untried = untried.into();
        // The next pass begins at the first chunk.
        let last = page.last().filter(|_| !finished).map_or_else(String::new, |(id, _)| id.to_string());
        let from = after.map_or_else(String::new, |id| id.to_string());
        let to = if finished { "~".to_owned() } else { last.clone() };
        let drift = self.db.query(move |db| in_snapshot(db, |db| Drift::find(db, &from, &to))).await?;
        step.drifted = drift.count();
        self.db
            .execute(move |db| {
                drift.correct(db)?;
                if after.is_none() {
                    set_meta(db, BEGAN, began)?;
                }
                let mut verified = db.prepare_cached("UPDATE chunks SET verified_at = ?2 WHERE id = ?1")?;
                for (id, sums, size) in &intact {
                    if let Some(size) = size {
                        rows::set_size(db, &id.to_string(), *size)?;
                    }
                    verified.execute(params![id.to_string(), wall_millis()])?;
                    note_block_sums(db, id, sums)?;
                }
                set_meta(db, CURSOR, last)?;
                set_meta(db, UNTRIED, untried)?;
                if finished && untried == 0 {
                    set_meta(db, ENDED, wall_millis())?;
                }
                Ok(())
            })
            .await?;
        Ok(step)
    }

    /// The size of an intact chunk's file, if its row has another one. A row from an older database can describe the other form.
    async fn size_unlike_row(&self, chunk: &Chunk, held: &HeldChunk) -> Option<StoredSize> {
        if !held.in_file {
            return None;
        }
        let blobs = self.blobs.clone();
        let id = chunk.id();
        let disk = held.disk;
        let file = self.blobs.run(move || blobs.file_state(&id, disk)).await?;
        let size = StoredSize { plain: chunk.bytes().len() as u64, on_disk: file.length() };
        (size != held.stored_size()).then_some(size)
    }

    /// When the last pass ran, if it was complete and no other has begun. A time in the future counts as unknown.
    pub async fn last_scrub(&self) -> Result<Option<LastScrub>, DatabaseError> {
        self.db
            .query(|db| {
                let Some(ended) = meta::<i64>(db, ENDED)? else { return Ok(None) };
                let began = meta(db, BEGAN)?.unwrap_or(ended);
                let is_between_passes = meta::<String>(db, CURSOR)?.is_none_or(|cursor| cursor.is_empty());
                let now = wall_millis();
                let last = LastScrub { began_ago: elapsed(now, began), ended_ago: elapsed(now, ended) };
                Ok((is_between_passes && (began..=now).contains(&ended)).then_some(last))
            })
            .await
    }

    /// When everything was last hashed once, by the wall clock.
    pub async fn scrubbed_at(&self) -> Result<Option<UnixMillis>, DatabaseError> {
        let at: Option<i64> = self.db.query(|db| meta(db, ENDED)).await?;
        Ok(at.map(|at| UnixMillis(u64::try_from(at).unwrap_or(0))))
    }

    /// After a crash: gives chunk files that were renamed but not yet entered a row. Blocks.
    pub(crate) fn adopt_strays(&self) -> anyhow::Result<()> {
        let mut strays = Vec::new();
        self.blobs.scan(DiskId::DATA_DIR, |id, size| {
            // A row that is *gone* is one too.
            let known = "SELECT 1 FROM chunks WHERE id = ?1";
            if !self.db.read_now(|db| Ok(db.prepare_cached(known)?.exists([id.to_string()])?))? {
                strays.extend(size().map(|size| (id, size)));
            }
            Ok(())
        })?;
        let mut adopted = 0_u64;
        for (id, size) in strays {
            let lock = self.blobs.lock_of(&id);
            let _guard = lock.blocking_lock();
            // A row promises that the file is whole and durable; this one may be neither.
            if !self.blobs.recover_file(id) {
                continue;
            }
            let references = self.references.clone();
            let inserted = self.db.execute_now(move |db| {
                let is_new = insert_found_file(db, &id, DiskId::DATA_DIR, size, false)?;
                // This search runs beside the start. If the database turned out to be an old one, the file may be the
                // only copy of a newer upload, and the other chunks were put in doubt before it had a row.
                if is_new && (references.doubts() > 0 || has_open_hold(db)?) {
                    references.doubt(db, &id)?;
                }
                Ok(is_new)
            });
            adopted += u64::from(inserted?);
        }
        if adopted > 0 {
            info!(chunks = adopted, "indexed chunk files that a crash left without a database row");
        }
        Ok(())
    }
}
