//! Moves a file to another name.
//!
//! The version under the new name and the tombstone under the old one are published together. Majorities of the home
//! replicas of both names have both before the move is acknowledged, so no crash leaves the file without a name. The tombstone
//! supersedes only the version that was moved, and a concurrent write to the old name stays.
//!
//! A delete affects only the name that it was given. If it races with a move, both can succeed, and the file then exists under
//! its new name. Undoing the move instead would lose the file that the move replaced.
//!
//! A node can learn the tombstone before the version that it points to, if the sender does not hold that version.
//! The version is then *awaited*, and a snapshot includes it ([`seen_for_snapshot`]).

use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Moved, Version, head};

use crate::seen::Seen;
use crate::storage::{Result, Storage, Table, from_record, to_record};

/// The common prefix of the system names of folder jobs.
pub const FOLDER_JOBS: &str = "folders/";

/// Awaited versions that are looked at in one step.
const AWAITED_AT_ONCE: usize = 1_000;

/// Why a move is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The old name has no live version.
    #[error("there is no such file")]
    NotFound,
    /// It has conflicts: one version would be left behind, or lost.
    #[error("the name has conflicts")]
    Conflicted,
}

/// A move whose old name was read: `version` is written under the new name, each chunk being a hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relocation {
    /// The version that is moved.
    pub version: Version,
    pub durability: Durability,
    /// The source, which the write deletes; `None` if the name stays the same.
    pub moved: Option<Moved>,
}

impl Relocation {
    /// Decides on a move by what survives under the old name. `same`: the new name is the old one.
    ///
    /// # Errors
    /// There is no live version, or more than one.
    pub fn new(survivors: &[Version], same: bool, durability: Durability) -> Result<Self, Refusal> {
        let version = head(survivors).ok_or(Refusal::NotFound)?.clone();
        if survivors.iter().filter(|version| !version.is_tombstone()).count() > 1 {
            return Err(Refusal::Conflicted);
        }
        // The old name ends on every member at once, so a `fast` move waits for a majority too.
        let durability = match durability {
            Durability::Fast => Durability::Quorum,
            other => other,
        };
        let moved = (!same).then(|| Moved::new(version.name.clone(), version.dot));
        Ok(Self { version, durability, moved })
    }
}

/// Whether a folder job should still copy a file, given the survivors of the new name. It does not if a live version is
/// there, or a tombstone newer than the job: a crashed node may have copied the file, and a client deleted it.
pub fn is_to_copy(there: &[Version], was_seen: impl Fn(&Dot) -> bool) -> bool {
    let ended = |version: &Version| version.is_tombstone() && !was_seen(&version.dot);
    head(there).is_none() && (Bug::CopiesAnew.is_planted() || !there.iter().any(ended))
}

/// Whether a folder job has a record, and so may still need a tombstone for [`is_to_copy`].
pub(crate) fn has_folder_job(storage: &dyn Storage) -> Result<bool> {
    let prefix = Name::system(FOLDER_JOBS).expect("a valid name");
    let mut after = prefix.clone();
    while let Some(name) = storage.names(Some(&after), 1)?.pop()
        && name.as_str().starts_with(prefix.as_str())
    {
        if storage.survivors(&name)?.iter().any(|survivor| !survivor.version.is_tombstone()) {
            return Ok(true);
        }
        after = name;
    }
    Ok(false)
}

/// Notes the version that a move's tombstone points to, unless it is seen.
pub(crate) fn await_target(storage: &mut dyn Storage, seen: &Seen, tombstone: &Version) -> Result<()> {
    match &tombstone.moved {
        Some(moved) if !seen.contains(&moved.dot) => {
            storage.put_record(Table::Awaited, &to_record(moved.dot), Some(&[]))
        }
        _ => Ok(()),
    }
}

/// Forgets the awaited versions that have arrived, among a page of them from the key `first` on. Returns the first key of the
/// next page, which is empty after the last.
pub(crate) fn forget_arrived(storage: &mut dyn Storage, seen: &Seen, first: &[u8]) -> Result<Vec<u8>> {
    let mut page = storage.records_from(Table::Awaited, first, AWAITED_AT_ONCE + 1)?;
    let next = page.split_off(page.len().min(AWAITED_AT_ONCE)).pop();
    for (key, _) in page {
        if seen.contains(&from_record(&key)?) {
            storage.put_record(Table::Awaited, &key, None)?;
        }
    }
    Ok(next.map(|(key, _)| key).unwrap_or_default())
}

/// The dots of a snapshot: those that are `seen`, and the new version of every move whose tombstone is among them.
pub fn seen_for_snapshot(storage: &dyn Storage, mut seen: Seen) -> Result<Seen> {
    if !Bug::SnapshotMissesMoves.is_planted() {
        for (key, _) in storage.records(Table::Awaited)? {
            seen.insert(from_record(&key)?);
        }
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::{ChunkId, Codec};
    use kepler_types::time::UnixMillis;
    use kepler_types::version::{Content, Context};

    use super::*;

    fn version(dot: &str, lives: bool) -> Version {
        let root = ChunkId::of(Codec::Raw, dot.as_bytes());
        Version {
            name: "a".parse().unwrap(),
            dot: dot.parse().unwrap(),
            context: Context::default(),
            count: 1,
            content: lives.then_some(Content {
                root,
                size: 1,
                chunks: 1,
                content_type: None,
                attributes: Default::default(),
            }),
            created_at: UnixMillis(0),
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }

    fn a() -> Version {
        version("a.0000000000000001.1", true)
    }

    #[test]
    fn arrived_versions_are_forgotten_a_page_at_a_time_also_behind_some_that_never_arrive() {
        let (mut disk, mut seen) = (crate::roster::tests::world::Disk::default(), Seen::default());
        let (lost, all) = (AWAITED_AT_ONCE + 1, 2 * AWAITED_AT_ONCE + 5);
        for sequence in 1..=all {
            let dot = Dot { sequence: sequence as u64, ..a().dot };
            disk.put_record(Table::Awaited, &to_record(dot), Some(&[])).unwrap();
            if sequence > lost {
                seen.insert(dot);
            }
        }
        let mut first = Vec::new();
        let left = [(); 3].map(|()| {
            first = forget_arrived(&mut disk, &seen, &first).unwrap();
            disk.records(Table::Awaited).unwrap().len()
        });
        assert_eq!((left, first), ([all, lost + 5, lost], Vec::new()));
    }

    fn decided(survivors: &[Version], durability: Durability) -> Result<Relocation, Refusal> {
        Relocation::new(survivors, false, durability)
    }

    #[test]
    fn a_fast_move_waits_for_a_majority_before_the_old_name_ends() {
        let durability = |asked| decided(&[a()], asked).unwrap().durability;
        assert_eq!(durability(Durability::Fast), Durability::Quorum);
        assert_eq!(durability(Durability::Quorum), Durability::Quorum);
        assert_eq!(durability(Durability::All), Durability::All);
    }

    #[test]
    fn exactly_what_was_moved_ends_and_nothing_where_the_name_stays() {
        let moved = decided(&[a()], Durability::Quorum).unwrap();
        assert_eq!(moved.version, a());
        assert_eq!(moved.moved, Some(Moved::new(a().name, a().dot)));
        let same = Relocation::new(&[a()], true, Durability::Quorum).unwrap();
        assert_eq!(same.moved, None);
    }

    #[test]
    fn a_name_with_conflicts_or_without_a_file_is_not_moved() {
        let (other, tombstone) =
            (version("b.0000000000000001.1", true), version("c.0000000000000001.1", false));
        assert_eq!(decided(&[a(), other], Durability::Quorum), Err(Refusal::Conflicted));
        assert_eq!(decided(std::slice::from_ref(&tombstone), Durability::Quorum), Err(Refusal::NotFound));
        assert_eq!(decided(&[], Durability::Quorum), Err(Refusal::NotFound));
        // A delete that did not see the file is no conflict: only the file moves.
        assert_eq!(decided(&[a(), tombstone], Durability::Quorum).unwrap().version, a());
    }

    #[test]
    fn what_was_deleted_since_the_work_began_is_not_copied_anew() {
        let (file, old, new) =
            (a(), version("b.0000000000000001.1", false), version("c.0000000000000001.1", false));
        let was_seen = |dot: &Dot| *dot == old.dot;
        assert!(is_to_copy(&[], was_seen) && is_to_copy(std::slice::from_ref(&old), was_seen));
        assert!(!is_to_copy(&[old.clone(), new], was_seen) && !is_to_copy(&[old.clone(), file], was_seen));
    }
}
