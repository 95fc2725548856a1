//! Placement for repair: a ring that still includes the members that recently became absent.
//!
//! There are two rings. The *present* ring is that of the view, and governs client writes and promises. The *repair* ring
//! also keeps roster members that are dead, restarting, or not heard from since this process started. It keeps them for
//! [`Config::repair_delay`](crate::replicator::Config::repair_delay) of running time. So a brief restart moves no data, a death changes
//! the repair ring after the delay, and a join or a leave changes it at once.
//!
//! A member that is back but not ready keeps its place while it answers. It can accept replicas, and syncing a million names
//! takes longer than the delay. Absent members also keep their places while
//! [only witnesses could take them](super::stand_in).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::{Ring, WeightedNode};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::time::Instant;
use kepler_types::view::{Member, State, View};

use super::stand_in;
use crate::coding::stripe::{Layout, Stripe};
use crate::coding::{FORMER_OWNERS, is_codable};
use crate::replicator::interface::holding::Holding;
use crate::replicator::interface::sums::Cuts;
use crate::replicator::rules;

/// The other members that are off the ring, each with whether it is reachable all the same.
pub(crate) type Absences = BTreeMap<NodeId, bool>;

/// What a new view or the passing of time has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Change {
    /// Whether either ring or the number of replicas changed, which invalidates earlier results.
    pub(crate) rings: bool,
    /// Members that lost their place on the repair ring because they were absent for too long, or were forgotten.
    pub(crate) given_up: Vec<NodeId>,
}

/// The two rings, and the history of absent members.
#[derive(Debug)]
pub(crate) struct Rings {
    me: NodeId,
    delay: Duration,
    /// How long surplus copies are kept after an owner's death.
    handoff_grace: Duration,
    opened: Instant,
    view: Option<Arc<View>>,
    roster: Option<Roster>,
    repair: Ring,
    /// The ring over all members of the roster.
    of_roster: Ring,
    /// The roster members that are off the present ring and within the repair delay, with the start of that delay. Each
    /// answer of a returning member restarts its delay.
    absent: BTreeMap<NodeId, Instant>,
    /// Members that keep their places beyond the delay, because only witnesses could take them.
    irreplaceable: BTreeSet<NodeId>,
    /// When each returning member was last sent a liveness check.
    asked: BTreeMap<NodeId, Instant>,
    /// The members that this process has seen on the present ring.
    known: BTreeSet<NodeId>,
    /// When each currently dead member was first seen dead.
    died: BTreeMap<NodeId, Instant>,
    /// When each member last died, even if it has returned since.
    last_death: BTreeMap<NodeId, Instant>,
    /// Since when all roster members have been up, if they are.
    whole_since: Option<Instant>,
    /// Counts changes of either ring.
    epoch: u64,
}

impl Rings {
    pub fn new(me: NodeId, delay: Duration, handoff_grace: Duration, now: Instant) -> Self {
        Self {
            me,
            delay,
            handoff_grace,
            opened: now,
            view: None,
            roster: None,
            repair: Ring::default(),
            of_roster: Ring::default(),
            absent: BTreeMap::new(),
            irreplaceable: BTreeSet::new(),
            asked: BTreeMap::new(),
            known: BTreeSet::new(),
            died: BTreeMap::new(),
            last_death: BTreeMap::new(),
            whole_since: None,
            epoch: 0,
        }
    }

    fn member(&self, id: &NodeId) -> Option<&Member> {
        self.view.as_ref()?.member(id)
    }

    pub fn handle_view(&mut self, now: Instant, view: Arc<View>) -> Change {
        let needed = self.promises_needed();
        let before = self.view.replace(view);
        let Some(view) = &self.view else { return Change::default() };
        let dead: BTreeSet<NodeId> =
            view.members().filter(|m| m.state == State::Dead).map(|m| m.id).collect();
        self.died.retain(|id, _| dead.contains(id));
        // A member never seen on the ring died before this process started, or has not been heard from yet.
        for id in dead.into_iter().filter(|id| self.known.contains(id)) {
            let at = *self.died.entry(id).or_insert(now);
            if at == now {
                self.last_death.insert(id, now);
            }
        }
        self.known.extend(view.ring().nodes());
        // A leaving member that dies may return, so more promises may be needed than were requested.
        let moved =
            before.is_none_or(|before| before.ring() != view.ring()) || self.promises_needed() != needed;
        self.moved(now, moved)
    }

    pub fn handle_roster(&mut self, now: Instant, roster: Roster) -> Change {
        let replicas = self.replicas();
        let needed = self.promises_needed();
        let is_recoded =
            self.redundancy() != roster.redundancy() || self.keeps_surplus() != roster.keeps_surplus();
        // A member with a new database has lost its disk, or no longer knows what is on it.
        let replaced = self.roster.as_ref().is_some_and(|before| {
            let before = |id| before.members.get(id).map(|entry| entry.database);
            roster.members.iter().any(|(id, now)| before(id).is_some_and(|database| database != now.database))
        });
        self.last_death.retain(|_, at| now.since(*at) < self.handoff_grace);
        // A member that is on the ring keeps its place, even if it was off the roster for a moment.
        let on_ring = |id: &NodeId| self.view.as_ref().is_some_and(|view| view.ring().contains(id));
        self.known.retain(|id| roster.members.contains_key(id) || on_ring(id));
        let like = self.view.as_ref().map_or(&self.of_roster, |view| view.ring());
        let of_roster = roster.ring_after(like);
        // The chunks of a forgotten member are no longer foreign, so repair may use all the room for them.
        let is_forgotten = |id| !of_roster.contains(&id) && !self.repair.contains(&id);
        let forgets = self.of_roster.nodes().any(is_forgotten);
        self.of_roster = of_roster;
        self.roster = Some(roster);
        // N may have changed, either now or for the time after the leaving members are gone.
        let moved = replaced || is_recoded || self.replicas() != replicas || self.promises_needed() != needed;
        self.moved(now, moved || forgets)
    }

    /// Like [`Rings::advance`]. `moved` forces a new epoch, which invalidates earlier counts and requests.
    fn moved(&mut self, now: Instant, moved: bool) -> Change {
        self.epoch += u64::from(moved);
        let mut change = self.advance(now);
        change.rings |= moved;
        change
    }

    /// Recomputes the repair ring. Members that have been absent for the repair delay lose their places.
    pub fn advance(&mut self, now: Instant) -> Change {
        let (Some(view), Some(roster)) = (&self.view, &self.roster) else { return Change::default() };
        let here =
            |id: &NodeId| view.member(id).is_some_and(|m| m.state.is_on_ring() || m.state == State::Leaving);
        let whole = roster.members.keys().all(here);
        self.whole_since = whole.then(|| self.whole_since.unwrap_or(now));
        let fresh = now.since(self.opened) < self.delay;
        let absent = |id: &NodeId| {
            let state = view.member(id).map(|m| m.state);
            let on_its_way = matches!(state, None | Some(State::Dead | State::Joining));
            on_its_way && !view.ring().contains(id) && (fresh || self.known.contains(id))
        };
        let absent: Vec<NodeId> =
            roster.members.keys().filter(|id| **id != self.me && absent(id)).copied().collect();
        // Repair does not wait for a member that was removed from the roster.
        let removed = |id: &&NodeId| !roster.members.contains_key(*id);
        let mut given_up: Vec<NodeId> = self.absent.keys().filter(removed).copied().collect();
        let mut since = BTreeMap::new();
        for id in absent {
            let from = self.absent.get(&id).copied().unwrap_or(now);
            if now.since(from) < self.delay {
                since.insert(id, from);
            } else {
                given_up.push(id);
                self.known.remove(&id);
                self.last_death.insert(id, now);
            }
        }
        self.asked.retain(|id, _| since.contains_key(id));
        self.absent = since;
        let is_overdue = |id: &&NodeId| {
            let is_away = view.member(id).is_none_or(|m| matches!(m.state, State::Dead | State::Joining));
            is_away && **id != self.me && !self.absent.contains_key(id)
        };
        self.irreplaceable = roster.members.keys().filter(is_overdue).copied().collect();
        if stand_in::can_replace(roster, &self.irreplaceable) {
            self.irreplaceable.clear();
        }
        given_up.retain(|id| !self.irreplaceable.contains(id));
        let present = view.members().filter(|m| view.ring().contains(&m.id)).map(|m| WeightedNode {
            id: m.id,
            zone: m.metadata.zone.as_deref(),
            capacity: m.metadata.capacity,
        });
        // This node keeps its own place while it waits to become ready again.
        let waits = !view.ring().contains(&self.me)
            && view.member(&self.me).is_some_and(|m| m.state == State::Joining)
            && roster.members.contains_key(&self.me);
        let kept = self.absent.keys().chain(&self.irreplaceable).chain(waits.then_some(&self.me));
        let kept = kept.filter_map(|id| Some(roster.members.get(id)?.weighted(*id)));
        // If no member is absent, the two rings are equal.
        let like = if !self.awaits_any() && !waits { view.ring() } else { &self.repair };
        let repair = roster.ring_of(present.chain(kept), like);
        let rings = repair != self.repair;
        self.epoch += u64::from(rings);
        self.repair = repair;
        Change { rings, given_up }
    }

    /// The next returning member that is due for a liveness check. Report a reply to [`Rings::handle_presence`].
    pub fn next_presence_check(&mut self, now: Instant) -> Option<NodeId> {
        let (node, _) = self.to_be_asked().find(|(_, at)| *at <= now)?;
        self.asked.insert(node, now);
        Some(node)
    }

    /// Restarts the repair delay of a returning member that has answered.
    pub fn handle_presence(&mut self, now: Instant, node: &NodeId) {
        if let Some(since) = self.absent.get_mut(node) {
            *since = now;
        }
    }

    /// The returning members, each with the time of its next check. Checks are frequent enough that one reply may be lost.
    fn to_be_asked(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        let joins = |id: &NodeId| self.member(id).is_some_and(|member| member.state == State::Joining);
        let waiting = self.absent.iter().filter(move |(id, _)| joins(id));
        waiting.map(|(id, since)| {
            (*id, self.asked.get(id).map_or(*since, |asked| *asked.max(since)) + self.delay / 3)
        })
    }

    /// Whether an absent member still has its place.
    pub fn awaits_any(&self) -> bool {
        !self.absent.is_empty() || !self.irreplaceable.is_empty()
    }

    pub fn roster_number(&self) -> Option<u64> {
        self.roster.as_ref().map(|roster| roster.number)
    }

    /// The roster, once this node has been admitted.
    pub const fn roster(&self) -> Option<&Roster> {
        self.roster.as_ref()
    }

    /// When the repair delay of the first absent member ends.
    pub fn next_given_up(&self) -> Option<Instant> {
        self.absent.values().min().map(|since| *since + self.delay)
    }

    /// When [`Rings::advance`] or [`Rings::next_presence_check`] is next due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.next_given_up().into_iter().chain(self.to_be_asked().map(|(_, at)| at)).min()
    }

    /// Whether a view and a roster are known.
    pub fn is_known(&self) -> bool {
        self.view.is_some() && self.roster.is_some()
    }

    /// The members that are off the ring without leaving, and those of them that are also off the repair ring.
    pub fn absences(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let (Some(view), Some(roster)) = (&self.view, &self.roster) else { return Default::default() };
        let is_leaving = |id: &NodeId| view.member(id).is_some_and(|member| member.state == State::Leaving);
        let absent = roster.members.keys().copied().filter(|id| !view.ring().contains(id) && !is_leaving(id));
        (absent.clone().collect(), absent.filter(|id| !self.repair.contains(id)).collect())
    }

    /// The [absent](Rings::absences) members other than this node.
    pub fn absent_peers(&self) -> Absences {
        let (absent, _) = self.absences();
        absent.into_iter().filter(|id| *id != self.me).map(|id| (id, self.is_reachable(&id))).collect()
    }

    /// Counts changes of either ring.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Where the owners of keys may differ, on any ring.
    pub fn cuts(&self) -> Cuts {
        Cuts::of(&self.repair).and(&self.of_roster)
    }

    /// A digest of all that decides where shards belong; `None` in a cluster of copies.
    pub fn placement(&self) -> Option<u64> {
        let roster = self.roster.as_ref().filter(|roster| roster.redundancy().scheme().is_some())?;
        let ring = u64::from_be_bytes(*self.repair.digest().first_chunk()?);
        Some(ring.wrapping_add(roster.number))
    }

    /// For how long this process has run.
    pub fn age(&self, now: Instant) -> Duration {
        now.since(self.opened)
    }

    /// The number of copies, by the roster.
    pub fn replicas(&self) -> usize {
        self.roster.as_ref().map_or(0, Roster::copies)
    }

    /// How large chunks are to be stored.
    pub fn redundancy(&self) -> Redundancy {
        self.roster.as_ref().map(Roster::redundancy).unwrap_or_default()
    }

    /// The owners on the repair ring, in order: of a chunk's copies, or of all shards of a shard's scheme.
    pub fn owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.owners_on(&self.repair, chunk, Redundancy::of(chunk.shard()))
    }

    fn owners_on(&self, ring: &Ring, chunk: &ChunkId, redundancy: Redundancy) -> Vec<NodeId> {
        match redundancy {
            Redundancy::Copies => ring.owners(chunk.key(), self.replicas()),
            Redundancy::Coded(scheme) => ring.spread(chunk.key(), scheme.width()),
        }
    }

    /// Where the pieces of a chunk belong on the repair ring under a redundancy.
    pub fn layout(&self, chunk: &ChunkId, redundancy: Redundancy) -> Layout {
        let wanted = redundancy.scheme().map_or_else(|| self.promises_needed(), Scheme::width);
        Layout { redundancy, owners: self.owners_on(&self.repair, chunk, redundancy), wanted }
    }

    /// The [layout](Rings::layout) of a surveyed stripe, with stand-ins for its full owners. They are among the
    /// [possible holders](Rings::possible_holders).
    pub fn layout_with_stand_ins(&self, stripe: &Stripe, redundancy: Redundancy) -> Layout {
        let layout = self.layout(&stripe.chunk(), redundancy);
        let spares = self.nearest(&stripe.chunk(), redundancy);
        stripe.with_stand_ins(layout, &spares, |one, other| self.repair.share_zone(one, other))
    }

    /// The nodes that may be given a piece of a chunk under a redundancy: as many as it has owners, and those that follow.
    pub fn nearest(&self, chunk: &ChunkId, redundancy: Redundancy) -> Vec<NodeId> {
        let width = redundancy.scheme().map_or_else(|| self.replicas(), Scheme::width);
        self.repair.candidates(chunk.key(), self.replicas(), width + FORMER_OWNERS)
    }

    /// Whether a holding is repaired as part of a stripe: a shard, or a copy for whose shards there are enough nodes.
    pub fn is_striped(&self, holding: &Holding) -> bool {
        let fits = |scheme: Scheme| self.repair.len() >= scheme.width();
        holding.chunk.shard().is_some()
            || (self.redundancy().scheme().is_some_and(fits) && is_codable(&holding.chunk, holding.size))
    }

    /// Whether this node is the first reachable owner of a piece.
    pub fn leads(&self, shard: &ChunkId) -> bool {
        self.owners(shard).into_iter().find(|owner| *owner == self.me || self.is_reachable(owner))
            == Some(self.me)
    }

    /// This node, and the reachable ones that may hold pieces of a chunk that is or was stored in `form`.
    pub fn possible_holders(&self, chunk: &ChunkId, form: Redundancy) -> BTreeSet<NodeId> {
        let forms = [Redundancy::Copies, form, self.redundancy()];
        let mut nodes: BTreeSet<NodeId> =
            forms.into_iter().flat_map(|form| self.owners_on(&self.repair, chunk, form)).collect();
        nodes.extend(self.repair.candidates(chunk.key(), self.replicas(), nodes.len() + FORMER_OWNERS));
        // A leaving member is on no ring, and holds its pieces until they have moved.
        let members = self.view.iter().flat_map(|view| view.members());
        nodes.extend(members.filter(|member| member.state == State::Leaving).map(|member| member.id));
        nodes.retain(|node| self.is_reachable(node));
        nodes.insert(self.me);
        nodes
    }

    /// The reachable owners on the repair ring, without this node.
    pub fn reachable_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.owners(chunk).into_iter().filter(|owner| self.is_reachable(owner)).collect()
    }

    /// The owners other than this node. An absent one may compare its inventory before this node hears of its return.
    pub fn other_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.owners(chunk).into_iter().filter(|owner| *owner != self.me).collect()
    }

    /// Whether a member is on the repair ring.
    pub fn has_place(&self, node: &NodeId) -> bool {
        self.repair.contains(node)
    }

    /// The owners of a chunk on the present ring, in order.
    pub fn present_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.view
            .as_ref()
            .map_or_else(Vec::new, |view| self.owners_on(view.ring(), chunk, Redundancy::of(chunk.shard())))
    }

    /// The other members of the repair ring that are reachable.
    pub fn peers(&self) -> impl Iterator<Item = NodeId> {
        let members = self.view.iter().flat_map(|view| view.members().map(|member| member.id));
        members.filter(|id| self.repair.contains(id) && self.is_reachable(id))
    }

    /// Whether this node owns the chunk on either ring, or the roster makes it keep surplus copies.
    pub fn is_mine(&self, chunk: &ChunkId) -> bool {
        self.is_owner(chunk)
            || self.is_owner_on(&self.repair, chunk)
            || self.keeps_surplus() && !self.is_leaving()
    }

    fn keeps_surplus(&self) -> bool {
        self.roster.as_ref().is_some_and(Roster::keeps_surplus)
    }

    /// Whether this node owns the chunk in its present ring.
    pub fn is_owner(&self, chunk: &ChunkId) -> bool {
        self.view.as_ref().is_some_and(|view| self.is_owner_on(view.ring(), chunk))
    }

    /// Whether this node may keep a piece for a full owner: it is on its present ring, and the piece is a shard of the
    /// cluster's scheme.
    pub fn may_stand_in(&self, piece: &ChunkId) -> bool {
        self.may_inherit(piece) && Redundancy::of(piece.shard()) == self.redundancy()
    }

    /// Whether this node may keep a piece for one that leaves: it is on its present ring, and the piece is a shard.
    pub fn may_inherit(&self, piece: &ChunkId) -> bool {
        piece.shard().is_some() && self.view.as_ref().is_some_and(|view| view.ring().contains(&self.me))
    }

    /// A shard has owners only while its scheme is the cluster's.
    fn is_owner_on(&self, ring: &Ring, chunk: &ChunkId) -> bool {
        match Redundancy::of(chunk.shard()) {
            Redundancy::Copies => ring.is_owner(chunk.key(), self.replicas(), &self.me),
            coded => coded == self.redundancy() && self.owners_on(ring, chunk, coded).contains(&self.me),
        }
    }

    /// The number of non-owners before this node, clockwise from a chunk; at most `limit`.
    pub fn strays_before(&self, chunk: &ChunkId, limit: usize) -> usize {
        let n = self.replicas();
        let after = self.repair.candidates(chunk.key(), n, n + limit);
        after.iter().skip(n).position(|id| *id == self.me).unwrap_or(limit)
    }

    /// The number of promises that a release needs: the roster's N. For a leaving node, it is N after all leaves complete.
    pub fn promises_needed(&self) -> usize {
        let (Some(view), Some(roster)) = (&self.view, &self.roster) else { return usize::MAX };
        if !self.is_leaving() {
            return roster.copies();
        }
        roster.copies().min(roster.staying(view)).max(1)
    }

    /// Whether `node` is a reachable member other than this node.
    pub fn is_reachable(&self, node: &NodeId) -> bool {
        *node != self.me && self.member(node).is_some_and(|m| m.state.is_reachable())
    }

    /// Whether `node` is another member that gossips, and says that it is fit.
    pub fn is_well(&self, node: &NodeId) -> bool {
        let is_fit = self.view.as_ref().is_some_and(|view| view.fitness(node).is_fit());
        is_fit && *node != self.me && self.member(node).is_some_and(|member| member.state.is_running())
    }

    /// The members that say that they are unfit.
    pub fn unfit(&self) -> impl Iterator<Item = NodeId> {
        self.view
            .iter()
            .flat_map(|view| view.members().map(|m| m.id).filter(|id| view.fitness(id).is_unfit()))
    }

    /// Whether every roster member is alive, suspect or leaving.
    pub const fn is_whole(&self) -> bool {
        self.whole_since.is_some()
    }

    /// Whether `node` would not own a piece if all roster members were up.
    pub fn is_foreign(&self, piece: &ChunkId, node: &NodeId) -> bool {
        match piece.shard() {
            None => !self.of_roster.is_owner(piece.key(), self.replicas(), node),
            Some(shard) => !self.of_roster.spread(piece.key(), shard.scheme().width()).contains(node),
        }
    }

    /// Whether [`Rings::is_whole`] has been true for at least `time`.
    pub fn is_whole_for(&self, now: Instant, time: Duration) -> bool {
        self.whole_since.is_some_and(|since| now.since(since) >= time)
    }

    pub fn is_leaving(&self) -> bool {
        self.member(&self.me).is_some_and(|m| m.state == State::Leaving)
    }

    /// Whether the roster lacks this node.
    pub fn is_removed(&self) -> bool {
        self.roster.as_ref().is_some_and(|roster| !roster.members.contains_key(&self.me))
    }

    /// Until when surplus copies are kept because one of `owners` died, even one that has left the roster since. The start of
    /// this process counts as a death, because earlier ones are unknown.
    pub fn grace_after_death(&self, now: Instant, owners: &[NodeId]) -> Option<Instant> {
        let last = owners.iter().filter_map(|id| self.last_death.get(id)).fold(self.opened, |a, b| a.max(*b));
        Some(last + self.handoff_grace).filter(|until| now < *until)
    }

    /// Whether this node has been admitted to a cluster.
    pub const fn has_roster(&self) -> bool {
        self.roster.is_some()
    }

    /// Whether too many members are dead to delete anything.
    pub fn breaker(&self) -> bool {
        match (&self.view, &self.roster) {
            (Some(view), Some(roster)) => rules::breaker(roster, view),
            _ => true,
        }
    }

    /// Whether two or more of the members that are dead died within one repair delay.
    pub fn died_together(&self) -> bool {
        let Some(roster) = &self.roster else { return false };
        let dead = self.died.iter().filter(|(id, _)| roster.members.contains_key(id));
        let mut deaths: Vec<Instant> = dead.map(|(_, at)| *at).collect();
        deaths.sort_unstable();
        deaths.windows(2).any(|pair| pair[1].since(pair[0]) < self.delay)
    }
}
