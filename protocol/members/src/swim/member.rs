//! The member table: each other member's statement, the accusation against it, and our session with it.
//!
//! Invariants: `order` holds every occupied slot, by node id; `reachable` counts the members whose state
//! is reachable. A member's record is the one of the greatest incarnation that was verified.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::State;

use crate::wire::gossip::{Announcement, Record, Statement, Update};
use crate::wire::seal::Window;

/// An index into the table. It is stable while the member is known.
pub(super) type Slot = u32;

/// The accusation against a member. It applies to `incarnation` and earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReportedVerdict {
    pub verdict: State,
    pub incarnation: u64,
}

/// A process of a member that answered a fresh nonce of ours.
#[derive(Clone, Debug)]
pub(super) struct Session {
    /// [`Header::process`](crate::wire::seal::Header::process).
    pub process: (u64, u64),
    pub window: Window,
    /// When its last datagram was accepted.
    pub heard: Instant,
    /// When it last echoed one of our nonces, which proves that both directions work.
    pub answered: Instant,
    /// The counter of the datagram that brought the announcement.
    pub announced: u64,
    pub announcement: Option<Announcement>,
    /// The member has a newer statement that this node has not received.
    pub missed: bool,
    /// The source address of its latest datagram that was not forwarded.
    pub source: Option<SocketAddr>,
    /// No probe has timed out since that datagram.
    pub direct: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub record: Arc<Record>,
    pub accused: Option<ReportedVerdict>,
    /// Known only from an earlier run. It counts as dead until confirmed, and is left out of exchanges.
    pub unheard: bool,
    /// The local health it reports.
    pub health: u8,
    pub session: Option<Box<Session>>,
    /// A process that answered under this member's id, but turned out to have another key.
    pub namesake: Option<(u64, u64)>,
}

impl Member {
    pub fn new(record: Arc<Record>) -> Self {
        Self { record, accused: None, unheard: false, health: 0, session: None, namesake: None }
    }

    pub fn statement(&self) -> &Statement {
        self.record.statement()
    }

    pub fn id(&self) -> NodeId {
        self.statement().id
    }

    pub fn key_tag(&self) -> u64 {
        self.record.key_tag()
    }

    /// The source address of its datagrams, or else the address that it announces.
    pub fn addr(&self) -> SocketAddr {
        self.session.as_ref().and_then(|session| session.source).unwrap_or_else(|| self.announced_addr())
    }

    /// Whether [`Member::addr`] is known to work.
    pub fn is_direct(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.direct)
    }

    /// Takes a newer statement under the same key. If the member has moved, its last source address is void.
    pub fn update(&mut self, record: Arc<Record>) {
        let before = self.announced_addr();
        self.record = record;
        let now = self.announced_addr();
        if let Some(session) = self.session.as_mut().filter(|s| now != before && s.source != Some(now)) {
            (session.source, session.direct) = (None, false);
        }
    }

    pub fn announced_addr(&self) -> SocketAddr {
        let metadata = &self.statement().metadata;
        SocketAddr::new(metadata.addr, metadata.gossip_port)
    }

    /// Its state in the view. A silent member that owned nothing does not become an owner by being suspected.
    pub fn state(&self) -> State {
        match (self.accused.map(|a| a.verdict), self.statement().state) {
            (_, own @ (State::Left | State::Dead)) => own,
            _ if self.unheard => State::Dead,
            (Some(State::Dead), _) => State::Dead,
            (Some(_), State::Alive) => State::Suspect,
            (_, own) => own,
        }
    }

    /// The accusation against the member, if it is still only a suspicion.
    pub fn suspicion(&self) -> Option<ReportedVerdict> {
        self.accused.filter(|a| a.verdict == State::Suspect)
    }

    /// Whether one of these updates is a statement by its node id and another key.
    pub fn is_contradicted_by(&self, updates: &[Update]) -> bool {
        let known = self.statement();
        let differs = |said: &Statement| said.id == known.id && said.metadata.key != known.metadata.key;
        updates.iter().any(|update| match update {
            Update::Claim(claim) => claim.statement().is_ok_and(|said| differs(&said)),
            _ => false,
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Members {
    slots: Vec<Option<Member>>,
    free: Vec<Slot>,
    /// Sorted by id. The ids are stored inline, so a binary search reads no other memory.
    order: Vec<(NodeId, Slot)>,
    reachable: usize,
    dead: BTreeSet<Slot>,
}

impl Members {
    fn position(&self, id: &NodeId) -> Result<usize, usize> {
        self.order.binary_search_by(|(known, _)| known.cmp(id))
    }

    fn at(&self, slot: Slot) -> &Member {
        self.slots[slot as usize].as_ref().expect("the order holds occupied slots")
    }

    pub fn find(&self, id: &NodeId) -> Option<(Slot, &Member)> {
        let (_, slot) = self.order[self.position(id).ok()?];
        Some((slot, self.at(slot)))
    }

    pub fn get(&self, slot: Slot) -> Option<&Member> {
        self.slots.get(slot as usize)?.as_ref()
    }

    /// Mutable access for changes that do not affect the state, such as sessions and health.
    pub fn session_mut(&mut self, slot: Slot) -> Option<&mut Member> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    /// Records that a member answered this node.
    pub fn note_answer(&mut self, slot: Slot, now: Instant) {
        if let Some(session) = self.session_mut(slot).and_then(|m| m.session.as_mut()) {
            session.answered = now;
        }
    }

    /// Changes a member and updates the counts by state.
    pub fn change(&mut self, slot: Slot, change: impl FnOnce(&mut Member)) {
        let Some(member) = self.session_mut(slot) else { return };
        let before = member.state();
        change(member);
        let after = member.state();
        self.recount(slot, Some(before), Some(after));
    }

    /// Updates the counts after a change of state. `None` means that the member is not in the table.
    fn recount(&mut self, slot: Slot, before: Option<State>, after: Option<State>) {
        let reachable = |state: Option<State>| usize::from(state.is_some_and(State::is_reachable));
        self.reachable = self.reachable + reachable(after) - reachable(before);
        if after == Some(State::Dead) {
            self.dead.insert(slot);
        } else {
            self.dead.remove(&slot);
        }
        debug_assert!(self.reachable + self.dead.len() <= self.len(), "no member is counted twice");
    }

    /// Adds a member whose id is not in the table.
    pub fn insert(&mut self, member: Member) -> Slot {
        let id = member.id();
        let state = member.state();
        let at = self.position(&id).expect_err("is not in the table");
        let slot = if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(member);
            slot
        } else {
            self.slots.push(Some(member));
            Slot::try_from(self.slots.len() - 1).expect("the table is bounded")
        };
        self.order.insert(at, (id, slot));
        debug_assert_eq!(self.order.len() + self.free.len(), self.slots.len(), "a slot is used or free");
        self.recount(slot, None, Some(state));
        slot
    }

    pub fn remove(&mut self, slot: Slot) {
        let Some(member) = self.get(slot) else { return };
        let id = member.id();
        let state = member.state();
        let at = self.position(&id).expect("is in the table");
        self.order.remove(at);
        self.slots[slot as usize] = None;
        self.free.push(slot);
        self.recount(slot, Some(state), None);
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// The number of other members that are not dead and have not left.
    pub const fn reachable(&self) -> usize {
        self.reachable
    }

    /// The dead members, in no meaningful order.
    pub const fn dead(&self) -> &BTreeSet<Slot> {
        &self.dead
    }

    /// All members, ordered by node id.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &Member)> {
        self.order.iter().map(|(_, slot)| (*slot, self.at(*slot)))
    }

    /// Up to `count` different random members that satisfy `wanted`.
    pub fn choose(
        &self,
        rng: &mut fastrand::Rng,
        count: usize,
        wanted: impl Fn(Slot, &Member) -> bool,
    ) -> Vec<Slot> {
        if self.order.len() <= 64 {
            let mut all: Vec<Slot> = self.iter().filter(|(s, m)| wanted(*s, m)).map(|(s, _)| s).collect();
            rng.shuffle(&mut all);
            all.truncate(count);
            return all;
        }
        let mut chosen = Vec::with_capacity(count);
        for _ in 0..count * 8 + 32 {
            let (_, slot) = self.order[rng.usize(..self.order.len())];
            if !chosen.contains(&slot) && wanted(slot, self.at(slot)) {
                chosen.push(slot);
                if chosen.len() == count {
                    break;
                }
            }
        }
        chosen
    }
}
