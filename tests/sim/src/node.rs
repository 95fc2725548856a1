//! A node of the real machines: `Council`, `Catalog`, `ChunkWrite` and `Retrieval` of the protocol crate, with a
//! glue that only carries things between them, the network and the disk.
//!
//! One input is one transaction: what the machines produced leaves after the commit, and a commit
//! that fails takes the process with it.
//!
//! | module | decides |
//! | --- | --- |
//! | [`setup`] | how a cluster is set up, and which bugs are planted |
//! | [`room`], [`queue`], [`witness`] | what is durable; what uploads still owe; what a process measures by itself |
//! | [`message`], [`requests`] | what nodes say to each other; what each request was sent for |
//! | [`start`] | how a process begins |
//! | [`inputs`], [`carry`] | which machine an input is handed to; what the machines say, until all are silent |
//! | [`commands`], [`uploads`], [`reads`] | what clients asked of the catalog; where their chunks go; where they are found |
//! | [`forwards`] | nothing: it carries out the two hops of a forwarded copy |
//! | [`discards`] | when the pieces of a refused upload are deleted |
//! | [`references`] | nothing: it adds the references of moves and copies, also deferred ones |
//! | [`fitness`] | what a sick disk holds up; it also runs the fitness monitor |
//! | [`retrievals`] | nothing: it carries out the read of one chunk |
//! | [`hints`], [`healing`] | delivering what uploads still owe; what the replicator wants done |

mod carry;
mod commands;
mod discards;
mod fitness;
mod forwards;
mod healing;
mod hints;
mod inputs;
mod message;
mod queue;
mod reads;
mod references;
mod requests;
mod retrievals;
mod room;
mod setup;
mod start;
mod uploads;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use commands::Commands;
use discards::Discards;
use fitness::FitnessCheck;
use forwards::Forwards;
use healing::Healing;
use hints::Delivery;
use kepler_api::Standing;
use kepler_catalog::roster::Roster;
use kepler_catalog::seen::Seen;
use kepler_chunks::cluster::Cluster;
use kepler_chunks::replicator::Replicator;
use kepler_chunks::replicator::departure::Departure;
use kepler_chunks::replicator::health::Health;
use kepler_chunks::replicator::rules::{Reference, databases};
use kepler_health::{NodeCondition, NodeReport};
use kepler_members::replica::Replica;
use kepler_members::swim::Swim;
use kepler_types::chunk::ChunkId;
use kepler_types::identity::DatabaseId;
use kepler_types::link::Link;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bugs;
use kepler_types::ring::Ring;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use kepler_types::view::View;
pub use message::{Addressed, Question, Reply};
use reads::Reads;
use references::References;
use requests::Requests;
use retrievals::Retrievals;
pub use room::{CHUNK_BYTES, DiskSickness, ForwardCounts, Room};
pub use setup::Setup;
use uploads::Uploads;

use super::network::Place;
use super::process::{Broken, Clocks, Input, Output, Process, Seat};
use super::trace::Trace;

/// The time that reading one row of the catalog takes.
const ROW_MICROS: u64 = 5;

/// A running node.
pub struct Node {
    setup: Setup,
    seat: Seat,
    key: [u8; 32],
    replica: Replica,
    swim: Swim,
    stale: bool,
    /// The replica has heard something since its outputs were taken.
    stirred: bool,
    view: Arc<View>,
    roster_ring: (u64, Ring),
    /// What writes have learnt of their peers. Chunks take no time here, so no throughput is measured.
    links: BTreeMap<NodeId, Link>,
    /// `None` unless the setup asks for it.
    fitness: Option<FitnessCheck>,
    healing: Healing,
    delivery: Delivery,
    departure: Departure,
    has_left: bool,
    reads: Reads,
    references: References,
    retrievals: Retrievals,
    requests: Requests,
    commands: Commands,
    uploads: Uploads,
    forwards: Forwards,
    discards: Discards,
    /// When the rows of all steps so far are read. A step waits for those before it, as on the writer thread.
    busy_until: Instant,
    /// How long that delays the outputs of the last step.
    read_time: Duration,
    outputs: VecDeque<Output<Node>>,
}

impl Node {
    /// The members as this node sees them.
    pub fn view(&self) -> &View {
        &self.view
    }

    pub fn held_roster(&self) -> Option<&Roster> {
        self.replica.council().roster()
    }

    /// The members for which health asks the owner to run `forget --lost`.
    pub fn lost_majority(&self) -> BTreeSet<NodeId> {
        self.replica.council().lost_majority()
    }

    /// The machine that repairs.
    pub fn replicator(&self) -> &Replicator {
        &self.healing.machine
    }

    /// This node's answer to a health query.
    pub fn report(&self, room: &Room) -> NodeReport {
        let health = self.health();
        let mut report = health.counts(self.seat.id);
        report.queue_depth = room.queue.len() as u64;
        if let Some(margin) = &mut report.margin {
            margin.owed_to = room.queue.0.keys().map(|(target, _)| *target).collect();
            margin.owed_to.dedup();
        }
        // A file has two chunks.
        report.room_left = room.load().room.filter(|left| *left < 2 * CHUNK_BYTES);
        let council = self.replica.council();
        let own_entry = council.roster().and_then(|roster| roster.members.get(&self.seat.id));
        report.standing = Some(Standing {
            roster: council.roster().map_or(0, |roster| roster.number),
            is_registered: own_entry.is_some_and(|entry| entry.database == council.database()),
            waiting_for: self.ready().err(),
            ..Standing::default()
        });
        let write_failure = room.disk.is_read_only.then(|| "read-only".to_owned());
        NodeReport {
            health: report,
            condition: NodeCondition {
                fill: health.fill,
                write_failure,
                unreached: self.unreached(),
                is_repair_out_of_room: health.is_out_of_room,
                ..NodeCondition::default()
            },
        }
    }

    fn place_of(&self, node: &NodeId) -> Option<Place> {
        self.seat.ids.iter().position(|id| id == node)
    }

    /// Calls `decide` with what this node knows of the cluster.
    fn with_cluster<T>(&mut self, now: Instant, decide: impl FnOnce(&Cluster<'_>) -> T) -> T {
        let number = self.replica.council().number().unwrap_or(0);
        if self.roster_ring.0 != number
            && let Some(roster) = self.replica.council().roster()
        {
            self.roster_ring = (number, roster.ring_after(&self.roster_ring.1));
        }
        let (me, roster) = (self.seat.id, self.replica.council().roster());
        let link = &|peer| self.links.get(&peer).copied().unwrap_or_default();
        decide(&Cluster { me, now, view: &self.view, roster, roster_ring: &self.roster_ring.1, link })
    }
}

impl Process for Node {
    type Durable = Room;
    type Config = Setup;
    type Request = Addressed;
    type Response = Reply;

    fn blank(_: &Setup, seat: &Seat) -> Room {
        Room::blank(start::identity(seat))
    }

    fn start(setup: &Setup, seat: Seat, room: &mut Room, clocks: Clocks) -> Result<Self, Broken> {
        Self::begin(setup, seat, room, clocks)
    }

    fn handle(&mut self, room: &mut Room, clocks: Clocks, input: Input<Self>) -> Result<(), Broken> {
        room.witness.tick(clocks.now, clocks.wall.0);
        room.db.begin();
        let rows_before = room.db.rows_read();
        let done = self.input(room, clocks, input).and_then(|()| self.settle(room, clocks)).and_then(|()| {
            let raises_mark = self.replica.raises_mark(room.db.changes());
            if raises_mark { self.replica.before_commit(&mut room.db) } else { Ok(()) }
        });
        if done.is_err() || (room.db.changes() > 0 && std::mem::take(&mut room.fails)) {
            room.db.rollback();
            room.stored.clear();
            return Err(Broken);
        }
        room.db.commit();
        self.wait_for_sick_disk(room, clocks.now);
        let reading = Duration::from_micros(ROW_MICROS * (room.db.rows_read() - rows_before));
        self.busy_until = self.busy_until.max(clocks.now) + reading;
        self.read_time = self.busy_until.since(clocks.now);
        Ok(())
    }

    fn poll(&mut self) -> Option<Output<Self>> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let machines = [self.replica.poll_timeout(), self.swim.poll_timeout(), self.uploads.poll_timeout()];
        machines
            .into_iter()
            .flatten()
            .chain(self.departure.poll_timeout())
            .chain(self.healing.poll_timeout())
            .chain(self.retrievals.poll_timeout())
            .chain(self.delivery.next)
            .chain(self.forwards.poll_timeout())
            .chain(self.commands.due)
            .chain(self.discards.poll_timeout())
            .chain(self.fitness.as_ref().map(FitnessCheck::poll_timeout))
            .min()
    }

    fn commit_time(&self, room: &Room) -> Duration {
        self.read_time + room.commit
    }

    fn ready(&self) -> Result<(), String> {
        self.replica.council().standing()
    }

    fn membership(&self) -> u64 {
        let mut members = Trace::default();
        for (state, record) in self.swim.members() {
            let statement = record.statement();
            members.mix_bytes(statement.id.as_str().as_bytes());
            members.mix(statement.incarnation);
            members.mix(state as u64);
        }
        members.value()
    }

    fn describe(&self) -> String {
        let seen: Vec<String> = self
            .replica
            .catalog()
            .seen()
            .iter()
            .map(|(origin, set)| {
                format!("{origin} to {} and {:?}", set.prefix(), set.runs().collect::<Vec<_>>())
            })
            .collect();
        let roster = self.replica.council().roster().map_or(0, |roster| roster.number);
        let members: Vec<String> = self
            .swim
            .members()
            .map(|(state, record)| {
                let statement = record.statement();
                let heard = self.swim.announcement_of(&statement.id).is_some();
                let key = statement.metadata.key[0];
                format!("{} {state:?} {} key {key:02x} heard {heard}", statement.id, statement.incarnation)
            })
            .collect();
        let ring: Vec<NodeId> = self.view.ring().nodes().collect();
        let own = self.swim.view().member(&self.seat.id).map(|own| (own.state, own.incarnation));
        let leaving = if self.is_leaving() {
            let standing = self.replica.council().standing();
            let (drained, member) = (self.healing.machine.is_drained(), self.replica.council().is_member());
            format!(" leaving (drained {drained}, member {member}, {standing:?}, {:?})", self.healing.why())
        } else {
            String::new()
        };
        format!(
            "{} {own:?}{leaving} at roster {roster}, ring {ring:?}, members {members:?}, has seen {seen:?}",
            self.seat.id
        )
    }

    fn homes(&self, name: &Name) -> Vec<Vec<Place>> {
        let lists = self.replica.council().electorate().homes(name).into_iter();
        lists.map(|list| list.nodes.iter().filter_map(|id| self.place_of(id)).collect()).collect()
    }

    fn seen(&self) -> Seen {
        Seen::clone(self.replica.catalog().seen())
    }

    fn has_reserved(&self, attempt: &Dot) -> bool {
        self.replica.catalog().reserved_attempts().any(|reserved| reserved == *attempt)
    }

    fn is_working(&self, node: &NodeId) -> bool {
        self.view.is_working(node)
    }

    fn roster(&self) -> Option<u64> {
        self.replica.council().roster().map(|roster| roster.number)
    }

    fn members(&self) -> BTreeSet<Place> {
        let roster = self.replica.council().roster();
        let ids = roster.into_iter().flat_map(|roster| roster.members.keys());
        ids.filter_map(|id| self.place_of(id)).collect()
    }

    fn databases(&self) -> BTreeMap<Place, DatabaseId> {
        let roster = self.replica.council().roster();
        let databases = roster.map(databases).unwrap_or_default().into_iter();
        databases.filter_map(|(id, database)| Some((self.place_of(&id)?, database))).collect()
    }

    fn is_leaving(&self) -> bool {
        self.departure.is_leaving()
    }

    fn replicas(&self) -> usize {
        self.replica.council().replicas()
    }

    fn copies(&self) -> usize {
        let roster = self.replica.council().roster();
        roster.map_or(0, |roster| usize::from(roster.wanted_copies()).min(roster.members.len()))
    }

    fn wanted(&self) -> usize {
        self.setup.replication_factor.into()
    }

    fn owners(&self, chunk: &ChunkId) -> Vec<Place> {
        let owners = match chunk.shard() {
            None => self.view.ring().owners(chunk.key(), self.copies()),
            Some(shard) => self.view.ring().spread(chunk.key(), shard.scheme().width()),
        };
        owners.iter().filter_map(|id| self.place_of(id)).collect()
    }

    fn redundancy(&self) -> Redundancy {
        self.replica.council().roster().map(|roster| roster.redundancy()).unwrap_or_default()
    }

    fn health(&self) -> Health {
        self.healing.why()
    }

    fn uploading(&self) -> Vec<Dot> {
        self.uploads.dots()
    }

    fn worth(&self, room: &Room, chunk: &ChunkId) -> Reference {
        // Whoever judges makes no mistakes.
        let _sound = Bugs::default().plant();
        let seen = self.replica.catalog().seen();
        // What nobody saw of a log is lost once no database is bound that it could be of, whatever was noted.
        let roster = self.replica.council().roster();
        let bound = |dot: &Dot| {
            let entry = roster.and_then(|roster| roster.members.get(&dot.origin.node));
            entry.is_some_and(|entry| entry.database.began(dot.origin.generation))
        };
        let worth = |dot: &Dot| match room.worth(seen, dot) {
            Reference::Unseen if !bound(dot) => Reference::Lost,
            worth => worth,
        };
        let Some(row) = room.rows.row(chunk) else { return Reference::Ended };
        match row.dots.iter().map(worth).min() {
            // Its time has to run.
            Some(Reference::Lost) if row.unreferenced.is_none() => Reference::Ended,
            worth => worth.unwrap_or(Reference::Ended),
        }
    }
}

const GOSSIP_PORT: u16 = 4000;

fn address(place: Place) -> SocketAddr {
    SocketAddr::from(([10, 0, (place >> 8) as u8, place as u8], GOSSIP_PORT))
}

fn place_at(address: SocketAddr) -> Option<Place> {
    match address.ip() {
        IpAddr::V4(ip) => {
            let [ten, _, high, low] = ip.octets();
            (ten == 10).then_some(usize::from(high) << 8 | usize::from(low))
        }
        IpAddr::V6(_) => None,
    }
}
