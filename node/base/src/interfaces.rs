//! Questions about this machine's own addresses. None of them sends a packet.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

/// Addresses that no machine has (RFC 5737, RFC 3849): the route to them is the default route.
const ANYWHERE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// Whether `ip` is an address of this machine.
pub fn is_local(ip: IpAddr) -> bool {
    !UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// The address from which packets leave for the first of `peers` that there is a route to, or else by the default route.
/// Never loopback, which is of no use to other machines, and only of a family that `bind` listens on.
pub fn outgoing(bind: IpAddr, peers: impl IntoIterator<Item = SocketAddr>) -> Option<IpAddr> {
    let anywhere = ANYWHERE.iter().filter_map(|address| address.parse().ok());
    peers.into_iter().chain(anywhere).filter_map(|to| source(bind, to)).find(|ip| !ip.is_loopback())
}

/// The private IPv4 address at which a node that listens on `bind` is reached in its own network.
pub fn private(bind: IpAddr) -> Option<Ipv4Addr> {
    match if bind.is_unspecified() { outgoing(bind, [])? } else { bind } {
        IpAddr::V4(ip) if ip.is_private() => Some(ip),
        _ => None,
    }
}

/// The same, if the node announces an address that is not this machine's.
pub fn behind(announced: IpAddr, bind: IpAddr) -> Option<Ipv4Addr> {
    private(bind).filter(|_| !is_local(announced))
}

fn source(bind: IpAddr, to: SocketAddr) -> Option<IpAddr> {
    let any = match to.ip().to_canonical() {
        IpAddr::V4(_) => IpAddr::from([0; 4]),
        IpAddr::V6(_) if bind.is_ipv4() => return None,
        IpAddr::V6(_) => IpAddr::from([0; 16]),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to.ip().to_canonical(), to.port())).ok()?;
    socket.local_addr().ok().map(|local| local.ip())
}
