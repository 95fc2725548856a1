//! Sealed packs: files of a few MiB, on any disk, that hold settled small chunks.
//!
//! The database's writer never touches them, so a chunk disk that hangs cannot stop it. The database copies on each chunk
//! disk share a *mirror* of every pack, which is read while the pack itself is away or damaged.
//!
//! A pack that is away gives read errors, and never a missing chunk. Its chunks lose their rows only together with the
//! pack's row, because a chunk without a row in a known pack counts as deleted.

pub mod file;
pub mod table;

use std::fs;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;

use kepler_api::DiskId;
use kepler_types::chunk::{Chunk, ChunkId};
use tracing::warn;

use self::file::PackFile;
use self::table::SealedPack;
use super::Blobs;
use crate::disks::inherited::is_adopted;
use crate::error::{DiskError, ReadError, StalledDiskError};
use crate::layout::{Layout, if_there, sync_folder};

/// The most damaged packs that are remembered. A later read or scrub finds the others again.
pub const MOST_ROTTEN: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedPlace {
    pub disk: DiskId,
    pub pack: ChunkId,
    pub offset: u64,
    pub size: u64,
}

impl SealedPlace {
    fn read(&self, layout: &Layout) -> io::Result<Vec<u8>> {
        file::read_slot(&layout.sealed_pack(&self.pack), self.offset, self.size)
    }

    fn read_intact(&self, id: &ChunkId, layout: &Layout) -> io::Result<Vec<u8>> {
        let intact = Some(self.read(layout)?).filter(|bytes| id.matches(bytes));
        intact.ok_or_else(|| io::Error::other("the chunk fails its checksum"))
    }
}

impl Blobs {
    /// A sealed chunk from its pack, or else from any mirror that has it intact.
    pub(super) fn verify_sealed(&self, id: ChunkId, place: &SealedPlace) -> Result<Chunk, ReadError> {
        let rotten = match Chunk::verify(id, self.read_sealed(&id, place)?.into()) {
            Ok(chunk) => return Ok(chunk),
            Err(rotten) => rotten,
        };
        match self.in_mirror(&place.pack, |layout| place.read_intact(&id, layout)) {
            Some(Ok(bytes)) => {
                self.note_rotten_pack(place.disk, place.pack);
                Ok(Chunk::verify(id, bytes.into())?)
            }
            Some(Err(error)) if error.is_transient() => Err(error.into()),
            _ => Err(rotten.into()),
        }
    }

    /// The unverified bytes of a sealed chunk. Damage in a mirror says nothing of the pack, so it is a read error.
    pub fn read_sealed(&self, id: &ChunkId, place: &SealedPlace) -> Result<Vec<u8>, DiskError> {
        let read = |layout: &Layout| place.read(layout);
        let read_mirror = |layout: &Layout| place.read_intact(id, layout);
        self.in_pack_or_mirror(place.disk, &place.pack, read, read_mirror)
    }

    /// The metadata of the file that a sealed chunk is read from.
    pub fn pack_metadata(&self, place: &SealedPlace) -> Option<fs::Metadata> {
        let look = |layout: &Layout| fs::metadata(layout.sealed_pack(&place.pack));
        self.in_pack_or_mirror(place.disk, &place.pack, look, look).ok()
    }

    /// Reads a whole pack, or else its mirror.
    pub fn read_pack(&self, pack: &SealedPack) -> Result<PackFile, DiskError> {
        let read = |layout: &Layout| PackFile::read(layout, pack.name);
        self.in_pack_or_mirror(pack.disk, &pack.name, read, read)
    }

    /// A mirror of a pack that has no damage.
    pub fn intact_mirror(&self, name: ChunkId) -> Option<PackFile> {
        let read = |layout: &Layout| {
            let intact = Some(PackFile::read(layout, name)?).filter(PackFile::is_intact);
            intact.ok_or_else(|| io::Error::other("the mirror fails its checksum"))
        };
        self.in_mirror(&name, read)?.ok()
    }

    /// Whether a disk that responds has a mirror of a pack.
    pub fn has_mirror(&self, name: &ChunkId) -> bool {
        self.in_mirror(name, |layout| fs::metadata(layout.sealed_pack(name))).is_some()
    }

    fn in_pack_or_mirror<T>(
        &self,
        disk: DiskId,
        name: &ChunkId,
        read: impl Fn(&Layout) -> io::Result<T>,
        read_mirror: impl Fn(&Layout) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let away = match self.disks.enter(disk) {
            Ok(Some((layout, turn))) => match read(&layout) {
                Ok(found) => return Ok(found),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    self.misses_pack.store(true, Ordering::Relaxed);
                    DiskError::when("read", &layout.sealed_pack(name))(error)
                }
                Err(error) => {
                    self.disks.get(disk).iter().for_each(|disk| disk.suspect());
                    drop(turn);
                    let error = DiskError::when("read", &layout.sealed_pack(name))(error);
                    let Some(Ok(found)) = self.in_mirror(name, read_mirror) else { return Err(error) };
                    if !error.is_transient() {
                        self.note_rotten_pack(disk, *name);
                    }
                    return Ok(found);
                }
            },
            Ok(None) | Err(StalledDiskError) => {
                DiskError::when("read the pack", name.to_string().as_ref())(StalledDiskError.into())
            }
        };
        self.in_mirror(name, read_mirror).unwrap_or(Err(away))
    }

    /// Tries each mirror until one can be read; `None` if there is none.
    fn in_mirror<T>(
        &self,
        name: &ChunkId,
        read: impl Fn(&Layout) -> io::Result<T>,
    ) -> Option<Result<T, DiskError>> {
        let mut failure = None;
        for disk in self.disks.others() {
            let Ok(Some((layout, _turn))) = self.disks.enter(disk.id) else { continue };
            let mirrors = layout.of_copies();
            match if_there(read(&mirrors)).map_err(DiskError::when("read", &mirrors.sealed_pack(name))) {
                Ok(Some(found)) => return Some(Ok(found)),
                Ok(None) => {}
                Err(error) => failure = failure.filter(DiskError::is_transient).or(Some(error)),
            }
        }
        failure.map(Err)
    }

    /// Has a damaged pack written again from its mirror.
    pub fn note_rotten_pack(&self, disk: DiskId, name: ChunkId) {
        let mut rotten = self.rotten_packs.lock();
        if rotten.len() < MOST_ROTTEN {
            rotten.insert((disk, name));
        }
    }

    /// The disk and name of a pack in which a read has found damage.
    pub fn take_rotten_pack(&self) -> Option<(DiskId, ChunkId)> {
        self.rotten_packs.lock().pop_first()
    }

    /// Forgets the damage that the rewrite of a pack has met.
    pub fn forget_rotten_pack(&self, pack: &SealedPack) {
        self.rotten_packs.lock().remove(&(pack.disk, pack.name));
    }

    /// Whether removing a pack frees its space. Otherwise its file is set aside.
    pub fn is_deletable(&self, pack: &SealedPack) -> bool {
        let Ok(Some((layout, _turn))) = self.disks.enter(pack.disk) else { return false };
        !(pack.provenance.is_damaged || pack.provenance.was_found && is_adopted(&layout))
    }

    /// Whether a read has missed the file of a pack since the last call.
    pub fn take_missed_pack(&self) -> bool {
        self.misses_pack.swap(false, Ordering::Relaxed)
    }

    /// Deletes the file of a pack without members, or sets it aside if it may be the last of its kind. Returns `false` if its
    /// disk cannot be written.
    pub fn remove_pack(&self, pack: &SealedPack) -> io::Result<bool> {
        let Some(disk) = self.disks.get(pack.disk).filter(|disk| disk.state().is_writable()) else {
            return Ok(false);
        };
        // Only a pack that was found can be another disk's, seen through a link.
        if pack.provenance.was_found && self.shares_folder(pack.disk, Layout::sealed_packs)? {
            warn!(disk = %pack.disk, "a link or bind mount gives two disks the same folder of packs");
            return Ok(false);
        }
        let _turn = disk.enter()?;
        let layout = disk.state().layout;
        let path = layout.sealed_pack(&pack.name);
        let Some(found) = if_there(fs::metadata(&path))? else { return Ok(disk.confirm_mounted()) };
        let is_inherited = pack.provenance.was_found && is_adopted(&layout);
        if is_inherited || pack.provenance.is_damaged {
            let folder = if is_inherited { layout.adopted() } else { layout.quarantine() };
            fs::rename(&path, folder.join(path.file_name().expect("a pack has a name")))?;
            sync_folder(&folder)?;
        } else {
            fs::remove_file(&path)?;
        }
        if is_inherited {
            disk.update(|state| state.adoption.iter_mut().for_each(|folder| folder.bytes += found.len()));
        }
        sync_folder(&layout.sealed_packs())?;
        Ok(true)
    }
}
