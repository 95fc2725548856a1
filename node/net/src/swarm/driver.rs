//! The task that polls libp2p: it follows the view, takes requests for streams, and ends connections
//! whose peer no longer answers.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::future::Either;
use kepler_base::config::UseRelay;
use kepler_base::interfaces;
use kepler_ciphers::AesSupport;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::transport::ListenerId;
use libp2p::core::upgrade::Version;
use libp2p::identity::{Keypair, PeerId};
use libp2p::swarm::{ConnectionId, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm, TransportError, dcutr, identify, ping, relay};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::addresses::{direct_ip, multiaddr, transfer_addr};
use super::connection::Members;
use super::handle::Handle;
use super::join::{JoinCall, JoinListener};
use super::limits::{
    CONNECTIONS, Counters, IDLE, INBOUND_QUEUE, Limits, PENDING_DIALS, PENDING_INCOMING, Server,
};
use super::proof::ClusterKeys;
use super::punching::{self, HolePuncher};
use super::relays::{self, Relays};
use super::tls::Tls;
use super::{ChunkStore, Inbound, Open, transport};

/// Requests for streams that the driver has not taken yet.
const OPEN_QUEUE: usize = 256;

/// How often a free port is looked for when somebody else takes it first.
const PORT_ATTEMPTS: usize = 16;

/// Pings in a row that must fail before a connection is given up.
const LOST_PINGS: u32 = 2;

/// How often reservations and relayed links are looked after.
const MAINTAIN_EVERY: Duration = Duration::from_secs(1);

/// Connections to one peer beyond those for load: relayed ones, punched ones, and one for a reservation.
const NAT_CONNECTIONS: u32 = 4;

/// How long a stopping swarm lets exchanges under way finish.
const DRAIN: Duration = Duration::from_secs(5);

/// How long the last answers have to be read: a socket that is closed with unread bytes in it resets
/// the connection, and the peer's kernel then throws away what it has not given to the peer.
const LINGER: Duration = Duration::from_millis(100);

/// How long it waits for its connections to close.
const GOODBYE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// Its Ed25519 secret key.
    pub identity: [u8; 32],
    /// Cluster keys: the first is proved to peers, each is accepted from them. Empty: no secret.
    pub cluster_keys: Vec<[u8; 32]>,
    /// Where to accept connections; port 0 picks a free one.
    pub listen: SocketAddr,
    pub limits: Limits,
    /// Where new machines' requests to join go; without it none is accepted.
    pub joins: Option<mpsc::Sender<JoinCall>>,
    /// When to ask other members to relay for this node.
    pub use_relay: UseRelay,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address cannot be listened on: taken, or not this machine's.
    #[error("listen for other nodes on {addr}")]
    Listen { addr: SocketAddr, source: io::Error },
    /// The identity or its certificate cannot be used.
    #[error("prepare TLS: {0}")]
    Tls(String),
}

/// The order matters: a connection that one behaviour denies is not shown to those after it.
#[derive(NetworkBehaviour)]
struct Behaviour {
    connections: connection_limits::Behaviour,
    members: Members,
    ping: ping::Behaviour,
    identify: identify::Behaviour,
    relay: relay::Behaviour,
    circuits: relay::client::Behaviour,
    hole_punching: HolePuncher,
}

/// Starts a swarm on the current tokio runtime.
///
/// Returns the way into it, the calls of peers, and the address it listens on. The swarm ends by
/// [`Handle::shutdown`] or when the last handle is dropped.
///
/// # Panics
/// Outside a tokio runtime.
pub fn start(
    config: Config,
    mut view: watch::Receiver<Arc<View>>,
    chunks: Arc<dyn ChunkStore>,
) -> Result<(Handle, mpsc::Receiver<Inbound>, SocketAddr), StartError> {
    let Config { node, identity, cluster_keys, listen, limits, joins, use_relay } = config;
    let tls_error = |e: &dyn std::error::Error| StartError::Tls(e.to_string());
    let join =
        joins.map(|calls| JoinListener::new(&identity, calls)).transpose().map_err(|e| tls_error(&e))?;
    let identity = Keypair::ed25519_from_bytes(identity).map_err(|e| tls_error(&e))?;
    let keys = ClusterKeys::new(cluster_keys);
    let counters = Arc::new(Counters::default());
    let tls = Tls::new(&identity, keys.clone(), AesSupport::detect(), counters.clone());
    let tls = tls.map_err(|e| tls_error(&*e))?.with_join(join);
    let me = identity.public().to_peer_id();
    let (circuit_transport, circuits) = relay::client::new(me);
    let transport = transport::build(tls, circuit_transport, counters.clone());

    let (inbound_sender, inbound) = mpsc::channel(INBOUND_QUEUE);
    let stop = CancellationToken::new();
    let server = Arc::new(Server::new(limits.clone(), chunks, inbound_sender, counters, stop));
    // Both ends may open as many as they like to have, at the same time.
    let per_peer = u32::try_from(limits.connections_per_peer.saturating_mul(2)).unwrap_or(u32::MAX);
    let connection_limits = ConnectionLimits::default()
        .with_max_pending_incoming(Some(PENDING_INCOMING))
        .with_max_pending_outgoing(Some(PENDING_DIALS))
        .with_max_established(Some(CONNECTIONS))
        .with_max_established_per_peer(Some(per_peer.saturating_add(NAT_CONNECTIONS)));
    let behaviour = Behaviour {
        connections: connection_limits::Behaviour::new(connection_limits),
        members: Members::new(node, server.clone()),
        ping: ping::Behaviour::new(
            ping::Config::new().with_interval(limits.stall / 2).with_timeout(limits.stall),
        ),
        // Only to learn this node's public address: members' addresses come from the view.
        identify: identify::Behaviour::new(
            identify::Config::new("/kepler/1".into(), identity.public())
                .with_cache_size(0)
                .with_hide_listen_addrs(true),
        ),
        relay: relay::Behaviour::new(me, relays::server_config()),
        circuits,
        hole_punching: HolePuncher::new(me),
    };
    let swarm_config = libp2p::swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(IDLE)
        .with_dial_concurrency_factor(punching::ADDRESSES_AT_ONCE)
        .with_substream_upgrade_protocol_override(Version::V1Lazy);
    let mut swarm = Swarm::new(transport, behaviour, me, swarm_config);
    let (listeners, addr) =
        listen_on(&mut swarm, listen).map_err(|source| StartError::Listen { addr: listen, source })?;

    let (commands, command_receiver) = mpsc::channel(OPEN_QUEUE);
    view.mark_changed();
    server.opener.get_or_init(|| commands.downgrade());
    let driver = Driver {
        node,
        swarm,
        listeners,
        server: server.clone(),
        commands: command_receiver,
        view,
        keys: keys.clone(),
        lost_pings: HashMap::new(),
        relays: Relays::new(use_relay),
        announced: None,
    };
    let driver = tokio::spawn(driver.run());
    let handle = Handle::new(node, commands, &server, keys, driver);
    info!(%node, %addr, peer = %me, "listening for other nodes");
    Ok((handle, inbound, addr))
}

/// Listens, and says where.
///
/// libp2p sets `SO_REUSEPORT`, with which a second node on the same port would start and take half of
/// the first one's connections. An ordinary socket, opened for a moment, finds out.
fn listen_on(swarm: &mut Swarm<Behaviour>, wanted: SocketAddr) -> io::Result<(Vec<ListenerId>, SocketAddr)> {
    let mut last = io::Error::other("no port was tried");
    for _ in 0..PORT_ATTEMPTS {
        let addr = kepler_base::listen::tcp(wanted)?.local_addr()?;
        match swarm.listen_on(multiaddr(addr)) {
            // libp2p's IPv6 sockets take no IPv4, so `::` needs a second listener.
            Ok(listener) if kepler_base::listen::is_dual_stack(addr) => {
                let ipv4 = swarm.listen_on(multiaddr((Ipv4Addr::UNSPECIFIED, addr.port()).into()));
                return Ok((vec![listener, ipv4.map_err(io::Error::other)?], addr));
            }
            Ok(listener) => return Ok((vec![listener], addr)),
            Err(TransportError::Other(e)) => last = e,
            Err(TransportError::MultiaddrNotSupported(_)) => {
                return Err(io::Error::from(io::ErrorKind::Unsupported));
            }
        }
    }
    Err(last)
}

struct Driver {
    node: NodeId,
    swarm: Swarm<Behaviour>,
    listeners: Vec<ListenerId>,
    server: Arc<Server>,
    commands: mpsc::Receiver<Open>,
    view: watch::Receiver<Arc<View>>,
    keys: ClusterKeys,
    lost_pings: HashMap<ConnectionId, u32>,
    relays: Relays,
    /// The transfer address that this node announces.
    announced: Option<SocketAddr>,
}

impl Driver {
    async fn run(mut self) {
        let stop = self.server.stop.clone();
        let mut maintenance = tokio::time::interval(MAINTAIN_EVERY);
        maintenance.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // A view that was published before a request or a connection came is applied before it.
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Ok(()) = self.view.changed() => self.apply_view(),
                _ = maintenance.tick() => self.maintain(),
                () = self.keys.revoked() => {
                    info!("a cluster key was replaced: reconnecting to all peers");
                    self.disconnect_all();
                }
                // In no order: neither keeps the other waiting.
                next = async {
                    tokio::select! {
                        event = self.swarm.select_next_some() => Either::Left(event),
                        open = self.commands.recv() => Either::Right(open),
                    }
                } => match next {
                    Either::Left(event) => self.on_event(event),
                    Either::Right(Some(open)) => {
                        // Another thread may have published a view and then sent this, since the view was polled.
                        if self.view.has_changed().unwrap_or(false) {
                            self.apply_view();
                        }
                        self.swarm.behaviour_mut().members.open(open);
                    }
                    // The last handle is gone.
                    Either::Right(None) => break,
                },
            }
        }
        self.wind_down().await;
    }

    fn apply_view(&mut self) {
        let view = &self.view.borrow_and_update().clone();
        self.swarm.behaviour_mut().members.set_view(view);
        self.relays.set_view(self.node, view);
        let own = view.member(&self.node).map(|me| transfer_addr(&me.metadata));
        let Some(addr) = own.filter(|addr| self.announced != Some(*addr)) else { return };
        if let Some(old) = self.announced.replace(addr) {
            // Connections from the old address would hang until they time out.
            self.swarm.remove_external_address(&multiaddr(old));
            self.relays.reset();
            self.disconnect_all();
        }
        // The relay serves once it has an address to give to its clients.
        self.swarm.add_external_address(multiaddr(addr));
        self.swarm.behaviour_mut().hole_punching.offer(&multiaddr(addr));
    }

    fn maintain(&mut self) {
        let now = Instant::now();
        let me = *self.swarm.local_peer_id();
        let members = &mut self.swarm.behaviour_mut().members;
        members.maintain(now, me);
        let has_unreached = members.has_unreached(now);
        let neighbours = members.neighbours().clone();
        self.relays.maintain(now, has_unreached, &neighbours, &mut self.swarm);
        self.server.counters.paths.set_relays(self.relays.reserved());
    }

    /// Takes nothing new, lets what runs finish, and closes connections, each for a bounded time.
    async fn wind_down(mut self) {
        self.server.stop.cancel();
        for listener in &self.listeners {
            self.swarm.remove_listener(*listener);
        }
        self.commands.close();
        let tasks = self.server.tasks.clone();
        tasks.close();
        let _ = tokio::time::timeout(DRAIN, async {
            tokio::select! {
                () = tasks.wait() => {}
                () = self.poll_for_ever() => {}
            }
        })
        .await;
        let _ = tokio::time::timeout(LINGER, self.poll_for_ever()).await;
        self.disconnect_all();
        let _ = tokio::time::timeout(GOODBYE, async {
            while self.swarm.connected_peers().next().is_some() {
                let event = self.swarm.select_next_some().await;
                self.on_event(event);
            }
        })
        .await;
    }

    fn disconnect_all(&mut self) {
        let peers: Vec<_> = self.swarm.connected_peers().copied().collect();
        for peer in peers {
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    async fn poll_for_ever(&mut self) {
        loop {
            let event = self.swarm.select_next_some().await;
            self.on_event(event);
        }
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                debug!(peer = %peer_id, addr = %endpoint.get_remote_address(), "connected");
                self.relays.connected(Instant::now(), connection_id, &mut self.swarm);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                self.lost_pings.remove(&connection_id);
                self.server.counters.paths.set_observed(connection_id, None);
                let cause = cause.map(|c| c.to_string());
                debug!(peer = %peer_id, cause = cause.as_deref().unwrap_or("closed"), "disconnected");
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                let error = format!("{:#}", anyhow::Error::new(error));
                debug!(addr = %send_back_addr, error, "an incoming connection was refused");
            }
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error } => {
                self.relays.dial_failed(Instant::now(), connection_id);
                let peer = peer_id.map(|p| p.to_string()).unwrap_or_default();
                let error = format!("{:#}", anyhow::Error::new(error));
                debug!(peer, error, "could not reach a node");
            }
            SwarmEvent::ListenerError { error, .. } => warn!(%error, "accepting a connection failed"),
            SwarmEvent::NewListenAddr { listener_id, .. } => {
                self.relays.listening(listener_id);
                self.server.counters.paths.set_relays(self.relays.reserved());
            }
            SwarmEvent::ListenerClosed { listener_id, .. } if !self.listeners.contains(&listener_id) => {
                self.relays.listener_closed(Instant::now(), listener_id);
            }
            SwarmEvent::ListenerClosed { reason: Err(error), .. } => {
                warn!(%error, "no longer listening for other nodes");
                // Nobody could reach this node any more: it ends as a whole.
                self.server.stop.cancel();
            }
            SwarmEvent::Behaviour(BehaviourEvent::Ping(event)) => self.on_ping(&event),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                peer_id,
                connection_id,
                info,
            })) => self.on_observed(peer_id, connection_id, &info.observed_addr),
            SwarmEvent::Behaviour(BehaviourEvent::HolePunching(dcutr::Event { remote_peer_id, result })) => {
                debug!(peer = %remote_peer_id, ?result, "hole punching ended");
            }
            _ => {}
        }
        let connections = self.swarm.network_info().connection_counters().num_established();
        self.server.counters.connections.store(connections, Ordering::Relaxed);
    }

    /// A member says from which address it sees this node. One that is not this machine's belongs to a NAT.
    fn on_observed(&mut self, by: PeerId, connection: ConnectionId, addr: &Multiaddr) {
        self.server.counters.paths.set_observed(connection, direct_ip(addr));
        let Some(ip) = direct_ip(addr).filter(|ip| !interfaces::is_local(*ip)) else { return };
        let members = &mut self.swarm.behaviour_mut().members;
        members.observed(by, connection, ip);
        if self.relays.observed(by, ip) {
            members.close_stale_holes(ip);
            self.server.counters.paths.note_move();
        }
    }

    /// A peer that vanished without a word leaves a connection behind that would swallow requests for
    /// minutes; it is closed once pings go unanswered.
    fn on_ping(&mut self, event: &ping::Event) {
        if event.result.is_ok() {
            self.lost_pings.remove(&event.connection);
            return;
        }
        let lost = self.lost_pings.entry(event.connection).or_default();
        *lost += 1;
        if *lost >= LOST_PINGS {
            debug!(peer = %event.peer, "closing a connection that no longer answers");
            self.swarm.close_connection(event.connection);
        }
    }
}
