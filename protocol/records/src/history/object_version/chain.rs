//! The S3 versions of one name, in order.

mod part;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, Stamp, Version};

pub use self::part::Part;
use super::{Birth, Label, Protection, VersionId, Versioning};

/// A live survivor or a past version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub dot: Dot,
    /// See [`Version::stamp`].
    pub stamp: Stamp,
    pub created_at: UnixMillis,
    /// The file, or `None` in a delete marker.
    pub content: Option<Content>,
    /// Its label, if its writer knew that the bucket is versioned.
    pub label: Option<Label>,
    /// How a file ended; `None` while it survives, and in a delete marker.
    pub ending: Option<Ending>,
}

/// How a write was superseded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The version or tombstone that superseded it; `None` while the ending is only an estimate.
    pub by: Option<Dot>,
    pub at: UnixMillis,
    /// Whether it was deleted or moved away, and not replaced.
    pub is_deletion: bool,
}

impl Write {
    /// A survivor, unless it is a tombstone.
    pub fn live(version: &Version) -> Option<Self> {
        let content = version.content.clone()?;
        let label = Label::read(&content.attributes);
        let Version { dot, created_at, .. } = version;
        Some(Self {
            dot: *dot,
            stamp: version.stamp(),
            created_at: *created_at,
            content: Some(content),
            label,
            ending: None,
        })
    }

    /// A past version.
    pub fn past(past_version: &PastVersion) -> Self {
        let Version { dot, created_at, content, .. } = past_version.version.clone();
        let label = content
            .as_ref()
            .map(|content| &content.attributes)
            .or(past_version.marker())
            .and_then(Label::read);
        let ending = past_version.end().map(|end| Ending {
            by: end.dot,
            at: end.at,
            is_deletion: end.why != Why::Replaced,
        });
        Self { dot, stamp: past_version.version.stamp(), created_at, content, label, ending }
    }

    const fn is_live(&self) -> bool {
        self.content.is_some() && self.ending.is_none()
    }

    pub(super) fn birth(&self) -> Birth {
        self.label
            .and_then(|label| label.first)
            .unwrap_or(Birth { dot: self.dot, created_at: self.created_at })
    }
}

/// What orders versions: the later one has the greater place.
type Place = (UnixMillis, Dot);

/// One version or delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The dot of its first write.
    pub identity: Dot,
    /// What clients call it.
    pub id: VersionId,
    /// The dot of its latest write, under which its content is stored.
    pub dot: Dot,
    /// The file, or `None` in a delete marker.
    pub content: Option<Content>,
    /// When it was first written.
    pub created_at: UnixMillis,
    /// When its successor was written; `None` for the latest entry.
    pub noncurrent_since: Option<UnixMillis>,
    /// The lock that it was created with.
    pub protection: Protection,
    ending: Option<Ending>,
    /// In a marker that was never written: the version whose ending implies it.
    implied_by: Option<Dot>,
}

impl Entry {
    /// The entry of a write, whatever the name's other writes are.
    pub fn new(name: &Name, versioning: &Versioning, write: Write) -> Self {
        let birth = write.birth();
        // A folder that was made through another interface is no object with a history of its own.
        let is_null = write
            .label
            .map_or(name.is_folder() || write.created_at <= versioning.since, |label| label.is_null);
        Self {
            identity: birth.dot,
            id: VersionId::new(birth.dot, is_null),
            dot: write.dot,
            content: write.content,
            created_at: birth.created_at,
            noncurrent_since: None,
            protection: write.label.unwrap_or_default().protection,
            ending: write.ending,
            implied_by: None,
        }
    }

    /// Whether it is a delete marker.
    pub const fn is_marker(&self) -> bool {
        self.content.is_none()
    }

    /// Whether it is a marker that only the ending of the version below it implies.
    pub const fn is_implied(&self) -> bool {
        self.implied_by.is_some()
    }

    /// Whether no version or marker is newer.
    pub const fn is_latest(&self) -> bool {
        self.noncurrent_since.is_none()
    }

    /// The label under which it is written again.
    pub fn label(&self) -> Label {
        let first = Some(Birth { dot: self.identity, created_at: self.created_at });
        Label { first, is_null: self.id == VersionId::Null, protection: self.protection }
    }

    const fn is_live(&self) -> bool {
        self.content.is_some() && self.ending.is_none()
    }

    const fn place(&self) -> Place {
        (self.created_at, self.identity)
    }

    /// The marker that stands for a deletion through another interface.
    fn implied_marker(&self, is_written: impl Fn(&Dot) -> bool) -> Option<Self> {
        let Ending { by, at, .. } = self.ending.filter(|ending| ending.is_deletion)?;
        let by = by.filter(|by| !is_written(by))?;
        Some(Self {
            identity: by,
            id: VersionId::Of(by),
            dot: by,
            content: None,
            created_at: at,
            noncurrent_since: None,
            protection: Protection::default(),
            ending: None,
            implied_by: Some(self.identity),
        })
    }
}

/// A write that brings a name's survivors in line with its versions, after some were removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Ends this survivor alone.
    EndSurvivor(Dot),
    /// Deletes the name, if this is still its head.
    Delete(Dot),
    /// Writes a version again, if the head is still `over`.
    Reinstate {
        /// The version.
        entry: Box<Entry>,
        /// The head.
        over: Option<Dot>,
    },
}

/// The versions and delete markers of a name.
///
/// A survivor is listed until it has ended, even if it is marked as removed, because reads still return it.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    entries: Vec<Entry>,
    /// The ids of removed versions whose past versions still exist, with their places; the newest first.
    removed: Vec<(VersionId, Place)>,
    kept: BTreeSet<Dot>,
    repair: Option<Repair>,
}

impl Chain {
    /// The chain of a name's writes. `is_removed` tells the identities that were deleted.
    pub fn new(
        name: &Name,
        versioning: &Versioning,
        writes: Vec<Write>,
        is_removed: impl Fn(Dot) -> bool,
    ) -> Self {
        let head = writes.iter().filter(|write| write.is_live()).max_by_key(|write| write.stamp);
        let head = head.map(|write| write.dot);
        let written: BTreeSet<Dot> = writes.iter().map(|write| write.birth().dot).collect();
        let markers: BTreeSet<Dot> =
            writes.iter().filter(|write| write.content.is_none()).map(|write| write.dot).collect();
        let mut entries = versions_of(name, versioning, writes, head);
        let mut kept = BTreeSet::new();

        // Only the newest `null` version counts. If it was removed, it is kept so that it goes on hiding the older ones.
        let mut nulls = entries.iter().filter(|entry| entry.id == VersionId::Null).map(|entry| entry.dot);
        let newest_null = nulls.next();
        kept.extend(nulls.next().and(newest_null));
        entries.retain(|entry| entry.id != VersionId::Null || Some(entry.dot) == newest_null);
        let removed = entries.extract_if(.., |entry| !entry.is_live() && is_removed(entry.identity));
        let removed: Vec<Entry> = removed.collect();

        kept.extend(entries.iter().map(|entry| entry.dot));
        // Without its past version, a removed marker would look like a deletion through another interface.
        kept.extend(entries.iter().filter_map(|entry| entry.ending?.by).filter(|by| markers.contains(by)));

        let is_written = |dot: &Dot| written.contains(dot) || is_removed(*dot);
        let mut repair = repair(&entries, head, &is_removed, &is_written);
        if let Some(Repair::Reinstate { entry, over: None }) = &repair {
            // A deleted name returns only because S3 removed what hid it, not after a purge or on an estimate. The removed
            // past versions are the evidence for that, so they stay until the repair is made.
            let above = || removed.iter().filter(|removed| removed.place() > entry.place());
            kept.extend(above().map(|removed| removed.dot));
            let was_uncovered = entry.ending.is_some_and(|Ending { by, is_deletion, .. }| {
                by.is_some_and(|by| above().next().is_some() || is_deletion && is_removed(by))
            });
            repair = repair.filter(|_| was_uncovered);
        }
        let removed = removed.iter().map(|entry| (entry.id, entry.place())).collect();
        let mut entries = with_implied_markers(entries, is_written);
        for at in 1..entries.len() {
            let successor = entries[at - 1].created_at;
            let ending = entries[at].ending;
            entries[at].noncurrent_since = Some(ending.map_or(successor, |ending| ending.at));
        }
        Self { entries, removed, kept, repair }
    }

    /// The latest entry first.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub fn find(&self, id: VersionId) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == id)
    }

    /// The entries that follow `id` in a listing. A client that deletes as it lists names one that was removed. If its
    /// past version is gone too, nothing is skipped.
    pub fn after(&self, id: VersionId) -> &[Entry] {
        let listed = self.entries.iter().position(|entry| entry.id == id).map(|at| at + 1);
        let removed = || {
            let place = self.place_of(id)?;
            Some(self.entries.iter().take_while(|entry| entry.place() > place).count())
        };
        &self.entries[listed.or_else(removed).unwrap_or(0)..]
    }

    /// The latest entry, if it is a marker that only the ending of the version below it implies. It must be written
    /// before that version is removed.
    pub fn implied_marker(&self) -> Option<&Entry> {
        self.entries.first().filter(|latest| latest.is_implied())
    }

    /// Whether the past version with this dot must stay. All others are ordinary history.
    pub fn keeps(&self, dot: Dot) -> bool {
        self.kept.contains(&dot)
    }

    /// The next write that is needed until reads return the latest entry.
    pub const fn repair(&self) -> Option<&Repair> {
        self.repair.as_ref()
    }
}

/// Adds a marker for each deletion through another interface, so that a client can tell when the name did not exist. A version
/// that ended after its successor was written was a conflict, whose deletion left the name in existence.
fn with_implied_markers(entries: Vec<Entry>, is_written: impl Fn(&Dot) -> bool) -> Vec<Entry> {
    let mut all: Vec<Entry> = Vec::with_capacity(entries.len() + 1);
    for entry in entries {
        let is_in_gap = |marker: &Entry| {
            all.last().is_none_or(|successor| {
                marker.created_at <= successor.created_at
                    && successor.ending.is_none_or(|ending| ending.by != Some(marker.dot))
            })
        };
        let marker = entry.implied_marker(&is_written).filter(is_in_gap);
        all.extend(marker.into_iter().chain([entry]));
    }
    all
}

/// One entry for each identity that versioning covers: the head first, then the newest.
fn versions_of(
    name: &Name,
    versioning: &Versioning,
    mut writes: Vec<Write>,
    head: Option<Dot>,
) -> Vec<Entry> {
    let labelled: BTreeSet<Dot> =
        writes.iter().filter(|write| write.label.is_some()).map(|write| write.dot).collect();
    writes.retain(|write| {
        let is_covered = |ending: Ending| {
            ending.by.is_some_and(|by| labelled.contains(&by))
                || ending.at > versioning.since && !name.is_folder()
        };
        write.label.is_some() || write.ending.is_none_or(is_covered)
    });
    writes.sort_by_key(|write| (Some(write.dot) == head, write.is_live(), write.created_at, write.stamp));
    let latest: BTreeMap<Dot, Write> = writes.into_iter().map(|write| (write.birth().dot, write)).collect();
    let mut entries: Vec<Entry> =
        latest.into_values().map(|write| Entry::new(name, versioning, write)).collect();
    entries.sort_by_key(|entry| Reverse((Some(entry.dot) == head, entry.place())));
    entries
}

fn repair(
    entries: &[Entry],
    head: Option<Dot>,
    is_removed: &impl Fn(Dot) -> bool,
    is_written: &impl Fn(&Dot) -> bool,
) -> Option<Repair> {
    let (current, others) = match head {
        Some(_) => (entries.first(), entries.get(1..)?),
        None => (None, entries),
    };
    if let Some(conflict) = others.iter().find(|entry| is_removed(entry.identity)) {
        return Some(Repair::EndSurvivor(conflict.dot));
    }
    let next = others.first();
    if let Some(current) = current {
        // A version that was written again may have overtaken a concurrent write or delete.
        let is_overtaking = current.dot != current.identity
            && next.is_some_and(|next| !next.is_live() && next.place() > current.place());
        if !is_overtaking && !is_removed(current.identity) {
            return None;
        }
    }
    match next.filter(|next| !next.is_marker() && next.implied_marker(is_written).is_none()) {
        Some(next) if next.is_live() => head.map(Repair::EndSurvivor),
        Some(next) => Some(Repair::Reinstate { entry: Box::new(next.clone()), over: head }),
        None => head.map(Repair::Delete),
    }
}
