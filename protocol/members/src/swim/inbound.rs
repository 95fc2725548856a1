//! Incoming datagrams: authentication, replay protection, and the handling of each message.

use std::net::SocketAddr;
use std::time::Duration;

use kepler_catalog::roster::Phase;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::health::MAX_HEALTH;
use super::member::{Session, Slot};
use super::outbound::Extras;
use super::route::Route;
use super::session::{CHALLENGE_LIFE, Purpose, ReceivedPacket};
use super::{Event, Swim};
use crate::wire::gossip::{Message, Packet};
use crate::wire::seal::{Header, Window};

/// The most round-trip samples that are kept for [`Swim::take_round_trips`].
const MAX_ROUND_TRIPS: usize = 256;

/// After this much silence a lower epoch or a much lower counter may replace a session. So neither a forged high epoch nor
/// a rollback of its machine locks a member out.
const SESSION_REST: Duration = Duration::from_secs(5);

/// The minimum time between two [`Event::IdInUse`] events.
const REFUSAL_REST: Duration = Duration::from_secs(10);

/// Datagrams that were dropped, by reason, and other counts, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub accepted: u64,
    /// Passed on to another member.
    pub forwarded: u64,
    /// Failed decryption or authentication.
    pub unopened: u64,
    /// Addressed to another node, or reflected back to this one.
    pub misaddressed: u64,
    /// Decrypted, but could not be parsed.
    pub malformed: u64,
    /// Received before, or sent by an earlier process.
    pub replayed: u64,
    /// Sent by another cluster.
    pub foreign: u64,
    /// Statements with an invalid signature or too large a jump of the incarnation.
    pub forged: u64,
    /// Timers that fired so late that open probes were abandoned.
    pub stalls: u64,
}

enum SenderStatus {
    Member(Slot),
    Replayed,
    Stranger,
}

impl Swim {
    /// Handles a datagram. One that is unauthenticated, misaddressed or replayed only increments a counter.
    pub fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        if self.stopped || self.paused.is_some() {
            return;
        }
        self.notice_backlog(now);
        let Ok((header, plain)) = self.sealer.open(datagram) else {
            self.counters.unopened += 1;
            return;
        };
        let me = self.config.id;
        if header.sender == me {
            self.counters.misaddressed += 1;
            return;
        }
        let Ok((packet, updates)) = Packet::decode(&plain) else {
            self.counters.malformed += 1;
            return;
        };
        let addressed = match header.receiver {
            Some(receiver) => receiver == me || packet.via == Some(me),
            None => matches!(packet.message, Message::Ping { .. }),
        };
        if !addressed {
            self.counters.misaddressed += 1;
            return;
        }
        if let Some(cluster) = packet.cluster.filter(|cluster| self.is_foreign(*cluster)) {
            self.counters.foreign += 1;
            let roster = packet.announcement.map_or(0, |said| Phase::from_wire(said.roster).number);
            return self.push_event(Event::ForeignCluster { node: header.sender, from, cluster, roster });
        }
        let received =
            ReceivedPacket { from: Route { addr: from, via: packet.via }, header, packet, updates };
        match (self.classify_sender(now, &header), header.receiver.filter(|receiver| *receiver != me)) {
            (SenderStatus::Replayed, _) => self.counters.replayed += 1,
            (SenderStatus::Member(slot), None) => self.handle_packet(now, slot, received),
            (SenderStatus::Stranger, None) => self.handle_stranger(now, received),
            (SenderStatus::Member(_), Some(receiver)) => self.forward(&receiver, datagram),
            (SenderStatus::Stranger, Some(_)) => self.counters.misaddressed += 1,
        }
    }

    fn classify_sender(&mut self, now: Instant, header: &Header) -> SenderStatus {
        let slot = self.members.find(&header.sender).map(|(slot, _)| slot);
        let member = slot.and_then(|slot| Some((slot, self.members.session_mut(slot)?.session.as_mut()?)));
        let Some((slot, session)) = member else { return SenderStatus::Stranger };
        let is_resting = now.since(session.heard) >= SESSION_REST;
        if session.process == header.process() {
            if is_resting && session.window.has_passed(header.counter) {
                return SenderStatus::Stranger;
            }
            if !session.window.accept(header.counter) {
                return SenderStatus::Replayed;
            }
            session.heard = now;
            return SenderStatus::Member(slot);
        }
        let (epoch, _) = session.process;
        if header.epoch < epoch && !is_resting {
            return SenderStatus::Replayed;
        }
        SenderStatus::Stranger
    }

    /// Handles a datagram from a process without a session. If it echoes one of our nonces, it starts the session.
    fn handle_stranger(&mut self, now: Instant, received: ReceivedPacket) {
        let ReceivedPacket { from, header, packet, ref updates } = received;
        let sender = header.sender;
        if let Message::Refused { nonce } = packet.message {
            // Echoing a fresh nonce is proof enough for a refusal, even if we know the sender's id under another key.
            return self.handle_refusal(now, from, sender, nonce);
        }
        // The sender claims the id of a reachable member, but with another key.
        let is_usurper = self.members.find(&sender).is_some_and(|(_, member)| {
            let known = member.namesake == Some(header.process());
            member.state().is_reachable() && (known || member.is_contradicted_by(updates))
        });
        if is_usurper {
            if let Message::Ping { nonce } = packet.message {
                self.send_refusal(from, sender, nonce);
            }
            return;
        }
        let answered = match packet.message {
            Message::Ack { nonce } => self.nonces.answer(now, nonce, &sender).map(|purpose| (nonce, purpose)),
            _ => None,
        };
        let Some((nonce, purpose)) = answered else { return self.challenge(now, received) };
        for update in updates {
            self.apply_update(now, update.clone());
        }
        let Some((slot, member)) = self.members.find(&sender) else { return };
        if member.is_contradicted_by(updates) {
            // The sender's incarnation does not exceed that of the id's previous owner. The response carries that
            // owner's last statement, so the sender can retry with a higher incarnation.
            return self.answer_challenge(from, sender, packet.challenge, true);
        }
        let was_dead = member.state() == State::Dead;
        let session = Session {
            process: header.process(),
            window: Window::after(header.counter),
            heard: now,
            answered: now,
            announced: 0,
            announcement: None,
            missed: false,
            source: None,
            direct: false,
        };
        self.transition(slot, |m| {
            // The new session drops the announcement of the earlier process.
            m.session = Some(Box::new(session));
            m.unheard = false;
        });
        if let Some(earlier) = self.challenges.release(now, &header) {
            self.note_packet(slot, &earlier.header, &earlier.packet);
            earlier.updates.into_iter().for_each(|update| self.apply_update(now, update));
        }
        self.counters.accepted += 1;
        self.note_packet(slot, &header, &packet);
        self.note_latest(slot, from, &header, &packet);
        self.handle_answer(now, nonce, purpose, slot);
        self.answer_challenge(from, sender, packet.challenge, packet.unknown);
        if was_dead || !self.synced {
            self.push_event(Event::PushPull { to: sender });
        }
    }

    /// Challenges a process without a session to echo a fresh nonce. Its own ping or challenge is acknowledged.
    fn challenge(&mut self, now: Instant, received: ReceivedPacket) {
        let ReceivedPacket { from, header, packet, .. } = received;
        if !self.challenges.keep(now, received) {
            return;
        }
        let sender = header.sender;
        let until = now + CHALLENGE_LIFE;
        let nonce = self.nonces.ask(&mut self.rng, now, Some(sender), Purpose::Challenge, until);
        let answer = match (packet.message, packet.challenge) {
            (Message::Ping { nonce }, _) | (_, Some(nonce)) => Message::Ack { nonce },
            _ => Message::Gossip,
        };
        // A restarted member may not have this node's statement.
        let introduce = packet.unknown;
        let help = packet.newcomer;
        self.send(
            from,
            Some(sender),
            answer,
            Extras { news: false, introduce, help, challenge: Some(nonce) },
        );
    }

    /// Records the health and announcement of a trusted packet, unless a later packet has arrived.
    fn note_packet(&mut self, slot: Slot, header: &Header, packet: &Packet) {
        let Some(member) = self.members.session_mut(slot) else { return };
        let node = member.id();
        let Some(session) = member.session.as_mut().filter(|s| header.counter > s.announced) else { return };
        session.announced = header.counter;
        member.health = packet.health.min(MAX_HEALTH);
        if let Some(announcement) = packet.announcement
            && session.announcement != Some(announcement)
        {
            session.announcement = Some(announcement);
            self.push_event(Event::Announced { node, announcement });
        }
    }

    /// Notes where a member's latest packet came from, and whether this node has missed a statement of that member.
    fn note_latest(&mut self, slot: Slot, from: Route, header: &Header, packet: &Packet) {
        let Some(member) = self.members.session_mut(slot) else { return };
        let known = member.statement().incarnation as u16;
        // Ignore a packet that arrived out of order.
        if let Some(session) = member.session.as_mut().filter(|s| s.announced == header.counter) {
            session.missed = known != packet.latest;
            self.note_source(slot, from);
        }
    }

    fn handle_packet(&mut self, now: Instant, slot: Slot, received: ReceivedPacket) {
        let ReceivedPacket { from, header, packet, updates } = received;
        let sender = header.sender;
        self.counters.accepted += 1;
        self.note_packet(slot, &header, &packet);
        for update in &updates {
            self.apply_update(now, update.clone());
        }
        // The updates may have given the sender's slot to another member.
        let Some(member) = self.members.get(slot).filter(|m| m.id() == sender) else { return };
        if member.is_contradicted_by(&updates) {
            // The sender's first packets had no statement, so it was mistaken for the previous owner of its id. That
            // owner is probably gone. The sender's acks must not hide this from us or from our helpers.
            self.members.change(slot, |m| {
                m.session = None;
                m.namesake = Some(header.process());
            });
            self.suspect_as_replaced(now, slot);
            if let Message::Ping { nonce } = packet.message {
                self.send_refusal(from, sender, nonce);
            }
            return;
        }
        self.note_latest(slot, from, &header, &packet);
        match packet.message {
            Message::Ping { nonce } => {
                let news = Extras { help: packet.newcomer, ..Extras::NEWS };
                let extras = if packet.unknown { Extras::INTRODUCTION } else { news };
                self.send(from, Some(sender), Message::Ack { nonce }, extras);
            }
            Message::Ack { nonce } => {
                if packet.unknown && packet.challenge.is_none() {
                    self.send(from, Some(sender), Message::Gossip, Extras::INTRODUCTION);
                }
                if let Some(purpose) = self.nonces.answer(now, nonce, &sender) {
                    self.members.note_answer(slot, now);
                    self.handle_answer(now, nonce, purpose, slot);
                }
            }
            Message::PingReq { nonce, target } => {
                if let Some((target, _)) = self.members.find(&target) {
                    let purpose = Purpose::Relay { origin: sender, nonce };
                    self.ping_member(now, target, purpose, now + self.config.period * 8);
                }
                // The immediate nack tells the prober that this helper is reachable.
                self.send_to_member(slot, Message::Nack { nonce });
            }
            Message::Relayed { nonce } => {
                if self.probes.succeed(nonce).is_some() {
                    self.health.improve();
                }
            }
            Message::Nack { nonce } => self.probes.nack(nonce),
            Message::Refused { nonce } => self.handle_refusal(now, from, sender, nonce),
            Message::Gossip => {}
        }
        self.answer_challenge(from, sender, packet.challenge, packet.unknown);
    }

    /// Echoes the nonce of a challenge, if the packet had one.
    fn answer_challenge(&mut self, from: Route, sender: NodeId, nonce: Option<u64>, introduce: bool) {
        if let Some(nonce) = nonce {
            let extras = Extras { introduce, ..Extras::default() };
            self.send(from, Some(sender), Message::Ack { nonce }, extras);
        }
    }

    /// Acts on a nonce that a member echoed, according to its purpose.
    fn handle_answer(&mut self, now: Instant, nonce: u64, purpose: Purpose, slot: Slot) {
        match purpose {
            Purpose::Probe => {
                if let Some(sent) = self.probes.succeed(nonce) {
                    self.health.improve();
                    if self.round_trips.len() < MAX_ROUND_TRIPS {
                        self.round_trips.push(now.since(sent));
                    }
                }
            }
            Purpose::Relay { origin, nonce } => {
                if let Some((origin, _)) = self.members.find(&origin) {
                    self.send_to_member(origin, Message::Relayed { nonce });
                }
            }
            Purpose::Contact => {
                if let Some(member) = self.members.get(slot)
                    && (member.state() == State::Dead || !self.synced)
                {
                    let to = member.id();
                    self.push_event(Event::PushPull { to });
                }
            }
            Purpose::Challenge => {}
        }
    }

    /// Handles a member's response that another node owns this node's id.
    fn handle_refusal(&mut self, now: Instant, from: Route, sender: NodeId, nonce: u64) {
        let asked = self.nonces.answer(now, nonce, &sender).is_some();
        if asked && self.refused_at.is_none_or(|at| now.since(at) >= REFUSAL_REST) {
            self.refused_at = Some(now);
            self.push_event(Event::IdInUse { by: from.addr });
        }
    }
}
