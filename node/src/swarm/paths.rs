//! What the swarm tells the rest of the node about its connections: which are relayed, and which members relay for it.

use std::collections::BTreeMap;

use kepler_protocol::api::LinkPath;
use kepler_protocol::node_id::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Written by the swarm's driver, read through [`Handle::paths`](super::Handle::paths).
#[derive(Debug, Default)]
pub struct Paths {
    links: Mutex<BTreeMap<NodeId, LinkPath>>,
    relays: watch::Sender<Vec<u64>>,
}

impl Paths {
    /// How each connected member is reached.
    pub fn links(&self) -> BTreeMap<NodeId, LinkPath> {
        self.links.lock().clone()
    }

    /// The key tags of the members that relay for this node, best first.
    pub fn relays(&self) -> watch::Receiver<Vec<u64>> {
        self.relays.subscribe()
    }

    pub(super) fn set_link(&self, node: NodeId, path: Option<LinkPath>) {
        let mut links = self.links.lock();
        match path {
            Some(path) => links.insert(node, path),
            None => links.remove(&node),
        };
    }

    pub(super) fn set_relays(&self, relays: Vec<u64>) {
        self.relays.send_if_modified(|known| std::mem::replace(known, relays) != *known);
    }
}
