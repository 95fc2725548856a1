//! The mirrors of sealed packs that the database copies on one disk share. Each is written once.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result};
use kepler_types::chunk::ChunkId;
use rusqlite::Connection;
use tracing::warn;

use super::Step;
use crate::chunks::blobs::Blobs;
use crate::chunks::blobs::sealed::file::{self, PackFile, Slot};
use crate::chunks::blobs::sealed::table::SealedPack;
use crate::chunks::references::Judge;
use crate::database::Database;
use crate::error::DatabaseError;
use crate::layout::{Layout, if_there};
use crate::recovery::offline::{OfflineDatabase, database_copies};

/// Each mirror is verified with one of so many copies.
pub(crate) const VERIFIED_EVERY: u8 = 16;

/// The mirrors of a disk, while it gets a copy.
pub(super) struct Mirrors<'a> {
    disk: &'a Layout,
    present: BTreeSet<ChunkId>,
    /// Counts the disk's copies.
    round: u8,
    step: Step<'a>,
}

impl<'a> Mirrors<'a> {
    pub fn list(disk: &'a Layout, round: u8, step: Step<'a>) -> Result<Self> {
        let _turn = step()?;
        let present = file::list(&disk.of_copies()).context("list the mirrors of packs")?;
        if !present.is_empty() {
            // A crash may have interrupted the last one.
            file::make_durable(&disk.of_copies())?;
        }
        Ok(Self { disk, present, round, step })
    }

    /// The bytes of the packs of a database that have no mirror yet.
    pub fn lacking_bytes(&self, db: &Connection) -> Result<u64, DatabaseError> {
        let mut bytes = 0;
        let mut after = 0;
        while let Some(pack) = SealedPack::after(db, after)? {
            after = pack.number;
            if pack.chunks > 0 && !self.present.contains(&pack.name) {
                bytes += pack.total;
            }
        }
        Ok(bytes)
    }

    /// Gives a pack its mirror. Returns `false` if it needs one, and is damaged or gone.
    pub fn provide(&self, pack: &SealedPack, blobs: &Blobs) -> Result<bool> {
        let mirrors = self.disk.of_copies();
        let path = mirrors.sealed_pack(&pack.name);
        if self.present.contains(&pack.name) {
            if pack.name.digest()[0] % VERIFIED_EVERY != self.round % VERIFIED_EVERY {
                return Ok(true);
            }
            let _turn = (self.step)()?;
            if PackFile::read(&mirrors, pack.name).is_ok_and(|mirror| mirror.is_intact()) {
                return Ok(true);
            }
            warn!(path = %path.display(), "the mirror of a sealed pack is damaged: writing it again");
        }
        let Some(file) = blobs.read_pack(pack).ok().filter(PackFile::is_intact) else { return Ok(false) };
        let _turn = (self.step)()?;
        let temporary = self.disk.chunks().join("mirror.tmp");
        file.write(&temporary, &mirrors).with_context(|| format!("write {}", path.display()))?;
        Ok(true)
    }
}

/// The chunks in a mirror on `disk` that the node needs and lacks.
pub(crate) fn missed_slots(db: &Database, disk: &Layout, name: &ChunkId) -> Result<Vec<Slot>> {
    let slots = if_there(file::slots(&disk.of_copies().sealed_pack(name), ""))?.unwrap_or_default();
    Ok(db.read_now(|db| {
        let mut judge = Judge::new(db);
        let mut missed = Vec::new();
        for slot in &slots {
            if judge.is_missed(&slot.id)? {
                missed.push(*slot);
            }
        }
        Ok(missed)
    })?)
}

/// Deletes the mirrors that neither the node nor a copy on the disk needs. A copy that cannot be read may need any.
pub(super) fn remove_unused(db: &Database, disk: &Layout) -> Result<()> {
    let mut unused = file::list(&disk.of_copies())?;
    for path in database_copies(disk)? {
        let needed = || anyhow::Ok(OfflineDatabase::open(&path)?.sealed_packs()?);
        for name in needed().with_context(|| format!("read {}", path.display()))? {
            unused.remove(&name);
        }
    }
    let mut outcome = Ok(());
    for name in unused {
        let path = disk.of_copies().sealed_pack(&name);
        let remove = || {
            if !db.read_now(|db| SealedPack::is_in_use(db, name))?
                && missed_slots(db, disk, &name)?.is_empty()
            {
                fs::remove_file(&path)?;
            }
            anyhow::Ok(())
        };
        outcome = outcome.and(remove().with_context(|| format!("remove {}", path.display())));
    }
    outcome
}
