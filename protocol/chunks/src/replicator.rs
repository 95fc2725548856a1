//! The replicator: the background work that keeps every chunk's N copies or k+m shards on the right nodes, and deletes the rest.
//!
//! Each node runs one [`Replicator`]. Its inputs say which members are reachable ([`Input::View`]), which are in the roster
//! ([`Input::Roster`]), and whether the local catalog is reliable ([`Input::Ready`]). It asks its caller, the *executor*, to
//! list the local chunks page by page, and to carry out the resulting actions. It does no I/O and has no durable state. It may
//! lose its state at any time, because the next pass over the disk finds the pending work again.
//!
//! # Terms
//!
//! - A *piece* is a whole copy or one shard. A chunk's *owners* are the nodes that the ring assigns it to: N for copies,
//!   k+m for shards. A piece beyond one for each owner is *surplus*. A chunk's *form* is copies, or a k+m scheme.
//! - A [reference](rules::Reference) is the id (*dot*) of a write that uses the chunk. It *ends* when that write is known and
//!   no version of it remains. A piece is *kept* while a reference has not ended, or may have been lost with a database.
//! - A *pass* is one scan of the local pieces. A *round* is one cycle of anti-entropy: passes, and comparisons with peers.
//! - A *survey* asks other nodes which pieces they hold. A *sheet* is a batch of chunks in one survey.
//! - A changed chunk is *pending* until a pass finds no work for it. Then it is *settled*, and [passes may skip it](sums).
//!
//! # When a chunk is repaired
//!
//! A kept chunk is repaired when a reachable owner lacks its piece or a reference, unless an operator has paused repair.
//!
//! | cause | noticed |
//! | --- | --- |
//! | a member is dead | after [`Config::repair_delay`], when the [rings] give its chunks new owners and a round starts |
//! | a member joins or leaves, or a disk or the redundancy changes | by a round that this starts |
//! | an owner missed a write | by the round of each [`Config::inventory_interval`], unless a [hint](crate::hint) delivers it first |
//! | a piece is corrupt, missing or unreadable | by a read or the [scrub](losses::scrub), which lead to [`Replicator::handle_lost`] |
//!
//! [`copies`] or [`stripes`] then restore it, the most endangered chunks first. The pieces of absent members take at most
//! [half of a node's free space](placement::budget).
//!
//! # When a piece is deleted
//!
//! | piece | waits for | then needs | final check |
//! | --- | --- | --- | --- |
//! | garbage (not kept) is [*collected*](deletion::collection) | [`Config::gc_grace`] | every reachable owner to report no reference | [`rules::collect`] |
//! | a surplus copy is [*released*](deletion::release) | [`Config::handoff_grace`], unless this node is leaving | every owner to *vouch*: to hash its piece, and promise to keep it for [`Config::promise`] | [`rules::release`] |
//! | a surplus piece of a coded chunk is released by a [job](stripes::jobs) | the same if it is a shard of the cluster's scheme on a non-owner, else nothing | every owner to vouch | [`rules::release`] |
//!
//! None of these starts unless [`Replicator::may_delete`], and a piece that this node has promised stays. The store makes the
//! final check in the transaction that deletes. It also [discards](rules::discard) the pieces of an abandoned write on request.
//!
//! To follow either path in the code, start at `process_holding` in [`scan::pass`], and at [`Replicator::pump`].
//!
//! # Driving it
//!
//! Pass inputs to [`Replicator::handle`], and call [`Replicator::handle_timeout`] at [`Replicator::poll_timeout`]. After
//! either call, drain [`Replicator::poll_action`] and report the events from [`Replicator::poll_event`].
//!
//! Actions may run concurrently and in any order, with one exception: an [`Action::Note`] must be durable before a later
//! [`Action::Sum`] or [`Action::Page`] begins.
//! Answer every action that has an id with one [`Input::Done`] ([`Input::Answer`] for
//! [`Action::Ask`]), even if it failed. Duplicate answers are ignored. The replicator limits the number of actions in flight.
//!
//! | action | answered by | the executor |
//! | --- | --- | --- |
//! | [`Action::Sum`] | [`ActionOutcome::Summed`] | makes the chunks pending that have changed or are due, and reads the sums of the others. Deletes ended references, checking [`rules::prune`] |
//! | [`Action::Page`] | [`ActionOutcome::Page`] | reads the rows after a chunk that are pending or in scope, in the store's own order, except those marked gone |
//! | [`Action::Note`] | nothing | writes grace times in one transaction, and settles the chunks that have not changed since the last [`Action::Sum`] |
//! | [`Action::Ask`] | [`Input::Answer`] | sends a [`Question`] to a peer, and reports [`Unreachable`] after the deadline |
//! | [`Action::Answer`] | nothing | answers a peer's question |
//! | [`Action::Look`] | [`ActionOutcome::Looked`] | looks up chunks and the digests of their references |
//! | [`Action::Inspect`] | [`ActionOutcome::Inspected`] | looks up the shards and copies of chunks, and whether the node is full |
//! | [`Action::Mend`] | [`ActionOutcome::Mended`] | sends a local piece unchanged. For any other piece it decodes the chunk, checks the CID, encodes it and test-decodes it. Throttled |
//! | [`Action::Promise`] | [`ActionOutcome::Promised`] | hashes the file, unless it was just hashed and is unchanged. Then, in one transaction, checks [`rules::promise`], adopts the references, and records a promise that lasts [`message::Vouch::period`] from the commit |
//! | [`Action::References`] | [`ActionOutcome::References`] | reads the references that have not ended |
//! | [`Action::Send`] | [`ActionOutcome::Sent`] for each | pushes chunks with their references, or only the references if the receiver has the chunk. Throttled |
//! | [`Action::Fetch`] | [`ActionOutcome::Fetched`], [`ActionOutcome::NoRoom`], [`ActionOutcome::NotNeeded`] | fetches a chunk from one of the given nodes, or else from any node. Throttled. If that fails, it looks up whether a version needs the chunk |
//! | [`Action::Release`] | [`ActionOutcome::Released`] | checks [`rules::release`] and marks the chunk gone in one transaction. Then unlinks the file, fsyncs the folder and deletes the row |
//! | [`Action::Collect`] | [`ActionOutcome::Collected`] | does the same for each chunk, checking [`rules::collect`] |
//! | [`Action::Refer`] | [`ActionOutcome::Referred`] | walks all surviving versions, and records their references to chunks whose references are in doubt |
//! | [`Action::Recount`] | [`ActionOutcome::Recounted`] | does the same, and then clears the doubts |
//! | [`Action::Search`] | [`ActionOutcome::Searched`] | walks all versions for chunks that belong here and are unknown here, as far as the [`SearchGoal`] says. Then stores the [`SearchRecord`] |
//! | [`Action::SetAside`] | [`Input::Lost`], or nothing | quarantines a piece if it is still unreadable |
//! | [`Action::Recheck`] | [`ActionOutcome::Rechecked`] | reads some of the unreadable pieces again, and of the quarantined ones that are needed and missing. Intact ones count again |
//! | [`Action::Rebuild`] | nothing | decodes the chunk of a local shard, checks the CID, and replaces the shard if it differs |
//! | [`Action::Scrub`] | [`ActionOutcome::Scrubbed`] | hashes the chunks after the durable cursor, quarantines corrupt ones, and advances the cursor |
//!
//! The executor adds [deferred references](kepler_catalog::deferred) before [`Action::Sum`], [`Action::References`] and
//! [`Action::Collect`]. The last [may need a sync](crate::reference::must_sync_to_collect) before that.
//!
//! # The subjects
//!
//! Each adds its methods to [`Replicator`], and imports only from the rows below its own.
//!
//! | subject | decides |
//! | --- | --- |
//! | [`dispatch`], [`report`] | where results go, and how peers are answered; what operators are told |
//! | [`scan`] | when the inventory is read and compared, and what each piece needs |
//! | [`deletion`] | when surplus copies and garbage are deleted |
//! | [`copies`], [`stripes`] | which node repairs a chunk, and in which order |
//! | [`losses`] | when pieces are hashed again, and files are searched for lost chunks |
//! | [`placement`] | which nodes own a chunk while members are absent or leaving |
//! | [`calls`], [`interface`] | nothing: the actions in flight, and the data that goes in and out |
//! | [`rules`] | what the store checks in the transaction that deletes or promises a piece |
//!
//! # Invariants
//!
//! - A copy or shard is deleted only if all its references have ended, or if enough other nodes have promised to keep
//!   theirs: all N owners of copies, k+m holders of distinct shards, or the one node that took a leaving node's shard.
//!   The exception is a piece that only [abandoned writes](rules::discard) refer to.
//! - A kept piece that fails a read stays on disk until it is replaced.
//! - A chunk is reported as lost only if a version that this node knows refers to it.
//! - Nothing is deleted while too many members are dead.
//! - Every queue is bounded. A later pass finds the work that did not fit.

mod calls;
mod copies;
mod deletion;
mod dispatch;
mod interface;
mod losses;
#[cfg(any(test, feature = "test-store"))]
#[path = "replicator/tests/memory/rows.rs"]
pub mod memory;
mod placement;
mod report;
pub mod rules;
mod scan;
mod stripes;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use kepler_api as api;
#[cfg(feature = "test-store")]
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::view::State;

use self::calls::{Call, Calls, DEADLINE};
use self::copies::fetches::Fetches;
use self::copies::queue::RepairQueue;
use self::copies::survey::Survey;
use self::deletion::collection::Collection;
use self::deletion::release::Releases;
pub use self::interface::action::{
    Action, ActionId, ActionOutcome, Config, Event, Input, LastScrub, RecheckReport, ScrubReport,
    SendOutcome, Unreachable,
};
pub use self::interface::limits::Limits;
use self::interface::message::{HeldQuestion, Item, Question};
pub use self::interface::search::{FillStage, SearchGoal, SearchRecord, SearchReport, SearchRequest};
pub use self::interface::{health, holding, message, sums};
use self::losses::doubts::Doubts;
use self::losses::recheck::Rechecks;
use self::losses::scrub::Scrub;
use self::losses::search::Search;
use self::placement::budget::RepairBudget;
pub use self::placement::departure;
use self::placement::rings::{self, Rings};
use self::report::Rate;
use self::scan::pass::Pass;
use self::scan::refill::RefillScans;
use self::scan::rounds::Rounds;
use self::stripes::jobs::StripeJobs;
use self::stripes::survey::Stripes;

/// The state machine for repair, handoff, scrub and garbage collection on one node.
#[derive(Debug)]
pub struct Replicator {
    config: Config,
    rings: Rings,
    rounds: Rounds,
    survey: Survey,
    stripes: Stripes,
    stripe_jobs: StripeJobs,
    refill: RefillScans,
    repair_queue: RepairQueue,
    budget: RepairBudget,
    releases: Releases,
    fetches: Fetches,
    scrub: Scrub,
    search: Search,
    doubts: Doubts,
    rechecks: Rechecks,
    ready: bool,
    paused: bool,
    /// Whether an [`Action::Recount`] is in flight.
    recounting: bool,
    pass: Pass,
    collection: Collection,
    /// The pieces and bytes that were sent since the last [`Event::Repaired`].
    repaired: (u64, u64),
    rate: Rate,
    calls: Calls,
    /// The number of peer requests that wait for the store.
    serving: usize,
    actions: VecDeque<Action>,
    events: VecDeque<Event>,
}

impl Replicator {
    /// Creates a replicator. It is idle until it has received a view and a roster.
    pub fn new(now: Instant, config: Config) -> Self {
        let delay = if Bug::NoRepairDelay.is_planted() { Duration::ZERO } else { config.repair_delay };
        Self {
            rings: Rings::new(config.node, delay, config.handoff_grace, now),
            rounds: Rounds::new(now, config.inventory_interval, config.limits.listed_at_once),
            survey: Survey::default(),
            stripes: Stripes::default(),
            stripe_jobs: StripeJobs::new(config.limits),
            refill: RefillScans::default(),
            repair_queue: RepairQueue::new(config.limits),
            budget: RepairBudget::default(),
            releases: Releases::new(config.limits),
            fetches: Fetches::new(config.limits),
            scrub: Scrub::new(now, config.scrub_interval),
            search: Search::default(),
            doubts: Doubts::default(),
            rechecks: Rechecks::default(),
            ready: false,
            paused: false,
            recounting: false,
            pass: Pass::default(),
            collection: Collection::new(config.limits),
            repaired: (0, 0),
            rate: Rate::default(),
            calls: Calls::default(),
            serving: 0,
            actions: VecDeque::new(),
            events: VecDeque::new(),
            config,
        }
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::View(view) => {
                let joining = view.members().filter(|member| member.state == State::Joining);
                self.repair_queue.joining = joining.map(|member| member.id).collect();
                let change = self.rings.handle_view(now, view);
                self.search.handle_absences(now, self.rings.absent_peers());
                self.rings_changed(now, change);
            }
            Input::Roster(roster) => {
                self.search.handle_roster(now, roster.number, rules::databases(&roster));
                self.doubts.outdate();
                let change = self.rings.handle_roster(now, roster);
                self.search.handle_absences(now, self.rings.absent_peers());
                self.rings_changed(now, change);
            }
            Input::Ready(ready) => {
                if ready != self.ready {
                    self.doubts.outdate();
                }
                self.ready = ready;
            }
            Input::Question { from, token, question } => self.handle_question(now, from, token, question),
            Input::Answer { id, result } => self.handle_answer(now, id, result.ok()),
            Input::Done { id, done } => self.handle_done(now, id, done),
            Input::Lost(chunk) => self.handle_lost(now, chunk),
            Input::Review(piece) => self.review(now, piece),
            Input::Unreadable(chunk) => self.handle_unreadable(now, chunk),
            Input::Readable => self.rechecks.hurry(now),
            Input::Uncoded => self.rounds.schedule_paced(now, now),
            Input::DiskChanged => {
                // A disk that is back may hold chunks that were reported as lost. The next pass finds the others again.
                self.fetches = Fetches::new(self.config.limits);
                self.pass.outdate();
                self.pass.must_read_all = true;
                self.doubts.outdate();
                self.refill = RefillScans::default();
                self.rounds.restart(now);
                self.rounds.mark_unsure(now);
            }
            Input::Repair(action) => {
                self.paused = action == api::Action::Pause;
                if action == api::Action::Start {
                    self.pass.must_read_all = true;
                    self.refill = RefillScans::default();
                    self.rounds.schedule_by(now);
                    self.rechecks.hurry(now);
                }
            }
            Input::LastSearch(record) => self.search.record = record,
            Input::LastScrub(last) => self.scrub.rest_after(now, last),
            Input::Scrub(api::Action::Start) => self.scrub.hurry(now),
            Input::Scrub(action) => self.scrub.health.paused = action == api::Action::Pause,
        }
        self.pump(now);
    }

    /// Starts the work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        let change = self.rings.advance(now);
        self.rings_changed(now, change);
        self.pump(now);
    }

    /// When [`Replicator::handle_timeout`] is due, if ever.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if !self.rings.is_known() {
            return None;
        }
        let plan = self.repair_queue.poll_timeout().filter(|_| !self.waits_for_peers());
        let work = [plan, self.fetches.poll_timeout(), self.stripe_jobs.poll_timeout()].into_iter().flatten();
        let work = work.filter(|_| !self.paused);
        let walks = [self.search.poll_timeout(), self.doubts.poll_timeout()];
        let walk = if self.ready { walks.into_iter().flatten().min() } else { None };
        let rounds = self.rounds.poll_timeout().filter(|_| self.stripes.is_idle() || !self.rounds.is_idle());
        let rest = [self.rings.poll_timeout(), rounds, self.scrub.poll_timeout(), walk];
        let losses = [self.rechecks.poll_timeout(), self.stripes.poll_timeout()];
        work.chain(rest.into_iter().chain(losses).flatten()).min()
    }

    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Whether the circuit breaker is open: so many members are dead in the latest view and roster that nothing may be
    /// deleted. The executor passes this to [`rules::release`] and [`rules::collect`] in its transactions.
    pub fn breaker(&self) -> bool {
        self.rings.breaker()
    }

    /// Whether this node is leaving, and the last pass found no chunk left to hand off.
    pub fn is_drained(&self) -> bool {
        self.pass.drained && self.rings.is_leaving()
    }

    /// Queues an action, and records `call` to dispatch its result.
    fn act(&mut self, call: Call, action: impl FnOnce(ActionId) -> Action) {
        let id = self.calls.begin(call);
        self.actions.push_back(action(id));
    }

    fn ask(&mut self, to: NodeId, question: Question, deadline: Duration, call: Call) {
        debug_assert!(to != self.config.node, "the replicator sends a request to itself");
        self.act(call, |id| Action::Ask { id, to, question, deadline });
    }

    /// Asks a peer which of these chunks it holds.
    fn ask_held(&mut self, to: NodeId, chunks: Vec<Item>, call: Call) {
        self.ask(to, Question::Held(HeldQuestion { chunks }), DEADLINE, call);
    }

    fn rings_changed(&mut self, now: Instant, change: rings::Change) {
        for node in change.given_up {
            self.events.push_back(Event::RepairStarted { node });
        }
        if !change.rings {
            return;
        }
        self.rounds.restart(now);
        self.refill = RefillScans::default();
        self.releases.abort_all();
        self.budget.handle_new_rings();
        self.doubts.outdate();
        let rings = &self.rings;
        self.rounds.filled.retain(|node| rings.is_reachable(node));
        self.repair_queue.retain(|chunk, to| rings.is_reachable(to) && rings.owners(chunk).contains(to));
    }

    /// Queues all actions that can start now.
    fn pump(&mut self, now: Instant) {
        debug_assert!(self.serving <= dispatch::MAX_SERVING, "too many peer requests wait for the store");
        if !self.rings.is_known() {
            return;
        }
        while let Some(node) = self.rings.next_presence_check(now) {
            self.ask_held(node, Vec::new(), Call::Presence(node));
        }
        if self.rounds.is_idle() && self.rounds.ended && self.stripes.is_idle() {
            self.end_stripe_round(now);
        }
        if self.rounds.is_idle() && self.survey.is_idle() && self.stripes.is_idle() {
            self.repair_queue.overflow.end_round(self.rounds.settle());
        }
        self.rounds.held = self.refill.is_refill_running();
        if self.stripes.is_idle() && self.rounds.begin(now, self.rings.epoch()) {
            self.stripes.begin_round(self.rings.placement());
            self.repair_queue.overflow.begin_round();
            self.begin_pass();
        }
        self.ask_for_sums();
        while let Some((peer, compare)) = self.rounds.ask(now) {
            self.ask(peer, Question::Compare(compare), DEADLINE, Call::Compare(peer));
        }
        if !self.paused {
            while !self.waits_for_peers()
                && let Some(step) = self.repair_queue.next(now)
            {
                self.start_step(step);
            }
            while let Some(chunk) = self.fetches.next(now) {
                let from = self.rings.reachable_owners(&chunk);
                self.act(Call::Fetch(chunk), |id| Action::Fetch { id, chunk, from });
            }
            self.start_stripe_jobs(now);
            if self.may_delete() {
                self.start_releases();
                self.start_collection();
            }
        }
        self.recheck(now);
        self.survey_losses(now);
        self.refill_queues();
        // A scan for overflowed copies is already under way, and finds this work too.
        if !self.refill.is_refilling()
            && std::mem::take(&mut self.repair_queue.again) | std::mem::take(&mut self.releases.again)
        {
            self.rounds.retry_later(now);
        }
        if self.ready
            && let Some(request) = self.search.next(now)
        {
            self.act(Call::Search, |id| Action::Search { id, request });
        }
        self.start_reference_walk(now);
        if let Some((restart, limit)) = self.scrub.next(now) {
            self.act(Call::Scrub, |id| Action::Scrub { id, restart, limit });
        }
        if self.repair_queue.is_empty() && self.stripe_jobs.is_idle() && self.repaired.0 > 0 {
            let (chunks, bytes) = std::mem::take(&mut self.repaired);
            self.events.push_back(Event::Repaired { chunks, bytes });
        }
    }

    /// Whether a deletion may start: the catalog is ready, repair is not paused, and [few members are dead](rules::breaker).
    fn may_delete(&self) -> bool {
        // A node that was removed while it was leaving is never ready again. It relies on the others' promises.
        let is_removed = self.rings.is_leaving() && self.rings.is_removed();
        let is_ready = self.ready || is_removed || Bug::CollectWhenCutOff.is_planted();
        is_ready && !self.paused && (!self.breaker() || Bug::BreakerIgnored.is_planted())
    }
}

/// Placement queries for tests.
#[cfg(feature = "test-store")]
impl Replicator {
    /// The nodes to which this node would upload a chunk.
    pub fn upload_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.rings.present_owners(chunk)
    }

    /// The nodes to which repair brings the pieces of a chunk.
    pub fn repair_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        self.rings.layout(chunk, self.rings.redundancy()).owners
    }
}
