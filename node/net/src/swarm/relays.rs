//! Relays: every member relays for other members, and a node behind a NAT or firewall keeps reservations with a few of them.
//!
//! Only members can use a relay, because only members hold connections at all. Relayed connections are encrypted
//! end to end, and prove the cluster key like direct ones.
//!
//! A member counts as a relay only after this node has dialled it at an address that it announces. A connection made by
//! hole punching would carry a reservation as well, but no third node could get there.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kepler_base::config::UseRelay;
use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::view::{MAX_RELAYS, State, View, key_tag};
use libp2p::core::transport::ListenerId;
use libp2p::identity::PeerId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, NetworkBehaviour};
use libp2p::{Swarm, relay};
use tokio::time::Instant;
use tracing::info;

use super::addresses::{circuit, local_addr, multiaddr, peer_id, transfer_addr};
use super::limits::CONNECTIONS;

/// The wait after a member could not be used as a relay.
const RELAY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(256));

/// Circuits that one member may have through this node; at most [`MAX_CIRCUITS`] for all together.
const MAX_CIRCUITS_PER_PEER: usize = 256;
const MAX_CIRCUITS: usize = 1024;

/// How long a reservation lasts. Its end is sent as a date, which the client compares with its own clock, so this is longer
/// than any two clocks differ. A reservation ends with its connection anyway.
const RESERVATION: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The relay's settings. Circuits carry file data, so libp2p's limits on their bytes, duration and rate are lifted.
pub(super) fn server_config() -> relay::Config {
    relay::Config {
        max_reservations: CONNECTIONS as usize,
        reservation_duration: RESERVATION,
        reservation_rate_limiters: Vec::new(),
        max_circuits: MAX_CIRCUITS,
        max_circuits_per_peer: MAX_CIRCUITS_PER_PEER,
        // The most that the protocol can express.
        max_circuit_duration: Duration::from_secs(u32::MAX.into()),
        // No limit.
        max_circuit_bytes: 0,
        circuit_src_rate_limiters: Vec::new(),
        ..relay::Config::default()
    }
}

/// A member that might relay for this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Candidate {
    peer: PeerId,
    addr: SocketAddr,
    local: Option<SocketAddr>,
    tag: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Dialing(ConnectionId),
    Reserving(ListenerId),
    Reserved(ListenerId),
    FailedUntil(Instant),
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    stage: Stage,
    failures: u32,
}

/// This node's reservations.
pub(super) struct Relays {
    policy: UseRelay,
    /// A member has seen this node at an address that is not one of this machine's.
    behind_nat: bool,
    /// That address, by member. It is kept while the member is dead, because a move often makes all members seem dead, and
    /// only their next reports reveal it.
    seen_at: HashMap<PeerId, IpAddr>,
    /// Best first.
    candidates: Vec<Candidate>,
    attempts: HashMap<Candidate, Attempt>,
}

impl Relays {
    pub fn new(policy: UseRelay) -> Self {
        Self {
            policy,
            behind_nat: false,
            seen_at: HashMap::new(),
            candidates: Vec::new(),
            attempts: HashMap::new(),
        }
    }

    /// Follows a new view. Members with a public address are tried first, then those that need no relay themselves.
    pub fn set_view(&mut self, me: NodeId, view: &View) {
        let mut members: Vec<_> =
            view.members().filter(|m| m.id != me && m.state.is_reachable()).map(|m| &m.metadata).collect();
        members.sort_by_key(|m| (is_private(m.addr), !m.relays.is_empty(), m.key));
        let candidates = members.into_iter();
        self.candidates = candidates
            .map(|m| Candidate {
                peer: peer_id(&m.key),
                addr: transfer_addr(m),
                local: local_addr(m),
                tag: key_tag(&m.key),
            })
            .collect();
        self.attempts.retain(|candidate, _| self.candidates.contains(candidate));
        let staying = view.members().filter(|m| m.state != State::Left);
        let staying: HashSet<PeerId> = staying.map(|m| peer_id(&m.metadata.key)).collect();
        self.seen_at.retain(|peer, _| staying.contains(peer));
    }

    /// This node is on another network now, so nothing that it found out still holds.
    pub fn reset(&mut self) {
        self.behind_nat = false;
        self.seen_at.clear();
        self.attempts.clear();
    }

    /// A member sees this node at the address of a NAT. Returns whether it saw it at another one before.
    ///
    /// Only reports of the same member are compared, since members may be on different sides of a second NAT.
    pub fn observed(&mut self, by: PeerId, ip: IpAddr) -> bool {
        if !self.seen_at.values().any(|known| *known == ip) {
            info!(public_address = %ip, "this node is behind a NAT");
        }
        self.behind_nat = true;
        self.seen_at.insert(by, ip).is_some_and(|before| before != ip)
    }

    /// Dials the best candidates with which there is no reservation yet, or ends the reservations if none is needed.
    /// `neighbours` are dialled at their local address.
    pub fn maintain(
        &mut self,
        now: Instant,
        has_unreached: bool,
        neighbours: &HashSet<PeerId>,
        swarm: &mut Swarm<impl NetworkBehaviour>,
    ) {
        let wanted = match self.policy {
            UseRelay::Auto => self.behind_nat || has_unreached,
            UseRelay::Always => true,
            UseRelay::Never => false,
        };
        if !wanted {
            // libp2p panics if a reservation is granted after its listener was removed, so a pending one is left to finish.
            self.attempts.retain(|_, attempt| {
                if let Stage::Reserved(listener) = attempt.stage {
                    swarm.remove_listener(listener);
                }
                matches!(attempt.stage, Stage::Reserving(_))
            });
            return;
        }
        let mut missing = MAX_RELAYS;
        for candidate in &self.candidates {
            if missing == 0 {
                return;
            }
            let failures = match self.attempts.get(candidate) {
                Some(Attempt { stage: Stage::FailedUntil(until), .. }) if *until > now => continue,
                Some(Attempt { stage: Stage::FailedUntil(_), failures }) => Some(*failures),
                Some(_) => None,
                None => Some(0),
            };
            missing -= 1;
            let Some(failures) = failures else { continue };
            let opts = DialOpts::peer_id(candidate.peer).condition(PeerCondition::Always);
            let local = candidate.local.filter(|_| neighbours.contains(&candidate.peer));
            let opts =
                opts.addresses(vec![multiaddr(local.unwrap_or(candidate.addr))]).allocate_new_port().build();
            let mut attempt = Attempt { stage: Stage::Dialing(opts.connection_id()), failures };
            if swarm.dial(opts).is_err() {
                attempt.fail(now);
            }
            self.attempts.insert(*candidate, attempt);
        }
    }

    /// A connection was established: if it was dialled here, a reservation is requested.
    pub fn connected(&mut self, now: Instant, id: ConnectionId, swarm: &mut Swarm<impl NetworkBehaviour>) {
        let Some((candidate, attempt)) = self.find(&[Stage::Dialing(id)]) else { return };
        match swarm.listen_on(circuit(candidate.peer, candidate.addr)) {
            Ok(listener) => attempt.stage = Stage::Reserving(listener),
            Err(_) => attempt.fail(now),
        }
    }

    pub fn dial_failed(&mut self, now: Instant, id: ConnectionId) {
        if let Some((_, attempt)) = self.find(&[Stage::Dialing(id)]) {
            attempt.fail(now);
        }
    }

    /// A listener has an address: if it is one of these, its reservation was granted.
    pub fn listening(&mut self, listener: ListenerId) {
        if let Some((candidate, attempt)) = self.find(&[Stage::Reserving(listener)]) {
            info!(relay = %candidate.addr, "a member relays for this node");
            *attempt = Attempt { stage: Stage::Reserved(listener), failures: 0 };
        }
    }

    pub fn listener_closed(&mut self, now: Instant, listener: ListenerId) {
        if let Some((_, attempt)) = self.find(&[Stage::Reserving(listener), Stage::Reserved(listener)]) {
            attempt.fail(now);
        }
    }

    /// The key tags of the best members with which there is a reservation.
    pub fn reserved(&self) -> Vec<u64> {
        if self.attempts.is_empty() {
            return Vec::new();
        }
        let reserved = |candidate: &&Candidate| {
            self.attempts.get(candidate).is_some_and(|attempt| matches!(attempt.stage, Stage::Reserved(_)))
        };
        self.candidates.iter().filter(reserved).map(|candidate| candidate.tag).take(MAX_RELAYS).collect()
    }

    fn find(&mut self, stages: &[Stage]) -> Option<(&Candidate, &mut Attempt)> {
        self.attempts.iter_mut().find(|(_, attempt)| stages.contains(&attempt.stage))
    }
}

impl Attempt {
    fn fail(&mut self, now: Instant) {
        self.stage = Stage::FailedUntil(now + RELAY_BACKOFF.delay(self.failures));
        self.failures = self.failures.saturating_add(1);
    }
}

const fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_loopback() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::view::{Member, Metadata};

    use super::*;

    const RELAY: [u8; 32] = [1; 32];

    fn address(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    fn view_with_relay(state: State) -> View {
        let metadata = Metadata {
            key: RELAY,
            addr: address(100),
            gossip_port: 4000,
            transfer_port: 5000,
            http_port: 3000,
            zone: None,
            clock_unset: None,
            capacity: 1,
            version: "0".into(),
            level: kepler_types::level::CURRENT,
            host: None,
            relays: Vec::new(),
            local: None,
        };
        View::new(1, [Member { id: "relay".parse().expect("a node id"), state, incarnation: 0, metadata }])
    }

    #[test]
    fn a_move_is_noticed_although_the_member_that_reports_it_seemed_dead_meanwhile() {
        let (mut relays, me) = (Relays::new(UseRelay::Auto), "me".parse().expect("a node id"));
        assert!(!relays.observed(peer_id(&RELAY), address(1)));
        relays.set_view(me, &view_with_relay(State::Dead));
        assert!(relays.observed(peer_id(&RELAY), address(2)));
        assert!(!relays.observed(peer_id(&RELAY), address(2)));
        relays.set_view(me, &view_with_relay(State::Left));
        assert!(relays.seen_at.is_empty());
    }

    #[test]
    fn a_move_that_one_member_reports_does_not_hide_the_next_from_another() {
        let (mut relays, [one, other]) =
            (Relays::new(UseRelay::Auto), [[1; 32], [2; 32]].map(|key| peer_id(&key)));
        assert!(!relays.observed(one, address(1)) && !relays.observed(other, address(1)));
        assert!(relays.observed(one, address(2)));
        assert!(relays.observed(other, address(3)));
    }
}
