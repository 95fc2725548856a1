//! Whether a member that hears no majority is itself at fault, and must leave the cluster's name to the others.
//!
//! Gossip cannot tell lost answers from machines that are off, and the last machine must keep the name for reading. A TCP
//! connection can: within one subnet, it fails for a machine or a node that is off. Only a filter leaves it without a result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;

use super::{Candidate, HomeAddress};

/// How long a connection may take. The system needs about 3 s to find that no machine has an address.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// What connections to the silent neighbours have shown.
#[derive(Debug, Default)]
pub struct SilentNeighbours {
    /// For each: whether its latest connection had no result.
    is_filtered: BTreeMap<NodeId, bool>,
    /// How many voters make a majority.
    majority: usize,
}

impl SilentNeighbours {
    /// Takes the present offers, and returns the members to connect to: the silent neighbours, if they are a majority of
    /// `voters`. Leave those that stopped on request out of `candidates`.
    pub fn handle_candidates(
        &mut self,
        home: HomeAddress,
        voters: &BTreeSet<NodeId>,
        candidates: &[Candidate],
    ) -> Vec<Candidate> {
        self.majority = voters.len() / 2 + 1;
        let is_silent_neighbour = |other: &Candidate| {
            voters.contains(&other.id) && !other.state.is_running() && home.is_beside(*other.gateway.ip())
        };
        let mut silent = Vec::from_iter(candidates.iter().copied().filter(is_silent_neighbour));
        if silent.len() < self.majority {
            silent.clear();
        }
        let was_filtered = |id| self.is_filtered.get(id) == Some(&true);
        self.is_filtered = silent.iter().map(|other| (other.id, was_filtered(&other.id))).collect();
        silent
    }

    /// A connection was accepted, refused or unroutable; or it `timed_out` after [`CONNECT_WITHIN`].
    pub fn handle_connection(&mut self, member: NodeId, timed_out: bool) {
        self.is_filtered.entry(member).and_modify(|is_filtered| *is_filtered = timed_out);
    }

    /// Whether a majority seems to run behind a filter.
    pub fn hide_majority(&self) -> bool {
        self.is_filtered.values().filter(|is_filtered| **is_filtered).count() >= self.majority.max(1)
    }
}
