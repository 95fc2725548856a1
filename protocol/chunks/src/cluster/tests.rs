//! Clusters for the tests of reads and writes.

use kepler_catalog::roster::{Constants, Entry};
use kepler_testkit::samples::member;
use kepler_types::chunk::Codec;
use kepler_types::fitness::Fitness;
use kepler_types::identity::{ClusterId, DatabaseId};

use super::*;

pub(crate) fn node(index: usize) -> NodeId {
    format!("n{index}").parse().unwrap()
}

pub(crate) fn chunk() -> ChunkId {
    ChunkId::of(Codec::Raw, b"a")
}

/// The members from `n0` on, with three copies.
pub(crate) struct Members {
    pub(crate) view: View,
    pub(crate) roster: Roster,
}

impl Members {
    pub(crate) fn new(states: &[State], redundancy: Option<Redundancy>) -> Self {
        let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: 1 };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        };
        let members = (0..states.len()).map(|index| (node(index), entry.clone())).collect();
        let gossiped = states.iter().enumerate().map(|(index, state)| member(node(index).as_str(), *state));
        Self {
            view: View::new(1 << 30, gossiped),
            roster: Roster { number: 1, arrangement: Default::default(), constants, members, redundancy },
        }
    }

    /// The same members, of which the one with this index says so of itself.
    pub(crate) fn sick(self, index: usize, fitness: Fitness) -> Self {
        Self { view: self.view.with_fitness([(node(index), fitness)]), ..self }
    }

    /// The same members, of which the roster calls the one with this index a witness.
    pub(crate) fn with_witness(mut self, index: usize) -> Self {
        self.roster.arrangement.tokens.insert(node(index), 0);
        self
    }

    /// The cluster at time zero, with no link measured.
    pub(crate) fn seen_by(&self, me: NodeId) -> Cluster<'_> {
        let (view, roster) = (&self.view, Some(&self.roster));
        Cluster { me, now: Instant::ZERO, view, roster, roster_ring: view.ring(), link: &|_| Link::default() }
    }
}
