//! Anti-entropy rounds: when the inventory is scanned, and with which peers it is compared.
//!
//! A round has up to three phases. A *counting* pass builds a tree for each peer from the sums and the pending chunks. Then
//! each tree is compared with the peer's, descending where they differ. If any leaves differ, a *listing* pass surveys their
//! chunks. A round starts at each interval, after each change of the rings, and sooner if work is unfinished.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::sampling::SamplingState;
use crate::replicator::interface::holding::{Fingerprint, MAX_DEPTH, Prefix, Summary};
use crate::replicator::interface::message::{Answer, Compare, Item, MAX_FINGERPRINTS, Range};
use crate::replicator::interface::sums::KeyRange;

/// A differing range with at most this many chunks is listed without descending further.
const SMALL: u64 = 16;

/// The number of retries for a peer that is still counting, and the delay before each.
const PATIENCE: u8 = 15;
const LATER: Duration = Duration::from_secs(1);

/// How long a peer that is not on the ring is told to retry. This is shorter than its retries last.
const RETURN_WITHIN: Duration = Duration::from_secs(10);

/// The maximum number of concurrent comparisons.
const MAX_DESCENTS: usize = 64;

/// The minimum delay between a change of the rings and the next pass, because changes come in bursts.
const SETTLE: Duration = Duration::from_millis(200);

/// The initial backoff before a round retries unfinished work. It doubles with each retry.
const BACKOFF: Duration = Duration::from_secs(5);

/// The initial backoff after a change of the rings. Members start one after another, and the first files arrive with them, so
/// a comparison that has just failed usually succeeds soon.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);

/// What is listed for one peer.
#[derive(Debug)]
struct Difference {
    /// The prefixes that differ. Their pending chunks are listed.
    prefixes: BTreeSet<Prefix>,
    /// Those whose settled chunks are listed too.
    sample: BTreeSet<Prefix>,
}

type Differences = BTreeMap<NodeId, Difference>;

/// A pass under way.
#[derive(Debug)]
struct Pass {
    epoch: u64,
    began: Instant,
    /// What to list for each peer; `None` in a counting pass.
    list: Option<Differences>,
    summaries: BTreeMap<NodeId, Summary>,
}

#[derive(Debug)]
struct CompletedPass {
    epoch: u64,
    at: Instant,
    summaries: BTreeMap<NodeId, Summary>,
}

impl CompletedPass {
    /// The local fingerprint under a prefix, of the chunks that `peer` owns too.
    fn fingerprint(&self, peer: &NodeId, prefix: Prefix) -> Fingerprint {
        self.summaries.get(peer).map_or_else(Fingerprint::default, |summary| summary.fingerprint(prefix))
    }
}

#[derive(Debug)]
struct Descent {
    todo: Vec<Prefix>,
    asked: Vec<Prefix>,
    tries: u8,
    retry_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Rounds {
    interval: Duration,
    pass: Option<Pass>,
    counted: Option<CompletedPass>,
    descents: BTreeMap<NodeId, Descent>,
    /// Peers still to be compared with.
    peers: VecDeque<NodeId>,
    differing: BTreeMap<NodeId, BTreeSet<Prefix>>,
    /// What was listed for each peer by the last pass that listed anything.
    listed: Differences,
    /// See [`Limits::listed_at_once`](crate::replicator::Limits::listed_at_once).
    listed_at_once: u64,
    samplings: BTreeMap<NodeId, SamplingState>,
    /// A sample has shown that everything must be listed, so the next round does not wait.
    is_urgent: bool,
    next: Instant,
    /// When the last round began.
    last: Instant,
    /// Whether `scan::refill` is refilling the repair queue. That scan finds the same work as a round, and each round restarts it.
    /// So until it ends, rounds start only at the regular interval.
    pub(crate) held: bool,
    backoff: Duration,
    /// The peers that received replicas from this node, and have not shown a matching root fingerprint since.
    pub(crate) filled: BTreeSet<NodeId>,
    /// When peers that are not on the ring first asked to compare.
    returning: BTreeMap<NodeId, Instant>,
    /// The peers that did not answer in this round.
    missed: BTreeSet<NodeId>,
    /// Whether the last round ran to its end, and no other has begun.
    pub(crate) ended: bool,
    /// Whether this round left work unfinished.
    undone: bool,
    /// Whether a receiver had no room since the last round began. The next round then does not reset the backoff.
    pub(crate) lacked_room: bool,
    /// Whether a peer has found chunks lacking here since the last round began. Their arrival makes the count stale.
    pub(crate) expects_chunks: bool,
    /// Whether this round may have overlooked missing replicas.
    unsure: bool,
    /// Since when a complete round is outstanding; `None` once one has succeeded after the last change of the rings.
    pub(crate) incomplete: Option<Instant>,
    took: Duration,
}

impl Rounds {
    /// The first round is due at once.
    pub fn new(now: Instant, interval: Duration, listed_at_once: u64) -> Self {
        Self {
            interval,
            listed_at_once,
            next: now,
            last: now,
            backoff: FIRST_BACKOFF.min(interval),
            incomplete: Some(now),
            ..Self::default()
        }
    }

    /// Discards the comparisons after a change of the rings, and schedules a new round.
    pub fn restart(&mut self, now: Instant) {
        self.returning.clear();
        self.samplings.clear();
        self.descents.clear();
        self.peers.clear();
        self.differing.clear();
        self.backoff = FIRST_BACKOFF.min(self.interval);
        self.ended = false;
        self.incomplete.get_or_insert(now);
        // A running pass continues, and its end schedules the next. So passes take at most half of the time, however often
        // the rings change.
        self.next = self.next.min(now + SETTLE.max(self.took));
    }

    /// Schedules the next round no later than `at`.
    pub fn schedule_by(&mut self, at: Instant) {
        self.next = self.next.min(at);
    }

    /// Schedules a round for `at`, but late enough that passes do not run back to back.
    pub fn schedule_paced(&mut self, now: Instant, at: Instant) {
        self.schedule_by(at.max(now + self.took.max(Duration::from_secs(1))));
    }

    /// Schedules a round to retry unfinished work, with exponential backoff.
    pub fn retry_later(&mut self, now: Instant) {
        if !self.is_idle() {
            self.undone = true;
            return;
        }
        let again = now + self.backoff.max(self.took);
        // A burst of calls schedules one round, and doubles the backoff only once.
        if again < self.next {
            self.next = again;
            self.backoff = (self.backoff * 2).min(self.interval);
        }
    }

    /// Records that unknown replicas may be missing. The round then does not count as complete for health.
    pub fn mark_unsure(&mut self, now: Instant) {
        self.unsure = true;
        self.retry_later(now);
    }

    /// Pieces on this disk have failed or recovered, so the counts of the last round are stale. Another round follows soon.
    pub fn invalidate(&mut self, now: Instant) {
        self.incomplete.get_or_insert(now);
        self.backoff = self.backoff.min(FIRST_BACKOFF);
        self.mark_unsure(now);
    }

    /// Records that a peer did not answer a survey.
    pub fn missed(&mut self, now: Instant, peer: NodeId) {
        self.missed.insert(peer);
        self.mark_unsure(now);
    }

    /// Concludes a round that has no outstanding requests. Returns whether it ran to its end and all peers answered.
    pub fn settle(&mut self) -> bool {
        if self.ended && !self.unsure && !self.is_sampling() {
            self.incomplete = None;
        }
        self.ended && self.missed.is_empty()
    }

    /// Whether the last round has seen everything.
    pub const fn is_sure(&self) -> bool {
        !self.unsure
    }

    /// Whether only a sample of the difference with some peer was read.
    pub fn is_sampling(&self) -> bool {
        self.samplings.values().any(SamplingState::is_partial)
    }

    /// A peer lacks a chunk that both should hold, or has it with other references.
    pub fn found(&mut self, peer: NodeId, is_pending: bool) {
        self.is_urgent |= self.samplings.entry(peer).or_default().found(is_pending);
    }

    /// Resets the backoff, because repair has made progress.
    pub fn progress(&mut self) {
        self.backoff = BACKOFF.min(self.interval);
    }

    /// Whether no pass and no comparison is under way.
    pub fn is_idle(&self) -> bool {
        self.pass.is_none() && self.descents.is_empty() && self.peers.is_empty()
    }

    /// Whether a pass is under way.
    pub const fn is_reading(&self) -> bool {
        self.pass.is_some()
    }

    fn due(&self) -> Instant {
        if self.is_urgent {
            return self.last + SETTLE;
        }
        if self.held { self.next.max(self.last + self.interval) } else { self.next }
    }

    /// Begins a pass if one is due.
    pub fn begin(&mut self, now: Instant, epoch: u64) -> bool {
        let due = self.is_idle() && self.due() <= now;
        if due {
            self.last = now;
            self.undone |= std::mem::take(&mut self.lacked_room);
            self.is_urgent = false;
            self.expects_chunks = false;
            self.differing.clear();
            self.missed.clear();
            (self.ended, self.unsure) = (false, false);
            self.open(now, epoch, None);
        }
        due
    }

    fn open(&mut self, now: Instant, epoch: u64, list: Option<Differences>) {
        debug_assert!(self.is_idle(), "a pass overlaps another pass or a comparison");
        // Until it ends, nothing is due.
        self.next = now + self.interval;
        self.pass = Some(Pass { epoch, began: now, list, summaries: BTreeMap::new() });
    }

    /// Whether a counting pass is running. That pass also offers surplus copies to their owners.
    pub fn is_counting(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.list.is_none())
    }

    /// Counts a chunk that both this node and `peer` own. Returns whether to list it for the peer.
    pub fn count(&mut self, peer: NodeId, item: &Item) -> bool {
        let Some(pass) = &mut self.pass else { return false };
        pass.summaries.entry(peer).or_default().add(&item.chunk, item.references);
        pass.list.as_ref().is_some_and(|list| contains(list, &peer, &item.chunk))
    }

    /// Counts a range of settled chunks that this node and `peer` both should hold.
    pub fn count_range(&mut self, peer: NodeId, range: &KeyRange) {
        if let Some(pass) = &mut self.pass {
            pass.summaries.entry(peer).or_default().add_all(range.first, range.fingerprint);
        }
    }

    /// The prefixes that the pass under way lists in full for any peer.
    pub fn being_listed(&self) -> impl Iterator<Item = Prefix> {
        let list = self.pass.as_ref().and_then(|pass| pass.list.as_ref());
        list.into_iter().flat_map(samples)
    }

    /// The prefixes that the last list had in full for any peer.
    pub fn listed(&self) -> impl Iterator<Item = Prefix> {
        samples(&self.listed)
    }

    /// Whether the last list had this chunk for `peer`.
    pub fn is_listed(&self, peer: &NodeId, chunk: &ChunkId) -> bool {
        contains(&self.listed, peer, chunk)
    }

    /// Aborts the round because the store could not be read.
    pub fn fail(&mut self, now: Instant) {
        (self.pass, self.undone, self.unsure) = (None, true, true);
        self.close(now);
        self.ended = false;
    }

    /// Ends a pass. A counting pass is followed by comparisons with the `peers` that own some of its chunks. A `blank` node
    /// compares with all peers, because any of them may hold its chunks.
    pub fn end(&mut self, now: Instant, epoch: u64, blank: bool, peers: impl Iterator<Item = NodeId>) {
        let Some(pass) = self.pass.take() else { return };
        self.took = now.since(pass.began);
        if pass.epoch != epoch {
            self.next = now + SETTLE.max(self.took);
            return;
        }
        if let Some(list) = pass.list {
            // For peers that did not answer in this round, the previous list is still the best available.
            let before = std::mem::replace(&mut self.listed, list);
            self.listed.extend(before.into_iter().filter(|(peer, _)| self.missed.contains(peer)));
        } else {
            self.peers = peers.filter(|peer| blank || pass.summaries.contains_key(peer)).collect();
            self.samplings.retain(|peer, _| self.peers.contains(peer));
        }
        self.counted = Some(CompletedPass { epoch, at: now, summaries: pass.summaries });
        if self.peers.is_empty() {
            self.close(now);
        }
    }

    fn close(&mut self, now: Instant) {
        self.differing.clear();
        self.ended = true;
        let wait = if std::mem::take(&mut self.undone) {
            let wait = self.backoff.max(self.took);
            self.backoff = (self.backoff * 2).min(self.interval);
            wait
        } else {
            self.backoff = BACKOFF.min(self.interval);
            self.interval
        };
        self.next = self.next.min(now + wait).max(now + SETTLE);
    }

    /// The next comparison request that is due.
    pub fn ask(&mut self, now: Instant) -> Option<(NodeId, Compare)> {
        while self.descents.len() < MAX_DESCENTS
            && let Some(peer) = self.peers.pop_front()
        {
            let descent =
                Descent { todo: vec![Prefix::ROOT], asked: Vec::new(), tries: 0, retry_at: Some(now) };
            self.descents.insert(peer, descent);
        }
        let counted = self.counted.as_ref()?;
        let due = |(_, descent): &(&NodeId, &mut Descent)| descent.retry_at.is_some_and(|at| at <= now);
        let (peer, descent) = self.descents.iter_mut().find(due)?;
        descent.retry_at = None;
        descent.asked = descent.todo.drain(..descent.todo.len().min(MAX_FINGERPRINTS)).collect();
        let of = |prefix: &Prefix| Range { prefix: *prefix, fingerprint: counted.fingerprint(peer, *prefix) };
        Some((*peer, Compare { ranges: descent.asked.iter().map(of).collect() }))
    }

    /// Handles a peer's reply, or its failure. Returns whether a listing pass begins.
    pub fn answered(&mut self, now: Instant, epoch: u64, peer: NodeId, answer: Option<Answer>) -> bool {
        let Some(descent) = self.descents.get_mut(&peer) else { return false };
        let asked = std::mem::take(&mut descent.asked);
        match (answer, &self.counted) {
            (Some(Answer::Later), _) if descent.tries < PATIENCE => {
                descent.tries += 1;
                descent.todo.extend(asked);
                descent.retry_at = Some(now + LATER);
                return false;
            }
            (Some(Answer::Differ(prefixes)), Some(counted)) => {
                let differing: BTreeSet<Prefix> = prefixes.into_iter().collect();
                // This node has none of the chunks that it shares with the peer, so it cannot tell how many it lacks.
                if differing.contains(&Prefix::ROOT) && counted.fingerprint(&peer, Prefix::ROOT).count == 0 {
                    (self.undone, self.unsure) = (true, true);
                }
                for prefix in asked.into_iter().filter(|prefix| differing.contains(prefix)) {
                    let small = counted.fingerprint(&peer, prefix).count <= SMALL;
                    if small || prefix.depth >= MAX_DEPTH {
                        self.differing.entry(peer).or_default().insert(prefix);
                    } else if let Some(summary) = counted.summaries.get(&peer) {
                        descent.todo.extend(summary.children(prefix));
                    }
                }
                if !descent.todo.is_empty() {
                    descent.retry_at = Some(now);
                    return false;
                }
            }
            _ => {
                self.missed.insert(peer);
                (self.undone, self.unsure) = (true, true);
            }
        }
        self.descents.remove(&peer);
        if !self.is_idle() {
            return false;
        }
        let list = self.choose_samples(epoch);
        if list.is_empty() {
            self.close(now);
            return false;
        }
        self.undone |= self.is_sampling();
        self.is_urgent = false;
        self.open(now, epoch, Some(list));
        true
    }

    /// Turns the results of the comparisons into what the next pass lists. Those of an earlier epoch are discarded.
    fn choose_samples(&mut self, epoch: u64) -> Differences {
        self.samplings.retain(|peer, _| self.differing.contains_key(peer) || self.missed.contains(peer));
        let mut list = Differences::new();
        let Some(counted) = self.counted.as_ref().filter(|counted| counted.epoch == epoch) else {
            return list;
        };
        let nothing = Summary::default();
        for (peer, prefixes) in std::mem::take(&mut self.differing) {
            let held = counted.summaries.get(&peer).unwrap_or(&nothing);
            let sample = self.samplings.entry(peer).or_default().choose(&prefixes, held, self.listed_at_once);
            list.insert(peer, Difference { prefixes, sample });
        }
        list
    }

    /// Whether a peer that is not on the ring is to ask again. It is probably about to return, and until then every range differs.
    pub fn awaits_return(&mut self, now: Instant, peer: NodeId) -> bool {
        now.since(*self.returning.entry(peer).or_insert(now)) < RETURN_WITHIN
    }

    /// Answers a peer's comparison request.
    pub fn compare(&mut self, now: Instant, epoch: u64, from: &NodeId, compare: &Compare) -> Answer {
        if let Some(root) = compare.ranges.iter().find(|range| range.prefix == Prefix::ROOT) {
            self.samplings.entry(*from).or_default().peer_holds = root.fingerprint.count;
        }
        let Some(counted) = self.counted.as_ref().filter(|counted| counted.epoch == epoch) else {
            self.schedule_by(now);
            return Answer::Later;
        };
        let differs = |range: &&Range| counted.fingerprint(from, range.prefix) != range.fingerprint;
        let prefixes: Vec<Prefix> = compare.ranges.iter().filter(differs).map(|range| range.prefix).collect();
        if prefixes.is_empty() && compare.ranges.iter().any(|range| range.prefix == Prefix::ROOT) {
            // The peer has counted all shared chunks, so its own comparisons now cover them.
            self.filled.remove(from);
        }
        // If the count is stale, counting again is cheaper than listing all that has arrived since. A peer without chunks has
        // a blank disk, and must not wait for the interval.
        let blank = compare.ranges.iter().any(|r| r.prefix == Prefix::ROOT && r.fingerprint.count == 0);
        let lifetime = if blank || self.expects_chunks { BACKOFF } else { self.interval / 4 };
        let old = now.since(counted.at) >= lifetime;
        let counts_soon = !self.held && (self.is_idle() || self.is_reading());
        if prefixes.contains(&Prefix::ROOT) && old && counts_soon {
            self.schedule_by(now);
            return Answer::Later;
        }
        Answer::Differ(prefixes)
    }

    /// When the next round or retry is due; `None` while only replies are outstanding.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.is_idle() {
            return Some(self.due());
        }
        self.descents.values().filter_map(|descent| descent.retry_at).min()
    }
}

fn samples(list: &Differences) -> impl Iterator<Item = Prefix> {
    list.values().flat_map(|difference| &difference.sample).copied()
}

fn contains(list: &Differences, peer: &NodeId, chunk: &ChunkId) -> bool {
    let prefixes = list.get(peer).map(|difference| &difference.prefixes);
    prefixes.is_some_and(|list| (0..=MAX_DEPTH).any(|depth| list.contains(&Prefix::of(chunk.key(), depth))))
}
