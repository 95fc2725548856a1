//! Whether a node that is short of space may evict history.
//!
//! An eviction ends versions on every member, so it must help. A node that is too small for its share gains nothing: repair
//! fills the freed space with the chunks that the node still lacks. Nor may a node evict for space that it gets back anyway.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::headroom;
use kepler_catalog::hold::is_hold;
use kepler_catalog::roster::{Roster, fitting};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::version::Dot;
use kepler_types::wire::Load;

use crate::disks::LITTLE;
use crate::replicator::rules::Reference;

/// The result of a search for [transient](is_transient) pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransientBytes {
    /// The size of those that were found.
    pub bytes: u64,
    /// The pieces that the search has read.
    pub examined: u64,
}

/// Whether a piece is no reason to evict: it is garbage, or only unfinished uploads need it. Those may yet be refused.
/// `parts` are the stored parts of multipart uploads.
pub fn is_transient(references: &BTreeMap<Dot, Reference>, parts: &BTreeSet<Dot>) -> bool {
    references.iter().all(|(dot, reference)| match reference {
        Reference::Ended => true,
        Reference::Unseen => !is_hold(dot),
        Reference::Live => parts.contains(dot),
        // Its grace period lasts for days.
        Reference::Lost => false,
    })
}

/// The part of a node's `shortage` that would remain without its
/// [stand-in bytes](crate::replicator::Replicator::stand_in_bytes). While those are unknown, they may explain all of it.
pub fn own_shortage(shortage: u64, stand_in_bytes: Option<u64>) -> u64 {
    if Bug::StandInsEvict.is_planted() {
        return shortage;
    }
    stand_in_bytes.map_or(0, |bytes| shortage.saturating_sub(bytes))
}

/// The bytes of history that must be evictable before the node `me` evicts any; `None` if that cannot be told.
///
/// `loads` are those of the members that answered. The eviction has to make room for all that the node lacks, and for its
/// `shortage`. While fewer members have room than a write needs, any part of the shortage is worth freeing.
///
/// The shortage and the result are in plain bytes, because the members' pieces may be compressed differently.
pub fn least_evictable(
    roster: &Roster,
    me: NodeId,
    shortage: u64,
    loads: &BTreeMap<NodeId, Load>,
) -> Option<u64> {
    if is_large_member_silent(roster, loads) {
        return None;
    }
    let mut shares = fitting::shares(roster);
    // What a witness holds says nothing about the store.
    shares.retain(|_, share| *share > 0.0);
    let own_share = *shares.get(&me)?;
    // The bytes of files in the whole store, judging by what one member holds.
    let content = |node: &NodeId| Some(plain_bytes(loads.get(node)?) as f64 / shares.get(node)?);
    let lacking = loads.keys().filter_map(content).fold(0.0, f64::max) - content(&me)?;

    // Silence does not prove that a member is full.
    let others = roster.members.keys().filter(|node| **node != me);
    let with_room = others.filter(|node| loads.get(node).is_none_or(has_room)).count();
    if with_room < roster.copies_needed() {
        return Some(lacking as u64);
    }
    Some((lacking + shortage as f64 / own_share) as u64)
}

/// Whether a silent member is over twice as large as all that answered. It alone may know how much the store holds.
fn is_large_member_silent(roster: &Roster, loads: &BTreeMap<NodeId, Load>) -> bool {
    let answered = loads.keys().filter_map(|node| roster.members.get(node));
    let largest = answered.map(|entry| entry.capacity).max().unwrap_or(0);
    roster.members.values().any(|entry| entry.capacity / 2 > largest)
}

fn plain_bytes(load: &Load) -> u64 {
    load.used.saturating_add(load.saved.unwrap_or(0))
}

fn has_room(load: &Load) -> bool {
    load.room.is_none_or(|room| room >= headroom(load.used.saturating_add(room)).max(LITTLE))
}

#[cfg(test)]
mod tests {
    use kepler_catalog::roster::{Constants, Entry};
    use kepler_types::identity::{ClusterId, DatabaseId};

    use super::*;

    const GIB: u64 = 1 << 30;

    /// The GiB that must be evictable if the first node is 1 GiB short. Each has a size, and its usage unless it is silent.
    fn least(nodes: &[(u64, Option<u64>)]) -> Option<u64> {
        least_with_saving(nodes, 0)
    }

    /// The same if compression saves so many GiB on the first node.
    fn least_with_saving(nodes: &[(u64, Option<u64>)], saved: u64) -> Option<u64> {
        let id = |index: usize| format!("n{index}").parse::<NodeId>().unwrap();
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 100 * GIB,
            replication_factor: 3,
            history: None,
        };
        let mut roster = Roster::new(1, constants, BTreeMap::new());
        let mut loads = BTreeMap::new();
        for (index, (size, used)) in nodes.iter().enumerate() {
            let entry =
                Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: size * GIB };
            roster.members.insert(id(index), entry);
            if let Some(used) = used {
                loads.insert(
                    id(index),
                    Load { used: used * GIB, room: Some((size - used) * GIB), ..Load::default() },
                );
            }
        }
        loads.entry(id(0)).and_modify(|load| load.saved = Some(saved * GIB));
        least_evictable(&roster, id(0), GIB, &loads).map(|bytes| bytes / GIB)
    }

    const FULL: (u64, Option<u64>) = (20, Some(20));
    const LARGE: (u64, Option<u64>) = (1_000, Some(300));

    #[test]
    fn beside_members_with_room_an_eviction_must_cure_the_node() {
        assert_eq!(least(&[FULL, LARGE, LARGE]), Some(281));
        assert_eq!(least(&[FULL, (1_000, Some(20)), (1_000, Some(20))]), Some(1));
    }

    #[test]
    fn a_node_lacks_nothing_for_having_compressed_what_the_others_hold_plain() {
        assert_eq!(least_with_saving(&[FULL, LARGE, LARGE], 280), Some(1));
    }

    #[test]
    fn when_writes_would_stop_any_gain_counts() {
        assert_eq!(least(&[FULL]), Some(0));
        assert_eq!(least(&[FULL; 3]), Some(0));
        assert_eq!(least(&[FULL, FULL, (20, None)]), Some(0));
        assert_eq!(least(&[FULL, LARGE]), Some(280), "repair would use up anything less");
    }

    #[test]
    fn a_silent_member_is_not_taken_for_full_or_empty() {
        assert_eq!(least(&[FULL, LARGE, (1_000, None)]), Some(281));
        assert_eq!(least(&[FULL, FULL, (1_000, None)]), None);
    }

    #[test]
    fn stand_in_bytes_are_no_reason_to_evict() {
        assert_eq!(own_shortage(50, None), 0);
        assert_eq!(own_shortage(50, Some(200)), 0);
        assert_eq!(own_shortage(50, Some(20)), 30);
        assert_eq!(own_shortage(50, Some(0)), 50);
    }

    #[test]
    fn a_small_share_is_not_taken_for_missing_chunks() {
        let large = (200, Some(100));
        assert!(least(&[(50, Some(50)), large, large, large, large, large]).unwrap() < 10);
    }
}
