//! Failure detection and membership: SWIM with the Lifeguard extensions, as a state machine without sockets, clock or threads.
//!
//! [`Swim`] takes datagrams, the results of streams and the time. It produces datagrams, events and a [`View`].
//! See Das, Gupta, Motivala, "SWIM" (DSN 2002), and Dadgar, Phillips, Currey, "Lifeguard" (DSN-W 2018).
//!
//! An *incarnation* numbers a member's statements about itself. Only that member can raise it. To follow a failure, read
//! `probe` (detection), `suspicion` (the timer), `update` (suspect and dead) and `own` (refutation).
//!
//! Invariants:
//! - Each member announces its own state in a signed statement. Other members can only suspect it or declare it dead, and
//!   only for one incarnation. The member refutes that with a higher incarnation as soon as it learns of it.
//! - A datagram takes effect only if it decrypts with the cluster key, is addressed to this node, and comes from a process
//!   that has answered a fresh nonce ([`session`]). Replayed and reflected datagrams, and those of other clusters, only
//!   increment counters.
//! - If two keys claim one node id, the live member keeps it. The newcomer is refused, and is told so.
//! - A node that was paused or starved of CPU does not suspect other members because of messages that it missed. A timer
//!   that fires late extends deadlines and never shortens them.
//! - Every queue, table and packet is bounded.
//!
//! The driver must deliver all waiting datagrams before it calls [`Swim::handle_timeout`]. It then drains
//! [`Swim::poll_transmit`] and [`Swim::poll_event`], and calls again no later than [`Swim::poll_timeout`].
//!
//! This module does not decide which members may vote; the roster does. Nor does it decide whether this node is ready; the
//! driver reports that with [`Swim::set_ready`].

mod broadcast;
pub mod config;
mod exchange;
pub mod health;
mod inbound;
mod member;
mod outbound;
mod own;
mod probe;
mod route;
mod session;
mod suspicion;
mod update;

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use broadcast::{Broadcasts, Subject};
pub use config::Config;
pub use ed25519_dalek::SigningKey;
pub use exchange::Exchange;
use health::Health;
pub use inbound::Counters;
use kepler_catalog::roster::{Constants, Roster};
use kepler_types::fitness::Fitness;
use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::{FittedTokens, Ring};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::view;
use kepler_types::view::{State, View};
use member::{Member, Members, Slot};
use probe::Probes;
use session::{Challenges, Nonces};
use suspicion::Suspicions;

use crate::wire::gossip::MAX_INCARNATION;
pub use crate::wire::gossip::{Announcement, InvalidMessage, Record, Statement};
use crate::wire::seal::{KeyRing, Sealer};

/// The most events that are queued for the driver. Beyond that, the oldest is dropped.
const MAX_EVENTS: usize = 65_536;

/// A notification or a task for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The state or metadata of a member, or of this node, changed.
    MemberChanged {
        node: NodeId,
        /// The previous state; `None` for a new member.
        previous: Option<State>,
        /// The new state.
        state: State,
    },
    /// A member's announcement changed.
    Announced {
        /// The member that announced it.
        node: NodeId,
        announcement: Announcement,
    },
    /// `target` missed a UDP ping. Probe it over a stream, and report to [`Swim::handle_stream_probe`].
    StreamProbe {
        /// The member to probe.
        target: NodeId,
        /// Identifies the probe in the report.
        token: u64,
    },
    /// Send [`Swim::exchange_payload`] to this member over the swarm, and [`Swim::merge`] its answer.
    PushPull {
        /// The other side of the exchange.
        to: NodeId,
    },
    /// A member refused this node, because a live node with another key has the same id.
    IdInUse {
        /// The address of the refusing member.
        by: SocketAddr,
    },
    /// This node refuted an accusation against it.
    Refuted {
        /// Its new incarnation.
        incarnation: u64,
    },
    /// A datagram with this cluster's key but another cluster's id was ignored.
    ForeignCluster {
        /// The sender.
        node: NodeId,
        /// The source address.
        from: SocketAddr,
        cluster: ClusterId,
        /// The number of its roster; 0 if it announced none.
        roster: u64,
    },
}

/// A sealed datagram to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    pub to: SocketAddr,
    /// At most [`crate::wire::seal::MAX_DATAGRAM`] bytes.
    pub datagram: Vec<u8>,
}

/// The membership machine of one node.
#[derive(Debug)]
pub struct Swim {
    config: Config,
    rng: fastrand::Rng,
    sealer: Sealer,
    me: Arc<Record>,
    /// The last value given to [`Swim::set_ready`].
    ready: bool,
    constants: Option<Constants>,
    /// The roster's token counts.
    fitted: FittedTokens,
    /// The only cluster to listen to until a roster is known.
    expected_cluster: Option<ClusterId>,
    /// The keys of the roster's members, once there is one.
    admitted: Option<BTreeMap<NodeId, [u8; 32]>>,
    announcement: Option<Announcement>,
    round_trips: Vec<Duration>,
    members: Members,
    /// Further addresses of members, from their host names and from direct connections.
    resolved: BTreeMap<NodeId, Vec<IpAddr>>,
    suspicions: Suspicions,
    broadcasts: Broadcasts,
    probes: Probes,
    health: Health,
    nonces: Nonces,
    challenges: Challenges,
    counters: Counters,
    urgent: VecDeque<Transmit>,
    relaxed: VecDeque<Transmit>,
    events: VecDeque<Event>,
    probe_at: Instant,
    gossip_at: Instant,
    contact_at: Instant,
    exchange_at: Instant,
    refused_at: Option<Instant>,
    /// When this node last noticed that it runs late.
    doubted_at: Instant,
    /// A full-state exchange has succeeded.
    synced: bool,
    /// This node has announced that it stops.
    stopped: bool,
    /// While gossip is paused: the statement with which this node has announced that.
    paused: Option<Arc<Record>>,
}

impl Swim {
    /// Creates a node in state `joining`. Nonces and the datagram salt come from `rng`, which a real node seeds from
    /// the system's randomness.
    pub fn new(now: Instant, mut config: Config, mut rng: fastrand::Rng) -> Self {
        config.metadata.key = config.identity.verifying_key().to_bytes();
        let mut statement = Statement {
            id: config.id,
            // A new process starts above every incarnation that the previous process reached by refuting.
            incarnation: config.epoch.saturating_mul(1 << 16).min(MAX_INCARNATION >> 1),
            state: State::Joining,
            metadata: config.metadata.clone(),
            stopped_at: None,
            name_offer: None,
            fitness: Fitness::Fit,
        };
        if !statement.has_room_to_grow() {
            statement.metadata.host = None;
        }
        let salt = rng.u64(..).to_be_bytes();
        let period = config.period;
        let mut phase = |most: Duration| now + most.mul_f64(rng.f64());
        let mut swim = Self {
            sealer: Sealer::new(config.id, config.keys.clone(), config.epoch, salt),
            me: Record::sign(&config.identity, statement),
            constants: config.constants,
            fitted: FittedTokens::new(),
            expected_cluster: None,
            admitted: None,
            announcement: None,
            round_trips: Vec::new(),
            members: Members::default(),
            resolved: BTreeMap::new(),
            suspicions: Suspicions::default(),
            broadcasts: Broadcasts::default(),
            probes: Probes::default(),
            health: Health::default(),
            nonces: Nonces::default(),
            challenges: Challenges::default(),
            counters: Counters::default(),
            urgent: VecDeque::new(),
            relaxed: VecDeque::new(),
            events: VecDeque::new(),
            probe_at: phase(period),
            gossip_at: phase(config.gossip_interval()),
            contact_at: now,
            exchange_at: phase(config.exchange_interval(1)),
            refused_at: None,
            doubted_at: now,
            synced: false,
            stopped: false,
            paused: None,
            ready: false,
            rng,
            config,
        };
        swim.broadcast_own_statement();
        for record in std::mem::take(&mut swim.config.peers) {
            swim.remember(record, true);
        }
        swim
    }

    /// Adopts members as if a full-state exchange had brought them. For simulations that begin with a formed cluster.
    pub fn assume(&mut self, records: impl IntoIterator<Item = Arc<Record>>) {
        for record in records {
            self.remember(record, false);
        }
        self.synced = true;
    }

    fn remember(&mut self, record: Arc<Record>, unheard: bool) {
        let id = record.statement().id;
        let known = id == self.config.id || self.members.find(&id).is_some();
        if !known && self.members.len() < config::MAX_MEMBERS {
            let slot = self.members.insert(Member { unheard, ..Member::new(record) });
            if !unheard {
                self.probes.add(&mut self.rng, slot);
            }
        }
    }

    pub const fn id(&self) -> NodeId {
        self.config.id
    }

    /// This node's signed statement.
    pub const fn own_record(&self) -> &Arc<Record> {
        &self.me
    }

    /// Counts since the start.
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// The local health multiplier, 0 (healthy) to 8.
    pub const fn health(&self) -> u8 {
        self.health.value()
    }

    /// Another member's state in the local view, and its latest statement.
    pub fn member(&self, id: &NodeId) -> Option<(State, &Statement)> {
        self.members.find(id).map(|(_, member)| (member.state(), member.statement()))
    }

    /// The latest announcement of a member's current session.
    pub fn announcement_of(&self, id: &NodeId) -> Option<Announcement> {
        self.members.find(id)?.1.session.as_ref()?.announcement
    }

    /// When this process last accepted a datagram from each member.
    pub fn heard(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        self.members.iter().filter_map(|(_, m)| Some((m.id(), m.session.as_ref()?.heard)))
    }

    /// The members that have stopped on request, and when. A restart replaces that statement.
    pub fn clean_stops(&self) -> impl Iterator<Item = (NodeId, UnixMillis)> {
        self.members.iter().filter_map(|(_, m)| Some((m.id(), m.statement().stopped_at?)))
    }

    /// The other members that have not left. The driver persists them to find the cluster after a restart.
    pub fn members(&self) -> impl Iterator<Item = (State, &Arc<Record>)> {
        self.members.iter().map(|(_, m)| (m.state(), &m.record)).filter(|(state, _)| *state != State::Left)
    }

    /// A snapshot of members and ring. The ring is empty until the cluster's constants are known. A member that is not
    /// on the roster appears as joining, even if it announces that it is alive.
    pub fn view(&self) -> View {
        self.view_after(&Ring::default())
    }

    /// Like [`Swim::view`], but reuses the ring of an earlier view.
    pub fn view_after(&self, ring: &Ring) -> View {
        let own = self.me.statement();
        let is_admitted = |said: &Statement| {
            self.admitted.as_ref().is_none_or(|keys| keys.get(&said.id) == Some(&said.metadata.key))
        };
        let member = |statement: &Statement, state: State| view::Member {
            id: statement.id,
            state: if state.is_on_ring() && !is_admitted(statement) { State::Joining } else { state },
            incarnation: statement.incarnation,
            metadata: statement.metadata.clone(),
        };
        let all = std::iter::once(member(own, own.state))
            .chain(self.members.iter().map(|(_, m)| member(m.statement(), m.state())));
        let view = match self.constants {
            Some(constants) => View::fitted(ring, constants.reference_capacity, self.fitted.clone(), all),
            None => View::without_ring(all),
        };
        let statements = std::iter::once(own).chain(self.members.iter().map(|(_, m)| m.statement()));
        let paused = self.members.iter().filter(|(_, m)| m.statement().is_pause()).map(|(_, m)| m.id());
        view.with_fitness(statements.map(|statement| (statement.id, statement.fitness))).with_paused(paused)
    }

    /// Sets the adopted roster. From now on other clusters are ignored, and only roster members are on the ring.
    pub fn set_roster(&mut self, roster: &Roster) {
        self.constants = Some(roster.constants);
        self.fitted.clone_from(&roster.arrangement.tokens);
        self.admitted = Some(roster.members.iter().map(|(id, entry)| (*id, entry.key)).collect());
    }

    /// Ignores every other cluster from the start, so that a node without a roster cannot join the wrong one.
    pub fn expect_cluster(&mut self, cluster: ClusterId) {
        self.expected_cluster = Some(cluster);
    }

    fn is_foreign(&self, cluster: ClusterId) -> bool {
        self.constants.map(|own| own.cluster).or(self.expected_cluster).is_some_and(|own| own != cluster)
    }

    /// Replaces the seed addresses, for example after their names were resolved again.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.config.seeds = seeds;
    }

    /// Sets the announcement that every datagram carries.
    pub fn set_announcement(&mut self, announcement: Announcement) {
        // The process may have been put back in time. Its counter would then repeat nonces, and peers would see replays.
        if self.announcement.is_some_and(|before| before.database != announcement.database) {
            let fresh = u128::from_be_bytes(announcement.database.0) as u64;
            self.sealer.set_salt((self.rng.u64(..) ^ fresh).to_be_bytes());
        }
        self.announcement = Some(announcement);
    }

    /// Takes the round-trip times of probes since the last call. The buffer is bounded, so some may be missing.
    pub fn take_round_trips(&mut self) -> Vec<Duration> {
        std::mem::take(&mut self.round_trips)
    }

    /// Replaces the keys: first accept the new one everywhere, then send with it, then drop the old one.
    pub fn set_keys(&mut self, keys: KeyRing) {
        self.sealer.set_keys(keys);
    }

    /// Forgets a member that is dead or has left, and stops contacting it. Returns `false` for any other member.
    pub fn forget(&mut self, id: &NodeId) -> bool {
        let gone = self.members.find(id).filter(|(_, member)| !member.state().is_reachable());
        let Some((slot, _)) = gone else { return false };
        self.drop_member(slot);
        true
    }

    fn drop_member(&mut self, slot: Slot) {
        self.suspicions.end(slot);
        self.broadcasts.remove(Subject::Member(slot));
        self.members.remove(slot);
    }

    fn push_event(&mut self, event: Event) {
        if matches!(event, Event::PushPull { .. }) && self.events.back() == Some(&event) {
            return;
        }
        if self.events.len() >= MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    /// The next datagram to send; pings, answers and accusations come before other gossip.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.urgent.pop_front().or_else(|| self.relaxed.pop_front())
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When [`Swim::handle_timeout`] wants to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.stopped || self.paused.is_some() {
            return None;
        }
        let gossip = (!self.broadcasts.is_empty()).then_some(self.gossip_at);
        let own = self.probe_at.min(self.contact_at).min(self.exchange_at);
        [gossip, self.suspicions.next(), self.probes.next()].into_iter().flatten().chain([own]).min()
    }

    /// Runs the timers that are due. The driver must deliver all waiting datagrams first.
    pub fn handle_timeout(&mut self, now: Instant) {
        let Some(due) = self.poll_timeout().filter(|due| *due <= now) else { return };
        self.notice_stall(now, now.since(due));
        self.handle_probe_timeouts(now);
        while let Some(slot) = self.suspicions.due(now) {
            self.expire_suspicion(now, slot);
        }
        if self.probe_at <= now {
            self.probe_at = now + self.health.stretch(self.config.period, 0);
            self.probe_next(now);
        }
        if self.gossip_at <= now {
            self.gossip_at = now + self.health.stretch(self.config.gossip_interval(), 0);
            self.gossip();
        }
        if self.contact_at <= now {
            self.contact_absent(now);
        }
        if self.exchange_at <= now {
            self.exchange_next(now);
        }
    }
}

#[cfg(test)]
mod tests;
