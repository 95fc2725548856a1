//! Compares the sealed packs on all disks with the database, after a start and whenever a disk comes or goes.
//!
//! An unknown pack is indexed. A pack that is away is written anew from a mirror once repair no longer waits for its disk.
//! Without a mirror its chunks count as lost, until the pack or a mirror is found again.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use kepler_api::DiskId;
use kepler_chunks::disks::reserve::WriteClass;
use kepler_types::chunk::{Chunk, ChunkId};
use rusqlite::Connection;
use tracing::warn;

use super::{Disks, drop_row};
use crate::chunks::blobs::Blobs;
use crate::chunks::blobs::sealed::file::{self, PackFile};
use crate::chunks::blobs::sealed::table::SealedPack;
use crate::chunks::repack::FoundPack;
use crate::disks::set::Disk;
use crate::error::DatabaseError;
use crate::recovery::copies::mirrors::missed_slots;

#[derive(Default)]
pub(super) struct SurveyOutcome {
    /// Chunks were found or lost.
    pub has_changed: bool,
    /// Something has failed or has to wait.
    pub is_unfinished: bool,
}

/// Indexes all packs for a new database. What cannot be read is left to the survey, which reports it.
pub fn index_packs(db: &Connection, blobs: &Blobs) -> Result<(), DatabaseError> {
    for disk in blobs.disks().all().iter().filter(|disk| disk.state().condition.is_readable()) {
        for name in list(disk).unwrap_or_default() {
            if let Ok(found) = read(blobs, disk, name) {
                found.enter(db)?;
            }
        }
    }
    Ok(())
}

fn list(disk: &Disk) -> Result<BTreeSet<ChunkId>> {
    ensure!(!disk.has_hung_operation(), "the disk does not respond");
    let _turn = disk.enter()?;
    let names = file::list(&disk.state().layout)?;
    ensure!(disk.confirm_mounted(), "the disk is no longer mounted");
    Ok(names)
}

/// Reads an unknown pack, or its mirror if it is damaged.
fn read(blobs: &Blobs, disk: &Disk, name: ChunkId) -> Result<FoundPack> {
    let found = read_file(disk, name);
    if found.as_ref().is_ok_and(|found| !found.is_damaged) {
        return found;
    }
    if let Some(mirror) = blobs.intact_mirror(name) {
        warn!(pack = %name, disk = %disk.id, "a sealed pack is damaged or unreadable: using its mirror");
        return Ok(FoundPack::mirrored(disk.id, mirror));
    }
    let found = found?;
    warn!(pack = %name, disk = %disk.id, chunks = found.wanted.len(), "a sealed pack is damaged: using its intact chunks");
    Ok(found)
}

fn read_file(disk: &Disk, name: ChunkId) -> Result<FoundPack> {
    let _turn = disk.enter()?;
    let state = disk.state();
    if state.is_writable() {
        file::make_durable(&state.layout)?;
    }
    Ok(FoundPack::verify(disk.id, PackFile::read(&state.layout, name)?))
}

impl Disks {
    /// Blocks.
    pub(super) fn survey(&self) -> Result<SurveyOutcome, DatabaseError> {
        let mut surveyed = SurveyOutcome::default();
        let mut failure = None;
        // Unknown packs come first: they may have the chunks of those that an old database misses.
        let mut present = BTreeMap::<DiskId, BTreeSet<ChunkId>>::new();
        for disk in self.blobs.disks().all().iter().filter(|disk| disk.state().condition.is_readable()) {
            let root = disk.state().layout.root;
            let names = list(disk).unwrap_or_else(|error| {
                failure = Some(error.context(format!("list those of {}", root.display())));
                BTreeSet::new()
            });
            for name in &names {
                let indexed = self.index_pack(disk, *name, &mut surveyed);
                failure =
                    indexed.with_context(|| format!("index {name} in {}", root.display())).err().or(failure);
            }
            present.insert(disk.id, names);
        }
        let mut after = 0;
        while let Some(pack) = self.db.read_now(|db| SealedPack::after(db, after))? {
            after = pack.number;
            if !present.get(&pack.disk).is_some_and(|names| names.contains(&pack.name)) {
                let replaced = self.replace_pack(pack, &mut surveyed);
                failure = replaced.with_context(|| format!("replace {}", pack.name)).err().or(failure);
            }
        }
        for disk in self.blobs.disks().others().iter().filter(|disk| disk.state().condition.is_readable()) {
            failure = self.search_mirrors(disk, &mut surveyed).err().or(failure);
        }
        if let Some(error) = failure {
            warn!("could not check all sealed packs: {error:#}");
            surveyed.is_unfinished = true;
        }
        Ok(surveyed)
    }

    fn index_pack(&self, disk: &Disk, name: ChunkId, surveyed: &mut SurveyOutcome) -> Result<()> {
        let _lock = self.blobs.lock_all(&[name]);
        if self.db.read_now(|db| SealedPack::named(db, disk.id, name))?.is_some() {
            return Ok(());
        }
        let mut found = read(&self.blobs, disk, name)?;
        found.wanted.retain(|slot| self.chunks.read_verified(slot.id).is_err());
        surveyed.has_changed |= !found.wanted.is_empty();
        Ok(self.chunks.enter_found(found)?)
    }

    /// Restores lost chunks from the mirrors on a disk.
    fn search_mirrors(&self, disk: &Disk, surveyed: &mut SurveyOutcome) -> Result<()> {
        let mirrors = disk.state().layout.of_copies();
        ensure!(!disk.has_hung_operation(), "{} does not respond", mirrors.root.display());
        let turn = disk.enter()?;
        let names =
            file::list(&mirrors).with_context(|| format!("list those of {}", mirrors.root.display()))?;
        drop(turn);
        let mut outcome = Ok(());
        for name in names {
            if !self.db.read_now(|db| SealedPack::is_indexed(db, name))? {
                let restored = self.restore_from_mirror(disk, name, surveyed);
                outcome = outcome
                    .and(restored.with_context(|| format!("restore {name} from {}", mirrors.root.display())));
            }
        }
        outcome
    }

    fn restore_from_mirror(&self, disk: &Disk, name: ChunkId, surveyed: &mut SurveyOutcome) -> Result<()> {
        let layout = disk.state().layout;
        let path = layout.of_copies().sealed_pack(&name);
        let turn = disk.enter()?;
        let mut chunks = Vec::new();
        let mut outcome = Ok(());
        for slot in missed_slots(&self.db, &layout, &name)? {
            match file::read_slot(&path, slot.offset, slot.size) {
                Ok(bytes) => chunks.extend(Chunk::verify(slot.id, bytes.into())),
                Err(error) => outcome = Err(error.into()),
            }
        }
        drop(turn);
        if !chunks.is_empty() {
            warn!(path = %path.display(), chunks = chunks.len(), "restoring lost chunks from the mirror of a sealed pack");
            self.chunks.restore(chunks)?;
            surveyed.has_changed = true;
        }
        outcome
    }

    /// Deals with a pack that was not listed.
    fn replace_pack(&self, pack: SealedPack, surveyed: &mut SurveyOutcome) -> Result<()> {
        let disks = self.blobs.disks();
        let home = disks.get(pack.disk).filter(|disk| disk.state().condition.is_readable());
        if let Some(disk) = &home {
            ensure!(!disk.has_hung_operation(), "its disk does not respond");
            let _turn = disk.enter()?;
            // It may have been written since the listing.
            if std::fs::exists(disk.state().layout.sealed_pack(&pack.name))? {
                return Ok(());
            }
            ensure!(disk.confirm_mounted(), "its disk is no longer mounted");
        }
        let has_mirror = pack.chunks > 0 && self.blobs.has_mirror(&pack.name);
        // The disk that is awaited may have the pack or its mirror.
        if disks.repair_wait().is_some() && (has_mirror || home.is_some()) {
            surveyed.is_unfinished = true;
            return Ok(());
        }
        if has_mirror && self.chunks.rewrite_pack(pack, WriteClass::Copy)?.number == Some(pack.number) {
            return Ok(());
        }
        let lost = self.db.execute_now(move |db| {
            let Some(pack) = SealedPack::named(db, pack.disk, pack.name)? else { return Ok(0) };
            let members = pack.members(db)?;
            members.iter().try_for_each(|id| drop_row(db, id))?;
            pack.delete(db)?;
            Ok(members.len())
        })?;
        if lost > 0 {
            warn!(pack = %pack.name, disk = %pack.disk, chunks = lost, "a sealed pack is missing: its chunks are fetched again");
            surveyed.has_changed = true;
        }
        Ok(())
    }
}
