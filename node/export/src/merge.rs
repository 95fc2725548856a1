//! Decides which versions of a name are current, from databases of different nodes and ages.
//!
//! In doubt a version is kept: a deleted file that comes back is the lesser harm.

use std::cmp::Reverse;

use kepler_catalog::seen::Seen;
use kepler_types::version::{Dot, Version};

/// A version that survives in at least one database.
pub struct Candidate {
    pub version: Version,
    /// The numbers of the databases in which it survives.
    pub holders: Vec<usize>,
    /// Some database has a stub or a past version of it.
    pub is_superseded: bool,
}

/// What the databases have seen, by their numbers.
pub struct Merge {
    seen: Vec<Seen>,
    /// For each database, the undamaged ones that have seen a write that it has not.
    later: Vec<Vec<usize>>,
}

impl Merge {
    /// Takes what each database has seen, and whether all of its survivors were read.
    pub fn new(databases: Vec<(Seen, bool)>) -> Self {
        let later = |(ours, _): &(Seen, bool)| {
            let others = databases.iter().enumerate();
            others
                .filter(|(_, (theirs, is_whole))| *is_whole && !ours.is_superset(theirs))
                .map(|(at, _)| at)
                .collect()
        };
        let later = databases.iter().map(later).collect();
        Self { seen: databases.into_iter().map(|(seen, _)| seen).collect(), later }
    }

    /// The current versions among all candidates of one name: the head, its conflicts, and then the tombstones.
    pub fn current(&self, candidates: Vec<Candidate>) -> Vec<Version> {
        let replaced: Vec<Dot> =
            candidates.iter().flat_map(|it| it.version.context.iter().copied()).collect();
        let is_current =
            |it: &Candidate| !it.is_superseded && !replaced.contains(&it.version.dot) && !self.has_ended(it);
        let mut current: Vec<Version> =
            candidates.into_iter().filter(is_current).map(|it| it.version).collect();
        current.sort_by_key(|version| (version.is_tombstone(), Reverse(version.stamp())));
        current
    }

    /// Whether any database has seen this write.
    pub fn is_seen(&self, dot: &Dot) -> bool {
        self.seen.iter().any(|seen| seen.contains(dot))
    }

    /// Once every member has seen a delete, its tombstone is collected. All that is left then is a database that has seen
    /// the version and lacks it. That counts only if it has also seen a write that the holders have not, which may be the
    /// delete. Otherwise it has lost a row.
    fn has_ended(&self, Candidate { version, holders, .. }: &Candidate) -> bool {
        (0..self.seen.len()).any(|witness| {
            self.seen[witness].contains(&version.dot)
                && holders.iter().all(|holder| self.later[*holder].contains(&witness))
        })
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::{ChunkId, Codec};
    use kepler_types::time::UnixMillis;
    use kepler_types::version::{Content, Context, Origin};

    use super::*;

    fn dot(sequence: u64) -> Dot {
        Dot { origin: Origin { node: "a".parse().expect("an id"), generation: 1 }, sequence }
    }

    fn file(sequence: u64, replaces: &[u64], holders: &[usize]) -> Candidate {
        let version = Version {
            name: "f".parse().expect("a name"),
            dot: dot(sequence),
            context: Context::new(replaces.iter().copied().map(dot)).expect("a few dots"),
            count: 1 + replaces.len() as u64,
            content: Some(Content::new(ChunkId::of(Codec::Raw, b""), 0, 1)),
            created_at: UnixMillis(1),
            moved: None,
            by: None,
            history: None,
            first: None,
        };
        Candidate { version, holders: holders.to_vec(), is_superseded: false }
    }

    /// The sequence numbers of the current versions, given what each database has seen and whether it is whole.
    fn current(databases: &[(&[u64], bool)], candidates: Vec<Candidate>) -> Vec<u64> {
        let seen = |(sequences, is_whole): &(&[u64], bool)| {
            let mut seen = Seen::default();
            for sequence in *sequences {
                seen.insert(dot(*sequence));
            }
            (seen, *is_whole)
        };
        let merge = Merge::new(databases.iter().map(seen).collect());
        merge.current(candidates).iter().map(|version| version.dot.sequence).collect()
    }

    #[test]
    fn a_later_version_replaces_an_earlier_one_and_concurrent_ones_stay() {
        let databases = [(&[1][..], true), (&[2], true), (&[3], true)];
        let candidates = vec![file(1, &[], &[0]), file(2, &[1], &[1]), file(3, &[], &[2])];
        assert_eq!(current(&databases, candidates), [2, 3]);
        assert_eq!(
            current(&databases, vec![Candidate { is_superseded: true, ..file(1, &[], &[0]) }]),
            [0; 0]
        );
    }

    #[test]
    fn a_missing_row_is_a_delete_only_in_a_whole_database_that_has_seen_more() {
        let with =
            |other: &[u64], is_whole| current(&[(&[1], true), (other, is_whole)], vec![file(1, &[], &[0])]);
        assert_eq!(with(&[1, 2], true), [0; 0], "the tombstone was collected");
        assert_eq!(with(&[1, 2], false), [1], "the row may be on a damaged page");
        assert_eq!(with(&[1], true), [1], "no write can have deleted it");
        assert_eq!(with(&[2], true), [1], "it never saw the file");
        let databases = [(&[1][..], true), (&[1, 2], true), (&[1, 2], true)];
        assert_eq!(current(&databases, vec![file(1, &[], &[0, 2])]), [1], "an equally new database has it");
    }
}
