//! The quorum write of one chunk: when enough replicas have acknowledged, and which node replaces one that does not answer.
//!
//! A [`Placement`] brings one chunk or manifest node to the requested durability level. Its invariants are:
//!
//! - It succeeds only with acknowledgements from as many *distinct* nodes as the level requires.
//! - It times out only when transfers that it needs have stalled for the deadline, never because they are slow.
//! - Every owner that has not acknowledged at the end is *owed* the chunk, and gets it by hinted handoff.
//!
//! The handoff queue and the quorums on names are not part of this module.
//!
//! Writing to fallback nodes when owners do not answer is Dynamo's sloppy quorum (DeCandia et al., 2007, section 4.6). It is
//! safe here because chunks are immutable.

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

/// The number of fallback nodes after the owners in the preference list.
pub const FALLBACKS: usize = 8;

/// How long a transfer may make no progress before the next node clockwise is tried in parallel.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A straggler that keeps receiving is waited for this many times as long as the majority took. Peers that share an uplink
/// end within that; a much slower one must not set the pace of the write.
const STRAGGLER_PATIENCE: u32 = 2;

/// The number of retries for a failed node. Retries happen only when no untried candidate is left.
const RETRIES: u32 = 2;

/// The backoff after a node's first failure. It doubles with each further failure.
const RETRY_BACKOFF: Backoff = Backoff::uncapped(Duration::from_millis(250));

#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The durability level that the writer requested.
    pub durability: Durability,
    /// N: the roster's number of copies; at least 1.
    pub wanted: usize,
    /// The size of the write quorum; at least 1.
    pub majority: usize,
    /// How long a straggler without progress is waited for once a majority has the chunk (`ACK_GRACE_MS`).
    pub ack_grace: Duration,
    /// How long the transfers that the write needs may go without progress.
    pub deadline: Duration,
}

impl Config {
    /// The defaults: a grace of 500 ms, a deadline of 10 s. [`crate::write`] sets its own values for both.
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

    /// The number of acknowledgements that the write needs to succeed.
    pub const fn needed(&self) -> usize {
        match self.durability {
            Durability::Fast => 1,
            Durability::Quorum => self.majority,
            Durability::All => self.wanted,
        }
    }

    /// The number of replicas that the write tries to make. A `fast` write leaves all but the local one to hinted handoff.
    const fn copies(&self) -> usize {
        if matches!(self.durability, Durability::Fast) { 1 } else { self.wanted }
    }
}

/// The nodes to try for the chunk of `key`, in order. The `wanted` owners on the view's ring come first, and then fallback
/// nodes clockwise. If that ring is too small, the roster's reachable `owners` that are not on it follow.
///
/// Those are newly admitted members, which the roster counts at once but the ring only when they are ready. They can store a
/// chunk before they can vote, and without them no write would succeed in between. A leaving member is a candidate only if
/// all owners are leaving.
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

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write has reached its durability level.
    Done {
        /// The nodes that have stored the chunk durably, in the order of their acknowledgements.
        acked: Vec<NodeId>,
        /// The owners that have not acknowledged, including dead ones. Queue a hint for each.
        owed: Vec<NodeId>,
    },
    /// The write has timed out, or too few candidates are left to reach the level.
    Failed {
        /// The number of distinct nodes that acknowledged.
        answered: usize,
        /// The number of acknowledgements required.
        needed: usize,
    },
}

/// The state machine of one chunk's quorum write.
///
/// The driver sends the chunk to each node from [`Placement::poll_transmit`]. It reports the results with
/// [`Placement::handle_ack`] and [`Placement::handle_failure`], and calls [`Placement::handle_timeout`] at
/// [`Placement::poll_timeout`]. Before each of these calls it reports the latest progress with
/// [`Placement::handle_progress`]. Once there is an [`Placement::outcome`], transfers may continue, but their results change
/// nothing.
#[derive(Clone, Debug)]
pub struct Placement {
    config: Config,
    /// The owners by the roster's ring.
    owners: Vec<NodeId>,
    /// The nodes to try next: owners by the view's ring, then the others clockwise.
    candidates: VecDeque<NodeId>,
    /// The nodes that are tried only if the write would lack acknowledgements without them.
    reserve: VecDeque<NodeId>,
    /// The state of each node that was tried.
    attempts: BTreeMap<NodeId, Attempt>,
    /// The nodes that acknowledged, in order. They are distinct unless a bug is planted.
    acked: Vec<NodeId>,
    started: Instant,
    /// When the required number of acknowledgements was reached.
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
    /// In flight. The attempt becomes `Slow` at this instant unless it makes progress.
    Waiting(Instant),
    /// Stalled, so another candidate is tried. A late acknowledgement still counts.
    Slow,
    /// Failed, with the time of its retry if one is left.
    Failed(Option<Instant>),
    Acked,
}

impl Placement {
    /// Begins to place a chunk.
    ///
    /// `preference` is the preference list on the view's ring: the owners, and then fallback nodes clockwise
    /// ([`kepler_types::ring::Ring::candidates`]). `owners` are the owners on the ring over the whole roster, including dead
    /// members. `local` is this node. It gets the chunk like any other node if it is in the list, and always in a `fast`
    /// write.
    pub fn new(
        now: Instant,
        config: Config,
        preference: impl IntoIterator<Item = NodeId>,
        owners: impl IntoIterator<Item = NodeId>,
        local: NodeId,
    ) -> Self {
        Self::with_reserve(now, config, preference, Vec::new(), owners, local)
    }

    /// The same with a `reserve` of further nodes, which get the chunk only if the others are too few.
    pub fn with_reserve(
        now: Instant,
        config: Config,
        preference: impl IntoIterator<Item = NodeId>,
        reserve: Vec<NodeId>,
        owners: impl IntoIterator<Item = NodeId>,
        local: NodeId,
    ) -> Self {
        debug_assert!(reserve.is_empty() || config.durability == Durability::Quorum, "it has no choice");
        let candidates: VecDeque<NodeId> = match config.durability {
            Durability::Fast => VecDeque::from([local]),
            Durability::Quorum => distinct(preference).into(),
            // Only replicas on owners count for `all`, so there are no fallback nodes.
            Durability::All => distinct(preference).into_iter().take(config.copies()).collect(),
        };
        let mut placement = Self {
            config,
            owners: distinct(owners),
            candidates,
            reserve: reserve.into(),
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

    /// The nodes that a successful write has waited for in vain.
    pub fn timed_out(&self) -> impl Iterator<Item = NodeId> {
        let has_given_up = self.acked.len() < self.config.copies();
        let is_overdue = move |attempt: &Attempt| match attempt.state {
            State::Slow => true,
            State::Waiting(_) => has_given_up && !attempt.is_lagging,
            State::Failed(_) | State::Acked => false,
        };
        self.attempts.iter().filter(move |(_, attempt)| is_overdue(attempt)).map(|(node, _)| *node)
    }

    /// Records that `node` has synced the chunk to its disk.
    pub fn handle_ack(&mut self, now: Instant, node: NodeId) {
        // Ignore an acknowledgement from a node that was never sent the chunk.
        let Some(attempt) = self.attempts.get_mut(&node) else { return };
        if attempt.state == State::Acked && !Bug::CountRepeats.is_planted() {
            return;
        }
        attempt.state = State::Acked;
        self.acked.push(node);
        self.decide(now);
    }

    /// Records that the transfer to `node` failed: no connection, no room, an error, or a transport timeout.
    pub fn handle_failure(&mut self, now: Instant, node: NodeId) {
        let Some(attempt) = self.attempts.get_mut(&node) else { return };
        if matches!(attempt.state, State::Acked | State::Failed(_)) {
            return;
        }
        let retry_at = (attempt.failures < RETRIES).then(|| now + RETRY_BACKOFF.delay(attempt.failures));
        *attempt = Attempt { state: State::Failed(retry_at), failures: attempt.failures + 1, ..*attempt };
        self.decide(now);
    }

    /// Marks stalled attempts as slow, starts due retries, and checks the deadline.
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

    /// The result, once the write has ended. It never changes afterwards.
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// Ends the write if it is decided. Otherwise starts transfers until enough replicas are stored or in flight.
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
            let next =
                self.candidates.pop_front().or_else(|| self.due_retry(now)).or_else(|| self.needed_reserve());
            let Some(node) = next else { break };
            let until = now + ATTEMPT_TIMEOUT;
            let first = Attempt { state: State::Slow, failures: 0, moved: self.started, is_lagging: false };
            let attempt = self.attempts.entry(node).or_insert(first);
            debug_assert!(attempt.state != State::Acked, "a node is retried after its acknowledgement");
            debug_assert!(attempt.failures <= RETRIES, "a node is retried too often");
            attempt.state = State::Waiting(until);
            self.transmits.push_back(node);
        }
        // The write may be decided now if no candidate is left.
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
        let nobody_left = self.in_flight() == 0 && self.candidates.is_empty() && self.reserve.is_empty();
        let only_laggards =
            self.awaited().next().is_none() && (self.candidates.is_empty() || !self.wants_more());
        // All wanted replicas are stored, or every node that answers promptly has one.
        let settled = self.acked.len() >= self.config.copies() || only_laggards;
        if enough && (settled || !in_time) {
            let acked: BTreeSet<&NodeId> = self.acked.iter().collect();
            let owed = self.owners.iter().filter(|owner| !acked.contains(owner)).copied().collect();
            return Some(Outcome::Done { acked: self.acked.clone(), owed });
        }
        let hopeless = nobody_left && self.acked.len() + self.possible_acks() < needed;
        if !enough && (now >= deadline || hopeless) {
            return Some(Outcome::Failed { answered: self.acked.len(), needed: self.config.needed() });
        }
        None
    }

    /// When the write times out. If it lacks n acknowledgements, the timeout runs from the n-th most recent progress of a
    /// transfer. So a transfer that moves cannot hide a stalled one that is needed too.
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

    /// The number of nodes that are not in flight but may still acknowledge: slow ones, and those with a retry left.
    fn possible_acks(&self) -> usize {
        let may = |attempt: &&Attempt| matches!(attempt.state, State::Slow | State::Failed(Some(_)));
        self.attempts.values().filter(may).count()
    }

    fn needed_reserve(&mut self) -> Option<NodeId> {
        let is_short = self.in_flight() + self.acked.len() < self.config.needed();
        if is_short { self.reserve.pop_front() } else { None }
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
