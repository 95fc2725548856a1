//! Quotas: limits on the total size of the files in a folder.
//!
//! A file counts in each folder above it that has a quota, with all its surviving versions and the past ones that
//! snapshots, S3 versioning or object lock keep. The folder's other history may take as much again.
//!
//! Each node decides from its own catalog and its own writes in flight ([`UnderWay`]), so writes through one node never
//! exceed a quota. Nodes that admit writes concurrently may each use the remaining space, so *n* nodes admit at most *n*
//! times that.

use std::collections::BTreeMap;
use std::fmt;

use bytesize::ByteSize;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::record::{EncodedRecord, Encoding, MalformedRecord, Record, TooLarge};

/// The number of bytes that is set as the quota of a folder, which is the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaLimit(pub u64);

impl Record for QuotaLimit {
    const PREFIX: &'static str = "quotas/";
    type Key = Name;
}

impl Encoding for QuotaLimit {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        encoded.set("bytes", self.0.to_string())?;
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        encoded.parse("bytes").map(Self)
    }
}

/// A folder's quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Quota {
    /// The folder; it ends in a slash.
    pub folder: Name,
    /// The limit on the total size of the folder's files, in bytes.
    pub bytes: u64,
    /// Bytes that count against the limit.
    pub used: u64,
    /// Bytes of the folder's history that are not in `used`. Beyond `bytes`, the oldest history is evicted.
    #[serde(default)]
    pub history: u64,
    /// The part of `history` that is too recent to be evicted. Beyond `bytes`, writes are refused.
    #[serde(default)]
    pub protected_history: u64,
}

/// The bytes of the past versions in a folder with a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryBytes {
    /// Those that snapshots, S3 versioning or object lock keep; `None` if the folder has none of these.
    pub pinned: Option<u64>,
    /// All others.
    pub ordinary: u64,
    /// The part of `ordinary` that cannot be evicted yet.
    pub protected: u64,
}

impl Quota {
    /// The quota of a folder without history.
    pub const fn new(folder: Name, bytes: u64, used: u64) -> Self {
        Self { folder, bytes, used, history: 0, protected_history: 0 }
    }

    /// Adds the history as it was last counted. The bytes that were `retired` since are taken for protected history.
    #[must_use]
    pub fn with_history(self, counted: HistoryBytes, retired: u64) -> Self {
        Self {
            used: self.used.saturating_add(counted.pinned.unwrap_or(0)),
            history: counted.ordinary.saturating_add(retired),
            protected_history: counted.protected.saturating_add(retired),
            ..self
        }
    }

    /// Whether history takes more than it may, and some of it can be evicted.
    pub const fn has_history_to_evict(&self) -> bool {
        self.history > self.bytes && self.history > self.protected_history
    }

    /// Whether history takes more than it may even after an eviction, so that the folder accepts no new bytes.
    pub const fn is_full_of_history(&self) -> bool {
        self.protected_history > self.bytes
    }

    /// Whether the folder may grow by `growth` bytes while writes in flight add `under_way`. A write that adds nothing is
    /// admitted even if the quota is already exceeded.
    pub const fn admits(&self, growth: u64, under_way: u64) -> bool {
        growth == 0 || self.used.saturating_add(under_way).saturating_add(growth) <= self.bytes
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { folder, bytes, used, .. } = self;
        write!(f, "the quota of {folder} is {}, of which {} are used", ByteSize(*bytes), ByteSize(*used))
    }
}

/// The folders that a name is in, the outermost first. A folder's marker is in the folder.
pub fn folders_of(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(at, _)| &name[..=at])
}

/// The writes in flight that one node has admitted, and that [`Quota::used`] may not include yet.
///
/// A write first registers here, then reads the usage, then decides. Every other write is thus counted in the usage if it
/// has finished, and here if not. Only earlier registrations count, so if there is room for one of two writes, one succeeds.
#[derive(Debug, Default)]
pub struct UnderWay {
    writes: BTreeMap<u64, (Name, u64)>,
    last: u64,
}

impl UnderWay {
    /// Registers a write that adds at most `bytes` to the folders above `name`, and returns its number. `before` is an
    /// earlier registration of the same write, which this one replaces.
    pub fn announce(&mut self, name: Name, bytes: u64, before: Option<u64>) -> u64 {
        if let Some(number) = before {
            self.end(number);
        }
        self.last += 1;
        self.writes.insert(self.last, (name, bytes));
        self.last
    }

    /// The bytes that the writes registered before `number` add to a folder.
    pub fn before(&self, number: u64, folder: &Name) -> u64 {
        let others = self.writes.range(..number).map(|(_, write)| write);
        let here = others.filter(|(name, _)| name.as_str().starts_with(folder.as_str()));
        here.fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// Whether no other write in flight has the same name. Otherwise both versions may be kept as a conflict.
    pub fn is_alone(&self, number: u64) -> bool {
        let Some((name, _)) = self.writes.get(&number) else { return true };
        self.writes.iter().all(|(other, (theirs, _))| *other == number || theirs != name)
    }

    /// Lowers a write's estimate to `bytes`, if that is less.
    pub fn correct(&mut self, number: u64, bytes: u64) {
        if let Some((_, announced)) = self.writes.get_mut(&number) {
            *announced = bytes.min(*announced);
        }
    }

    /// Unregisters a write that has failed, or that the usage now includes.
    pub fn end(&mut self, number: u64) {
        self.writes.remove(&number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    #[test]
    fn a_folder_grows_to_its_quota_and_shrinks_also_beyond_it() {
        let quota = |used| Quota::new(name("a/"), 100, used);
        for (used, growth, under_way, expected) in [
            (0, 100, 0, true),
            (0, 101, 0, false),
            (60, 40, 0, true),
            (60, 40, 1, false),
            (100, 1, 0, false),
            (100, 0, 50, true),
            (200, 0, 0, true),
            (1, u64::MAX, u64::MAX, false),
        ] {
            assert_eq!(quota(used).admits(growth, under_way), expected, "{used} {growth} {under_way}");
        }
    }

    #[test]
    fn history_beyond_the_quota_is_evicted_and_only_the_rest_refuses_writes() {
        for (ordinary, protected, retired, expected) in [
            (100, 100, 0, (false, false)),
            (500, 100, 0, (true, false)),
            (100, 100, 1, (false, true)),
            (500, 50, 51, (true, true)),
        ] {
            let counted = HistoryBytes { pinned: Some(5), ordinary, protected };
            let quota = Quota::new(name("a/"), 100, 10).with_history(counted, retired);
            assert_eq!((quota.has_history_to_evict(), quota.is_full_of_history()), expected, "{quota:?}");
            assert_eq!(quota.used, 15);
        }
    }

    #[test]
    fn a_name_is_in_each_folder_above_it() {
        let folders = |text| folders_of(text).collect::<Vec<_>>();
        assert_eq!(folders("a/b/c"), ["a/", "a/b/"]);
        assert_eq!(folders("a/b/"), ["a/", "a/b/"]);
        assert_eq!(folders("a"), [""; 0]);
    }

    #[test]
    fn the_first_of_two_writes_is_admitted_if_only_one_fits() {
        let quota = Quota::new(name("a/"), 100, 0);
        let mut under_way = UnderWay::default();
        let first = under_way.announce(name("a/1"), 70, None);
        let second = under_way.announce(name("a/b/2"), 70, None);
        let elsewhere = under_way.announce(name("b"), 70, None);
        let admits = |under_way: &UnderWay, number, bytes| {
            quota.admits(bytes, under_way.before(number, &quota.folder))
        };
        assert!(admits(&under_way, first, 70) && !admits(&under_way, second, 70));
        assert_eq!(under_way.before(elsewhere, &name("b/")), 0);
        // It replaces another file, so the folder grows by less.
        under_way.correct(first, 30);
        under_way.correct(first, 90);
        assert!(admits(&under_way, second, 70));
        // A write of unknown length registers again, and its first registration no longer counts.
        let more = under_way.announce(name("a/1"), 80, Some(first));
        assert_eq!(under_way.before(more, &quota.folder), 70);
        under_way.end(second);
        assert!(admits(&under_way, more, 100));
        assert!(under_way.is_alone(more));
        let same = under_way.announce(name("a/1"), 10, None);
        assert!(!under_way.is_alone(more) && !under_way.is_alone(same) && under_way.is_alone(elsewhere));
    }
}
