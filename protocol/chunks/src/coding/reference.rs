//! Whether a move or copy can use a stripe that lacks shards.
//!
//! Such a write brings no bytes, so k shards with its reference leave the new name as safe as the old one. Making copies instead
//! would fill the disks whenever a folder is renamed while a member is away. That member keeps its shard, because a shard is
//! collected only if no other holder has a reference, and gets the reference by anti-entropy.
//!
//! It is the last resort: k shards may be the remains of a failed write, beside a complete set of pieces in another form.

use kepler_api::Durability;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use kepler_types::view::{State, View};

use super::FORMER_OWNERS;
use super::stripe::{Layout, Piece, Stripe};

/// The members that are asked to add the reference to their shards: the owners, and those that may stand in for one. Suspects
/// are left out. There is none at `all`, which asks for every shard.
pub fn candidates(
    view: &View,
    chunk: &ChunkId,
    scheme: Scheme,
    copies: usize,
    durability: Durability,
) -> Vec<NodeId> {
    if durability == Durability::All {
        return Vec::new();
    }
    let mut nodes = view.ring().spread(chunk.key(), scheme.width());
    nodes.extend(view.ring().candidates(chunk.key(), copies, scheme.width() + FORMER_OWNERS));
    nodes.sort();
    nodes.dedup();
    nodes.retain(|node| view.member(node).is_some_and(|member| member.state != State::Suspect));
    nodes
}

/// The holders of distinct shards among the nodes that have `referred` theirs; `None` if they are fewer than k.
pub fn holders(chunk: ChunkId, scheme: Scheme, referred: &[(NodeId, Vec<Shard>)]) -> Option<Vec<NodeId>> {
    let mut stripe = Stripe::new(chunk);
    let piece = |shard: &Shard| Piece { shard: Some(*shard), references: 0, kept: true };
    referred.iter().for_each(|(node, shards)| stripe.answer(*node, shards.iter().map(piece).collect()));
    let owners = referred.iter().filter(|(_, shards)| !shards.is_empty()).map(|(node, _)| *node).collect();
    let slots =
        stripe.assign(&Layout { redundancy: Redundancy::Coded(scheme), owners, wanted: scheme.width() });
    let holders: Vec<NodeId> =
        slots.iter().filter(|slot| slot.held.is_some()).map(|slot| slot.node).collect();
    (holders.len() >= scheme.data()).then_some(holders)
}

#[cfg(test)]
mod tests {
    use kepler_testkit::samples::member;
    use kepler_types::chunk::Codec;

    use super::*;

    const SCHEME: Scheme = Scheme::TwoPlusOne;

    fn chunk() -> ChunkId {
        ChunkId::of(Codec::Raw, b"a")
    }

    /// How many holders count if the nodes have referred the shards with these indexes.
    fn counted(indexes: &[&[usize]]) -> Option<usize> {
        let answer = |(at, indexes): (usize, &&[usize])| {
            let shards = SCHEME.shards().filter(|shard| indexes.contains(&shard.index()));
            (format!("n{at}").parse().unwrap(), shards.collect())
        };
        let referred: Vec<(NodeId, Vec<Shard>)> = indexes.iter().enumerate().map(answer).collect();
        holders(chunk(), SCHEME, &referred).map(|holders| holders.len())
    }

    #[test]
    fn k_distinct_shards_on_distinct_nodes_are_enough() {
        assert_eq!(counted(&[&[0], &[2]]), Some(2));
        assert_eq!(counted(&[&[], &[1], &[1], &[], &[2], &[0]]), Some(3));
        assert_eq!(counted(&[&[1], &[1], &[]]), None);
        assert_eq!(counted(&[&[0, 1], &[]]), None);
    }

    #[test]
    fn members_beyond_the_owners_are_asked_but_no_suspect_and_none_at_all() {
        let states = [State::Alive, State::Alive, State::Alive, State::Alive, State::Suspect, State::Dead];
        let members = states.into_iter().enumerate().map(|(at, state)| member(&format!("n{at}"), state));
        let view = View::new(1 << 30, members);
        let asked = candidates(&view, &chunk(), SCHEME, 3, Durability::Quorum);
        assert_eq!(asked.iter().map(NodeId::as_str).collect::<Vec<_>>(), ["n0", "n1", "n2", "n3"]);
        assert!(candidates(&view, &chunk(), SCHEME, 3, Durability::All).is_empty());
    }
}
