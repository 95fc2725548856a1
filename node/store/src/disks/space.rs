//! Free and used space, the choice of a disk for a chunk, and the checks that refuse one for lack of space.
//!
//! | module | owns |
//! | --- | --- |
//! | `measure` | what the file systems and the database report |
//! | `capacity` | the limit of `CAPACITY` |
//! | `ballast` | the last room of the database on a full disk |
//! | `spare` | returning the database's free pages |

pub(crate) mod ballast;
pub(crate) mod capacity;
pub(crate) mod measure;
pub(crate) mod spare;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use kepler_api::{DiskId, headroom};
use kepler_base::machine;
use kepler_chunks::disks;
use kepler_chunks::disks::reserve::{Floor, WriteClass, for_growth, is_crowded};
use kepler_chunks::disks::{LITTLE, Volume};
use kepler_types::chunk::ChunkId;
use kepler_types::wire::Load;
use rusqlite::Connection;

use self::ballast::ENOUGH_BYTES;
use self::capacity::{Capacity, SpaceReservation};
use self::measure::{LastMeasurement, space, spare_bytes};
use crate::database::columns::unsigned_at;
use crate::database::{Database, Room};
use crate::disks::file_system::FileSystem;
use crate::disks::set::{Claim, Disk, DiskSet};
use crate::error::{DiskError, SpaceShortage, WriteError};
use crate::threads::Slots;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Chunks stored.
    pub chunks: u64,
    /// Their bytes on disk.
    pub bytes: u64,
    /// The bytes that compression saves.
    pub saved: u64,
    /// Live names.
    pub files: u64,
    /// Bytes free on the disks that take chunks, and in the database; or below the node's `CAPACITY`, where that is less.
    pub free: u64,
    /// Bytes kept free.
    pub reserve: u64,
    /// Bytes of those disks.
    pub capacity: u64,
    /// Whether `CAPACITY` limits the free space, and not the disks.
    pub is_capped: bool,
}

impl Usage {
    /// Limits the free space to the bytes `left` below `CAPACITY`, which needs no reserve.
    fn limited(self, left: Option<u64>) -> Self {
        match left {
            Some(left) if left < self.room() => Self { free: left, reserve: 0, is_capped: true, ..self },
            _ => self,
        }
    }

    /// The bytes that can still be stored.
    pub const fn room(&self) -> u64 {
        self.free.saturating_sub(self.reserve)
    }

    /// The same, if the node is almost full.
    pub fn room_left(&self) -> Option<u64> {
        Some(self.room()).filter(|room| *room < LITTLE)
    }
}

/// What a small chunk takes of the database at most, beside its bytes: a page in each tree that gets a row, and
/// those that are split for it.
const ROWS_OF_A_CHUNK: u64 = 64 << 10;

/// With less room in the data directory, small chunks go to the other disks at once.
const NEARLY_FULL: u64 = 16 << 20;

/// What the rewrite of a pack leaves to the database, for the commit that frees the old pack.
const FOR_A_COMMIT: u64 = 4 << 20;

/// The most threads that measure the free space for requests.
pub(crate) const MEASURERS: usize = 8;

/// When the data directory gets a new file.
#[derive(Clone, Copy)]
enum DataDirUse {
    LikeOthers,
    First,
    Never,
}

/// The space of all disks; cheap to clone.
#[derive(Clone)]
pub struct Space {
    db: Database,
    root: Arc<PathBuf>,
    disks: Arc<DiskSet>,
    file_system: FileSystem,
    /// `MIN_FREE_MB`, in bytes.
    min_free: u64,
    capacity: Capacity,
    last_measurement: LastMeasurement,
    pub(crate) measurers: Slots,
    /// For which writes this clone checks the space.
    class: WriteClass,
}

impl Space {
    pub(crate) fn new(
        db: Database,
        root: PathBuf,
        disks: Arc<DiskSet>,
        file_system: FileSystem,
        min_free: u64,
        capacity: Capacity,
    ) -> Self {
        Self {
            db,
            root: Arc::new(root),
            disks,
            file_system,
            min_free,
            capacity,
            last_measurement: LastMeasurement::default(),
            measurers: Slots::new(MEASURERS),
            class: WriteClass::Client,
        }
    }

    /// The same space as writes of another class may use it.
    pub(crate) fn for_class(&self, class: WriteClass) -> Self {
        Self { class, ..self.clone() }
    }

    /// The same space as background work may use it without the reserve.
    pub(crate) fn outside_reserve(&self) -> Self {
        self.for_class(self.class_outside_reserve())
    }

    pub(crate) fn class_outside_reserve(&self) -> WriteClass {
        if self.disks.has_outage() { WriteClass::Copy } else { WriteClass::Client }
    }

    /// `CAPACITY`, if it is set.
    pub fn capacity(&self) -> Option<u64> {
        self.capacity.most()
    }

    /// The part of `CAPACITY` that is taken for chunks whose bytes are still arriving.
    pub fn arriving(&self) -> u64 {
        self.capacity.arriving()
    }

    /// Used and free space.
    pub async fn usage(&self) -> Result<Usage, WriteError> {
        let this = self.clone();
        let mut volumes = vec![self.measurers.run(move || this.measure()).await?];
        volumes.extend(self.other_volumes());
        let total = disks::total(&volumes, self.reserve());
        let free = total.free;
        let capacity = total.size;
        let reserve = if volumes.len() == 1 { self.reserve() } else { free - total.room };
        // Under a user quota the disk reports free space that this node may not use. And no disk helps a database without room.
        let free = if self.db.room() == Room::Enough { free } else { free.min(reserve) };
        let usage = self.db.query(move |db| {
            let free = free.saturating_add(spare_bytes(db)?);
            let mut totals = db.prepare_cached("SELECT chunks, bytes, names, max(saved, 0) FROM totals")?;
            Ok(totals.query_row([], |row| {
                let chunks = unsigned_at(row, 0)?;
                let bytes = unsigned_at(row, 1)?;
                let files = unsigned_at(row, 2)?;
                let saved = unsigned_at(row, 3)?;
                Ok(Usage { chunks, bytes, saved, files, free, reserve, capacity, is_capped: false })
            })?)
        });
        Ok(usage.await?.limited(self.capacity.left()))
    }

    /// What members need to compute the cluster's free space.
    pub async fn load(&self) -> Result<Load, WriteError> {
        let usage = self.usage().await?;
        let room = usage.room();
        // Nodes on the same set of file systems report the same number.
        let devices: BTreeSet<u64> =
            self.other_volumes().map(|other| other.device).chain([self.file_system.device]).collect();
        let devices =
            devices.into_iter().fold(0_u64, |all, device| all.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ device);
        let disk = machine::kernel().map(|kernel| kernel ^ devices);
        let is_disk_the_limit = self.capacity.left().is_none_or(|left| left > room + LITTLE);
        Ok(Load {
            used: usage.bytes,
            room: Some(room),
            disk: disk.filter(|_| is_disk_the_limit),
            foreign: None,
            saved: (usage.saved > 0).then_some(usage.saved),
        })
    }

    /// The file system of the data directory.
    pub fn file_system(&self) -> FileSystem {
        self.file_system
    }

    /// Whether the file system with this device number holds the data directory or chunks.
    pub fn is_on_device(&self, device: u64) -> bool {
        device == self.file_system.device || self.other_volumes().any(|other| other.device == device)
    }

    /// A folder for temporary files that are small beside the database. Those named `*.tmp` are removed at each start.
    pub fn scratch_dir(&self) -> PathBuf {
        self.root.to_path_buf()
    }

    /// Measures the data directory. What is kept for the database's growth does not count as free. Blocks.
    pub(crate) fn measure(&self) -> Result<Volume, DiskError> {
        let root = &self.root;
        let (free, size) = space(root).map_err(DiskError::when("measure the disk of", root))?;
        let free = free.saturating_sub(for_growth(self.database_bytes(), self.min_free));
        let data_dir = Volume { device: self.file_system.device, free, size };
        self.last_measurement.set(self.db.now(), data_dir);
        Ok(data_dir)
    }

    /// Whether the data directory has just had so much room that `bytes` fit without measuring it again.
    fn has_ample_room(&self, bytes: u64) -> bool {
        let Some(data_dir) = self.last_measurement.lower_bound(self.db.now()) else { return false };
        self.check_floor(data_dir, bytes).is_ok()
    }

    /// The length of the database's file. Blocks.
    pub(crate) fn database_bytes(&self) -> u64 {
        std::fs::metadata(self.db.path()).map_or(0, |file| file.len())
    }

    /// Whether small chunks should move from the data directory to another file system that has room. Blocks.
    pub(crate) fn is_crowded(&self) -> bool {
        let is_short = |data_dir: Volume| {
            self.db.room() != Room::Enough || is_crowded(&data_dir, self.min_free, self.database_bytes())
        };
        self.has_other_file_system() && self.measure().is_ok_and(is_short)
    }

    /// Whether they arrive faster than they move, so that new ones should not even enter the data directory. Blocks.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.has_other_file_system()
            && !self.has_ample_room(NEARLY_FULL.saturating_add(self.min_free))
            && self.measure().is_ok_and(|data_dir| data_dir.room(self.min_free) < NEARLY_FULL)
    }

    /// Whether the disks have so little room that history is evicted. Blocks.
    pub(crate) fn lacks_headroom(&self) -> Result<bool, DiskError> {
        let volumes: Vec<Volume> = [self.measure()?].into_iter().chain(self.other_volumes()).collect();
        let total = disks::total(&volumes, self.reserve());
        Ok(self.db.room() != Room::Enough || total.room < headroom(total.size))
    }

    fn has_other_file_system(&self) -> bool {
        self.other_volumes()
            .any(|other| other.device != self.file_system.device && other.room(self.reserve()) >= NEARLY_FULL)
    }

    /// The other disks that take chunks, as last measured: one that hangs must not hold up a report.
    fn other_volumes(&self) -> impl Iterator<Item = Volume> + use<> {
        let states = self.disks.others().into_iter().map(|disk| disk.state());
        states.filter(|state| state.takes_chunks()).map(|state| state.volume)
    }

    /// Bytes that are kept free on each disk.
    pub(crate) fn reserve(&self) -> u64 {
        match self.db.room() {
            Room::Enough => self.min_free,
            // The space of the deleted ballast is for the database alone.
            Room::Low | Room::Nothing => self.min_free.max(ENOUGH_BYTES),
        }
    }

    /// What a piece of `bytes` has to leave on each disk, if the data directory is as measured.
    fn floor(&self, data_dir: Volume, bytes: u64) -> Floor {
        // A database that is short of room gets all of the reserve.
        let class = if self.db.room() == Room::Enough { self.class } else { WriteClass::Client };
        let disks: Vec<Volume> = self.other_volumes().chain([data_dir]).collect();
        Floor::of(class, self.reserve(), self.disks.has_outage(), &disks, bytes)
    }

    /// Takes room within `CAPACITY` for a chunk's file.
    pub(crate) fn reserve_file(&self, bytes: u64) -> Result<SpaceReservation, WriteError> {
        self.capacity.reserve(bytes)
    }

    /// Calls `write` with a disk that has room for a chunk's file, and with the next one as long as it fails for a fault of
    /// the disk. Blocks.
    pub(crate) fn on_a_disk<T>(
        &self,
        id: &ChunkId,
        bytes: u64,
        mut write: impl FnMut(Claim) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        if !self.disks.has_others() || self.db.room() != Room::Enough {
            self.check_reserve(bytes)?;
            return write(self.disks.data_dir().claim().expect("the data directory always takes chunks"));
        }
        self.try_disks(DataDirUse::LikeOthers, id, bytes, write)
    }

    /// The same for a sealed pack. It prefers the data directory, which is often the fastest disk, unless that is crowded.
    pub(crate) fn on_a_disk_for_pack<T>(
        &self,
        name: &ChunkId,
        bytes: u64,
        write: impl FnMut(Claim) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let data_dir_use = if self.is_crowded() { DataDirUse::Never } else { DataDirUse::First };
        self.try_disks(data_dir_use, name, bytes, write)
    }

    /// Calls `write` for a file that replaces a larger one on `disk`, and so may use all of the reserve. `None` if even that
    /// is too little. Blocks.
    pub(crate) fn in_reserve_of<T>(
        &self,
        disk: DiskId,
        bytes: u64,
        write: impl FnOnce(Claim) -> T,
    ) -> Option<T> {
        let has_database =
            |other: &Disk| disk == DiskId::DATA_DIR || other.state().volume.device == self.file_system.device;
        let disk = self.disks.get(disk)?;
        let kept = if has_database(&disk) { FOR_A_COMMIT } else { 0 };
        let _turn = disk.enter().ok()?;
        self.claim(&disk, Floor::of(WriteClass::Client, kept, false, &[], bytes), bytes).map(write)
    }

    fn try_disks<T>(
        &self,
        data_dir_use: DataDirUse,
        id: &ChunkId,
        bytes: u64,
        mut write: impl FnMut(Claim) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let data_dir = self.measure()?;
        let floor = self.floor(data_dir, bytes);
        let mut trusted = vec![(self.disks.data_dir().clone(), data_dir)];
        let mut suspect = Vec::new();
        for disk in self.disks.others() {
            match disk.state() {
                state if !state.takes_chunks() => {}
                state if state.is_suspect => suspect.push((disk, state.volume)),
                state => trusted.push((disk, state.volume)),
            }
        }
        let best =
            trusted.iter().map(|(_, volume)| *volume).max_by_key(|volume| volume.free).unwrap_or(data_dir);
        let mut failure =
            WriteError::Full(SpaceShortage::Disk { free: best.free, reserve: floor.on(best.size) });
        let mut first = Vec::new();
        match data_dir_use {
            DataDirUse::LikeOthers => {}
            DataDirUse::First => first.push(trusted.remove(0)),
            DataDirUse::Never => trusted.retain(|(_, volume)| volume.device != data_dir.device),
        }
        for mut candidates in [first, trusted, suspect] {
            loop {
                let volumes: Vec<Volume> = candidates.iter().map(|(_, volume)| floor.above(volume)).collect();
                let Some(chosen) = disks::choose(&volumes, 0, id, bytes) else { break };
                let disk = candidates.swap_remove(chosen).0;
                let _turn = match disk.enter() {
                    Ok(turn) => turn,
                    Err(stalled) => {
                        failure =
                            DiskError::when("write to", &disk.state().layout.root)(stalled.into()).into();
                        continue;
                    }
                };
                let Some(claim) = self.claim(&disk, floor, bytes) else { continue };
                match write(claim) {
                    Err(error @ (WriteError::Io(_) | WriteError::Full(SpaceShortage::Disk { .. }))) => {
                        failure = error
                    }
                    written => return written,
                }
            }
        }
        Err(failure)
    }

    /// Claims a disk, if it is still mounted and still has the room that was last measured. Blocks.
    fn claim(&self, disk: &Arc<Disk>, floor: Floor, bytes: u64) -> Option<Claim> {
        let claim = disk.claim()?;
        if !disk.confirm_mounted() {
            return None;
        }
        let (free, size) = space(&claim.layout.root).inspect_err(|_| disk.suspect()).ok()?;
        disk.update(|state| state.volume.free = free);
        (free >= floor.on(size).saturating_add(bytes)).then_some(claim)
    }

    /// Whether a chunk that the data directory has no room for can get a file on another disk.
    pub(crate) fn has_room_elsewhere(&self, bytes: u64) -> bool {
        // The data directory has no room, so it needs no measuring.
        let floor = self.floor(Volume::default(), bytes);
        self.db.room() == Room::Enough && self.other_volumes().any(|other| floor.above(&other).free >= bytes)
    }

    /// Whether repair could store a chunk's file of this size now without the reserve. Unlike [`Space::usage`], it leaves out
    /// the database's free pages.
    pub async fn has_room_for(&self, bytes: u64) -> bool {
        let this = self.outside_reserve();
        // Under a user quota only the database notices that the disk is full.
        self.db.room() == Room::Enough
            && self.capacity.left().is_none_or(|left| left >= bytes)
            && self
                .measurers
                .run(move || this.has_room_elsewhere(bytes) || this.check_reserve(bytes).is_ok())
                .await
    }

    /// Counts a small chunk against `CAPACITY`, in the transaction that stores it.
    pub(crate) fn hold(&self, bytes: u64) -> Result<(), WriteError> {
        self.capacity.hold(bytes)
    }

    /// Fails if writing `bytes` would leave less than its floor in the data directory.
    fn check_reserve(&self, bytes: u64) -> Result<(), WriteError> {
        self.check_floor(self.measure()?, bytes)
    }

    fn check_floor(&self, data_dir: Volume, bytes: u64) -> Result<(), WriteError> {
        let free = data_dir.free;
        let reserve = self.floor(data_dir, bytes).on(data_dir.size);
        if free < reserve.saturating_add(bytes) {
            return Err(WriteError::Full(SpaceShortage::Disk { free, reserve }));
        }
        Ok(())
    }

    /// Checks the reserve for a small chunk. One that `gets_row` can fill the database's free pages without using disk space.
    pub(crate) fn check_reserve_in(
        &self,
        db: &Connection,
        bytes: u64,
        gets_row: bool,
    ) -> rusqlite::Result<Result<(), WriteError>> {
        // Records refer to the one empty chunk, and a full disk must not refuse a policy or a purge.
        let refused =
            if bytes == 0 || self.has_ample_room(bytes) { Ok(()) } else { self.check_reserve(bytes) };
        if refused.is_err() && gets_row && spare_bytes(db)? >= bytes + ROWS_OF_A_CHUNK {
            return Ok(Ok(()));
        }
        Ok(refused)
    }
}
