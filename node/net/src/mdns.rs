//! Multicast DNS on the one interface that has the node's private address. Nothing here browses, so an idle node is silent.
//!
//! A name has only an IPv4 address. Questions over IPv6 are answered too, since Android waits 2 s for those before it tries IPv4.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use if_addrs::IfAddr;
use kepler_base::interfaces;
use kepler_members::local_names::HomeAddress;
use mdns_sd::{
    DaemonEvent, DaemonStatus, HostnameResolutionEvent, IfKind, Receiver, ServiceDaemon, ServiceInfo,
    TryRecvError,
};
use tracing::warn;

/// The crate answers for a host name only as part of a service.
const SERVICE_TYPE: &str = "_kepler._tcp.local.";

/// A client that misses an announcement keeps a dead address for this long.
const TTL_SECS: u32 = 10;

/// Long enough for the crate to repeat its question once.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);

const STATUS_WITHIN: Duration = Duration::from_secs(10);

/// The private address of a node that listens on `bind`: the `announced` one, or else that of the default route.
/// `None` if neither is on a connected local network.
///
/// # Errors
/// The interfaces cannot be listed.
pub fn home_address(bind: IpAddr, announced: IpAddr) -> Result<Option<HomeAddress>> {
    let mut usable = Vec::new();
    for interface in if_addrs::get_if_addrs().context("list the network interfaces")? {
        if let IfAddr::V4(address) = &interface.addr
            && address.ip.is_private()
            && interface.is_oper_up()
            && !interface.is_p2p()
        {
            usable.push(HomeAddress { ip: address.ip, netmask: address.netmask });
        }
    }
    let find = |ip: IpAddr| usable.iter().copied().find(|home| home.ip == ip);
    if !bind.is_unspecified() {
        return Ok(find(bind));
    }
    Ok(find(announced).or_else(|| find(interfaces::private(bind)?.into())))
}

/// How far a responder has come with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// It is asking whether the name is in use.
    Probing,
    /// It answers for the name.
    Announced,
    /// Another machine has the name. The crate remembers its substitute, `NAME-2`, so only a new responder can try again.
    Conflict,
}

/// Answers for one name until it is dropped.
pub struct Responder {
    daemon: ServiceDaemon,
    events: Receiver<DaemonEvent>,
    home: HomeAddress,
    state: ClaimState,
}

impl Responder {
    /// Claims `name`, which ends in `.local`.
    ///
    /// # Errors
    /// Another program does not share the port, or a thread cannot be started.
    pub fn start(home: HomeAddress, name: &str, port: u16) -> Result<Self> {
        let daemon = ServiceDaemon::new().context("listen on UDP port 5353")?;
        daemon.disable_interface(IfKind::All)?;
        daemon.enable_interface(IfKind::Addr(home.ip.into()))?;
        let interfaces = if_addrs::get_if_addrs().context("list the network interfaces")?;
        if let Some(index) = interfaces.iter().find(|own| own.ip() == home.ip).and_then(|own| own.index) {
            daemon.enable_interface(IfKind::IndexV6(index))?;
        }
        let responder = Self { events: daemon.monitor()?, daemon, home, state: ClaimState::Probing };
        let instance = name.trim_end_matches(".local");
        let mut service =
            ServiceInfo::new(SERVICE_TYPE, instance, &format!("{name}."), IpAddr::V4(home.ip), port, None)?;
        service.set_host_ttl(TTL_SECS)?;
        service.set_other_ttl(TTL_SECS)?;
        responder.daemon.register(service)?;
        Ok(responder)
    }

    /// The address that it answers with.
    pub const fn home(&self) -> HomeAddress {
        self.home
    }

    /// The state of its claim.
    ///
    /// # Errors
    /// It no longer works, and must be replaced.
    pub async fn state(&mut self) -> Result<ClaimState> {
        self.check_socket().await?;
        loop {
            match self.events.try_recv() {
                Ok(DaemonEvent::NameChange(_)) => self.state = ClaimState::Conflict,
                Ok(DaemonEvent::Announce(..)) if self.state == ClaimState::Probing => {
                    self.state = ClaimState::Announced
                }
                Ok(DaemonEvent::IpDel(ip)) if ip == self.home.ip => bail!("the interface of {ip} was down"),
                Ok(DaemonEvent::Error(error)) => return Err(error.into()),
                Ok(_) => {}
                Err(TryRecvError::Empty) => return Ok(self.state),
                Err(TryRecvError::Disconnected) => bail!("the multicast thread has ended"),
            }
        }
    }

    /// The crate also starts with only an IPv6 socket.
    async fn check_socket(&self) -> Result<()> {
        let status = tokio::time::timeout(STATUS_WITHIN, self.daemon.status()?.into_recv_async()).await;
        if let DaemonStatus::Running(running) = status.context("the multicast thread does not answer")??
            && let Some(error) = running.ipv4_socket().bind_error()
        {
            bail!("listen on UDP port 5353: {error}");
        }
        Ok(())
    }

    /// The addresses in the first answer for `name`; empty if there is none.
    ///
    /// # Errors
    /// The responder no longer works.
    pub async fn resolve(&self, name: &str) -> Result<Vec<Ipv4Addr>> {
        let events =
            self.daemon.resolve_hostname(&format!("{name}."), Some(ANSWER_WITHIN.as_millis() as u64))?;
        let deadline = tokio::time::Instant::now() + ANSWER_WITHIN;
        let mut addresses = Vec::new();
        while addresses.is_empty()
            && let Ok(Ok(event)) = tokio::time::timeout_at(deadline, events.recv_async()).await
        {
            let HostnameResolutionEvent::AddressesFound(_, found) = event else { continue };
            for address in found {
                if let IpAddr::V4(ip) = address.to_ip_addr() {
                    addresses.push(ip);
                }
            }
        }
        Ok(addresses)
    }
}

impl Drop for Responder {
    /// Tells clients to forget the address.
    fn drop(&mut self) {
        if let Err(error) = self.daemon.shutdown() {
            warn!(%error, "could not stop a multicast responder");
        }
    }
}
