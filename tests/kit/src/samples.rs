//! Values for tests that do not care about the details.

use std::net::Ipv4Addr;
use std::time::Duration;

use kepler_catalog::roster::council::{self, Bootstrap};
use kepler_catalog::roster::{Change, Constants, Entry, Reason, Roster, recoding};
use kepler_members::replica;
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::level::{self, Level};
use kepler_types::node_id::NodeId;
use kepler_types::view::{Member, Metadata, State};

/// A member that offers 1 GiB.
///
/// # Panics
/// If `id` is not a valid node id.
pub fn member(id: &str, state: State) -> Member {
    let metadata = Metadata {
        gossip_port: 4000,
        transfer_port: 4001,
        http_port: 4002,
        capacity: 1 << 30,
        ..metadata([7; 32], level::CURRENT)
    };
    Member { id: id.parse().expect("a valid node id"), state, incarnation: 1, metadata }
}

/// The metadata of a member with the least capacity, whose few tokens make a ring that is quick to build.
pub fn metadata(key: [u8; 32], level: Level) -> Metadata {
    Metadata {
        key,
        addr: Ipv4Addr::LOCALHOST.into(),
        gossip_port: 1,
        transfer_port: 1,
        http_port: 1,
        zone: None,
        clock_unset: None,
        capacity: 1,
        version: String::new(),
        level,
        host: None,
        relays: Vec::new(),
        local: None,
    }
}

/// The settings of a catalog whose batches are so small that a few past versions need several.
pub fn small_catalog(node: NodeId) -> kepler_catalog::Config {
    let limits = kepler_catalog::Limits {
        past_per_check: 4,
        past_per_part: 64,
        review_window: 8,
        ..Default::default()
    };
    kepler_catalog::Config {
        limits,
        audit_rest: std::time::Duration::ZERO,
        ..kepler_catalog::Config::new(node)
    }
}

/// The replica of `node-a`, which founds a cluster.
pub fn founder() -> replica::Config {
    let node = "node-a".parse().expect("a valid node id");
    let council = council::Config {
        node,
        key: [1; 32],
        zone: None,
        capacity: 1 << 30,
        replication_factor: 1,
        forget_after: Duration::from_secs(3_600),
        founding: Bootstrap::Found { cluster: ClusterId([2; 16]), history: None },
        fresh_database: DatabaseId([3; 16]),
        seed: 4,
    };
    replica::Config { council, catalog: kepler_catalog::Config::new(node), seed: 5, generation: 6 }
}

/// The unit of the sizes in [`grown_roster`].
pub const GB: u64 = 1_000_000_000;

/// The roster of a new cluster with three copies, after machines of these sizes have joined as `n0`, `n1` and so on.
pub fn grown_roster(sizes: &[u64]) -> Roster {
    let reference_capacity = sizes[0] * GB;
    let constants =
        Constants { cluster: ClusterId([1; 16]), reference_capacity, replication_factor: 3, history: None };
    let mut roster = Roster::new(0, constants, [].into());
    roster.arrangement.fits = true;
    for (at, size) in sizes.iter().enumerate() {
        let node = format!("n{at}").parse().expect("a valid node id");
        let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: size * GB };
        roster = recoding::apply(&roster, &Change::member(node, Some(entry), Reason::Admitted));
    }
    roster
}
