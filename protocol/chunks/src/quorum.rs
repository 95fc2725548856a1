//! When enough replicas have a chunk, and which node to try instead of one that does not answer.
//!
//! A [`Placement`] leads one chunk (or manifest node) to the durability its writer asked for. Its
//! invariants: success is reported only with acknowledgements of as many *distinct* nodes as the
//! durability needs; it fails when the transfers that it needs have stalled for its deadline, never because they
//! are slow; every owner that has not acknowledged at the end is owed the chunk. Deliberately absent: the queue that
//! delivers what is owed, and the votes on names.
//!
//! Writing to the nodes beyond the owners where owners do not answer is the sloppy quorum of Dynamo
//! (DeCandia et al., 2007, section 4.6). It is sound here because chunks are immutable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::roster::Roster;
use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::view;
use kepler_types::view::View;

/// Nodes beyond the owners that may take over for those that do not answer.
const FALLBACKS: usize = 8;

/// How long a transfer may make no progress before the next node clockwise is tried beside it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A straggler that keeps receiving is waited for this many times as long as the majority took. Peers that share an uplink
/// end within that; a much slower one must not set the pace of the write.
const STRAGGLER_PATIENCE: u32 = 2;

/// How often a node that failed is tried again where no other is left to try.
const RETRIES: u32 = 2;

/// How long after its first failure; twice as long after each further one.
const RETRY_BACKOFF: Backoff = Backoff::uncapped(Duration::from_millis(250));

/// How a chunk is placed.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// What is asked for.
    pub durability: Durability,
    /// N: the roster's number of copies; at least 1.
    pub wanted: usize,
    /// The least number of copies that is a majority of N; at least 1.
    pub majority: usize,
    /// How long a straggler without progress is waited for once a majority has the chunk (`ACK_GRACE_MS`).
    pub ack_grace: Duration,
    /// How long the placement may go without the progress that it needs.
    pub deadline: Duration,
}

impl Config {
    /// The defaults: a grace of 500 ms, a deadline of 10 s.
    pub fn new(durability: Durability, wanted: usize) -> Self {
        let wanted = wanted.max(1);
        Self {
            durability,
            wanted,
            majority: wanted / 2 + 1,
            ack_grace: Duration::from_millis(500),
            deadline: Duration::from_secs(10),
        }
    }

    /// The defaults for a chunk that is written now. `all` counts leaving members until they are gone; otherwise
    /// the members that stay are enough.
    pub fn of(durability: Durability, roster: &Roster, view: &View) -> Self {
        let wanted = match durability {
            Durability::All => roster.copies(),
            Durability::Quorum | Durability::Fast => roster.replicas_now(view),
        };
        Self { majority: roster.copies_needed().min(wanted), ..Self::new(durability, wanted) }
    }

    /// Acknowledgements without which there is no success.
    pub const fn needed(&self) -> usize {
        match self.durability {
            Durability::Fast => 1,
            Durability::Quorum => self.majority,
            Durability::All => self.wanted,
        }
    }

    /// Copies that the placement tries to make. Those beyond the local one of `fast` are the
    /// queue's.
    const fn copies(&self) -> usize {
        if matches!(self.durability, Durability::Fast) { 1 } else { self.wanted }
    }
}

/// The nodes to try for the chunk of `key`, in order: the `wanted` owners by the view's ring, a few
/// fallbacks clockwise, and, where the ring is smaller than the roster asks, those of the roster's
/// owners that are reachable though not on the ring yet.
///
/// The last are members that were just admitted: the roster counts them from its adoption on, the
/// ring only once they are ready. They can hold a chunk before they can vote, and without them no
/// write would succeed in between. A leaving member takes none, unless all are leaving.
pub fn candidates(view: &View, key: u64, wanted: usize, owners: &[NodeId]) -> Vec<NodeId> {
    let mut candidates = view.ring().candidates(key, wanted, wanted + FALLBACKS);
    if candidates.len() < wanted {
        let state = |id: &NodeId| view.member(id).map(|member| member.state);
        let all_leave = owners.iter().all(|id| state(id).is_some_and(view::State::is_departing));
        let takes = |state: view::State| state.is_reachable() && (all_leave || !state.is_departing());
        for owner in owners {
            if state(owner).is_some_and(takes) && !candidates.contains(owner) {
                candidates.push(*owner);
            }
        }
    }
    candidates
}

/// How a placement ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The chunk has its durability.
    Done {
        /// The nodes that have it durably, in the order of the acknowledgements: where a copy can be had.
        acked: Vec<NodeId>,
        /// Owners that have not acknowledged, dead ones included: queue the chunk for them.
        owed: Vec<NodeId>,
    },
    /// It has not, and will not within the deadline.
    Failed {
        /// How many distinct nodes that count acknowledged.
        answered: usize,
        /// How many had to.
        needed: usize,
    },
}

/// The way of one chunk to its durability.
///
/// Drive it so: send the chunk to every [`Placement::poll_transmit`], report what becomes of it
/// with [`Placement::handle_ack`] and [`Placement::handle_failure`], report the latest progress with
/// [`Placement::handle_progress`] before each of these calls, and call
/// [`Placement::handle_timeout`] at [`Placement::poll_timeout`], until there is an
/// [`Placement::outcome`]. Transfers still under way then may go on: what they report changes nothing.
#[derive(Clone, Debug)]
pub struct Placement {
    config: Config,
    /// The owners by the roster's ring.
    owners: Vec<NodeId>,
    /// The nodes to try next: owners by the view's ring, then the others clockwise.
    candidates: VecDeque<NodeId>,
    /// Everyone tried.
    attempts: BTreeMap<NodeId, Attempt>,
    /// In the order in which they came; distinct, but for a planted fault.
    acked: Vec<NodeId>,
    started: Instant,
    /// When enough nodes had acknowledged.
    enough_at: Option<Instant>,
    transmits: VecDeque<NodeId>,
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    state: State,
    failures: u32,
    /// When bytes last moved to the node; the start of the placement if none have.
    moved: Instant,
    /// The node is not waited for once there are enough acknowledgements.
    is_lagging: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Sent; slow after the instant.
    Waiting(Instant),
    /// Too slow to be waited for, but what it acknowledges still counts.
    Slow,
    /// Failed; may be tried again at the instant.
    Failed(Option<Instant>),
    Acked,
}

impl Placement {
    /// Begins to place a chunk.
    ///
    /// `preference` is the preference list by the view's ring: who could take the chunk now, owners
    /// first, then fallbacks clockwise ([`kepler_types::ring::Ring::candidates`]). `owners` are the owners
    /// by the ring over the whole roster, dead members included. `local` is this node; it is sent
    /// the chunk like any other where the list names it, and for `fast` in any case.
    pub fn new(
        now: Instant,
        config: Config,
        preference: impl IntoIterator<Item = NodeId>,
        owners: impl IntoIterator<Item = NodeId>,
        local: NodeId,
    ) -> Self {
        let candidates: VecDeque<NodeId> = match config.durability {
            Durability::Fast => VecDeque::from([local]),
            Durability::Quorum => distinct(preference).into(),
            // A copy elsewhere is no copy on an owner, so nobody takes over.
            Durability::All => distinct(preference).into_iter().take(config.copies()).collect(),
        };
        let mut placement = Self {
            config,
            owners: distinct(owners),
            candidates,
            attempts: BTreeMap::new(),
            acked: Vec::new(),
            started: now,
            enough_at: None,
            transmits: VecDeque::new(),
            outcome: None,
        };
        placement.decide(now);
        placement
    }

    /// The node to send the chunk to next, this node included.
    pub fn poll_transmit(&mut self) -> Option<NodeId> {
        self.transmits.pop_front()
    }

    /// Bytes moved on the link to `node` at the instant `at`: of this chunk, or of those that it is queued behind.
    pub fn handle_progress(&mut self, at: Instant, node: NodeId) {
        let Some(attempt) = self.attempts.get_mut(&node) else { return };
        if at <= attempt.moved || Bug::FixedDeadline.is_planted() {
            return;
        }
        attempt.state = match attempt.state {
            State::Waiting(until) => State::Waiting(until.max(at + ATTEMPT_TIMEOUT)),
            State::Slow => State::Waiting(at + ATTEMPT_TIMEOUT),
            State::Failed(_) | State::Acked => return,
        };
        attempt.moved = at;
    }

    /// `node`, which was just sent the chunk, is regularly late: it is waited for only if its copy is needed.
    pub fn handle_lagging(&mut self, node: NodeId) {
        if let Some(attempt) = self.attempts.get_mut(&node) {
            attempt.is_lagging = true;
        }
    }

    /// The latest instant until which a straggler is waited for, once there are enough acknowledgements.
    pub fn stragglers_due(&self) -> Option<Instant> {
        let patience = |at: Instant| self.config.ack_grace.max(at.since(self.started) * STRAGGLER_PATIENCE);
        self.enough_at.map(|at| at + patience(at))
    }

    /// `node` has the chunk, synced to its disk.
    pub fn handle_ack(&mut self, now: Instant, node: NodeId) {
        // A node that was never asked has promised nothing.
        let Some(attempt) = self.attempts.get_mut(&node) else { return };
        if attempt.state == State::Acked && !Bug::CountRepeats.is_planted() {
            return;
        }
        attempt.state = State::Acked;
        self.acked.push(node);
        self.decide(now);
    }

    /// `node` did not take the chunk: no connection, no room, an error, a deadline of the transport.
    pub fn handle_failure(&mut self, now: Instant, node: NodeId) {
        let Some(attempt) = self.attempts.get_mut(&node) else { return };
        if matches!(attempt.state, State::Acked | State::Failed(_)) {
            return;
        }
        let retry_at = (attempt.failures < RETRIES).then(|| now + RETRY_BACKOFF.delay(attempt.failures));
        *attempt = Attempt { state: State::Failed(retry_at), failures: attempt.failures + 1, ..*attempt };
        self.decide(now);
    }

    /// Time has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        for attempt in self.attempts.values_mut() {
            if matches!(attempt.state, State::Waiting(until) if until <= now) {
                attempt.state = State::Slow;
            }
        }
        self.decide(now);
    }

    /// When to call [`Placement::handle_timeout`]; `None` once it is over.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.outcome.is_some() {
            return None;
        }
        let wants_more = self.wants_more();
        let attempts = self.attempts.values().filter_map(|attempt| match attempt.state {
            State::Waiting(until) => Some(until),
            // A retry that is due now but not wanted yet must not make the driver spin.
            State::Failed(retry_at) if wants_more => retry_at,
            _ => None,
        });
        attempts.chain(self.grace_end()).chain([self.deadline()]).min()
    }

    /// How it ended, once it has. It does not change any more then.
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// Ends, or sends the chunk to as many as are wanted. Once it is over nothing changes any more.
    fn decide(&mut self, now: Instant) {
        if self.outcome.is_some() {
            return;
        }
        self.outcome = self.verdict(now);
        if self.outcome.is_some() {
            self.transmits.clear();
            return;
        }
        while self.wants_more() {
            let next = self.candidates.pop_front().or_else(|| self.due_retry(now));
            let Some(node) = next else { break };
            let until = now + ATTEMPT_TIMEOUT;
            let first = Attempt { state: State::Slow, failures: 0, moved: self.started, is_lagging: false };
            let attempt = self.attempts.entry(node).or_insert(first);
            attempt.state = State::Waiting(until);
            self.transmits.push_back(node);
        }
        // With nobody left to send to, that may have been the end.
        self.outcome = self.verdict(now);
    }

    fn verdict(&mut self, now: Instant) -> Option<Outcome> {
        let needed = self.config.needed() - usize::from(Bug::AckOneShort.is_planted());
        let enough = self.acked.len() >= needed;
        if enough {
            self.enough_at.get_or_insert(now);
        }
        let deadline = self.deadline();
        let in_time = now < deadline && self.grace_end().is_none_or(|end| now < end);
        let nobody_left = self.in_flight() == 0 && self.candidates.is_empty();
        let only_laggards =
            self.awaited().next().is_none() && (self.candidates.is_empty() || !self.wants_more());
        // As many as are wanted, or every node that answers promptly.
        let settled = self.acked.len() >= self.config.copies() || only_laggards;
        if enough && (settled || !in_time) {
            let acked: BTreeSet<&NodeId> = self.acked.iter().collect();
            let owed = self.owners.iter().filter(|owner| !acked.contains(owner)).copied().collect();
            return Some(Outcome::Done { acked: self.acked.clone(), owed });
        }
        let hopeless = nobody_left && self.acked.len() + self.hopes() < needed;
        if !enough && (now >= deadline || hopeless) {
            return Some(Outcome::Failed { answered: self.acked.len(), needed: self.config.needed() });
        }
        None
    }

    /// When fewer transfers than are still needed will have moved within the configured deadline. So a transfer that moves
    /// does not hide another one that is needed too and has stalled.
    fn deadline(&self) -> Instant {
        let open = self.attempts.values().filter(|attempt| attempt.state != State::Acked);
        let mut moved: Vec<Instant> = open.map(|attempt| attempt.moved).collect();
        moved.sort_unstable_by(|a, b| b.cmp(a));
        let lacking = self.config.needed().saturating_sub(self.acked.len()).max(1);
        *moved.get(lacking - 1).unwrap_or(&self.started) + self.config.deadline
    }

    /// When stragglers are no longer waited for, once there are enough acknowledgements.
    fn grace_end(&self) -> Option<Instant> {
        let last = self.awaited().map(|attempt| attempt.moved).fold(self.enough_at?, Instant::max);
        self.stragglers_due().min(Some(last + self.config.ack_grace))
    }

    /// The attempts that are waited for even when there are enough acknowledgements.
    fn awaited(&self) -> impl Iterator<Item = &Attempt> {
        self.attempts
            .values()
            .filter(|attempt| matches!(attempt.state, State::Waiting(_)) && !attempt.is_lagging)
    }

    /// Whether fewer copies are made or under way than the placement tries to make.
    fn wants_more(&self) -> bool {
        self.in_flight() + self.acked.len() < self.config.copies()
    }

    fn in_flight(&self) -> usize {
        self.attempts.values().filter(|attempt| matches!(attempt.state, State::Waiting(_))).count()
    }

    /// Nodes that may still acknowledge though none of them is waited for.
    fn hopes(&self) -> usize {
        let may = |attempt: &&Attempt| matches!(attempt.state, State::Slow | State::Failed(Some(_)));
        self.attempts.values().filter(may).count()
    }

    fn due_retry(&self, now: Instant) -> Option<NodeId> {
        let retries = self.attempts.iter().filter_map(|(node, attempt)| match attempt.state {
            State::Failed(Some(at)) if at <= now => Some((at, *node)),
            _ => None,
        });
        retries.min().map(|(_, node)| node)
    }
}

/// The nodes without repetitions, in their order.
fn distinct(nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut seen = BTreeSet::new();
    nodes.into_iter().filter(|node| seen.insert(*node)).collect()
}

#[cfg(test)]
mod tests;
