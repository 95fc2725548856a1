//! Applies membership updates, by these rules of precedence:
//!
//! - A claim (a statement signed by its subject) with a higher incarnation replaces everything earlier.
//! - An accusation applies to the incarnation that it names and to lower ones. Suspect overrides alive, and dead
//!   overrides suspect. The subject refutes it with a higher incarnation.
//! - Another key can take over a node id only from a member that is dead or has left. It needs a higher incarnation, so
//!   that the predecessor's statements never apply again. A node that still sees the predecessor alive suspects it.

use std::sync::Arc;
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::broadcast::Subject;
use super::config::{MAX_JUMP, MAX_MEMBERS};
use super::member::{Member, ReportedVerdict, Slot};
use super::{Event, Swim};
use crate::wire::gossip::{Accusation, Claim, Record, Statement, Update};

/// About this many of the members that receive a new suspicion probe the suspect themselves.
const CONFIRMERS: f64 = 6.0;

impl Swim {
    pub(super) fn apply_update(&mut self, now: Instant, update: Update) {
        match update {
            Update::Claim(claim) => self.apply_claim(now, claim, true),
            Update::Accusation(accusation) => self.apply_accusation(now, accusation),
            Update::Unknown => {}
        }
    }

    /// Changes a member, updates its suspicion and probing, and emits an event if its state, metadata or fitness changed.
    pub(super) fn transition(&mut self, slot: Slot, change: impl FnOnce(&mut Member)) {
        let Some((was, record)) = self.members.get(slot).map(|m| (m.state(), m.record.clone())) else {
            return;
        };
        self.members.change(slot, change);
        let Some(member) = self.members.get(slot) else { return };
        let node = member.id();
        let state = member.state();
        let moved = was != state || member.statement().changes_view_of(record.statement());
        if member.suspicion().is_none() || !state.is_reachable() {
            self.suspicions.end(slot);
        }
        if moved {
            if state.is_reachable() && !was.is_reachable() {
                self.probes.add(&mut self.rng, slot);
            }
            self.push_event(Event::MemberChanged { node, previous: Some(was), state });
        }
    }

    pub(super) fn apply_claim(&mut self, now: Instant, claim: Claim, spread: bool) {
        let Ok(statement) = claim.statement() else {
            self.counters.malformed += 1;
            return;
        };
        if statement.id == self.config.id {
            return self.handle_own_claim(claim, statement);
        }
        let Some((slot, member)) = self.members.find(&statement.id) else {
            return self.add_member(claim, statement, spread);
        };
        let old = member.statement();
        let incarnation = statement.incarnation;
        let same_key = old.metadata.key == statement.metadata.key;
        if same_key && old.incarnation == incarnation && member.unheard {
            return self.transition(slot, |m| m.unheard = false);
        }
        if incarnation <= old.incarnation {
            return;
        }
        if !same_key && member.state().is_reachable() {
            // The members that accepted the new key saw this member die. An indirect probe cannot check that, because
            // the helpers would reach the new node.
            if !self.has_answered_lately(now, member) {
                self.suspect_as_replaced(now, slot);
            }
            return;
        }
        if same_key && incarnation - old.incarnation > MAX_JUMP {
            self.counters.forged += 1;
            return;
        }
        let Some(record) = self.verify(claim, statement) else { return };
        let news = Update::of(&record).to_bytes();
        self.transition(slot, |m| {
            if same_key {
                m.update(record);
                m.unheard = false;
                m.accused = m.accused.filter(|a| a.incarnation >= incarnation);
            } else {
                *m = Member::new(record);
            }
        });
        if spread {
            self.broadcasts.push(Subject::Member(slot), news);
        }
    }

    /// Checks a signature, and counts it if it is forged.
    pub(super) fn verify(&mut self, claim: Claim, statement: Statement) -> Option<Arc<Record>> {
        let record = claim.verify(statement).ok();
        self.counters.forged += u64::from(record.is_none());
        record
    }

    fn add_member(&mut self, claim: Claim, statement: Statement, spread: bool) {
        let Some(record) = self.verify(claim, statement) else { return };
        if self.members.len() >= MAX_MEMBERS {
            let gone = self.members.iter().find(|(_, m)| !m.state().is_reachable()).map(|(slot, _)| slot);
            let Some(slot) = gone else { return };
            self.drop_member(slot);
        }
        let news = Update::of(&record).to_bytes();
        let node = record.statement().id;
        let state = record.statement().state;
        let slot = self.members.insert(Member::new(record));
        if state.is_reachable() {
            self.probes.add(&mut self.rng, slot);
            if spread {
                self.broadcasts.push(Subject::Member(slot), news);
            }
        }
        self.push_event(Event::MemberChanged { node, previous: None, state });
    }

    pub(super) fn apply_accusation(&mut self, now: Instant, accusation: Accusation) {
        let Accusation { subject, key, incarnation, verdict, accusers } = accusation;
        if subject == self.config.id {
            return self.refute(key, incarnation);
        }
        let Some((slot, member)) = self.members.find(&subject) else { return };
        let own = member.statement();
        let holds = key == member.key_tag()
            && incarnation >= own.incarnation
            && incarnation - own.incarnation <= MAX_JUMP;
        if !holds || !own.state.is_reachable() || member.accused.is_some_and(|a| a.verdict == State::Dead) {
            return;
        }
        // A member that answered this node within the trust window only has to learn of the accusation. A verdict that
        // it is dead therefore counts as a suspicion.
        let doubtful = self.has_answered_lately(now, member) && !member.unheard;
        if verdict == State::Dead && !doubtful {
            self.declare_dead(slot, incarnation, accusers);
        } else if !member.unheard
            && self.accuse(now, slot, incarnation, &accusers)
            && self.rng.f64() * (self.members.reachable() as f64) < CONFIRMERS
        {
            self.start_probe(now, slot);
        }
    }

    /// How long a member's direct answer overrides a verdict that it is dead.
    pub(super) fn trust_window(&self) -> Duration {
        self.config.suspicion_bounds(self.members.reachable() + 1).0
    }

    fn has_answered_lately(&self, now: Instant, member: &Member) -> bool {
        member.session.as_ref().is_some_and(|session| now.since(session.answered) < self.trust_window())
    }

    /// Suspects a member on this node's own evidence.
    pub(super) fn suspect(&mut self, now: Instant, slot: Slot) {
        let Some(member) = self.members.get(slot).filter(|m| m.state().is_reachable()) else { return };
        let incarnation = member.statement().incarnation;
        self.accuse(now, slot, incarnation, &[self.config.id]);
    }

    /// Suspects a member whose id another key has claimed. Nobody who has accepted that key can confirm the suspicion, so the
    /// claim counts as all confirmations.
    pub(super) fn suspect_as_replaced(&mut self, now: Instant, slot: Slot) {
        self.suspect(now, slot);
        self.suspicions.confirm_fully(now, slot);
    }

    /// Starts a suspicion, or confirms an open one. Returns whether it is new.
    fn accuse(&mut self, now: Instant, slot: Slot, incarnation: u64, accusers: &[NodeId]) -> bool {
        let Some(member) = self.members.get(slot) else { return false };
        if let Some(accused) = member.suspicion() {
            let raised = incarnation > accused.incarnation;
            if raised {
                self.members.change(slot, |m| m.accused = Some(ReportedVerdict { incarnation, ..accused }));
            }
            if self.suspicions.confirm(slot, accusers) || raised {
                self.spread_accusation(slot);
            }
            return false;
        }
        let members = self.members.reachable() + 1;
        let (least, most) = self.config.suspicion_bounds(members);
        // The timeout is longer if this node or the suspect is overloaded. A healthy cluster is not slowed down.
        let patience = 1.0 + f64::from(self.health.value().max(member.health)) / 2.0;
        let bounds = (least.mul_f64(patience), most.mul_f64(patience));
        self.suspicions.start(now, slot, accusers, bounds, members.saturating_sub(3));
        self.transition(slot, |m| m.accused = Some(ReportedVerdict { verdict: State::Suspect, incarnation }));
        self.spread_accusation(slot);
        true
    }

    fn spread_accusation(&mut self, slot: Slot) {
        let accusation = self.members.get(slot).and_then(|m| self.accusation(slot, m));
        if let Some(accusation) = accusation {
            self.broadcasts.push(Subject::Member(slot), Update::Accusation(accusation).to_bytes());
        }
    }

    /// Declares a suspect dead when its timer expires, unless it has answered this node recently.
    pub(super) fn expire_suspicion(&mut self, now: Instant, slot: Slot) {
        let member = self.members.get(slot).and_then(|m| Some((m, m.accused?)));
        let Some((member, accused)) = member else { return self.suspicions.end(slot) };
        debug_assert_eq!(accused.verdict, State::Suspect, "only a suspect has a running timer");
        let trusted = member.session.as_ref().map(|s| s.answered + self.trust_window());
        // Compare instants, which are whole microseconds. A suspicion postponed until `now` would be due again in an
        // endless loop.
        if let Some(until) = trusted.filter(|until| *until > now) {
            // The suspect still answers, so it will receive the accusation and can refute it.
            return self.suspicions.set_deadline(slot, until);
        }
        let accusers = self.suspicions.accusers(slot).to_vec();
        self.declare_dead(slot, accused.incarnation, accusers);
    }

    /// Marks a member dead, and broadcasts the verdict with its accusers.
    fn declare_dead(&mut self, slot: Slot, incarnation: u64, accusers: Vec<NodeId>) {
        self.transition(slot, |m| {
            m.accused = Some(ReportedVerdict { verdict: State::Dead, incarnation });
            m.unheard = false;
        });
        if let Some(accusation) = self.members.get(slot).and_then(|m| self.accusation(slot, m)) {
            let news = Update::Accusation(Accusation { accusers, ..accusation });
            self.broadcasts.push(Subject::Member(slot), news.to_bytes());
        }
    }
}
