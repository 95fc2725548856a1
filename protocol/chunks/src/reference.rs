//! When a move or copy can use the pieces that are stored already, so that no byte of a chunk is read.
//!
//! In a cluster that has been coded, a chunk may be stored in any form. The forms are tried one after another, the cluster's
//! present one first. Conversion carries a reference over, because a piece is released only after its successors have it.
//!
//! If no form is complete enough, k shards suffice. Such a write brings no new bytes, so the new name is as safe as the old
//! one. Making copies instead would fill the disks whenever a folder is renamed while a member is away.
//!
//! That is the last resort: k shards may be the remains of a failed write, beside a complete set of pieces in another form.
//!
//! For the same reason, one of two copies suffices while the other owner is absent.
//!
//! When the absent member returns, the holders that took the reference may be off or have lost their disks. So it
//! [adds the reference by itself](kepler_catalog::deferred).
//!
//! A sick or lagging member counts as absent, unless the write fails without it: see [`left_out`].

use std::collections::BTreeSet;

use kepler_api::Durability;
use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Responsiveness;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use kepler_types::view::View;

use crate::cluster::{Cluster, may_defer, writes_without_second_owner};
use crate::coding::FORMER_OWNERS;
use crate::coding::placement::hit_needs;
use crate::coding::stripe::{HeldPiece, Layout, Stripe};
use crate::quorum;
use crate::write::PlacedChunk;

/// A node that was asked, with those of its pieces that took the reference; `None` stands for a whole copy.
pub type ReferencedPieces = (NodeId, Vec<Option<Shard>>);

/// One way in which a stored chunk can take a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// As many nodes have a copy as the durability level needs.
    Copies,
    /// The owners have enough shards for a deduplication hit.
    Stripe(Scheme),
    /// The owners and their possible stand-ins have k shards. They need a spare one if an absent holder would not add the
    /// reference by itself.
    Remains(Scheme),
    /// One of two owners has a copy, and the other is absent.
    AbsentOwner,
}

impl Attempt {
    /// The attempts of a write, in order.
    pub fn all(cluster: &Cluster<'_>, durability: Durability) -> Vec<Self> {
        let mut all = Self::on_running_nodes(cluster, durability);
        let may_count_absent_owner =
            cluster.roster.is_some_and(writes_without_second_owner) && cluster.defers_references();
        if durability == Durability::Quorum && may_count_absent_owner {
            all.push(Self::AbsentOwner);
        }
        all
    }

    fn on_running_nodes(cluster: &Cluster<'_>, durability: Durability) -> Vec<Self> {
        let Some(present) = cluster.redundancy() else { return vec![Self::Copies] };
        let mut all = vec![Self::Copies];
        // After the redundancy was raised, the stripes of the earlier scheme are too weak for `all`.
        let tolerates = cluster.roster.map_or(0, Roster::tolerates);
        let is_enough = |scheme: &Scheme| durability != Durability::All || scheme.parity() >= tolerates;
        all.extend(Scheme::ALL.into_iter().filter(is_enough).map(Self::Stripe));
        // `all` asks for every shard.
        all.extend(Scheme::ALL.map(Self::Remains).into_iter().filter(|_| durability != Durability::All));
        let first = present.scheme().filter(|_| durability != Durability::Fast);
        all.sort_by_key(|it| {
            (matches!(it, Self::Remains(_)), it.scheme() != first, it.scheme() != present.scheme())
        });
        all
    }

    /// The scheme whose shards get the reference; `None` for copies.
    pub const fn scheme(self) -> Option<Scheme> {
        match self {
            Self::Copies | Self::AbsentOwner => None,
            Self::Stripe(scheme) | Self::Remains(scheme) => Some(scheme),
        }
    }

    /// The nodes to ask. Suspects are not asked for shards, because nothing would end the wait soon.
    pub fn targets(self, cluster: &Cluster<'_>, chunk: ChunkId, durability: Durability) -> Vec<NodeId> {
        let (Some(roster), ring, key) = (cluster.roster, cluster.view.ring(), chunk.key()) else {
            return Vec::new();
        };
        let mut nodes = match self {
            Self::Copies if durability == Durability::Fast => return vec![cluster.me],
            Self::Copies => {
                let wanted = quorum::Config::of(durability, roster, cluster.view).wanted;
                let candidates = quorum::candidates(cluster.view, key, wanted, &cluster.owners(chunk));
                return candidates.into_iter().take(wanted).collect();
            }
            Self::AbsentOwner => {
                return cluster
                    .owners(chunk)
                    .into_iter()
                    .filter(|owner| cluster.is_reachable(*owner))
                    .collect();
            }
            Self::Stripe(scheme) if ring.len() < hit_needs(scheme, durability) => return Vec::new(),
            Self::Stripe(scheme) => ring.spread(key, scheme.width()),
            Self::Remains(scheme) => {
                let near = ring.candidates(key, roster.copies(), scheme.width() + FORMER_OWNERS);
                [ring.spread(key, scheme.width()), near].concat()
            }
        };
        nodes.sort();
        nodes.dedup();
        nodes.retain(|node| !cluster.is_suspect(*node));
        nodes
    }

    /// Where the chunk is, if the attempt has succeeded. `referred` has the targets that have answered.
    ///
    /// The caller must check the source of a result that [counts on an absent holder](PlacedChunk::counts_on_absent_holder).
    pub fn judge(
        self,
        cluster: &Cluster<'_>,
        chunk: ChunkId,
        durability: Durability,
        referred: &[ReferencedPieces],
    ) -> Option<PlacedChunk> {
        let holders = referred.iter().filter(|(_, pieces)| !pieces.is_empty());
        let holders: Vec<NodeId> = holders.map(|(node, _)| *node).collect();
        let (scheme, needed) = match self {
            Self::AbsentOwner => {
                // A leaving member refuses references, and will not keep its copy.
                let stays = |owner: &NodeId| {
                    cluster.view.member(owner).is_some_and(|member| !member.state.is_departing())
                };
                let is_absent =
                    |owner: &NodeId| stays(owner) && referred.iter().all(|(node, _)| node != owner);
                let [first, second] = cluster.owners(chunk)[..] else { return None };
                let is_enough = holders.contains(&first) && is_absent(&second)
                    || holders.contains(&second) && is_absent(&first);
                return is_enough.then(|| PlacedChunk {
                    is_deferred: true,
                    ..PlacedChunk::copies(chunk, holders, Vec::new())
                });
            }
            Self::Copies => {
                if holders.len() < quorum::Config::of(durability, cluster.roster?, cluster.view).needed() {
                    return None;
                }
                let owed: Vec<NodeId> =
                    cluster.owners(chunk).into_iter().filter(|owner| !holders.contains(owner)).collect();
                // A `fast` version is published only after its owners have the reference.
                let misses_owner = durability != Durability::Fast && !owed.is_empty();
                let is_deferred = misses_owner && cluster.defers_references();
                return Some(PlacedChunk { is_deferred, ..PlacedChunk::copies(chunk, holders, owed) });
            }
            Self::Remains(scheme) if cluster.defers_references() => (scheme, scheme.data()),
            Self::Stripe(scheme) | Self::Remains(scheme) => (scheme, hit_needs(scheme, durability)),
        };
        let mut stripe = Stripe::new(chunk);
        let piece = |shard: &Option<Shard>| HeldPiece { shard: *shard, references: 0, kept: true };
        referred.iter().for_each(|(node, shards)| stripe.answer(*node, shards.iter().map(piece).collect()));
        let layout =
            Layout { redundancy: Redundancy::Coded(scheme), owners: holders, wanted: scheme.width() };
        let slots = stripe.assign(&layout).into_iter().filter(|slot| slot.held.is_some());
        let distinct: Vec<NodeId> = slots.map(|slot| slot.node).collect();
        (distinct.len() >= needed).then(|| PlacedChunk::shards(cluster, chunk, scheme, distinct))
    }
}

/// The members that a write does not ask, for each of its passes through the attempts. The first pass does without all that are
/// not awaited. If that leaves a chunk without its references, a second one asks those that can be reached.
pub fn left_out(cluster: &Cluster<'_>, durability: Durability) -> Vec<BTreeSet<NodeId>> {
    let mut lagging = Responsiveness::of_lagging(cluster.me, cluster.view, cluster.link, cluster.now);
    lagging.retain(|_, responsiveness| !responsiveness.is_awaited());
    let unreached = lagging.iter().filter(|(_, it)| **it == Responsiveness::Unreached);
    let unreached: BTreeSet<NodeId> = unreached.map(|(member, _)| *member).collect();
    if durability == Durability::Quorum && unreached.len() < lagging.len() {
        vec![lagging.into_keys().collect(), unreached]
    } else {
        vec![unreached]
    }
}

/// Whether a node must learn every acknowledged version before it collects garbage. An absent member may be the only other
/// holder of a deferred reference, and cannot be asked for it.
pub fn must_sync_to_collect(roster: &Roster, view: &View) -> bool {
    let is_present = |id: &NodeId| view.member(id).is_some_and(|member| member.state.is_on_ring());
    may_defer(roster) && !roster.members.keys().all(is_present)
}

#[cfg(test)]
mod tests {
    use kepler_types::view::State::{Alive, Dead, Suspect};

    use super::*;
    use crate::cluster::tests::{Members, chunk, node};

    const SCHEME: Scheme = Scheme::TwoPlusOne;
    const REMAINS: Attempt = Attempt::Remains(SCHEME);

    fn members() -> Members {
        Members::new(&[Alive, Alive, Alive, Alive, Suspect, Dead], Some(Redundancy::Coded(SCHEME)))
    }

    /// How many holders count if the nodes have referred the pieces with these indexes.
    fn counted(attempt: Attempt, indexes: &[&[usize]]) -> Option<usize> {
        let pieces =
            |indexes: &&[usize]| indexes.iter().map(|index| attempt.scheme()?.shard(*index)).collect();
        let referred: Vec<ReferencedPieces> = (0..).map(node).zip(indexes.iter().map(pieces)).collect();
        Some(attempt.judge(&members().seen_by(node(0)), chunk(), Durability::Quorum, &referred)?.acked.len())
    }

    #[test]
    fn a_sick_member_is_asked_only_in_a_second_pass_or_for_all() {
        let members = members().sick(1, kepler_types::fitness::Fitness::SlowDisk);
        let cluster = members.seen_by(node(0));
        assert_eq!(left_out(&cluster, Durability::Quorum), [[node(1)].into(), BTreeSet::new()]);
        assert_eq!(left_out(&cluster, Durability::All), [BTreeSet::new()]);
    }

    #[test]
    fn k_distinct_shards_on_distinct_nodes_are_enough() {
        assert_eq!(counted(REMAINS, &[&[0], &[2]]), Some(2));
        assert_eq!(counted(REMAINS, &[&[], &[1], &[1], &[], &[2], &[0]]), Some(3));
        assert_eq!(counted(REMAINS, &[&[1], &[1], &[]]), None);
        assert_eq!(counted(REMAINS, &[&[0, 1], &[]]), None);
    }

    #[test]
    fn members_beyond_the_owners_are_asked_but_no_suspect_and_none_at_all() {
        let members = members();
        let cluster = members.seen_by(node(0));
        assert_eq!(REMAINS.targets(&cluster, chunk(), Durability::Quorum), [0, 1, 2, 3].map(node));
        assert!(!Attempt::all(&cluster, Durability::All).contains(&REMAINS));
    }

    #[test]
    fn a_stripe_of_a_weaker_scheme_is_not_enough_for_all() {
        let members = Members::new(&[Alive; 6], Some(Redundancy::Coded(Scheme::FourPlusTwo)));
        let tries = |scheme, durability| {
            Attempt::all(&members.seen_by(node(0)), durability).contains(&Attempt::Stripe(scheme))
        };
        assert!(tries(Scheme::FourPlusTwo, Durability::All) && tries(SCHEME, Durability::Quorum));
        assert!(!tries(SCHEME, Durability::All));
    }

    #[test]
    fn complete_forms_come_first_and_need_a_quorum_or_a_spare_shard() {
        let all = Attempt::all(&members().seen_by(node(0)), Durability::Quorum);
        assert_eq!((all[0], all[1], all[4]), (Attempt::Stripe(SCHEME), Attempt::Copies, REMAINS));
        for attempt in [Attempt::Copies, Attempt::Stripe(SCHEME)] {
            assert_eq!(counted(attempt, &[&[0], &[1], &[2]]), Some(3));
            assert_eq!((counted(attempt, &[&[0], &[], &[]]), counted(attempt, &[])), (None, None));
        }
        assert_eq!(counted(Attempt::Copies, &[&[0], &[1], &[]]), Some(2));
        assert_eq!(counted(Attempt::Stripe(SCHEME), &[&[0], &[1], &[]]), None);
    }

    /// The result if the first `count` nodes have each referred another shard.
    fn with_shards(members: &Members, attempt: Attempt, count: usize) -> Option<PlacedChunk> {
        let scheme = attempt.scheme()?;
        let referred: Vec<ReferencedPieces> =
            (0..count).map(|at| (node(at), vec![scheme.shard(at)])).collect();
        attempt.judge(&members.seen_by(node(0)), chunk(), Durability::Quorum, &referred)
    }

    #[test]
    fn a_reference_that_misses_a_shard_is_deferred_also_during_a_conversion() {
        for scheme in Scheme::ALL {
            for present in [Redundancy::Coded(scheme), Redundancy::Copies] {
                let members = Members::new(&[Alive; 11], Some(present));
                for count in scheme.data()..=scheme.width() {
                    let placed = with_shards(&members, Attempt::Remains(scheme), count).unwrap();
                    assert_eq!(placed.is_deferred, count < scheme.width(), "{count} of {scheme:?}");
                    assert_eq!(placed.counts_on_absent_holder(), count == scheme.data());
                }
            }
        }
    }

    #[test]
    fn a_reference_that_misses_a_copy_in_a_coded_cluster_is_deferred() {
        let members = members();
        let cluster = members.seen_by(node(0));
        let referred: Vec<ReferencedPieces> =
            cluster.owners(chunk()).into_iter().map(|owner| (owner, vec![None])).collect();
        let judge = |count, durability| {
            Attempt::Copies.judge(&cluster, chunk(), durability, &referred[..count]).unwrap()
        };
        assert!(judge(2, Durability::Quorum).is_deferred);
        assert!(!judge(2, Durability::Quorum).counts_on_absent_holder());
        assert!(!judge(3, Durability::Quorum).is_deferred);
        assert!(!judge(1, Durability::Fast).is_deferred);
    }

    #[test]
    fn a_cluster_that_may_have_shards_syncs_before_it_collects_without_a_member() {
        let must_sync = |third, redundancy| {
            let members = Members::new(&[Alive, Alive, third], redundancy);
            must_sync_to_collect(&members.roster, &members.view)
        };
        assert!(must_sync(Dead, Some(Redundancy::Coded(SCHEME))));
        assert!(must_sync(Dead, Some(Redundancy::Copies)));
        assert!(!must_sync(Alive, Some(Redundancy::Coded(SCHEME))));
        assert!(!must_sync(Dead, None));
    }

    /// Three members with two copies.
    fn two_copies() -> Members {
        let mut members = Members::new(&[Alive; 3], None);
        members.roster.arrangement.copies = Some(2);
        members
    }

    #[test]
    fn references_are_deferred_only_at_quorum() {
        let defers = |durability| {
            Attempt::all(&two_copies().seen_by(node(0)), durability).contains(&Attempt::AbsentOwner)
        };
        assert!(defers(Durability::Quorum));
        assert!(!defers(Durability::All));
        assert!(!defers(Durability::Fast));
    }

    #[test]
    fn a_silent_owner_counts_beside_one_that_has_the_chunk() {
        let members = two_copies();
        let cluster = members.seen_by(node(0));
        let owners = cluster.owners(chunk());
        let judge = |referred: &[ReferencedPieces]| {
            Attempt::AbsentOwner.judge(&cluster, chunk(), Durability::Quorum, referred)
        };
        assert!(judge(&[(owners[0], vec![None])]).is_some_and(|placed| placed.counts_on_absent_holder()));
        assert_eq!(judge(&[(owners[0], vec![None]), (owners[1], vec![])]), None, "the other owner lacks it");
        assert_eq!(judge(&[(owners[0], vec![])]), None);
        assert_eq!(judge(&[]), None);
    }
}
