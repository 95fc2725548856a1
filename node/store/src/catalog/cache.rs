//! The writer's cache of the catalog. One write reads the same names and dots in several steps and transactions.
//!
//! Every write goes through it, so it never differs from what the open transaction would read. It may forget anything at
//! any time, and does so when it is full.

use std::sync::Arc;

use kepler_catalog::storage::{Survivor, Table};
use kepler_types::name::Name;
use kepler_types::version::{Dot, Origin};

/// With a faster hash than the default, which is seeded at random too.
type HashMap<K, V> = std::collections::HashMap<K, V, hashlink::DefaultHashBuilder>;

/// The most memory, as estimated.
const MAX_BYTES: usize = 8 << 20;

/// The estimate for an entry of a map, with its share of the unused slots.
const ENTRY_BYTES: usize = 256;

/// How many times larger than its record a decoded version is at most. Dots grow most.
const DECODED_FACTOR: usize = 7;

/// A table whose key is a dot.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum DotTable {
    Files,
    Stubs,
    Past,
}

/// A survivor, and the length of its record.
#[derive(Clone)]
pub(super) struct CachedSurvivor {
    pub survivor: Arc<Survivor>,
    pub record_bytes: usize,
}

#[derive(Default)]
pub(super) struct CatalogCache {
    /// All survivors of a name, by dot.
    names: HashMap<Name, Vec<Arc<Survivor>>>,
    /// `None` where a dot is known to have no survivor.
    dots: HashMap<Dot, Option<Arc<Survivor>>>,
    /// No row of the origin has a higher sequence number. So a new dot needs no look-up.
    ceilings: HashMap<(DotTable, Origin), u64>,
    /// `false` where a table of small records is known to be empty.
    pub has_records: HashMap<Table, bool>,
    pub has_quotas: Option<bool>,
    /// Of all that was added since the cache was empty.
    bytes: usize,
}

impl CatalogCache {
    pub fn of_name(&self, name: &Name) -> Option<&[Arc<Survivor>]> {
        self.names.get(name).map(Vec::as_slice)
    }

    /// Whether a name has a survivor that is no tombstone, if that is known.
    pub fn is_live(&self, name: &Name) -> Option<bool> {
        Some(self.of_name(name)?.iter().any(|survivor| !survivor.version.is_tombstone()))
    }

    pub fn of_dot(&self, dot: &Dot) -> Option<&Option<Arc<Survivor>>> {
        self.dots.get(dot)
    }

    pub fn ceiling(&self, table: DotTable, origin: Origin) -> Option<u64> {
        self.ceilings.get(&(table, origin)).copied()
    }

    /// Notes all survivors of a name, which are sorted by dot.
    pub fn set_name(&mut self, name: &Name, found: &[CachedSurvivor]) {
        self.names.insert(name.clone(), found.iter().map(|found| found.survivor.clone()).collect());
        self.charge(name.as_str().len());
        for found in found {
            self.set_dot(found.survivor.version.dot, Some(found.clone()));
        }
    }

    pub fn set_dot(&mut self, dot: Dot, found: Option<CachedSurvivor>) {
        let bytes =
            found.as_ref().map_or(0, |found| size_of::<Survivor>() + DECODED_FACTOR * found.record_bytes);
        self.dots.insert(dot, found.map(|found| found.survivor));
        self.charge(bytes);
    }

    pub fn set_ceiling(&mut self, table: DotTable, origin: Origin, sequence: u64) {
        self.ceilings.insert((table, origin), sequence);
        self.charge(0);
    }

    /// Follows a new row of a table.
    pub fn raise_ceiling(&mut self, table: DotTable, dot: &Dot) {
        if let Some(ceiling) = self.ceilings.get_mut(&(table, dot.origin)) {
            *ceiling = dot.sequence.max(*ceiling);
        }
    }

    /// Follows a new row of `files`.
    pub fn insert(&mut self, new: CachedSurvivor) {
        let dot = new.survivor.version.dot;
        if let Some(survivors) = self.names.get_mut(&new.survivor.version.name) {
            let place = survivors.partition_point(|other| other.version.dot < dot);
            survivors.insert(place, new.survivor.clone());
        }
        self.raise_ceiling(DotTable::Files, &dot);
        self.set_dot(dot, Some(new));
    }

    /// Follows a deleted row of `files`.
    pub fn remove(&mut self, old: &Survivor) {
        if let Some(survivors) = self.names.get_mut(&old.version.name) {
            survivors.retain(|other| other.version.dot != old.version.dot);
        }
        self.set_dot(old.version.dot, None);
    }

    fn charge(&mut self, bytes: usize) {
        self.bytes += ENTRY_BYTES + bytes;
        if self.bytes > MAX_BYTES {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_forgets_instead_of_growing() {
        let mut cache = CatalogCache::default();
        let name = |number: usize| format!("{number:0>200}").parse::<Name>().unwrap();
        let most = MAX_BYTES / (ENTRY_BYTES + 200);
        for number in 0..most + 10 {
            cache.set_name(&name(number), &[]);
            assert!(cache.names.len() <= most);
        }
        assert_eq!(cache.is_live(&name(0)), None);
        assert_eq!(cache.is_live(&name(most + 9)), Some(false));
    }
}
