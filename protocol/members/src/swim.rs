//! Failure detection and membership: SWIM with the Lifeguard extensions, as a state machine without sockets, clock or threads.
//!
//! [`Swim`] takes datagrams, the results of streams and the time. It produces datagrams, events and a [`View`].
//! See Das, Gupta, Motivala, "SWIM" (DSN 2002), and Dadgar, Phillips, Currey, "Lifeguard" (DSN-W 2018).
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
use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::{FittedTokens, Ring};
use kepler_types::time::Instant;
use kepler_types::view;
use kepler_types::view::{State, View};
use member::{Member, Members, Slot};
use probe::Probes;
use session::{Challenges, Nonces};
use suspicion::Suspicions;

use crate::wire::gossip::MAX_INCARNATION;
pub use crate::wire::gossip::{Announcement, InvalidMessage, Record, Statement};
use crate::wire::seal::{KeyRing, Sealer};

/// Events kept for a driver that does not fetch them.
const MAX_EVENTS: usize = 65_536;

/// What the driver should know or do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A member's state or metadata changed; this node's own too.
    MemberChanged {
        /// Whose.
        node: NodeId,
        /// Before; none for a member that was not known.
        previous: Option<State>,
        /// Now.
        state: State,
    },
    /// A member announced something else than before.
    Announced {
        /// Who.
        node: NodeId,
        /// What.
        announcement: Announcement,
    },
    /// UDP found `target` silent: ask it over the swarm, and call [`Swim::handle_stream_probe`].
    StreamProbe {
        /// Whom to ask.
        target: NodeId,
        /// To be handed back.
        token: u64,
    },
    /// Send [`Swim::exchange_payload`] to this member over the swarm, and [`Swim::merge`] its answer.
    PushPull {
        /// Whom.
        to: NodeId,
    },
    /// This node's id belongs to a live node with another identity: a member at `by` refused us.
    IdInUse {
        /// Who said so.
        by: SocketAddr,
    },
    /// Others doubted this node, and it said otherwise.
    Refuted {
        /// Its incarnation from now on.
        incarnation: u64,
    },
    /// A node with our key and another cluster's id sent something; it was ignored.
    ForeignCluster {
        /// Who.
        node: NodeId,
        /// Where.
        from: SocketAddr,
        /// Its cluster.
        cluster: ClusterId,
        /// The number of its roster; 0 if it announced none.
        roster: u64,
    },
}

/// A sealed datagram to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// Where to.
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
    /// Whether the node was last said to be ready.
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
    resolved: BTreeMap<NodeId, IpAddr>,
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
    /// When this node noticed last that it is late.
    doubted_at: Instant,
    /// A full-state exchange has succeeded.
    synced: bool,
    /// This node has said goodbye.
    stopped: bool,
}

impl Swim {
    /// A node that begins `joining`. `rng` is seeded from the system's randomness by the node, from the run's seed in a
    /// simulation: nonces and the salt of its datagrams come from it.
    pub fn new(now: Instant, mut config: Config, mut rng: fastrand::Rng) -> Self {
        config.metadata.key = config.identity.verifying_key().to_bytes();
        let mut statement = Statement {
            id: config.id,
            // A process starts above whatever its predecessor refuted.
            incarnation: config.epoch.saturating_mul(1 << 16).min(MAX_INCARNATION >> 1),
            state: State::Joining,
            metadata: config.metadata.clone(),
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
            ready: false,
            rng,
            config,
        };
        swim.spread_own_word();
        for record in std::mem::take(&mut swim.config.peers) {
            swim.remember(record, true);
        }
        swim
    }

    /// Takes over a table of members as if they had just been exchanged: for simulations that begin with a formed cluster.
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

    /// This node's id.
    pub const fn id(&self) -> NodeId {
        self.config.id
    }

    /// This node's own word, signed.
    pub const fn own_record(&self) -> &Arc<Record> {
        &self.me
    }

    /// Counts since the start.
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// The local health multiplier, 0 (well) to 8.
    pub const fn health(&self) -> u8 {
        self.health.value()
    }

    /// What is known of one other member: its state and its own words.
    pub fn member(&self, id: &NodeId) -> Option<(State, &Statement)> {
        self.members.find(id).map(|(_, member)| (member.state(), member.statement()))
    }

    /// What a member announced last, in this process.
    pub fn announcement_of(&self, id: &NodeId) -> Option<Announcement> {
        self.members.find(id)?.1.session.as_ref()?.announcement
    }

    /// When each member was last heard from itself, in this process.
    pub fn heard(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        self.members.iter().filter_map(|(_, m)| Some((m.id(), m.session.as_ref()?.heard)))
    }

    /// Other members to be persisted, so that a restart finds them: whoever has not left.
    pub fn members(&self) -> impl Iterator<Item = (State, &Arc<Record>)> {
        self.members.iter().map(|(_, m)| (m.state(), &m.record)).filter(|(state, _)| *state != State::Left)
    }

    /// A snapshot of members and ring. Before the cluster's constants are known nobody is on the ring.
    /// Whoever is not on the roster is joining, whatever it says.
    pub fn view(&self) -> View {
        self.view_after(&Ring::default())
    }

    /// The same, made from the ring of an earlier one.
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
        match self.constants {
            Some(constants) => View::fitted(ring, constants.reference_capacity, self.fitted.clone(), all),
            None => View::without_ring(all),
        }
    }

    /// The roster that was adopted: its cluster is the only one listened to from now on, and its members alone own
    /// anything.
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

    /// What every datagram tells from now on.
    pub fn set_announcement(&mut self, announcement: Announcement) {
        self.announcement = Some(announcement);
    }

    /// How long members took to answer probes since this was last asked; some are left out where
    /// nobody asks.
    pub fn take_round_trips(&mut self) -> Vec<Duration> {
        std::mem::take(&mut self.round_trips)
    }

    /// Replaces the keys: first accept the new one everywhere, then send with it, then drop the old one.
    pub fn set_keys(&mut self, keys: KeyRing) {
        self.sealer.set_keys(keys);
    }

    /// Forgets a dead or gone member; it is not contacted any more. A member that is here stays.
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

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When [`Swim::handle_timeout`] wants to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.stopped {
            return None;
        }
        let gossip = (!self.broadcasts.is_empty()).then_some(self.gossip_at);
        let own = self.probe_at.min(self.contact_at).min(self.exchange_at);
        [gossip, self.suspicions.next(), self.probes.next()].into_iter().flatten().chain([own]).min()
    }

    /// Does what the time asks for. All waiting datagrams must have been handed over before.
    pub fn handle_timeout(&mut self, now: Instant) {
        let Some(due) = self.poll_timeout().filter(|due| *due <= now) else { return };
        self.notice_stall(now, now.since(due));
        self.handle_probe_timeouts(now);
        while let Some(slot) = self.suspicions.due(now) {
            self.decide(now, slot);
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
