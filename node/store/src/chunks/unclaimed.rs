//! Puts the chunks that no file names under a hold, when [`kepler_chunks::unclaimed`] says that files may be lost.
//!
//! Opening a hold puts those chunks in doubt, which keeps them at once. Once the recount has given all files their
//! references back, the chunks that are still unnamed get a reference to the hold, and only then are the doubts cleared.

use std::sync::Arc;
use std::{fs, io};

use kepler_api as api;
use kepler_base::clock::to_millis;
use kepler_catalog::hold;
use kepler_chunks::unclaimed::{Evidence, HOLD_OPEN_FOR, RestoreReport};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use parking_lot::Mutex;
use rusqlite::Connection;

use crate::catalog;
use crate::chunks::blobs::Blobs;
use crate::chunks::holdings::Holdings;
use crate::chunks::holdings::tally::UnreferencedChunk;
use crate::chunks::references::{References, insert_references};
use crate::chunks::restored;
use crate::database::Database;
use crate::database::columns::{decode, encode, one, set_meta};
use crate::error::DatabaseError;
use crate::layout::{Layout, replace_file};
use crate::threads::blocking;

/// This node's hold that still takes chunks, and until which running time it does.
const OPEN: &str = "open_hold";

/// The hold that keeps chunks because the database was restored, with the report of that.
const RESTORE: &str = "restore_hold";

/// What is known of the unnamed chunks that are in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Orphans {
    None,
    Some,
    /// One was written while this database was not in use.
    Newer,
}

/// The chunks that no file names.
pub struct UnclaimedChunks {
    db: Database,
    layout: Layout,
    blobs: Arc<Blobs>,
    holdings: Arc<Holdings>,
    references: References,
    evidence: Mutex<Evidence>,
}

impl UnclaimedChunks {
    /// Reads the evidence. Blocks. `is_fresh`: the database was created by this start.
    pub(crate) fn new(
        db: Database,
        layout: Layout,
        blobs: Arc<Blobs>,
        holdings: Arc<Holdings>,
        references: References,
        is_fresh: bool,
    ) -> Result<Self, DatabaseError> {
        let restored = db.read_now(restored::pending)?;
        // A count that cannot be read counts as 0, which errs towards a hold.
        let noted = fs::read_to_string(layout.losses()).ok().and_then(|text| text.trim().parse().ok());
        let is_blank = is_fresh && restored.is_none() && !layout.inventory().exists();
        let evidence = Evidence { losses: noted.or((!is_blank).then_some(0)), restored };
        Ok(Self { db, layout, blobs, holdings, references, evidence: Mutex::new(evidence) })
    }

    /// The evidence of losses that has not been acted on.
    pub fn evidence(&self) -> Evidence {
        *self.evidence.lock()
    }

    /// Records that the evidence was acted on, under a roster with so many `losses`.
    ///
    /// # Errors
    /// The disk or the database failed; the evidence stays.
    pub async fn settle(&self, losses: u64) -> anyhow::Result<()> {
        let before = self.evidence();
        if before.losses.unwrap_or(0) != losses {
            let path = self.layout.losses();
            blocking(move || replace_file(&path, 0o600, format!("{losses}\n").as_bytes())).await?;
        }
        if before.restored.is_some() {
            self.db.execute(restored::forget_pending).await?;
        }
        *self.evidence.lock() = Evidence { losses: Some(losses), restored: None };
        Ok(())
    }

    /// Opens a hold, or extends the open one, and puts all unnamed chunks in doubt.
    ///
    /// # Errors
    /// The database failed, or the system has no random numbers.
    pub async fn open_hold(&self) -> anyhow::Result<Dot> {
        let new = hold::new(getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?);
        let until = to_millis(self.db.clock().running() + HOLD_OPEN_FOR);
        let references = self.references.clone();
        let opening = self.db.execute(move |db| {
            let hold = open(db)?.map_or(new, |(hold, _)| hold);
            set_meta(db, OPEN, encode(&(hold, until)))?;
            // A recount in progress may have decided against a hold.
            references.count_doubt();
            Ok(hold)
        });
        let hold = opening.await?;
        let references = self.references.clone();
        self.change(|unnamed| !unnamed.is_in_doubt, move |db, chunk| references.doubt(db, chunk)).await?;
        Ok(hold)
    }

    /// Records that `hold` keeps the chunks of files that a restore has left without names.
    pub async fn note_restore(&self, hold: Dot) -> Result<(), DatabaseError> {
        let note = move |db: &Connection| {
            let mut report = restored::report(db)?;
            if let Some((_, earlier)) = restore(db)?.filter(|(noted, _)| *noted == hold) {
                report.merged_until = report.merged_until.max(earlier.merged_until);
            }
            Ok(set_meta(db, RESTORE, encode(&(hold, report)))?)
        };
        self.db.execute(note).await
    }

    /// That restore, for as long as its hold is among those of the [report](Self::report).
    pub async fn restore(&self, report: &api::Unclaimed) -> Result<Option<RestoreReport>, DatabaseError> {
        let noted = self.db.query(restore).await?;
        Ok(noted.filter(|(hold, _)| report.holds.contains(hold)).map(|(_, restore)| restore))
    }

    /// Looks at the unnamed chunks that are in doubt.
    pub async fn orphans(&self) -> Result<Orphans, DatabaseError> {
        let gaps = Arc::new(self.db.query(restored::gaps).await?);
        let has_gaps = !gaps.is_empty();
        let mut found = Orphans::None;
        let mut after = None;
        loop {
            let (mut page, next) = self.holdings.unnamed(after).await?;
            page.retain(|unnamed| unnamed.is_in_doubt);
            if !page.is_empty() {
                found = Orphans::Some;
                let blobs = self.blobs.clone();
                let gaps = gaps.clone();
                let db = self.db.clone();
                let is_newer = move |unnamed: &UnreferencedChunk| {
                    let file = blobs.file_state(&unnamed.chunk, unnamed.disk);
                    let file = file.or_else(|| blobs.pack_state(&db, &unnamed.chunk));
                    let written = file.map(|file| file.modified_millis());
                    written.is_some_and(|at| gaps.iter().any(|(from, to)| (*from..*to).contains(&at)))
                };
                if has_gaps && self.blobs.run(move || page.iter().any(is_newer)).await {
                    return Ok(Orphans::Newer);
                }
            }
            let Some(next) = next else { return Ok(found) };
            after = Some(next);
        }
    }

    /// Puts the unnamed chunks that are in doubt under `hold`.
    ///
    /// # Errors
    /// The database failed; they are still in doubt.
    pub async fn hold(&self, hold: Dot) -> Result<(), DatabaseError> {
        self.change(
            |unnamed| unnamed.is_in_doubt,
            move |db, chunk| Ok(insert_references(db, chunk, &[hold])?),
        )
        .await
    }

    /// Applies `change` to the unnamed chunks that are `wanted`, a page in a transaction, and counts anew.
    async fn change(
        &self,
        wanted: fn(&UnreferencedChunk) -> bool,
        change: impl Fn(&Connection, &ChunkId) -> Result<(), DatabaseError> + Clone + Send + 'static,
    ) -> Result<(), DatabaseError> {
        let mut after = None;
        loop {
            let (mut page, next) = self.holdings.unnamed(after).await?;
            page.retain(wanted);
            if !page.is_empty() {
                let change = change.clone();
                self.db.execute(move |db| page.iter().try_for_each(|one| change(db, &one.chunk))).await?;
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        self.holdings.tally.lock().void();
        // Reading the pages counts them.
        let mut after = self.holdings.unnamed(None).await?.1;
        while after.is_some() {
            after = self.holdings.unnamed(after).await?.1;
        }
        Ok(())
    }

    /// What is kept here, as of the last count; `None` without a hold.
    pub async fn report(&self) -> Result<Option<api::Unclaimed>, DatabaseError> {
        let count = self.holdings.tally.lock().last.clone();
        let read = move |db: &Connection| {
            let own = open(db)?.map(|(hold, _)| hold);
            let counting = count.as_ref().is_none_or(|count| count.has_doubts);
            let count = count.unwrap_or_default();
            let mut holds = Vec::new();
            for hold in count.holds {
                holds.extend((!is_released(db, &hold)?).then_some(hold));
            }
            let (chunks, bytes) = if holds.is_empty() { (0, 0) } else { (count.chunks, count.bytes) };
            if let Some(own) = own {
                holds.retain(|hold| *hold != own);
                holds.insert(0, own);
                holds.truncate(api::MAX_HOLDS);
            }
            Ok((!holds.is_empty()).then_some(api::Unclaimed { chunks, bytes, counting, holds }))
        };
        self.db.query(read).await
    }

    /// Whether the open hold has had its time, and the last count found no chunk that waits for it.
    pub async fn is_hold_over(&self) -> Result<bool, DatabaseError> {
        let is_counted = self.holdings.tally.lock().last.as_ref().is_some_and(|count| !count.has_doubts);
        let now = self.db.clock().running_millis();
        Ok(is_counted && self.db.query(open).await?.is_some_and(|(_, until)| until <= now))
    }

    /// Has the open hold take no further chunks, unless some are in doubt. It goes on keeping those that it has.
    pub async fn close_hold(&self) -> Result<(), DatabaseError> {
        let sql = "DELETE FROM meta WHERE key = ?1 AND NOT EXISTS (SELECT 1 FROM chunks WHERE recovered = 1)";
        self.db.execute(move |db| Ok(db.execute(sql, [OPEN]).map(drop)?)).await
    }
}

/// Whether a hold still takes chunks.
pub(crate) fn has_open_hold(db: &Connection) -> Result<bool, DatabaseError> {
    Ok(open(db)?.is_some())
}

/// The open hold and the end of its time, unless it was released.
fn open(db: &Connection) -> Result<Option<(Dot, i64)>, DatabaseError> {
    match one(db, "SELECT value FROM meta WHERE key = ?1", [OPEN], |row| decode::<(Dot, i64)>(row, 0))? {
        Some((hold, _)) if is_released(db, &hold)? => Ok(None),
        open => Ok(open),
    }
}

fn restore(db: &Connection) -> Result<Option<(Dot, RestoreReport)>, DatabaseError> {
    one(db, "SELECT value FROM meta WHERE key = ?1", [RESTORE], |row| decode(row, 0))
}

fn is_released(db: &Connection, hold: &Dot) -> Result<bool, DatabaseError> {
    Ok(catalog::seen_of(db, &hold.origin)?.is_some_and(|seen| seen.contains(hold.sequence)))
}
