//! Hole punching: libp2p's DCUtR, for one relayed connection of a pair at a time.
//!
//! DCUtR begins a round on every relayed connection, and gives the two ends opposite roles in the handshake. Two members
//! often dial each other at the same moment. Both rounds then use the same pair of ports, and fail with two dialers or
//! two listeners. So only connections from the member that [`leads`] are used.

use std::num::NonZeroU8;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::transport::PortUse;
use libp2p::core::{ConnectedPoint, Endpoint, Multiaddr};
use libp2p::dcutr;
use libp2p::identity::PeerId;
use libp2p::multiaddr::Protocol as Part;
use libp2p::swarm::derive_prelude::Either;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NewExternalAddrCandidate, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use tracing::debug;

/// Addresses that are dialled at once. DCUtR offers the last 20 that a node has had, the current one last.
pub(super) const ADDRESSES_AT_ONCE: NonZeroU8 = NonZeroU8::new(20).expect("it is not zero");

/// Whether `one` is the member of the pair that dials for hole punching.
pub(super) fn leads(one: PeerId, other: PeerId) -> bool {
    one < other
}

/// Makes a punched socket release its pair of ports as soon as it is closed.
///
/// The next round needs the same pair. After a change of address the peer acknowledges nothing, and an orderly close would
/// hold the pair for minutes.
pub(super) fn release_on_close(socket: &tokio::net::TcpStream, endpoint: &ConnectedPoint) {
    if matches!(endpoint, ConnectedPoint::Dialer { port_use: PortUse::Reuse, .. })
        && let Err(error) = socket2::SockRef::from(socket).set_linger(Some(Duration::ZERO))
    {
        debug!(%error, "cannot make a socket close at once");
    }
}

pub(super) struct HolePuncher {
    me: PeerId,
    dcutr: dcutr::Behaviour,
}

impl HolePuncher {
    pub fn new(me: PeerId) -> Self {
        Self { me, dcutr: dcutr::Behaviour::new(me) }
    }

    /// Offers the announced address too. The swarm does not, but behind a firewall it is the one to punch.
    pub fn offer(&mut self, addr: &Multiaddr) {
        self.dcutr.on_swarm_event(FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate { addr }));
    }
}

impl NetworkBehaviour for HolePuncher {
    type ConnectionHandler = THandler<dcutr::Behaviour>;
    type ToSwarm = dcutr::Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        if leads(self.me, peer) && local.iter().any(|part| part == Part::P2pCircuit) {
            return Ok(Either::Right(dummy::ConnectionHandler));
        }
        self.dcutr.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.dcutr.handle_established_outbound_connection(id, peer, addr, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.dcutr.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        self.dcutr.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<dcutr::Event, THandlerInEvent<Self>>> {
        self.dcutr.poll(cx)
    }
}
