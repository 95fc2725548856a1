//! Schedules the work on sealed packs: their survey, freeing the space of deleted chunks, and making way for the database.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kepler_api::DiskId;
use kepler_chunks::disks::reserve::WriteClass;
use kepler_chunks::disks::traffic::FAILED_AFTER;
use kepler_types::time::Instant;
use parking_lot::Mutex;
use rusqlite::Connection;
use tracing::warn;

use super::{Disks, UpkeepOutcome};
use crate::chunks::blobs::Blobs;
use crate::chunks::blobs::sealed::table::SealedPack;
use crate::chunks::references::Judge;
use crate::chunks::repack::WORTH_SEALING;
use crate::database::Database;
use crate::disks::space::measure::held_bytes;
use crate::error::{DatabaseError, SpaceShortage, WriteError};
use crate::threads::blocking;

/// The pause after a survey that has left work.
const SURVEY_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// The progress of that work. A restart begins it anew.
pub(crate) struct PackWork {
    /// Whether this node has sealed packs, or may get some.
    pub(super) is_needed: bool,
    survey_at: Mutex<Option<Instant>>,
    /// The number of the found pack that was last considered for a rewrite.
    after_found: Mutex<i64>,
    /// Locked for a whole step, so that no second step joins one that hangs.
    pass: Mutex<MovingPass>,
}

/// One pass over the small chunks of the data directory: its sealed packs, the oldest first, and then the others.
#[derive(Default)]
struct MovingPass {
    after_pack: i64,
    after_loose: i64,
    /// A pack could not be moved, so another pass follows.
    has_failed: bool,
    /// The bytes that the node held when the last pass ended. The next waits for new chunks.
    ended_with: Option<u64>,
}

impl PackWork {
    pub fn new(db: &Database, blobs: &Blobs) -> Result<Self, DatabaseError> {
        let is_needed = blobs.disks().has_others()
            || blobs.layout().sealed_packs().exists()
            || db.read_now(|db| SealedPack::after(db, 0))?.is_some();
        Ok(Self {
            is_needed,
            survey_at: Mutex::new(Some(Instant::ZERO)),
            after_found: Mutex::default(),
            pass: Mutex::default(),
        })
    }

    pub(super) fn ask_for_survey(&self) {
        *self.survey_at.lock() = Some(Instant::ZERO);
    }
}

impl Disks {
    /// Runs the survey if it is due. Returns whether chunks were found or lost.
    pub(super) async fn survey_if_due(&self) -> Result<bool, DatabaseError> {
        if self.blobs.take_missed_pack() {
            self.packs.survey_at.lock().get_or_insert(Instant::ZERO);
        }
        let now = self.blobs.disks().now();
        if self.packs.survey_at.lock().take_if(|at| *at <= now).is_none() {
            return Ok(false);
        }
        let this = self.clone();
        let surveyed = blocking(move || this.survey()).await.inspect_err(|_| self.packs.ask_for_survey())?;
        if surveyed.is_unfinished {
            self.packs.survey_at.lock().get_or_insert(self.blobs.disks().now() + SURVEY_AGAIN_AFTER);
        }
        Ok(surveyed.has_changed)
    }

    /// Writes one pack, if there is a reason to.
    pub(super) async fn pack_step(&self) -> Result<UpkeepOutcome> {
        let this = self.clone();
        let step = blocking(move || -> Result<UpkeepOutcome> {
            // The state of the disk that hangs shows the fault.
            let Some(mut pass) = this.packs.pass.try_lock() else { return Ok(UpkeepOutcome::default()) };
            let moved = this.make_way(&mut pass).context("move small chunks out of the data directory");
            if let Ok(Some(worked)) = moved {
                return Ok(worked);
            }
            let compacted = this.compact().context("free the space of deleted small chunks");
            match moved {
                Err(error) if compacted.as_ref().is_ok_and(|worked| !worked.has_more) => return Err(error),
                // Returning it would slow down the compaction and drop its result.
                Err(error) => warn!("could not {error:#}"),
                Ok(_) => {}
            }
            compacted
        });
        tokio::time::timeout(FAILED_AFTER, step).await.context("write a sealed pack")?
    }

    /// Moves one pack's worth of chunks out of a crowded data directory; `None` if there is nothing to do.
    fn make_way(&self, pass: &mut MovingPass) -> Result<Option<UpkeepOutcome>, WriteError> {
        if !self.space.is_crowded() {
            *pass = MovingPass::default();
            return Ok(None);
        }
        let held = self.db.read_now(|db| Ok(held_bytes(db)?))?;
        if pass.ended_with.is_some_and(|before| before.abs_diff(held) < WORTH_SEALING) {
            return Ok(None);
        }
        let mut worked = UpkeepOutcome { has_more: true, ..UpkeepOutcome::default() };
        if let Some(pack) =
            self.db.read_now(|db| SealedPack::next_on(db, DiskId::DATA_DIR, pass.after_pack))?
        {
            // A pack that fails must not hold up the others.
            pass.after_pack = pack.number;
            let moved = self.chunks.rewrite_pack(pack, WriteClass::Client);
            pass.has_failed |= moved.is_err();
            worked.unreadable = moved?.unreadable;
        } else if let Some(cursor) = self.chunks.seal_after(pass.after_loose)? {
            pass.after_loose = cursor;
        } else {
            // Chunks may have arrived behind the cursor, so only a pass that sealed nothing is the last.
            let is_last = pass.after_loose == 0 && !pass.has_failed;
            *pass = MovingPass { ended_with: is_last.then_some(held), ..MovingPass::default() };
            return Ok(None);
        }
        Ok(Some(worked))
    }

    fn next_to_compact(&self) -> Result<Option<SealedPack>, WriteError> {
        if let Some((disk, name)) = self.blobs.take_rotten_pack()
            && let Some(pack) = self.db.read_now(|db| SealedPack::named(db, disk, name))?
            && self.db.execute_now(move |db| Ok(pack.make_due(db)?))?
        {
            warn!(pack = %name, %disk, "a sealed pack is damaged: writing it again from its mirror");
            return Ok(Some(pack));
        }
        if self.space.lacks_headroom()?
            && let Some(pack) = self.db.read_now(SealedPack::most_wasteful)?
        {
            return Ok(Some(pack));
        }
        if let Some(pack) = self.db.read_now(SealedPack::due)? {
            return Ok(Some(pack));
        }
        // A found pack has lost its due time, which must not begin anew with each absence of its disk.
        let mut after = self.packs.after_found.lock();
        let found = self.db.read_now(|db| SealedPack::next_found(db, *after))?;
        *after = found.map_or(0, |pack| pack.number);
        let Some(pack) = found else { return Ok(None) };
        Ok(self.db.read_now(|db| is_judged(db, &pack))?.then_some(pack))
    }

    /// Rewrites a pack without its deleted chunks or its damage.
    fn compact(&self) -> Result<UpkeepOutcome, WriteError> {
        let Some(pack) = self.next_to_compact()? else { return Ok(UpkeepOutcome::default()) };
        let rewritten = self.chunks.compact_pack(pack);
        self.blobs.forget_rotten_pack(&pack);
        // A pack that is still there must not hold up the others.
        self.db.execute_now(move |db| Ok(pack.postpone(db)?))?;
        match rewritten {
            Ok(repacked) => Ok(UpkeepOutcome {
                has_more: true,
                unreadable: repacked.unreadable,
                ..UpkeepOutcome::default()
            }),
            // Health reports a full node.
            Err(WriteError::Full(SpaceShortage::Disk { .. })) => Ok(UpkeepOutcome::default()),
            Err(error) => Err(error),
        }
    }
}

/// Whether all members of a pack are known to be needed. Until then, a rewrite could take deleted chunks along.
fn is_judged(db: &Connection, pack: &SealedPack) -> Result<bool, DatabaseError> {
    let mut judge = Judge::new(db);
    for id in pack.members(db)? {
        if judge.kept(&id)?.is_none_or(|kept| kept.recovered || kept.dots.is_empty()) {
            return Ok(false);
        }
    }
    Ok(true)
}
