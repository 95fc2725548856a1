//! The files that the store's disks or a quota had no room for. A few are tried at a time, because each attempt may send the
//! whole file.

use std::collections::{BTreeMap, BTreeSet};

use kepler_protocol::name::Name;
use kepler_requests::ErrorExt as _;

/// What has no room. A quota has its folder, if the key may read that.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    Disks,
    Quota(Option<Name>),
    History(Option<Name>),
}

impl Limit {
    pub fn of(error: &anyhow::Error) -> Option<Self> {
        let problem = error.problem()?;
        let folder = problem.quota.as_ref().map(|quota| quota.folder.clone());
        match (problem.kind.as_str(), problem.reason.as_deref()) {
            ("disk-full", _) => Some(Self::Disks),
            ("quota-exceeded", Some("history-full")) => Some(Self::History(folder)),
            ("quota-exceeded", _) => Some(Self::Quota(folder)),
            _ => None,
        }
    }
}

/// The files that wait for their next attempt at one [`Limit`].
#[derive(Default)]
pub struct RoomQueue {
    /// Each file's size, and the number of its refusal.
    by_size: BTreeSet<(u64, u64)>,
    by_age: BTreeMap<u64, (u64, String)>,
    refusals: u64,
}

impl RoomQueue {
    /// Adds a file, and returns the number of its refusal.
    pub fn push(&mut self, path: String, size: u64) -> u64 {
        self.refusals += 1;
        self.by_size.insert((size, self.refusals));
        self.by_age.insert(self.refusals, (size, path));
        self.refusals
    }

    /// Removes a file, and returns its path.
    pub fn remove(&mut self, refusal: u64) -> Option<String> {
        let (size, path) = self.by_age.remove(&refusal)?;
        self.by_size.remove(&(size, refusal));
        Some(path)
    }

    /// Takes the smallest file, and the one that has waited longest. A large file needs little room if most of it is stored.
    pub fn take_next(&mut self) -> Vec<String> {
        let smallest = self.by_size.first().map(|(_, refusal)| *refusal);
        let oldest = self.by_age.keys().next().copied();
        smallest.into_iter().chain(oldest).filter_map(|refusal| self.remove(refusal)).collect()
    }

    /// Takes the smallest files until they would fill the bytes that were freed.
    pub fn take_for(&mut self, mut freed: u64) -> Vec<String> {
        let mut paths = Vec::new();
        while freed > 0
            && let Some(&(size, refusal)) = self.by_size.first()
        {
            freed = freed.saturating_sub(size);
            paths.extend(self.remove(refusal));
        }
        paths
    }

    /// Takes the two smallest files after one was stored, so that the attempts double while there is room.
    pub fn take_after_success(&mut self) -> Vec<String> {
        let smallest: Vec<u64> = self.by_size.iter().take(2).map(|(_, refusal)| *refusal).collect();
        smallest.into_iter().filter_map(|refusal| self.remove(refusal)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_takes_two_files_at_most_and_each_gets_its_turn() {
        let mut queue = RoomQueue::default();
        for size in [9, 8, 1, 2, 3] {
            queue.push(size.to_string(), size);
        }
        assert_eq!(queue.take_next(), ["1", "9"]);
        queue.push("1".to_owned(), 1);
        queue.push("9".to_owned(), 9);
        assert_eq!(queue.take_next(), ["1", "8"]);
        assert_eq!(queue.take_after_success(), ["2", "3"]);
        assert_eq!(queue.take_next(), ["9"]);
    }

    #[test]
    fn freed_bytes_wake_only_the_files_that_may_fit() {
        let mut queue = RoomQueue::default();
        for size in [9, 8, 1, 2, 3] {
            queue.push(size.to_string(), size);
        }
        assert!(queue.take_for(0).is_empty());
        assert_eq!(queue.take_for(4), ["1", "2", "3"]);
    }
}
