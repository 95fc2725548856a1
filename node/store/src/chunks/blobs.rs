//! The bytes of chunks. Every read, write and removal of them passes through [`Blobs`].
//!
//! | size | stored in | module |
//! | --- | --- | --- |
//! | up to 16 KiB | a row of `packed_chunks` | this one |
//! | up to [`SMALL_BYTES`] | an open pack | `packs` |
//! | either, once it has settled on a node with chunk disks | a sealed pack | `sealed` |
//! | larger | a file of its own | `files`, `chunk_file`, `direct`, `blocks`, `open_files`, `hashed` |
//!
//! Callers pass and get plain bytes that match the id of a chunk or shard, and never open its path. So the compressed
//! form of a file concerns only this module and its children. The `chunks` table belongs to the callers; its column
//! `packed` holds the number that [`Blobs::write_small`] returns, or NULL for a file, and its column `disk`
//! says on which disk that file is. Rows and open packs are always in the data directory. A file on a disk that cannot be read is
//! missing.

mod blocks;
pub(crate) mod chunk_file;
mod direct;
mod files;
mod hashed;
mod open_files;
mod packs;
pub(crate) mod rows;
pub(crate) mod sealed;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kepler_api::DiskId;
use kepler_chunks::compression::StoredSize;
use kepler_types::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_types::sliced::SlicedChunk;
use prometheus_client::metrics::histogram::Histogram;
use rusqlite::{Connection, params};
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard};
use tracing::warn;

pub(crate) use self::blocks::{block_sums, has_block_sums, note_block_sums};
use self::chunk_file::{ChunkFile, ReadMode};
pub(crate) use self::files::create_folder;
pub(crate) use self::files::{DurableFile, Sink};
use self::hashed::{FileState, VerifiedFiles};
use self::open_files::{OpenChunk, OpenFiles};
pub(crate) use self::packs::{FIRST, IN_DATABASE, Packs, forget_bytes, read_packed};
use self::sealed::SealedPlace;
use self::sealed::table::{SEALED, SealedPack, offset_of};
use crate::database::Database;
use crate::database::columns::{one, unsigned_at};
use crate::disks::inherited::keep_inherited;
use crate::disks::set::{Claim, Disk, DiskSet};
use crate::disks::space::capacity::SpaceReservation;
use crate::error::{DatabaseError, DiskError, OpenError, ReadError, StalledDiskError, WriteError};
use crate::layout::{Layout, sync_folder};
use crate::threads::Slots;

/// The most file operations at once, on all disks together. `gate` limits how many of them a disk that hangs can keep.
const DISK_SLOTS: usize = 32;

/// How often a stalled disk is asked again for its files.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Files that are looked up in one turn on a disk. Many seeks in one turn would look like an operation that hangs.
const LOOKED_UP_AT_ONCE: usize = 64;

/// The number of locks that serialize operations on one chunk's file. Different chunks rarely share one.
const STRIPES: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BlobLocation {
    /// In a file on this disk.
    File(DiskId),
    /// At this place in the open packs, with this size.
    Pack(i64, u64),
    /// In a sealed pack.
    Sealed(SealedPlace),
    /// In a row, which was read; `None` if the row is lost.
    Row(Option<Bytes>),
}

/// Looks a chunk's bytes up; `None` if the chunk is not stored here.
pub(crate) fn stored(db: &Connection, id: &ChunkId) -> Result<Option<BlobLocation>, DatabaseError> {
    let sql = "SELECT size, packed, bytes, disk FROM chunks LEFT JOIN packed_chunks ON number = packed
         WHERE id = ?1 AND gone = 0";
    one(db, sql, [id.to_string()], |row| {
        let size = unsigned_at(row, 0)?;
        Ok(match row.get::<_, Option<i64>>(1)? {
            None => BlobLocation::File(DiskId(row.get(3)?)),
            Some(place) if place >= SEALED => match SealedPack::at(db, place)? {
                Some(pack) => BlobLocation::Sealed(SealedPlace {
                    disk: pack.disk,
                    pack: pack.name,
                    offset: offset_of(place),
                    size,
                }),
                None => BlobLocation::Row(None),
            },
            Some(place) if place >= packs::FIRST => BlobLocation::Pack(place, size),
            Some(_) => BlobLocation::Row(row.get::<_, Option<Vec<u8>>>(2)?.map(Bytes::from)),
        })
    })
}

/// The path of a chunk's bytes below the folder of their disk, for people who read the database.
pub(crate) fn path_of(id: &ChunkId, packed: Option<i64>) -> String {
    match packed {
        None => Layout::relative(id),
        Some(place) if place >= SEALED => "sealed-packs".to_owned(),
        Some(place) if place >= FIRST => packs::relative(place),
        Some(_) => "kepler.db".to_owned(),
    }
}

fn stripe_of(id: &ChunkId) -> usize {
    usize::try_from(id.key() % STRIPES as u64).expect("fewer stripes than addresses")
}

fn by_disk(files: impl IntoIterator<Item = (ChunkId, DiskId)>) -> BTreeMap<DiskId, Vec<ChunkId>> {
    let mut disks = BTreeMap::<_, Vec<_>>::new();
    files.into_iter().for_each(|(id, disk)| disks.entry(disk).or_default().push(id));
    disks
}

/// The chunk bytes of one node. Methods that are not async block.
pub(crate) struct Blobs {
    /// Of the data directory.
    layout: Layout,
    disks: Arc<DiskSet>,
    /// `COMPRESSION`
    compresses: bool,
    packs: Packs,
    /// A read did not find the file of a sealed pack.
    misses_pack: AtomicBool,
    /// Sealed packs that failed a read which a mirror then served.
    rotten_packs: parking_lot::Mutex<BTreeSet<(DiskId, ChunkId)>>,
    open_files: OpenFiles,
    hashed: VerifiedFiles,
    #[cfg(test)]
    pub files_hashed: std::sync::atomic::AtomicU64,
    slots: Slots,
    stripes: Vec<Arc<Mutex<()>>>,
    sync_seconds: Histogram,
}

/// Scheduling.
impl Blobs {
    pub fn new(layout: Layout, disks: Arc<DiskSet>, compresses: bool, sync_seconds: Histogram) -> Self {
        Self {
            packs: Packs::new(&layout),
            rotten_packs: parking_lot::Mutex::default(),
            misses_pack: false.into(),
            layout,
            disks,
            compresses,
            open_files: OpenFiles::default(),
            hashed: VerifiedFiles::new(),
            #[cfg(test)]
            files_hashed: 0.into(),
            slots: Slots::new(DISK_SLOTS),
            stripes: (0..STRIPES).map(|_| Arc::default()).collect(),
            sync_seconds,
        }
    }

    /// The packs, which the database's writer syncs and rolls back with its transactions.
    pub const fn packs(&self) -> &Packs {
        &self.packs
    }

    /// The files that were just hashed for a promise.
    pub const fn hashed(&self) -> &VerifiedFiles {
        &self.hashed
    }

    /// The paths of the data directory.
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    pub fn disks(&self) -> &DiskSet {
        &self.disks
    }

    /// Whether new files are compressed.
    pub const fn compresses(&self) -> bool {
        self.compresses
    }

    /// Runs file work off the async threads.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.slots.run(work).await
    }

    /// The lock for changes to a chunk's file.
    pub fn lock_of(&self, id: &ChunkId) -> Arc<Mutex<()>> {
        self.stripes[stripe_of(id)].clone()
    }

    /// Takes the locks of several chunks, always in the same order. Blocks.
    pub fn lock_all(&self, ids: &[ChunkId]) -> Vec<MutexGuard<'_, ()>> {
        let stripes: BTreeSet<usize> = ids.iter().map(stripe_of).collect();
        stripes.into_iter().map(|at| self.stripes[at].blocking_lock()).collect()
    }

    /// Like [`Blobs::run`] under the chunk's lock, which is returned so that the caller can update the row under it.
    pub async fn run_locked<T: Send + 'static>(
        &self,
        id: &ChunkId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> (OwnedMutexGuard<()>, T) {
        let guard = self.lock_of(id).lock_owned().await;
        self.run(move || (guard, work())).await
    }
}

/// Writing.
impl Blobs {
    /// Writes a small chunk in the writer's transaction, and returns the value for the column `packed`. A failure of the disk
    /// is the inner error, because it leaves the transaction intact.
    pub fn write_small(&self, db: &Connection, bytes: &[u8]) -> rusqlite::Result<Result<i64, DiskError>> {
        let place = if bytes.len() > IN_DATABASE { self.packs.append(bytes) } else { Ok(None) };
        if let Err(error) = &place {
            self.disks
                .data_dir()
                .update(|state| state.failed_writes.pack = Some(error.path.as_path().into()));
        }
        match place.transpose() {
            Some(place) => Ok(place),
            None => {
                db.prepare_cached("INSERT INTO packed_chunks (bytes) VALUES (?1)")?.insert([bytes]).map(Ok)
            }
        }
    }

    /// Starts a chunk's file. Its bytes are hashed as they are written, unless they are already `verified`.
    pub fn create(
        &self,
        claim: Claim,
        id: ChunkId,
        size: u64,
        verified: bool,
        room: SpaceReservation,
    ) -> Result<Sink, WriteError> {
        let mut sink = Sink::create(claim, id, size, verified, room)?;
        sink.set_compression(self.compresses);
        Ok(sink)
    }

    /// Checks a file's size and hash, and makes it durable under the chunk's name.
    pub fn finish(&self, sink: Sink) -> Result<DurableFile, WriteError> {
        let begun = Instant::now();
        let id = sink.id();
        let written = sink.keep()?;
        // It may have replaced a file.
        self.open_files.forget(&id);
        self.sync_seconds.observe(begun.elapsed().as_secs_f64());
        Ok(written)
    }
}

/// Reading.
impl Blobs {
    /// Reads a chunk and verifies it against its CID.
    pub fn read(&self, id: ChunkId, stored: &BlobLocation) -> Result<Chunk, ReadError> {
        match stored {
            BlobLocation::File(disk) => {
                let stalled = |why: StalledDiskError| {
                    DiskError::when("read", Layout::relative(&id).as_ref())(why.into())
                };
                let (layout, _turn) =
                    self.disks.enter(*disk).map_err(stalled)?.ok_or(ReadError::Missing(id))?;
                #[cfg(test)]
                self.files_hashed.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                let read = files::read(&layout, id).inspect_err(|_| self.hashed.forget(&id));
                match (&read, self.disks.get(*disk)) {
                    (Err(ReadError::Io(_)), Some(disk)) => disk.suspect(),
                    (Err(ReadError::Missing(_)), Some(disk)) => _ = disk.confirm_mounted(),
                    _ => {}
                }
                read
            }
            BlobLocation::Pack(place, size) => {
                Ok(Chunk::verify(id, packs::read(&self.layout, *place, *size)?.into())?)
            }
            BlobLocation::Sealed(place) => self.verify_sealed(id, place),
            BlobLocation::Row(Some(bytes)) => Ok(Chunk::verify(id, bytes.clone())?),
            BlobLocation::Row(None) => Err(ReadError::Missing(id)),
        }
    }

    /// Reads `part` of a chunk, verified by its block checksums. `None` means that the whole chunk has to be read.
    pub async fn read_part(
        self: &Arc<Self>,
        db: &Database,
        id: ChunkId,
        size: u64,
        part: Range<u64>,
    ) -> Option<Vec<Vec<u8>>> {
        if !has_block_sums(size) {
            return None;
        }
        if size <= SMALL_BYTES as u64 {
            let this = self.clone();
            let db = db.clone();
            return self.run(move || Some(vec![this.read_small_part(&db, id, size, part)?])).await;
        }
        // Copying one block out of the page cache is quicker than handing the work to another thread.
        if part.end.saturating_sub(part.start) <= blocks::BLOCK as u64
            && let Some(open) = self.open_files.find(&id)
            && let Some(pieces) = blocks::read(&open.file, size, part.clone(), &open.sums, ReadMode::Cached)
        {
            return Some(pieces);
        }
        let this = self.clone();
        let db = db.clone();
        self.run(move || {
            let read = |open: &OpenChunk| {
                blocks::read(&open.file, size, part.clone(), &open.sums, ReadMode::Blocking)
            };
            if let Some(open) = this.open_files.find(&id) {
                let _turn = this.disks.enter(open.disk).ok()?;
                if let Some(pieces) = read(&open) {
                    return Some(pieces);
                }
                this.open_files.forget(&id);
            }
            let (sums, disk) = db.read_now(|db| blocks::load(db, &id, size)).ok()??;
            let (layout, _turn) = this.disks.enter(disk).ok()??;
            let file = ChunkFile::open(&layout.chunk(&id), id).ok()?;
            let open = Arc::new(OpenChunk { id, disk, file, sums });
            let pieces = read(&open)?;
            this.open_files.keep(&open);
            Some(pieces)
        })
        .await
    }

    fn read_small_part(&self, db: &Database, id: ChunkId, size: u64, part: Range<u64>) -> Option<Vec<u8>> {
        if part.end > size || part.is_empty() {
            return None;
        }
        let look_up = |db: &Connection| Ok(blocks::load(db, &id, size)?.zip(stored(db, &id)?));
        let ((sums, _), found) = db.read_now(look_up).ok()??;
        let mut bytes = match found {
            BlobLocation::Pack(place, _) => packs::read(&self.layout, place, size).ok()?,
            BlobLocation::Sealed(place) => self.read_sealed(&id, &place).ok()?,
            BlobLocation::Row(bytes) => Vec::from(bytes?),
            BlobLocation::File(..) => return None,
        };
        if bytes.len() as u64 != size || block_sums(&bytes) != sums {
            return None;
        }
        bytes.truncate(part.end as usize);
        bytes.drain(..part.start as usize);
        // Memory budgets count its length, not its capacity.
        bytes.shrink_to_fit();
        Some(bytes)
    }

    /// Whether the row or open pack at `packed` has exactly these bytes. An unreadable one does not.
    pub fn is_same_small(&self, db: &Connection, packed: i64, bytes: &[u8]) -> rusqlite::Result<bool> {
        if packed >= FIRST {
            return Ok(
                packs::read(&self.layout, packed, bytes.len() as u64).is_ok_and(|found| found == bytes)
            );
        }
        db.prepare_cached("SELECT 1 FROM packed_chunks WHERE number = ?1 AND bytes = ?2")?
            .exists(params![packed, bytes])
    }

    /// The size of the chunk's file, if that has exactly its bytes. An unreadable one does not.
    pub fn size_if_same(&self, chunk: &SlicedChunk, disk: DiskId) -> Option<StoredSize> {
        let (layout, _turn) = self.disks.enter(disk).ok()??;
        files::size_if_same(&layout, chunk)
    }

    /// Whether a chunk's file or open pack is known to exist and to be long enough, without reading its bytes.
    pub fn exists(&self, id: &ChunkId, packed: Option<i64>, disk: DiskId, size: StoredSize) -> bool {
        match packed {
            None => {
                let Ok(Some((layout, _turn))) = self.disks.enter(disk) else { return false };
                let path = layout.chunk(id);
                // Only a file that differs from its row is opened.
                fs::metadata(&path).is_ok_and(|file| {
                    file.len() == size.on_disk
                        || chunk_file::size_of(&path, *id, file.len()).plain == size.plain
                })
            }
            Some(place) if place >= FIRST => packs::has(&self.layout, place, size.plain),
            Some(_) => true,
        }
    }

    /// The state of a chunk's file; `None` if it is missing or its disk does not respond.
    pub fn file_state(&self, id: &ChunkId, disk: DiskId) -> Option<FileState> {
        let (layout, _turn) = self.disks.enter(disk).ok()??;
        fs::metadata(layout.chunk(id)).ok().map(FileState::from)
    }

    /// The same of the sealed pack that has a chunk.
    pub fn pack_state(&self, db: &Database, id: &ChunkId) -> Option<FileState> {
        let BlobLocation::Sealed(place) = db.read_now(|db| stored(db, id)).ok()?? else { return None };
        self.pack_metadata(&place).map(FileState::from)
    }

    fn has_file(&self, id: &ChunkId, disk: DiskId) -> Result<bool, StalledDiskError> {
        Ok(self.disks.enter(disk)?.is_some_and(|(layout, _turn)| layout.chunk(id).exists()))
    }

    /// Those of these chunks whose file exists. A stalled disk is awaited, without a slot, until it responds or has failed.
    pub async fn files_present(self: &Arc<Self>, files: Vec<(ChunkId, DiskId)>) -> HashSet<ChunkId> {
        let mut present = HashSet::new();
        let disks = by_disk(files);
        let batches = |(disk, ids): (&DiskId, &Vec<ChunkId>)| -> Vec<(DiskId, Arc<[ChunkId]>)> {
            let most = if *disk == DiskId::DATA_DIR { ids.len() } else { LOOKED_UP_AT_ONCE };
            ids.chunks(most).map(|ids| (*disk, ids.into())).collect()
        };
        let batches: Vec<_> = disks.iter().flat_map(batches).collect();
        for (disk, ids) in batches {
            loop {
                let this = self.clone();
                let ids = ids.clone();
                if let Ok(found) = self.run(move || this.present_on(disk, &ids)).await {
                    present.extend(found);
                    break;
                }
                tokio::time::sleep(ASK_AGAIN_AFTER).await;
            }
        }
        present
    }

    fn present_on(&self, disk: DiskId, ids: &[ChunkId]) -> Result<HashSet<ChunkId>, StalledDiskError> {
        let Some((layout, turn)) = self.disks.enter(disk)? else { return Ok(HashSet::new()) };
        let mut present = files::present(&layout, ids);
        if let Some(disk) = self.disks.get(disk).filter(|_| present.len() < ids.len()) {
            disk.confirm_mounted();
        }
        drop(turn);
        if self.disks.get(disk).is_some_and(|disk| disk.state().is_being_emptied()) {
            // A file may have moved since its row was read.
            for other in self.disks.all() {
                for id in ids {
                    if !present.contains(id) && self.has_file(id, other.id)? {
                        present.insert(*id);
                    }
                }
            }
        }
        Ok(present)
    }

    /// Closes the files that are kept open for range reads.
    pub fn close_files(&self) {
        self.open_files.clear();
    }
}

/// Removing and recovering.
impl Blobs {
    /// Unlinks chunk files durably. The bytes of small chunks go with [`forget_bytes`].
    pub fn unlink(&self, files: &[(ChunkId, DiskId)]) -> io::Result<()> {
        let unlinked = by_disk(files.iter().copied()).into_iter().try_for_each(|(disk, ids)| {
            self.remove_from(disk, |layout| {
                let kept = keep_inherited(layout, &ids)?;
                self.disks
                    .update(disk, |state| state.adoption.iter_mut().for_each(|folder| folder.bytes += kept));
                files::unlink(layout, &ids)
            })
        });
        files.iter().for_each(|(id, _)| self.open_files.forget(id));
        unlinked
    }

    /// Unlinks a file whose chunk the database places elsewhere. If that fails, the disk's next scan tries again.
    pub fn remove_second_file(&self, id: ChunkId, disk: DiskId) {
        let unlinked = match self.shares_folder(disk, |layout| layout.folder(&id)) {
            Ok(true) => {
                return warn!(chunk = %id, %disk, "a link or bind mount gives two disks the same folder of chunks");
            }
            Ok(false) => self.unlink(&[(id, disk)]),
            Err(stalled) => Err(stalled.into()),
        };
        if let Err(error) = unlinked {
            if StalledDiskError::is_cause_of(&error) {
                self.disks.update(disk, |state| state.needs_scan = true);
            }
            warn!(chunk = %id, %disk, %error, "could not unlink a second file of a chunk");
        }
    }

    /// Whether a folder on `disk` is also that folder on another readable one. Two files in them are then one.
    fn shares_folder(
        &self,
        disk: DiskId,
        folder: impl Fn(&Layout) -> PathBuf,
    ) -> Result<bool, StalledDiskError> {
        let inode = |disk: DiskId| -> Result<_, StalledDiskError> {
            let Some((layout, _turn)) = self.disks.enter(disk)? else { return Ok(None) };
            Ok(fs::metadata(folder(&layout)).ok().map(|found| (found.dev(), found.ino())))
        };
        let Some(own) = inode(disk)? else { return Ok(false) };
        for other in self.disks.all() {
            if other.id != disk && inode(other.id)? == Some(own) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes files away from a disk. One that cannot be written keeps them, and is scanned once it can.
    fn remove_from(&self, disk: DiskId, remove: impl FnOnce(&Layout) -> io::Result<()>) -> io::Result<()> {
        let Some(disk) = self.disks.get(disk) else { return Ok(()) };
        let state = disk.state();
        if state.is_writable() {
            let _turn = disk.enter()?;
            remove(&state.layout).inspect_err(|_| disk.suspect())?;
            disk.confirm_mounted();
        }
        Ok(())
    }

    /// Copies a small chunk's bytes into the quarantine, if they can be read. Returns `false` if they turn out to be intact.
    pub fn quarantine_small(&self, id: ChunkId, stored: &BlobLocation) -> Result<bool, DiskError> {
        let bytes = match stored {
            BlobLocation::File(..) => None,
            BlobLocation::Pack(place, size) => packs::read(&self.layout, *place, *size).ok().map(Bytes::from),
            BlobLocation::Sealed(place) => match self.read_sealed(&id, place) {
                Err(error) if error.is_transient() => return Err(error),
                read => read.ok().map(Bytes::from),
            },
            BlobLocation::Row(bytes) => bytes.clone(),
        };
        let Some(bytes) = bytes else { return Ok(true) };
        if id.matches(&bytes) {
            return Ok(false);
        }
        files::quarantine_bytes(&self.layout, id, &bytes)
            .map_err(DiskError::when("quarantine", &self.layout.chunk(&id)))?;
        Ok(true)
    }

    /// Moves a chunk's file into the quarantine of its disk, if it has one.
    pub fn quarantine_file(&self, id: ChunkId, disk: DiskId) -> Result<(), DiskError> {
        let path = self.disks.readable(disk).map(|layout| layout.chunk(&id)).unwrap_or_default();
        self.remove_from(disk, |layout| files::quarantine_file(layout, id))
            .map_err(DiskError::when("quarantine", &path))?;
        self.open_files.forget(&id);
        Ok(())
    }

    /// The files in the quarantines of all disks that respond, each with the piece that it should hold.
    pub fn quarantined(&self) -> impl Iterator<Item = (ChunkId, DiskId, PathBuf)> {
        let of_disk = |disk: Arc<Disk>| {
            let (layout, _turn) = self.disks.enter(disk.id).ok()??;
            Some(files::quarantined(&layout).ok()?.map(move |(id, path)| (id, disk.id, path)))
        };
        self.disks.all().into_iter().filter_map(of_disk).flatten()
    }

    /// Reads one of those files, if it is intact.
    pub fn read_quarantined(&self, id: ChunkId, disk: DiskId, path: &Path) -> Option<Chunk> {
        let _turn = self.disks.enter(disk).ok()??;
        files::read_path(path, id).ok()
    }

    /// Visits the chunk files of a disk, each with a function that looks up its size.
    pub fn scan(
        &self,
        disk: DiskId,
        visit: impl FnMut(ChunkId, &dyn Fn() -> Option<StoredSize>) -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        self.disks.readable(disk).map_or(Ok(()), |layout| files::scan(&layout, visit))
    }

    /// The size of a file that has no row, once its name is durable. Its bytes were synced before it got that name.
    pub fn durable_size(&self, id: &ChunkId, disk: DiskId) -> Option<StoredSize> {
        let state = self.disks.get(disk)?.state();
        if state.is_writable() {
            sync_folder(&state.layout.folder(id)).ok()?;
        }
        files::size(&self.disks.readable(disk)?, *id)
    }

    /// Verifies a file that a crash left in the data directory without a row, and makes its name durable. Returns whether it may get a row.
    pub fn recover_file(&self, id: ChunkId) -> bool {
        files::read(&self.layout, id).is_ok() && sync_folder(&self.layout.folder(&id)).is_ok()
    }

    /// Makes a small chunk that the damaged database `old` knew readable through `new`, under the same `packed`. Returns its
    /// size, or `None` if its bytes are not intact. Sealed packs are indexed from their files instead.
    pub fn recover_small(
        &self,
        old: &Connection,
        new: &Connection,
        id: ChunkId,
        packed: i64,
        size: u64,
    ) -> rusqlite::Result<Option<u64>> {
        if packed >= SEALED {
            return Ok(None);
        }
        let sql = "SELECT bytes FROM packed_chunks WHERE number = ?1";
        let stored = match packed >= FIRST {
            true => BlobLocation::Pack(packed, size),
            false => BlobLocation::Row(
                one(old, sql, [packed], |row| Ok(row.get::<_, Vec<u8>>(0)?.into())).ok().flatten(),
            ),
        };
        let Ok(chunk) = self.read(id, &stored) else { return Ok(None) };
        if let BlobLocation::Row(bytes) = stored {
            let sql = "INSERT INTO packed_chunks (number, bytes) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
            new.prepare_cached(sql)?.execute(params![packed, bytes.as_deref()])?;
        }
        Ok(Some(chunk.bytes().len() as u64))
    }
}
