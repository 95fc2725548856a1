//! The steps of a file's write, from its first chunk to its publication.
//!
//! A write begins when the catalog gives it a dot. These steps follow, in order:
//!
//! 1. Each of its chunks is placed ([`crate::write`]) under that dot.
//! 2. Hints for the owners that lack a replica are queued on disk, so that they survive a crash.
//! 3. The catalog publishes the version, which makes the file visible. From here on the catalog owns the dot. If it
//!    refuses, it *closes* the dot: it records that no version will ever have it.
//!    The exception is [`Refusal::Unknown`], after which the version may still appear.
//! 4. [`Progress::rest`] returns the follow-up work for the catalog's answer.
//!
//! A write that fails before step 3 closes its dot itself, and drops its hints.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{Durability, Queued, Replicas};
use kepler_catalog::command::{Outcome, Refusal};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::version::Dot;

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

/// The replicas and hints of a write so far.
#[derive(Clone, Debug)]
pub struct Progress {
    dot: Dot,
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
    /// Starts to track the write with this dot.
    pub fn new(dot: Dot) -> Self {
        Self {
            dot,
            least: usize::MAX,
            scheme: None,
            nodes: BTreeSet::new(),
            queued: BTreeMap::new(),
            owed: Vec::new(),
        }
    }

    /// Records a chunk that has reached the requested durability level as copies.
    pub fn placed(&mut self, chunk: ChunkId, acked: &[NodeId], owed: &[NodeId]) {
        self.count(acked);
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

    /// Takes the hints, for the caller to queue on disk. All must be queued before the version is published. The caller may
    /// also take them earlier, so that memory does not grow with the file.
    pub fn take_owed(&mut self) -> Vec<OwedCopy> {
        std::mem::take(&mut self.owed)
    }

    /// What is left to do once the catalog answered.
    pub fn rest(&self, durability: Durability, outcome: &Outcome) -> Rest {
        match outcome {
            Outcome::Published { .. } if self.queued.is_empty() && durability == Durability::Fast => {
                Rest::Settle
            }
            // The version may still appear, so its hints are kept.
            Outcome::Published { .. } | Outcome::Refused(Refusal::Unknown { .. }) => Rest::Nothing,
            _ if self.queued.is_empty() => Rest::Nothing,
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
    fn what_is_owed_is_handed_over_once_and_stays_on_the_receipt() {
        let (chunk, mut progress) = (ChunkId::of(Codec::Raw, b"x"), Progress::new(dot()));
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
        let (chunk, mut progress) = (ChunkId::of(Codec::Raw, b"x"), Progress::new(dot()));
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
        let (none, mut some) = (Progress::new(dot()), Progress::new(dot()));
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
