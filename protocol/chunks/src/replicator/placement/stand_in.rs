//! Standing in for absent members: whether repair may hand their chunks to the others, and how much space those take.
//!
//! A witness keeps all its room for new writes. Other members take as much as their [budget](super::budget) allows.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::interface::holding::Holding;

/// Pieces that are still out of place this long after the last outage wait for a full owner, and may stay for good.
const HANDED_BACK_WITHIN: Duration = Duration::from_secs(24 * 3_600);

/// Whether the other members can take the places of `absent`.
pub(crate) fn can_replace(roster: &Roster, absent: &BTreeSet<NodeId>) -> bool {
    // If every member owns every chunk, repair has nothing to hand over.
    if absent.is_empty() || roster.members.len() <= roster.pieces() {
        return true;
    }
    let unused: BTreeSet<NodeId> = absent.iter().copied().chain(roster.witnesses()).collect();
    let holders = roster.members.keys().filter(|id| !unused.contains(id)).count();
    holders >= roster.pieces() || roster.witnesses().all(|id| absent.contains(&id))
}

/// Whether a member's share of the chunks grows while another one is away. It cannot if each has a copy of every chunk.
fn shares_can_grow(roster: &Roster) -> bool {
    roster.scheme_in_use().is_some() || roster.members.len() - roster.witnesses().count() > roster.copies()
}

/// Whether repair or writes may still give this node the chunks of `absent`. A witness owns none.
fn stands_in_for_any(roster: &Roster, absent: &[NodeId]) -> bool {
    absent.iter().any(|id| !roster.is_witness(id))
}

impl Replicator {
    /// The bytes that this node holds only because a member was away, and that it will hand back.
    ///
    /// They are unknown while a member is away, because repair would fill any freed space. They are also unknown until a
    /// pass has read the disk under the present rings. A restart cannot rule out an outage, so it counts as one.
    pub fn stand_in_bytes(&self, now: Instant) -> Option<u64> {
        let roster = self.rings.roster()?;
        if !shares_can_grow(roster) || self.rings.is_whole_for(now, HANDED_BACK_WITHIN) {
            return Some(0);
        }
        let (absent, _) = self.rings.absences();
        let counts = &self.pass.counted;
        if stands_in_for_any(roster, &absent) || counts.epoch != Some(self.rings.epoch()) {
            return None;
        }
        Some(counts.stand_in_bytes)
    }

    /// Counts a piece that other members own, or a copy that a write stored in place of shards.
    pub(crate) fn count_stand_in(&mut self, holding: &Holding, is_mine: bool) {
        let is_uncoded = holding.chunk.shard().is_none() && self.rings.is_striped(holding);
        if holding.file && (!is_mine || is_uncoded) {
            self.pass.counting.stand_in_bytes += holding.on_disk;
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_catalog::roster::recoding::Goal;
    use kepler_testkit::samples::grown_roster;

    use super::*;

    /// Whether the first of these machines, which keep two copies, is replaced.
    fn replaces_first(sizes: &[u64]) -> bool {
        let roster = Goal::copies(2).outcome(&grown_roster(sizes));
        can_replace(&roster, &["n0".parse().unwrap()].into())
    }

    #[test]
    fn a_witness_gets_no_old_chunks() {
        assert!(!replaces_first(&[4_000, 4_000, 32]));
        assert!(replaces_first(&[4_000, 4_000, 4_000, 32]));
        assert!(replaces_first(&[32, 4_000, 4_000]));
        assert!(replaces_first(&[4_000, 4_000, 500]));
    }

    /// Whether the others may fill up while the first of these machines is away.
    fn others_stand_in(sizes: &[u64], copies: u8) -> bool {
        let roster = Goal::copies(copies).outcome(&grown_roster(sizes));
        shares_can_grow(&roster) && stands_in_for_any(&roster, &["n0".parse().unwrap()])
    }

    #[test]
    fn members_of_any_size_stand_in_unless_they_have_every_chunk() {
        assert!(others_stand_in(&[4_000, 4_000, 4_000], 2));
        assert!(others_stand_in(&[1_000, 1_000, 1_000, 100], 3));
        assert!(!others_stand_in(&[4_000, 4_000, 4_000], 3));
        assert!(!others_stand_in(&[4_000, 4_000, 32], 2));
    }

    #[test]
    fn no_member_stands_in_for_a_witness() {
        assert!(!others_stand_in(&[32, 4_000, 4_000, 4_000], 2));
    }
}
