//! Keeps addresses current while the node runs: its own, its relays, and those of members that have moved.
//!
//! A member that moves and can still reach the others tells them itself. Host names and multicast DNS are for when it
//! cannot, because they have moved too.

mod neighbours;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use kepler_base::config::{Host, NetworkConfig};
use kepler_base::interfaces;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::view::{Member, Metadata, State, View};
use tokio::sync::watch;
use tracing::{debug, info, warn};

use self::neighbours::NeighbourFinder;
use super::upnp::PortForwarder;

/// How often addresses are checked.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The most host names of members that are resolved in one round.
const NAMES_AT_ONCE: usize = 16;

/// Starts the workers.
pub(super) fn follow(handles: &Handles, network: &NetworkConfig) {
    let announces_name =
        handles.gossip.view().borrow().member(&handles.me).is_some_and(|me| me.metadata.host.is_some());
    if matches!(network.advertise, Some(Host::Name(_))) && !announces_name {
        warn!(
            "ADVERTISE_ADDR is too long to be gossiped: other members learn only the address that it resolves to"
        );
    }
    let (public, forwarded) = watch::channel(None);
    if network.upnp {
        handles.tasks.spawn_worker(PortForwarder::new(handles, network.bind, public));
    }
    handles.tasks.spawn_worker(OwnAddress { handles: handles.clone(), network: network.clone(), forwarded });
    let neighbours = network.mdns.then(|| NeighbourFinder::new(network.bind));
    handles.tasks.spawn_worker(MemberAddresses { handles: handles.clone(), neighbours });
    handles.tasks.spawn_vital("relays", relays(handles.clone()));
}

/// Announces this node's address again whenever it has changed.
struct OwnAddress {
    handles: Handles,
    network: NetworkConfig,
    /// The address of a router that forwards this node's ports.
    forwarded: watch::Receiver<Option<IpAddr>>,
}

impl Worker for OwnAddress {
    fn spec(&self) -> Spec {
        Spec::new("own-address", "announces changes of this node's address")
            .longest_backoff(CHECK_EVERY)
            .wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let public = *self.forwarded.borrow_and_update();
        let Self { handles, network, .. } = &*self;
        let view = handles.gossip.view().borrow().clone();
        let Some(own) = view.member(&handles.me).map(|me| &me.metadata) else { return Ok(Step::Skipped) };
        let current = own.addr;
        let peers = view.members().filter(|m| m.id != handles.me && m.state != State::Left);
        let peers: Vec<SocketAddr> = peers.map(|m| gossip_addr(&m.metadata)).collect();
        // A node that starts without a network announces the loopback address.
        let is_placeholder = current.is_loopback() && network.bind.is_unspecified();
        let outgoing = || interfaces::outgoing(network.bind, peers);
        let mut result = Ok(Step::Idle);
        let found = match &network.advertise {
            Some(Host::Name(name)) => {
                let resolved = resolve(name, current).await.unwrap_or_else(|error| {
                    result = Err(error).context(format!("ADVERTISE_ADDR: resolve {name}"));
                    None
                });
                resolved.or_else(|| is_placeholder.then(outgoing).flatten())
            }
            Some(Host::Ip(ip)) if *ip != network.bind => None,
            _ if public.is_some() => public,
            Some(Host::Ip(bound)) => Some(*bound),
            None if interfaces::is_local(current) && !is_placeholder => None,
            None => outgoing(),
        };
        let addr = found.unwrap_or(current);
        // Without a default route, the last local address is still the best guess.
        let local = interfaces::behind(addr, network.bind).or(own.local.filter(|_| addr == current));
        if addr != current {
            info!(old = %current, new = %addr, "the address of this node has changed");
        }
        if (addr, local) != (current, own.local) {
            handles.gossip.set_addr(addr, local).await?;
        }
        result
    }

    async fn wait(&mut self) {
        tokio::select! {
            () = tokio::time::sleep(CHECK_EVERY) => {}
            Ok(()) = self.forwarded.changed() => {}
        }
    }
}

/// Tells gossip where else members may be: what the names of silent ones resolve to, and the other ends of direct
/// connections. Where TCP has punched a hole, probes from both sides then punch one for UDP.
struct MemberAddresses {
    handles: Handles,
    /// `None` without `MDNS`.
    neighbours: Option<NeighbourFinder>,
}

impl Worker for MemberAddresses {
    fn spec(&self) -> Spec {
        Spec::new("member-addresses", "looks for members that have moved")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let Handles { gossip, swarm, .. } = &self.handles;
        let view = gossip.view().borrow().clone();
        let mut found = swarm.paths().direct_addresses();
        found.extend(resolve_silent(&view).await);
        let nearby = match &mut self.neighbours {
            Some(neighbours) => neighbours.find(&self.handles, &view).await,
            None => Ok(Vec::new()),
        };
        let mut found = Vec::from_iter(found);
        found.extend(nearby.iter().flatten());
        gossip.set_resolved(found).await?;
        nearby.context("MDNS")?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

fn silent_members(view: &View) -> impl Iterator<Item = &Member> {
    view.members().filter(|member| matches!(member.state, State::Suspect | State::Dead))
}

/// A name that does not resolve is no failure here, since health reports its member as away.
async fn resolve_silent(view: &View) -> BTreeMap<NodeId, IpAddr> {
    let named = silent_members(view).filter_map(|m| Some((m, m.metadata.host.as_deref()?)));
    let mut named: Vec<(&Member, &str)> = named.collect();
    fastrand::shuffle(&mut named);
    named.truncate(NAMES_AT_ONCE);
    let mut lookups = Vec::new();
    for (member, name) in named {
        lookups.push(async move {
            let found = resolve(name, member.metadata.addr).await;
            let found = found.inspect_err(|error| debug!(name, %error, "cannot resolve a host name")).ok()?;
            Some((member.id, found?))
        });
    }
    futures::future::join_all(lookups).await.into_iter().flatten().collect()
}

/// Announces the relays that the swarm has reservations with.
async fn relays(handles: Handles) {
    let mut reserved = handles.swarm.paths().relays();
    let announcing = async {
        loop {
            let relays = reserved.borrow_and_update().clone();
            if handles.gossip.set_relays(relays).await.is_err() || reserved.changed().await.is_err() {
                return;
            }
        }
    };
    handles.tasks.stop().run_until_cancelled(announcing).await;
}

/// `None` if the name has no usable address.
async fn resolve(name: &str, known: IpAddr) -> io::Result<Option<IpAddr>> {
    let found = tokio::time::timeout(CHECK_EVERY, tokio::net::lookup_host((name, 0))).await??;
    Ok(choose(found.map(|addr| addr.ip().to_canonical()), known))
}

/// Picks one of a name's addresses: the `known` one while it is among them, so that round-robin DNS changes nothing, or
/// else one of the same family.
fn choose(found: impl Iterator<Item = IpAddr>, known: IpAddr) -> Option<IpAddr> {
    let usable = found.filter(|ip| !ip.is_unspecified() && (known.is_loopback() || !ip.is_loopback()));
    usable.min_by_key(|ip| (*ip != known, ip.is_ipv4() != known.is_ipv4()))
}

const fn gossip_addr(member: &Metadata) -> SocketAddr {
    SocketAddr::new(member.addr, member.gossip_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_kept_while_its_name_still_has_it() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let chosen = |found: &[&str]| choose(found.iter().map(|text| ip(text)), ip("192.0.2.1"));
        assert_eq!(chosen(&["192.0.2.2", "192.0.2.1"]), Some(ip("192.0.2.1")));
        assert_eq!(chosen(&["2001:db8::1", "192.0.2.2"]), Some(ip("192.0.2.2")));
        assert_eq!(chosen(&["2001:db8::1"]), Some(ip("2001:db8::1")));
        assert_eq!(chosen(&["127.0.1.1", "0.0.0.0"]), None, "what hosts files and DNS filters answer");
    }
}
