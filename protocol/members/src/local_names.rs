//! Multicast DNS: when a member asks for another one's name, and which member answers for the cluster's.
//!
//! Names are derived from ids, and the holder from gossip. So nothing is stored, no majority is needed, and each home has a
//! holder of its own.

mod holder;
mod offer;
mod search;
mod silent_neighbours;

use std::net::Ipv4Addr;

use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use sha2::{Digest as _, Sha256};

pub use self::holder::{Candidate, Election, HolderTenure};
pub use self::offer::NameOffer;
pub use self::search::MemberSearch;
pub use self::silent_neighbours::{CONNECT_WITHIN, SilentNeighbours};

/// The name that a member answers for. It reveals neither id, and differs between clusters whose members have the same names.
pub fn member_name(cluster: ClusterId, member: NodeId) -> String {
    let hasher = Sha256::new_with_prefix(b"kepler-member-name-v1\0");
    let digest = hasher.chain_update(cluster.0).chain_update(member.as_str()).finalize();
    let tag = u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"));
    format!("kepler-{tag:016x}.local")
}

/// This node's address in its home network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HomeAddress {
    /// A private address.
    pub ip: Ipv4Addr,
    /// The mask of its subnet.
    pub netmask: Ipv4Addr,
}

impl HomeAddress {
    /// Whether `other` is in the same subnet.
    pub fn is_beside(self, other: Ipv4Addr) -> bool {
        self.ip & self.netmask == other & self.netmask
    }
}

#[cfg(test)]
mod tests;
