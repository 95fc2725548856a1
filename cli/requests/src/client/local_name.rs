//! Resolves a cluster's local name.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select_ok;
use kepler_protocol::identity::is_local_name;
use mdns_sd::{HostnameResolutionEvent, IfKind, ScopedIp, ServiceDaemon};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

/// How long multicast DNS has to answer. The query is repeated once in that time.
const RESOLVE_WITHIN: Duration = Duration::from_millis(2_500);

/// The system's resolver. For a local name it also asks multicast DNS, and takes the first answer.
pub(super) struct LocalNameResolver;

impl Resolve for LocalNameResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let mut lookups = vec![ask_system(name.as_str().to_owned()).boxed()];
        if is_local_name(name.as_str()) {
            lookups.push(ask_multicast(name.as_str().to_owned()).boxed());
        }
        Box::pin(async move { Ok(select_ok(lookups).await?.0) })
    }
}

async fn ask_system(name: String) -> io::Result<Addrs> {
    Ok(Box::new(tokio::net::lookup_host((name, 0)).await?))
}

async fn ask_multicast(name: String) -> io::Result<Addrs> {
    let unanswered = || io::Error::other(format!("no machine in this network answers for {name}"));
    let ip = resolve_local_name(&name).await.ok_or_else(unanswered)?;
    Ok(Box::new(std::iter::once(SocketAddr::new(ip, 0))))
}

/// Asks multicast DNS itself, since many systems do not resolve `.local`.
pub async fn resolve_local_name(name: &str) -> Option<IpAddr> {
    let resolver = MulticastResolver(ServiceDaemon::new().ok()?);
    resolver.0.disable_interface(IfKind::IPv6).ok()?;
    let events = resolver.0.resolve_hostname(&format!("{name}."), None).ok()?;
    let first_answer = async {
        loop {
            if let HostnameResolutionEvent::AddressesFound(_, found) = events.recv_async().await.ok()? {
                return found.iter().map(ScopedIp::to_ip_addr).find(IpAddr::is_ipv4);
            }
        }
    };
    tokio::time::timeout(RESOLVE_WITHIN, first_answer).await.ok()?
}

/// Ends the daemon's thread, also if the request is cancelled.
struct MulticastResolver(ServiceDaemon);

impl Drop for MulticastResolver {
    fn drop(&mut self) {
        drop(self.0.shutdown());
    }
}
