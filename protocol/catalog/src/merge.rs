//! Merges versions, stubs and closed dots into the local catalog.
//!
//! The central invariant: once a dot is seen, the versions that it supersedes do not survive here and never will. The
//! survivors therefore depend only on the set of seen dots, so merging is commutative, associative and idempotent.
//!
//! A context may name a dot that has not arrived. That dot is not marked seen, because its own context is unknown.
//! Marking it could leave an older survivor that anti-entropy never removes. It gets a *pending* stub instead: a stub
//! whose dot is not seen. When the version arrives, its context is applied, but it does not survive.

use std::collections::BTreeSet;
use std::sync::Arc;

use kepler_types::name::Name;
use kepler_types::version::{Dot, Origin, Version, count_conflicts};

use crate::census::Census;
use crate::command::{Electorate, Ends};
use crate::history::{PastVersion, changes};
use crate::message::{NamePart, is_plausible};
use crate::seen::{Seen, SeenSet};
use crate::storage::{HISTORY_KEY, Result, Storage, Stub, Survivor, Table, keeps_history};
use crate::{Catalog, Event, deferred, relocation, tombstones};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnOutcome {
    /// It survives here now.
    New,
    /// It was already known or superseded. That counts as stored.
    Known,
    /// It is invalid, or its dot is known with other content.
    Refused,
}

/// The in-memory copy of the seen dots, kept in step with the storage.
#[derive(Debug)]
pub struct Knowledge {
    // Copy-on-write, so that readers can keep a snapshot.
    seen: Arc<Seen>,
    census: Arc<Census>,
    changes: u64,
    /// During a batch: the origins whose seen dots have changed but are not stored yet.
    gathered: Option<BTreeSet<Origin>>,
    keeps_history: bool,
}

impl Knowledge {
    /// Loads the seen dots.
    pub fn open(storage: &dyn Storage) -> Result<Self> {
        let seen = storage.seen()?;
        let census = Arc::new(Census::of(&seen));
        Ok(Self {
            census,
            seen: Arc::new(seen),
            changes: 0,
            gathered: None,
            keeps_history: keeps_history(storage)?,
        })
    }

    /// Whether superseded versions leave past versions.
    pub const fn keeps_history(&self) -> bool {
        self.keeps_history
    }

    /// Turns history on permanently.
    pub fn keep_history(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if !std::mem::replace(&mut self.keeps_history, true) {
            storage.put_record(Table::Catalog, HISTORY_KEY, Some(&[]))?;
        }
        Ok(())
    }

    /// The seen dots, as a shareable snapshot.
    pub const fn seen(&self) -> &Arc<Seen> {
        &self.seen
    }

    /// The fingerprints of the seen dots, as a shareable snapshot.
    pub const fn census(&self) -> &Arc<Census> {
        &self.census
    }

    /// A counter that grows whenever the seen dots change.
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// [`Census::digest`].
    pub fn digest(&self) -> [u8; 16] {
        self.census.digest()
    }

    /// Whether `dot` is seen.
    pub fn contains(&self, dot: &Dot) -> bool {
        self.seen.contains(dot)
    }

    fn mark_seen(&mut self, storage: &mut dyn Storage, dot: Dot) -> Result<()> {
        if self.seen.contains(&dot) {
            return Ok(());
        }
        Arc::make_mut(&mut self.seen).insert(dot);
        self.changed(storage, &dot.origin)
    }

    /// Stores the changed seen set of an origin, or defers that to the end of the batch.
    fn changed(&mut self, storage: &mut dyn Storage, origin: &Origin) -> Result<()> {
        self.changes += 1;
        if let Some(gathered) = &mut self.gathered {
            gathered.insert(*origin);
            return Ok(());
        }
        self.store_seen(storage, origin)
    }

    /// Defers storing the seen dots until [`Self::write_gathered`], which writes each origin once.
    pub fn gather(&mut self) {
        self.gathered.get_or_insert_default();
    }

    /// Stores the dots seen since [`Self::gather`]. Call it in the same transaction.
    pub fn write_gathered(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let gathered = self.gathered.take().unwrap_or_default();
        gathered.iter().try_for_each(|origin| self.store_seen(storage, origin))
    }

    fn store_seen(&mut self, storage: &mut dyn Storage, origin: &Origin) -> Result<()> {
        let Some(set) = self.seen.origin(origin) else { return Ok(()) };
        Arc::make_mut(&mut self.census).update(origin, set);
        storage.put_seen(origin, set)
    }

    /// Adds a peer's seen set of an origin. All of the peer's rows of that origin must have been merged first.
    pub fn union(&mut self, storage: &mut dyn Storage, origin: &Origin, theirs: &SeenSet) -> Result<()> {
        if self.seen.covers(origin, theirs) {
            return Ok(());
        }
        Arc::make_mut(&mut self.seen).union_origin(origin, theirs);
        self.changed(storage, origin)
    }

    /// Merges a published version.
    pub fn learn(&mut self, storage: &mut dyn Storage, version: &Version) -> Result<LearnOutcome> {
        if !is_plausible(version) {
            return Ok(LearnOutcome::Refused);
        }
        let stub = storage.stub(&version.dot)?;
        let mut outcome = LearnOutcome::New;
        if stub.as_ref().is_some_and(|stub| stub.name.as_ref() != Some(&version.name)) {
            return Ok(LearnOutcome::Refused); // Closed, or of another name.
        }
        match storage.survivor(&version.dot)? {
            Some(known) if known.version != *version => return Ok(LearnOutcome::Refused),
            Some(known) if known.published => return Ok(LearnOutcome::Known),
            Some(_) => outcome = LearnOutcome::Known, // Our own `fast` version is published now.
            None if self.contains(&version.dot) => return Ok(LearnOutcome::Known),
            None => {}
        }
        let mut superseded = Vec::new();
        for dot in version.context.iter() {
            let survivor = storage.survivor(dot)?;
            if survivor.as_ref().is_some_and(|s| s.version.name != version.name) {
                return Ok(LearnOutcome::Refused);
            }
            superseded.push((*dot, survivor));
        }
        if version.history.is_some() {
            self.keep_history(storage)?;
        }
        // A page may have brought its past version, and ended before the dot was marked.
        let is_late = stub.is_some() || self.keeps_history && storage.past(&version.dot)?.is_some();
        for (dot, survivor) in superseded {
            // A tombstone is collected by way of the stubs it leaves, so it always leaves some.
            let leaves_stub = survivor.is_some() || !self.contains(&dot) || version.is_tombstone();
            if let Some(survivor) = survivor {
                storage.remove_survivor(&dot)?;
                tombstones::keep(storage, &survivor.version)?;
                if !survivor.published {
                    self.mark_seen(storage, dot)?; // It was never published, so no peer will send it.
                }
                changes::retire(storage, self.keeps_history, survivor, Some(version))?;
            } else if self.keeps_history {
                changes::add_end(storage, &dot, version)?;
            }
            if leaves_stub {
                let name = Some(version.name.clone());
                let by = Some(version.dot);
                storage.put_stub(&Stub { dot, name, by })?;
            }
        }
        self.mark_seen(storage, version.dot)?;
        relocation::await_target(storage, &self.seen, version)?;
        changes::apply_note(storage, version, |dot| self.contains(dot))?;
        if is_late {
            if let Some(stub) = &stub {
                tombstones::keep(storage, version)?;
                if self.keeps_history {
                    changes::keep_late(storage, version, stub)?;
                }
            }
            return Ok(LearnOutcome::Known); // It was superseded before it came.
        }
        storage.put_survivor(&Survivor { version: version.clone(), published: true })?;
        deferred::note(storage, version)?;
        Ok(outcome)
    }

    /// Restores a seen version whose row the disk lost. Returns whether it survives again.
    pub fn restore(&mut self, storage: &mut dyn Storage, version: &Version) -> Result<bool> {
        let ours = storage.survivors(&version.name)?;
        if !is_plausible(version) || is_accounted_for(storage, &ours, version)? {
            return Ok(false);
        }
        self.mark_seen(storage, version.dot)?;
        storage.put_survivor(&Survivor { version: version.clone(), published: true })?;
        deferred::note(storage, version)?;
        Ok(true)
    }

    /// Closes the dot of a failed upload. A dot that has a version is left alone.
    pub fn close(&mut self, storage: &mut dyn Storage, dot: Dot) -> Result<()> {
        if self.contains(&dot) || storage.survivor(&dot)?.is_some() || storage.stub(&dot)?.is_some() {
            return Ok(());
        }
        storage.put_stub(&Stub { dot, name: None, by: None })?;
        self.mark_seen(storage, dot)
    }

    /// Adopts a peer's stub. Set `is_seen` only if the peer has seen the dot, and all its rows of the name have arrived.
    pub fn adopt_stub(&mut self, storage: &mut dyn Storage, stub: &Stub, is_seen: bool) -> Result<()> {
        if storage.survivor(&stub.dot)?.is_some_and(|s| Some(&s.version.name) != stub.name.as_ref()) {
            return Ok(());
        }
        if !self.contains(&stub.dot) {
            if storage.stub(&stub.dot)?.is_none() {
                storage.put_stub(stub)?;
            }
            if is_seen {
                self.mark_seen(storage, stub.dot)?;
            }
        }
        Ok(())
    }

    /// Takes over a past version of a peer. `is_seen`: as in [`Self::adopt_stub`].
    pub fn adopt_past(
        &mut self,
        storage: &mut dyn Storage,
        past_version: &PastVersion,
        is_seen: bool,
    ) -> Result<()> {
        changes::adopt(storage, past_version, self.contains(&past_version.dot()))?;
        if is_seen { self.mark_seen(storage, past_version.dot()) } else { Ok(()) }
    }

    /// Drops a survivor that a peer reports as superseded. All of that peer's survivors of the name must be known here.
    pub fn drop_superseded(&mut self, storage: &mut dyn Storage, name: &Name, dot: Dot) -> Result<()> {
        if let Some(survivor) = storage.survivor(&dot)? {
            storage.remove_survivor(&dot)?;
            tombstones::keep(storage, &survivor.version)?;
            changes::forget_ending(storage, &survivor.version)?;
            changes::retire(storage, self.keeps_history, survivor, None)?;
        }
        if storage.stub(&dot)?.is_none() {
            storage.put_stub(&Stub { dot, name: Some(name.clone()), by: None })?;
        }
        Ok(())
    }
}

/// Whether local rows explain a seen version: it is among `ours`, the survivors of its name, or a context, stub or past
/// version shows that it was superseded. Otherwise its row was lost here, or resurrected on a peer.
pub fn is_accounted_for(storage: &dyn Storage, ours: &[Survivor], version: &Version) -> Result<bool> {
    let is_known = |s: &Survivor| s.version.dot == version.dot || s.version.context.contains(&version.dot);
    Ok(ours.iter().any(is_known)
        || storage.stub(&version.dot)?.is_some()
        || storage.past(&version.dot)?.is_some())
}

/// Whether a peer that has seen this survivor, but `holds` nothing of its name, has lost the row. It is no proof of
/// deletion: a tombstone is collected only after all members have seen it, so the peer would still hold one.
pub fn is_lost_there(electorate: &Electorate, ours: &Survivor, holds: &[Dot]) -> bool {
    let is_live = ours.published && !ours.version.is_tombstone();
    is_live && holds.is_empty() && electorate.ends() != Ends::Missed
}

/// Published survivors of a name.
pub fn published(storage: &dyn Storage, name: &Name) -> Result<Vec<Version>> {
    Ok(only_published(storage.survivors(name)?))
}

pub fn only_published(survivors: Vec<Survivor>) -> Vec<Version> {
    survivors.into_iter().filter(|s| s.published).map(|s| s.version).collect()
}

/// The survivors that local readers see. This node's unpublished versions hide the ones that they supersede.
pub fn visible(survivors: Vec<Survivor>) -> Vec<Version> {
    let hidden: Vec<Dot> =
        survivors.iter().filter(|s| !s.published).flat_map(|s| s.version.context.iter().copied()).collect();
    survivors.into_iter().map(|s| s.version).filter(|v| !hidden.contains(&v.dot)).collect()
}

// Merging with events, for versions from any source.
impl Catalog {
    /// Merges a published version, and emits its events.
    pub(crate) fn learn(&mut self, storage: &mut dyn Storage, version: &Version) -> Result<LearnOutcome> {
        let learned = self.learn_quietly(storage, version)?;
        if learned == LearnOutcome::New {
            self.report_conflict(storage, version)?;
        }
        Ok(learned)
    }

    pub(crate) fn learn_all(&mut self, storage: &mut dyn Storage, versions: &[Version]) -> Result<()> {
        versions.iter().try_for_each(|version| self.learn(storage, version).map(drop))
    }

    /// Merges one name of an exchange page, and returns its survivors.
    pub(crate) fn learn_part(&mut self, storage: &mut dyn Storage, part: &NamePart) -> Result<Vec<Survivor>> {
        self.learn_all(storage, part.targets.as_deref().unwrap_or_default())?;
        let was_empty = storage.survivors(&part.name)?.is_empty();
        let mut new = Vec::new();
        for version in part.versions.iter().filter(|version| version.name == part.name) {
            if self.learn_quietly(storage, version)? == LearnOutcome::New {
                new.push(version.dot);
            }
        }
        let survivors = match &part.versions[..] {
            // A new node merges millions of such names, so skip the second read.
            [version] if was_empty && !new.is_empty() => {
                vec![Survivor { version: version.clone(), published: true }]
            }
            _ => storage.survivors(&part.name)?,
        };
        self.emit_conflict(&survivors, &new);
        Ok(survivors)
    }

    fn learn_quietly(&mut self, storage: &mut dyn Storage, version: &Version) -> Result<LearnOutcome> {
        let learned = self.knowledge.learn(storage, version)?;
        if learned == LearnOutcome::New {
            self.emit_written(version);
        }
        Ok(learned)
    }

    pub(crate) fn emit_written(&mut self, version: &Version) {
        self.events.push_back(Event::Written {
            name: version.name.clone(),
            dot: version.dot,
            created_at: version.created_at,
            deleted: version.is_tombstone(),
            by: version.by.clone(),
        });
    }

    /// Emits [`Event::Conflict`] if this newly published version causes a conflict.
    pub(crate) fn report_conflict(&mut self, storage: &dyn Storage, version: &Version) -> Result<()> {
        if !version.is_tombstone() {
            self.emit_conflict(&storage.survivors(&version.name)?, &[version.dot]);
        }
        Ok(())
    }

    /// Emits [`Event::Conflict`] if the `new` dots gave a name its first conflict.
    fn emit_conflict(&mut self, survivors: &[Survivor], new: &[Dot]) {
        let published = || survivors.iter().filter(|s| s.published).map(|s| &s.version);
        if count_conflicts(published()) > 0
            && count_conflicts(published().filter(|version| !new.contains(&version.dot))) == 0
            && let Some(any) = published().next()
        {
            self.events.push_back(Event::Conflict { name: any.name.clone() });
        }
    }
}
