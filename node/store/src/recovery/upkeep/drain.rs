//! Moves chunks off a disk that is being drained or has turned read-only.
//!
//! A chunk is written to another disk, synced and read back, then its row is changed, then the old file is removed. A crash in
//! between leaves a second file, which the scan at the next start removes.
//!
//! A chunk that cannot be read stays, because it may be the last copy and readable later. The drain does not end until it has
//! moved or the replicator has replaced it.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::DiskId;
use kepler_chunks::disks::check_drain;
use kepler_chunks::disks::inventory::Role;
use kepler_chunks::disks::traffic::FAILED_AFTER;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use tracing::info;

use super::{Disks, UpkeepOutcome, chunks_on, stocks};
use crate::chunks::blobs::BlobLocation;
use crate::chunks::blobs::sealed::table::SealedPack;
use crate::chunks::{find, set_file};
use crate::disks::set::{Disk, DrainPass};
use crate::disks::space::capacity::SpaceReservation;
use crate::error::{DiskCommandError, DiskError, ReadError, SpaceShortage, WriteError};
use crate::layout::Layout;
use crate::threads::blocking;

/// Chunks that are moved in one step, one after another.
const MOVED_AT_ONCE: usize = 16;

/// The pause after a pass that has left chunks behind.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// What became of a chunk that was to be moved.
enum MoveOutcome {
    /// It is no longer on that disk.
    Away,
    /// Its file is corrupt, gone or unreadable.
    Damaged,
}

impl Disks {
    /// Refuses a drain whose chunks, with those of other drains, do not fit on the remaining disks.
    pub(super) async fn check_drain(&self, id: DiskId) -> Result<(), DiskCommandError> {
        let stocks = self.db.query(stocks).await.map_err(WriteError::from)?;
        let space = self.space.clone();
        let mut remaining = vec![blocking(move || space.measure()).await?];
        let mut leaving = Vec::new();
        for disk in self.blobs.disks().others() {
            let state = disk.state();
            if disk.id == id || state.is_being_emptied() {
                leaving.push((state.volume.device, stocks.get(&disk.id).map_or(0, |stock| stock.bytes)));
            } else if state.takes_chunks() {
                remaining.push(state.volume);
            }
        }
        check_drain(&leaving, &remaining, self.space.reserve())
            .map_err(|error| DiskCommandError::Refused(format!("the drain does not fit: {error}")))
    }

    /// Moves a few chunks off a disk, or ends its drain if none is left.
    pub(super) async fn drain_step(
        &self,
        disk: &Arc<Disk>,
        worked: &mut UpkeepOutcome,
    ) -> Result<(), WriteError> {
        // Read before the rows: a write that has ended by now has committed its row, and no new one begins.
        let from = disk.id;
        let before = disk.state();
        let mut pass = before.pass;
        if self.blobs.disks().now() < pass.not_before {
            return Ok(());
        }
        let ids = self.db.query(move |db| chunks_on(db, from, pass.after, MOVED_AT_ONCE)).await?;
        if ids.is_empty()
            && let Some(pack) =
                self.db.query(move |db| SealedPack::next_on(db, from, pass.after_pack)).await?
        {
            self.drain_pack(disk, pack, worked).await;
            return Ok(());
        }
        let is_empty = ids.is_empty() && pass.after.is_none() && pass.after_pack == 0;
        let mut stalled = None;
        for id in ids.iter().copied() {
            if !disk.state().is_being_emptied() {
                return Ok(());
            }
            let this = self.clone();
            let moving = self.blobs.run_locked(&id, move || this.move_file(id, from));
            match tokio::time::timeout(FAILED_AFTER, moving).await.map(|(_, moved)| moved) {
                Ok(Ok(MoveOutcome::Away)) => {}
                Ok(Ok(MoveOutcome::Damaged)) => {
                    pass.unreadable += 1;
                    worked.unreadable.push(id);
                }
                Ok(Err(error)) => stalled = Some(cause_of_stall(error)),
                // It hangs. The next step goes on with the chunk after it.
                Err(_) => {
                    (pass.after, pass.unreadable) = (Some(id), pass.unreadable + 1);
                    stalled = Some(format!("chunk {id} has not moved within {} s", FAILED_AFTER.as_secs()));
                }
            }
            if stalled.is_some() {
                break;
            }
            pass.after = Some(id);
        }
        // Unreadable chunks are reported no faster than the replicator can check them.
        worked.has_more |= !is_empty && stalled.is_none() && worked.unreadable.is_empty();
        if ids.is_empty() {
            // A chunk that is unreadable only once is no reason to call the drain stalled.
            let was_retry = pass.not_before > Instant::ZERO;
            let left = pass.unreadable;
            let now = self.blobs.disks().now();
            stalled = (left > 0 && was_retry)
                .then(|| format!("{left} of its chunks cannot be read, and no replacement was fetched yet"));
            pass = DrainPass {
                not_before: if left > 0 { now + RETRY_AFTER } else { Instant::ZERO },
                ..DrainPass::default()
            };
        } else if pass.unreadable > 0 {
            stalled = stalled.or(before.stalled);
        }
        disk.update(|state| (state.stalled, state.pass) = (stalled, pass));
        // A disk that has just been lost has no rows either, but it is not empty.
        let now = disk.state();
        let is_settled = before.writes == 0 && now.condition.is_readable() && !now.needs_scan;
        if is_empty && before.role == Role::Draining && is_settled {
            let watch = self.watch.clone();
            blocking(move || watch.set_role(from, Role::Drained, |role| role == Role::Draining)).await?;
            info!(path = %before.layout.root.display(), "a disk is drained");
        }
        Ok(())
    }

    /// Moves the chunks of one sealed pack to another disk.
    async fn drain_pack(&self, disk: &Disk, pack: SealedPack, worked: &mut UpkeepOutcome) {
        let chunks = self.chunks.clone();
        let class = self.space.class_outside_reserve();
        let moving = blocking(move || chunks.rewrite_pack(pack, class));
        let left = match tokio::time::timeout(FAILED_AFTER, moving).await {
            Ok(Ok(repacked)) => {
                worked.unreadable.extend(&repacked.unreadable);
                repacked.unreadable.len() as u64
            }
            Ok(Err(error)) => return disk.update(|state| state.stalled = Some(cause_of_stall(error))),
            // It hangs. The next step goes on with the pack after it.
            Err(_) => pack.chunks,
        };
        worked.has_more |= left == 0;
        disk.update(|state| {
            state.pass.after_pack = pack.number;
            state.pass.unreadable += left;
            if state.pass.unreadable == 0 {
                state.stalled = None;
            }
        });
    }

    /// Moves one chunk's file to another disk. Blocks. The caller holds the chunk's lock.
    fn move_file(&self, id: ChunkId, from: DiskId) -> Result<MoveOutcome, WriteError> {
        let Some(held) = self.db.read_now(|db| find(db, &id))?.filter(|held| held.disk == from) else {
            return Ok(MoveOutcome::Away);
        };
        let chunk = match self.chunks.read_verified(id) {
            Ok(chunk) => chunk,
            Err(ReadError::Database(error)) => return Err(error.into()),
            Err(ReadError::Io(error)) if error.is_transient() => return Err(WriteError::Io(error)),
            Err(ReadError::Missing(_) | ReadError::Corrupt(_) | ReadError::Io(_)) => {
                return Ok(MoveOutcome::Damaged);
            }
        };
        let size = chunk.bytes().len() as u64;
        let written = self.space.outside_reserve().on_a_disk(&id, held.on_disk, |claim| {
            // The chunk already counts against `CAPACITY`.
            let mut sink = self.blobs.create(claim, id, size, true, SpaceReservation::default())?;
            // So that it is read back from the disk.
            sink.leave_uncached();
            // The file keeps its form, so that it takes the room which the drain was checked for.
            sink.set_compression(held.on_disk != held.size);
            sink.write(std::slice::from_ref(chunk.bytes()))?;
            self.blobs.finish(sink)
        })?;
        let to = written.disk;
        let new_size = written.size;
        if let Err(error) = self.blobs.read(id, &BlobLocation::File(to)) {
            self.blobs.disks().update(to, |state| state.needs_scan = true);
            let path = self
                .blobs
                .disks()
                .readable(to)
                .map_or_else(|| Layout::relative(&id).into(), |layout| layout.chunk(&id));
            return Err(DiskError::when("read back", &path)(std::io::Error::other(error)).into());
        }
        match self.db.execute_now(move |db| set_file(db, &id, to, new_size)) {
            // The old disk was lost meanwhile, and the row with it. A scan gives the new file one.
            Ok(Some(disk)) if disk == to => self.blobs.disks().update(to, |state| state.needs_scan = true),
            Ok(superfluous) => {
                superfluous.into_iter().for_each(|disk| self.blobs.remove_second_file(id, disk))
            }
            Err(error) => {
                self.blobs.disks().update(to, |state| state.needs_scan = true);
                return Err(error.into());
            }
        }
        Ok(MoveOutcome::Away)
    }
}

fn cause_of_stall(error: WriteError) -> String {
    match error {
        WriteError::Full(SpaceShortage::Disk { .. }) => {
            "the other disks have no room for its chunks".to_owned()
        }
        error => format!("{:#}", anyhow::Error::new(error)),
    }
}
