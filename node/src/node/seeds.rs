//! Resolves the names in `SEEDS`, at the start and again while the node runs.
//!
//! A name that does not resolve never stops a node: Docker drops the name of a stopped container, and DNS may come up later
//! than the node. A member finds the others in its peer table meanwhile; a new node waits.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use kepler_base::config::{Host, Seed};
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// How long the resolver may take for one name.
const RESOLVE_WITHIN: Duration = Duration::from_secs(5);

/// The pause between two lookups while this node reaches no other.
const AGAIN_WHILE_ALONE: Duration = Duration::from_secs(2);

/// The pause between two lookups otherwise: a seed may come back under another address.
const AGAIN: Duration = Duration::from_secs(30);

/// The configured seeds, each with its last known address.
pub(super) struct Seeds(Vec<Entry>);

struct Entry {
    seed: Seed,
    addr: Option<SocketAddr>,
    /// The last lookup failed, and that was logged.
    is_failing: bool,
}

impl Seeds {
    /// Looks all seeds up once.
    pub(super) async fn resolve(seeds: &[Seed]) -> Self {
        let entries = seeds.iter().map(|seed| Entry { seed: seed.clone(), addr: None, is_failing: false });
        let mut seeds = Self(entries.collect());
        seeds.refresh().await;
        seeds
    }

    /// The addresses known so far.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().filter_map(|entry| entry.addr).collect()
    }

    /// Keeps gossip's seed addresses current until the node stops.
    pub(super) fn follow(self, handles: &Handles) {
        if !self.0.is_empty() {
            handles.tasks.spawn_worker(Lookups { seeds: self, handles: handles.clone() });
        }
    }

    async fn refresh(&mut self) {
        join_all(self.0.iter_mut().map(Entry::refresh)).await;
    }
}

struct Lookups {
    seeds: Seeds,
    handles: Handles,
}

impl Worker for Lookups {
    fn spec(&self) -> Spec {
        Spec::new("seeds", "resolves the names in SEEDS").longest_backoff(AGAIN_WHILE_ALONE).wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        self.seeds.refresh().await;
        self.handles.gossip.set_seeds(self.seeds.addresses()).await?;
        if self.seeds.0.iter().any(|entry| !entry.is_failing) {
            return Ok(Step::Idle);
        }
        // A node that reaches other members needs no seed.
        if is_alone(&self.handles.view.borrow(), self.handles.me) {
            anyhow::bail!("SEEDS: no name resolves, and this node reaches no other");
        }
        Ok(Step::Skipped)
    }

    async fn wait(&mut self) {
        let me = self.handles.me;
        sleep(AGAIN_WHILE_ALONE).await;
        let _ = timeout(AGAIN, self.handles.view.wait_for(|view| is_alone(view, me))).await;
    }
}

fn is_alone(view: &View, me: NodeId) -> bool {
    !view.members().any(|member| member.id != me && member.state.is_reachable())
}

impl Entry {
    async fn refresh(&mut self) {
        let resolved = resolve(&self.seed.host).await;
        match (&resolved, self.is_failing) {
            (Ok(ip), true) => info!(seed = %self.seed, %ip, "the seed's name resolves again"),
            (Err(error), false) => {
                warn!(seed = %self.seed, %error, "SEEDS: cannot resolve this name; retrying")
            }
            _ => {}
        }
        self.is_failing = resolved.is_err();
        self.addr = resolved.ok().map(|ip| SocketAddr::new(ip, self.seed.port)).or(self.addr);
    }
}

/// The address of a host. Without a network, the resolver alone would take much longer to fail.
pub(super) async fn resolve(host: &Host) -> io::Result<IpAddr> {
    timeout(RESOLVE_WITHIN, host.resolve()).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
