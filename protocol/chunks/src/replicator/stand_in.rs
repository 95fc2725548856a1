//! Whether repair may hand the chunks of absent members to the others.
//!
//! A small member must keep its room for new writes. If repair filled it with old chunks, most of those would still lack a
//! copy, and every write would be refused.

use std::collections::BTreeSet;

use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

/// Whether the other members can take the places of `absent`. `most_held` is the most bytes that any one member holds.
pub(super) fn can_replace(roster: &Roster, absent: &BTreeSet<NodeId>, most_held: u64) -> bool {
    // If every member owns every chunk, repair has nothing to hand over.
    if absent.is_empty() || roster.members.len() <= roster.pieces() {
        return true;
    }
    let unused: BTreeSet<NodeId> = absent.iter().copied().chain(roster.witnesses()).collect();
    let holders = roster.members.keys().filter(|id| !unused.contains(id)).count();
    if holders < roster.pieces() && roster.witnesses().any(|id| !absent.contains(&id)) {
        return false;
    }
    // Members of similar size repair as far as their room goes. Much smaller ones begin only if half of it stays free.
    roster.scarce_space_without(&unused, roster.pieces()).is_none_or(|left| most_held <= left / 2)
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
