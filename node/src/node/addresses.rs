//! Keeps addresses current while the node runs: its own, its relays, and those of members that have moved.
//!
//! A member that moves and can still reach the others tells them itself. Host names are for when it cannot, because they
//! have moved too.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kepler_base::config::{Host, NetworkConfig};
use kepler_base::interfaces;
use kepler_net::gossip::Stopped;
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::view::{Member, Metadata, State, View};
use tokio::sync::watch;
use tracing::{debug, info, warn};

use super::upnp;

/// How often addresses are checked.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The most host names of members that are resolved in one round.
const NAMES_AT_ONCE: usize = 16;

/// Runs until the node stops.
pub(super) async fn follow(handles: Handles, network: NetworkConfig) {
    let (public, forwarded) = watch::channel(None);
    let following = async {
        tokio::select! {
            () = forward_ports(&handles, &network, public), if network.upnp => {}
            _ = own_address(&handles, &network, forwarded) => {}
            _ = members_addresses(&handles) => {}
            _ = relays(&handles) => {}
        }
    };
    handles.tasks.stop().run_until_cancelled(following).await;
}

async fn forward_ports(handles: &Handles, network: &NetworkConfig, public: watch::Sender<Option<IpAddr>>) {
    let mut views = handles.gossip.view();
    let view = views.wait_for(|view| view.member(&handles.me).is_some()).await.map(|view| view.clone());
    if let Some(me) = view.as_ref().ok().and_then(|view| view.member(&handles.me)) {
        upnp::keep_forwarded(network.bind, &me.metadata, public).await;
    }
}

/// Announces this node's address again whenever it has changed. `forwarded` is the address of a router that forwards
/// this node's ports.
async fn own_address(
    handles: &Handles,
    network: &NetworkConfig,
    mut forwarded: watch::Receiver<Option<IpAddr>>,
) -> Result<(), Stopped> {
    let views = handles.gossip.view();
    let announces_name = views.borrow().member(&handles.me).is_some_and(|me| me.metadata.host.is_some());
    if matches!(network.advertise, Some(Host::Name(_))) && !announces_name {
        warn!(
            "ADVERTISE_ADDR is too long to be gossiped: other members learn only the address that it resolves to"
        );
    }
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_EVERY) => {}
            Ok(()) = forwarded.changed() => {}
        }
        let public = *forwarded.borrow_and_update();
        let view = views.borrow().clone();
        let Some(own) = view.member(&handles.me).map(|me| &me.metadata) else { continue };
        let (current, peers) =
            (own.addr, view.members().filter(|m| m.id != handles.me && m.state != State::Left));
        let peers: Vec<SocketAddr> = peers.map(|m| gossip_addr(&m.metadata)).collect();
        // A node that starts without a network announces the loopback address.
        let is_placeholder = current.is_loopback() && network.bind.is_unspecified();
        let outgoing = || interfaces::outgoing(network.bind, peers);
        let found = match &network.advertise {
            Some(Host::Name(name)) => {
                resolve(name, current).await.or_else(|| is_placeholder.then(outgoing).flatten())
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
    }
}

/// Tells gossip where else members may be: what the host names of silent ones resolve to, and the other ends of direct
/// connections. Where TCP has punched a hole, probes from both sides then punch one for UDP.
async fn members_addresses(handles: &Handles) -> Result<(), Stopped> {
    let views = handles.gossip.view();
    loop {
        let view = views.borrow().clone();
        let mut found = handles.swarm.paths().direct_addresses();
        found.extend(resolve_silent(&view).await);
        handles.gossip.set_resolved(found).await?;
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

async fn resolve_silent(view: &View) -> BTreeMap<NodeId, IpAddr> {
    let silent = view.members().filter(|m| matches!(m.state, State::Suspect | State::Dead));
    let named = silent.filter_map(|m| Some((m, m.metadata.host.as_deref()?)));
    let mut named: Vec<(&Member, &str)> = named.collect();
    fastrand::shuffle(&mut named);
    named.truncate(NAMES_AT_ONCE);
    let mut lookups = Vec::new();
    for (member, name) in named {
        lookups.push(async move { Some((member.id, resolve(name, member.metadata.addr).await?)) });
    }
    futures::future::join_all(lookups).await.into_iter().flatten().collect()
}

/// Announces the relays that the swarm has reservations with.
async fn relays(handles: &Handles) -> Result<(), Stopped> {
    let mut reserved = handles.swarm.paths().relays();
    loop {
        let relays = reserved.borrow_and_update().clone();
        handles.gossip.set_relays(relays).await?;
        reserved.changed().await.map_err(|_| Stopped)?;
    }
}

async fn resolve(name: &str, known: IpAddr) -> Option<IpAddr> {
    let found = tokio::time::timeout(CHECK_EVERY, tokio::net::lookup_host((name, 0))).await.ok()?;
    let found = found.inspect_err(|error| debug!(name, %error, "cannot resolve a host name")).ok()?;
    choose(found.map(|addr| addr.ip().to_canonical()), known)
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
