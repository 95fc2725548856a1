//! The catalog, which maps names to versions, and the roster of the members that vote on them.
//!
//! Each node runs one [`Catalog`] state machine. It stores the versions of all names, replicates new ones, and
//! coordinates the node's reads and writes. The node runs it on SQLite, the simulator on `kepler_testkit::memory`.
//!
//! - A *dot* is the unique id of a write: its *origin* (one node's log) and a sequence number. A failed write *closes*
//!   it.
//! - A version's *context* lists the dots that it supersedes. A *survivor* is a version that nothing known supersedes.
//! - A *stub* is the row that remains of a superseded version or a closed dot.
//! - The *home replicas* of a name are the N roster members that vote on it. A *quorum* is a majority of them.
//!   During a roster change a name has two such *home lists*, and needs a quorum in each.
//! - A name's *head* is the survivor that a read returns. Its other survivors with content are conflicts, unless
//!   all are its *duplicates*, with the same CID, type and attributes.
//! - A *fenced* write is a conditional write or a move. It reserves its names before it publishes.
//!
//! A quorum write gets a dot (`write`) and reads its name from a quorum (`read`). A fenced write then reserves the
//! name (`reserve`). The coordinator stores a version that supersedes what it read, pushes it to the home replicas, and
//! succeeds once a quorum has stored it (`publish`). Any two quorums overlap, so later quorum reads find it.
//!
//! The driver must follow these rules:
//!
//! - Run each call in one storage transaction. Commit it before the call's answer, or anything from
//!   [`Catalog::poll_transmit`] or [`Catalog::poll_event`], leaves the process. If the call or the commit fails, drop the
//!   catalog and rebuild it with [`Catalog::open`].
//! - Answer every [`Transmit`] with exactly one [`Catalog::handle_response`]. If no response has arrived by its deadline,
//!   pass [`Unreachable`].
//! - Call [`Catalog::handle_roster`] in the transaction that makes a change of the electorate durable.
//! - Pass monotonic running time.
//!
//! | module | owns |
//! | --- | --- |
//! | [`command`] | the settings, the electorate, the commands of services, and their outcomes |
//! | [`message`] | requests and responses between catalogs |
//! | [`seen`], [`storage`] | the set of seen dots; the interface to the database |
//! | [`roster`] | the list of voting members, and the consensus that changes it |
//! | `merge` | merging a version from any source, and the invariant of survivors |
//! | `traces` | whether a replica knows that a version has ended |
//! | [`database_copy`] | merging a later copy of this node's database into a restored one |
//! | [`relocation`] | moving a file to another name |
//! | `move_targets` | the moved files that travel with the rows of their old names |
//! | [`deferred`] | versions whose references this node must add to its own chunks |
//! | `tombstones` | superseded tombstones, kept until every member has seen them |
//! | [`history`] | past versions; `history::changes` creates, adopts and ends them |
//! | [`hold`] | dots that keep chunks without a file until an operator releases them |
//! | [`identity`] | which versions of a name belong to the same file |
//! | `write`, `dots` | accepting commands and starting their operations; giving each write its dot |
//! | `abandoned` | closing the dots of failed writes |
//! | `operation`, `drive` | the operations that this node coordinates, and their progress from stage to stage |
//! | `read`, `reserve`, `publish` | the stages: the coordinator's requests and a replica's responses |
//! | `fence` | a replica's reservations and votes |
//! | `exchange`, `census` | anti-entropy for versions that a push missed; fingerprints of the seen dots |
//! | `collect` | tracking what each member has seen, to garbage-collect stubs |
//! | `audit`, `history::review` | slow comparisons of fingerprints that find lost rows of versions and of past versions |
//! | `pace` | when those two run, and where they go on after a restart |
//! | `internals` | private parts for this crate's integration tests, behind a feature |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod command;
pub mod database_copy;
pub mod deferred;
pub mod history;
pub mod hold;
pub mod identity;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;
pub mod message;
pub mod relocation;
pub mod roster;
pub mod seen;
pub mod storage;

mod abandoned;
mod audit;
mod census;
mod collect;
mod dots;
mod drive;
mod exchange;
mod fence;
mod merge;
mod move_targets;
mod operation;
mod pace;
mod publish;
mod read;
mod reserve;
mod tombstones;
mod traces;
mod write;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kepler_types::fitness::{Patience, Responsiveness};
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
pub use kepler_types::wire::Unreachable;

pub use self::command::{Config, Electorate, Event, Limits, Transmit};
use self::merge::Knowledge;
use self::message::{Request, Response};
use self::operation::Operation;
pub use self::read::may_be_deleted;
use self::seen::Seen;
use self::storage::{Result, Storage};

/// The timeout after which a request is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest timeout of any request.
pub const LONGEST_REQUEST: Duration = Duration::from_secs(10);

/// The context of one call to the catalog.
pub struct Step<'a> {
    /// The transaction.
    pub storage: &'a mut dyn Storage,
    pub now: Instant,
    /// The current voters.
    pub electorate: &'a Electorate,
}

/// The part of the catalog that awaits a request's response.
enum Purpose {
    Operation(u64),
    /// The question to this member about abandoned dots.
    Abandoned(NodeId),
    Exchange,
    Audit,
    Review,
    Sync,
    Relay(publish::RelayBranch),
    /// The response is ignored.
    Nothing,
}

/// The catalog of one node. See the module's text for the duties of its driver.
pub struct Catalog {
    config: Config,
    rng: fastrand::Rng,
    knowledge: Knowledge,
    /// The change count of `knowledge` at the last [`Event::SeenChanged`].
    reported_changes: u64,
    dots: dots::Dots,
    abandoned: abandoned::AbandonedDots,
    operations: BTreeMap<u64, Box<Operation>>,
    /// The operation of each write, by its dot.
    writes: BTreeMap<Dot, u64>,
    /// The next timer of each operation.
    alarms: BTreeSet<(Instant, u64)>,
    next_operation: u64,
    /// Outstanding requests, by id. Duplicate and unknown responses are ignored.
    requests: BTreeMap<u64, Purpose>,
    next_request: u64,
    /// The number of outstanding requests that are relays.
    relays: usize,
    fence: fence::Fence,
    exchange: exchange::Exchange,
    rounds: exchange::Rounds,
    collect: collect::Collector,
    audit: audit::Auditor,
    review: history::review::Reviewer,
    /// The members that gossip shows as reachable; `None` before the first view.
    reachable: Option<BTreeSet<NodeId>>,
    /// Members that a request waits for only if it needs them.
    lagging: BTreeMap<NodeId, Responsiveness>,
    /// Those of them that answer no ping, so that a request which needs them fails at once.
    unreached: BTreeSet<NodeId>,
    patience: Patience,
    /// Whether this node may vote, as of the last [`Catalog::handle_roster`].
    standing: Result<(), String>,
    /// New writes are refused, because this node is leaving.
    closed: bool,
    transmits: VecDeque<Transmit>,
    events: VecDeque<Event>,
}

impl Catalog {
    /// Loads the catalog from storage. Dots that an earlier process left open count as abandoned.
    /// `seed` feeds backoff and the choice of peers.
    /// `generation` is [`DatabaseId::generation`] of fresh random bits, and identifies this process's write log.
    ///
    /// # Errors
    ///
    /// If the storage fails or holds records that no catalog wrote.
    pub fn open(config: Config, step: &mut Step<'_>, seed: u64, generation: u64) -> Result<Self> {
        let mut rng = fastrand::Rng::with_seed(seed);
        let now = step.now;
        let mut catalog = Self {
            knowledge: Knowledge::open(step.storage)?,
            reported_changes: 0,
            dots: dots::Dots::open(config.node, step.storage, generation)?,
            abandoned: abandoned::AbandonedDots::open(step.storage)?,
            operations: BTreeMap::new(),
            writes: BTreeMap::new(),
            alarms: BTreeSet::new(),
            next_operation: 0,
            requests: BTreeMap::new(),
            // Responses to a discarded catalog must not match the request ids of this one.
            next_request: rng.u64(..1 << 62),
            relays: 0,
            fence: fence::Fence::open(step.storage, now)?,
            exchange: exchange::Exchange::new(now),
            rounds: exchange::Rounds::default(),
            collect: collect::Collector::new(now),
            audit: audit::Auditor::open(step, &config)?,
            review: history::review::Reviewer::open(step, &config)?,
            reachable: None,
            lagging: BTreeMap::new(),
            unreached: BTreeSet::new(),
            patience: Patience::Usual,
            standing: Ok(()),
            closed: false,
            transmits: VecDeque::new(),
            events: VecDeque::new(),
            rng,
            config,
        };
        catalog.fence.handle_start(catalog.config.node, step.electorate, now);
        catalog.handle_roster(step)?;
        Ok(catalog)
    }

    pub fn handle_request(
        &mut self,
        step: &mut Step<'_>,
        from: NodeId,
        request: Request,
    ) -> Result<Response> {
        Ok(match request {
            Request::Read(read) => self.answer_read(step, from, &read)?,
            Request::Push(push) => self.answer_push(step, from, &push)?,
            Request::Relay(relay) => self.answer_relay(step, relay)?,
            Request::Reserve(reserve) => self.answer_reserve(step, from, &reserve)?,
            Request::Vote(vote) => self.answer_vote(step, from, &vote)?,
            Request::Release(release) => {
                self.fence.release(&release);
                Response::Done
            }
            Request::Compare(compare) => Response::Compared(self.compare(step, &compare)),
            Request::Pull(pull) => Response::Page(self.page(step, pull)?),
            Request::Check(check) => self.check(step, &check.dots)?,
            Request::Audit(audit) => self.audited(step, &audit)?,
            Request::Recall(recall) => self.answer_recall(step, recall)?,
            Request::Sync(sync) => self.answer_sync(step, &sync)?,
            Request::CheckPast(check) => self.check_past(step, &check)?,
            Request::Review(review) => self.answer_review(step, &review)?,
            Request::Testify(check) => self.answer_testify(step, &check.dots)?,
        })
    }

    /// Runs `work`, which handles a batch of messages, and stores the dots that it has seen once for all of them.
    pub fn in_batch<T>(
        &mut self,
        step: &mut Step<'_>,
        work: impl FnOnce(&mut Self, &mut Step<'_>) -> Result<T>,
    ) -> Result<T> {
        self.knowledge.gather();
        let done = work(self, step)?;
        self.knowledge.write_gathered(step.storage)?;
        Ok(done)
    }

    /// Takes back the dots that were opened ahead. Call it in the last transaction before a clean stop.
    pub fn before_stop(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.dots.take_back(storage)
    }

    /// Handles a member's response. One that is no longer awaited is ignored.
    pub fn handle_response(
        &mut self,
        step: &mut Step<'_>,
        id: u64,
        from: NodeId,
        response: Result<Response, Unreachable>,
    ) -> Result<()> {
        if let Ok(Response::Behind(number)) = response {
            self.events.push_back(Event::Behind { from, number });
        }
        match self.requests.remove(&id) {
            Some(Purpose::Operation(operation)) => {
                self.operation_answer(step, operation, from, id, response)?;
            }
            Some(Purpose::Abandoned(member)) => self.abandoned_answer(step, member, response)?,
            Some(Purpose::Exchange) => self.exchange_answer(step, id, response)?,
            Some(Purpose::Sync) => self.sync_answer(step, id, response)?,
            Some(Purpose::Audit) => self.audit_answer(step, id, response)?,
            Some(Purpose::Review) => self.review_answer(step, id, response)?,
            Some(Purpose::Relay(branch)) => self.relay_answer(step, branch, response.is_ok()),
            Some(Purpose::Nothing) | None => {}
        }
        Ok(())
    }

    /// Notes that a message of any kind has come from `member`.
    pub fn handle_contact(&mut self, member: &NodeId) {
        self.fence.handle_contact(member);
    }

    /// Handles the digest of seen dots that a member announced through gossip.
    pub fn handle_announcement(
        &mut self,
        now: Instant,
        from: NodeId,
        database: DatabaseId,
        seen_digest: [u8; 16],
    ) {
        if from == self.config.node {
            return;
        }
        self.handle_contact(&from);
        self.collect.heard(from, database, seen_digest);
        if seen_digest == self.knowledge.digest() {
            self.collect.announced(from, database, Arc::clone(self.knowledge.seen()));
            self.exchange.peers.agrees(&from);
        } else {
            self.exchange.peers.differs(now, from, seen_digest);
        }
    }

    /// Sets the reachable members, this node included. Requests to members that came back are retried at once.
    pub fn handle_reachable(&mut self, step: &mut Step<'_>, members: BTreeSet<NodeId>) -> Result<()> {
        let before = self.reachable.replace(members.clone()).unwrap_or_default();
        let returned: Vec<NodeId> = members.difference(&before).copied().collect();
        if !returned.is_empty() {
            self.exchange.peers.returned(step.now, &returned);
            self.ask_again(step, &returned)?;
        }
        if before.difference(&members).any(|node| step.electorate.members.contains_key(node)) {
            self.dots.handle_member_gone(step.storage, step.now, &mut self.rng)?;
        }
        self.close_abandoned(step)
    }

    /// Sets the timeouts of later commands and reservations. Safety depends on none of them.
    pub const fn handle_patience(&mut self, patience: Patience) {
        self.patience = patience;
    }

    /// These members are not prompt. They are still sent every version, and still count where they are needed.
    pub fn handle_lagging(&mut self, members: &BTreeMap<NodeId, Responsiveness>) {
        self.lagging = members.clone();
        let unreached = members.iter().filter(|(_, it)| **it == Responsiveness::Unreached);
        self.unreached = unreached.map(|(member, _)| *member).collect();
    }

    /// Handles a change of the roster, its floor or this node's standing. If the roster number changed, reservations
    /// become void and operations restart their current stage.
    pub fn handle_roster(&mut self, step: &mut Step<'_>) -> Result<()> {
        let Electorate { number, members, standing, .. } = step.electorate;
        self.fence.handle_roster(*number);
        if standing.is_err() && *standing != self.standing {
            let others = members.keys().filter(|member| **member != self.config.node);
            self.exchange.hurry(step.now, others.copied());
        }
        self.standing.clone_from(standing);
        self.collect.handle_members(members);
        self.close_abandoned(step)?;
        self.restart_operations(step)
    }

    /// Handles the discovery that this process went back in time while it ran, as in a snapshot with memory. Its writes
    /// in progress fail, because their dots may name other versions already.
    pub fn handle_rollback(&mut self, step: &mut Step<'_>) -> Result<()> {
        for id in Vec::from_iter(self.writes.values().copied()) {
            self.cancel(step, id)?;
        }
        Ok(())
    }

    /// Handles a new id of the database, which may be an older copy. Its abandoned dots may have been published since, so
    /// they are not closed. Comparisons in progress end, because they began while its rows counted as current.
    pub fn handle_database_replaced(
        &mut self,
        storage: &mut dyn Storage,
        database: &DatabaseId,
    ) -> Result<()> {
        self.exchange.cancel();
        self.rounds.distrust();
        self.audit.cancel();
        self.review.cancel();
        self.abandoned.forget_all(storage)?;
        self.dots.replaced(storage, database)
    }

    pub fn handle_timeout(&mut self, step: &mut Step<'_>) -> Result<()> {
        let now = step.now;
        let due: Vec<(Instant, u64)> = self.alarms.iter().take_while(|(at, _)| *at <= now).copied().collect();
        for (at, id) in due {
            if self.alarms.remove(&(at, id)) {
                self.operation_timeout(step, id)?;
            }
        }
        self.dots.handle_timeout(step.storage, now)?;
        self.abandoned_timeout(step)?;
        self.fence.handle_timeout(step.storage, now)?;
        self.exchange_timeout(step)?;
        self.sync_timeout(step)?;
        self.collect_timeout(step)?;
        self.review_timeout(step)?;
        self.audit_timeout(step)
    }

    /// When [`Self::handle_timeout`] is next due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let alarm = self.alarms.first().map(|(at, _)| *at);
        let passes = [self.exchange.poll_timeout(), self.collect.poll_timeout(), self.audit.poll_timeout()];
        let review = self.review.poll_timeout().filter(|_| self.keeps_history());
        let dots = [self.dots.poll_timeout(), self.abandoned.poll_timeout()];
        [alarm, review, self.fence.poll_timeout(), self.rounds.poll_timeout()]
            .into_iter()
            .chain(dots)
            .chain(passes)
            .flatten()
            .min()
    }

    /// The next request to send. Call it only after the commit.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    /// The next event. Call it only after the commit.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front().or_else(|| {
            let before = std::mem::replace(&mut self.reported_changes, self.knowledge.changes());
            (before != self.reported_changes).then_some(Event::SeenChanged)
        })
    }

    pub fn seen(&self) -> &Seen {
        self.knowledge.seen()
    }

    /// The attempts that hold reservations on this replica.
    pub fn reserved_attempts(&self) -> impl Iterator<Item = Dot> {
        self.fence.attempts()
    }

    /// The digest to announce.
    pub fn seen_digest(&self) -> [u8; 16] {
        self.knowledge.digest()
    }

    fn request(&mut self, to: NodeId, request: Request, deadline: Instant, purpose: Purpose) -> u64 {
        debug_assert!(to != self.config.node, "a replica handles its own part without a request");
        let id = self.next_request;
        self.next_request += 1;
        self.requests.insert(id, purpose);
        self.transmits.push_back(Transmit { to, id, request, deadline });
        id
    }

    fn is_reachable(&self, node: &NodeId) -> bool {
        self.reachable.as_ref().is_none_or(|members| members.contains(node))
    }
}
