//! Outgoing datagrams: piggybacked updates, gossip rounds, and attempts to reach dead members and seeds.

use std::net::SocketAddr;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::broadcast::Subject;
use super::config::FANOUT;
use super::member::{Member, Slot};
use super::route::Route;
use super::session::Purpose;
use super::{Event, Swim, Transmit};
use crate::wire::gossip::{Accusation, MAX_UPDATES, Message, Packet, Record, Update};

/// The capacity of each of the two send queues.
const MAX_QUEUE: usize = 4_096;

/// What a packet carries beside its message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extras {
    /// Piggyback broadcasts. Handshake packets do not, or one member would use up many of a broadcast's limited
    /// transmissions.
    pub news: bool,
    /// Include this node's statement, for a receiver that may lack it.
    pub introduce: bool,
    /// Include the statements of random members, for a joining node.
    pub help: bool,
    /// A nonce that the receiver must echo to prove that it is live.
    pub challenge: Option<u64>,
}

impl Extras {
    /// What most packets carry.
    pub const NEWS: Self = Self { news: true, introduce: false, help: false, challenge: None };
    /// For a receiver that lacks this node's latest statement.
    pub const INTRODUCTION: Self = Self { news: false, introduce: true, help: false, challenge: None };
}

impl Swim {
    /// Sends to a member by its best route.
    pub(super) fn send_to_member(&mut self, slot: Slot, message: Message) {
        let Some(member) = self.members.get(slot) else { return };
        self.send(self.route(member), Some(member.id()), message, Extras::NEWS);
    }

    /// Pings a member on each of its routes; returns the nonce that its answer will bring.
    pub(super) fn ping_member(
        &mut self,
        now: Instant,
        slot: Slot,
        purpose: Purpose,
        until: Instant,
    ) -> Option<u64> {
        let member = self.members.get(slot)?;
        let id = member.id();
        let routes = self.routes(member);
        let nonce = self.nonces.ask(&mut self.rng, now, Some(id), purpose, until);
        // Broadcasts are sent a bounded number of times, so routes that probably lead nowhere get none.
        let best = self.route(member);
        for route in routes {
            let extras = if route == best { Extras::NEWS } else { Extras::default() };
            self.send(route, Some(id), Message::Ping { nonce }, extras);
        }
        Some(nonce)
    }

    /// Pings a seed, whose node id is not known.
    fn ping_seed(&mut self, now: Instant, addr: SocketAddr, until: Instant) {
        let nonce = self.nonces.ask(&mut self.rng, now, None, Purpose::Contact, until);
        self.send(Route::direct(addr), None, Message::Ping { nonce }, Extras::NEWS);
    }

    /// Tells a node that its id is taken. The packet carries no updates.
    pub(super) fn send_refusal(&mut self, route: Route, id: NodeId, nonce: u64) {
        let packet = self.packet(route, Message::Refused { nonce });
        let datagram = self.sealer.seal(Some(&id), &packet.to_bytes());
        self.enqueue(true, Transmit { to: route.addr, datagram });
    }

    fn packet(&self, route: Route, message: Message) -> Packet {
        Packet {
            message,
            cluster: self.constants.map(|c| c.cluster),
            announcement: self.announcement,
            health: self.health.value(),
            challenge: None,
            newcomer: !self.synced,
            unknown: false,
            // Truncated to the low bits.
            latest: self.me.statement().incarnation as u16,
            via: route.via,
        }
    }

    /// Sends a message with the updates that its receiver needs, and fills the rest with the extras.
    pub(super) fn send(
        &mut self,
        route: Route,
        receiver: Option<NodeId>,
        message: Message,
        Extras { news, introduce, help, challenge }: Extras,
    ) {
        let room = self.sealer.room(receiver.as_ref());
        let member = receiver.and_then(|id| self.members.find(&id));
        // A sender with the id of a dead or departed member is a new process, or a node with a new disk.
        let gone = member.filter(|(_, m)| !m.state().is_reachable());
        let unknown = member.is_none() || gone.is_some();
        let missed = member.and_then(|(_, m)| m.session.as_ref()).is_some_and(|session| session.missed);
        let packet = Packet { challenge, unknown: unknown || missed, ..self.packet(route, message) };
        let mut out = packet.to_bytes();
        // An accusation against the receiver goes first, because only the receiver can refute it.
        if let Some(accusation) = member.and_then(|(slot, m)| self.accusation(slot, m)) {
            Update::Accusation(accusation).encode_to(&mut out);
        }
        let mut except = member.map(|(slot, _)| Subject::Member(slot));
        if unknown || introduce {
            append_if_it_fits(&mut out, room, &self.me);
            except = Some(Subject::Me);
        }
        // Such a node must exceed its predecessor's incarnation, so it gets the predecessor's last statement.
        if let Some((_, member)) = gone {
            append_if_it_fits(&mut out, room, &member.record);
        }
        if news && !unknown {
            let limit = self.config.transmit_limit(self.members.reachable() + 1);
            self.broadcasts.fill(&mut out, room, MAX_UPDATES - 16, limit, except);
        }
        if help {
            // This lets a node join before streams work.
            for slot in self.choose(8) {
                let member = self.members.get(slot);
                member.into_iter().for_each(|m| append_if_it_fits(&mut out, room, &m.record));
            }
        }
        let datagram = self.sealer.seal(receiver.as_ref(), &out);
        let urgent = !(news && matches!(message, Message::Gossip));
        self.enqueue(urgent, Transmit { to: route.addr, datagram });
    }

    pub(super) fn enqueue(&mut self, urgent: bool, transmit: Transmit) {
        if self.paused.is_some() {
            return;
        }
        let queue = if urgent { &mut self.urgent } else { &mut self.relaxed };
        if queue.len() >= MAX_QUEUE {
            queue.pop_front();
        }
        queue.push_back(transmit);
    }

    /// The accusation against a member, in its wire form.
    pub(super) fn accusation(&self, slot: Slot, member: &Member) -> Option<Accusation> {
        let accused = member.accused?;
        let mut accusers = self.suspicions.accusers(slot).to_vec();
        if accusers.is_empty() {
            accusers.push(self.config.id);
        }
        Some(Accusation {
            subject: member.id(),
            key: member.key_tag(),
            incarnation: accused.incarnation,
            verdict: accused.verdict,
            accusers,
        })
    }

    /// Up to `count` distinct random reachable members.
    pub(super) fn choose(&mut self, count: usize) -> Vec<Slot> {
        self.members.choose(&mut self.rng, count, |_, m| m.state().is_reachable())
    }

    /// Whether to skip a member this time. An overloaded member gets fewer messages, so that it can catch up.
    pub(super) fn skips_overloaded(&mut self, health: u8) -> bool {
        health > 0 && self.rng.u8(..=health) > 0
    }

    /// One gossip round: sends the queued broadcasts to a few random members.
    pub(super) fn gossip(&mut self) {
        if !self.broadcasts.is_empty() {
            let fanout = if self.broadcasts.len() > 32 { 2 * FANOUT } else { FANOUT };
            self.gossip_to(fanout);
        }
    }

    pub(super) fn gossip_to(&mut self, count: usize) {
        for slot in self.choose(count) {
            let health = self.members.get(slot).map_or(0, |m| m.health);
            if !self.skips_overloaded(health) && !self.broadcasts.is_empty() {
                self.send_to_member(slot, Message::Gossip);
            }
        }
    }

    /// Pings dead members, persisted peers and seeds. This goes on forever at a low rate, so that any partition heals.
    /// A node that reaches no other member tries more addresses, more often.
    pub(super) fn contact_absent(&mut self, now: Instant) {
        let alone = self.members.reachable() == 0;
        let is_here = |seed: &SocketAddr| {
            self.members
                .iter()
                .any(|(_, m)| m.state().is_reachable() && [m.addr(), m.announced_addr()].contains(seed))
        };
        let seeds: Vec<SocketAddr> =
            self.config.seeds.iter().filter(|seed| !is_here(seed)).copied().collect();
        let dead = self.members.dead();
        let interval = if alone {
            self.config.period * 2
        } else {
            self.config.contact_interval(self.members.reachable(), dead.len() + seeds.len())
        };
        self.contact_at = now + interval.mul_f64(0.9 + 0.2 * self.rng.f64());
        let (most_dead, most_seeds) = if alone { (3, 16) } else { (1, 1) };
        let chosen: Vec<Slot> = (0..most_dead.min(dead.len()))
            .filter_map(|_| dead.iter().nth(self.rng.usize(..dead.len())).copied())
            .collect();
        let until = now + self.config.period * 8;
        for slot in chosen {
            self.ping_member(now, slot, Purpose::Contact, until);
        }
        if !seeds.is_empty() {
            let first = self.rng.usize(..seeds.len());
            for seed in seeds.iter().cycle().skip(first).take(most_seeds.min(seeds.len())) {
                self.ping_seed(now, *seed, until);
            }
        }
        if !alone && !self.synced {
            self.exchange_with_random_member();
        }
    }

    fn exchange_with_random_member(&mut self) {
        let chosen = self.choose(1);
        if let Some(to) = chosen.first().and_then(|slot| self.members.get(*slot)).map(Member::id) {
            self.push_event(Event::PushPull { to });
        }
    }

    pub(super) fn exchange_next(&mut self, now: Instant) {
        let interval = self.config.exchange_interval(self.members.reachable() + 1);
        self.exchange_at = now + interval.mul_f64(0.75 + 0.5 * self.rng.f64());
        self.exchange_with_random_member();
    }
}

/// Appends a member's signed statement if it fits.
fn append_if_it_fits(out: &mut Vec<u8>, room: usize, record: &Record) {
    let bytes = Update::of(record).to_bytes();
    if out.len() + bytes.len() <= room {
        out.extend(bytes);
    }
}
