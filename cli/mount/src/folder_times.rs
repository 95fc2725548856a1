//! When the names in each folder last changed.
//!
//! The store keeps no such time, and media servers skip a folder whose time is the same. So a mount notes its own changes,
//! learns those of others from the [`feed`](super::feed), and leaves the times to the next mount at the same place.
//!
//! Invariant: a folder's time changes whenever a name is added or removed. It may also change spuriously.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::inode::Stat;
use super::store::Entry;

/// With more folders, all count as changed, and the table starts again.
const MAX_FOLDERS: usize = 100_000;

/// The minimum increment of a folder's time, for a change that arrives late or from a node with a slow clock.
pub const TICK: Duration = Duration::from_millis(1);

#[derive(Clone, Serialize, Deserialize)]
pub struct FolderTimes {
    /// The time of a folder that has no marker and no known change: that of the first mount here.
    since: SystemTime,
    /// When changes were last missed, so that any folder may have changed.
    missed_at: Option<SystemTime>,
    /// By path.
    changed: HashMap<String, SystemTime>,
}

impl FolderTimes {
    pub fn new(since: SystemTime) -> Self {
        Self { since, missed_at: None, changed: HashMap::new() }
    }

    /// Notes a change in a folder, and returns the folder's new time.
    pub fn note(&mut self, path: &str, at: SystemTime) -> SystemTime {
        if self.changed.len() >= MAX_FOLDERS && !self.changed.contains_key(path) {
            let latest = self.changed.values().copied().fold(at, SystemTime::max);
            self.note_missed(latest + TICK);
        }
        let at = self.last_change(path).map_or(at, |before| at.max(before + TICK));
        self.changed.insert(path.to_owned(), at);
        at
    }

    /// Notes that any folder may have changed.
    pub fn note_missed(&mut self, at: SystemTime) {
        self.changed.clear();
        self.missed_at = Some(at);
    }

    /// Forgets a folder that is gone, or whose marker now has its time.
    pub fn forget(&mut self, path: &str) {
        self.changed.remove(path);
    }

    /// Gives a folder the time of its last change, unless its marker is newer: `tar` and `rsync` set a folder's time last.
    pub fn apply(&self, path: &str, marker: Option<&Entry>, stat: &mut Stat) {
        let time = match (self.last_change(path), marker) {
            (Some(changed), Some(marker)) if changed > marker.created_at.into() => changed,
            (_, Some(_)) => return,
            (changed, None) => changed.unwrap_or(self.since),
        };
        stat.mtime = time;
        stat.ctime = time;
    }

    fn last_change(&self, path: &str) -> Option<SystemTime> {
        self.changed.get(path).copied().or(self.missed_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreItem;

    fn second(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number)
    }

    fn mtime_of(times: &FolderTimes, path: &str) -> SystemTime {
        let mut stat = Stat::of(&StoreItem::Folder(None));
        times.apply(path, None, &mut stat);
        stat.mtime
    }

    #[test]
    fn a_change_that_arrives_late_still_moves_the_time() {
        let mut times = FolderTimes::new(second(1));
        times.note("a", second(9));
        times.note("a", second(5));
        assert!(mtime_of(&times, "a") > second(9));
        assert_eq!(mtime_of(&times, "b"), second(1));
    }

    #[test]
    fn no_time_goes_back_when_the_table_is_full() {
        let mut times = FolderTimes::new(second(1));
        let mut numbers = 10..20 + MAX_FOLDERS as u64;
        for number in numbers.clone() {
            times.note(&number.to_string(), second(number));
        }
        assert!(times.changed.len() <= MAX_FOLDERS);
        assert!(numbers.all(|number| mtime_of(&times, &number.to_string()) >= second(number)));
    }
}
