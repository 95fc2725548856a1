//! The writes that a confirmed delete, restore or purge may touch: those that its preview has shown.
//!
//! A client takes a cursor of the change feed before its preview. The node starts from all writes that it knows, and takes
//! out the names that the feed has after that cursor. No clock is involved.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::Seen;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version};

#[derive(Clone, Debug)]
pub struct PreviewedWrites {
    seen: Seen,
    /// Hashes of the changed names, of which there may be millions. A collision only keeps one more file.
    changed: BTreeSet<u64>,
}

impl PreviewedWrites {
    /// All writes that the node knows when the operation starts.
    pub const fn new(seen: Seen) -> Self {
        Self { seen, changed: BTreeSet::new() }
    }

    /// Takes out a name that has changed since the preview, whether or not it has a file now.
    pub fn exclude_name(&mut self, name: &Name) {
        self.changed.insert(hash(name));
    }

    /// Takes out a live version.
    pub fn exclude_version(&mut self, dot: &Dot) {
        self.seen.remove(dot);
    }

    /// The versions that may be ended.
    pub const fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Whether a name with these versions is as the preview has shown it. `past` begins with the newest.
    pub fn is_unchanged(&self, name: &Name, live: &[Version], past: &[PastVersion]) -> bool {
        if self.changed.contains(&hash(name)) {
            return false;
        }
        if !live.is_empty() {
            return live.iter().all(|version| self.seen.contains(&version.dot));
        }
        let last_end = past.iter().find_map(PastVersion::end);
        last_end.and_then(|end| end.dot).is_none_or(|dot| self.seen.contains(&dot))
    }
}

fn hash(name: &Name) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name.as_str())
}

#[cfg(test)]
mod tests {
    use kepler_catalog::history::Why;

    use super::*;
    use crate::history::as_of::tests::{past_version, version};

    fn up_to(last: u64) -> PreviewedWrites {
        let mut seen = Seen::default();
        (1..=last).for_each(|number| _ = seen.insert(version(number, "").dot));
        PreviewedWrites::new(seen)
    }

    #[test]
    fn a_write_or_a_delete_after_the_start_changes_a_name() {
        let name = "a".parse().unwrap();
        let live = [version(5, "x")];
        assert_eq!([4, 5].map(|last| up_to(last).is_unchanged(&name, &live, &[])), [false, true]);
        let deleted = [past_version(5, 7, "x", Why::Deleted)];
        assert_eq!([6, 7].map(|last| up_to(last).is_unchanged(&name, &[], &deleted)), [false, true]);
        let mut previewed = up_to(7);
        previewed.exclude_name(&name);
        assert!(!previewed.is_unchanged(&name, &[], &deleted));
    }

    #[test]
    fn excluding_versions_leaves_the_same_set_as_never_seeing_them() {
        let mut previewed = up_to(12);
        let excluded = [6, 7, 12, 9, 1, 10, 6];
        excluded.iter().for_each(|number| previewed.exclude_version(&version(*number, "").dot));
        let mut expected = Seen::default();
        for number in (1..=12).filter(|number| !excluded.contains(number)) {
            expected.insert(version(number, "").dot);
        }
        assert_eq!(*previewed.seen(), expected);
    }
}
