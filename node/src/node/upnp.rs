//! Port forwarding by UPnP, with `UPNP=on`: the gossip and transfer ports, never those for clients.
//!
//! It uses `igd-next` directly, because libp2p's behaviour lacks UDP, PPP and permanent leases.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::Context as _;
use igd_next::aio::tokio::{Tokio, search_gateway};
use igd_next::{AddPortError, PortMappingProtocol, RequestError, SearchError, SearchOptions};
use kepler_base::interfaces;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_types::invitation::is_private;
use kepler_types::view::Metadata;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::info;

type Router = igd_next::aio::Gateway<Tokio>;

/// How long the router keeps a forwarding that is not renewed.
const LEASE_SECS: u32 = 3_600;

/// How often the forwarding is renewed, which also finds a new public address.
const RENEW_EVERY: Duration = Duration::from_secs(60);

/// How often a search is sent, and how long each waits. A router may take 3 s to answer.
const SEARCHES: u32 = 3;
const SEARCH_WITHIN: Duration = Duration::from_secs(4);

/// Why the ports are not forwarded.
#[derive(Debug, thiserror::Error)]
enum Miss {
    /// Says nothing about the forwarding that was granted before.
    #[error("{0}")]
    Silent(String),
    #[error("{0}")]
    Refused(String),
}

/// The public address, and until when the router has promised to forward it.
#[derive(Default)]
struct Lease(Option<(IpAddr, Instant)>);

impl Lease {
    /// The address to announce after an attempt. Withdrawing it closes all connections, so silence alone does not.
    fn after(&mut self, now: Instant, attempt: &Result<IpAddr, Miss>) -> Option<IpAddr> {
        self.0 = match attempt {
            Ok(ip) => Some((*ip, now + Duration::from_secs(LEASE_SECS.into()))),
            Err(Miss::Silent(_)) => self.0.filter(|(_, until)| now < *until),
            Err(Miss::Refused(_)) => None,
        };
        self.0.map(|(ip, _)| ip)
    }
}

/// Keeps this node's ports forwarded, and publishes the router's public address while they are.
pub(super) struct PortForwarder {
    handles: Handles,
    bind: IpAddr,
    public: watch::Sender<Option<IpAddr>>,
    router: Option<Router>,
    lease: Lease,
}

impl PortForwarder {
    pub(super) fn new(handles: &Handles, bind: IpAddr, public: watch::Sender<Option<IpAddr>>) -> Self {
        Self { handles: handles.clone(), bind, public, router: None, lease: Lease::default() }
    }
}

impl Worker for PortForwarder {
    fn spec(&self) -> Spec {
        Spec::new("upnp", "keeps the router's port forwarding").longest_backoff(RENEW_EVERY)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let me = self.handles.me;
        let mut views = self.handles.gossip.view();
        let view = views.wait_for(|view| view.member(&me).is_some()).await?.clone();
        let own = &view.member(&me).expect("was waited for").metadata;
        let attempt = renew(&mut self.router, self.bind, own).await;
        let address = self.lease.after(Instant::now(), &attempt);
        if self.public.send_replace(address) != address
            && let Some(ip) = address
        {
            info!(public_address = %ip, "the router forwards this node's ports");
        }
        attempt.context("UPNP: cannot forward this node's ports")?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(RENEW_EVERY).await;
    }
}

/// Asks the router to forward both ports, and returns its public address. After a failure the router is looked for again.
async fn renew(known: &mut Option<Router>, bind: IpAddr, own: &Metadata) -> Result<IpAddr, Miss> {
    let local = interfaces::private(bind);
    let local = local.ok_or_else(|| Miss::Silent("this machine has no private IPv4 address".into()))?;
    let router = match known.take() {
        Some(router) => router,
        None => search(local).await?,
    };
    let public = router.get_external_ip().await;
    let public =
        public.map_err(|error| Miss::Silent(format!("the router does not tell its address: {error}")))?;
    if is_private(public) || public.is_unspecified() {
        return Err(Miss::Refused(format!(
            "the router has the address {public}: it is offline, or behind another NAT"
        )));
    }
    forward(&router, PortMappingProtocol::UDP, (local, own.gossip_port).into()).await?;
    forward(&router, PortMappingProtocol::TCP, (local, own.transfer_port).into()).await?;
    *known = Some(router);
    Ok(public)
}

async fn search(local: Ipv4Addr) -> Result<Router, Miss> {
    let failed = |error: &dyn std::error::Error| Miss::Silent(format!("search for the router: {error}"));
    // One port for all searches, so that a late answer to one arrives during the next.
    let free = UdpSocket::bind((local, 0)).and_then(|socket| socket.local_addr());
    let bind_addr = free.map_err(|error| failed(&error))?;
    for _ in 0..SEARCHES {
        let mut options = SearchOptions::default();
        (options.bind_addr, options.timeout) = (bind_addr, Some(SEARCH_WITHIN));
        match search_gateway(options).await {
            Err(SearchError::NoResponseWithinTimeout) => {}
            found => return found.map_err(|error| failed(&error)),
        }
    }
    Err(Miss::Silent("no router answers; UPnP may be switched off there".into()))
}

async fn forward(router: &Router, protocol: PortMappingProtocol, to: SocketAddr) -> Result<(), Miss> {
    let port = to.port();
    let add = |lease_secs| router.add_port(protocol, port, to, lease_secs, "KeplerFS");
    let added = match add(LEASE_SECS).await {
        Err(AddPortError::OnlyPermanentLeasesSupported) => add(0).await,
        added => added,
    };
    added.map_err(|error| match error {
        AddPortError::PortInUse => Miss::Refused(format!(
            "the router refuses {protocol} port {port}: it is forwarded to another machine"
        )),
        AddPortError::RequestError(error) if !matches!(error, RequestError::ErrorCode(..)) => {
            Miss::Silent(format!("the router does not answer: {error}"))
        }
        error => Miss::Refused(format!("the router refuses {protocol} port {port}: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_outlasts_a_silent_router_until_the_lease_ends_but_not_a_refusal() {
        let (mut lease, now, ip) = (Lease::default(), Instant::now(), IpAddr::from([192, 0, 2, 1]));
        let (silent, end) = (Err(Miss::Silent(String::new())), now + Duration::from_secs(LEASE_SECS.into()));
        assert_eq!(lease.after(now, &silent), None);
        assert_eq!(lease.after(now, &Ok(ip)), Some(ip));
        assert_eq!([1, 2, 59].map(|tries| lease.after(now + RENEW_EVERY * tries, &silent)), [Some(ip); 3]);
        assert_eq!(lease.after(end, &silent), None);
        assert_eq!(lease.after(end, &Ok(ip)), Some(ip));
        assert_eq!(lease.after(end, &Err(Miss::Refused(String::new()))), None);
    }
}
