//! A [`Storage`] of ordered maps with a crash model, for tests and simulation.
//!
//! [`MemoryStorage::begin`] opens a transaction, [`MemoryStorage::commit`] makes it durable and
//! [`MemoryStorage::rollback`] undoes it; a crash is a rollback, since only what was committed
//! survives. Clones copy the whole image: a backup that may be restored.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::{Seen, SeenSet};
use kepler_catalog::storage::{NamedDot, Result, Storage, StorageError, Stub, Survivor, Table};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Origin, Version};

/// What one row becomes; `None` removes it.
#[derive(Clone, Debug)]
enum Change {
    Survivor(Dot, Option<Survivor>),
    Stub(Dot, Option<Stub>),
    Past(Dot, Option<PastVersion>),
    Seen(Origin, Option<SeenSet>),
    Record((Table, Vec<u8>), Option<Vec<u8>>),
}

#[derive(Clone, Debug, Default)]
struct Dots {
    survivors: BTreeSet<Dot>,
    stubs: BTreeSet<Dot>,
    past: BTreeSet<Dot>,
}

#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    survivors: BTreeMap<Dot, Survivor>,
    unpublished: BTreeSet<Dot>,
    stubs: BTreeMap<Dot, Stub>,
    closed: BTreeSet<Dot>,
    past: BTreeMap<Dot, PastVersion>,
    names: BTreeMap<Name, Dots>,
    /// The tombstones among each name's survivors. Collection asks for them often, and must not read all names.
    tombstones: BTreeMap<Name, BTreeSet<Dot>>,
    seen: BTreeMap<Origin, SeenSet>,
    records: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    /// What undoes the open transaction, the last change last.
    undo: Vec<Change>,
    fail: bool,
    rows_read: Cell<u64>,
}

impl MemoryStorage {
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens a transaction; what an unfinished one did is undone.
    pub fn begin(&mut self) {
        self.rollback();
    }

    /// Makes all changes since [`Self::begin`] durable.
    pub fn commit(&mut self) {
        self.undo.clear();
    }

    /// Undoes all changes since [`Self::begin`], as a crash does.
    pub fn rollback(&mut self) {
        while let Some(change) = self.undo.pop() {
            self.apply(change);
        }
    }

    /// Makes every change fail until it is called again with `false`: a broken disk.
    pub fn set_failing(&mut self, fail: bool) {
        self.fail = fail;
    }

    /// How many changes the open transaction holds.
    pub fn changes(&self) -> usize {
        self.undo.len()
    }

    /// How many versions, stubs and names were read through [`Storage`] so far. A query that finds none counts as one.
    pub const fn rows_read(&self) -> u64 {
        self.rows_read.get()
    }

    /// All survivors, by dot: for checks.
    pub fn all_survivors(&self) -> impl Iterator<Item = &Survivor> {
        self.survivors.values()
    }

    /// Whether the version under a dot survives.
    pub fn survives(&self, dot: &Dot) -> bool {
        self.survivors.contains_key(dot)
    }

    /// Whether a survivor or a past version has this dot, so that its chunks are needed.
    pub fn holds(&self, dot: &Dot) -> bool {
        self.survives(dot) || self.past.contains_key(dot)
    }

    /// All past versions, by dot: for checks.
    pub fn all_past(&self) -> impl Iterator<Item = &PastVersion> {
        self.past.values()
    }

    /// All stubs, by dot: for checks.
    pub fn all_stubs(&self) -> impl Iterator<Item = &Stub> {
        self.stubs.values()
    }

    /// Collects and counts the rows of a query.
    fn read<T>(&self, rows: impl IntoIterator<Item = T>) -> Vec<T> {
        let rows = Vec::from_iter(rows);
        self.rows_read.set(self.rows_read.get() + rows.len().max(1) as u64);
        rows
    }

    fn change(&mut self, change: Change) -> Result<()> {
        if self.fail {
            return Err(StorageError("the disk failed".into()));
        }
        let undo = self.apply(change);
        self.undo.push(undo);
        Ok(())
    }

    /// Makes a change, and says what would undo it.
    fn apply(&mut self, change: Change) -> Change {
        match change {
            Change::Survivor(dot, new) => Change::Survivor(dot, self.set_survivor(dot, new)),
            Change::Stub(dot, new) => Change::Stub(dot, self.set_stub(dot, new)),
            Change::Past(dot, new) => Change::Past(dot, self.set_past(dot, new)),
            Change::Seen(origin, new) => Change::Seen(origin, set(&mut self.seen, origin, new)),
            Change::Record(key, new) => Change::Record(key.clone(), set(&mut self.records, key, new)),
        }
    }

    /// A dot of a name goes; the name goes with the last one.
    fn forget(&mut self, name: &Name, remove: impl FnOnce(&mut Dots) -> bool) {
        if let Some(dots) = self.names.get_mut(name)
            && remove(dots)
            && dots.survivors.is_empty()
            && dots.stubs.is_empty()
            && dots.past.is_empty()
        {
            self.names.remove(name);
        }
    }

    fn set_survivor(&mut self, dot: Dot, new: Option<Survivor>) -> Option<Survivor> {
        let old = self.survivors.remove(&dot);
        self.unpublished.remove(&dot);
        if let Some(old) = &old {
            self.forget(&old.version.name, |dots| dots.survivors.remove(&dot));
            if let Some(dots) = self.tombstones.get_mut(&old.version.name)
                && dots.remove(&dot)
                && dots.is_empty()
            {
                self.tombstones.remove(&old.version.name);
            }
        }
        if let Some(new) = new {
            self.names.entry(new.version.name.clone()).or_default().survivors.insert(dot);
            if new.version.is_tombstone() {
                self.tombstones.entry(new.version.name.clone()).or_default().insert(dot);
            }
            if !new.published {
                self.unpublished.insert(dot);
            }
            self.survivors.insert(dot, new);
        }
        old
    }

    fn set_past(&mut self, dot: Dot, new: Option<PastVersion>) -> Option<PastVersion> {
        let old = self.past.remove(&dot);
        if let Some(old) = &old {
            self.forget(&old.version.name, |dots| dots.past.remove(&dot));
        }
        if let Some(new) = new {
            self.names.entry(new.version.name.clone()).or_default().past.insert(dot);
            self.past.insert(dot, new);
        }
        old
    }

    fn set_stub(&mut self, dot: Dot, new: Option<Stub>) -> Option<Stub> {
        let old = self.stubs.remove(&dot);
        self.closed.remove(&dot);
        if let Some(name) = old.as_ref().and_then(|s| s.name.as_ref()) {
            self.forget(name, |dots| dots.stubs.remove(&dot));
        }
        if let Some(new) = new {
            match &new.name {
                Some(name) => {
                    self.names.entry(name.clone()).or_default().stubs.insert(dot);
                }
                None => {
                    self.closed.insert(dot);
                }
            }
            self.stubs.insert(dot, new);
        }
        old
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, new: Option<V>) -> Option<V> {
    match new {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}

fn after<T>(cursor: Option<&T>) -> (Bound<&T>, Bound<&T>) {
    (cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

impl Storage for MemoryStorage {
    fn survivors(&self, name: &Name) -> Result<Vec<Survivor>> {
        let dots = self.names.get(name).into_iter().flat_map(|d| &d.survivors);
        Ok(self.read(dots.filter_map(|dot| self.survivors.get(dot).cloned())))
    }

    fn survivor(&self, dot: &Dot) -> Result<Option<Survivor>> {
        Ok(self.read(self.survivors.get(dot)).pop().cloned())
    }

    fn put_survivor(&mut self, survivor: &Survivor) -> Result<()> {
        self.change(Change::Survivor(survivor.version.dot, Some(survivor.clone())))
    }

    fn remove_survivor(&mut self, dot: &Dot) -> Result<()> {
        self.change(Change::Survivor(*dot, None))
    }

    fn unpublished(&self, cursor: Option<&Dot>, limit: usize) -> Result<Vec<Survivor>> {
        let dots = self.unpublished.range::<Dot, _>(after(cursor)).take(limit);
        Ok(self.read(dots.filter_map(|dot| self.survivors.get(dot).cloned())))
    }

    fn stubs(&self, name: &Name, cursor: Option<&Dot>, limit: usize) -> Result<Vec<Stub>> {
        let dots =
            self.names.get(name).into_iter().flat_map(|d| d.stubs.range::<Dot, _>(after(cursor))).take(limit);
        Ok(self.read(dots.filter_map(|dot| self.stubs.get(dot).cloned())))
    }

    fn stub(&self, dot: &Dot) -> Result<Option<Stub>> {
        Ok(self.read(self.stubs.get(dot)).pop().cloned())
    }

    fn put_stub(&mut self, stub: &Stub) -> Result<()> {
        self.change(Change::Stub(stub.dot, Some(stub.clone())))
    }

    fn remove_stub(&mut self, dot: &Dot) -> Result<()> {
        self.change(Change::Stub(*dot, None))
    }

    fn stubs_after(&self, cursor: Option<&Dot>, limit: usize) -> Result<Vec<Stub>> {
        Ok(self.read(self.stubs.range::<Dot, _>(after(cursor)).take(limit).map(|(_, s)| s.clone())))
    }

    fn past(&self, dot: &Dot) -> Result<Option<PastVersion>> {
        Ok(self.read(self.past.get(dot)).pop().cloned())
    }

    fn put_past(&mut self, past_version: &PastVersion) -> Result<()> {
        self.change(Change::Past(past_version.dot(), Some(past_version.clone())))
    }

    fn remove_past(&mut self, dot: &Dot) -> Result<()> {
        self.change(Change::Past(*dot, None))
    }

    fn past_after(&self, cursor: Option<&Dot>, limit: usize) -> Result<Vec<PastVersion>> {
        Ok(self.read(
            self.past
                .range::<Dot, _>(after(cursor))
                .take(limit)
                .map(|(_, past_version)| past_version.clone()),
        ))
    }

    fn past_unseen_by(
        &self,
        theirs: &Seen,
        name: &Name,
        cursor: Option<&Dot>,
        limit: usize,
    ) -> Result<Vec<Dot>> {
        let dots = self.names.get(name).into_iter().flat_map(|dots| dots.past.range::<Dot, _>(after(cursor)));
        Ok(self.read(dots.filter(|dot| !theirs.contains(dot)).take(limit).copied()))
    }

    fn note_replaced(&mut self, _: &Version, _: Option<UnixMillis>) -> Result<()> {
        Ok(())
    }

    fn forget_replaced(&mut self, _: &[Dot]) -> Result<()> {
        Ok(())
    }

    fn names(&self, cursor: Option<&Name>, limit: usize) -> Result<Vec<Name>> {
        let names = self.names.range::<Name, _>(after(cursor));
        let current = names.filter(|(_, dots)| !dots.survivors.is_empty() || !dots.stubs.is_empty());
        Ok(self.read(current.take(limit).map(|(name, _)| name.clone())))
    }

    fn deleted_names(&self, cursor: Option<&Name>, limit: usize) -> Result<Vec<Name>> {
        let deleted = self.tombstones.range::<Name, _>(after(cursor));
        Ok(self.read(deleted.take(limit).map(|(name, _)| name.clone())))
    }

    fn rows_by_name(&self, cursor: Option<&Name>, limit: usize) -> Result<Vec<NamedDot>> {
        let rows = self.names.range::<Name, _>(after(cursor)).flat_map(|(name, dots)| {
            let dots = dots.survivors.iter().chain(&dots.stubs).chain(&dots.past);
            dots.map(|dot| NamedDot { name: name.clone(), dot: *dot })
        });
        Ok(self.read(rows.take(limit)))
    }

    fn rows_by_dot(&self, first: &Dot, last: u64, limit: usize) -> Result<Vec<NamedDot>> {
        let range = *first..=Dot { sequence: last, ..*first };
        let survivors = self.survivors.range(range.clone()).map(|(dot, row)| (dot, &row.version.name));
        let stubs = self.stubs.range(range.clone()).filter_map(|(dot, row)| Some((dot, row.name.as_ref()?)));
        let past = self.past.range(range).map(|(dot, row)| (dot, &row.version.name));
        let mut rows: Vec<_> =
            survivors.take(limit).chain(stubs.take(limit)).chain(past.take(limit)).collect();
        rows.sort();
        Ok(self
            .read(rows.into_iter().take(limit).map(|(dot, name)| NamedDot { name: name.clone(), dot: *dot })))
    }

    fn closed_unseen_by(&self, theirs: &Seen, cursor: Option<&Dot>, limit: usize) -> Result<Vec<Dot>> {
        let dots = self.closed.range::<Dot, _>(after(cursor)).filter(|dot| !theirs.contains(dot));
        Ok(self.read(dots.take(limit).copied()))
    }

    fn seen(&self) -> Result<Seen> {
        let mut seen = Seen::default();
        self.seen.iter().for_each(|(origin, set)| seen.set_origin(*origin, set.clone()));
        Ok(seen)
    }

    fn put_seen(&mut self, origin: &Origin, set: &SeenSet) -> Result<()> {
        self.change(Change::Seen(*origin, Some(set.clone())))
    }

    fn record(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.records.get(&(table, key.to_vec())).cloned())
    }

    fn put_record(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.change(Change::Record((table, key.to_vec()), value.map(<[u8]>::to_vec)))
    }

    fn records_from(&self, table: Table, first: &[u8], limit: usize) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let range =
            self.records.range((table, first.to_vec())..).take_while(|((t, _), _)| *t == table).take(limit);
        Ok(range.map(|((_, key), value)| (key.clone(), value.clone())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_committed_records_survive_a_crash() {
        let mut storage = MemoryStorage::new();
        storage.begin();
        storage.put_record(Table::Catalog, b"kept", Some(b"1")).unwrap();
        storage.commit();
        storage.begin();
        storage.put_record(Table::Catalog, b"kept", Some(b"2")).unwrap();
        storage.put_record(Table::Catalog, b"lost", Some(b"3")).unwrap();
        storage.rollback();
        assert_eq!(storage.records(Table::Catalog).unwrap(), [(b"kept".to_vec(), b"1".to_vec())]);
        assert_eq!(storage.records(Table::Council).unwrap(), []);
    }
}
