//! Merges a later copy of this node's own database into one that was restored from an image.
//!
//! Both are states of one replica, so the merge is a join: a version survives unless either side knows that it has ended.
//! The result does not depend on the order of the copies, or on any clock. It runs before the catalog is opened.
//!
//! A copy that continues this database also brings its roster, votes and marks. The node is then as if it had been
//! restored from the time of the copy, and the other members judge it by that. If several nodes were restored, the one with
//! the latest copy exposes the others, so that its deletions hold although their tombstones are collected.

use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version};
use minicbor::{Decode, Encode};

use crate::history::changes;
use crate::roster::council::{stored_cluster, stored_database, stored_mark, stored_roster_number};
use crate::seen::Seen;
use crate::storage::{HISTORY_KEY, Result, Storage, Stub, Survivor, Table, keeps_history};
use crate::traces::VersionTraces;

/// The rows that are read at a time.
const PAGE: usize = 1_000;

/// Records about single dots. Those of both sides stay true.
const JOINED_TABLES: [Table; 5] =
    [Table::Open, Table::Tombstone, Table::Barred, Table::Awaited, Table::Deferred];

/// Records of what the node has agreed to. They are valid only together.
const VOTING_TABLES: [Table; 4] = [Table::Catalog, Table::Council, Table::Vote, Table::Mark];

/// How far a database has come: enough to tell which of two is newer.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DatabaseState {
    #[n(0)]
    cluster: Option<ClusterId>,
    #[n(1)]
    database: Option<DatabaseId>,
    #[n(2)]
    roster: u64,
    #[n(3)]
    mark: u64,
    /// See [`known_writes`].
    #[n(4)]
    pub writes: Seen,
}

impl DatabaseState {
    /// The present state of `storage`.
    pub fn of(storage: &dyn Storage) -> Result<Self> {
        Ok(Self {
            cluster: stored_cluster(storage)?,
            database: stored_database(storage)?,
            roster: stored_roster_number(storage)?,
            mark: stored_mark(storage)?,
            writes: known_writes(storage)?,
        })
    }
}

/// How a copy of the same node's database relates to the one in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyRelation {
    /// It belongs to another cluster, or to a database that the members have replaced since.
    Unrelated,
    /// It has no write that this database lacks.
    Covered,
    /// It has every write of this database, and further ones.
    Later,
    /// Each has writes or votes that the other lacks, because the node has run without the copy's disk.
    Diverged,
}

impl CopyRelation {
    /// Compares the two. It reads no published version.
    pub fn of(copy: &dyn Storage, ours: &dyn Storage) -> Result<Self> {
        Ok(Self::between(&DatabaseState::of(copy)?, &DatabaseState::of(ours)?))
    }

    /// Compares two recorded states.
    pub fn between(copy: &DatabaseState, ours: &DatabaseState) -> Self {
        if ours.cluster.is_none() || copy.cluster != ours.cluster {
            return Self::Unrelated;
        }
        if copy.database != ours.database && copy.roster <= ours.roster {
            return Self::Unrelated;
        }
        if ours.writes.is_superset(&copy.writes) {
            return Self::Covered;
        }
        let has_later_votes = (copy.roster, copy.mark) > (ours.roster, ours.mark);
        if has_later_votes && copy.writes.is_superset(&ours.writes) { Self::Later } else { Self::Diverged }
    }

    /// Whether the copy has anything to merge.
    pub const fn is_newer(self) -> bool {
        matches!(self, Self::Later | Self::Diverged)
    }
}

/// The writes that a database has seen, and its own that are not published yet.
pub fn known_writes(storage: &dyn Storage) -> Result<Seen> {
    let mut writes = storage.seen()?;
    let mut after = None;
    loop {
        let page = storage.unpublished(after.as_ref(), PAGE)?;
        let Some(last) = page.last() else { return Ok(writes) };
        after = Some(last.version.dot);
        for survivor in page {
            writes.insert(survivor.version.dot);
        }
    }
}

/// Merges `copy` if it is newer, and returns how it related. The caller must have verified it: a row that it has lost would
/// count as a deletion.
pub fn merge(copy: &dyn Storage, ours: &mut dyn Storage) -> Result<CopyRelation> {
    let relation = CopyRelation::of(copy, ours)?;
    if !relation.is_newer() {
        return Ok(relation);
    }
    let mut join = Join { our_seen: ours.seen()?, its_seen: copy.seen()?, copy, ours };
    join.add_records()?;
    // Past versions are judged by the survivors from before the merge.
    join.drop_ended_past()?;
    join.add_past()?;
    join.add_survivors()?;
    join.drop_ended_survivors()?;
    join.add_stubs()?;
    join.add_seen()?;
    if relation == CopyRelation::Later {
        join.take_votes()?;
    }
    Ok(relation)
}

/// The two sides, each with what it had seen before the merge.
struct Join<'a> {
    copy: &'a dyn Storage,
    its_seen: Seen,
    ours: &'a mut dyn Storage,
    our_seen: Seen,
}

impl Join<'_> {
    fn add_records(&mut self) -> Result<()> {
        for table in JOINED_TABLES {
            copy_records(self.copy, self.ours, table)?;
        }
        if keeps_history(self.copy)? {
            self.ours.put_record(Table::Catalog, HISTORY_KEY, Some(&[]))?;
        }
        Ok(())
    }

    /// Removes the past versions that were purged or have expired.
    fn drop_ended_past(&mut self) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.ours.past_after(after.as_ref(), PAGE)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.dot());
            for dot in page.iter().map(|past| past.dot()) {
                let is_held = self.copy.past(&dot)?.is_some() || self.copy.survivor(&dot)?.is_some();
                if self.its_seen.contains(&dot) && !is_held {
                    self.ours.remove_past(&dot)?;
                }
            }
        }
    }

    fn add_past(&mut self) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.copy.past_after(after.as_ref(), PAGE)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.dot());
            for past in &page {
                if changes::merge_ends(self.ours, past)? {
                    continue;
                }
                if !self.our_seen.contains(&past.dot()) || self.ours.survivor(&past.dot())?.is_some() {
                    changes::keep(self.ours, past)?;
                }
            }
        }
    }

    /// Removes the survivors that the copy knows to be superseded. Their tombstones may be collected by now.
    fn drop_ended_survivors(&mut self) -> Result<()> {
        let mut after: Option<Name> = None;
        loop {
            let mut names = self.ours.names(after.as_ref(), PAGE)?;
            for name in &names {
                for Survivor { version, .. } in self.ours.survivors(name)? {
                    if !has_ended(self.copy, &self.its_seen, &version.dot)? {
                        continue;
                    }
                    self.ours.remove_survivor(&version.dot)?;
                    changes::forget_ending(self.ours, &version)?;
                    if !self.its_seen.contains(&version.dot) {
                        self.keep_as_past(&version, self.copy.stub(&version.dot)?)?;
                    }
                }
            }
            let Some(last) = names.pop() else { return Ok(()) };
            after = Some(last);
        }
    }

    fn add_survivors(&mut self) -> Result<()> {
        let mut after: Option<Name> = None;
        loop {
            let mut names = self.copy.names(after.as_ref(), PAGE)?;
            for name in &names {
                for survivor in self.copy.survivors(name)? {
                    self.add_survivor(&survivor)?;
                }
            }
            let Some(last) = names.pop() else { return Ok(()) };
            after = Some(last);
        }
    }

    fn add_survivor(&mut self, survivor: &Survivor) -> Result<()> {
        let dot = survivor.version.dot;
        match self.ours.survivor(&dot)? {
            Some(known) if survivor.published && !known.published => self.ours.put_survivor(survivor),
            Some(_) => Ok(()),
            None if !has_ended(self.ours, &self.our_seen, &dot)? => {
                // The dot may have been closed here.
                self.ours.remove_stub(&dot)?;
                self.ours.put_survivor(survivor)
            }
            None if self.our_seen.contains(&dot) => Ok(()),
            None => self.keep_as_past(&survivor.version, self.ours.stub(&dot)?),
        }
    }

    /// One side holds a version of which the other knows only the successor. Neither has its past version yet.
    fn keep_as_past(&mut self, version: &Version, stub: Option<Stub>) -> Result<()> {
        match stub {
            Some(stub) if keeps_history(self.ours)? => changes::keep_late(self.ours, version, &stub),
            _ => Ok(()),
        }
    }

    fn add_stubs(&mut self) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.copy.stubs_after(after.as_ref(), PAGE)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.dot);
            for stub in &page {
                if self.ours.stub(&stub.dot)?.is_none() && self.ours.survivor(&stub.dot)?.is_none() {
                    self.ours.put_stub(stub)?;
                }
            }
        }
    }

    fn add_seen(&mut self) -> Result<()> {
        let mut seen = self.our_seen.clone();
        seen.union(&self.its_seen);
        seen.iter().try_for_each(|(origin, set)| self.ours.put_seen(origin, set))
    }

    fn take_votes(&mut self) -> Result<()> {
        for table in VOTING_TABLES {
            for (key, _) in self.ours.records(table)? {
                self.ours.put_record(table, &key, None)?;
            }
            copy_records(self.copy, self.ours, table)?;
        }
        Ok(())
    }
}

/// Whether a side knows that a version no longer survives. A closed dot does not show that: a restored database also closes
/// the dot of an upload that was published later.
fn has_ended(storage: &dyn Storage, seen: &Seen, dot: &Dot) -> Result<bool> {
    let is_closed = storage.stub(dot)?.is_some_and(|stub| stub.name.is_none());
    Ok(!is_closed && VersionTraces::read(storage, seen, dot)?.has_ended())
}

fn copy_records(from: &dyn Storage, to: &mut dyn Storage, table: Table) -> Result<()> {
    from.records(table)?.iter().try_for_each(|(key, value)| to.put_record(table, key, Some(value)))
}
