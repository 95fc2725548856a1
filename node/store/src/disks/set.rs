//! The disks that chunk files can be on, as the data path sees them: the data directory, and the folders of `CHUNK_DIRS`.
//!
//! `watch` examines the folders and sets what is known of each.

use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::{Adopted, DiskId, DiskState};
use kepler_catalog::seen::Seen;
use kepler_chunks::disks::Volume;
use kepler_chunks::disks::inventory::Role;
use kepler_chunks::disks::outage::Outage;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use parking_lot::{Mutex, RwLock};

use super::gate::{Gate, Turn};
use crate::error::StalledDiskError;
use crate::layout::Layout;
use crate::threads::Slots;

/// The most threads that write incoming chunks to one disk. A transfer that is given up leaves its thread on a hung disk.
pub(crate) const APPENDERS: usize = 32;

/// About how long it takes until the next check of the disks.
const UNTIL_CHECKED: Duration = Duration::from_secs(1);

/// What is known of a disk's folder `adopted/`. It is kept in memory, so that health does not wake the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Adoption {
    pub bytes: u64,
    pub is_complete: bool,
    pub failure: Option<Failure>,
}

impl Adoption {
    pub(crate) fn report(&self) -> Adopted {
        let failure = self.failure.as_ref().map(|failure| failure.cause.clone());
        Adopted { bytes: self.bytes, complete: self.is_complete, failure }
    }
}

/// The writes that have failed on a disk, and that no test write has followed successfully.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FailedWrites {
    /// The last chunk whose file failed, with its size.
    pub file: Option<(ChunkId, u64)>,
    /// The open pack that last refused a small chunk.
    pub pack: Option<Arc<Path>>,
}

pub(crate) struct DiskSet {
    data_dir: Arc<Disk>,
    others: RwLock<Vec<Arc<Disk>>>,
    /// The disks are examined before the store has a clock.
    origin: Mutex<std::time::Instant>,
}

impl DiskSet {
    pub fn new(data_dir: Layout) -> Self {
        let data_dir = Disk::new(DiskId::DATA_DIR, data_dir);
        data_dir.state.lock().condition = DiskState::Ok;
        Self { data_dir, others: RwLock::default(), origin: Mutex::new(std::time::Instant::now()) }
    }

    /// The time since the start.
    pub fn now(&self) -> Instant {
        Instant::ZERO + self.origin.lock().elapsed()
    }

    /// Moves that clock forward.
    #[cfg(test)]
    pub fn advance(&self, time: Duration) {
        *self.origin.lock() -= time;
    }

    /// Whether a disk that is not drained cannot be read or written. The node then has less space than it is meant to.
    pub fn has_outage(&self) -> bool {
        let is_out = |state: &State| state.role != Role::Drained && !state.is_writable();
        self.others.read().iter().any(|disk| is_out(&disk.state.lock()))
    }

    /// Whether a disk that is not drained cannot be read.
    pub fn has_unreadable(&self) -> bool {
        let is_out = |state: &State| {
            state.role != Role::Drained && (state.is_unmounted || !state.condition.is_readable())
        };
        self.others.read().iter().any(|disk| is_out(&disk.state.lock()))
    }

    /// How much longer repair waits for a disk at most; `None` if it does not.
    pub fn repair_wait(&self) -> Option<Duration> {
        let now = self.now();
        let wait = |state: &State| {
            let until_checked = state.is_unmounted.then_some(UNTIL_CHECKED);
            state.outage.wait(now).or(until_checked).filter(|_| state.role != Role::Drained)
        };
        self.others.read().iter().filter_map(|disk| wait(&disk.state.lock())).max()
    }

    pub const fn data_dir(&self) -> &Arc<Disk> {
        &self.data_dir
    }

    /// The disks beside the data directory, whatever their condition.
    pub fn others(&self) -> Vec<Arc<Disk>> {
        self.others.read().clone()
    }

    pub fn has_others(&self) -> bool {
        !self.others.read().is_empty()
    }

    pub fn set_others(&self, disks: Vec<Arc<Disk>>) {
        *self.others.write() = disks;
    }

    /// The data directory, then the others.
    pub fn all(&self) -> Vec<Arc<Disk>> {
        [self.data_dir.clone()].into_iter().chain(self.others()).collect()
    }

    pub fn get(&self, id: DiskId) -> Option<Arc<Disk>> {
        if id == DiskId::DATA_DIR {
            return Some(self.data_dir.clone());
        }
        self.others.read().iter().find(|disk| disk.id == id).cloned()
    }

    /// Changes what is known of a disk, unless it was given up.
    pub fn update(&self, id: DiskId, change: impl FnOnce(&mut State)) {
        if let Some(disk) = self.get(id) {
            disk.update(change);
        }
    }

    /// The paths of a disk, if it can be read.
    pub fn readable(&self, id: DiskId) -> Option<Layout> {
        let state = self.get(id)?.state();
        state.condition.is_readable().then_some(state.layout)
    }

    /// The paths of a disk with a turn to use them, if it can be read. Blocks.
    pub fn enter(&self, id: DiskId) -> Result<Option<(Layout, Turn)>, StalledDiskError> {
        let (Some(disk), Some(layout)) = (self.get(id), self.readable(id)) else { return Ok(None) };
        Ok(Some((layout, disk.enter()?)))
    }
}

pub(crate) struct Disk {
    pub id: DiskId,
    state: Mutex<State>,
    /// `None` for the data directory: if that hangs, so does the database.
    gate: Option<Arc<Gate>>,
    /// For writes to files that are open already, which the gate cannot refuse.
    pub appenders: Slots,
}

/// What is known of a disk at one moment.
#[derive(Clone, Debug)]
pub(crate) struct State {
    pub layout: Layout,
    /// [`DiskState::Ok`] if it can be read and written.
    pub condition: DiskState,
    pub role: Role,
    /// Its file system as last measured; not kept for the data directory.
    pub volume: Volume,
    /// An operation has failed, and no test write has been made since.
    pub is_suspect: bool,
    pub failed_writes: FailedWrites,
    /// Its marker has gone since the last check. Repair waits for that check, which starts the repair delay.
    pub is_unmounted: bool,
    /// It may have files that the database does not place on it.
    pub needs_scan: bool,
    /// A scan has begun, and its result may not have been acted on yet.
    pub is_scanning: bool,
    /// Files that are being written to it, or whose rows are not committed yet.
    pub writes: usize,
    /// Why its chunks cannot be moved away at the moment.
    pub stalled: Option<String>,
    /// How far the present pass to move them has come.
    pub pass: DrainPass,
    /// Whether repair waits for it.
    pub outage: Outage,
    /// Why it did not get its copy of the database.
    pub copy_failure: Option<Failure>,
    /// As of the last scan.
    pub newer_copy: Option<Arc<NewerCopy>>,
    /// Why that scan may have missed a newer copy.
    pub restore_check_failure: Option<String>,
    /// The row of the change feed up to which it needs no new stamp.
    pub stamped_change: i64,
    /// Its folder `adopted/`, as of the last scan.
    pub adoption: Option<Adoption>,
}

/// A copy or stamp of the database with writes that the one in use lacks.
#[derive(Debug)]
pub(crate) struct NewerCopy {
    pub path: PathBuf,
    /// All the writes that it knows.
    pub writes: Seen,
}

/// Background work on a disk that has failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub cause: String,
    pub retry_at: Instant,
}

/// One pass over the chunks of a disk that is being emptied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DrainPass {
    /// The last chunk that was tried.
    pub after: Option<ChunkId>,
    /// The number of the last sealed pack that was tried, or 0. Packs follow the files.
    pub after_pack: i64,
    /// Chunks that could not be read, and stay for the next pass.
    pub unreadable: u64,
    /// When it begins.
    pub not_before: Instant,
}

impl State {
    pub fn is_writable(&self) -> bool {
        self.condition == DiskState::Ok
    }

    pub fn takes_chunks(&self) -> bool {
        self.is_writable() && self.role == Role::InUse
    }

    /// Whether its chunks are to move to the other disks.
    pub const fn is_being_emptied(&self) -> bool {
        self.condition.is_readable() && !matches!((self.condition, self.role), (DiskState::Ok, Role::InUse))
    }
}

impl Disk {
    /// A disk that counts as missing until it is updated.
    pub fn new(id: DiskId, layout: Layout) -> Arc<Self> {
        let state = State {
            layout,
            condition: DiskState::Missing,
            role: Role::InUse,
            volume: Volume::default(),
            is_suspect: false,
            failed_writes: FailedWrites::default(),
            is_unmounted: false,
            needs_scan: false,
            is_scanning: false,
            writes: 0,
            stalled: None,
            pass: DrainPass::default(),
            outage: Outage::default(),
            copy_failure: None,
            newer_copy: None,
            restore_check_failure: None,
            stamped_change: 0,
            adoption: None,
        };
        Arc::new(Self {
            id,
            state: Mutex::new(state),
            gate: (id != DiskId::DATA_DIR).then(Gate::new),
            appenders: Slots::new(APPENDERS),
        })
    }

    /// Waits for a turn to use the disk. A stalled one becomes suspect: its routine check reads only the kernel's cache, and
    /// would not notice. Blocks.
    pub fn enter(&self) -> Result<Turn, StalledDiskError> {
        let Some(gate) = &self.gate else { return Ok(Turn::default()) };
        gate.enter().ok_or(StalledDiskError).inspect_err(|_| self.suspect())
    }

    /// See [`Gate::has_failed`].
    pub fn hangs(&self) -> bool {
        self.gate.as_ref().is_some_and(|gate| gate.has_failed())
    }

    /// See [`Gate::has_hung_operation`].
    pub fn has_hung_operation(&self) -> bool {
        self.gate.as_ref().is_some_and(|gate| gate.has_hung_operation())
    }

    /// A turn without waiting, for a file that is already open.
    pub fn join(&self) -> Turn {
        self.gate.as_ref().map(Gate::join).unwrap_or_default()
    }

    /// See [`Gate::advance`].
    #[cfg(test)]
    pub fn advance(&self, time: Duration) {
        self.gate.as_ref().expect("it is not the data directory").advance(time);
    }

    pub fn state(&self) -> State {
        self.state.lock().clone()
    }

    pub fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock())
    }

    /// Has the next check make a test write. Until then other disks are preferred. A failing data directory ends the node
    /// through its database instead.
    pub fn suspect(&self) {
        self.state.lock().is_suspect = self.id != DiskId::DATA_DIR;
    }

    /// Notes that the file of a chunk could not be written.
    pub fn note_failed_file(&self, id: ChunkId, bytes: u64) {
        self.suspect();
        self.update(|state| state.failed_writes.file = Some((id, bytes)));
    }

    /// Whether its marker is still there; between two checks it may have been unmounted. If so, whatever was just done in
    /// its folder has missed the disk. Blocks.
    pub fn confirm_mounted(&self) -> bool {
        let is_mounted = self.id == DiskId::DATA_DIR || self.state().layout.marker().exists();
        if !is_mounted {
            self.update(|state| {
                (state.is_suspect, state.needs_scan, state.is_unmounted) = (true, true, true)
            });
        }
        is_mounted
    }

    /// The right to write one file; `None` if the disk takes no chunks.
    pub fn claim(self: &Arc<Self>) -> Option<Claim> {
        let mut state = self.state.lock();
        state.takes_chunks().then(|| {
            state.writes += 1;
            Claim { disk: self.clone(), layout: state.layout.clone() }
        })
    }
}

/// A write in progress. A drain does not end while one exists, so keep it until the chunk's row is committed.
pub(crate) struct Claim {
    pub disk: Arc<Disk>,
    pub layout: Layout,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.disk.state.lock().writes -= 1;
    }
}
