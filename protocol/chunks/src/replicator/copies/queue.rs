//! The repair queue: which holder sends a missing replica to its owner, when, and in which order.
//!
//! The first live holder in ring order sends at once. The k-th holder after it waits k [turns](Turn), checks that the replica
//! is still missing, and then sends it. This replaces a sender that dies, stalls or never noticed. The first holder works
//! through its chunks in one order and the others in reverse, so they meet once and do not duplicate transfers. A node that
//! has just received a chunk may not know which owners lack it, so no holder waits for it ([`Turn::Beside`]). Chunks with a
//! single replica go first. Small chunks for the same node are batched.
//!
//! Invariant: at most [`Limits::wants`] replicas are queued, and [`MAX_STEPS`] steps are in flight. Overflow is counted, and
//! `scan::refill` scans for it once the queue is half empty. A single replica evicts other entries, and so does an entry with an
//! earlier turn. So these priorities hold across the whole disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::overflow::{Amount, Overflow};
use super::survey::{Lack, MissingCopies, Turn};
use crate::replicator::interface::health::Health;
use crate::replicator::interface::limits::Limits;
use crate::replicator::interface::message::Holds;

/// The limits on transfers and checks in flight, each for one chunk or a batch of small ones: in total, per node, and per
/// joining node. A joining node serves clients only once it has synced its catalog, and repair competes for its disk.
const MAX_STEPS: usize = 16;
const MAX_STEPS_EACH: usize = 4;
const MAX_STEPS_JOINING: usize = 1;

/// The maximum bytes in a batch of small chunks.
const MAX_BYTES_TOGETHER: u64 = 1 << 20;

/// The maximum number of attempts for one transfer.
const MAX_TRIES: u8 = 4;
const SEND_BACKOFF: Backoff = Backoff::uncapped(Duration::from_secs(1));

/// The state of a queued replica, with the number of its step if it is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Checking(u64),
    Sending(u64),
}

/// A replica, or its references, that one owner lacks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Want {
    found: Instant,
    due: Instant,
    turn: Turn,
    tries: u8,
    lack: Lack,
    state: State,
    single: bool,
    /// Whether the owner replaces an absent member, so that its [budget](crate::replicator::placement::budget) applies.
    is_for_stand_in: bool,
}

impl Want {
    /// Whether both need room under the same limit, or neither needs any.
    fn shares_limit_with(&self, other: &Self) -> bool {
        let needs_room = |want: &Self| matches!(want.lack, Lack::Chunk(_));
        needs_room(self) == needs_room(other) && self.is_for_stand_in == other.is_for_stand_in
    }

    /// Whether to check first that the owner still lacks the chunk. Another holder may have sent it meanwhile.
    fn is_doubtful(&self) -> bool {
        (self.turn > Turn::First || self.tries > 0) && matches!(self.lack, Lack::Chunk(_))
    }
}

/// The next check or transfer, for one or more chunks that a node lacks.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) chunks: Vec<ChunkId>,
    pub(crate) to: NodeId,
    /// If set, ask whether the chunks are still missing, and call [`RepairQueue::checked`]. Otherwise send them, and call
    /// [`RepairQueue::copied`], [`RepairQueue::remove`] or [`RepairQueue::failed`] for each.
    pub(crate) check: bool,
    /// Whether no other owner has a replica.
    pub(crate) single: bool,
}

/// The sort key of the queue: (has other replicas, due time, position in this node's order, chunk).
type Key = (bool, Instant, u64, ChunkId);

/// The missing replicas that this node knows of, and the transfers that restore them.
#[derive(Debug, Default)]
pub(crate) struct RepairQueue {
    limits: Limits,
    wants: BTreeMap<(ChunkId, NodeId), Want>,
    /// The waiting entries for each target: single replicas first, then by due time. No set is empty.
    queues: BTreeMap<NodeId, BTreeSet<Key>>,
    /// The target of each step in flight, and the number of its chunks without a result.
    steps: BTreeMap<u64, (NodeId, usize)>,
    last_step: u64,
    /// The members that are still syncing their catalogs.
    pub(crate) joining: BTreeSet<NodeId>,
    /// Whether an entry ran out of retries or was left to other holders, so that another round should follow.
    pub(crate) again: bool,
    /// Counts of the replicas that this node must send, but that are not in the queue.
    pub(crate) overflow: Overflow,
}

fn key_of(chunk: ChunkId, want: &Want) -> Key {
    let place = chunk.key();
    (!want.single, want.due, if want.turn == Turn::First { place } else { !place }, chunk)
}

impl RepairQueue {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Queues the missing replicas of a chunk. For an entry that is already queued, updates its turn and priority.
    pub fn enqueue(&mut self, now: Instant, missing: &MissingCopies) {
        let new = self.count_unqueued(missing);
        while new > 0 && self.wants.len() + new > self.limits.wants {
            if !self.make_room(missing) {
                return self.leave_out(missing.lack, missing.owners.len(), missing.turn, missing.single);
            }
        }
        for to in &missing.owners {
            self.want(now, *to, missing);
        }
    }

    /// Like [`RepairQueue::enqueue`], for a chunk that overflowed earlier and is due now. Returns `false` if it still does not fit.
    pub fn enqueue_overflowed(&mut self, now: Instant, missing: &MissingCopies) -> bool {
        let new = self.count_unqueued(missing);
        if self.wants.len() + new > self.limits.wants {
            return false;
        }
        // If some owners are queued, the overflow count may not include the others. Counting twice is safer than not at all.
        if new > 0 && new == missing.owners.len() {
            self.overflow.take_up(Amount::of(missing.lack, new, missing.single));
        }
        self.enqueue(now, missing);
        true
    }

    fn count_unqueued(&self, missing: &MissingCopies) -> usize {
        missing.owners.iter().filter(|to| !self.wants.contains_key(&(missing.chunk, **to))).count()
    }

    fn want(&mut self, now: Instant, to: NodeId, missing: &MissingCopies) {
        let MissingCopies { chunk, lack, turn, single, .. } = *missing;
        if self.wants.contains_key(&(chunk, to)) {
            self.change(chunk, to, |want| {
                want.single = single;
                if want.state == State::Waiting {
                    want.turn = turn;
                    if want.tries == 0 {
                        want.due = want.found + turn.wait();
                    }
                }
            });
            return;
        }
        let due = now + turn.wait();
        let is_for_stand_in = missing.stand_ins.contains(&to);
        let state = State::Waiting;
        self.put(chunk, to, Want { found: now, due, turn, tries: 0, lack, state, single, is_for_stand_in });
    }

    /// Stores an entry, and adds it to its target's queue if it is waiting.
    fn put(&mut self, chunk: ChunkId, to: NodeId, want: Want) {
        debug_assert!(want.tries < MAX_TRIES, "a transfer without retries left is queued");
        if want.state == State::Waiting {
            self.queues.entry(to).or_default().insert(key_of(chunk, &want));
        }
        self.wants.insert((chunk, to), want);
    }

    fn dequeue(&mut self, to: NodeId, key: &Key) {
        debug_assert!(self.queues.get(&to).is_some_and(|queue| queue.contains(key)), "not in the queue");
        if let Some(queue) = self.queues.get_mut(&to) {
            queue.remove(key);
            if queue.is_empty() {
                self.queues.remove(&to);
            }
        }
    }

    /// Updates an entry and its position in the queue. `change` must not alter the state.
    fn change(&mut self, chunk: ChunkId, to: NodeId, change: impl FnOnce(&mut Want)) {
        let Some(mut want) = self.wants.get(&(chunk, to)).copied() else { return };
        if want.state == State::Waiting {
            self.dequeue(to, &key_of(chunk, &want));
        }
        change(&mut want);
        debug_assert!(want.state == self.wants[&(chunk, to)].state, "an update has changed the state");
        self.put(chunk, to, want);
    }

    /// Evicts the last waiting entry if its priority is lower than that of `missing`. Returns whether it did.
    fn make_room(&mut self, missing: &MissingCopies) -> bool {
        let lasts = self.queues.iter().filter_map(|(to, queue)| Some((*queue.last()?, *to)));
        let Some(((.., chunk), to)) = lasts.max() else { return false };
        let last = self.wants[&(chunk, to)];
        let matters_less = (!last.single, last.turn) > (!missing.single, missing.turn);
        if matters_less {
            self.remove(chunk, to);
            self.leave_out(last.lack, 1, last.turn, last.single);
        }
        matters_less
    }

    fn leave_out(&mut self, lack: Lack, owners: usize, turn: Turn, single: bool) {
        if turn.is_others() {
            // An earlier holder is responsible for it.
            self.again |= !Bug::FullListWaits.is_planted();
        } else {
            self.overflow.leave_out(Amount::of(lack, owners, single));
        }
    }

    /// Whether the queue is at most half full.
    pub fn has_room(&self) -> bool {
        self.wants.len() <= self.limits.wants / 2
    }

    /// Drops a waiting entry, because the owner now has the chunk.
    pub fn drop_waiting(&mut self, chunk: ChunkId, to: NodeId) {
        if self.wants.get(&(chunk, to)).is_some_and(|want| want.state == State::Waiting) {
            self.remove(chunk, to);
        }
    }

    /// Removes an entry in any state, and returns it.
    pub fn remove(&mut self, chunk: ChunkId, to: NodeId) -> Option<Want> {
        let want = self.wants.remove(&(chunk, to))?;
        match want.state {
            State::Waiting => self.dequeue(to, &key_of(chunk, &want)),
            // The step has one outstanding chunk fewer.
            State::Checking(step) | State::Sending(step) => {
                if let Some((_, left)) = self.steps.get_mut(&step) {
                    *left -= 1;
                    if *left == 0 {
                        self.steps.remove(&step);
                    }
                }
            }
        }
        Some(want)
    }

    /// Drops the waiting entries that `keep` rejects. Entries in flight stay.
    pub fn retain(&mut self, keep: impl Fn(&ChunkId, &NodeId) -> bool) {
        let waiting = self.wants.iter().filter(|(_, want)| want.state == State::Waiting);
        let gone: Vec<(ChunkId, NodeId)> =
            waiting.map(|(key, _)| *key).filter(|(chunk, to)| !keep(chunk, to)).collect();
        for (chunk, to) in gone {
            self.remove(chunk, to);
        }
    }

    /// Starts the next step that is due, if the limits allow one.
    pub fn next(&mut self, now: Instant) -> Option<Step> {
        let due = |single| self.first(single).filter(|(key, _)| key.1 <= now);
        let (first, to) = due(true).or_else(|| due(false))?;
        let check = self.wants[&(first.3, to)].is_doubtful();
        let keys = self.batch_with(now, first, to);
        let chunks: Vec<ChunkId> = keys.iter().map(|key| key.3).collect();
        if check && Bug::HealerNotReplaced.is_planted() {
            for chunk in chunks {
                self.remove(chunk, to);
            }
            return self.next(now);
        }
        self.last_step += 1;
        let step = self.last_step;
        debug_assert!(!chunks.is_empty(), "a step without chunks would never end");
        self.steps.insert(step, (to, chunks.len()));
        debug_assert!(self.steps.len() <= MAX_STEPS, "too many steps are in flight");
        for key in keys {
            self.dequeue(to, &key);
            if let Some(want) = self.wants.get_mut(&(key.3, to)) {
                want.state = if check { State::Checking(step) } else { State::Sending(step) };
            }
        }
        Some(Step { chunks, to, check, single: !first.0 })
    }

    /// The first waiting entry of this priority whose target is below its limit of steps.
    fn first(&self, single: bool) -> Option<(Key, NodeId)> {
        if self.steps.len() >= MAX_STEPS {
            return None;
        }
        let from = (!single, Instant::ZERO, 0, ChunkId::LEAST);
        let busy = |node: &NodeId| self.steps.values().filter(|(to, _)| to == node).count();
        let most = |node| if self.joining.contains(node) { MAX_STEPS_JOINING } else { MAX_STEPS_EACH };
        let free = self.queues.iter().filter(|(to, _)| busy(to) < most(to));
        free.filter_map(|(to, queue)| Some((*queue.range(from..).next()?, *to)))
            .filter(|(key, _)| key.0 != single)
            .min()
    }

    /// Builds a batch: `first` and, if it is small, similar entries for the same node that are due.
    fn batch_with(&self, now: Instant, first: Key, to: NodeId) -> Vec<Key> {
        let want = &self.wants[&(first.3, to)];
        if !want.lack.is_small() {
            return vec![first];
        }
        let mut bytes = 0;
        let like_it = |key: &&Key| {
            let other = &self.wants[&(key.3, to)];
            other.lack.is_small()
                && other.is_doubtful() == want.is_doubtful()
                && other.shares_limit_with(want)
        };
        self.queues[&to]
            .range(first..)
            .take_while(|key| key.0 == first.0 && key.1 <= now)
            .take(4 * self.limits.sent_together)
            .filter(like_it)
            .take(self.limits.sent_together)
            .take_while(|key| {
                bytes += self.wants[&(key.3, to)].lack.size();
                bytes <= MAX_BYTES_TOGETHER
            })
            .copied()
            .collect()
    }

    /// Handles the owner's reply to a check, or its failure. Returns the transfer of the chunks that are still missing.
    pub fn checked(
        &mut self,
        now: Instant,
        chunks: Vec<ChunkId>,
        to: NodeId,
        holds: Option<Vec<Holds>>,
    ) -> Option<Step> {
        let Some(holds) = holds else {
            chunks.into_iter().for_each(|chunk| self.failed(now, chunk, to));
            return None;
        };
        let mut missing = Vec::new();
        let mut single = false;
        for (chunk, holds) in chunks.into_iter().zip(holds) {
            if holds != Holds::Lacks {
                self.remove(chunk, to);
            } else if let Some(want) = self.wants.get_mut(&(chunk, to))
                && let State::Checking(step) = want.state
            {
                want.state = State::Sending(step);
                single |= want.single;
                missing.push(chunk);
            }
        }
        (!missing.is_empty()).then_some(Step { chunks: missing, to, check: false, single })
    }

    /// Records a successful transfer. The chunk no longer has a single replica.
    pub fn copied(&mut self, chunk: ChunkId, to: NodeId) {
        self.remove(chunk, to);
        let others: Vec<NodeId> = self.lacking(chunk).map(|(other, _)| other).collect();
        for other in others {
            self.change(chunk, other, |want| want.single = false);
        }
    }

    /// Records a failed transfer, which is retried with backoff up to [`MAX_TRIES`] attempts.
    pub fn failed(&mut self, now: Instant, chunk: ChunkId, to: NodeId) {
        let Some(mut want) = self.remove(chunk, to) else { return };
        want.tries += 1;
        if want.tries < MAX_TRIES {
            (want.due, want.state) = (now + SEND_BACKOFF.delay(want.tries.into()), State::Waiting);
            self.put(chunk, to, want);
            return;
        }
        self.again = true;
        if !want.turn.is_others() {
            self.overflow.give_up(Amount::of(want.lack, 1, want.single));
        }
    }

    /// Records that `to` has no room for a chunk. That chunk, and the waiting ones that cannot fit either, are left to the
    /// next round.
    pub fn refused(&mut self, chunk: ChunkId, to: NodeId) {
        let Some(refused) = self.wants.get(&(chunk, to)) else { return };
        let cannot_fit = |other: &ChunkId| {
            let want = &self.wants[&(*other, to)];
            want.shares_limit_with(refused) && want.lack.size() >= refused.lack.size()
        };
        let waiting = self.queues.get(&to).into_iter().flatten().map(|key| key.3);
        let postponed: Vec<ChunkId> = waiting.filter(cannot_fit).chain([chunk]).collect();
        for chunk in postponed {
            if let Some(want) = self.remove(chunk, to)
                && !want.turn.is_others()
            {
                self.overflow.refuse(Amount::of(want.lack, 1, want.single));
            }
        }
        self.again = true;
    }

    /// When the next step is due, unless another input arrives first.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.first(true).into_iter().chain(self.first(false)).map(|(key, _)| key.1).min()
    }

    /// The owners known to lack this chunk.
    pub fn lacking(&self, chunk: ChunkId) -> impl Iterator<Item = (NodeId, Lack)> {
        let least: NodeId = "0".parse().expect("a digit is a node id");
        let all = self.wants.range((chunk, least)..);
        all.take_while(move |((of, _), _)| *of == chunk).map(|((_, to), want)| (*to, want.lack))
    }

    /// Whether no work is queued or counted as overflow.
    pub fn is_empty(&self) -> bool {
        self.wants.is_empty() && !self.overflow.any()
    }

    /// A health report with only the repair counts: the replicas that this node must send now, including overflow.
    pub fn health(&self) -> Health {
        let Amount { chunks: under_replicated, single: single_copy, bytes: lacking_bytes, .. } =
            self.overflow.count();
        let mut health = Health { under_replicated, single_copy, lacking_bytes, ..Health::default() };
        let mut last = None;
        for ((chunk, _), want) in &self.wants {
            let Lack::Chunk(size) = want.lack else { continue };
            if !want.turn.is_others() {
                health.lacking_bytes = health.lacking_bytes.saturating_add(size);
                if last != Some(*chunk) {
                    last = Some(*chunk);
                    health.under_replicated += 1;
                    health.single_copy += u64::from(want.single);
                }
            }
            if matches!(want.state, State::Sending(_)) {
                health.moving += 1;
                health.moving_bytes += size;
            }
        }
        health
    }
}
