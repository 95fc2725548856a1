//! What this node says of itself, and what it answers to those who say otherwise.

use std::net::{IpAddr, Ipv4Addr};

use kepler_types::view::{MAX_RELAYS, Metadata, State};

use super::broadcast::Subject;
use super::config::MAX_JUMP;
use super::outbound::Extras;
use super::{Event, Swim};
use crate::wire::gossip::{Claim, MAX_INCARNATION, Message, Record, Statement, Update};

/// Members that hear of a refutation at once.
const REFUTE_FANOUT: usize = 6;

/// Members told of a goodbye directly.
const FAREWELLS: usize = 16;

impl Swim {
    /// Admitted and caught up (`alive`), or not (`joining`). Changes nothing for a node that is leaving.
    pub fn set_ready(&mut self, ready: bool) {
        self.ready = ready;
        if self.me.statement().state != State::Leaving {
            self.stay();
        }
    }

    /// Changes what this node says of itself; its key stays.
    pub fn set_metadata(&mut self, metadata: Metadata) {
        let key = self.me.statement().metadata.key;
        self.speak(|own| own.metadata = Metadata { key, ..metadata });
    }

    /// Announces another address, and the machine's own if that is a router's.
    pub fn set_addr(&mut self, addr: IpAddr, local: Option<Ipv4Addr>) {
        self.speak(|own| (own.metadata.addr, own.metadata.local) = (addr, local));
    }

    /// Announces the members that relay for this node, by the tags of their keys.
    pub fn set_relays(&mut self, mut relays: Vec<u64>) {
        relays.truncate(MAX_RELAYS);
        self.speak(|own| own.metadata.relays = relays);
    }

    /// Begins to leave: this node owns nothing from now on and drains what it has.
    pub fn leave(&mut self) {
        self.speak(|own| own.state = State::Leaving);
    }

    /// Calls a leave off: this node owns its share again, once it is ready.
    pub fn stay(&mut self) {
        let state = if self.ready { State::Alive } else { State::Joining };
        self.speak(|own| own.state = state);
    }

    /// Ends a leave. Some members are told at once; nothing more is done after that.
    pub fn left(&mut self) {
        self.say_goodbye(State::Left);
    }

    /// Says that this process ends. Nobody waits for a suspicion; a restart is a higher incarnation.
    pub fn announce_dead(&mut self) {
        self.say_goodbye(State::Dead);
    }

    /// Tells random members the last words; the machine does nothing after that.
    fn say_goodbye(&mut self, state: State) {
        if self.stopped {
            return;
        }
        self.speak(|own| own.state = state);
        self.urgent.clear();
        self.relaxed.clear();
        let chosen = self.choose(FAREWELLS);
        // Twice, as a datagram may be lost.
        for slot in chosen.iter().chain(&chosen) {
            if let Some((route, id)) = self.members.get(*slot).map(|m| (self.route(m), m.id())) {
                self.send(route, Some(id), Message::Gossip, Extras::INTRODUCTION);
            }
        }
        self.stopped = true;
    }

    /// Says something else of this node, if it is something else.
    fn speak(&mut self, change: impl FnOnce(&mut Statement)) {
        let mut statement = self.me.statement().clone();
        change(&mut statement);
        if statement != *self.me.statement() {
            self.sign(statement);
        }
    }

    /// Says the same with an incarnation greater than `incarnation`.
    pub(super) fn raise_above(&mut self, incarnation: u64) {
        self.sign(Statement { incarnation, ..self.me.statement().clone() });
    }

    /// Signs a statement under the next incarnation and begins to spread it.
    fn sign(&mut self, mut statement: Statement) {
        if self.stopped {
            return;
        }
        let previous = self.me.statement();
        statement.incarnation = (statement.incarnation.max(previous.incarnation) + 1).min(MAX_INCARNATION);
        let (was, state) = (previous.state, statement.state);
        let changed = was != state || previous.metadata != statement.metadata;
        self.me = Record::sign(&self.config.identity, statement);
        self.spread_own_word();
        if changed {
            self.push_event(Event::MemberChanged { node: self.config.id, previous: Some(was), state });
        }
    }

    pub(super) fn spread_own_word(&mut self) {
        self.broadcasts.push(Subject::Me, Update::of(&self.me).to_bytes());
    }

    /// Somebody repeats what this node, or one of the same name, once said.
    pub(super) fn hear_oneself(&mut self, claim: Claim, statement: Statement) {
        let own = self.me.statement();
        let incarnation = statement.incarnation;
        let other_key = statement.metadata.key != own.metadata.key;
        let louder = incarnation > own.incarnation || (other_key && incarnation == own.incarnation);
        if !louder || incarnation - own.incarnation > MAX_JUMP {
            return;
        }
        // This node said it before its disk was set back, or it is from a dead node that had this id before.
        if self.verify(claim, statement).is_some() {
            self.raise_above(incarnation);
        }
    }

    /// Others doubt this node, or who has this `key`: it says otherwise, louder.
    pub(super) fn refute(&mut self, key: u64, incarnation: u64) {
        let own = self.me.statement().incarnation;
        if key != self.me.key_tag() || self.stopped || incarnation > own + MAX_JUMP {
            return;
        }
        if incarnation >= own {
            self.health.worsen(1);
            self.raise_above(incarnation);
            self.push_event(Event::Refuted { incarnation: self.me.statement().incarnation });
        } else if !self.broadcasts.contains(Subject::Me) {
            // It was answered already, but whoever accuses has not heard the answer: perhaps nobody could at the
            // time.
            self.spread_own_word();
        } else {
            return;
        }
        self.gossip_to(REFUTE_FANOUT);
    }
}
