//! What uploads still owe, by target and chunk: the durable part of the replication queue.
//!
//! A row goes when the last dot under which it is owed was delivered or has ended.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;

/// A copy of a chunk that is owed to a node.
pub type Row = (NodeId, ChunkId);

/// What is owed, under which dots: durable.
#[derive(Clone, Debug, Default)]
pub struct Queue(pub(super) BTreeMap<Row, BTreeSet<Dot>>);

impl Queue {
    /// How many copies are owed.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// How many copies each node is owed.
    pub(super) fn by_target(&self) -> BTreeMap<NodeId, u64> {
        let mut owed = BTreeMap::new();
        for (target, _) in self.0.keys() {
            *owed.entry(*target).or_default() += 1;
        }
        owed
    }

    pub(super) fn owe(&mut self, row: Row, dots: impl IntoIterator<Item = Dot>) {
        self.0.entry(row).or_default().extend(dots);
    }

    /// Nothing is owed any more to a version that will never be.
    pub(super) fn forget(&mut self, dot: &Dot) {
        self.0.retain(|_, dots| !dots.remove(dot) || !dots.is_empty());
    }

    /// To how many nodes that chunk of a version is owed that is owed to most.
    pub(super) fn most_owed(&self, dot: &Dot) -> usize {
        let mut owed: BTreeMap<ChunkId, usize> = BTreeMap::new();
        for (_, chunk) in self.0.iter().filter(|(_, dots)| dots.contains(dot)).map(|(row, _)| row) {
            *owed.entry(*chunk).or_default() += 1;
        }
        owed.into_values().max().unwrap_or(0)
    }

    pub(super) fn paid(&mut self, row: &Row, dots: &BTreeSet<Dot>) {
        if let Some(owed) = self.0.get_mut(row) {
            owed.retain(|dot| !dots.contains(dot));
        }
        self.0.retain(|_, dots| !dots.is_empty());
    }
}
