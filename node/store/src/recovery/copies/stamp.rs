//! Notes on a chunk disk which writes the database knows, so that a restore is noticed without a newer copy.
//!
//! The stamp is renewed only after a file has changed, and on one disk. So an idle node wakes no disk, and a restore that loses
//! no change of a file causes no warning. A stamp with writes that the database lacks stays until a start has recorded that.

use std::fs;

use anyhow::{Context as _, Result};
use kepler_api::DiskId;
use kepler_catalog::database_copy::{CopyRelation, DatabaseState};
use kepler_catalog::seen::Seen;
use kepler_chunks::disks::LITTLE;
use minicbor::{Decode, Encode};
use rusqlite::Connection;

use crate::catalog::{CatalogMemory, SqlStorage};
use crate::chunks::blobs::Blobs;
use crate::database::columns::{encode, meta, one, set_meta, unseal};
use crate::database::schema::in_snapshot;
use crate::disks::set::Disk;
use crate::error::DatabaseError;
use crate::layout::{if_there, replace_file};
use crate::recovery::upkeep::Disks;
use crate::threads::blocking;

/// The state of a node's database after its last change of a file.
#[derive(Encode, Decode)]
#[cbor(map)]
struct DatabaseStamp {
    #[n(0)]
    node: Option<String>,
    /// The random tag of that change in the change feed.
    #[n(1)]
    change: i64,
    #[n(2)]
    state: DatabaseState,
}

impl DatabaseStamp {
    /// The present stamp, if a file has changed after this row of the feed. System names sort first.
    fn after(db: &Connection, row: i64) -> Result<Option<Self>, DatabaseError> {
        let sql =
            "SELECT tag FROM changes WHERE number > ?1 AND name >= char(2) ORDER BY number DESC LIMIT 1";
        let Some(change) = one(db, sql, [row], |row| Ok(row.get(0)?))? else { return Ok(None) };
        Ok(Some(Self { node: meta(db, "node")?, change, state: state_of(db)? }))
    }

    /// The stamp of a readable chunk disk. Blocks.
    fn read(disk: &Disk) -> Result<Option<Self>> {
        let state = disk.state();
        if disk.id == DiskId::DATA_DIR || !state.condition.is_readable() {
            return Ok(None);
        }
        let _turn = disk.enter()?;
        let Some(bytes) = if_there(fs::read(state.layout.database_stamp()))? else { return Ok(None) };
        Ok(Some(minicbor::decode(unseal(&bytes).context("it is damaged")?)?))
    }

    /// Whether it has writes that `db` lacks, and no start has recorded that.
    fn is_ahead(&self, db: &Connection, disk: DiskId) -> Result<bool, DatabaseError> {
        Ok(self.node == meta(db, "node")?
            && meta(db, &recorded_key(disk))? != Some(self.change)
            && CopyRelation::between(&self.state, &state_of(db)?).is_newer())
    }
}

fn recorded_key(disk: DiskId) -> String {
    format!("stamp_recorded_of_{disk}")
}

fn state_of(db: &Connection) -> Result<DatabaseState, DatabaseError> {
    let mut memory = CatalogMemory::default();
    let storage = SqlStorage::new(db, &mut memory);
    DatabaseState::of(&storage).map_err(|error| storage.cause(error))
}

/// At a start: records the stamps that are ahead of the database, and returns whether there were any.
pub(crate) fn record_later_stamps(db: &Connection, blobs: &Blobs) -> Result<bool, DatabaseError> {
    let mut has_any = false;
    for disk in blobs.disks().others() {
        // The scan of the disk reports a stamp that cannot be read.
        if let Ok(Some(stamp)) = DatabaseStamp::read(&disk)
            && stamp.is_ahead(db, disk.id)?
        {
            set_meta(db, &recorded_key(disk.id), stamp.change)?;
            has_any = true;
        }
    }
    Ok(has_any)
}

/// Whether the stamps show that the database has the last change of a file. A full or absent disk leaves that open.
pub(super) fn are_all_covered(db: &Connection, blobs: &Blobs) -> Result<bool, DatabaseError> {
    let ours = state_of(db)?;
    let mut has_any = false;
    for disk in blobs.disks().others() {
        if !takes_stamp(&disk) {
            return Ok(false);
        }
        match DatabaseStamp::read(&disk) {
            Ok(None) => {}
            Ok(Some(stamp)) if CopyRelation::between(&stamp.state, &ours) == CopyRelation::Covered => {
                has_any = true
            }
            Ok(Some(_)) | Err(_) => return Ok(false),
        }
    }
    Ok(has_any)
}

/// The writes of a disk's stamp, if it is ahead of the database. Blocks.
pub(super) fn writes_if_ahead(db: &Connection, disk: &Disk) -> Result<Option<Seen>> {
    let Some(stamp) = DatabaseStamp::read(disk)? else { return Ok(None) };
    let is_ahead = in_snapshot(db, |db| stamp.is_ahead(db, disk.id))?;
    Ok(is_ahead.then_some(stamp.state.writes))
}

impl Disks {
    /// Renews the stamp on the first working chunk disk, if a file has changed. Otherwise it touches no chunk disk.
    ///
    /// # Errors
    /// The database or that disk failed; the earlier stamp stays.
    pub async fn renew_database_stamp(&self) -> Result<()> {
        let Some(disk) = self.blobs.disks().others().into_iter().find(|disk| takes_stamp(disk)) else {
            return Ok(());
        };
        let stamped = disk.state().stamped_change;
        let read = move |db: &Connection| {
            let end: i64 =
                db.query_row("SELECT coalesce(max(number), 0) FROM changes", [], |row| row.get(0))?;
            Ok((end, DatabaseStamp::after(db, stamped)?))
        };
        let (end, stamp) = self.db.query(move |db| in_snapshot(db, read)).await?;
        if let Some(stamp) = stamp {
            let this = self.clone();
            let target = disk.clone();
            let written = blocking(move || this.write_stamp(&target, &stamp)).await;
            written.with_context(|| format!("renew {}", disk.state().layout.database_stamp().display()))?;
        }
        disk.update(|state| state.stamped_change = end);
        Ok(())
    }

    /// Blocks.
    fn write_stamp(&self, disk: &Disk, stamp: &DatabaseStamp) -> Result<()> {
        if let Some(old) = DatabaseStamp::read(disk)? {
            let is_ahead = self.db.read_now(|db| in_snapshot(db, |db| old.is_ahead(db, disk.id)))?;
            if is_ahead || old.change == stamp.change {
                return Ok(());
            }
        }
        let _turn = disk.enter()?;
        anyhow::ensure!(disk.confirm_mounted(), "the disk is no longer mounted");
        replace_file(&disk.state().layout.database_stamp(), 0o600, &encode(stamp))
            .inspect_err(|_| disk.suspect())?;
        Ok(())
    }
}

fn takes_stamp(disk: &Disk) -> bool {
    let state = disk.state();
    state.takes_chunks() && state.volume.free >= LITTLE && !state.is_suspect && !disk.has_hung_operation()
}
