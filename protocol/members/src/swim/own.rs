//! This node's own statement, and the refutation of accusations against it.

use std::net::{IpAddr, Ipv4Addr};

use kepler_types::fitness::Fitness;
use kepler_types::time::UnixMillis;
use kepler_types::view::{MAX_RELAYS, Metadata, State};

use super::broadcast::Subject;
use super::config::MAX_JUMP;
use super::outbound::Extras;
use super::{Event, Swim};
use crate::wire::gossip::{Claim, MAX_INCARNATION, Message, Record, Statement, Update};

/// The number of members that a refutation is sent to immediately.
const REFUTE_FANOUT: usize = 6;

/// The number of members that a stopping node notifies directly.
const FAREWELLS: usize = 16;

impl Swim {
    /// Announces `alive` if the node is admitted and caught up, otherwise `joining`. A leaving node stays `leaving`.
    pub fn set_ready(&mut self, ready: bool) {
        self.ready = ready;
        if self.me.statement().state != State::Leaving {
            self.stay();
        }
    }

    /// Announces new metadata. The key cannot change.
    pub fn set_metadata(&mut self, metadata: Metadata) {
        let key = self.me.statement().metadata.key;
        self.update_statement(|own| own.metadata = Metadata { key, ..metadata });
    }

    /// Announces a new address. `local` is the machine's own address if `addr` belongs to a router.
    pub fn set_addr(&mut self, addr: IpAddr, local: Option<Ipv4Addr>) {
        self.update_statement(|own| (own.metadata.addr, own.metadata.local) = (addr, local));
    }

    /// Announces the members that relay for this node, by the tags of their keys.
    pub fn set_relays(&mut self, mut relays: Vec<u64>) {
        relays.truncate(MAX_RELAYS);
        self.update_statement(|own| own.metadata.relays = relays);
    }

    /// Announces the address with which this node would answer for the cluster's local name.
    pub fn set_name_offer(&mut self, offer: Option<Ipv4Addr>) {
        self.update_statement(|own| own.name_offer = offer);
    }

    /// Announces this node's verdict on itself.
    pub fn set_fitness(&mut self, fitness: Fitness) {
        self.update_statement(|own| own.fitness = fitness);
    }

    /// Pauses or resumes gossip. To the others a paused node is dead, with a hung disk as the cause. Its own view stands
    /// still, as that of a frozen process does.
    pub fn set_paused(&mut self, is_paused: bool) {
        if self.stopped || is_paused == self.paused.is_some() {
            return;
        }
        if !is_paused {
            self.paused = None;
            return self.broadcast_own_statement();
        }
        let own = self.me.statement().clone();
        let incarnation = (own.incarnation + 1).min(MAX_INCARNATION);
        let pause = Statement { incarnation, state: State::Dead, fitness: Fitness::HungDisk, ..own };
        let running = std::mem::replace(&mut self.me, Record::sign(&self.config.identity, pause));
        self.send_farewells();
        self.paused = Some(std::mem::replace(&mut self.me, running));
        self.raise_above(incarnation);
    }

    /// Starts a decommission: this node gives up its ring tokens and drains its data.
    pub fn leave(&mut self) {
        self.update_statement(|own| own.state = State::Leaving);
    }

    /// Cancels a decommission: this node returns to the ring once it is ready.
    pub fn stay(&mut self) {
        let state = if self.ready { State::Alive } else { State::Joining };
        self.update_statement(|own| own.state = state);
    }

    /// Completes a decommission: notifies some members and stops the state machine.
    pub fn left(&mut self) {
        self.announce_stop(State::Left, None);
    }

    /// Announces that this process stops, so that peers need no suspicion timeout. A restart has a higher incarnation.
    /// `stopped_at` is the time of a stop on request, and `None` after a failure.
    pub fn announce_dead(&mut self, stopped_at: Option<UnixMillis>) {
        self.announce_stop(State::Dead, stopped_at);
    }

    /// Sends the final statement to random members and stops the state machine.
    fn announce_stop(&mut self, state: State, stopped_at: Option<UnixMillis>) {
        if self.stopped {
            return;
        }
        self.update_statement(|own| {
            own.state = state;
            own.stopped_at = stopped_at;
            own.fitness = Fitness::Fit;
        });
        self.paused = None;
        self.send_farewells();
        self.stopped = true;
    }

    /// Sends this node's statement to random members, in place of all that is queued.
    fn send_farewells(&mut self) {
        self.urgent.clear();
        self.relaxed.clear();
        let chosen = self.choose(FAREWELLS);
        // Twice, as a datagram may be lost.
        for slot in chosen.iter().chain(&chosen) {
            if let Some((route, id)) = self.members.get(*slot).map(|m| (self.route(m), m.id())) {
                self.send(route, Some(id), Message::Gossip, Extras::INTRODUCTION);
            }
        }
    }

    /// Applies `change` to this node's statement, and signs the result if it differs.
    fn update_statement(&mut self, change: impl FnOnce(&mut Statement)) {
        let mut statement = self.me.statement().clone();
        change(&mut statement);
        if statement != *self.me.statement() {
            self.sign(statement);
        }
    }

    /// Signs the current statement again with an incarnation greater than `incarnation`.
    pub(super) fn raise_above(&mut self, incarnation: u64) {
        self.sign(Statement { incarnation, ..self.me.statement().clone() });
    }

    /// Signs a statement under the next incarnation and begins to spread it.
    fn sign(&mut self, mut statement: Statement) {
        if self.stopped {
            return;
        }
        debug_assert!(statement.state != State::Suspect, "peers reject a node that suspects itself");
        let previous = self.me.statement();
        statement.incarnation = (statement.incarnation.max(previous.incarnation) + 1).min(MAX_INCARNATION);
        let was = previous.state;
        let state = statement.state;
        let changed = was != state || statement.changes_view_of(previous);
        self.me = Record::sign(&self.config.identity, statement);
        self.broadcast_own_statement();
        if changed {
            self.push_event(Event::MemberChanged { node: self.config.id, previous: Some(was), state });
        }
    }

    pub(super) fn broadcast_own_statement(&mut self) {
        self.broadcasts.push(Subject::Me, Update::of(&self.me).to_bytes());
    }

    /// Handles a received statement that bears this node's id.
    pub(super) fn handle_own_claim(&mut self, claim: Claim, statement: Statement) {
        let own = self.me.statement();
        let incarnation = statement.incarnation;
        // A peer keeps the first of two statements with one incarnation, so a tie must be outbid too.
        let is_tie = incarnation == own.incarnation && claim != *self.me.claim();
        let louder = incarnation > own.incarnation || is_tie;
        if !louder || incarnation - own.incarnation > MAX_JUMP {
            return;
        }
        // The statement is from before this node's disk was restored, or from a dead node that had the same id.
        if self.verify(claim, statement).is_some() {
            self.raise_above(incarnation);
        }
    }

    /// Refutes an accusation against this node by broadcasting a higher incarnation. One against another `key` is
    /// ignored.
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
            // The accusation is already refuted, but the accuser has missed that, perhaps in a partition.
            self.broadcast_own_statement();
        } else {
            return;
        }
        self.gossip_to(REFUTE_FANOUT);
    }
}
