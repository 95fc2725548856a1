//! Connections as libp2p sees them: who may have one, where members are, and the streams on them.
//!
//! Streams are opened on request. Those that a peer opens are served in tasks of their own, so that nothing a request does
//! holds the connection up. A member is dialled at its own address and through its relays at the same time.
//! Its local address is tried only on its own: in another home it may lead to another member, which would fail the whole dial.
//!
//! Invariant: a connection exists only to a member of the current view that is neither dead, left nor fenced,
//! under the identity key that the view binds to it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use kepler_types::node_id::NodeId;
use kepler_types::view::{State, View};
use libp2p::core::transport::PortUse;
use libp2p::core::upgrade::{InboundUpgrade, ReadyUpgrade, UpgradeInfo};
use libp2p::core::{ConnectedPoint, Endpoint, Multiaddr};
use libp2p::identity::PeerId;
use libp2p::swarm::behaviour::{ConnectionClosed, ConnectionEstablished, DialFailure};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::handler::{
    ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
};
use libp2p::swarm::{
    CloseConnection, ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
    NetworkBehaviour, NotifyHandler, Stream, StreamUpgradeError, SubstreamProtocol, ToSwarm,
};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::addresses::{circuit, direct_ip, local_addr, multiaddr, peer_id, transfer_addr};
use super::limits::{CONNECT, Server};
use super::link::Link;
use super::paths::Remote;
use super::punching::leads;
use super::unreached::UnreachedPeers;
use super::{Lane, Open, OpenError, OpenHere, Peer, Protocol, Service, calls, line, ping, transfer};

/// A connection with fewer streams than this is not worth a second one beside it.
const BUSY_STREAMS: usize = 2;

/// Where a member is dialled.
#[derive(Clone, PartialEq, Eq)]
struct Target {
    peer: Peer,
    direct: Multiaddr,
    /// Its address in its own home.
    local: Option<Multiaddr>,
    circuits: Vec<Multiaddr>,
}

impl Target {
    /// Whether a further direct connection can be had beside `link`'s: not from a member that only relays reach.
    fn is_dialable(&self, link: &Link) -> bool {
        let is_at_its_address = |addr: &Multiaddr| link.remote() == direct_ip(addr).map(Remote::Direct);
        link.is_direct()
            && (self.circuits.is_empty() || self.local.iter().chain([&self.direct]).any(is_at_its_address))
    }
}

pub(super) struct Members {
    node: NodeId,
    server: Arc<Server>,
    by_node: BTreeMap<NodeId, PeerId>,
    by_peer: HashMap<PeerId, Target>,
    fenced: BTreeSet<NodeId>,
    links: HashMap<PeerId, Link>,
    /// The members whose latest direct connection was at their local address.
    neighbours: HashSet<PeerId>,
    suspects: HashSet<PeerId>,
    unreached: UnreachedPeers,
    events: VecDeque<ToSwarm<Infallible, OpenHere>>,
}

impl Members {
    pub(super) fn new(node: NodeId, server: Arc<Server>) -> Self {
        Self {
            node,
            server,
            by_node: BTreeMap::new(),
            by_peer: HashMap::new(),
            fenced: BTreeSet::new(),
            links: HashMap::new(),
            neighbours: HashSet::new(),
            suspects: HashSet::new(),
            unreached: UnreachedPeers::default(),
            events: VecDeque::new(),
        }
    }

    /// Follows a new view: connections are closed to members that are gone or have moved.
    pub(super) fn set_view(&mut self, view: &View) {
        let before = std::mem::take(&mut self.by_peer);
        self.by_node.clear();
        self.suspects.clear();
        self.note_fenced(view);
        for member in view.members().filter(|m| m.state.is_reachable() && m.id != self.node) {
            let id = peer_id(&member.metadata.key);
            let key = member.metadata.key;
            let relays = view.relays_of(member).filter(|relay| relay.id != self.node);
            let target = Target {
                peer: Peer { node: member.id, key },
                direct: multiaddr(transfer_addr(&member.metadata)),
                local: local_addr(&member.metadata).map(multiaddr),
                circuits: relays
                    .map(|r| circuit(peer_id(&r.metadata.key), transfer_addr(&r.metadata)))
                    .collect(),
            };
            if member.state == State::Suspect {
                self.unreached.excused(Instant::now(), &id);
                self.suspects.insert(id);
            }
            self.by_node.insert(member.id, id);
            self.by_peer.insert(id, target);
        }
        self.neighbours.retain(|peer| self.by_peer.get(peer).is_some_and(|target| target.local.is_some()));
        self.unreached.retain(|peer| self.by_peer.contains_key(peer));
        for (peer_id, old) in before {
            let new = self.by_peer.get(&peer_id);
            let Some(link) = self.links.get_mut(&peer_id).filter(|_| new != Some(&old)) else { continue };
            if new.is_none_or(|new| new.direct != old.direct) {
                debug!(peer = %old.peer.node, "closing connections: the member is gone or has moved");
                let stale = link.connections.drain(..).map(|connection| connection.id);
                self.events.extend(closing(peer_id, stale));
                self.server.counters.paths.set_link(old.peer.node, None);
            }
            // A dial to the old addresses is no longer waited for.
            link.dialing = None;
            if new.is_none() {
                self.fail_waiting(&peer_id, &OpenError::NotAMember);
            } else if !link.waiting.is_empty() {
                self.dial(peer_id);
            }
            self.link_changed(&peer_id);
        }
    }

    fn note_fenced(&mut self, view: &View) {
        let before = std::mem::take(&mut self.fenced);
        for member in view.members().filter(|member| view.is_fenced(&member.id)) {
            if !before.contains(&member.id) {
                let version = &member.metadata.version;
                warn!(peer = %member.id, ?version, "a member's release is too old to work with this one: upgrade it");
            }
            self.fenced.insert(member.id);
        }
    }

    /// Opens a stream to a member, connecting first if need be. The caller bounds how many wait.
    pub(super) fn open(&mut self, open: Open) {
        let is_wanted = |found: &PeerId| open.identity.is_none_or(|key| peer_id(&key) == *found);
        let Some(peer_id) = self.by_node.get(&open.to).copied().filter(is_wanted) else {
            let error =
                if self.fenced.contains(&open.to) { OpenError::Fenced } else { OpenError::NotAMember };
            let _ = open.reply.send(Err(error));
            return;
        };
        let most = self.server.limits.connections_per_peer;
        let target = self.by_peer.get(&peer_id);
        let link = self.links.entry(peer_id).or_default();
        let needs_connection = match link.best() {
            Some(connection) => {
                let here = OpenHere { open, load: connection.load.clone() };
                let handler = NotifyHandler::One(connection.id);
                let busy = connection.streams() > BUSY_STREAMS;
                self.events.push_back(ToSwarm::NotifyHandler { peer_id, handler, event: here });
                busy && link.connections.len() < most && target.is_some_and(|target| target.is_dialable(link))
            }
            None => {
                link.waiting.retain(|waiting| !waiting.reply.is_closed());
                link.waiting.push_back(open);
                true
            }
        };
        if needs_connection {
            self.dial(peer_id);
        }
    }

    /// Closes relayed connections that are no longer needed, and tries again for direct ones.
    pub(super) fn maintain(&mut self, now: Instant, me: PeerId) {
        let mut again = Vec::new();
        for (peer_id, link) in &mut self.links {
            let is_leading = leads(me, *peer_id);
            self.events.extend(closing(*peer_id, link.expire(now, is_leading)));
            again.extend((is_leading && link.retries_direct(now)).then_some(*peer_id));
        }
        again.into_iter().for_each(|peer_id| self.dial(peer_id));
    }

    /// Whether a member that is up cannot be dialled.
    pub(super) fn has_unreached(&self, now: Instant) -> bool {
        self.unreached.any(now)
    }

    /// The members that are reached at their local address.
    pub(super) const fn neighbours(&self) -> &HashSet<PeerId> {
        &self.neighbours
    }

    /// Records the address at which a member sees this node on a connection.
    pub(super) fn observed(&mut self, by: PeerId, connection: ConnectionId, ip: IpAddr) {
        if let Some(link) = self.links.get_mut(&by) {
            link.observed(connection, ip);
        }
    }

    /// This node's NAT has moved to `current`, so the holes that were punched at its old address are gone.
    pub(super) fn close_stale_holes(&mut self, current: IpAddr) {
        for (peer_id, link) in &mut self.links {
            self.events.extend(closing(*peer_id, link.take_punched_elsewhere(current)));
        }
    }

    /// Dials a member, unless that is under way.
    fn dial(&mut self, peer_id: PeerId) {
        self.try_address(peer_id, false);
    }

    /// The first try goes where the member was reached last, and the second to its other address.
    fn try_address(&mut self, peer_id: PeerId, is_second_try: bool) {
        let link = self.links.get_mut(&peer_id).filter(|link| link.dialing.is_none());
        let Some((link, target)) = link.zip(self.by_peer.get(&peer_id)) else { return };
        let circuits = target.circuits.iter().filter(|_| !link.is_direct());
        let addresses = match &target.local {
            Some(local) if self.neighbours.contains(&peer_id) != is_second_try => vec![local.clone()],
            _ => [&target.direct].into_iter().chain(circuits).cloned().collect(),
        };
        if !link.is_direct() && !self.suspects.contains(&peer_id) {
            self.unreached.dialing(Instant::now(), peer_id);
        }
        link.is_second_try = is_second_try;
        // A port of its own: a second connection from the listening port would be the same one.
        let opts = DialOpts::peer_id(peer_id).condition(PeerCondition::Always);
        let opts = opts.addresses(addresses).allocate_new_port().build();
        link.dialing = Some(opts.connection_id());
        self.events.push_back(ToSwarm::Dial { opts });
    }

    /// Notes what a new direct connection says about the way to a member.
    fn connected_directly(&mut self, peer_id: PeerId, endpoint: &ConnectedPoint) {
        let Some(ip) = direct_ip(endpoint.get_remote_address()).filter(|_| !endpoint.is_relayed()) else {
            return;
        };
        let Some(target) = self.by_peer.get(&peer_id) else { return };
        // Holes are punched between the two listening ports.
        let is_punched = match endpoint {
            ConnectedPoint::Dialer { port_use, .. } => *port_use == PortUse::Reuse,
            ConnectedPoint::Listener { send_back_addr, .. } => {
                send_back_addr.iter().nth(1) == target.direct.iter().nth(1)
            }
        };
        if is_punched {
            self.unreached.excused(Instant::now(), &peer_id);
        } else {
            self.unreached.reached(&peer_id);
        }
        let local = target.local.as_ref().and_then(direct_ip);
        if local == Some(ip) {
            self.neighbours.insert(peer_id);
        } else {
            self.neighbours.remove(&peer_id);
        }
    }

    fn fail_waiting(&mut self, peer_id: &PeerId, error: &OpenError) {
        if let Some(link) = self.links.get_mut(peer_id) {
            for open in link.waiting.drain(..) {
                let _ = open.reply.send(Err(error.clone()));
            }
        }
    }

    fn admit(&self, id: PeerId) -> Result<Handler, ConnectionDenied> {
        match self.by_peer.get(&id) {
            Some(Target { peer, .. }) => {
                Ok(Handler { peer: *peer, server: self.server.clone(), opening: VecDeque::new() })
            }
            None => Err(ConnectionDenied::new(format!("{id} is not a member"))),
        }
    }

    /// Publishes how a member is reached now, and forgets its link if nothing is left of it.
    fn link_changed(&mut self, peer_id: &PeerId) {
        let link = self.links.get(peer_id);
        if let Some(target) = self.by_peer.get(peer_id) {
            self.server.counters.paths.set_link(target.peer.node, link.and_then(Link::remote));
        }
        if link.is_some_and(Link::is_idle) {
            self.links.remove(peer_id);
        }
    }
}

/// Tells the swarm to close these connections.
fn closing(
    peer_id: PeerId,
    ids: impl IntoIterator<Item = ConnectionId>,
) -> impl Iterator<Item = ToSwarm<Infallible, OpenHere>> {
    ids.into_iter().map(move |id| ToSwarm::CloseConnection { peer_id, connection: CloseConnection::One(id) })
}

impl NetworkBehaviour for Members {
    type ConnectionHandler = Handler;
    type ToSwarm = Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        self.admit(peer)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        self.admit(peer)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                ..
            }) => {
                self.connected_directly(peer_id, endpoint);
                let link = self.links.entry(peer_id).or_default();
                link.dialing.take_if(|dialing| *dialing == connection_id);
                self.events.extend(closing(peer_id, link.add(Instant::now(), connection_id, endpoint)));
                std::mem::take(&mut link.waiting).into_iter().for_each(|open| self.open(open));
                self.link_changed(&peer_id);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                if let Some(link) = self.links.get_mut(&peer_id) {
                    link.connections.retain(|connection| connection.id != connection_id);
                }
                self.link_changed(&peer_id);
            }
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer_id), connection_id, error }) => {
                let Some(link) = self.links.get_mut(&peer_id) else { return };
                let was_dialing = link.dialing.take_if(|dialing| *dialing == connection_id).is_some();
                let has_other = self.by_peer.get(&peer_id).is_some_and(|target| target.local.is_some());
                match was_dialing && link.connections.is_empty() {
                    true if has_other && !link.is_second_try => self.try_address(peer_id, true),
                    true => self.fail_waiting(&peer_id, &OpenError::Dial(error.to_string())),
                    false => {}
                }
                self.link_changed(&peer_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Infallible, OpenHere>> {
        // No waker is needed: the driver's loop, or the swarm itself, polls after adding events.
        self.events.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// All protocols, on offer to the peer when it opens a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct OfferedProtocols;

impl UpgradeInfo for OfferedProtocols {
    type Info = Protocol;
    type InfoIter = [Protocol; 8];

    fn protocol_info(&self) -> Self::InfoIter {
        [
            Protocol::Transfer,
            Protocol::Call(Service::Catalog),
            Protocol::Call(Service::Gossip),
            Protocol::Call(Service::Load),
            Protocol::Call(Service::Replicator),
            Protocol::Call(Service::Operations),
            Protocol::Line,
            Protocol::Ping,
        ]
    }
}

impl InboundUpgrade<Stream> for OfferedProtocols {
    type Output = (Stream, Protocol);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, protocol: Protocol) -> Self::Future {
        ready(Ok((stream, protocol)))
    }
}

/// What libp2p runs for one connection.
pub(super) struct Handler {
    peer: Peer,
    server: Arc<Server>,
    opening: VecDeque<OpenHere>,
}

impl ConnectionHandler for Handler {
    type FromBehaviour = OpenHere;
    type ToBehaviour = Infallible;
    type InboundProtocol = OfferedProtocols;
    type OutboundProtocol = ReadyUpgrade<Protocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = OpenHere;

    fn listen_protocol(&self) -> SubstreamProtocol<OfferedProtocols, ()> {
        SubstreamProtocol::new(OfferedProtocols, ())
    }

    fn on_behaviour_event(&mut self, open: OpenHere) {
        self.opening.push_back(open);
    }

    fn poll(
        &mut self,
        _: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<ReadyUpgrade<Protocol>, OpenHere, Infallible>> {
        while let Some(here) = self.opening.pop_front() {
            if here.open.reply.is_closed() {
                continue; // its caller gave up
            }
            let upgrade = ReadyUpgrade::new(here.open.protocol);
            let protocol = SubstreamProtocol::new(upgrade, here).with_timeout(CONNECT);
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        Poll::Pending
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<'_, OfferedProtocols, ReadyUpgrade<Protocol>, (), OpenHere>,
    ) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, protocol),
                ..
            }) => serve(&self.server, stream, protocol, self.peer),
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol: stream, info }) => {
                let OpenHere { open, load } = info;
                let _ = open.reply.send(Ok(Lane { stream, _load: load }));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                let reason = match error {
                    StreamUpgradeError::Timeout => "the peer did not answer in time".into(),
                    StreamUpgradeError::NegotiationFailed => "the peer does not speak the protocol".into(),
                    StreamUpgradeError::Io(e) => e.to_string(),
                    StreamUpgradeError::Apply(never) => match never {},
                };
                let _ = info.open.reply.send(Err(OpenError::Stream(reason)));
            }
            _ => {}
        }
    }
}

/// Answers a stream that a peer opened, in a task of its own. The multiplexer bounds how many there are.
fn serve(server: &Arc<Server>, stream: Stream, protocol: Protocol, peer: Peer) {
    // A stopping node finishes running exchanges and begins none, or it would never stop under load.
    if server.stop.is_cancelled() {
        return;
    }
    let tasks = server.tasks.clone();
    let server = Arc::clone(server);
    tasks.spawn(async move {
        // A line is open while nothing is asked on it.
        let _busy = (protocol != Protocol::Line).then(|| server.counters.serving.clone());
        let served = match protocol {
            Protocol::Transfer => transfer::serve(stream, peer.node, &server).await,
            Protocol::Call(service) => calls::serve(stream, service, peer, &server).await,
            Protocol::Line => line::serve(stream, peer, &server).await,
            Protocol::Ping => {
                let speed = *server.counters.links.own_speed();
                ping::serve(stream, speed, server.limits.stall).await
            }
        };
        if let Err(error) = served {
            debug!(peer = %peer.node, protocol = protocol.as_ref(), %error, "an exchange was interrupted");
        }
    });
}
