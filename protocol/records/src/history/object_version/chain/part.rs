//! Builds the part of a chain that a request needs, in memory that does not grow with the number of versions.
//!
//! Past versions are read in pages, the newest first. A version's place is that of its first write, so it is never later than
//! any of its past versions. Once the pages have passed a place, no further past version can change the entries from
//! there up.

use std::collections::BTreeSet;

use kepler_catalog::history::Position;
use kepler_types::name::Name;
use kepler_types::version::Dot;

use super::{Chain, Entry, Place, Write};
use crate::history::object_version::{VersionId, Versioning};

/// Every part has this many of the latest entries, which decide the [repair](Chain::repair).
const LATEST: usize = 3;

/// The entries that a request needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Part<'a> {
    /// These versions.
    pub ids: &'a [VersionId],
    /// This many entries from the latest, and [after](Chain::after) each of `ids`.
    pub length: usize,
}

impl Chain {
    /// A chain that is correct within `part`, if `writes` suffice for that. They are the survivors, followed by the past
    /// past versions down to `read_to`. Otherwise drops the writes that `part` does not depend on; call it again with the
    /// next page.
    pub fn of_part(
        name: &Name,
        versioning: &Versioning,
        writes: &mut Vec<Write>,
        is_removed: impl Fn(Dot) -> bool,
        part: Part<'_>,
        read_to: Position,
    ) -> Option<Self> {
        let chain = Self::new(name, versioning, writes.clone(), is_removed);
        let read_to = (read_to.created_at, read_to.dot);
        if chain.has_all_of(part, read_to) {
            return Some(chain);
        }
        let mut identities = chain.identities_for(part, read_to);
        // A write is judged together with its successor. That of the next past version is the last one that was read.
        let mut dots = BTreeSet::from([read_to.1]);
        for write in writes.iter().filter(|write| identities.remove(&write.birth().dot) || write.is_live()) {
            dots.insert(write.dot);
            dots.extend(write.ending.and_then(|ending| ending.by));
        }
        // Without the marker that ended it, a write would imply another one.
        let endings =
            writes.iter().filter(|write| dots.contains(&write.dot)).filter_map(|write| write.ending);
        let markers: Vec<Dot> =
            endings.filter(|ending| ending.is_deletion).filter_map(|ending| ending.by).collect();
        dots.extend(markers);
        writes.retain(|write| dots.contains(&write.dot));
        None
    }

    fn has_all_of(&self, part: Part<'_>, read_to: Place) -> bool {
        let begins_with = |entries: &[Entry], length: usize| {
            entries.get(..length).is_some_and(|run| run.iter().all(|entry| entry.place() >= read_to))
        };
        begins_with(&self.entries, part.length.max(LATEST))
            && part.ids.iter().all(|id| {
                self.place_of(*id).is_some_and(|place| place >= read_to)
                    && begins_with(self.after(*id), part.length)
            })
    }

    /// The versions that are in `part`, may turn out to be, or affect it.
    fn identities_for(&self, part: Part<'_>, read_to: Place) -> BTreeSet<Dot> {
        let latest = self.entries.iter().take(part.length.max(LATEST));
        let following = part.ids.iter().flat_map(|id| self.after(*id).iter().take(part.length));
        let undecided = self.entries.iter().filter(|entry| entry.place() < read_to);
        // The newest `null` version hides the others, and the newest removed one justifies a repair.
        let named = part.ids.iter().chain([&VersionId::Null]).filter_map(|id| self.place_of(*id));
        let removed = self.removed.first().map(|(_, place)| *place);
        let places = latest.chain(following).chain(undecided).map(Entry::place).chain(named).chain(removed);
        let mut identities: BTreeSet<Dot> = places.map(|(_, identity)| identity).collect();
        let markers = self.entries.iter().filter(|entry| identities.contains(&entry.identity));
        let implying: Vec<Dot> = markers.filter_map(|marker| marker.implied_by).collect();
        identities.extend(implying);
        identities
    }

    /// The place of a version, also of a removed one.
    pub(super) fn place_of(&self, id: VersionId) -> Option<Place> {
        let removed = || self.removed.iter().find(|(removed, _)| *removed == id).map(|(_, place)| *place);
        self.find(id).map(Entry::place).or_else(removed)
    }
}
