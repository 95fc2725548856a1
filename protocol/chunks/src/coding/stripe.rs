//! The analysis of a stripe: its margin, the assignment of shards to owners, and the repair work that follows.
//!
//! An index is not tied to a ring position, because a join shifts positions. Each owner keeps an index that it already holds
//! where that is possible, so a change of owners moves only the shards that must move. Nodes that see the same pieces reach
//! the same assignment.
//!
//! An owner that is full and lacks its shard is replaced by a *stand-in*, a node with room that holds the shard until the
//! owner can take it. A node keeps a shard that it holds however full it is, so shards move only towards their owners.
//!
//! An unreadable stripe cannot be completed, so a node that leaves hands each of its shards to an *heir*, a node that stays.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use minicbor::{Decode, Encode};

/// The most pieces of one chunk on one node: a copy, and every shard of every scheme.
pub const MAX_PIECES: usize = 21;

/// A shard or a whole copy that a node holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct HeldPiece {
    /// `None` for a whole copy.
    #[n(0)]
    pub shard: Option<Shard>,
    /// A digest of its references that have not ended; zero if there is none.
    #[n(1)]
    pub references: u64,
    /// Whether it has such a reference, or may have lost one with a database.
    #[n(2)]
    pub kept: bool,
}

/// Where the pieces of a chunk belong under one redundancy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// Copies, or the scheme.
    pub redundancy: Redundancy,
    /// In ring order; after [`Stripe::with_stand_ins`], a stand-in counts as an owner.
    pub owners: Vec<NodeId>,
    /// The required number of owners. A small ring has fewer.
    pub wanted: usize,
}

impl Layout {
    /// Whether the ring has enough nodes.
    pub fn has_enough_owners(&self) -> bool {
        self.owners.len() >= self.wanted.max(1)
    }

    /// How many lost nodes a complete stripe survives.
    pub fn margin(&self) -> i8 {
        saturating_i8(self.redundancy.scheme().map_or(self.wanted.saturating_sub(1), Scheme::parity))
    }
}

/// An owner with the piece that it is to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The owner.
    pub node: NodeId,
    pub piece: ChunkId,
    /// The piece as the owner reported it, if the owner holds it.
    pub held: Option<HeldPiece>,
}

/// What one node can do about a stripe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Pieces to be made, each with the owner that lacks it.
    pub lacking: Vec<(NodeId, ChunkId)>,
    /// Pieces whose references differ from those of this node's.
    pub differing: Vec<(NodeId, ChunkId)>,
    /// The nodes that can make what is lacking, the one for which it is cheapest first.
    pub makers: Vec<NodeId>,
    /// The owners' pieces if all are in place under the cluster's redundancy, or the piece that an heir holds; else empty.
    pub complete: Vec<Slot>,
    /// Pieces beside those of a complete stripe. They may be released against promises for those.
    pub surplus: Vec<(NodeId, ChunkId)>,
}

/// The pieces of one chunk on the nodes that answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stripe {
    chunk: ChunkId,
    answers: BTreeMap<NodeId, Vec<HeldPiece>>,
    /// The nodes that have no room for another piece.
    full: BTreeSet<NodeId>,
    /// The nodes that wait for one of their disks.
    waiting: BTreeSet<NodeId>,
}

impl Stripe {
    /// Creates a stripe without any answers.
    pub fn new(chunk: ChunkId) -> Self {
        Self {
            chunk: chunk.whole(),
            answers: BTreeMap::new(),
            full: BTreeSet::new(),
            waiting: BTreeSet::new(),
        }
    }

    /// The whole chunk's id.
    pub const fn chunk(&self) -> ChunkId {
        self.chunk
    }

    /// Records the pieces that a node holds, if any.
    pub fn answer(&mut self, node: NodeId, mut pieces: Vec<HeldPiece>) {
        pieces.sort_by_key(|piece| piece.shard);
        self.answers.insert(node, pieces);
    }

    /// Records that a node has no room for another piece.
    pub fn mark_full(&mut self, node: NodeId) {
        self.full.insert(node);
    }

    /// Records that a node waits for one of its disks. It gets neither a piece nor a stand-in meanwhile.
    pub fn mark_waiting(&mut self, node: NodeId) {
        self.waiting.insert(node);
    }

    /// Whether a node waits for one of its disks.
    pub fn is_waiting(&self, node: &NodeId) -> bool {
        self.waiting.contains(node)
    }

    /// The one node that counts the stripe as degraded: the first maker, or an owner that waits for the disk with its piece.
    /// That owner asks no maker to look at the stripe yet.
    pub fn reporter(&self, verdict: &Verdict) -> Option<NodeId> {
        let waiting = verdict.lacking.iter().map(|(owner, _)| owner).find(|owner| self.is_waiting(owner));
        waiting.or(verdict.makers.first()).copied()
    }

    pub fn has_answered(&self, node: &NodeId) -> bool {
        self.answers.contains_key(node)
    }

    /// Every piece with its holder.
    pub fn pieces(&self) -> impl Iterator<Item = (NodeId, HeldPiece)> {
        self.answers.iter().flat_map(|(node, pieces)| pieces.iter().map(|piece| (*node, *piece)))
    }

    /// The id of every piece with its holder.
    pub fn holders(&self) -> Vec<(NodeId, ChunkId)> {
        self.pieces().map(|(node, piece)| (node, self.chunk.piece(piece.shard))).collect()
    }

    fn of(&self, node: &NodeId) -> &[HeldPiece] {
        self.answers.get(node).map_or(&[], Vec::as_slice)
    }

    fn find(&self, node: &NodeId, shard: Option<Shard>) -> Option<HeldPiece> {
        self.of(node).iter().find(|piece| piece.shard == shard).copied()
    }

    fn shards_of(&self, node: &NodeId, scheme: Scheme) -> impl Iterator<Item = Shard> {
        self.of(node).iter().filter_map(|piece| piece.shard).filter(move |shard| shard.scheme() == scheme)
    }

    /// How many of the holders may be lost, in the worst case, with the chunk still readable. With mixed forms this is a
    /// lower bound. A negative margin means that the chunk is unreadable, and gives the number of missing shards.
    pub fn margin(&self) -> i8 {
        let (copies, others): (Vec<NodeId>, Vec<NodeId>) =
            self.answers.keys().copied().partition(|node| self.find(node, None).is_some());
        let of_scheme = |scheme: Scheme| {
            let distinct: BTreeSet<Shard> =
                self.answers.keys().flat_map(|node| self.shards_of(node, scheme)).collect();
            let spare = saturating_i8(self.spread(&others, scheme)) - saturating_i8(scheme.data());
            // Several shards on one node are readable, but are lost together.
            let readable = (saturating_i8(distinct.len()) - saturating_i8(scheme.data())).min(0);
            (!distinct.is_empty()).then(|| match spare >= 0 {
                true => spare.saturating_add(saturating_i8(copies.len())),
                false => readable,
            })
        };
        let by_copies = (!copies.is_empty()).then(|| saturating_i8(copies.len() - 1));
        Scheme::ALL.into_iter().filter_map(of_scheme).chain(by_copies).max().unwrap_or(-1)
    }

    /// The greatest number of these nodes that hold distinct shards of a scheme.
    pub fn spread(&self, nodes: &[NodeId], scheme: Scheme) -> usize {
        self.matching(nodes, scheme).into_iter().flatten().count()
    }

    /// For each of `nodes` a shard that it holds, none twice, for as many as possible (Kuhn's bipartite matching). Full nodes
    /// go first, because only the others can take a new shard.
    fn matching(&self, nodes: &[NodeId], scheme: Scheme) -> Vec<Option<Shard>> {
        if Bug::EqualShardsCount.is_planted() {
            return nodes.iter().map(|node| self.shards_of(node, scheme).next()).collect();
        }
        let mut matched = vec![None; nodes.len()];
        let (full, others): (Vec<usize>, Vec<usize>) =
            (0..nodes.len()).partition(|at| self.full.contains(&nodes[*at]));
        for at in full.into_iter().chain(others) {
            self.augment(nodes, scheme, at, &mut matched, &mut BTreeSet::new());
        }
        matched
    }

    fn augment(
        &self,
        nodes: &[NodeId],
        scheme: Scheme,
        at: usize,
        matched: &mut [Option<Shard>],
        tried: &mut BTreeSet<Shard>,
    ) -> bool {
        for shard in self.shards_of(&nodes[at], scheme) {
            if !tried.insert(shard) {
                continue;
            }
            let rival = matched.iter().position(|taken| *taken == Some(shard));
            if rival.is_none_or(|rival| self.augment(nodes, scheme, rival, matched, tried)) {
                matched[at] = Some(shard);
                return true;
            }
        }
        false
    }

    /// Puts one of `spares` in the place of each owner that is full and lacks a shard, as far as there are any.
    ///
    /// A spare that holds a missing shard comes first, so a stand-in stays one. Among those with room, the zone with the fewest
    /// of the other shards decides, and then the order of `spares`. A spare that has not answered is waited for like an owner.
    pub fn with_stand_ins(
        &self,
        mut layout: Layout,
        spares: &[NodeId],
        share_zone: impl Fn(&NodeId, &NodeId) -> bool,
    ) -> Layout {
        let Some(scheme) = layout.redundancy.scheme().filter(|_| !self.full.is_empty()) else {
            return layout;
        };
        for (at, shard) in self.matching(&layout.owners, scheme).into_iter().enumerate() {
            if shard.is_some() || !self.full.contains(&layout.owners[at]) {
                continue;
            }
            let mut others = layout.owners.clone();
            others.remove(at);
            let held = self.spread(&others, scheme);
            let rank = |spare: &NodeId| {
                let adds_shard = self.spread(&[&others[..], &[*spare]].concat(), scheme) > held;
                let in_zone = others.iter().filter(|other| share_zone(other, spare)).count();
                (adds_shard || !self.full.contains(spare)).then_some(((!adds_shard, in_zone), *spare))
            };
            let unused = spares.iter().filter(|spare| !layout.owners.contains(spare));
            if let Some((_, spare)) = unused.filter_map(rank).min_by_key(|(rank, _)| *rank) {
                layout.owners[at] = spare;
            }
        }
        layout
    }

    /// The piece of each owner. An owner without a usable shard gets the index of its position if that is free, which is
    /// where readers look first.
    pub fn assign(&self, layout: &Layout) -> Vec<Slot> {
        let mut shards = vec![None; layout.owners.len()];
        if let Some(scheme) = layout.redundancy.scheme() {
            shards = self.matching(&layout.owners, scheme);
            for (at, own) in scheme.shards().enumerate().take(shards.len()) {
                if shards[at].is_none() && !shards.contains(&Some(own)) {
                    shards[at] = Some(own);
                }
            }
            let free: Vec<Shard> = scheme.shards().filter(|shard| !shards.contains(&Some(*shard))).collect();
            for (open, shard) in shards.iter_mut().filter(|shard| shard.is_none()).zip(free) {
                *open = Some(shard);
            }
        }
        let slot = |(node, shard): (&NodeId, Option<Shard>)| Slot {
            node: *node,
            piece: self.chunk.piece(shard),
            held: self.find(node, shard),
        };
        layout.owners.iter().zip(shards).map(slot).collect()
    }

    /// What `me` can do to bring the stripe to `goal`, the cluster's redundancy. `layout` gives the owners under any.
    ///
    /// A chunk is coded only if all owners can take their shards, because a partial stripe frees no copy. Otherwise, and
    /// with `fall_back` after an attempt has failed, the form that `me` holds is repaired if the chunk has too little margin.
    pub fn judge(
        &self,
        me: NodeId,
        goal: Redundancy,
        fall_back: bool,
        layout: impl Fn(Redundancy) -> Layout,
    ) -> Verdict {
        let wanted = layout(goal);
        let margin = self.margin();
        let all_answer = self.has_all_answers(&wanted);
        let advances = !fall_back && margin >= 0 && (all_answer || goal == Redundancy::Copies);
        let held = self.of(&me).iter().filter(|piece| piece.kept).map(|piece| Redundancy::of(piece.shard));
        let is_preferred = |form: &Redundancy| if fall_back { *form != goal } else { *form == goal };
        let form = if advances { None } else { held.min_by_key(|form| !is_preferred(form)) };
        let used = form.map_or_else(|| wanted.clone(), &layout);
        let slots = self.assign(&used);

        let mut verdict = Verdict::default();
        if advances || margin < used.margin().min(wanted.margin()) {
            // Without enough shards to decode, a holder can still move its own to where others will find it.
            let can_make = |slot: &&Slot| margin >= 0 || self.find(&me, slot.piece.shard()).is_some();
            let lacking = slots.iter().filter(|slot| slot.held.is_none() && self.has_answered(&slot.node));
            verdict.lacking = lacking.filter(can_make).map(|slot| (slot.node, slot.piece)).collect();
            verdict.makers = self.makers(&verdict.lacking, &used.owners);
        }
        let own = slots.iter().find(|slot| slot.node == me).and_then(|slot| slot.held);
        if let Some(own) = own.filter(|own| own.kept) {
            let differs = |slot: &&Slot| slot.held.is_some_and(|held| held.references != own.references);
            verdict.differing = slots.iter().filter(differs).map(|slot| (slot.node, slot.piece)).collect();
        }
        let needed = if Bug::ReleasedBeforeShards.is_planted() { 1 } else { slots.len() };
        if advances && all_answer && slots.iter().filter(|slot| slot.held.is_some()).count() >= needed {
            verdict.surplus = self.surplus(&slots, goal);
            verdict.complete = slots;
        }
        verdict
    }

    /// What `me`, which leaves, can do with a piece that no complete stripe will release: send it to an heir among `staying`,
    /// and then release it. `None` if there is no such piece, an owner under `goal` has not answered, or no node can take it.
    ///
    /// That is a shard of an unreadable chunk, or a piece whose references were lost while the owners see no need for theirs.
    ///
    /// The heir is a node with the fewest other pieces, because missing holders may return and the margin is then as before.
    /// Among those, one that holds the piece comes first, and then its owner. Only an owner of copies promises a whole copy.
    pub fn hand_over(
        &self,
        me: NodeId,
        goal: Redundancy,
        staying: &[NodeId],
        layout: impl Fn(Redundancy) -> Layout,
    ) -> Option<Verdict> {
        let is_striped = |piece: &HeldPiece| piece.shard.is_some() || goal.scheme().is_some();
        let own = self.of(&me).iter().find(|piece| piece.kept && is_striped(piece))?;
        let piece = self.chunk.piece(own.shard);
        let usual = self.judge(me, goal, false, &layout);
        let is_stuck =
            self.margin() < 0 || !(usual.complete.is_empty() || usual.surplus.contains(&(me, piece)));
        if !is_stuck || !self.has_all_answers(&layout(goal)) {
            return None;
        }
        let slots = self.assign(&layout(Redundancy::of(own.shard)));
        let can_take = |slot: &Slot| match slot.held {
            // Without references to adopt, a promise would not keep it from being collected.
            Some(held) => own.references != 0 || held.kept,
            None => self.has_answered(&slot.node) && !self.full.contains(&slot.node),
        };
        let rank = |slot: &Slot| {
            let others = self.of(&slot.node).iter().filter(|other| other.shard != own.shard).count();
            (others, slot.held.is_none(), !slots.contains(slot))
        };
        let candidates = staying.iter().map(|&node| Slot { node, piece, held: self.find(&node, own.shard) });
        let may_promise = |slot: &Slot| own.shard.is_some() || slots.contains(slot);
        let heir = candidates.filter(may_promise).filter(can_take).min_by_key(rank)?;
        Some(match heir.held {
            None => Verdict { lacking: vec![(heir.node, piece)], makers: vec![me], ..Verdict::default() },
            Some(_) => Verdict { complete: vec![heir], surplus: vec![(me, piece)], ..Verdict::default() },
        })
    }

    /// Whether the ring has enough owners, and all have answered.
    fn has_all_answers(&self, layout: &Layout) -> bool {
        layout.has_enough_owners() && layout.owners.iter().all(|owner| self.has_answered(owner))
    }

    /// Holders whose pieces are still needed. Sending a piece as it is costs least, and coding a local copy less than
    /// fetching k shards.
    fn makers(&self, lacking: &[(NodeId, ChunkId)], owners: &[NodeId]) -> Vec<NodeId> {
        let holds = |node: &&NodeId| self.of(node).iter().any(|piece| piece.kept);
        let mut makers: Vec<NodeId> = self.answers.keys().filter(holds).copied().collect();
        makers.sort_by_key(|node| {
            let has_all = lacking.iter().all(|(_, piece)| self.find(node, piece.shard()).is_some());
            let position = owners.iter().position(|owner| owner == node).unwrap_or(owners.len());
            (!has_all, self.find(node, None).is_none(), position)
        });
        makers
    }

    /// The pieces outside `slots`. Surplus copies in a cluster of copies are left to the handoff of copies, and a stripe that
    /// nothing refers to is left to collection. A piece whose references were lost stays until all owners keep theirs.
    fn surplus(&self, slots: &[Slot], goal: Redundancy) -> Vec<(NodeId, ChunkId)> {
        let is_needed = slots.iter().all(|slot| slot.held.is_some_and(|held| held.kept));
        self.pieces()
            .filter(|(_, piece)| {
                (piece.references != 0 || is_needed) && (piece.shard.is_some() || goal.scheme().is_some())
            })
            .map(|(node, piece)| (node, self.chunk.piece(piece.shard)))
            .filter(|held| slots.iter().all(|slot| (slot.node, slot.piece) != *held))
            .collect()
    }
}

fn saturating_i8(count: usize) -> i8 {
    i8::try_from(count).unwrap_or(i8::MAX)
}

#[cfg(test)]
mod tests;
