//! The ways of a node to the others: where it looks for them, where they reach it, and swarm and gossip on their ports.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use kepler_base::config::{Config, Host, NetworkConfig};
use kepler_base::interfaces;
use kepler_base::tasks::Tasks;
use kepler_base::telemetry::Metrics;
use kepler_base::throttle::Throttle;
use kepler_members::swim;
use kepler_net::swarm::Inbound;
use kepler_net::{gossip, swarm};
use kepler_replication::{Handles, RosterStatus, replicator};
use kepler_types::view::{Metadata, View};
use tokio::sync::{broadcast, mpsc, watch};
use tracing::{info, warn};

use super::inbound::PeerStore;
use super::listening::BoundPorts;
use super::{Disk, random_u64, secrets, seeds};

/// Events kept for a follower that is slow.
const EVENTS: usize = 1024;

/// Requests to join that wait for their turn; more are told to try again.
const WAITING_JOINS: usize = 16;

/// A node that others can reach, and what they have to say.
pub(super) struct ConnectedNode {
    pub(super) handles: Handles,
    pub(super) gossip_events: gossip::Inbox,
    pub(super) inbound: mpsc::Receiver<Inbound>,
    pub(super) joins: mpsc::Receiver<swarm::JoinCall>,
    pub(super) transfer_port: u16,
    /// Sources of what [`Handles`] follows.
    pub(super) view: watch::Sender<Arc<View>>,
    pub(super) roster_status: watch::Sender<RosterStatus>,
}

/// Starts swarm and gossip.
///
/// # Errors
/// A port is in use: the error names its setting.
pub(super) fn connect(
    config: &Config,
    disk: Disk,
    seeds: Vec<SocketAddr>,
    advertised: IpAddr,
    http_port: u16,
    replicator: replicator::Handle,
    tasks: Tasks,
) -> Result<ConnectedNode> {
    let Disk { store, opened, remembered, capacity, .. } = disk;
    let id = config.node.id;
    let network = &config.network;
    let cluster_keys: Vec<[u8; 32]> = config.security.cluster_keys.iter().map(|k| *k.expose()).collect();
    let keys = secrets::key_ring(&cluster_keys)?;
    let (view_source, view) = watch::channel(Arc::new(View::new(1, [])));
    let metrics = Arc::new(Metrics::new());
    let meters = store.meters().clone();
    metrics.register(|registry| {
        registry.register("database_commits", "Transactions committed", meters.commits);
        registry.register(
            "database_steps",
            "Steps that SQLite has executed",
            kepler_store::steps::database_steps(),
        );
        registry.register("disk_sync_duration_seconds", "Latency of fsync", meters.sync_seconds);
    });

    let throttle = Throttle::new(config.storage.background_bytes_per_second);
    let (join_calls, joins) = mpsc::channel(WAITING_JOINS);
    // The transfer port is bound before gossip tells others of it.
    let swarm_config = swarm::Config {
        node: id,
        identity: opened.identity,
        cluster_keys,
        listen: SocketAddr::new(network.bind, network.transfer_port),
        limits: swarm::Limits { throttle, ..swarm::Limits::default() },
        joins: Some(join_calls),
        use_relay: network.use_relay,
    };
    let peer_store = PeerStore { store: store.clone(), metrics: metrics.clone(), replicator };
    let (swarm, inbound, transfer_addr) = swarm::start(swarm_config, view.clone(), Arc::new(peer_store))
        .context("TRANSFER_PORT: start the transfer port")?;

    let identity = swim::SigningKey::from_bytes(&opened.identity);
    let metadata = Metadata {
        key: identity.verifying_key().to_bytes(),
        addr: advertised,
        gossip_port: network.gossip_port,
        transfer_port: transfer_addr.port(),
        // Clients must not look for a gateway at an address where it does not listen.
        http_port: if network.http_bind.is_loopback() && !network.bind.is_loopback() { 0 } else { http_port },
        zone: config.node.zone.clone(),
        clock_unset: kepler_base::clock::wall_clock().is_unset().then_some(true),
        capacity,
        version: kepler_build_info::VERSION.to_owned(),
        level: kepler_types::level::CURRENT,
        host: match &network.advertise {
            Some(Host::Name(name)) => Some(name.clone()),
            _ => None,
        },
        relays: Vec::new(),
        local: interfaces::behind(advertised, network.bind),
    };
    let swim = swim::Config {
        id,
        identity,
        metadata,
        keys,
        epoch: opened.epoch,
        period: config.timing.swim_period,
        seeds,
        peers: remembered,
        constants: None,
    };
    let bind = SocketAddr::new(network.bind, network.gossip_port);
    let (gossip, gossip_events) =
        gossip::start(gossip::Config { swim, bind, cluster: config.node.cluster, seed: random_u64()? })
            .with_context(|| format!("GOSSIP_PORT: listen on UDP {bind}"))?;
    let round_trips = gossip.round_trips();
    metrics.register(|registry| {
        registry.register("gossip_round_trip_seconds", "Round-trip time of gossip probes", round_trips);
    });

    let (roster_source, roster_status) = watch::channel(RosterStatus::default());
    let (events, _) = broadcast::channel(EVENTS);
    metrics.register(|registry| registry.register_collector(Box::new(tasks.clone())));
    let handles = Handles { me: id, store, swarm, gossip, view, roster_status, events, metrics, tasks };
    Ok(ConnectedNode {
        handles,
        gossip_events,
        inbound,
        joins,
        transfer_port: transfer_addr.port(),
        view: view_source,
        roster_status: roster_source,
    })
}

/// Where others reach this node. Bound to all addresses without a word on which, that is the one from which packets
/// to the seeds leave, or to anywhere.
///
/// A node that has run `before` also starts without DNS or a network. It corrects its address once they are back.
///
/// # Errors
/// For a new node: the name is unknown, or there is no way to others.
pub(super) async fn advertised(
    network: &NetworkConfig,
    seeds: &[SocketAddr],
    before: Option<&BoundPorts>,
) -> Result<IpAddr> {
    let error = match (look_up_address(network, seeds).await, before) {
        (Err(error), Some(_)) => error,
        (found, _) => return found,
    };
    let last = before.and_then(|before| before.address).filter(|_| network.advertise.is_some());
    let bound = Some(network.bind).filter(|ip| !ip.is_unspecified());
    let address = last.or(bound).or_else(|| interfaces::outgoing(network.bind, seeds.iter().copied()));
    let address = address.unwrap_or(Ipv4Addr::LOCALHOST.into());
    warn!(%address, "{error:#}; using this address until the network is back");
    Ok(address)
}

async fn look_up_address(network: &NetworkConfig, seeds: &[SocketAddr]) -> Result<IpAddr> {
    if let Some(host) = &network.advertise {
        return seeds::resolve(host).await.with_context(|| format!("ADVERTISE_ADDR: resolve {host}"));
    }
    let found = interfaces::outgoing(network.bind, seeds.iter().copied()).with_context(|| {
        format!(
            "ADVERTISE_ADDR: is required with BIND_ADDR={}: this machine has no route from which to \
         derive its address",
            network.bind
        )
    })?;
    info!(address = %found, "advertising this address; set ADVERTISE_ADDR to change it");
    Ok(found)
}
