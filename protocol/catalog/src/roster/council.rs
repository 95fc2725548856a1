//! The council: this node's part in agreeing on the roster, and whether it may answer for it.
//!
//! One sans-IO machine per node, over the transaction of the step ([`Storage`]). The driver commits
//! before anything a step produced leaves the process; on a storage error it throws the machine
//! away and builds it anew with [`Council::open`]. It shares the storage with the catalog, whose
//! `seen` it only compares with floors.
//!
//! What it keeps, and where it comes from:
//!
//! - The roster: numbered lists that differ by one member, each decided by the members of the one
//!   before ([`paxos`](super::paxos)). Only decided lists are adopted or passed on, and n+1 is not
//!   proposed before the floor of n is known and seen.
//! - The floor of the roster ([`floor`](super::floor)): what this node had seen is recorded in the
//!   transaction that adopts a roster, and given out once the database is proved to be the latest.
//! - Readiness ([`held`]) and admission ([`admission`](super::admission)).
//!
//! | part | decides |
//! | --- | --- |
//! | [`drive`] | what has become possible: adopting, reaching the floor, rejoining |
//! | [`propose`] | which change is proposed, an operator's word among them, and getting it decided |
//! | [`answer`], [`tell`] | what is made of requests, and of answers; whom to ask and tell |
//! | [`proof`] | whether the database of a restarted node is the latest |
//! | [`marks`] | when the other members' marks are stored |
//! | [`held`] | the roster held, whether this node may answer for it, and what is written down |
//!
//! Invariant: a node whose [`standing`](Council::standing) is good has seen everything that was
//! acknowledged under any roster before the one it holds. Or it was entitled to answer for the roster
//! before: until the floor is known, a majority of both lists has to answer.

mod answer;
mod drive;
mod held;
mod marks;
mod proof;
mod propose;
mod tell;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use held::{
    ACCEPTOR, CAUGHT_UP, CONFIRMATION, CaughtUp, Confirmation, Contact, DATABASE, DECIDED, FLOOR, Held,
    KnownFloor, MARK, load,
};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::level;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::View;
use kepler_types::wire::Unreachable;
use marks::Marks;
use proof::Proof;
use propose::Proposing;
pub use propose::{OperatorRefused, RECODE_TRIES};
use tell::{Flights, News};

use super::admission::Presence;
use super::message::{Mark, Request, Response};
use super::paxos::Acceptor;
use super::{Change, Constants, Decided, DefaultHistory, Entry, Reason, Roster};
use crate::command::Electorate;
use crate::storage::{Result, Storage};

/// How this node comes by its first roster; a roster on disk goes before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Founding {
    /// It founds a cluster: it has neither seeds nor persisted peers. The id is random.
    Found {
        /// The new cluster's name.
        cluster: ClusterId,
        /// The history that it keeps by default.
        history: Option<DefaultHistory>,
    },
    /// It asks the members that gossip shows it.
    Join,
}

/// What a council is told at its start.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// Its identity key.
    pub key: [u8; 32],
    /// Its failure zone, at most 63 bytes.
    pub zone: Option<String>,
    /// Bytes it offers.
    pub capacity: u64,
    /// The configured N; must be the cluster's.
    pub replication_factor: u8,
    /// `FORGET_AFTER_SECS`: after so long without a word a member is given up.
    pub forget_after: Duration,
    /// How it comes by its first roster.
    pub founding: Founding,
    /// Random: the id of the database if it has none yet, or must have another.
    pub fresh_database: DatabaseId,
    /// Random: seeds nonces, delays and further database ids.
    pub seed: u64,
}

/// The other end of a request, as the transport has proved it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node id under which it is known.
    pub node: NodeId,
    /// Its proved identity key.
    pub key: [u8; 32],
}

/// What became of the council's doings.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A decided roster was adopted; reservations under others are void.
    Adopted(Roster),
    /// The floor of the roster became known: from now on one home list counts.
    FloorKnown,
    /// Somebody refused to admit this node; the text is for people.
    Refused(String),
    /// The database was given another id. What others know of the old one is void.
    DatabaseReplaced(DatabaseId),
}

/// The cluster of the roster in `storage`; `None` if the node was never admitted to one.
pub fn stored_cluster(storage: &dyn Storage) -> Result<Option<ClusterId>> {
    Ok(load::<Decided>(storage, DECIDED)?.map(|decided| decided.roster.constants.cluster))
}

/// The [mark](Council::mark) in `storage`.
pub fn stored_mark(storage: &dyn Storage) -> Result<u64> {
    Ok(load(storage, MARK)?.unwrap_or(0))
}

/// One node's part in the roster.
#[derive(Debug)]
pub struct Council {
    config: Config,
    rng: fastrand::Rng,
    now: Instant,
    database: DatabaseId,
    /// Whether the database's id was drawn by this process: nobody can have lost what it held.
    drawn_here: bool,
    mark: u64,
    marked: bool,
    held: Option<Held>,
    acceptor: Acceptor,
    confirmation: Option<Confirmation>,
    caught_up: Option<CaughtUp>,
    remembered: Marks,
    /// How many marks of other members the open transaction has written.
    remembered_writes: usize,
    proof: Proof,
    contact: Contact,
    presence: Presence,
    proposing: Proposing,
    news: News,
    next_join: Instant,
    next_probe: Instant,
    next_cover: Instant,
    refused: Option<String>,
    flights: Flights,
    outbox: VecDeque<(NodeId, u64, Request)>,
    events: VecDeque<Event>,
    wake: Instant,
}

impl Council {
    /// Takes up what the storage holds, or founds or prepares to join a cluster if it holds
    /// nothing. `now` starts every period of silence anew.
    pub fn open(config: Config, storage: &mut dyn Storage, now: Instant) -> Result<Self> {
        let mut rng = fastrand::Rng::with_seed(config.seed);
        let stored: Option<DatabaseId> = load(storage, DATABASE)?;
        let decided: Option<Decided> = load(storage, DECIDED)?;
        let nonce = rng.u64(..);
        let mut council = Self {
            presence: Presence::new(config.node, config.forget_after, now),
            database: stored.unwrap_or(config.fresh_database),
            drawn_here: stored.is_none(),
            mark: stored_mark(storage)?,
            marked: false,
            acceptor: load(storage, ACCEPTOR)?.unwrap_or_default(),
            confirmation: load(storage, CONFIRMATION)?,
            caught_up: load(storage, CAUGHT_UP)?,
            remembered: Marks::load(storage)?,
            remembered_writes: 0,
            proof: Proof::new(nonce, now),
            contact: Contact::default(),
            held: decided.map(|decided| Held::new(decided, None)),
            proposing: Proposing::new(now),
            news: News::new(now),
            next_join: now,
            next_probe: now,
            next_cover: now,
            refused: None,
            flights: Flights::default(),
            outbox: VecDeque::new(),
            events: VecDeque::new(),
            wake: now,
            config,
            rng,
            now,
        };
        if stored.is_none() {
            let database = council.database;
            council.put(storage, DATABASE, &database)?;
        }
        let known: Option<KnownFloor> = load(storage, FLOOR)?;
        if let (Some(held), Some(known)) = (&mut council.held, known)
            && held.number() == known.number
        {
            held.floor.set_known(now, known.seen);
            held.floor_kept = true;
        }
        if council.held.is_none()
            && let Founding::Found { cluster, history } = council.config.founding
        {
            council.found(storage, cluster, history)?;
        }
        council.drive(storage)?;
        Ok(council)
    }

    fn found(
        &mut self,
        storage: &mut dyn Storage,
        cluster: ClusterId,
        history: Option<DefaultHistory>,
    ) -> Result<()> {
        let constants = Constants {
            cluster,
            reference_capacity: self.config.capacity,
            replication_factor: self.config.replication_factor,
            history,
        };
        let mut empty = Roster::new(0, constants, BTreeMap::new());
        empty.arrangement.fits = true;
        let change = Change::member(self.config.node, Some(self.entry()), Reason::Founded);
        self.adopt(storage, Decided::after(&empty, &change), None)
    }

    /// What the roster should bind this node to.
    fn entry(&self) -> Entry {
        Entry {
            key: self.config.key,
            database: self.database,
            zone: self.config.zone.clone(),
            capacity: self.config.capacity,
        }
    }

    // Verbs. Each ends by doing all that has become possible.

    /// Answers another council.
    pub fn handle_request(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        from: Peer,
        request: Request,
    ) -> Result<Response> {
        self.advance(now);
        let answer = self.answer(storage, from, request)?;
        self.drive(storage)?;
        Ok(self.response(answer))
    }

    /// Takes the answer to a request from [`Council::poll_transmit`], or that none came. One that
    /// is no longer waited for is ignored.
    pub fn handle_response(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        id: u64,
        from: NodeId,
        result: Result<Response, Unreachable>,
    ) -> Result<()> {
        self.advance(now);
        let Some(flight) = self.flights.end(id, from) else { return Ok(()) };
        match result {
            Ok(response) => self.take_response(storage, &flight, response)?,
            Err(Unreachable) => self.take_loss(&flight),
        }
        self.drive(storage)
    }

    /// Takes a new snapshot of who is here: it shows whom to ask for admission, and who is gone.
    pub fn handle_view(&mut self, storage: &mut dyn Storage, now: Instant, view: &View) -> Result<()> {
        self.advance(now);
        self.presence.handle_view(now, view);
        self.drive(storage)
    }

    /// Takes what a member announces of itself in every datagram: the [`Council::number`] it
    /// holds (0 for none), its database and its mark. Raises no mark of this node's own.
    pub fn handle_announcement(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        from: NodeId,
        number: u64,
        database: DatabaseId,
        mark: u64,
    ) -> Result<()> {
        self.advance(now);
        self.hear(storage, from, None, number, Mark { database, count: mark })?;
        if self.news.ahead.contains_key(&from) { self.drive(storage) } else { Ok(()) }
    }

    /// Somebody answered a request on a name with a greater [`Council::number`]: fetches it.
    pub fn handle_behind(&mut self, now: Instant, from: NodeId, number: u64) {
        self.advance(now);
        self.note_phase(from, number);
        self.wake = self.wake.min(now);
    }

    /// The catalog has learnt of dots: looks whether the floor is reached.
    pub fn handle_seen_grown(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.advance(now);
        if self.is_caught_up() || self.next_cover > now { Ok(()) } else { self.drive(storage) }
    }

    /// Does what time has brought.
    pub fn handle_timeout(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.advance(now);
        if self.wake <= now { self.drive(storage) } else { Ok(()) }
    }

    /// When [`Council::handle_timeout`] wants to be called.
    pub const fn poll_timeout(&self) -> Instant {
        self.wake
    }

    /// The next request to send, to whom, under which id.
    pub fn poll_transmit(&mut self) -> Option<(NodeId, u64, Request)> {
        self.outbox.pop_front()
    }

    /// What happened.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Tells what time it is. Every verb does; call it before asking [`Council::standing`] in a
    /// step of the catalog, so that a process that was stopped for long does not answer on
    /// silence it has not noticed.
    pub fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Raises the mark. Call it once in every transaction in which the catalog wrote anything,
    /// before the commit. The council's own verbs raise it themselves.
    pub fn note_commit(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.marked = true;
        self.commit_mark(storage)
    }

    /// Stores the marks of other members that wait for a commit.
    pub fn store_marks(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.remembered_writes += self.remembered.store(storage)?;
        Ok(())
    }

    /// How many marks of other members were written since the last call.
    pub fn take_remembered_writes(&mut self) -> usize {
        std::mem::take(&mut self.remembered_writes)
    }

    // Questions.

    /// What requests on names and announcements carry: the number of the roster held, so
    /// it grows when a roster is adopted and again when its floor becomes known. `None` before
    /// admission. The roster's own number is in [`Council::roster`].
    pub fn number(&self) -> Option<u64> {
        self.held.as_ref().map(|held| held.phase().to_wire())
    }

    /// Who votes on names, and whether this node may.
    pub fn electorate(&self) -> Electorate {
        let held = self.held.as_ref();
        Electorate {
            number: self.number(),
            members: held.map(|held| Arc::clone(&held.members)).unwrap_or_default(),
            rings: held.map(Held::rings).unwrap_or_default(),
            standing: self.standing(),
            is_intact: self.is_intact(),
            has_every_write: self.has_every_write(),
            ends: self.ends(),
            has_default_history: self.has_default_history(),
            dates_versions: !self.has_member_below(level::DATED_TIES),
        }
    }

    /// Whether gossip shows a member of the roster with a lower format level.
    fn has_member_below(&self, needed: level::Level) -> bool {
        let mut members = self.roster().into_iter().flat_map(|roster| &roster.members);
        members.any(|(node, entry)| self.presence.level(node, &entry.key).is_some_and(|level| level < needed))
    }

    fn has_default_history(&self) -> bool {
        self.constants().is_some_and(|constants| constants.history.is_some())
    }

    /// N of the present roster; 0 before admission.
    pub fn replicas(&self) -> usize {
        self.roster().map_or(0, Roster::replicas)
    }

    /// The roster held.
    pub fn roster(&self) -> Option<&Roster> {
        self.held.as_ref().map(Held::roster)
    }

    /// The cluster's constants, once admitted.
    pub fn constants(&self) -> Option<Constants> {
        self.roster().map(|roster| roster.constants)
    }

    /// The present database id.
    pub const fn database(&self) -> DatabaseId {
        self.database
    }

    /// A number that grows with each committed transaction of the catalog. Announce it only after the commit.
    pub const fn mark(&self) -> u64 {
        self.mark
    }
}
