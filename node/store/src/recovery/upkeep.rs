//! Several disks in one node: their status, the operator's commands, and the upkeep of the column `chunks.disk`.
//!
//! The node calls [`Disks::check`] and [`Disks::work`] regularly. Neither keeps anything in memory that a restart would not find
//! again. Invariants:
//!
//! - A disk that cannot be read loses its rows, but its chunks keep their references. To all other parts they are then chunks
//!   that have to be fetched again, like quarantined ones, once the repair delay is over.
//! - A disk is scanned at each start and whenever it comes back (`scan`), so no file stays without a row for ever.
//! - A file is removed only after the chunk's other file was read and verified, and the row that names that one is committed
//!   (`drain`, `scan`).

mod adopt;
mod drain;
mod packs;
mod scan;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::{DiskAction, DiskId, DiskRequest, DiskState, DiskStatus};
use kepler_chunks::disks;
use kepler_chunks::disks::LITTLE;
use kepler_chunks::disks::inventory::{Role, reported_state};
use kepler_types::chunk::ChunkId;
use rusqlite::{Connection, params};
use tracing::{info, warn};

pub(crate) use self::packs::PackWork;
pub(crate) use self::scan::index_unknown_disks;
pub(crate) use self::survey::index_packs;
use crate::chunks::blobs::Blobs;
use crate::chunks::derived::forget_chunk;
use crate::chunks::references::References;
use crate::chunks::{StoredChunks, forget_lost};
use crate::database::Database;
use crate::database::columns::{all, chunk_at, saturate, unsigned_at};
use crate::disks::inherited;
use crate::disks::set::Adoption;
use crate::disks::space::Space;
use crate::disks::watch::DiskWatch;
use crate::error::{DatabaseError, DiskCommandError, WriteError};
use crate::layout::Layout;
use crate::threads::blocking;

/// Rows of a lost disk that are dropped in one transaction.
const DROPPED_AT_ONCE: usize = 500;

/// The chunks that have their file or sealed pack on one disk.
#[derive(Clone, Copy, Debug, Default)]
struct Stock {
    chunks: u64,
    bytes: u64,
}

/// The result of one step of [`Disks::work`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpkeepOutcome {
    /// The next step can follow at once.
    pub has_more: bool,
    /// Chunks were found or lost, so the replicator should look again.
    pub holdings_changed: bool,
    /// Chunks that were to be moved and could not be read. They stay until the replicator has replaced them.
    pub unreadable: Vec<ChunkId>,
}

/// The disks of this node; cheap to clone.
#[derive(Clone)]
pub struct Disks {
    pub(crate) db: Database,
    pub(crate) blobs: Arc<Blobs>,
    pub(crate) watch: Arc<DiskWatch>,
    pub(crate) space: Space,
    pub(crate) chunks: StoredChunks,
    pub(crate) references: References,
    pub(crate) packs: Arc<PackWork>,
}

impl Disks {
    /// Whether there is any disk or listed folder beside the data directory.
    pub fn has_several(&self) -> bool {
        !self.watch.report().conditions.is_empty()
    }

    /// Whether [`Disks::work`] can have anything to do.
    pub fn needs_work(&self) -> bool {
        self.has_several() || self.packs.is_needed
    }

    /// Whether a disk that is not drained cannot be read or written. The node then has less space than it is meant to.
    pub fn has_outage(&self) -> bool {
        self.blobs.disks().has_outage()
    }

    /// Whether a disk that is not drained cannot be read.
    pub fn has_unreadable(&self) -> bool {
        self.blobs.disks().has_unreadable()
    }

    /// Whether a readable disk may have chunks that are not indexed. After a scan this holds until the next [`Disks::work`],
    /// so that its caller can first report what was found.
    pub fn awaits_scan(&self) -> bool {
        let mut states = self.blobs.disks().all().into_iter().map(|disk| disk.state());
        self.has_several()
            && states.any(|state| state.condition.is_readable() && (state.needs_scan || state.is_scanning))
    }

    /// How much longer repair waits for a disk that cannot be read, or for its scan; `None` if it does not wait.
    pub fn repair_wait(&self) -> Option<Duration> {
        self.blobs.disks().repair_wait()
    }

    /// The default `CAPACITY`.
    ///
    /// # Errors
    /// The data directory cannot be measured.
    pub async fn default_capacity(&self) -> Result<u64, WriteError> {
        let space = self.space.clone();
        let mut present = vec![blocking(move || space.measure()).await?];
        let others = self.blobs.disks().others().into_iter().map(|disk| disk.state());
        present.extend(
            others
                .filter(|disk| disk.condition.is_readable() && disk.role == Role::InUse)
                .map(|disk| disk.volume),
        );
        Ok(disks::capacity(&present, &self.watch.report().absent))
    }

    /// Examines the disks, and drops the rows of those that cannot be read. Returns whether the replicator should look again.
    ///
    /// # Errors
    /// The database failed; the next call goes on.
    pub async fn check(&self) -> Result<bool, DatabaseError> {
        let watch = self.watch.clone();
        let blobs = self.blobs.clone();
        let check = move || {
            let has_changed = watch.check();
            if has_changed {
                // An open file would keep serving a disk that is gone.
                blobs.close_files();
            }
            has_changed
        };
        let mut has_changed = blocking(check).await;
        if has_changed {
            self.packs.ask_for_survey();
        }
        for disk in self.db.query(stocks).await?.into_keys() {
            let mut dropped = 0;
            while self.blobs.disks().readable(disk).is_none() {
                match self.db.execute(move |db| drop_rows(db, disk)).await? {
                    0 => break,
                    rows => dropped += rows,
                }
            }
            if dropped > 0 {
                warn!(%disk, chunks = dropped, "a disk cannot be read: its chunks are fetched again after the repair delay");
                // A command may have brought it back meanwhile.
                self.blobs.disks().update(disk, |state| state.needs_scan = true);
                has_changed = true;
            }
        }
        Ok(has_changed)
    }

    /// Takes one step of the background work: scans a disk that needs it, completes an adoption, or moves a few chunks off
    /// the disks that are being emptied. If there is none of that, it moves small chunks.
    ///
    /// # Errors
    /// The database or the data directory failed; a later call tries again.
    pub async fn work(&self) -> anyhow::Result<UpkeepOutcome> {
        let mut worked = UpkeepOutcome::default();
        for disk in self.blobs.disks().all() {
            // A scan that hangs would hold up the work on all disks.
            if !disk.has_hung_operation()
                && disk.update(|state| {
                    state.is_scanning =
                        state.condition.is_readable() && std::mem::take(&mut state.needs_scan);
                    state.is_scanning
                })
            {
                let this = self.clone();
                let scanned = disk.clone();
                let (found, has_adopted_folder) =
                    blocking(move || (this.scan(&scanned), inherited::is_adopted(&scanned.state().layout)))
                        .await;
                worked.holdings_changed |=
                    found.inspect_err(|_| disk.update(|state| state.needs_scan = true))? > 0;
                self.packs.ask_for_survey();
                worked.holdings_changed |= self.survey_if_due().await?;
                disk.update(|state| {
                    if !state.needs_scan {
                        state.outage.handle_scan()
                    }
                    // A disk that has come back is looked at anew.
                    state.adoption = has_adopted_folder.then(Adoption::default);
                });
                if worked.holdings_changed {
                    return Ok(UpkeepOutcome { has_more: true, ..worked });
                }
            }
            worked.holdings_changed |= self.adoption_step(&disk).await;
            if disk.state().is_being_emptied() {
                self.drain_step(&disk, &mut worked).await?;
            }
        }
        worked.holdings_changed |= self.survey_if_due().await?;
        if worked == UpkeepOutcome::default() { self.pack_step().await } else { Ok(worked) }
    }

    /// The state of each disk as of the last check, the data directory first.
    pub async fn status(&self) -> Result<Vec<DiskStatus>, WriteError> {
        let space = self.space.clone();
        let reserve = self.space.reserve();
        let volume = blocking(move || space.measure()).await?;
        let (stocks, in_data_dir) = self.db.query(|db| Ok((stocks(db)?, stock_of_data_dir(db)?))).await?;
        let root = &self.blobs.layout().root;
        let mut all = vec![DiskStatus {
            id: Some(DiskId::DATA_DIR),
            path: std::path::absolute(root).as_ref().unwrap_or(root).to_string_lossy().into_owned(),
            state: reported_state(DiskState::Ok, Role::InUse, volume.room(reserve) < LITTLE),
            chunks: in_data_dir.chunks,
            bytes: in_data_dir.bytes,
            free: volume.free,
            size: volume.size,
            ..DiskStatus::default()
        }];
        let mut report = self.watch.report();
        for condition in report.conditions {
            let state = condition.id.and_then(|id| self.blobs.disks().get(id)).map(|disk| disk.state());
            let stock = condition.id.and_then(|id| stocks.get(&id)).copied().unwrap_or_default();
            let volume = condition.volume.unwrap_or_default();
            let role = state.as_ref().map_or(Role::InUse, |state| state.role);
            let reported = reported_state(condition.state, role, volume.room(reserve) < LITTLE);
            let readable = state.as_ref().filter(|state| state.condition.is_readable());
            let adopted = readable.and_then(|state| state.adoption.as_ref()).map(Adoption::report);
            let copy_failure =
                readable.filter(|state| state.takes_chunks()).and_then(|state| state.copy_failure.clone());
            let stalled = state.filter(|state| state.is_being_emptied()).and_then(|state| state.stalled);
            all.push(DiskStatus {
                id: condition.id,
                path: condition.path,
                state: reported,
                detail: stalled.or(condition.detail.filter(|_| reported.is_fault())),
                chunks: stock.chunks,
                bytes: stock.bytes,
                free: volume.free,
                size: volume.size,
                warning: condition.id.and_then(|id| report.warnings.remove(&id)),
                copy_failure: copy_failure.map(|failure| failure.cause),
                adopted,
            });
        }
        Ok(all)
    }

    /// Carries out an operator's command. On success it is durable; a drain then goes on in the background.
    ///
    /// # Errors
    /// See [`DiskCommandError`]; nothing has changed.
    pub async fn command(&self, request: DiskRequest) -> Result<(), DiskCommandError> {
        let all = self.status().await?;
        // A missing disk can share its path with the one that is mounted there now.
        let is_present =
            |disk: &DiskStatus| disk.id.is_some_and(|id| self.blobs.disks().readable(id).is_some());
        let wants_present = matches!(request.action, DiskAction::Drain | DiskAction::Resume);
        let Some(disk) = all
            .iter()
            .filter(|disk| disk.is_named(&request.disk))
            .min_by_key(|disk| is_present(disk) != wants_present)
        else {
            let known = all.iter().map(|disk| disk.path.as_str()).collect::<Vec<_>>().join(", ");
            return Err(DiskCommandError::Unknown { wanted: request.disk, known });
        };
        let watch = self.watch.clone();
        let path = disk.path.clone();
        let refused = |why: &str| Err(DiskCommandError::Refused(format!("{} {why}", disk.path)));
        match (request.action, disk.id) {
            (_, Some(DiskId::DATA_DIR)) => {
                return refused(
                    "is the data directory, which holds the database: to empty it, use `kepler cluster leave`",
                );
            }
            (DiskAction::Replace, _) => blocking(move || watch.replace(&path, request.force)).await?,
            (DiskAction::Adopt, _) if disk.state == DiskState::Unlisted => {
                return refused("is not in CHUNK_DIRS");
            }
            (DiskAction::Adopt, _) => self.adopt(path).await?,
            (_, None) => return refused("holds no disk of this node: take it out of CHUNK_DIRS"),
            (DiskAction::Forget, _) if is_present(disk) => {
                return refused(match disk.state {
                    DiskState::Drained => "is drained: take it out of CHUNK_DIRS",
                    DiskState::Draining => "is being drained: wait for that, then take it out of CHUNK_DIRS",
                    _ => "can still be read: use `kepler disk drain`, which keeps its chunks",
                });
            }
            (DiskAction::Forget, Some(id)) => blocking(move || watch.forget(id)).await?,
            (DiskAction::Drain, _) if !is_present(disk) => {
                return refused("cannot be read: bring it back, or give it up with `kepler disk forget`");
            }
            (DiskAction::Drain, Some(id)) => {
                self.check_drain(id).await?;
                self.blobs.disks().update(id, |state| (state.stalled, state.pass) = Default::default());
                blocking(move || watch.set_role(id, Role::Draining, |role| role == Role::InUse)).await?;
            }
            (DiskAction::Resume, Some(id)) => {
                blocking(move || watch.set_role(id, Role::InUse, |_| true)).await?
            }
        }
        self.packs.ask_for_survey();
        info!(path = disk.path, action = ?request.action, "an operator changed a disk");
        Ok(())
    }

    async fn adopt(&self, path: String) -> Result<(), DiskCommandError> {
        let watch = self.watch.clone();
        let blobs = self.blobs.clone();
        blocking(move || {
            adopt::adopt(&Layout { root: path.into() }, watch.node, blobs.layout(), blobs.disks())?;
            watch.check();
            Ok(())
        })
        .await
    }
}

/// The stock of each disk that has rows, except the data directory.
fn stocks(db: &Connection) -> Result<BTreeMap<DiskId, Stock>, DatabaseError> {
    let rows = all(db, "SELECT id, chunks, bytes FROM disks WHERE chunks > 0", [], |row| {
        Ok((DiskId(row.get(0)?), Stock { chunks: unsigned_at(row, 1)?, bytes: unsigned_at(row, 2)? }))
    })?;
    Ok(rows.into_iter().collect())
}

/// What the data directory holds, small chunks included.
fn stock_of_data_dir(db: &Connection) -> rusqlite::Result<Stock> {
    let sql = "SELECT totals.chunks - (SELECT coalesce(sum(disks.chunks), 0) FROM disks),
         totals.bytes - (SELECT coalesce(sum(disks.bytes), 0) FROM disks) FROM totals";
    db.prepare_cached(sql)?
        .query_row([], |row| Ok(Stock { chunks: unsigned_at(row, 0)?, bytes: unsigned_at(row, 1)? }))
}

/// The chunks after `after` on a disk other than the data directory, without those that are being deleted.
fn chunks_on(
    db: &Connection,
    disk: DiskId,
    after: Option<ChunkId>,
    limit: usize,
) -> Result<Vec<ChunkId>, DatabaseError> {
    // SQLite uses the partial index only if the query repeats its condition.
    let sql = "SELECT id FROM chunks INDEXED BY chunks_on_disks
         WHERE disk > 0 AND disk = ?1 AND id > ?2 AND gone = 0 ORDER BY id LIMIT ?3";
    let after = after.map_or_else(String::new, |id| id.to_string());
    all(db, sql, params![disk.0, after, saturate(limit)], |row| chunk_at(row, 0))
}

/// Drops some rows of a disk, and returns how many.
fn drop_rows(db: &Connection, disk: DiskId) -> Result<usize, DatabaseError> {
    let ids = chunks_on(db, disk, None, DROPPED_AT_ONCE)?;
    ids.iter().try_for_each(|id| drop_row(db, id))?;
    Ok(ids.len())
}

/// Drops the row of a chunk whose disk or pack is lost.
pub(super) fn drop_row(db: &Connection, id: &ChunkId) -> Result<(), DatabaseError> {
    forget_lost(db, id)?;
    ["surplus", "unreferenced"].iter().try_for_each(|table| forget_chunk(db, table, id))?;
    Ok(())
}
