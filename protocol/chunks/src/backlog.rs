//! How far a slower member may fall behind.
//!
//! A write that does not wait for a member queues its copy. In a coded cluster the others also hold whole copies until then.
//! Both are limited. Beyond a limit, writes wait for that member as they do for any other.

use std::collections::BTreeMap;

use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;

use crate::room::ClusterRoom;

/// The most copies that a node queues for a member that is merely slower.
const MOST_OWED: u64 = 4_096;

/// What one node knows of its queue and of the members' disks.
pub struct Backlog {
    owed: BTreeMap<NodeId, u64>,
    /// The running owners of chunks that have no room to spare.
    short_of_room: Vec<NodeId>,
}

impl Backlog {
    /// `owed` is the number of queued copies for each member.
    pub fn new(
        owed: BTreeMap<NodeId, u64>,
        room: &ClusterRoom,
        roster: Option<&Roster>,
        view: &View,
    ) -> Self {
        let is_witness = |id: &NodeId| roster.is_some_and(|roster| roster.is_witness(id));
        let running = view.members().filter(|member| member.state.is_reachable()).map(|member| member.id);
        Self { owed, short_of_room: running.filter(|id| !is_witness(id) && room.is_short(id)).collect() }
    }

    /// Whether further copies for `member` may be left to the queue.
    pub fn may_grow(&self, member: &NodeId) -> bool {
        self.owed.get(member).is_none_or(|owed| *owed < MOST_OWED)
            && self.short_of_room.iter().all(|short| short == member)
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::view::State::{Alive, Dead};
    use kepler_types::wire::Load;

    use super::*;
    use crate::cluster::tests::{Members, node};

    /// Whether `n2` may fall further behind. `n3` is dead, and `n4` is a witness.
    fn may_grow(owed: u64, nearly_full: &[usize]) -> bool {
        let Members { view, roster } =
            Members::new(&[Alive, Alive, Alive, Dead, Alive], None).with_witness(4);
        let load = |index| {
            let room = if nearly_full.contains(&index) { 10 } else { 500 };
            (node(index), Load { used: 1_000, room: Some(room), ..Load::default() })
        };
        let room = ClusterRoom::new((0..5).map(load).collect());
        let owed = [(node(2), owed), (node(3), 2 * MOST_OWED)].into();
        Backlog::new(owed, &room, Some(&roster), &view).may_grow(&node(2))
    }

    #[test]
    fn a_backlog_grows_only_up_to_its_cap() {
        assert!(may_grow(MOST_OWED - 1, &[]));
        assert!(!may_grow(MOST_OWED, &[]) && !may_grow(2 * MOST_OWED, &[]));
    }

    #[test]
    fn a_backlog_grows_only_while_the_other_running_owners_have_room() {
        assert!(!may_grow(0, &[0]) && !may_grow(0, &[1]));
        assert!(may_grow(0, &[2, 3, 4]));
    }
}
