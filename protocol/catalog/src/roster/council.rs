//! The council: the state machine that agrees on the roster, and decides whether this node may vote.
//!
//! Each node runs one, without I/O, inside the step's transaction ([`Storage`]). The driver commits before any output
//! leaves the process. After a storage error it discards the machine and calls [`Council::open`] again. The council
//! shares the storage with the catalog, and reads the seen dots to confirm rosters and compare them with floors.
//!
//! The members of roster n decide n+1 by [`paxos`](super::paxos), subject to [`admission`](super::admission). Only
//! decided rosters are adopted or forwarded. A node proposes or accepts n+1 only after it has seen the whole
//! [`floor`](super::floor) of n. It records its confirmation in the transaction that adopts a roster, and sends it only
//! once its database is proved to be the latest.
//!
//! | module | owns |
//! | --- | --- |
//! | [`drive`] | the work after each input: adopting a roster, reaching its floor, rejoining |
//! | [`propose`] | the proposer, and the operator's commands |
//! | [`removals`] | the operator's `forget`, from its request until it is done or cancelled |
//! | [`answer`] | incoming requests, including the acceptor, and incoming responses |
//! | [`requests`] | outgoing requests, with their retries and timeouts |
//! | [`proof`] | whether the database of a restarted node is the latest |
//! | [`marks`] | the other members' marks (commit counters), which expose a restored database |
//! | [`held`] | the current roster, this node's standing, and the stored records |
//!
//! Invariant: a node in good [`standing`](Council::standing) has seen every write acknowledged under earlier rosters.
//! The exception is a node that could vote under the previous roster, while the floor is unknown and quorums are joint.

mod answer;
mod drive;
mod held;
mod marks;
mod proof;
mod propose;
mod removals;
mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use held::{
    ACCEPTOR, CAUGHT_UP, CONFIRMATION, CaughtUp, Confirmation, Contact, CurrentRoster, DATABASE, DECIDED,
    FLOOR, JOINING, KnownFloor, MARK, REMOVALS, load,
};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::View;
use kepler_types::wire::Unreachable;
use marks::Marks;
use proof::Proof;
use propose::ProposalState;
pub use propose::{OperatorRefused, RECODE_TRIES};
pub use removals::PendingRemovals;
use requests::{News, PendingRequests};

use super::admission::Presence;
use super::message::{Mark, Request, Response};
use super::paxos::Acceptor;
use super::{Change, Constants, DecidedRoster, DefaultHistory, Entry, Reason, Roster};
use crate::command::Electorate;
use crate::storage::{Result, Storage};

/// How this node gets its first roster, if none is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// It founds a cluster: it has neither seeds nor persisted peers. The id is random.
    Found {
        /// The new cluster's name.
        cluster: ClusterId,
        /// The history that it keeps by default.
        history: Option<DefaultHistory>,
    },
    /// It requests admission from the members that gossip finds.
    Join,
}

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
    /// `FORGET_AFTER_SECS`: the silence after which a member is given up.
    pub forget_after: Duration,
    /// How this node gets its first roster.
    pub founding: Bootstrap,
    /// A random id, used if the database has none yet.
    pub fresh_database: DatabaseId,
    /// Random: seeds nonces, delays and further database ids.
    pub seed: u64,
}

/// The sender of a request, as authenticated by the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node id under which it is known.
    pub node: NodeId,
    /// Its authenticated identity key.
    pub key: [u8; 32],
}

#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A decided roster was adopted; reservations under others are void.
    Adopted(Roster),
    /// The floor of the roster became known, so quorums are no longer joint.
    FloorKnown,
    /// A member refused to admit this node, for this human-readable reason.
    Refused(String),
    /// The database got a new id. Its promises and confirmations under the old one are void.
    DatabaseReplaced(DatabaseId),
    /// The database is an older copy, although this process had proved it. So the process itself may have been put back in
    /// time. [`Event::DatabaseReplaced`] follows.
    RolledBack,
}

/// The cluster of the roster in `storage`; `None` if the node was never admitted to one.
pub fn stored_cluster(storage: &dyn Storage) -> Result<Option<ClusterId>> {
    Ok(load::<DecidedRoster>(storage, DECIDED)?.map(|decided| decided.roster.constants.cluster))
}

/// The number of the roster in `storage`; 0 if there is none.
pub fn stored_roster_number(storage: &dyn Storage) -> Result<u64> {
    Ok(load::<DecidedRoster>(storage, DECIDED)?.map_or(0, |decided| decided.roster.number))
}

/// The roster before the one in `storage`, while the floor is unknown. Until then a write needs a majority of both.
pub fn stored_joint_roster(storage: &dyn Storage) -> Result<Option<Roster>> {
    let Some(decided) = load::<DecidedRoster>(storage, DECIDED)? else { return Ok(None) };
    let has_floor = load::<KnownFloor>(storage, FLOOR)?.is_some_and(|it| it.number == decided.roster.number);
    Ok(Some(decided.previous()).filter(|previous| !has_floor && !previous.members.is_empty()))
}

/// The [database id](Council::database) in `storage`.
pub fn stored_database(storage: &dyn Storage) -> Result<Option<DatabaseId>> {
    load(storage, DATABASE)
}

/// The [mark](Council::mark) in `storage`.
pub fn stored_mark(storage: &dyn Storage) -> Result<u64> {
    Ok(load(storage, MARK)?.unwrap_or(0))
}

/// One node's state machine for the roster.
#[derive(Debug)]
pub struct Council {
    config: Config,
    rng: fastrand::Rng,
    now: Instant,
    database: DatabaseId,
    /// Whether this process generated the database id, so that the database cannot be an older copy.
    drawn_here: bool,
    /// Whether the database id has replaced another, and no roster that this node adopted has bound it.
    is_joining: bool,
    mark: u64,
    /// By how much a transaction raises the mark.
    mark_step: u64,
    /// Whether the open transaction has written something, so that it must raise the mark.
    marked: bool,
    held: Option<CurrentRoster>,
    acceptor: Acceptor,
    confirmation: Option<Confirmation>,
    caught_up: Option<CaughtUp>,
    remembered: Marks,
    /// How many marks of other members the open transaction has written.
    remembered_writes: usize,
    proof: Proof,
    contact: Contact,
    presence: Presence,
    proposing: ProposalState,
    /// The members that an operator wants removed, each with the database that it had then.
    removals: BTreeMap<NodeId, DatabaseId>,
    news: News,
    next_join: Instant,
    next_probe: Instant,
    next_cover: Instant,
    refused: Option<String>,
    /// Why a member last put off this node's admission.
    postponed: Option<String>,
    pending: PendingRequests,
    outbox: VecDeque<(NodeId, u64, Request)>,
    events: VecDeque<Event>,
    wake: Instant,
}

impl Council {
    /// Loads the stored state. Without a stored roster, founds a cluster or prepares to join one. All members' silence
    /// is counted from `now`.
    pub fn open(config: Config, storage: &mut dyn Storage, now: Instant) -> Result<Self> {
        let mut rng = fastrand::Rng::with_seed(config.seed);
        let stored: Option<DatabaseId> = load(storage, DATABASE)?;
        let decided: Option<DecidedRoster> = load(storage, DECIDED)?;
        let nonce = rng.u64(..);
        let mut council = Self {
            presence: Presence::new(config.node, config.forget_after, now),
            database: stored.unwrap_or(config.fresh_database),
            drawn_here: stored.is_none(),
            is_joining: load(storage, JOINING)?.unwrap_or_default(),
            mark: stored_mark(storage)?,
            mark_step: 1,
            marked: false,
            acceptor: load(storage, ACCEPTOR)?.unwrap_or_default(),
            confirmation: load(storage, CONFIRMATION)?,
            caught_up: load(storage, CAUGHT_UP)?,
            remembered: Marks::load(storage)?,
            remembered_writes: 0,
            proof: Proof::new(nonce, now),
            contact: Contact::default(),
            held: decided.map(|decided| CurrentRoster::new(decided, None)),
            proposing: ProposalState::new(now),
            removals: load(storage, REMOVALS)?.unwrap_or_default(),
            news: News::new(now),
            next_join: now,
            next_probe: now,
            next_cover: now,
            refused: None,
            postponed: None,
            pending: PendingRequests::default(),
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
            && let Bootstrap::Found { cluster, history } = council.config.founding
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
        self.adopt(storage, DecidedRoster::after(&empty, &change), None)
    }

    /// The roster entry that this node should have.
    fn entry(&self) -> Entry {
        Entry {
            key: self.config.key,
            database: self.database,
            zone: self.config.zone.clone(),
            capacity: self.config.capacity,
        }
    }

    // Inputs.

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

    /// Handles the response to a request from [`Council::poll_transmit`], or its failure. One that is no longer awaited
    /// is ignored.
    pub fn handle_response(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        id: u64,
        from: NodeId,
        result: Result<Response, Unreachable>,
    ) -> Result<()> {
        self.advance(now);
        let Some(request) = self.pending.end(id, from) else { return Ok(()) };
        match result {
            Ok(response) => self.apply_response(storage, &request, response)?,
            Err(Unreachable) => self.handle_failure(&request),
        }
        self.drive(storage)
    }

    /// Handles a new gossip view, which shows the nodes to ask for admission and the members that are gone.
    pub fn handle_view(&mut self, storage: &mut dyn Storage, now: Instant, view: &View) -> Result<()> {
        self.advance(now);
        self.presence.handle_view(now, view);
        self.drive(storage)
    }

    /// Handles a member's gossip announcement: its [`Council::number`] (0 for none), database and mark. Storing that
    /// mark does not raise this node's own.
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
        self.record_contact(storage, from, None, number, Mark { database, count: mark })?;
        if self.news.ahead.contains_key(&from) { self.drive(storage) } else { Ok(()) }
    }

    /// Handles this node's mark as the sender of a message remembers it. Call it before the message is handled. Returns
    /// whether it has exposed the database as an older copy. `key` is the sender's identity key, if it is known.
    pub fn handle_own_mark(
        &mut self,
        storage: &mut dyn Storage,
        from: NodeId,
        key: Option<[u8; 32]>,
        remembered: Mark,
    ) -> Result<bool> {
        let entry = self.roster().and_then(|roster| roster.members.get(&from));
        let is_member = entry.is_some_and(|entry| key.is_none_or(|key| key == entry.key));
        if !is_member || !self.is_behind(remembered) {
            return Ok(false);
        }
        self.replace_older_copy(storage)?;
        self.drive(storage)?;
        Ok(true)
    }

    /// Schedules fetching the roster from a member that showed a greater [`Council::number`] in a catalog message.
    pub fn handle_behind(&mut self, now: Instant, from: NodeId, number: u64) {
        self.advance(now);
        self.note_phase(from, number);
        self.wake = self.wake.min(now);
    }

    /// Checks whether the floor is reached, after the catalog has seen new dots.
    pub fn handle_seen_grown(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.advance(now);
        if self.is_caught_up() || self.next_cover > now { Ok(()) } else { self.drive(storage) }
    }

    pub fn handle_timeout(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        self.advance(now);
        if self.wake <= now { self.drive(storage) } else { Ok(()) }
    }

    /// When [`Council::handle_timeout`] wants to be called.
    pub const fn poll_timeout(&self) -> Instant {
        self.wake
    }

    /// The next request to send, with its receiver and id.
    pub fn poll_transmit(&mut self) -> Option<(NodeId, u64, Request)> {
        self.outbox.pop_front()
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Advances the clock, as every input does. Call it before [`Council::standing`] in a step of the catalog, so that
    /// a process that was paused does not vote on a stale standing.
    pub fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Raises the mark. Call it before the commit of every transaction in which the catalog wrote. The council's own
    /// inputs raise it themselves.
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

    // Queries.

    /// The wire form of the current [`Phase`](super::Phase), which requests and announcements carry; `None` before
    /// admission. It grows when a roster is adopted, and again when its floor becomes known.
    pub fn number(&self) -> Option<u64> {
        self.held.as_ref().map(|held| held.phase().to_wire())
    }

    /// The voters on names, and whether this node may vote.
    pub fn electorate(&self) -> Electorate {
        let held = self.held.as_ref();
        Electorate {
            number: self.number(),
            members: held.map(|held| Arc::clone(&held.members)).unwrap_or_default(),
            rings: held.map(CurrentRoster::rings).unwrap_or_default(),
            standing: self.standing(),
            is_intact: self.is_intact(),
            has_every_write: self.has_every_write(),
            ends: self.ends(),
            has_default_history: self.has_default_history(),
        }
    }

    fn has_default_history(&self) -> bool {
        self.constants().is_some_and(|constants| constants.history.is_some())
    }

    /// N of the present roster; 0 before admission.
    pub fn replicas(&self) -> usize {
        self.roster().map_or(0, Roster::replicas)
    }

    pub fn roster(&self) -> Option<&Roster> {
        self.held.as_ref().map(CurrentRoster::roster)
    }

    /// The cluster's constants, once admitted.
    pub fn constants(&self) -> Option<Constants> {
        self.roster().map(|roster| roster.constants)
    }

    /// The present database id.
    pub const fn database(&self) -> DatabaseId {
        self.database
    }

    /// The greatest mark that this node has heard of a member.
    pub fn mark_of(&self, node: &NodeId) -> Option<Mark> {
        self.remembered.get(node).copied()
    }

    /// A number that grows with each committed transaction of the catalog. Announce it only after the commit.
    pub const fn mark(&self) -> u64 {
        self.mark
    }
}
