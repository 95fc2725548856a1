//! Outgoing roster requests: joining, liveness checks, fetching newer rosters, and spreading the current one.
//!
//! Pending requests are capped. A response is accepted once, and only from the member that got the request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Council;
use super::held::CurrentRoster;
use crate::roster::Phase;
use crate::roster::message::{Question, RING_VERSION, Request};
use crate::roster::paxos::Ballot;

/// After this time a request counts as failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The most pending requests.
const MAX_IN_FLIGHT: usize = 1024;
/// The most members that are remembered to have a later phase.
const MAX_AHEAD: usize = 64;
/// The time between retries of the same request to the same member.
const RETRY: Duration = Duration::from_millis(500);
/// How long members other than the proposer wait before they collect confirmations themselves.
const COLLECT_DELAY: Duration = Duration::from_secs(2);
/// The longest that a removed node waits for the members to receive its confirmation.
const SUCCEEDED_WITHIN: Duration = Duration::from_secs(30);
/// The most pending requests of one kind.
const WINDOW: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Hello,
    Join,
    Learn,
    Adopt(Phase),
    Prepare(Ballot),
    Accept(Ballot),
}

#[derive(Clone, Debug)]
pub(super) struct PendingRequest {
    pub(super) to: NodeId,
    pub(super) kind: Kind,
    pub(super) sent: Instant,
}

/// The council's pending requests, by id.
#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    by_id: BTreeMap<u64, PendingRequest>,
    next: u64,
    /// When each periodic request was last sent to each member.
    pub(super) asked: BTreeMap<(NodeId, Kind), Instant>,
}

impl PendingRequests {
    /// Registers a request and returns its id; `None` at the limit.
    fn begin(&mut self, now: Instant, to: NodeId, kind: Kind) -> Option<u64> {
        if self.by_id.len() >= MAX_IN_FLIGHT {
            return None;
        }
        let id = self.next;
        self.next += 1;
        self.by_id.insert(id, PendingRequest { to, kind, sent: now });
        Some(id)
    }

    /// Removes and returns the request that a response belongs to, if `from` was its receiver.
    pub(super) fn end(&mut self, id: u64, from: NodeId) -> Option<PendingRequest> {
        if self.by_id.get(&id).is_some_and(|it| it.to == from) { self.by_id.remove(&id) } else { None }
    }

    /// Removes and returns the requests that have timed out.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<PendingRequest> {
        let late = self.by_id.extract_if(.., |_, request| now.since(request.sent) >= REQUEST_TIMEOUT);
        late.map(|(_, request)| request).collect()
    }

    /// Whether a request of this kind is pending, to `to` or else to any member.
    fn any(&self, to: Option<&NodeId>, kind: Kind) -> bool {
        self.by_id.values().any(|it| to.is_none_or(|to| it.to == *to) && it.kind == kind)
    }

    fn count(&self, kind: Kind) -> usize {
        self.by_id.values().filter(|it| it.kind == kind).count()
    }
}

/// The roster phases that the other members are known to have.
#[derive(Debug, Default)]
pub(super) struct News {
    /// The members with a later phase than this node's. The roster is fetched from them.
    pub(super) ahead: BTreeMap<NodeId, Phase>,
    /// The latest phase that each member is known to have adopted.
    phases: BTreeMap<NodeId, Phase>,
    /// The members that have received this node's confirmation of the roster.
    pub(super) given: BTreeSet<NodeId>,
    /// Whether this node's proposal decided the roster. If so, it spreads the roster at once.
    pub(super) decider: bool,
    adopted_at: Instant,
}

impl News {
    pub(super) fn new(now: Instant) -> Self {
        Self { adopted_at: now, ..Self::default() }
    }

    /// Resets the state after this node has adopted a roster.
    pub(super) fn adopted(&mut self, now: Instant, phase: Phase) {
        self.reached(phase);
        self.phases.clear();
        self.given.clear();
        (self.decider, self.adopted_at) = (false, now);
    }

    /// Forgets the members that are no longer ahead of this node.
    pub(super) fn reached(&mut self, phase: Phase) {
        self.ahead.retain(|_, theirs| *theirs > phase);
    }

    /// Records that a member has a later phase than this node.
    pub(super) fn note_ahead(&mut self, node: NodeId, phase: Phase) {
        if self.ahead.len() < MAX_AHEAD || self.ahead.contains_key(&node) {
            self.ahead.insert(node, phase);
        }
    }

    /// Records that a member has adopted `phase`.
    pub(super) fn confirmed(&mut self, node: NodeId, phase: Phase) {
        let known = self.phases.entry(node).or_insert(phase);
        *known = phase.max(*known);
    }

    fn has(&self, node: &NodeId, phase: Phase) -> bool {
        self.phases.get(node).is_some_and(|known| *known >= phase)
    }
}

impl Council {
    pub(super) fn send(&mut self, to: NodeId, kind: Kind, question: Question) -> bool {
        debug_assert!(to != self.config.node, "a council handles its own part without a request");
        let Some(id) = self.pending.begin(self.now, to, kind) else { return false };
        let request = Request {
            number: self.number().unwrap_or(0),
            cluster: self.constants().map(|c| c.cluster),
            database: self.database,
            mark: self.mark,
            question,
        };
        self.outbox.push_back((to, id, request));
        true
    }

    /// Sends a request to each target whose pause has passed and that has none pending, up to [`WINDOW`] of this kind.
    fn ask(&mut self, targets: &[(NodeId, Duration)], kind: Kind, question: impl Fn(&Self) -> Question) {
        let mut room = WINDOW.saturating_sub(self.pending.count(kind));
        for (to, pause) in targets {
            let asked = self.pending.asked.get(&(*to, kind));
            let rested = asked.is_none_or(|at| self.now.since(*at) >= *pause);
            if room == 0 || !rested || self.pending.any(Some(to), kind) {
                continue;
            }
            let question = question(self);
            if self.send(*to, kind, question) {
                self.pending.asked.insert((*to, kind), self.now);
                room -= 1;
            }
        }
    }

    pub(super) fn dispatch(&mut self) {
        self.ask_for_admission();
        self.send_hellos();
        self.probe_strangers();
        let ahead: Vec<(NodeId, Duration)> = self.news.ahead.keys().map(|id| (*id, RETRY / 4)).collect();
        self.ask(&ahead, Kind::Learn, |_| Question::Learn);
        self.spread_roster();
    }

    fn ask_for_admission(&mut self) {
        // A removed member waits until the floor is known, because its confirmation may be needed.
        let waits = |held: &CurrentRoster| self.is_bound(held.roster()) || !held.phase().floor;
        let waits = self.held.as_ref().is_some_and(waits);
        if waits || self.next_join > self.now || self.presence.leaving() || self.pending.any(None, Kind::Join)
        {
            return;
        }
        let mut candidates: Vec<NodeId> = self.presence.reachable().collect();
        if let Some(held) = &self.held {
            let members = &held.roster().members;
            candidates.retain(|id| members.contains_key(id));
            if candidates.is_empty() {
                candidates = members.keys().filter(|id| **id != self.config.node).copied().collect();
            }
        }
        if let Some(to) = self.rng.choice(candidates) {
            self.next_join = self.now + RETRY + RETRY.mul_f64(self.rng.f64());
            let question = Question::Join {
                entry: self.entry(),
                replication_factor: self.config.replication_factor,
                ring_version: RING_VERSION,
            };
            self.send(to, Kind::Join, question);
        }
    }

    /// Sends `Hello` to the members. Their responses prove this database, and keep this node from becoming silent.
    fn send_hellos(&mut self) {
        let Some(held) = &self.held else { return };
        let silent = self.is_silent(held);
        let ping = self.ping_interval();
        let pause = |id: &NodeId| {
            let eager = silent || !self.proof.proved && !self.proof.has_agreed(id);
            if eager { RETRY.min(ping) } else { ping }
        };
        let others = held.roster().members.keys().filter(|id| **id != self.config.node);
        let targets: Vec<(NodeId, Duration)> = others.map(|id| (*id, pause(id))).collect();
        let nonce = self.proof.nonce;
        self.ask(&targets, Kind::Hello, |_| Question::Hello { nonce });
    }

    /// A sole member checks whether the nodes that it can reach already have a cluster.
    fn probe_strangers(&mut self) {
        let Some(held) = &self.held else { return };
        if held.roster().members.len() > 1 || self.next_probe > self.now {
            return;
        }
        let strangers: Vec<NodeId> = self.presence.reachable().collect();
        if let Some(to) = self.rng.choice(strangers) {
            self.next_probe = self.now + RETRY * 2;
            let nonce = self.proof.nonce;
            self.send(to, Kind::Hello, Question::Hello { nonce });
        }
    }

    /// Whether this node decided the roster and is still retrying members that lack it.
    pub(super) fn is_spreading_roster(&self) -> bool {
        let Some(held) = self.held.as_ref().filter(|_| self.news.decider) else { return false };
        let phase = held.phase();
        let mut all = held.roster().members.keys().chain(held.floor.previous.members.keys());
        self.now.since(self.news.adopted_at) < REQUEST_TIMEOUT * 6
            && all.any(|id| *id != self.config.node && !self.news.has(id, phase))
    }

    /// Whether a removed node may stop. The floor may need its confirmation if other members are down. So it waits
    /// until a member knows the floor, all reachable members have the confirmation, or [`SUCCEEDED_WITHIN`] has passed.
    pub fn is_succeeded(&self) -> bool {
        let Some(held) = &self.held else { return true };
        // Later rosters do not need its confirmation.
        let rests = held.floor.previous.members.contains_key(&self.config.node);
        let members = &held.roster().members;
        let known = Phase { number: held.number(), floor: true };
        let mut here = self.presence.reachable().filter(|id| members.contains_key(id)).peekable();
        !rests
            || members.keys().any(|id| self.news.has(id, known))
            || here.peek().is_some() && here.all(|id| self.news.given.contains(&id))
            || self.now.since(self.news.adopted_at) >= SUCCEEDED_WITHIN
    }

    /// Sends the roster to the members that lack it, and collects confirmations for its floor.
    fn spread_roster(&mut self) {
        let telling = self.is_spreading_roster();
        let caught_up = self.is_caught_up();
        let Some(held) = &self.held else { return };
        let phase = held.phase();
        let previous = &held.floor.previous;
        let collecting = match held.floor.known_at {
            None => self.news.decider || self.now.since(self.news.adopted_at) >= COLLECT_DELAY,
            // The known floor may contain dots that no member has any more. Another valid floor may not.
            Some(at) => !caught_up && self.now.since(at) >= COLLECT_DELAY,
        };
        let mut targets: Vec<(NodeId, Duration)> = Vec::new();
        if collecting {
            let missing: Vec<NodeId> = held.floor.missing().copied().collect();
            targets.extend(missing.iter().map(|id| (*id, RETRY)));
            // Members that have confirmed are asked again, to refresh their lists of silent members.
            let again = (self.ping_interval() * 2).max(RETRY);
            let confirmed = previous.members.keys().filter(|id| !missing.contains(id));
            targets.extend(confirmed.map(|id| (*id, again)));
        }
        if telling {
            let all = held.roster().members.keys().chain(previous.members.keys());
            let untold = all.filter(|id| !self.news.has(id, phase));
            targets.extend(untold.map(|id| (*id, RETRY)));
        }
        targets.retain(|(id, _)| *id != self.config.node);
        self.ask(&targets, Kind::Adopt(phase), Self::adopt_question);
    }

    fn adopt_question(&self) -> Question {
        match &self.held {
            Some(held) => Question::Adopt { decided: held.decided.clone(), floor: held.floor.known.clone() },
            None => Question::Learn,
        }
    }
}
