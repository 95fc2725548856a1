//! The request, result and stored record of a [search](crate::replicator::losses::search).

use std::collections::BTreeSet;

use kepler_api::MAX_LISTED;
pub use kepler_api::wire::FillStage;
use kepler_types::chunk::ChunkId;

use crate::replicator::rules::Databases;

/// What a node stores of its last complete search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchRecord {
    /// The members' databases at that time.
    pub members: Databases,
    /// The number of the roster under which the node was filled, or 0 if it was not.
    pub filled_under: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchGoal {
    /// Whether this node lacks any chunk. The search may end at the first.
    Fill,
    /// Also which of those chunks the reachable members cannot supply.
    Reach,
    /// The same, after the members' databases have changed. Those chunks may be lost for good, so they are recorded as
    /// needed, and reported with [`Input::Lost`](crate::replicator::Input::Lost).
    Losses,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchRequest {
    pub goal: SearchGoal,
    pub(crate) members: Databases,
    pub(crate) roster: u64,
}

impl SearchRequest {
    /// What to store once this search has ended with `report`.
    pub fn record(&self, report: &SearchReport) -> SearchRecord {
        let filled_under = if report.lacks_chunks { 0 } else { self.roster };
        SearchRecord { members: self.members.clone(), filled_under }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchReport {
    /// Whether this node has no piece of a chunk that it owns, or an unreadable manifest may hide such a chunk.
    pub lacks_chunks: bool,
    pub(crate) unreachable: BTreeSet<ChunkId>,
}

impl SearchReport {
    /// Adds a chunk that the reachable members cannot supply. Only the first [`MAX_LISTED`] are kept.
    pub fn add_unreachable(&mut self, chunk: ChunkId) {
        self.lacks_chunks = true;
        if self.unreachable.len() < MAX_LISTED {
            self.unreachable.insert(chunk);
        }
    }
}
