//! Settings of the membership protocol and the formulas that follow from them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use kepler_catalog::roster::Constants;
use kepler_types::node_id::NodeId;
use kepler_types::view::Metadata;

use crate::wire::gossip::Record;
use crate::wire::seal::KeyRing;

/// The most members in the table, dead ones included.
pub const MAX_MEMBERS: usize = 20_000;

/// The most that an update may exceed the known incarnation of its subject. A larger jump is ignored, so that no
/// datagram can exhaust the range of incarnations.
pub const MAX_JUMP: u64 = 1 << 40;

#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// Its identity; `metadata.key` is set from it.
    pub identity: SigningKey,
    /// The metadata that this node announces.
    pub metadata: Metadata,
    /// The cluster's keys.
    pub keys: KeyRing,
    /// The number of this process, from 1. It is persisted before use and greater than every earlier one.
    pub epoch: u64,
    /// The probe period; 500 ms unless a test says otherwise.
    pub period: Duration,
    /// Gossip addresses of nodes to join through.
    pub seeds: Vec<SocketAddr>,
    /// Members known from an earlier run; none of them counts as alive before it answers.
    pub peers: Vec<Arc<Record>>,
    /// The cluster's constants, if an earlier run knew them.
    pub constants: Option<Constants>,
}

/// The number of helpers that probe a silent member indirectly.
pub const INDIRECT: usize = 3;

/// The number of independent confirmations that bring the suspicion timeout down to its minimum.
pub const CONFIRMATIONS: usize = 3;

/// The number of members that each gossip round sends to.
pub const FANOUT: usize = 3;

impl Config {
    /// The timeout of a direct ping, after which the indirect probe starts.
    pub fn direct_timeout(&self) -> Duration {
        self.period * 2 / 5
    }

    /// The time between gossip rounds while broadcasts are queued.
    pub fn gossip_interval(&self) -> Duration {
        self.period * 2 / 5
    }

    /// The minimum and maximum suspicion timeout in a cluster of `members`.
    ///
    /// The minimum is five periods in small clusters, so a two-second pause is never fatal at the default period. It
    /// grows with the time that a refutation needs to reach all members.
    pub fn suspicion_bounds(&self, members: usize) -> (Duration, Duration) {
        let growth = (members.max(1) as f64).log10();
        let least = self.period.mul_f64((2.0 * growth).max(5.0));
        (least, least * 4)
    }

    /// How often an update is transmitted: lambda * log(n). It is at least 15, or chance alone would miss some member.
    pub fn transmit_limit(&self, members: usize) -> u32 {
        let digits = (members as f64 + 1.0).log10().ceil() as u32;
        (4 * digits).max(15)
    }

    /// The mean time between full-state exchanges; longer in larger clusters, whose exchanges are larger.
    pub fn exchange_interval(&self, members: usize) -> Duration {
        let doublings = (members as f64 / 32.0).max(1.0).log2().ceil() as u32;
        self.period * 60 * (1 + doublings)
    }

    /// The time between attempts to reach a dead member, or a seed or persisted peer that is not a live member. The
    /// cluster tries each about eight times a second at most. A node that is alone tries once a second.
    pub fn contact_interval(&self, members: usize, absent: usize) -> Duration {
        let share = (members / (8 * absent.max(1))).clamp(1, 30) as u32;
        self.period * 2 * share
    }
}
