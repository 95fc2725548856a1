//! Compares the files on a disk with the database.
//!
//! A file without a row gets one. Its references may have been lost with a database meanwhile, so it is marked as recovered:
//! it is kept until they have been counted again. Of two files of one chunk, one is removed once the other has been read and
//! verified. A disk that returns keeps its own, which frees the disks that repair has filled meanwhile.

use kepler_api::DiskId;
use kepler_chunks::compression::StoredSize;
use kepler_types::chunk::ChunkId;
use rusqlite::Connection;
use tracing::{info, warn};

use super::{Disks, stocks};
use crate::chunks::blobs::{BlobLocation, Blobs};
use crate::chunks::{insert_found_file, set_file};
use crate::database::columns::one;
use crate::disks::set::Disk;
use crate::error::{DatabaseError, OpenError, ReadError};

/// Files without a row that get one in one transaction. Their chunks are locked meanwhile.
const ADOPTED_AT_ONCE: usize = 64;

/// Where the database places a chunk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordedLocation {
    Nowhere,
    /// On the disk in question, or it is being deleted.
    Here,
    Elsewhere,
}

fn placed(db: &Connection, id: &ChunkId, disk: DiskId) -> Result<RecordedLocation, DatabaseError> {
    let sql = "SELECT gone OR (disk = ?2 AND packed ISNULL) FROM chunks WHERE id = ?1";
    let is_here: Option<bool> =
        one(db, sql, rusqlite::params![id.to_string(), disk.0], |row| Ok(row.get(0)?))?;
    Ok(is_here.map_or(RecordedLocation::Nowhere, |is_here| {
        if is_here { RecordedLocation::Here } else { RecordedLocation::Elsewhere }
    }))
}

/// At a start: indexes the disks of which the database knows no chunk, so that their chunks are not fetched again.
pub fn index_unknown_disks(db: &Connection, blobs: &Blobs) -> Result<(), OpenError> {
    let known = stocks(db)?;
    for disk in blobs.disks().others().iter().filter(|disk| !known.contains_key(&disk.id)) {
        let mut found = 0;
        let scanned = blobs.scan(disk.id, |id, size| {
            let Some(size) = size() else { return Ok(()) };
            found += u64::from(insert_found_file(db, &id, disk.id, size, true)?);
            Ok(())
        });
        match scanned {
            Err(OpenError::Io(error)) => unlistable(disk, &error.into()),
            scanned => scanned?,
        }
        if found > 0 {
            info!(disk = %disk.id, chunks = found, "indexed the chunks found on a disk");
        }
    }
    Ok(())
}

fn unlistable(disk: &Disk, error: &anyhow::Error) {
    warn!(disk = %disk.id, "could not list all chunks of a disk: {error:#}");
    disk.suspect();
}

impl Disks {
    /// Scans a disk, and returns how many chunks it gave back to the node. Blocks.
    pub(super) fn scan(&self, disk: &Disk) -> Result<u64, OpenError> {
        self.look_for_newer_copy(disk)?;
        let mut strays = Vec::new();
        let mut adopted = 0;
        let scanned = self.blobs.scan(disk.id, |id, _| {
            match self.db.read_now(|db| placed(db, &id, disk.id))? {
                RecordedLocation::Here => {}
                RecordedLocation::Elsewhere => self.resolve_second_file(id, disk)?,
                RecordedLocation::Nowhere => strays.push(id),
            }
            if strays.len() == ADOPTED_AT_ONCE {
                adopted += self.adopt_all(&std::mem::take(&mut strays), disk)?;
            }
            Ok(())
        });
        match scanned {
            Err(OpenError::Io(error)) if !error.is_transient() => unlistable(disk, &error.into()),
            scanned => scanned?,
        }
        adopted += self.adopt_all(&strays, disk)?;
        if adopted > 0 {
            info!(disk = %disk.id, chunks = adopted, "indexed the chunks found on a disk");
        }
        Ok(adopted)
    }

    fn adopt_all(&self, ids: &[ChunkId], disk: &Disk) -> Result<u64, DatabaseError> {
        if ids.is_empty() {
            return Ok(0);
        }
        let locks = self.blobs.lock_all(ids);
        let on = disk.id;
        let references = self.references.clone();
        // Under the locks: a file that was listed may have been deleted since.
        let files: Vec<_> =
            ids.iter().filter_map(|id| Some((*id, self.blobs.durable_size(id, on)?))).collect();
        let (adopted, stored_meanwhile) = self.db.execute_now(move |db| {
            let mut adopted = 0;
            let mut others = Vec::new();
            for (id, size) in files {
                if insert_found_file(db, &id, on, size, true)? { adopted += 1 } else { others.push(id) }
            }
            if adopted > 0 {
                references.count_doubt();
            }
            Ok((adopted, others))
        })?;
        drop(locks);
        stored_meanwhile.into_iter().try_for_each(|id| self.resolve_second_file(id, disk))?;
        Ok(adopted)
    }

    /// Keeps one intact file of a chunk that the database places on another disk.
    fn resolve_second_file(&self, id: ChunkId, disk: &Disk) -> Result<(), DatabaseError> {
        if !disk.state().is_writable() {
            return Ok(());
        }
        let _lock = self.blobs.lock_all(&[id]);
        let on = disk.id;
        // Asked of the writer: the row of a write whose caller has given up may still be waiting for its commit.
        if self.db.execute_now(move |db| placed(db, &id, on))? != RecordedLocation::Elsewhere {
            return Ok(());
        }
        if on != DiskId::DATA_DIR
            && disk.state().takes_chunks()
            && let Some(size) = self.size_if_intact(id, on)
        {
            // A packed chunk cannot be pointed at a file.
            let other =
                self.db.execute_now(move |db| set_file(db, &id, on, size))?.filter(|other| *other != on);
            if let Some(other) = other {
                self.blobs.remove_second_file(id, other);
                return Ok(());
            }
        }
        match self.chunks.read_verified(id) {
            Ok(_) => self.blobs.remove_second_file(id, on),
            Err(ReadError::Database(error)) => return Err(error),
            Err(ReadError::Io(error)) if error.is_transient() => disk.update(|state| state.needs_scan = true),
            Err(_) => {
                if let Some(size) = self.size_if_intact(id, on) {
                    // A packed chunk cannot be pointed at a file, which then stays until that chunk has been repaired.
                    let damaged = self
                        .db
                        .execute_now(move |db| set_file(db, &id, on, size))?
                        .filter(|other| *other != on);
                    if let Some(Err(error)) = damaged.map(|other| self.blobs.quarantine_file(id, other)) {
                        warn!(chunk = %id, %error, "could not quarantine");
                    }
                }
            }
        }
        Ok(())
    }

    /// The size of a disk's durable file with the chunk's bytes, whatever the database says.
    fn size_if_intact(&self, id: ChunkId, disk: DiskId) -> Option<StoredSize> {
        let size = self.blobs.durable_size(&id, disk)?;
        self.blobs.read(id, &BlobLocation::File(disk)).is_ok().then_some(size)
    }
}
