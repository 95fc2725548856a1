//! Watches the folders of `CHUNK_DIRS`, and keeps the [`DiskSet`] and the file `disks.json` in line with what is in them.
//!
//! That file is outside the database, so an empty mount point is still recognised after the database was lost. Each folder is
//! probed on a thread of its own: a mount that hangs must not hold up the others. All methods block.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use kepler_api::{DiskId, DiskState};
use kepler_chunks::disks::Volume;
use kepler_chunks::disks::inventory::{Condition, FolderState, Inventory, Role};
use kepler_chunks::disks::traffic::FAILED_AFTER;
use kepler_types::node_id::NodeId;
use parking_lot::Mutex;
use tracing::{error, info, warn};

use super::probe::{self, Depth, Owner, ProbeOutcome};
use super::set::{Disk, DiskSet};
use crate::disks::file_system::FileSystem;
use crate::disks::space::measure::volume;
use crate::error::{DiskCommandError, DiskError, OpenError};
use crate::layout::{Layout, if_there, replace_file};

/// A folder whose probe takes longer counts as failed until the probe returns.
const PROBE_WITHIN: Duration = Duration::from_secs(30);

/// The folders of `CHUNK_DIRS`.
pub(crate) struct DiskWatch {
    data_dir: Layout,
    pub node: NodeId,
    disks: Arc<DiskSet>,
    /// `REPAIR_DELAY_SECS`.
    repair_delay: Duration,
    /// Held during a check or a command.
    tracked: Mutex<WatchState>,
    /// The result of the last check, which can be read while the next one waits for a disk.
    report: Mutex<Report>,
}

#[derive(Default)]
struct WatchState {
    inventory: Inventory,
    /// What `disks.json` holds.
    saved: Inventory,
    /// The listed folders, with what their last probe found.
    folders: Vec<(String, FolderState)>,
    /// Probes that have not returned, by folder.
    hanging: BTreeMap<String, Receiver<Option<ProbeOutcome>>>,
    /// Whether repair waited for a disk at the last check.
    was_waiting: bool,
}

/// What the last check found.
#[derive(Clone, Default)]
pub(crate) struct Report {
    /// All disks but the data directory, and the listed folders without a disk.
    pub conditions: Vec<Condition>,
    /// Why the file system of a disk that is in use is a poor place for it.
    pub warnings: BTreeMap<DiskId, String>,
    /// The file systems of disks that are in use but cannot be read, as last seen.
    pub absent: Vec<Volume>,
}

impl DiskWatch {
    pub fn new(data_dir: Layout, node: NodeId, disks: Arc<DiskSet>, repair_delay: Duration) -> Self {
        Self { data_dir, node, disks, repair_delay, tracked: Mutex::default(), report: Mutex::default() }
    }

    /// Finds the disks at a start, and takes newly listed folders into use.
    ///
    /// # Errors
    /// `disks.json` cannot be read. A fault of any other disk is no error.
    pub fn open(&self, listed: &[PathBuf]) -> Result<(), OpenError> {
        let path = self.data_dir.inventory();
        let saved: Inventory = match if_there(fs::read(&path)).map_err(DiskError::when("read", &path))? {
            Some(bytes) => serde_json::from_slice(&bytes).map_err(|_| OpenError::Inventory(path))?,
            None => Inventory::default(),
        };
        let listed: Vec<String> = listed.iter().map(|path| path.to_string_lossy().into_owned()).collect();
        let mut inventory = saved.clone();
        inventory.retain_listed(&listed);
        let unknown = FolderState::Failed("it could not be examined yet".to_owned());
        let folders = listed.into_iter().map(|path| (path, unknown.clone())).collect();
        let tracked = &mut *self.tracked.lock();
        *tracked = WatchState { inventory, saved, folders, ..WatchState::default() };
        self.probe_all(tracked);
        let new = tracked.folders.iter().filter(|(path, found)| tracked.inventory.is_new(path, found));
        let new: Vec<String> = new.map(|(path, _)| path.clone()).collect();
        for path in &new {
            if let Err(error) = self.initialize(tracked, path) {
                error!(path, error = format!("{:#}", anyhow::Error::new(error)), "cannot use a new disk");
            }
        }
        if !new.is_empty() {
            self.probe_all(tracked);
        }
        self.publish(tracked);
        if let Err(error) = self.save(tracked) {
            warn!(error = format!("{:#}", anyhow::Error::new(error)), "could not record the disks; retrying");
        }
        self.disks.data_dir().update(|state| state.needs_scan = !tracked.inventory.disks.is_empty());
        Ok(())
    }

    pub fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Examines all folders. Returns whether the condition of a disk has changed, or the wait for one has ended.
    pub fn check(&self) -> bool {
        let tracked = &mut *self.tracked.lock();
        self.probe_all(tracked);
        let has_changed = self.publish(tracked);
        // A data directory that takes no writes is reported by the database, and the next check tries again.
        let _ = self.save(tracked);
        let is_waiting = self.disks.repair_wait().is_some();
        let was_waiting = std::mem::replace(&mut tracked.was_waiting, is_waiting);
        has_changed || (was_waiting && !is_waiting)
    }

    /// Changes a disk's role durably, if `allowed` accepts its present one.
    pub fn set_role(
        &self,
        id: DiskId,
        role: Role,
        allowed: impl FnOnce(Role) -> bool,
    ) -> Result<(), DiskError> {
        self.change(&mut self.tracked.lock(), |inventory| {
            if let Some(known) = inventory.disks.get_mut(&id).filter(|known| allowed(known.role)) {
                known.role = role;
            }
        })
    }

    /// Gives up a disk that cannot be read.
    pub fn forget(&self, id: DiskId) -> Result<(), DiskError> {
        self.change(&mut self.tracked.lock(), |inventory| drop(inventory.disks.remove(&id)))
    }

    /// Takes the unmarked folder at a listed path into use, and gives up the disks that were there.
    pub fn replace(&self, path: &str, force: bool) -> Result<(), DiskCommandError> {
        let tracked = &mut *self.tracked.lock();
        self.probe_all(tracked);
        self.publish(tracked);
        let refused = |why: &str| Err(DiskCommandError::Refused(format!("{path} cannot be replaced: {why}")));
        match tracked.folders.iter().find(|(listed, _)| listed == path).map(|(_, found)| found) {
            Some(FolderState::Unmarked { unwritable: None }) => {}
            None => return refused("it is not in CHUNK_DIRS"),
            Some(FolderState::Nothing) => return refused("the folder does not exist"),
            Some(FolderState::Disk { .. }) => {
                return refused("it still holds a disk of this node; mount an empty one there first");
            }
            Some(
                FolderState::Unmarked { unwritable: Some(why) }
                | FolderState::Foreign(why)
                | FolderState::Failed(why),
            ) => {
                return refused(why);
            }
        }
        let device =
            |path: &Path| volume(path).map(|volume| volume.device).map_err(DiskError::when("measure", path));
        let new = device(Path::new(path))?;
        let was_there = tracked.inventory.disks.values().any(|old| old.path == path && old.device == new);
        if !force && !was_there && [device(&self.data_dir.root)?, device(Path::new("/"))?].contains(&new) {
            return refused(
                "it is on the file system of the data directory or of the system, so no disk seems to be mounted there. \
                 Mount it, or pass --force",
            );
        }
        self.initialize(tracked, path)?;
        self.change(tracked, |inventory| inventory.disks.retain(|_, old| old.path != path))?;
        self.probe_all(tracked);
        self.publish(tracked);
        Ok(self.save(tracked)?)
    }

    /// Saves a change to the inventory, and only then lets it take effect.
    fn change(&self, tracked: &mut WatchState, change: impl FnOnce(&mut Inventory)) -> Result<(), DiskError> {
        let before = tracked.inventory.clone();
        change(&mut tracked.inventory);
        self.save(tracked).inspect_err(|_| tracked.inventory = before)?;
        self.publish(tracked);
        Ok(())
    }

    fn save(&self, tracked: &mut WatchState) -> Result<(), DiskError> {
        if tracked.inventory != tracked.saved {
            let path = self.data_dir.inventory();
            let text = serde_json::to_string_pretty(&tracked.inventory).expect("it is text and numbers");
            replace_file(&path, 0o600, format!("{text}\n").as_bytes())
                .map_err(DiskError::when("write", &path))?;
            tracked.saved = tracked.inventory.clone();
        }
        Ok(())
    }

    fn initialize(&self, tracked: &WatchState, path: &str) -> Result<(), DiskError> {
        let layout = Layout { root: path.into() };
        let disk = probe::initialize(&layout, &self.owner(tracked));
        let disk = disk.map_err(DiskError::when("write", &layout.marker()))?;
        info!(path, %disk, "added a disk");
        Ok(())
    }

    fn owner(&self, tracked: &WatchState) -> Owner {
        let depth = |id: &DiskId| match self.disks.get(*id).map(|disk| disk.state()) {
            // A test write would hang too, and a disk that can still be read would count as failed.
            _ if self.has_hung_operation(*id) => Depth::Routine,
            Some(state) if state.is_writable() && (state.is_suspect || state.volume.free == 0) => {
                Depth::Write
            }
            Some(state) if state.is_writable() => Depth::Routine,
            _ => Depth::Prepare,
        };
        let cluster = fs::read_to_string(self.data_dir.cluster()).ok().map(|text| text.trim().to_owned());
        Owner {
            node: self.node,
            cluster,
            data_dir: self.data_dir.clone(),
            disks: tracked.inventory.disks.keys().map(|id| (*id, depth(id))).collect(),
        }
    }

    fn has_hung_operation(&self, id: DiskId) -> bool {
        self.disks.get(id).is_some_and(|disk| disk.has_hung_operation())
    }

    /// Probes all folders at once. One whose probe says nothing keeps its last result.
    fn probe_all(&self, tracked: &mut WatchState) {
        if tracked.folders.is_empty() {
            return;
        }
        let owner = Arc::new(self.owner(tracked));
        // The result of a probe that returns late is outdated.
        tracked.hanging.retain(|_, probe| matches!(probe.try_recv(), Err(mpsc::TryRecvError::Empty)));
        let start = |(path, _): &(String, FolderState)| {
            if tracked.hanging.contains_key(path) {
                return None;
            }
            let layout = Layout { root: path.into() };
            let owner = owner.clone();
            let (sender, receiver) = mpsc::channel();
            let probe = move || drop(sender.send(probe::probe(&layout, &owner)));
            std::thread::Builder::new().name("store-probe".into()).spawn(probe).ok().map(|_| receiver)
        };
        let probes: Vec<_> = tracked.folders.iter().map(start).collect();
        let deadline = Instant::now() + PROBE_WITHIN;
        for ((path, found), probe) in tracked.folders.iter_mut().zip(probes) {
            let Some(probe) = probe else { continue };
            match probe.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(Some(probed)) => *found = self.accept(probed, &owner),
                Ok(None) | Err(RecvTimeoutError::Disconnected) => {}
                Err(RecvTimeoutError::Timeout) => {
                    *found =
                        FolderState::Failed(format!("it has not answered for {} s", PROBE_WITHIN.as_secs()));
                    tracked.hanging.insert(path.clone(), probe);
                }
            }
        }
    }

    fn accept(&self, ProbeOutcome { found, cluster }: ProbeOutcome, owner: &Owner) -> FolderState {
        let FolderState::Disk { id, volume, .. } = found else { return found };
        let seconds = FAILED_AFTER.as_secs();
        // A probe can succeed while other files hang. Without this, waits for the disk would never end.
        if self.disks.get(id).is_some_and(|disk| disk.hangs()) {
            return FolderState::Failed(format!("its reads and writes have not returned for {seconds} s"));
        }
        if self.has_hung_operation(id) {
            let unwritable = Some(format!("a read or write on it has not returned for {seconds} s"));
            return FolderState::Disk { id, volume, unwritable };
        }
        match (owner.disks.get(&id), cluster) {
            (Some(Depth::Routine), _) => {}
            // The data directory was replaced. Its file `cluster` keeps any other cluster from collecting these chunks.
            (None, Some(cluster)) if owner.cluster.is_none() => {
                if let Err(error) =
                    replace_file(&self.data_dir.cluster(), 0o600, format!("{cluster}\n").as_bytes())
                {
                    return FolderState::Failed(format!(
                        "its cluster cannot be recorded in the data directory: {error}"
                    ));
                }
            }
            _ => self.disks.update(id, |state| state.is_suspect = false),
        }
        found
    }

    /// Passes the last probes on to the data path and the report. Returns whether the condition of a disk has changed.
    fn publish(&self, tracked: &mut WatchState) -> bool {
        let conditions = tracked.inventory.update(&tracked.folders);
        let before = self.report();
        let time = self.disks.now();
        let mut report = Report::default();
        let mut disks = Vec::new();
        let mut has_changed = false;
        for condition in &conditions {
            let Condition { id, path, state, detail, volume } = condition;
            let is_news =
                !before.conditions.iter().any(|old| (old.id, &old.path, old.state) == (*id, path, *state));
            let is_drained = id
                .and_then(|id| tracked.inventory.disks.get(&id))
                .is_some_and(|known| known.role == Role::Drained);
            if is_news && state.is_fault() && !is_drained {
                error!(
                    path,
                    ?state,
                    cause = detail.as_deref(),
                    "a disk is out of use: see `kepler disk list`"
                );
            } else if is_news && *state == DiskState::Ok {
                info!(path, "a disk is available");
            }
            let Some((id, known)) = id.and_then(|id| Some((id, tracked.inventory.disks.get(&id)?))) else {
                continue;
            };
            let layout = Layout { root: path.into() };
            let disk = self.disks.get(id).unwrap_or_else(|| Disk::new(id, layout.clone()));
            let warning = match volume {
                // The warning is about where new chunks go, and a drain is its remedy.
                Some(_) if known.role != Role::InUse => None,
                Some(volume) if is_news || disk.state().role != Role::InUse => {
                    self.warning(&layout, volume).inspect(|warning| warn!(path, "{warning}"))
                }
                Some(_) => before.warnings.get(&id).cloned(),
                None => None,
            };
            report.warnings.extend(warning.map(|warning| (id, warning)));
            if volume.is_none() && known.role == Role::InUse {
                report.absent.push(Volume { device: known.device, free: 0, size: known.size });
            }
            disk.update(|now| {
                (now.layout, now.condition, now.role) = (layout, *state, known.role);
                now.volume = volume.unwrap_or_default();
                now.needs_scan |= is_news;
                now.is_unmounted = false;
                now.outage.handle_check(time, state.is_readable(), self.repair_delay);
            });
            disks.push(disk);
            has_changed |= is_news;
        }
        self.disks.set_others(disks);
        *self.report.lock() = Report { conditions, ..report };
        has_changed
    }

    fn warning(&self, layout: &Layout, found: &Volume) -> Option<String> {
        let shares = |path: &Path| volume(path).is_ok_and(|other| other.device == found.device);
        let place = if shares(&self.data_dir.root) {
            "the file system of the data directory, so it adds no space"
        } else if shares(Path::new("/")) {
            "the root file system"
        } else {
            return FileSystem::of(layout).ok()?.chunk_warning();
        };
        Some(format!(
            "the folder is on {place}. If a disk should be mounted there, run `kepler disk drain` on the folder, \
             mount the disk, and run `kepler disk replace`"
        ))
    }
}
