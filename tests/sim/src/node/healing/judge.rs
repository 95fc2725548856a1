//! Judges what the replicator decides by what the node itself could know: no copy is made before the repair
//! delay is over, and none deleted before its grace is, against a promise, or while too many are dead.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_chunks::replicator::rules::{Claim, PROMISE, PROMISE_VALID, Reference};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bugs;
use kepler_types::ring::WeightedNode;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use kepler_types::view::State;

use crate::invariants::Invariant;
use crate::node::Node;
use crate::node::room::Room;
use crate::process::{Deleted, Process as _};

impl Node {
    /// A copy is made because somebody died: not before the delay is over.
    pub(super) fn witness_move(&self, room: &mut Room, now: Instant, chunk: &ChunkId, to: NodeId) {
        let (Some(view), Some(roster)) = (&self.healing.view, self.replica.council().roster()) else {
            return;
        };
        let delay = self.healing.config.repair_delay;
        let recent = |id: &NodeId| self.healing.absent.get(id).is_some_and(|at| now.since(*at) < delay);
        let on = |id: &NodeId| view.ring().contains(id) || recent(id);
        // A process that has just begun keeps everybody's place, seen or not.
        let young = now.since(Instant::ZERO) < delay + Duration::from_secs(30);
        if young || !roster.members.keys().any(recent) {
            return;
        }
        let owns = |on: &dyn Fn(&NodeId) -> bool| {
            let nodes = roster.members.iter().filter(|(id, _)| on(id));
            // A member that is on the ring stands in the zone that it announces, which the roster learns later.
            let nodes = nodes.map(|(id, entry)| match view.member(id).filter(|_| view.ring().contains(id)) {
                Some(member) => WeightedNode { zone: member.metadata.zone.as_deref(), ..entry.weighted(*id) },
                None => entry.weighted(*id),
            });
            let ring = roster.ring_of(nodes, view.ring());
            ring.owners(chunk.key(), roster.copies()).contains(&to)
        };
        let early = owns(&|id| view.ring().contains(id)) && !owns(&on);
        room.witness.break_if(early, Invariant::RepairWaitsForDelay, || {
            let absent: Vec<_> = self.healing.absent.iter().map(|(id, at)| (id, now.since(*at))).collect();
            let ring: Vec<NodeId> = view.ring().nodes().collect();
            format!(
                "{} sends {chunk} to {to} before the repair delay is over: absent {absent:?}, ring {ring:?}",
                self.seat.id
            )
        });
    }
    /// What is sent must be intact.
    pub(in crate::node) fn witness_sent(&self, room: &mut Room, chunk: &ChunkId) {
        let rotten = !room.is_whole(chunk);
        room.witness.break_if(rotten, Invariant::SentPiecesAreIntact, || {
            format!("{} sends {chunk}, which is rotten", self.seat.id)
        });
    }

    /// Nothing may be deleted while this node's own view has too many dead members.
    fn witness_breaker(&self, room: &mut Room, chunk: &ChunkId) {
        let (Some(view), Some(roster)) = (&self.healing.view, self.replica.council().roster()) else {
            return;
        };
        let is_dead = |id: &&NodeId| view.member(id).is_some_and(|m| m.state == State::Dead);
        let (dead, all) = (roster.members.keys().filter(is_dead).count(), roster.members.len());
        room.witness.break_if(dead >= 2 && 3 * dead > all, Invariant::MassOutageStopsDeletion, || {
            format!("{} deletes {chunk} while {dead} of {all} members are dead", self.seat.id)
        });
    }

    pub(super) fn witness_release(&self, room: &mut Room, now: Instant, claim: &Claim) {
        self.witness_breaker(room, &claim.chunk);
        // A piece in a form that was converted has no grace, and neither has a node that leaves.
        if claim.chunk.shard().is_none() && claim.shards.is_empty() && !self.departure.is_leaving() {
            self.witness_grace(room, claim);
        }
        let age = now.since(claim.asked_at);
        room.witness.break_if(age >= PROMISE_VALID, Invariant::ReleaseKeepsRedundancy, || {
            format!("{} released {} against promises it asked for {age:?} ago", self.seat.id, claim.chunk)
        });
        self.deleted(room, &claim.chunk, false);
    }

    fn witness_grace(&self, room: &mut Room, claim: &Claim) {
        let grace = self.healing.config.handoff_grace;
        let me = self.seat.id;
        let witness = &mut room.witness;
        let waited = witness.surplus.get(&claim.chunk).map(|(since, _)| witness.uptime - *since);
        witness.break_if(
            waited.is_none_or(|waited| waited < grace),
            Invariant::ReleaseKeepsRedundancy,
            || format!("{me} released {} after {waited:?} of its grace", claim.chunk),
        );
        let uptime = witness.uptime;
        let died = |id: &NodeId| witness.deaths.get(id).is_some_and(|at| uptime - *at < grace);
        let died: Vec<NodeId> = claim.owners.iter().filter(|id| died(id)).copied().collect();
        witness.break_if(!died.is_empty(), Invariant::ReleaseKeepsRedundancy, || {
            format!("{me} released {} within its grace after the death of {died:?}", claim.chunk)
        });
    }

    pub(super) fn witness_collect(&self, room: &mut Room, chunk: &ChunkId) {
        self.witness_breaker(room, chunk);
        let _sound = Bugs::default().plant();
        let seen = self.replica.catalog().seen();
        let is_lost = |dot: &Dot| room.worth(seen, dot) == Reference::Lost;
        let lost = room.rows.row(chunk).is_some_and(|row| row.dots.iter().any(is_lost));
        let grace = self.healing.config.gc_grace.of(lost);
        let me = self.seat.id;
        let witness = &mut room.witness;
        let waited = witness.unreferenced.get(chunk).map(|since| witness.uptime - *since);
        witness.break_if(waited.is_none_or(|waited| waited < grace), Invariant::NeededChunksStay, || {
            format!("{me} collected {chunk} after {waited:?} of its grace")
        });
        let standing = self.replica.council().standing();
        witness.break_if(standing.is_err(), Invariant::NeededChunksStay, || {
            format!("{me} collected {chunk} with its catalog not ready: {standing:?}")
        });
        self.deleted(room, chunk, true);
    }

    /// A discard has no grace period, and is otherwise judged like garbage collection.
    pub(super) fn witness_discard(&self, room: &mut Room, piece: &ChunkId) {
        self.witness_breaker(room, piece);
        room.witness.discarded += 1;
        self.deleted(room, piece, true);
    }

    fn deleted(&self, room: &mut Room, chunk: &ChunkId, collected: bool) {
        let dots: BTreeSet<Dot> = room.rows.row(chunk).map(|row| row.dots.clone()).unwrap_or_default();
        let replicas = self.copies_elsewhere();
        let witness = &mut room.witness;
        let promised = witness.promised.get(chunk).map(|at| witness.uptime - *at);
        witness.break_if(
            promised.is_some_and(|age| age < PROMISE),
            Invariant::ReleaseKeepsRedundancy,
            || format!("{} deletes {chunk}, which it promised to keep {promised:?} ago", self.seat.id),
        );
        room.witness.deleted.push(Deleted { chunk: *chunk, dots, collected, replicas });
    }

    /// How many others must have a copy before this one goes.
    fn copies_elsewhere(&self) -> usize {
        let replicas = self.copies();
        let (Some(view), Some(roster)) = (&self.healing.view, self.replica.council().roster()) else {
            return replicas;
        };
        if !self.departure.is_leaving() {
            return replicas;
        }
        let leaves = |id: &NodeId| view.member(id).is_some_and(|m| m.state.is_departing());
        let staying = roster.members.keys().filter(|id| !leaves(id) && **id != self.seat.id).count();
        replicas.min(staying).max(1)
    }
}
