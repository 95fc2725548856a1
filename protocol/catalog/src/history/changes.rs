//! History: when past versions are made, adopted from peers, and ended.
//!
//! The invariant that garbage collection rests on: while history is on, a node that has seen the dot of a published
//! version holds it as a survivor or as a past version, unless a write has ended the past version. So every way in which a
//! dot becomes seen brings its past version along, and a past version is never adopted for a dot that is seen already.
//! The second rule keeps a purged version from returning.
//!
//! An *ending* is a tombstone under a system name of its own that lists the dots of past versions. It can arrive before the
//! version that it ends, or before that version's successor. The dot is then *barred* from becoming a past version. An
//! ending stays until every member has seen it and all of its dots.
//!
//! History is off until the first version with a [`Note`] is written, and every later version has one. A node therefore
//! turns it on before it merges anything that was written under it. That also holds where the founder chose history, so a
//! node that founds a cluster on a new disk and then rejoins its old one does not turn history on there.

use std::collections::BTreeSet;

use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Fate, Note, Version};

use super::{End, PastVersion};
use crate::message::{CheckPast, MAX_CHECKED, PastChecked, Response, cut_to_size};
use crate::storage::{Result, Storage, Stub, Survivor, Table, to_record};
use crate::{Catalog, Step, deferred, tombstones};

/// The prefix of the system names of endings.
const ENDINGS: &str = "ended/";

/// The name of the ending with this dot.
pub(crate) fn ending_name(dot: &Dot) -> Name {
    Name::system(&format!("{ENDINGS}{dot}")).expect("a dot is a valid segment")
}

/// The common prefix of all endings, as a name that sorts just before them.
pub(crate) fn endings_prefix() -> Name {
    Name::system(ENDINGS).expect("a valid name")
}

/// Whether a version leaves a past version when it is superseded.
fn leaves_past_version(version: &Version) -> bool {
    !version.is_tombstone() && !version.name.is_system()
}

fn is_barred(storage: &dyn Storage, dot: &Dot) -> Result<bool> {
    Ok(storage.record(Table::Barred, &to_record(dot))?.is_some())
}

/// Stores a new past version, unless its dot is barred. Returns whether it did.
pub(crate) fn keep(storage: &mut dyn Storage, past_version: &PastVersion) -> Result<bool> {
    if is_barred(storage, &past_version.dot())? {
        return Ok(false);
    }
    storage.put_past(past_version)?;
    deferred::note(storage, &past_version.version)?;
    Ok(true)
}

/// A survivor has just been removed, superseded by `successor` if that is known.
pub(crate) fn retire(
    storage: &mut dyn Storage,
    is_on: bool,
    Survivor { version, published }: Survivor,
    successor: Option<&Version>,
) -> Result<()> {
    if !published || !leaves_past_version(&version) {
        return Ok(());
    }
    if !is_on {
        return storage.note_replaced(&version, None);
    }
    let end = match successor {
        Some(successor) => End::of(&version, successor),
        None => estimate(storage, &version)?,
    };
    keep(storage, &PastVersion { version, ends: vec![end] }).map(drop)
}

fn estimate(storage: &dyn Storage, version: &Version) -> Result<End> {
    let survivors = storage.survivors(&version.name)?;
    let latest = survivors.iter().map(|survivor| &survivor.version).max_by_key(|other| other.created_at);
    Ok(End::estimate(version, latest))
}

/// A version has arrived after its successor, which left `stub`.
pub(crate) fn keep_late(storage: &mut dyn Storage, version: &Version, stub: &Stub) -> Result<()> {
    if !leaves_past_version(version) || storage.past(&version.dot)?.is_some() {
        return Ok(());
    }
    let survivors = storage.survivors(&version.name)?.into_iter().filter(|survivor| survivor.published);
    let mut successors: Vec<Version> = survivors.map(|survivor| survivor.version).collect();
    if let Some(by) = &stub.by {
        successors.extend(storage.past(by)?.map(|past_version| past_version.version));
        successors.extend(tombstones::superseded(storage, by)?);
    }
    let mut past_version = PastVersion { version: version.clone(), ends: vec![estimate(storage, version)?] };
    successors.retain(|successor| successor.context.contains(&version.dot));
    past_version.merge_ends(successors.iter().map(|successor| End::of(version, successor)));
    keep(storage, &past_version).map(drop)
}

/// Adds `successor` to the ends of the past version of `dot`, if there is one.
pub(crate) fn add_end(storage: &mut dyn Storage, dot: &Dot, successor: &Version) -> Result<()> {
    let Some(mut past_version) =
        storage.past(dot)?.filter(|past_version| past_version.version.name == successor.name)
    else {
        return Ok(());
    };
    let end = End::of(&past_version.version, successor);
    if past_version.merge_ends([end]) { storage.put_past(&past_version) } else { Ok(()) }
}

/// Merges the ends of a peer's past version into this node's. Returns whether this node has the past version.
pub(crate) fn merge_ends(storage: &mut dyn Storage, theirs: &PastVersion) -> Result<bool> {
    let Some(mut ours) = storage.past(&theirs.dot())? else { return Ok(false) };
    if ours.version == theirs.version && ours.merge_ends(theirs.ends.iter().cloned()) {
        storage.put_past(&ours)?;
    }
    Ok(true)
}

/// Merges a past version from a page of a peer, after that peer's survivors of the name.
pub(crate) fn adopt(storage: &mut dyn Storage, past_version: &PastVersion, is_seen: bool) -> Result<()> {
    let dot = past_version.dot();
    if merge_ends(storage, past_version)? || is_seen || storage.survivor(&dot)?.is_some() {
        return Ok(());
    }
    keep(storage, past_version)?;
    past_version
        .version
        .context
        .iter()
        .try_for_each(|earlier| add_end(storage, earlier, &past_version.version))
}

/// Applies the note of a newly seen version.
pub(crate) fn apply_note(
    storage: &mut dyn Storage,
    version: &Version,
    is_seen: impl Fn(&Dot) -> bool,
) -> Result<()> {
    match version.history.as_deref() {
        None | Some(Note::Kept) => Ok(()),
        Some(Note::Marker(_)) => {
            keep(storage, &PastVersion { version: version.clone(), ends: Vec::new() }).map(drop)
        }
        Some(Note::Ends(dots, fate)) => end(storage, dots, *fate, is_seen),
    }
}

fn end(storage: &mut dyn Storage, dots: &[Dot], fate: Fate, is_seen: impl Fn(&Dot) -> bool) -> Result<()> {
    for dot in dots {
        let past_version = storage.past(dot)?;
        if let Some(past_version) = &past_version {
            storage.remove_past(dot)?;
            if fate == Fate::Expired && !past_version.version.is_tombstone() {
                storage.note_replaced(&past_version.version, Some(past_version.ended_at()))?;
            }
        }
        let may_come = !is_seen(dot) || past_version.is_none() && storage.survivor(dot)?.is_some();
        if may_come && !Bug::PurgedReturns.is_planted() {
            storage.put_record(Table::Barred, &to_record(dot), Some(&[]))?;
        }
    }
    if fate == Fate::Purged { storage.forget_replaced(dots) } else { Ok(()) }
}

/// The dots that a version ends, if it is an ending.
pub(crate) fn ended_by(version: &Version) -> Option<&[Dot]> {
    match version.history.as_deref() {
        Some(Note::Ends(dots, _)) => Some(dots),
        None | Some(Note::Kept | Note::Marker(_)) => None,
    }
}

/// Lifts the bars of an ending that has just been removed.
pub(crate) fn forget_ending(storage: &mut dyn Storage, version: &Version) -> Result<()> {
    for dot in ended_by(version).unwrap_or_default() {
        if is_barred(storage, dot)? {
            storage.put_record(Table::Barred, &to_record(dot), None)?;
        }
    }
    Ok(())
}

impl Catalog {
    /// Whether superseded versions leave past versions.
    pub const fn keeps_history(&self) -> bool {
        self.knowledge.keeps_history()
    }

    /// Tells a node that has missed endings which of its past versions have ended, and how the estimated ones were
    /// superseded.
    pub(crate) fn check_past(&self, step: &Step<'_>, check: &CheckPast) -> Result<Response> {
        if !step.electorate.is_intact {
            return Ok(Response::NotReady(step.electorate.waits_for()));
        }
        let estimated: BTreeSet<&Dot> = check.estimated.iter().collect();
        let mut ended = Vec::new();
        let mut past_versions = Vec::new();
        for dot in check.dots.iter().take(MAX_CHECKED).filter(|_| self.keeps_history()) {
            match step.storage.past(dot)? {
                Some(past_version) if estimated.contains(dot) => past_versions.push(past_version),
                None if self.knowledge.contains(dot) && step.storage.survivor(dot)?.is_none() => {
                    ended.push(*dot);
                }
                Some(_) | None => {}
            }
        }
        Ok(Response::PastChecked(PastChecked { ended, past_versions: cut_to_size(past_versions) }))
    }
}
