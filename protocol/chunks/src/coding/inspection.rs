//! Reports on one chunk for operators: where it belongs, which pieces exist, and whether any is missing.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{ChunkCoding, HeldShard};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::Ring;
use kepler_types::shard::{Redundancy, Scheme, Shard};

use super::is_codable;
use super::stripe::{HeldPiece, Layout, Stripe};

/// The copies and shards of one chunk that were found, each with its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPieces {
    /// The whole chunk.
    pub chunk: ChunkId,
    /// `None` stands for a whole copy.
    pub pieces: Vec<(NodeId, Option<Shard>)>,
}

/// How complete a chunk is in the form in which it is best protected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completeness {
    /// That form.
    pub form: Redundancy,
    /// Its copies, or its distinct shards on distinct nodes.
    pub intact: usize,
    pub wanted: usize,
    /// The owners without a copy, or without a shard that differs from the other owners'.
    pub lacking: Vec<NodeId>,
    /// The pieces beside the owners' copies, or beside the shards that count as intact.
    pub surplus: usize,
}

impl Completeness {
    /// Whether nothing is lacking. A small ring has fewer copies by design, but never fewer shards. A shard counts on any
    /// node, because a stand-in holds it for as long as its owner is full.
    pub fn is_complete(&self) -> bool {
        if self.form == Redundancy::Copies { self.lacking.is_empty() } else { self.intact >= self.wanted }
    }
}

/// The owners of a chunk that is stored in `form`.
pub fn owners(ring: &Ring, chunk: &ChunkId, form: Redundancy, copies: usize) -> Vec<NodeId> {
    match form.scheme() {
        Some(scheme) => ring.spread(chunk.key(), scheme.width()),
        None => ring.owners(chunk.key(), copies),
    }
}

impl FoundPieces {
    /// The nodes that hold any piece, by id.
    pub fn holders(&self) -> Vec<NodeId> {
        self.pieces.iter().map(|(node, _)| *node).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// See [`Stripe::margin`].
    pub fn margin(&self) -> i8 {
        self.stripe().margin()
    }

    /// Whether every shard of `scheme` is on a node of its own.
    pub fn has_stripe(&self, scheme: Scheme) -> bool {
        self.stripe().spread(&self.holders(), scheme) == scheme.width()
    }

    fn stripe(&self) -> Stripe {
        let mut answers: BTreeMap<NodeId, Vec<HeldPiece>> = BTreeMap::new();
        for (node, shard) in &self.pieces {
            answers.entry(*node).or_default().push(HeldPiece { shard: *shard, references: 0, kept: true });
        }
        let mut stripe = Stripe::new(self.chunk);
        answers.into_iter().for_each(|(node, pieces)| stripe.answer(node, pieces));
        stripe
    }

    fn forms(&self) -> BTreeSet<Redundancy> {
        self.pieces.iter().map(|(_, shard)| Redundancy::of(*shard)).collect()
    }

    /// The form in which a chunk of `size` bytes belongs under the cluster's `redundancy`. Copies stay while `ring` is too
    /// small for the scheme.
    pub fn goal(&self, size: u64, redundancy: Redundancy, ring: &Ring) -> Redundancy {
        let is_possible = |scheme: Scheme| ring.len() >= scheme.width() || self.forms().contains(&redundancy);
        let is_coded = is_codable(&self.chunk, size) && redundancy.scheme().is_some_and(is_possible);
        if is_coded { redundancy } else { Redundancy::Copies }
    }

    /// The pieces for the API; `None` if the chunk has no shard and is to get none.
    pub fn coding(&self, goal: Redundancy) -> Option<ChunkCoding> {
        let held = |(node, shard): &(NodeId, Option<Shard>)| {
            let (scheme, index) = shard.map(|shard| (shard.scheme(), shard.index()))?;
            Some(HeldShard {
                scheme: Redundancy::Coded(scheme),
                index,
                parity: index >= scheme.data(),
                node: *node,
            })
        };
        let mut shards: Vec<HeldShard> = self.pieces.iter().filter_map(held).collect();
        if shards.is_empty() && goal == Redundancy::Copies {
            return None;
        }
        shards.sort();
        let copies = self.pieces.iter().filter(|(_, shard)| shard.is_none()).map(|(node, _)| *node).collect();
        Some(ChunkCoding { redundancy: goal, margin: self.margin(), copies, shards })
    }

    /// Compares the pieces with the owners on `ring`; `None` if there is no piece. One complete form is enough, so a chunk
    /// that awaits conversion lacks nothing.
    pub fn completeness(&self, ring: &Ring, copies: usize) -> Option<Completeness> {
        let stripe = self.stripe();
        let holders = self.holders();
        let of_form = |form: Redundancy| {
            let (intact, wanted) = match form.scheme() {
                Some(scheme) => (stripe.spread(&holders, scheme), scheme.width()),
                None => (self.pieces.iter().filter(|(_, shard)| shard.is_none()).count(), copies),
            };
            let layout = Layout { redundancy: form, owners: owners(ring, &self.chunk, form, copies), wanted };
            let slots = stripe.assign(&layout);
            let lacking: Vec<NodeId> =
                slots.iter().filter(|slot| slot.held.is_none()).map(|slot| slot.node).collect();
            let surplus = self.pieces.len() - form.scheme().map_or(slots.len() - lacking.len(), |_| intact);
            Completeness { form, intact, wanted, lacking, surplus }
        };
        let spare = |it: &Completeness| it.intact.checked_sub(it.form.scheme().map_or(1, Scheme::data));
        self.forms().into_iter().map(of_form).max_by_key(|it| (it.is_complete(), spare(it)))
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;
    use kepler_types::view::{State, View};

    use super::*;
    use crate::coding::MIN_CODED_BYTES;

    const CODED: Redundancy = Redundancy::Coded(Scheme::TwoPlusOne);

    fn ring(nodes: &[&str]) -> Ring {
        View::new(1 << 30, nodes.iter().map(|id| kepler_testkit::samples::member(id, State::Alive)))
            .ring()
            .clone()
    }

    fn found(pieces: &[(&str, Option<usize>)]) -> FoundPieces {
        let piece = |(node, index): &(&str, Option<usize>)| {
            (node.parse().unwrap(), index.and_then(|index| Scheme::TwoPlusOne.shard(index)))
        };
        FoundPieces { chunk: ChunkId::of(Codec::Raw, b"x"), pieces: pieces.iter().map(piece).collect() }
    }

    #[test]
    fn equal_shards_count_once() {
        let ring = ring(&["a", "b", "c"]);
        let distinct = found(&[("a", Some(2)), ("b", Some(0)), ("c", Some(1))]);
        assert!(distinct.completeness(&ring, 3).unwrap().is_complete());
        let equal = found(&[("a", Some(2)), ("b", Some(0)), ("c", Some(0))]);
        let completeness = equal.completeness(&ring, 3).unwrap();
        assert_eq!((completeness.intact, completeness.wanted, completeness.lacking.len()), (2, 3, 1));
        assert_eq!((distinct.margin(), equal.margin()), (1, 0));
    }

    #[test]
    fn a_stripe_needs_distinct_shards_on_distinct_nodes() {
        let has_stripe = |pieces| found(pieces).has_stripe(Scheme::TwoPlusOne);
        assert!(has_stripe(&[("a", Some(0)), ("b", Some(1)), ("d", Some(2))]));
        assert!(!has_stripe(&[("a", Some(0)), ("b", Some(1)), ("b", Some(2)), ("c", None)]));
        assert!(!has_stripe(&[("a", Some(0)), ("b", Some(1)), ("d", Some(1))]));
    }

    #[test]
    fn a_shard_counts_on_a_node_that_is_no_owner() {
        let stood_in = found(&[("a", Some(0)), ("b", Some(1)), ("d", Some(2))]);
        let completeness = stood_in.completeness(&ring(&["a", "b", "c"]), 3).unwrap();
        assert_eq!((completeness.is_complete(), completeness.surplus), (true, 0));
    }

    #[test]
    fn a_chunk_that_is_being_converted_lacks_nothing() {
        let ring = ring(&["a", "b", "c"]);
        for (pieces, form) in [
            ([("a", None), ("b", None), ("c", None), ("a", Some(1))], Redundancy::Copies),
            ([("a", Some(0)), ("b", Some(1)), ("c", Some(2)), ("a", None)], CODED),
        ] {
            let completeness = found(&pieces).completeness(&ring, 3).unwrap();
            assert_eq!(
                (completeness.is_complete(), completeness.form, completeness.surplus),
                (true, form, 1)
            );
        }
    }

    #[test]
    fn a_ring_that_is_too_small_keeps_its_copies_and_lacks_shards() {
        let ring = ring(&["a", "b"]);
        let (copies, shards) = (found(&[("a", None), ("b", None)]), found(&[("a", Some(0)), ("b", Some(2))]));
        assert_eq!(copies.goal(MIN_CODED_BYTES, CODED, &ring), Redundancy::Copies);
        assert_eq!(copies.coding(Redundancy::Copies), None);
        assert_eq!(shards.goal(MIN_CODED_BYTES, CODED, &ring), CODED);
        assert!(!shards.completeness(&ring, 3).unwrap().is_complete());
        let parity: Vec<bool> =
            shards.coding(CODED).unwrap().shards.iter().map(|shard| shard.parity).collect();
        assert_eq!(parity, [false, true]);
    }
}
