//! Which disk is in which folder of `CHUNK_DIRS`.
//!
//! A disk is known by the marker file in its folder, never by its path. Invariant: a folder without a marker is taken into use
//! only if it has never held a disk while it was listed. Any other may be an empty mount point, and waits for an operator.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{DiskId, DiskState};
use serde::{Deserialize, Serialize};

use super::Volume;

/// The role that the operator has given a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It gets new chunks.
    #[default]
    InUse,
    /// Its chunks move to the other disks.
    Draining,
    /// All its chunks have moved.
    Drained,
}

/// The stored record of a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDisk {
    /// Where it was last found.
    pub path: String,
    /// The role that the operator has given it.
    pub role: Role,
    /// The device number of its file system when it was first found there, or last moved.
    pub device: u64,
    /// The size of that file system.
    pub size: u64,
}

/// What a node remembers of its disks across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The disks beside the data directory.
    pub disks: BTreeMap<DiskId, KnownDisk>,
    /// The listed folders that hold a disk or have held one.
    pub used_folders: BTreeSet<String>,
}

/// What was found in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FolderState {
    /// There is no such folder.
    Nothing,
    Unmarked {
        /// Why no marker could be written there.
        unwritable: Option<String>,
    },
    /// A disk of this node.
    Disk {
        /// The id in its marker.
        id: DiskId,
        /// Its file system.
        volume: Volume,
        /// Why writes to it fail.
        unwritable: Option<String>,
    },
    /// It belongs to another node; the text says to which.
    Foreign(String),
    /// It cannot be read; the text says why.
    Failed(String),
}

/// The condition of a disk, or of a listed folder that holds none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// `None` for such a folder.
    pub id: Option<DiskId>,
    /// Its folder.
    pub path: String,
    /// [`DiskState::Ok`] if it can be read and written, whatever its role and free space.
    pub state: DiskState,
    /// The cause of a fault.
    pub detail: Option<String>,
    /// Its file system, if it can be read.
    pub volume: Option<Volume>,
}

impl Inventory {
    /// Forgets folders that are no longer `listed`, and the drained disks in them. Any other disk stays, to be reported.
    pub fn retain_listed(&mut self, listed: &[String]) {
        self.used_folders.retain(|path| listed.contains(path));
        self.disks.retain(|_, disk| disk.role != Role::Drained || listed.contains(&disk.path));
    }

    /// Whether a start takes this folder into use as a new disk.
    pub fn is_new(&self, path: &str, found: &FolderState) -> bool {
        *found == FolderState::Unmarked { unwritable: None }
            && !self.used_folders.contains(path)
            && self.disks.values().all(|disk| disk.path != path)
    }

    /// Notes what was found in each listed folder, and returns the condition of all disks and of the folders without one.
    pub fn update(&mut self, folders: &[(String, FolderState)]) -> Vec<Condition> {
        let places = self.places(folders);
        let mut conditions = Vec::new();
        for (path, found) in folders {
            let FolderState::Disk { id, volume, unwritable } = found else { continue };
            if places.get(id) != Some(&path) {
                continue;
            }
            let known = self.disks.entry(*id).or_default();
            // The size of a ZFS dataset changes all the time, which is no reason to save the inventory.
            if (&known.path, known.device) != (path, volume.device) {
                *known = KnownDisk {
                    path: path.clone(),
                    role: known.role,
                    device: volume.device,
                    size: volume.size,
                };
            }
            self.used_folders.insert(path.clone());
            let state = if unwritable.is_some() { DiskState::ReadOnly } else { DiskState::Ok };
            let path = path.clone();
            let detail = unwritable.clone();
            conditions.push(Condition { id: Some(*id), path, state, detail, volume: Some(*volume) });
        }
        for (id, known) in self.disks.iter().filter(|(id, _)| !places.contains_key(*id)) {
            let found = folders.iter().find(|(path, _)| *path == known.path);
            let (state, detail) = found.map_or((DiskState::Unlisted, None), |(_, found)| absence(found));
            conditions.push(Condition {
                id: Some(*id),
                path: known.path.clone(),
                state,
                detail,
                volume: None,
            });
        }
        for (path, found) in folders {
            if conditions.iter().all(|condition| condition.path != *path) {
                let (state, detail) = self.vacancy(path, found);
                conditions.push(Condition { id: None, path: path.clone(), state, detail, volume: None });
            }
        }
        conditions.sort_by_key(|disk| {
            folders.iter().position(|(path, _)| *path == disk.path).unwrap_or(usize::MAX)
        });
        conditions
    }

    /// The folder of each disk that was found. Of a disk and its clone, the one in the known place counts.
    fn places<'a>(&self, folders: &'a [(String, FolderState)]) -> BTreeMap<DiskId, &'a String> {
        let mut places = BTreeMap::new();
        for (path, found) in folders {
            if let FolderState::Disk { id, .. } = found
                && (!places.contains_key(id) || self.disks.get(id).is_some_and(|known| known.path == *path))
            {
                places.insert(*id, path);
            }
        }
        places
    }

    /// The state of a listed folder in which no disk is expected.
    fn vacancy(&self, path: &str, found: &FolderState) -> (DiskState, Option<String>) {
        match found {
            FolderState::Disk { id, .. } => {
                let original = self.disks.get(id).map_or("", |known| &known.path);
                (DiskState::Refused, Some(format!("it has the same marker file as {original}")))
            }
            FolderState::Foreign(_) => absence(found),
            _ if self.used_folders.contains(path) => (DiskState::Unused, None),
            FolderState::Unmarked { unwritable: None } => (DiskState::Unused, None),
            FolderState::Unmarked { unwritable: Some(why) } => (DiskState::Failed, Some(why.clone())),
            FolderState::Nothing | FolderState::Failed(_) => absence(found),
        }
    }
}

/// The state of a disk whose folder shows something else.
fn absence(found: &FolderState) -> (DiskState, Option<String>) {
    let (state, detail) = match found {
        FolderState::Nothing => (DiskState::Missing, "the folder does not exist"),
        FolderState::Unmarked { .. } => (DiskState::Missing, "the folder has no marker file"),
        FolderState::Disk { .. } => (DiskState::Missing, "another disk is mounted there"),
        FolderState::Foreign(why) => (DiskState::Refused, why.as_str()),
        FolderState::Failed(why) => (DiskState::Failed, why.as_str()),
    };
    (state, Some(detail.to_owned()))
}

/// The state that operators see, from a [`Condition`]'s state, the disk's role and whether it has reached its reserve.
pub const fn reported_state(condition: DiskState, role: Role, is_full: bool) -> DiskState {
    match (condition, role) {
        // A drained disk may be unplugged.
        (_, Role::Drained) => DiskState::Drained,
        (DiskState::Ok | DiskState::ReadOnly, Role::Draining) => DiskState::Draining,
        (DiskState::Ok, Role::InUse) if is_full => DiskState::Full,
        _ => condition,
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::DiskState::{Missing, Refused, Unlisted, Unused};

    use super::*;

    const EMPTY: FolderState = FolderState::Unmarked { unwritable: None };
    const OK: DiskState = DiskState::Ok;

    fn disk(id: u32) -> FolderState {
        FolderState::Disk { id: DiskId(id), volume: Volume::default(), unwritable: None }
    }

    /// Shows `/0`, `/1` … to the inventory, and returns the id, folder number and state of each condition.
    fn update(inventory: &mut Inventory, found: &[FolderState]) -> Vec<(u32, u8, DiskState)> {
        let folders: Vec<_> =
            found.iter().enumerate().map(|(at, found)| (format!("/{at}"), found.clone())).collect();
        let short = |c: Condition| (c.id.unwrap_or_default().0, c.path[1..].parse().unwrap(), c.state);
        inventory.update(&folders).into_iter().map(short).collect()
    }

    #[test]
    fn a_folder_that_has_held_a_disk_is_never_new() {
        let mut inventory = Inventory::default();
        assert!(inventory.is_new("/0", &EMPTY) && !inventory.is_new("/0", &FolderState::Nothing));
        update(&mut inventory, &[disk(7)]);
        assert_eq!(update(&mut inventory, &[EMPTY]), [(7, 0, Missing)]);
        assert!(!inventory.is_new("/0", &EMPTY));
        assert_eq!(update(&mut inventory, &[EMPTY, disk(7)]), [(0, 0, Unused), (7, 1, OK)], "it has moved");
        assert!(!inventory.is_new("/0", &EMPTY));
        inventory.retain_listed(&["/1".to_owned()]);
        assert!(inventory.is_new("/0", &EMPTY), "it was taken out of the list and put back");
    }

    #[test]
    fn disks_are_recognised_by_their_markers() {
        let mut inventory = Inventory::default();
        update(&mut inventory, &[disk(7), disk(8)]);
        assert_eq!(update(&mut inventory, &[disk(8), disk(7)]), [(8, 0, OK), (7, 1, OK)]);
        let cloned = update(&mut inventory, &[disk(7), disk(7), disk(7)]);
        assert_eq!(cloned, [(8, 0, Missing), (7, 1, OK), (0, 2, Refused)]);
        let foreign = FolderState::Foreign("it belongs to node b".to_owned());
        assert_eq!(update(&mut inventory, &[foreign]), [(8, 0, Refused), (7, 1, Unlisted)]);
    }

    #[test]
    fn only_a_drained_disk_leaves_the_list_unreported() {
        let mut inventory = Inventory::default();
        update(&mut inventory, &[disk(7), disk(8)]);
        inventory.disks.get_mut(&DiskId(7)).unwrap().role = Role::Drained;
        inventory.disks.get_mut(&DiskId(8)).unwrap().role = Role::Draining;
        inventory.retain_listed(&[]);
        assert_eq!(update(&mut inventory, &[]), [(8, 1, Unlisted)]);
        assert_eq!(reported_state(Unlisted, Role::Draining, false), Unlisted);
    }
}
