//! From a member's gossiped metadata to libp2p's peer ids and addresses.

use std::net::{IpAddr, SocketAddr};

use kepler_types::view::Metadata;
use libp2p::core::Multiaddr;
use libp2p::identity::PeerId;
use libp2p::multiaddr::Protocol as Part;

/// The libp2p peer id of an Ed25519 key: an identity multihash of its protobuf form.
pub(super) fn peer_id(key: &[u8; 32]) -> PeerId {
    let mut bytes = vec![0x00, 0x24, 0x08, 0x01, 0x12, 0x20];
    bytes.extend_from_slice(key);
    PeerId::from_bytes(&bytes).expect("36 bytes behind an identity header are a peer id")
}

/// `/ip4/…/tcp/…` of a socket address.
pub(super) fn multiaddr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Part::Tcp(addr.port()))
}

/// The transfer port that a member announces.
pub(super) const fn transfer_addr(member: &Metadata) -> SocketAddr {
    SocketAddr::new(member.addr, member.transfer_port)
}

/// The transfer port of a member in its own home, if it announces a router's address.
pub(super) fn local_addr(member: &Metadata) -> Option<SocketAddr> {
    member.local.map(|ip| SocketAddr::new(ip.into(), member.transfer_port))
}

/// The address of everything that `relay` relays for.
pub(super) fn circuit(relay: PeerId, addr: SocketAddr) -> Multiaddr {
    multiaddr(addr).with(Part::P2p(relay)).with(Part::P2pCircuit)
}

/// The IP address of a direct connection; `None` for a relayed one.
pub(super) fn direct_ip(addr: &Multiaddr) -> Option<IpAddr> {
    match addr.iter().next().filter(|_| !addr.iter().any(|part| part == Part::P2pCircuit))? {
        Part::Ip4(ip) => Some(ip.into()),
        Part::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use libp2p::identity::Keypair;

    use super::*;

    #[test]
    fn peer_ids_are_those_that_libp2p_derives() {
        for seed in 0..20u8 {
            let pair = Keypair::ed25519_from_bytes([seed; 32]).expect("any 32 bytes are a secret key");
            let key = pair.public().try_into_ed25519().expect("it is an Ed25519 key").to_bytes();
            assert_eq!(peer_id(&key), pair.public().to_peer_id(), "seed {seed}");
        }
    }

    #[test]
    fn addresses_of_both_families_are_written_as_libp2p_writes_them() {
        let of = |text: &str| multiaddr(text.parse().expect("an address")).to_string();
        assert_eq!(of("127.0.0.1:80"), "/ip4/127.0.0.1/tcp/80");
        assert_eq!(of("[::1]:80"), "/ip6/::1/tcp/80");
    }

    #[test]
    fn the_address_of_a_relay_is_not_taken_for_that_of_the_peer() {
        let addr: SocketAddr = "192.0.2.1:5000".parse().expect("an address");
        assert_eq!(direct_ip(&multiaddr(addr)), Some(addr.ip()));
        assert_eq!(direct_ip(&circuit(peer_id(&[1; 32]), addr)), None);
    }
}
