//! Moves small chunks into a new sealed pack. This one operation seals them, takes them to another disk, and frees the space
//! of deleted ones. Every method blocks.
//!
//! The new file is durable and was read back before a row names it. An old file goes only when no row names it. A pack's name
//! is locked during both, because the same chunks give the same name.

use kepler_api::DiskId;
use kepler_chunks::disks::reserve::WriteClass;
use kepler_types::chunk::{Chunk, ChunkId, Codec};
use rusqlite::Connection;

use super::blobs::sealed::file::{PackFile, Slot, salvage};
use super::blobs::sealed::table::{BETWEEN_PLACES, Provenance, SEALED, SealedPack};
use super::blobs::{FIRST, forget_bytes, path_of};
use super::{StoredChunks, find, insert_row};
use crate::chunks::blobs::rows::set_place;
use crate::database::columns::{chunk_at, unsigned_at};
use crate::disks::set::Claim;
use crate::error::{DatabaseError, DiskError, ReadError, SpaceShortage, WriteError};

/// The most chunks of a pack. Each changes a page of the database, in one transaction.
pub(crate) const PACK_CHUNKS: usize = 512;

/// A pack takes no further chunk once it has this many bytes.
const PACK_BYTES: u64 = 4 << 20;

/// Fewer bytes are not worth a pack, unless they fill it with chunks.
pub(crate) const WORTH_SEALING: u64 = 1 << 20;

#[derive(Default)]
pub(crate) struct RepackOutcome {
    /// The number of the pack that has them now.
    pub number: Option<i64>,
    /// Those that could not be read, and stay where they were.
    pub unreadable: Vec<ChunkId>,
}

/// Chunks in rows and open packs that are sealed together.
#[derive(Default)]
struct Loose {
    ids: Vec<ChunkId>,
    bytes: u64,
    /// The column `packed` of the last one.
    last: i64,
}

impl Loose {
    fn after(db: &Connection, packed: i64) -> Result<Self, DatabaseError> {
        let mut loose = Self::default();
        // The empty chunk stays in the database, because records need it.
        let sql =
            "SELECT number, bytes FROM packed_chunks WHERE number > ?1 AND length(bytes) > 0 ORDER BY number";
        let mut statement = db.prepare_cached(sql)?;
        let mut rows = statement.query([packed])?;
        while !loose.is_full()
            && let Some(row) = rows.next()?
        {
            let number = row.get(0)?;
            let bytes: Vec<u8> = row.get(1)?;
            // Its hash leads from a row to its chunk, which saves every write an index. The scrub finds a rotten row.
            let leaf = ChunkId::of(Codec::Raw, &bytes);
            for id in [leaf, ChunkId::from_digest(Codec::DagPb, *leaf.digest())] {
                if find(db, &id)?.is_some_and(|held| held.packed == Some(number)) {
                    loose.push(id, bytes.len() as u64, number);
                    break;
                }
            }
        }
        let mut statement =
            db.prepare_cached(&format!("SELECT id, size, packed {BETWEEN_PLACES} ORDER BY packed"))?;
        let mut rows = statement.query([FIRST.max(packed + 1), SEALED])?;
        while !loose.is_full()
            && let Some(row) = rows.next()?
        {
            loose.push(chunk_at(row, 0)?, unsigned_at(row, 1)?, row.get(2)?);
        }
        Ok(loose)
    }

    fn push(&mut self, id: ChunkId, size: u64, packed: i64) {
        self.ids.push(id);
        self.bytes += size;
        self.last = packed;
    }

    fn is_full(&self) -> bool {
        self.ids.len() >= PACK_CHUNKS || self.bytes >= PACK_BYTES
    }
}

impl StoredChunks {
    /// Seals the next chunks of the rows and open packs, beginning with the cursor 0. Returns the next cursor, or `None` if too
    /// few are left.
    pub(crate) fn seal_after(&self, cursor: i64) -> Result<Option<i64>, WriteError> {
        let loose = self.db.read_now(|db| Loose::after(db, cursor))?;
        if !loose.is_full() && loose.bytes < WORTH_SEALING {
            return Ok(None);
        }
        self.repack(loose.ids, WriteClass::Client, None)?;
        Ok(Some(loose.last))
    }

    /// Moves the chunks of a pack into a new one, and removes it if it is then empty.
    pub(crate) fn rewrite_pack(
        &self,
        pack: SealedPack,
        class: WriteClass,
    ) -> Result<RepackOutcome, WriteError> {
        let repacked = self.repack(self.db.read_now(|db| pack.members(db))?, class, None)?;
        self.remove_if_empty(pack)?;
        Ok(repacked)
    }

    /// The same in order to free space, which works on a full disk too.
    pub(crate) fn compact_pack(&self, pack: SealedPack) -> Result<RepackOutcome, WriteError> {
        let freed_on = self.blobs.is_deletable(&pack).then_some(pack.disk);
        let repacked = self.repack(self.db.read_now(|db| pack.members(db))?, WriteClass::Shard, freed_on)?;
        self.remove_if_empty(pack)?;
        Ok(repacked)
    }

    /// Stores chunks that have lost their rows in a new pack.
    pub(crate) fn restore(&self, chunks: Vec<Chunk>) -> Result<(), WriteError> {
        let file = PackFile::of(chunks);
        let _lock = self.blobs.lock_all(&[file.name]);
        let claim = self.write_pack(&file, WriteClass::Copy, None)?;
        Ok(self.enter_found(FoundPack::verify(claim.disk.id, file))?)
    }

    /// Indexes a pack whose name is locked.
    pub(crate) fn enter_found(&self, found: FoundPack) -> Result<(), DatabaseError> {
        let references = self.references.clone();
        self.db.execute_now(move |db| {
            if found.enter(db)? > 0 {
                references.count_doubt();
            }
            Ok(())
        })
    }

    fn remove_if_empty(&self, pack: SealedPack) -> Result<(), WriteError> {
        let _lock = self.blobs.lock_all(&[pack.name]);
        let is_empty = self.db.execute_now(move |db| {
            let known = SealedPack::named(db, pack.disk, pack.name)?;
            Ok(known.is_some_and(|known| known.number == pack.number) && pack.members(db)?.is_empty())
        })?;
        let failed = DiskError::when("remove the pack", pack.name.to_string().as_ref());
        if is_empty && self.blobs.remove_pack(&pack).map_err(failed)? {
            self.db.execute_now(move |db| Ok(pack.delete(db)?))?;
        }
        Ok(())
    }

    /// `freed_on` is the disk that gets at least as much space back afterwards.
    fn write_pack(
        &self,
        file: &PackFile,
        class: WriteClass,
        freed_on: Option<DiskId>,
    ) -> Result<Claim, WriteError> {
        let bytes = file.bytes.len() as u64;
        let write = |claim: Claim| -> Result<Claim, WriteError> {
            let temporary = claim.layout.chunks().join(format!("{}.pack.tmp", file.name));
            let written = file.write(&temporary, &claim.layout).inspect_err(|_| claim.disk.suspect());
            written.map_err(DiskError::when("write", &claim.layout.sealed_pack(&file.name)))?;
            Ok(claim)
        };
        match self.space.for_class(class).on_a_disk_for_pack(&file.name, bytes, write) {
            full @ Err(WriteError::Full(SpaceShortage::Disk { .. })) => {
                freed_on.and_then(|disk| self.space.in_reserve_of(disk, bytes, write)).unwrap_or(full)
            }
            written => written,
        }
    }

    fn repack(
        &self,
        ids: Vec<ChunkId>,
        class: WriteClass,
        freed_on: Option<DiskId>,
    ) -> Result<RepackOutcome, WriteError> {
        let mut repacked = RepackOutcome::default();
        let mut chunks = Vec::with_capacity(ids.len());
        for id in ids {
            match self.read_verified(id) {
                Ok(chunk) => chunks.push(chunk),
                // It was deleted meanwhile.
                Err(ReadError::Missing(_)) => {}
                Err(ReadError::Database(error)) => return Err(error.into()),
                Err(ReadError::Io(error)) if error.is_transient() => return Err(WriteError::Io(error)),
                Err(ReadError::Io(_) | ReadError::Corrupt(_)) => repacked.unreadable.push(id),
            }
        }
        if chunks.is_empty() {
            return Ok(repacked);
        }
        let file = PackFile::of(chunks);
        let _lock = self.blobs.lock_all(&[file.name]);
        // An unreadable chunk keeps its old pack.
        let claim = self.write_pack(&file, class, freed_on.filter(|_| repacked.unreadable.is_empty()))?;
        let disk = claim.disk.id;
        repacked.number = Some(self.db.execute_now(move |db| {
            let pack = SealedPack::insert(db, disk, &file, Provenance::default())?;
            pack.mark_intact(db)?;
            file.slots.iter().try_for_each(|slot| point_at(db, &pack, slot))?;
            pack.count(db)?;
            Ok(pack.number)
        })?);
        Ok(repacked)
    }
}

/// A durable pack that the database does not know.
pub(crate) struct FoundPack {
    disk: DiskId,
    file: PackFile,
    pub is_damaged: bool,
    /// The intact chunks that are to be read from it.
    pub wanted: Vec<Slot>,
}

impl FoundPack {
    pub fn verify(disk: DiskId, mut file: PackFile) -> Self {
        let is_damaged = !file.is_intact();
        if is_damaged {
            file.slots = salvage(&file.bytes);
        }
        Self { disk, wanted: file.slots.clone(), file, is_damaged }
    }

    /// A damaged pack with all chunks of its intact mirror, to which reads fall back.
    pub fn mirrored(disk: DiskId, mirror: PackFile) -> Self {
        Self { disk, wanted: mirror.slots.clone(), file: mirror, is_damaged: true }
    }

    /// Indexes it, and returns how many chunks are new. Their references are unknown.
    pub fn enter(&self, db: &Connection) -> Result<u64, DatabaseError> {
        let mut provenance = Provenance { was_found: true, is_damaged: self.is_damaged };
        for slot in &self.wanted {
            // The row of a file cannot be pointed at a pack.
            provenance.is_damaged |= find(db, &slot.id)?.is_some_and(|held| held.in_file);
        }
        let pack = SealedPack::insert(db, self.disk, &self.file, provenance)?;
        let mut new = 0;
        for slot in &self.wanted {
            if insert_row(db, &slot.id, slot.size, Some(pack.place(slot.offset)), true, &[])? {
                new += 1;
            } else {
                point_at(db, &pack, slot)?;
            }
        }
        pack.count(db)?;
        if self.is_damaged {
            pack.make_due(db)?;
        }
        Ok(new)
    }
}

/// Gives a small chunk its place in a pack, and drops its earlier bytes.
fn point_at(db: &Connection, pack: &SealedPack, slot: &Slot) -> rusqlite::Result<()> {
    forget_bytes(db, &slot.id)?;
    let place = pack.place(slot.offset);
    set_place(db, &slot.id.to_string(), place, &path_of(&slot.id, Some(place)))
}
