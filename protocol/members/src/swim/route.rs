//! Routes: where a datagram for a member is sent.
//!
//! A member is identified by its key, never by an address, and there can be several ways to it:
//!
//! - the source address of its last datagram, which follows NATs and address changes;
//! - the address that it announces, and its local one;
//! - addresses that the node has found for it: by its host name, by multicast DNS or from a direct connection;
//! - through one of the relays that it announces, which forwards the sealed datagram unchanged.
//!
//! While the first one answers, it alone is used. Otherwise probes try all of them.
//!
//! Invariant: only a datagram that is authentic, fresh and part of a session changes a route or is forwarded, and
//! none is forwarded twice.

use std::net::{IpAddr, SocketAddr, SocketAddrV4};

use kepler_types::node_id::NodeId;
use kepler_types::view::{MAX_RELAYS, State};

use super::member::{Member, Slot};
use super::{Swim, Transmit};
use crate::local_names::Candidate;
use crate::wire::gossip::Statement;

/// One way to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    /// Where the datagram is sent.
    pub addr: SocketAddr,
    /// The member at `addr`, if that is a relay and not the receiver.
    pub via: Option<NodeId>,
}

impl Route {
    pub const fn direct(addr: SocketAddr) -> Self {
        Self { addr, via: None }
    }
}

impl Swim {
    /// Replaces the further addresses at which members are probed when they do not answer.
    pub fn set_resolved(&mut self, resolved: impl IntoIterator<Item = (NodeId, IpAddr)>) {
        self.resolved.clear();
        for (id, ip) in resolved {
            self.resolved.entry(id).or_default().push(ip);
        }
    }

    /// The members that offer to answer for the cluster's local name, this node among them.
    pub fn name_candidates(&self) -> Vec<Candidate> {
        let own = self.me.statement();
        let mut candidates = Vec::from_iter(candidate(own, own.state, own.name_offer.map(IpAddr::V4)));
        for (_, member) in self.members.iter().filter(|(_, member)| member.state() != State::Left) {
            let source = member.session.as_ref().and_then(|session| session.source);
            let source = source.map(|source| source.ip().to_canonical());
            candidates.extend(candidate(member.statement(), member.state(), source));
        }
        candidates
    }

    /// The route that most likely reaches a member.
    pub(super) fn route(&self, member: &Member) -> Route {
        let relayed = if member.is_direct() { None } else { self.relayed(member).next() };
        relayed.unwrap_or_else(|| Route::direct(member.addr()))
    }

    /// The routes on which to probe a member, each once.
    pub(super) fn routes(&self, member: &Member) -> Vec<Route> {
        let mut routes = vec![Route::direct(member.addr())];
        if member.is_direct() && member.state().is_reachable() {
            return routes;
        }
        let announced = member.announced_addr();
        let resolved = self.resolved.get(&member.id()).into_iter().flatten();
        let resolved = resolved.map(|ip| SocketAddr::new(*ip, announced.port()));
        let local = member.statement().metadata.local.map(|ip| SocketAddr::new(ip.into(), announced.port()));
        for route in [announced]
            .into_iter()
            .chain(resolved)
            .chain(local)
            .map(Route::direct)
            .chain(self.relayed(member))
        {
            if !routes.contains(&route) {
                routes.push(route);
            }
        }
        routes
    }

    /// The routes through those relays of a member that this node reaches directly.
    fn relayed(&self, member: &Member) -> impl Iterator<Item = Route> {
        member.statement().metadata.relays.iter().take(MAX_RELAYS).filter_map(|tag| {
            let (_, relay) = self.members.iter().find(|(_, relay)| relay.key_tag() == *tag)?;
            let usable = relay.state().is_reachable() && relay.is_direct();
            usable.then(|| Route { addr: relay.addr(), via: Some(relay.id()) })
        })
    }

    /// Notes where the latest datagram of a member came from.
    pub(super) fn note_source(&mut self, slot: Slot, from: Route) {
        if let Some(session) = self.members.session_mut(slot).and_then(|m| m.session.as_mut())
            && from.via.is_none()
        {
            (session.source, session.direct) = (Some(from.addr), true);
        }
    }

    /// A member did not answer a probe in time: the next one tries all routes.
    pub(super) fn mark_route_failed(&mut self, slot: Slot) {
        if let Some(session) = self.members.session_mut(slot).and_then(|m| m.session.as_mut()) {
            session.direct = false;
        }
    }

    /// Passes a member's datagram on to its receiver.
    pub(super) fn forward(&mut self, receiver: &NodeId, datagram: &[u8]) {
        let Some(to) = self.members.find(receiver).map(|(_, member)| member.addr()) else {
            self.counters.misaddressed += 1;
            return;
        };
        self.counters.forwarded += 1;
        self.enqueue(true, Transmit { to, datagram: datagram.to_vec() });
    }
}

/// `source` is the address that the member's datagrams come from.
fn candidate(statement: &Statement, state: State, source: Option<IpAddr>) -> Option<Candidate> {
    let offer = statement.name_offer?;
    let gateway = SocketAddrV4::new(offer, statement.metadata.http_port);
    let is_direct = source == Some(offer.into());
    Some(Candidate { id: statement.id, state, gateway, is_direct, grade: statement.fitness.grade() })
}
