//! What the swarm tells the rest of the node about its connections: which are relayed, and which members relay for it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use kepler_api::LinkPath;
use kepler_types::node_id::NodeId;
use libp2p::swarm::ConnectionId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remote {
    Direct(IpAddr),
    Relayed,
}

/// Written by the swarm's driver, read through [`Handle::paths`](super::Handle::paths).
#[derive(Debug, Default)]
pub struct Paths {
    links: Mutex<BTreeMap<NodeId, Remote>>,
    relays: watch::Sender<Vec<u64>>,
    moves: AtomicU64,
    seen_at: Mutex<BTreeMap<ConnectionId, IpAddr>>,
}

impl Paths {
    /// How each connected member is reached.
    pub fn links(&self) -> BTreeMap<NodeId, LinkPath> {
        let path = |remote| if remote == Remote::Relayed { LinkPath::Relayed } else { LinkPath::Direct };
        self.links.lock().iter().map(|(node, remote)| (*node, path(*remote))).collect()
    }

    /// The addresses of the members to which there is a direct connection.
    pub fn direct_addresses(&self) -> BTreeMap<NodeId, IpAddr> {
        let address = |(node, remote): (&NodeId, &Remote)| match remote {
            Remote::Direct(ip) => Some((*node, *ip)),
            Remote::Relayed => None,
        };
        self.links.lock().iter().filter_map(address).collect()
    }

    /// The key tags of the members that relay for this node, best first.
    pub fn relays(&self) -> watch::Receiver<Vec<u64>> {
        self.relays.subscribe()
    }

    /// How often a member has seen this node's public address change.
    pub fn moves(&self) -> u64 {
        self.moves.load(Ordering::Relaxed)
    }

    /// The addresses at which the members that are connected now see this node.
    pub fn observed_addresses(&self) -> Vec<IpAddr> {
        self.seen_at.lock().values().copied().collect()
    }

    pub(super) fn set_observed(&self, connection: ConnectionId, ip: Option<IpAddr>) {
        let mut seen_at = self.seen_at.lock();
        match ip {
            Some(ip) => seen_at.insert(connection, ip),
            None => seen_at.remove(&connection),
        };
    }

    pub(super) fn note_move(&self) {
        self.moves.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_link(&self, node: NodeId, remote: Option<Remote>) {
        let mut links = self.links.lock();
        match remote {
            Some(remote) => links.insert(node, remote),
            None => links.remove(&node),
        };
    }

    pub(super) fn set_relays(&self, relays: Vec<u64>) {
        self.relays.send_if_modified(|known| std::mem::replace(known, relays) != *known);
    }
}
