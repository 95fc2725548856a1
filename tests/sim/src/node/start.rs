//! How a process begins on what a kill has left: the settings of its machines, all from the seed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog as catalog;
use kepler_catalog::roster::council::Bootstrap;
use kepler_catalog::roster::{DefaultHistory, council};
use kepler_catalog::storage::StorageError;
use kepler_chunks::replicator::departure::Departure;
use kepler_members::replica::Replica;
use kepler_members::swim::Swim;
use kepler_members::wire::seal::KeyRing;
use kepler_members::{replica, swim};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::ring::Ring;
use kepler_types::time::UnixMillis;
use kepler_types::view::{Metadata, View};

use super::commands::Commands;
use super::fitness::FitnessCheck;
use super::healing::Healing;
use super::hints::Delivery;
use super::reads::Reads;
use super::requests::Requests;
use super::retrievals::Retrievals;
use super::room::{CHUNK_BYTES, Room};
use super::setup::Setup;
use super::uploads::Uploads;
use super::{GOSSIP_PORT, Node, address};
use crate::process::{Broken, Clocks, Seat};
use crate::rng;

/// Tells the runs of a node's process apart, and nodes.
fn unique(seat: &Seat) -> u64 {
    (seat.place as u64) << 32 | seat.run
}

fn id16(seed: u64, part: &str, index: u64) -> [u8; 16] {
    let mut id = [0; 16];
    id.copy_from_slice(&rng::bytes(seed, part, index)[..16]);
    id
}

/// The key by which others know a node again.
pub(super) fn identity(seat: &Seat) -> [u8; 32] {
    rng::bytes(seat.seed, "identity", unique(seat))
}

impl Node {
    pub(super) fn begin(setup: &Setup, seat: Seat, room: &mut Room, clocks: Clocks) -> Result<Self, Broken> {
        let unique = unique(&seat);
        room.fails = false;
        room.epoch += 1;
        let identity = swim::SigningKey::from_bytes(&room.secret);
        let key = identity.verifying_key().to_bytes();
        room.db.begin();
        let founding = if seat.place == 0 && seat.run == 1 {
            let history = setup.history.then_some(DefaultHistory { days: 0, since: UnixMillis(0) });
            Bootstrap::Found { cluster: ClusterId(id16(seat.seed, "cluster", 0)), history }
        } else {
            Bootstrap::Join
        };
        let moved = seat.place as u64 + seat.run;
        let zone = (setup.zones > 0).then(|| format!("zone-{}", moved % u64::from(setup.zones)));
        let exponent = rng::stream(seat.seed, "capacity", seat.place as u64).f64();
        room.capacity = setup.disks.get(seat.place).map(|pieces| pieces * CHUNK_BYTES);
        let capacity = room.capacity.unwrap_or((f64::from(setup.largest_gib).powf(exponent) as u64) << 30);
        let council = council::Config {
            node: seat.id,
            key,
            zone: zone.clone(),
            capacity,
            replication_factor: setup.replication_factor,
            forget_after: setup.forget_after,
            founding,
            fresh_database: DatabaseId(id16(seat.seed, "database", unique)),
            seed: rng::word(seat.seed, "council", unique),
        };
        let mut catalog = catalog::Config::new(seat.id);
        let mut commands = Commands::default();
        if setup.pages {
            let mut random = rng::stream(seat.seed, "pages", unique);
            catalog.limits.batch_requests = random.usize(1..=8);
            commands.gather_for = Some(Duration::from_millis(random.u64(1..=30)));
        } else {
            catalog.limits.batch_requests = 1;
            catalog.limits.dots_ahead = 0;
        }
        let config = replica::Config {
            council,
            catalog,
            seed: rng::word(seat.seed, "catalog", unique),
            generation: rng::word(seat.seed, "generation", unique),
        };
        let replica = Replica::open(config, &mut room.db, clocks.now).map_err(|_| Broken)?;
        let founder = seat.place == 0 && seat.run == 1;
        let seeds = if founder { vec![] } else { (0..2).filter(|p| *p != seat.place).map(address).collect() };
        let swim = swim::Config {
            id: seat.id,
            identity,
            metadata: Metadata {
                key,
                addr: address(seat.place).ip(),
                gossip_port: GOSSIP_PORT,
                transfer_port: 5000,
                http_port: 3000,
                zone,
                clock_unset: None,
                capacity,
                version: String::new(),
                level: kepler_types::level::CURRENT,
                host: None,
                relays: Vec::new(),
                local: None,
            },
            keys: KeyRing::open_to_all(),
            epoch: room.epoch,
            period: Duration::from_millis(500),
            seeds,
            peers: room.peers.clone(),
            constants: replica.council().constants(),
        };
        let swim = Swim::new(clocks.now, swim, rng::stream(seat.seed, "swim", unique));
        let database = replica.council().database();
        let mut node = Self {
            setup: *setup,
            healing: Healing::open(setup, seat.id, room, database, clocks.wall.0),
            delivery: Delivery::new(clocks.now),
            departure: Departure::new(seat.id, setup.repair_delay),
            has_left: false,
            references: Default::default(),
            reads: Reads::default(),
            links: Default::default(),
            fitness: setup.fitness.then(|| FitnessCheck::new(seat.id, clocks.now)),
            retrievals: Retrievals::default(),
            key,
            replica,
            swim,
            stale: true,
            stirred: false,
            view: Arc::new(View::without_ring([])),
            roster_ring: (u64::MAX, Ring::default()),
            requests: Requests::default(),
            commands,
            uploads: Uploads::default(),
            forwards: Default::default(),
            discards: Default::default(),
            busy_until: clocks.now,
            read_time: std::time::Duration::ZERO,
            outputs: VecDeque::new(),
            seat,
        };
        if room.leaving {
            node.go_on_to_leave();
        }
        let opened = (|| {
            node.settle(room, clocks)?;
            node.replica.before_commit(&mut room.db)
        })();
        opened.map_err(|_: StorageError| Broken)?;
        room.db.commit();
        Ok(node)
    }
}
