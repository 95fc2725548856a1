//! Whether repair may hand the chunks of absent members to the others.
//!
//! A small member must keep its room for new writes. If repair filled it with old chunks, most of those would still lack a
//! copy, and every write would be refused.

use std::collections::BTreeSet;

use kepler_catalog::roster::Roster;
use kepler_catalog::roster::fitting::best_possible;
use kepler_types::node_id::NodeId;

/// Whether the other members can take the places of `absent`. `most_held` is the most bytes that any one member holds.
pub(super) fn can_replace(roster: &Roster, absent: &BTreeSet<NodeId>, most_held: u64) -> bool {
    // If every member owns every chunk, repair has nothing to hand over.
    if absent.is_empty() || roster.members.len() <= roster.pieces() {
        return true;
    }
    let everyone: Vec<NodeId> = roster.members.keys().copied().collect();
    let (witnesses, holders): (Vec<NodeId>, Vec<NodeId>) =
        everyone.iter().filter(|id| !absent.contains(id)).partition(|id| roster.is_witness(id));
    if !witnesses.is_empty() && holders.len() < roster.pieces() {
        return false;
    }
    let space = |members: &[NodeId]| {
        let disks = members.iter().map(|id| roster.members[id].capacity).collect();
        best_possible(disks, roster.pieces().min(members.len())).unwrap_or(0)
    };
    // Members of similar size repair as far as their room goes. Much smaller ones begin only if half of it stays free.
    let left = space(&holders);
    left >= space(&everyone) / 2 || most_held <= left / 2
}

#[cfg(test)]
mod tests {
    use kepler_catalog::roster::recoding::Goal;
    use kepler_testkit::samples::{GB, grown_roster};

    use super::*;

    /// Whether the first of these machines, which keep two copies, is replaced.
    fn replaces_first(sizes: &[u64], most_held: u64) -> bool {
        let roster = Goal::copies(2).outcome(&grown_roster(sizes));
        can_replace(&roster, &["n0".parse().unwrap()].into(), most_held * GB)
    }

    #[test]
    fn a_witness_gets_no_old_chunks() {
        assert!(!replaces_first(&[4_000, 4_000, 32], 0));
        assert!(replaces_first(&[4_000, 4_000, 4_000, 32], 3_000));
        assert!(replaces_first(&[32, 4_000, 4_000], 3_000));
    }

    #[test]
    fn a_small_member_gets_them_only_if_they_leave_it_room() {
        assert!(replaces_first(&[4_000, 4_000, 500], 200));
        assert!(!replaces_first(&[4_000, 4_000, 500], 300));
    }
}
