//! Hinted handoff: where a queued copy goes when the roster changes before its delivery.
//!
//! A hint names a target that was an owner when the hint was written. Ownership follows the ring over the whole roster,
//! including dead members, so an absent member keeps its hints. A hint is redirected if its target is removed from the
//! roster, is leaving, or no longer owns the range.

use std::collections::BTreeSet;

use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::ring::Ring;
use kepler_types::version::Dot;
use kepler_types::view::View;

/// The decision for a hint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aim {
    /// The target is still an owner: deliver the copy, now or when the target is reachable.
    Keep,
    /// Redirect the hint to these current owners. Offering the chunk shows which of them already have it.
    Instead(Vec<NodeId>),
}

/// Decides the targets of hints. It redirects none before this node has a roster.
#[derive(Clone, Debug, Default)]
pub struct Aims {
    /// The roster's number and its leaving members, from which `ring` was built.
    by: Option<(u64, BTreeSet<NodeId>)>,
    ring: Ring,
    wanted: usize,
    majority: usize,
}

impl Aims {
    /// Applies the current roster and its leaving members. Returns whether hints may need to be redirected.
    pub fn follow(&mut self, roster: &Roster, view: &View) -> bool {
        let leaves = |id: &&NodeId| view.member(id).is_some_and(|member| member.state.is_departing());
        let mut leaving: BTreeSet<NodeId> = roster.members.keys().filter(leaves).copied().collect();
        if leaving.len() == roster.members.len() {
            leaving.clear();
        }
        if self.by.as_ref().is_some_and(|(number, known)| (*number, known) == (roster.number, &leaving)) {
            return false;
        }
        self.ring = roster.ring_without(&leaving, &self.ring);
        self.wanted = roster.copies().min(self.ring.len());
        self.majority = roster.copies_needed();
        self.by = Some((roster.number, leaving));
        true
    }

    /// Whether `target` can own any chunk, and so can receive hints.
    pub fn is_owed(&self, target: &NodeId) -> bool {
        self.ring.contains(target)
    }

    /// The owners that should get a copy of the chunk with this key.
    pub fn owners(&self, key: u64) -> Vec<NodeId> {
        self.ring.owners(key, self.wanted)
    }

    /// Decides on a hint for `target`.
    pub fn aim(&self, target: NodeId, key: u64) -> Aim {
        let owners = self.owners(key);
        if owners.is_empty() || owners.contains(&target) { Aim::Keep } else { Aim::Instead(owners) }
    }

    /// How many copies of a chunk may still be owed when a majority has it; `None` before there is a roster.
    pub fn most_owed(&self) -> Option<usize> {
        self.by.as_ref().map(|_| self.wanted.saturating_sub(self.majority))
    }

    /// An owner is full and has refused a chunk. `waiting` are the unpublished versions that need the chunk, each with the
    /// number of its copies that are still owed. Returns those for which other nodes must stand in.
    ///
    /// A `fast` version is published once a majority of the owners has its chunks, which a full owner may prevent for ever.
    /// Its chunk is then placed as a `quorum` write would place it, and is no longer owed to the full owner under that
    /// version. Repair moves the copy when the owner has room again.
    pub fn need_substitute(&self, waiting: impl IntoIterator<Item = (Dot, usize)>) -> Vec<Dot> {
        let is_held_up = |(_, owed): &(Dot, usize)| self.most_owed().is_some_and(|most| *owed > most);
        waiting.into_iter().filter(is_held_up).map(|(dot, _)| dot).collect()
    }
}

#[cfg(test)]
mod tests {
    use kepler_catalog::roster::{Constants, Entry};
    use kepler_types::identity::{ClusterId, DatabaseId};
    use kepler_types::version::Origin;
    use kepler_types::view::State;

    use super::*;

    const CAPACITY: u64 = 1 << 30;

    fn id(at: usize) -> NodeId {
        format!("n{at}").parse().unwrap()
    }

    /// What is decided with the members in these states, all on the roster, of three copies.
    fn aims(states: &[State]) -> Aims {
        let entry = |at: usize| Entry {
            key: [at as u8; 32],
            database: DatabaseId([1; 16]),
            zone: None,
            capacity: CAPACITY,
        };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: CAPACITY,
            replication_factor: 3,
            history: None,
        };
        let members = (0..states.len()).map(|at| (id(at), entry(at))).collect();
        let seen = states.iter().enumerate();
        let seen = seen.map(|(at, state)| kepler_testkit::samples::member(id(at).as_str(), *state));
        let mut aims = Aims::default();
        assert!(aims.follow(&Roster::new(1, constants, members), &View::new(CAPACITY, seen)));
        aims
    }

    #[test]
    fn a_hint_for_an_owner_is_kept_whether_it_is_up_or_not() {
        let aims = aims(&[State::Alive, State::Dead, State::Joining]);
        assert!((0..3).all(|at| aims.aim(id(at), 7) == Aim::Keep));
        assert_eq!(aims.most_owed(), Some(1));
    }

    #[test]
    fn a_hint_for_one_that_owns_the_chunk_no_more_goes_to_those_who_do() {
        let aims = aims(&[State::Alive; 3]);
        let Aim::Instead(owners) = aims.aim(id(9), 7) else { panic!("it is no member") };
        assert_eq!(owners.len(), 3);
    }

    #[test]
    fn nothing_is_owed_to_who_leaves_and_a_majority_is_still_one_of_all_copies() {
        let five = aims(&[State::Alive, State::Leaving, State::Leaving, State::Joining, State::Dead]);
        for key in 0..100 {
            assert_eq!(BTreeSet::from_iter(five.owners(key << 57)), [id(0), id(3), id(4)].into());
        }
        assert_eq!((five.most_owed(), five.is_owed(&id(1)), five.is_owed(&id(4))), (Some(1), false, true));
        let three = aims(&[State::Alive, State::Leaving, State::Alive]);
        assert_eq!((three.owners(7).len(), three.most_owed()), (2, Some(0)));
    }

    #[test]
    fn where_all_leave_they_owe_each_other_as_before() {
        let aims = aims(&[State::Leaving; 3]);
        assert_eq!((aims.owners(7).len(), aims.most_owed()), (3, Some(1)));
    }

    #[test]
    fn a_full_owner_gets_a_substitute_only_for_versions_that_lack_their_majority() {
        let dot = |sequence| Dot { origin: Origin { node: id(0), generation: 1 }, sequence };
        let waiting = [(dot(1), 1), (dot(2), 2)];
        assert_eq!(aims(&[State::Alive; 3]).need_substitute(waiting), [dot(2)]);
        assert_eq!(aims(&[State::Alive; 2]).need_substitute(waiting), [dot(1), dot(2)]);
        assert_eq!(Aims::default().need_substitute(waiting), []);
    }

    #[test]
    fn without_a_roster_no_hint_is_given_up() {
        assert_eq!((Aims::default().aim(id(1), 7), Aims::default().most_owed()), (Aim::Keep, None));
    }
}
