//! Resolves host names, among them a cluster's local name.

mod question;

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select_ok;
use mdns_sd::{HostnameResolutionEvent, IfKind, ScopedIp, ServiceDaemon};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::{Semaphore, oneshot};

use crate::address;

/// How long multicast DNS has to answer.
const RESOLVE_WITHIN: Duration = Duration::from_millis(2_500);

/// How long a direct answer may take before the client also listens on port 5353.
const LISTEN_AFTER: Duration = Duration::from_millis(500);

/// Limits the threads that wait for a silent name server.
static SYSTEM_LOOKUPS: Semaphore = Semaphore::const_new(64);

/// The system's resolver. For a local name it also asks multicast DNS, and takes the first answer.
pub(super) struct LocalNameResolver;

impl Resolve for LocalNameResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let mut lookups = vec![ask_system(name.as_str().to_owned()).boxed()];
        if let Some(name) = address::local_name(name.as_str()) {
            lookups.push(ask_multicast(name.to_owned()).boxed());
        }
        Box::pin(async move { Ok(select_ok(lookups).await?.0) })
    }
}

/// The lookup cannot be cancelled. It has a thread of its own, because the runtime would wait for it before the program ends.
async fn ask_system(name: String) -> io::Result<Addrs> {
    let permit = SYSTEM_LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let (sender, found) = oneshot::channel();
    std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        // Another lookup may have answered first.
        let _ = sender.send((name, 0).to_socket_addrs());
        drop(permit);
    })?;
    Ok(Box::new(found.await.map_err(io::Error::other)??))
}

async fn ask_multicast(name: String) -> io::Result<Addrs> {
    let unanswered = || io::Error::other(format!("no machine in this network answers for {name}"));
    let ip = resolve_local_name(&name).await.ok_or_else(unanswered)?;
    Ok(Box::new(std::iter::once(SocketAddr::new(ip, 0))))
}

/// Asks multicast DNS itself, since many systems do not resolve `.local`.
pub async fn resolve_local_name(name: &str) -> Option<IpAddr> {
    let listening = async {
        tokio::time::sleep(LISTEN_AFTER).await;
        ask_from_shared_port(name).await
    };
    let first_answer = async {
        // Windows lets direct answers in, and would ask the user before a program listens on a port.
        tokio::select! {
            Some(ip) = question::ask(name) => Some(ip.into()),
            Some(ip) = listening, if !cfg!(windows) => Some(ip),
            else => None,
        }
    };
    tokio::time::timeout(RESOLVE_WITHIN, first_answer).await.ok()?
}

/// Asks for an answer by multicast, which passes a firewall such as ufw. A node sends at most one of those a second.
async fn ask_from_shared_port(name: &str) -> Option<IpAddr> {
    let resolver = MulticastResolver(ServiceDaemon::new().ok()?);
    resolver.0.disable_interface(IfKind::IPv6).ok()?;
    let events = resolver.0.resolve_hostname(&format!("{name}."), None).ok()?;
    loop {
        if let HostnameResolutionEvent::AddressesFound(_, found) = events.recv_async().await.ok()? {
            return found.iter().map(ScopedIp::to_ip_addr).find(IpAddr::is_ipv4);
        }
    }
}

/// Ends the daemon's thread, also if the request is cancelled.
struct MulticastResolver(ServiceDaemon);

impl Drop for MulticastResolver {
    fn drop(&mut self) {
        drop(self.0.shutdown());
    }
}
