//! The steps of a file's write, from its first chunk to its publication.
//!
//! A write begins when the catalog gives it a dot. These steps follow, in order:
//!
//! 1. Each of its chunks is placed ([`crate::write`]) under that dot.
//!    If the roster has changed meanwhile, all are placed again ([`Progress::check_roster`]).
//! 2. Hints for the owners that lack a replica are queued on disk, so that they survive a crash.
//!    Those for a lagging member may share the commit of step 3.
//! 3. The catalog publishes the version, which makes the file visible. From here on the catalog owns the dot. If it
//!    refuses, it *closes* the dot: it records that no version will ever have it.
//!    The exception is [`Refusal::Unknown`], after which the version may still appear.
//! 4. If the roster has changed during step 3, the chunks are placed again before the client is answered.
//! 5. [`Progress::rest`] returns the follow-up work for the catalog's answer.
//!
//! A write that fails before step 3 closes its dot itself, and drops its hints.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{Durability, Queued, Replicas};
use kepler_catalog::command::{Outcome, Refusal};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::version::Dot;

/// How often a write places its chunks again, before it gives up on a roster that keeps changing.
const MAX_REPEATS: u32 = 16;

/// A hint: a replica that an owner has yet to receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwedCopy {
    /// The chunk to deliver.
    pub chunk: ChunkId,
    /// The owner that lacks it.
    pub target: NodeId,
    /// The version that refers to it.
    pub dot: Dot,
}

/// The follow-up work after the catalog has answered a request to publish a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// No work is needed. Any hints are delivered in the background.
    Nothing,
    /// Every owner already has every chunk, so the `fast` version can be announced to other nodes.
    Settle,
    /// The version will never exist, so drop its hints.
    Forget,
}

/// Whether the chunks of a write have the durability of the current roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RosterCheck {
    /// They were all placed under it.
    Current,
    /// It may need more copies, or have other owners. Place every chunk again, and then check once more.
    PlaceAgain,
    /// It has changed too often, and the write fails.
    Unsettled,
}

/// The replicas and hints of a write so far.
#[derive(Clone, Debug)]
pub struct Progress {
    dot: Dot,
    /// The number of the roster from before the first of the counted chunks was placed.
    roster: Option<u64>,
    /// How often the count has begun anew.
    repeats: u32,
    /// Whether any chunk was owed, also in an earlier count.
    has_hints: bool,
    /// The minimum number of replicas over all chunks.
    least: usize,
    /// The weakest scheme that a chunk was coded with.
    scheme: Option<Scheme>,
    /// The nodes that acknowledged anything.
    nodes: BTreeSet<NodeId>,
    /// How many chunks each node is owed.
    queued: BTreeMap<NodeId, u64>,
    /// The hints that [`Progress::take_owed`] has not returned yet.
    owed: Vec<OwedCopy>,
}

impl Progress {
    /// Starts to track the write with this dot, under the roster with this number.
    pub fn new(dot: Dot, roster: Option<u64>) -> Self {
        Self {
            dot,
            roster,
            repeats: 0,
            has_hints: false,
            least: usize::MAX,
            scheme: None,
            nodes: BTreeSet::new(),
            queued: BTreeMap::new(),
            owed: Vec::new(),
        }
    }

    /// Checks the placed chunks against the number of the current roster. If they are to be placed again, the count begins
    /// anew. The earlier hints stay.
    ///
    /// Repair cannot be left to do that. The receipt would promise copies that do not exist yet, and a new owner searches
    /// only published versions for the chunks that it lacks.
    pub fn check_roster(&mut self, roster: Option<u64>) -> RosterCheck {
        if roster == self.roster || Bug::PublishesUnderOldRoster.is_planted() {
            return RosterCheck::Current;
        }
        if self.repeats == MAX_REPEATS {
            return RosterCheck::Unsettled;
        }
        let owed = self.take_owed();
        *self = Self {
            repeats: self.repeats + 1,
            has_hints: self.has_hints,
            owed,
            ..Self::new(self.dot, roster)
        };
        RosterCheck::PlaceAgain
    }

    /// Records a chunk that has reached the requested durability level as copies.
    pub fn placed(&mut self, chunk: ChunkId, acked: &[NodeId], owed: &[NodeId]) {
        self.count(acked);
        self.has_hints |= !owed.is_empty();
        for target in owed {
            *self.queued.entry(*target).or_default() += 1;
            self.owed.push(OwedCopy { chunk, target: *target, dot: self.dot });
        }
    }

    /// A chunk is stored as distinct shards on `holders`. It counts as the number of copies that survive as many lost disks.
    pub fn coded(&mut self, scheme: Scheme, holders: &[NodeId]) {
        self.least = self.least.min((holders.len() + 1).saturating_sub(scheme.data()));
        self.scheme = Some(self.scheme.map_or(scheme, |other| other.min(scheme)));
        self.nodes.extend(holders);
    }

    fn count(&mut self, acked: &[NodeId]) {
        self.least = self.least.min(acked.iter().collect::<BTreeSet<_>>().len());
        self.nodes.extend(acked);
    }

    /// The number of hints that are not queued on disk yet.
    pub const fn unqueued(&self) -> usize {
        self.owed.len()
    }

    /// Takes the hints, for the caller to queue on disk. All must be queued before the client is answered. The caller may
    /// also take them earlier, so that memory does not grow with the file.
    pub fn take_owed(&mut self) -> Vec<OwedCopy> {
        std::mem::take(&mut self.owed)
    }

    /// Takes the hints if they may share the version's commit. Beside a lagging member every write has some.
    ///
    /// Any other hint may be due to this node's own disk, and a write can be refused for that only before it is published.
    /// A `fast` version without hints counts as replicated, so its hints come first too.
    pub fn take_owed_with_version(
        &mut self,
        durability: Durability,
        is_slower_and_lagging: impl Fn(NodeId) -> bool,
    ) -> Vec<OwedCopy> {
        let may_share =
            durability != Durability::Fast && self.owed.iter().all(|copy| is_slower_and_lagging(copy.target));
        if may_share { self.take_owed() } else { Vec::new() }
    }

    /// What is left to do once the catalog answered.
    pub fn rest(&self, durability: Durability, outcome: &Outcome) -> Rest {
        match outcome {
            Outcome::Published { .. } if !self.has_hints && durability == Durability::Fast => Rest::Settle,
            // The version may still appear, so its hints are kept.
            Outcome::Published { .. } | Outcome::Refused(Refusal::Unknown { .. }) => Rest::Nothing,
            _ if !self.has_hints => Rest::Nothing,
            _ => Rest::Forget,
        }
    }

    /// The replica counts for the write's receipt. `acked` are the nodes that stored the version, of `wanted` home replicas.
    pub fn into_replicas(mut self, acked: &[NodeId], wanted: usize) -> Replicas {
        self.count(acked);
        Replicas {
            wanted: self.scheme.map_or(wanted, |scheme| wanted.min(scheme.parity() + 1)),
            coded: self.scheme.map(Redundancy::Coded),
            acked: self.least,
            nodes: self.nodes.into_iter().collect(),
            queued: self.queued.into_iter().map(|(node, chunks)| Queued { node, chunks }).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;
    use kepler_types::version::{Context, Origin, Version};

    use super::*;

    fn nodes(names: &[&str]) -> Vec<NodeId> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    fn dot() -> Dot {
        Dot { origin: Origin { node: "a".parse().unwrap(), generation: 1 }, sequence: 1 }
    }

    #[test]
    fn only_hints_for_lagging_members_share_the_commit_of_a_quorum_version() {
        let shared = |durability, owed: &[&str]| {
            let mut progress = Progress::new(dot(), Some(1));
            progress.placed(ChunkId::of(Codec::Raw, b"x"), &nodes(&["b"]), &nodes(owed));
            progress.take_owed_with_version(durability, |node| node.as_str() == "c").len()
        };
        assert_eq!(shared(Durability::Quorum, &["c"]), 1);
        assert_eq!(shared(Durability::Quorum, &["a", "c"]), 0);
        assert_eq!(shared(Durability::Fast, &["c"]), 0);
    }

    #[test]
    fn what_is_owed_is_handed_over_once_and_stays_on_the_receipt() {
        let (chunk, mut progress) = (ChunkId::of(Codec::Raw, b"x"), Progress::new(dot(), Some(1)));
        progress.placed(chunk, &nodes(&["a", "b"]), &nodes(&["c"]));
        progress.placed(chunk, &nodes(&["a", "b", "c"]), &[]);
        assert_eq!(progress.unqueued(), 1);
        assert_eq!(progress.take_owed(), [OwedCopy { chunk, target: "c".parse().unwrap(), dot: dot() }]);
        assert_eq!(progress.take_owed(), []);
        let replicas = progress.into_replicas(&nodes(&["a", "b", "c"]), 3);
        assert_eq!((replicas.wanted, replicas.acked, replicas.queued.len()), (3, 2, 1));
    }

    #[test]
    fn a_receipt_tells_the_least_copies_and_all_that_is_owed() {
        let (chunk, mut progress) = (ChunkId::of(Codec::Raw, b"x"), Progress::new(dot(), Some(1)));
        progress.placed(chunk, &nodes(&["a", "b", "c"]), &[]);
        progress.placed(chunk, &nodes(&["a", "d"]), &nodes(&["b", "c"]));
        progress.placed(chunk, &nodes(&["a", "b", "d"]), &nodes(&["c"]));
        let replicas = progress.into_replicas(&nodes(&["a", "b", "c"]), 3);
        assert_eq!((replicas.wanted, replicas.acked), (3, 2));
        assert_eq!(replicas.nodes, nodes(&["a", "b", "c", "d"]));
        let queued: Vec<_> = replicas.queued.iter().map(|q| (q.node.to_string(), q.chunks)).collect();
        assert_eq!(queued, [("b".to_owned(), 1), ("c".to_owned(), 2)]);
    }

    #[test]
    fn under_another_roster_only_the_chunks_that_are_placed_again_count() {
        let chunk = ChunkId::of(Codec::Raw, b"x");
        let mut progress = Progress::new(dot(), Some(1));
        progress.placed(chunk, &nodes(&["a"]), &nodes(&["b"]));
        assert_eq!(progress.check_roster(Some(1)), RosterCheck::Current);
        assert_eq!(progress.check_roster(Some(2)), RosterCheck::PlaceAgain);
        progress.placed(chunk, &nodes(&["a", "b", "c"]), &[]);
        assert_eq!(progress.check_roster(Some(2)), RosterCheck::Current);
        assert_eq!(progress.take_owed().len(), 1);
        assert_eq!(progress.rest(Durability::Quorum, &Outcome::Refused(Refusal::NotBegun)), Rest::Forget);
        let replicas = progress.into_replicas(&nodes(&["a", "b", "c"]), 3);
        assert_eq!((replicas.acked, replicas.queued.len()), (3, 0));
    }

    #[test]
    fn a_write_gives_up_on_a_roster_that_keeps_changing() {
        let mut progress = Progress::new(dot(), Some(0));
        for roster in 1..=u64::from(MAX_REPEATS) {
            assert_eq!(progress.check_roster(Some(roster)), RosterCheck::PlaceAgain);
        }
        assert_eq!(progress.check_roster(Some(99)), RosterCheck::Unsettled);
    }

    #[test]
    fn only_what_surely_never_surfaces_is_owed_no_more() {
        let version = Version {
            name: "f".parse().unwrap(),
            dot: dot(),
            context: Context::default(),
            count: 1,
            content: None,
            created_at: kepler_types::time::UnixMillis(1),
            moved: None,
            by: None,
            history: None,
            first: None,
        };
        let published = Outcome::Published { version, acked: nodes(&["a"]), wanted: 1 };
        let unknown = Outcome::Refused(Refusal::Unknown { dot: dot(), answered: 1, needed: 2 });
        let refused = Outcome::Refused(Refusal::NoQuorum { answered: 1, needed: 2 });
        let (none, mut some) = (Progress::new(dot(), Some(1)), Progress::new(dot(), Some(1)));
        some.placed(ChunkId::of(Codec::Raw, b"x"), &nodes(&["a"]), &nodes(&["b"]));
        some.take_owed();
        for (outcome, without, with) in [
            (&published, Rest::Settle, Rest::Nothing),
            (&unknown, Rest::Nothing, Rest::Nothing),
            (&refused, Rest::Nothing, Rest::Forget),
        ] {
            assert_eq!(none.rest(Durability::Fast, outcome), without);
            assert_eq!(some.rest(Durability::Fast, outcome), with);
        }
        assert_eq!(none.rest(Durability::Quorum, &published), Rest::Nothing);
    }
}
