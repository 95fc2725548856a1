//! Who sends a chunk to an owner that lacks it, when, and in which order.
//!
//! The first live node in ring order that is expected to hold it sends at once; the k-th after it waits for k [turns](Turn), asks
//! whether it is still lacking, and then sends itself. So a sender that dies, stalls or never knew is replaced. The first
//! goes through its chunks in one order and the others in the opposite one, so that they meet once instead of sending the
//! same side by side. Who has only just got a chunk may not know who else lacks it, so nobody waits for such a node
//! ([`Turn::Beside`]). Chunks of which no other owner has a copy go first. Small ones for the same node go many at a time.
//!
//! Invariant: at most [`Limits::wants`] are remembered and [`MAX_STEPS`] under way. What does not fit is counted, and looked
//! for again as soon as half of the room is free (`resume`). What this node is to send first takes the place of what it
//! is not, and single copies that of others: so they go first over the whole disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::Limits;
use super::health::Health;
use super::message::Holds;
use super::resume::{Amount, Overflow};
use super::survey::{Lack, Missing, Turn};

/// Sendings and questions about them under way, each of one chunk or of many small ones: in all, to one node, and to one
/// that is learning the names. Only with these it serves anybody, and its disk is the bound for both.
const MAX_STEPS: usize = 16;
const MAX_STEPS_EACH: usize = 4;
const MAX_STEPS_JOINING: usize = 1;

/// The most bytes of the small chunks that are sent together.
const MAX_BYTES_TOGETHER: u64 = 1 << 20;

/// How often a sending is tried.
const MAX_TRIES: u8 = 4;
const SEND_BACKOFF: Backoff = Backoff::uncapped(Duration::from_secs(1));

/// What is done about a copy, and in which step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Checking(u64),
    Sending(u64),
}

/// What is lacking on one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Want {
    found: Instant,
    due: Instant,
    turn: Turn,
    tries: u8,
    lack: Lack,
    state: State,
    single: bool,
}

impl Want {
    /// Whether the owner is asked first if it still lacks it: others may have sent it meanwhile.
    fn is_doubtful(&self) -> bool {
        (self.turn > Turn::First || self.tries > 0) && matches!(self.lack, Lack::Chunk(_))
    }
}

/// The next thing to do about some chunks, at least one, that a node lacks.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) chunks: Vec<ChunkId>,
    pub(super) to: NodeId,
    /// Ask whether they are still lacking, then [`Plan::checked`]. Otherwise send them; then, for each,
    /// [`Plan::copied`], [`Plan::remove`] or [`Plan::failed`].
    pub(super) check: bool,
    /// No other owner has them.
    pub(super) single: bool,
}

/// Not single, due, place, chunk.
type Key = (bool, Instant, u64, ChunkId);

/// What is known to be lacking, and what is done about it.
#[derive(Debug, Default)]
pub(super) struct Plan {
    limits: Limits,
    wants: BTreeMap<(ChunkId, NodeId), Want>,
    /// Those that wait, by node: single copies first, then by when they are due. None is empty.
    queues: BTreeMap<NodeId, BTreeSet<Key>>,
    /// To whom, and how many chunks of it are not answered yet.
    steps: BTreeMap<u64, (NodeId, usize)>,
    last_step: u64,
    /// Who is learning the names.
    pub(super) joining: BTreeSet<NodeId>,
    /// Something was tried in vain too often, or left to others: look again later.
    pub(super) again: bool,
    /// What this node is to send, and remembers nothing else of.
    pub(super) overflow: Overflow,
}

fn key_of(chunk: ChunkId, want: &Want) -> Key {
    let place = chunk.key();
    (!want.single, want.due, if want.turn == Turn::First { place } else { !place }, chunk)
}

impl Plan {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Owners lack a chunk. Told again, corrects the turn and whether it is single.
    pub fn lacks(&mut self, now: Instant, missing: &Missing) {
        let new = self.unknown(missing);
        while new > 0 && self.wants.len() + new > self.limits.wants {
            if !self.make_room(missing) {
                return self.leave_out(missing.lack, missing.owners.len(), missing.turn, missing.single);
            }
        }
        for to in &missing.owners {
            self.want(now, *to, missing);
        }
    }

    /// The same of a chunk that had been left out and that this node is to send now, if there is room.
    pub fn takes_up(&mut self, now: Instant, missing: &Missing) -> bool {
        let new = self.unknown(missing);
        if self.wants.len() + new > self.limits.wants {
            return false;
        }
        // Of one that is partly remembered it is not known whether the rest had been left out: rather twice than not at all.
        if new > 0 && new == missing.owners.len() {
            self.overflow.take_up(Amount::of(missing.lack, new, missing.single));
        }
        self.lacks(now, missing);
        true
    }

    fn unknown(&self, missing: &Missing) -> usize {
        missing.owners.iter().filter(|to| !self.wants.contains_key(&(missing.chunk, **to))).count()
    }

    fn want(&mut self, now: Instant, to: NodeId, missing: &Missing) {
        let Missing { chunk, lack, turn, single, .. } = *missing;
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
        self.put(chunk, to, Want { found: now, due, turn, tries: 0, lack, state: State::Waiting, single });
    }

    /// Remembers what is lacking, in its place in the queue if it waits.
    fn put(&mut self, chunk: ChunkId, to: NodeId, want: Want) {
        if want.state == State::Waiting {
            self.queues.entry(to).or_default().insert(key_of(chunk, &want));
        }
        self.wants.insert((chunk, to), want);
    }

    fn dequeue(&mut self, to: NodeId, key: &Key) {
        if let Some(queue) = self.queues.get_mut(&to) {
            queue.remove(key);
            if queue.is_empty() {
                self.queues.remove(&to);
            }
        }
    }

    /// Changes anything but the state, and with it the place in the queue.
    fn change(&mut self, chunk: ChunkId, to: NodeId, change: impl FnOnce(&mut Want)) {
        let Some(mut want) = self.wants.get(&(chunk, to)).copied() else { return };
        if want.state == State::Waiting {
            self.dequeue(to, &key_of(chunk, &want));
        }
        change(&mut want);
        self.put(chunk, to, want);
    }

    /// Forgets the last that waits, if it matters less than what is missing.
    fn make_room(&mut self, missing: &Missing) -> bool {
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
            // Others are at it.
            self.again |= !Bug::FullListWaits.is_planted();
        } else {
            self.overflow.leave_out(Amount::of(lack, owners, single));
        }
    }

    /// Whether there is room for more than a few.
    pub fn has_room(&self) -> bool {
        self.wants.len() <= self.limits.wants / 2
    }

    /// It lacks it no more.
    pub fn has(&mut self, chunk: ChunkId, to: NodeId) {
        if self.wants.get(&(chunk, to)).is_some_and(|want| want.state == State::Waiting) {
            self.remove(chunk, to);
        }
    }

    /// It is not to be sent, or not here to be sent.
    pub fn remove(&mut self, chunk: ChunkId, to: NodeId) -> Option<Want> {
        let want = self.wants.remove(&(chunk, to))?;
        match want.state {
            State::Waiting => self.dequeue(to, &key_of(chunk, &want)),
            // One chunk of the step needs no answer any more.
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

    /// Keeps only what `keep` says, and what is under way.
    pub fn retain(&mut self, keep: impl Fn(&ChunkId, &NodeId) -> bool) {
        let waiting = self.wants.iter().filter(|(_, want)| want.state == State::Waiting);
        let gone: Vec<(ChunkId, NodeId)> =
            waiting.map(|(key, _)| *key).filter(|(chunk, to)| !keep(chunk, to)).collect();
        for (chunk, to) in gone {
            self.remove(chunk, to);
        }
    }

    /// What to do next.
    pub fn next(&mut self, now: Instant) -> Option<Step> {
        let due = |single| self.first(single).filter(|(key, _)| key.1 <= now);
        let (first, to) = due(true).or_else(|| due(false))?;
        let check = self.wants[&(first.3, to)].is_doubtful();
        let keys = self.together(now, first, to);
        let chunks: Vec<ChunkId> = keys.iter().map(|key| key.3).collect();
        if check && Bug::HealerNotReplaced.is_planted() {
            for chunk in chunks {
                self.remove(chunk, to);
            }
            return self.next(now);
        }
        self.last_step += 1;
        let step = self.last_step;
        self.steps.insert(step, (to, chunks.len()));
        for key in keys {
            self.dequeue(to, &key);
            if let Some(want) = self.wants.get_mut(&(key.3, to)) {
                want.state = if check { State::Checking(step) } else { State::Sending(step) };
            }
        }
        Some(Step { chunks, to, check, single: !first.0 })
    }

    /// The first that waits for a node that is not busy, if anything may be done.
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

    /// The first, and if it is small, others like it for the same node that are due too.
    fn together(&self, now: Instant, first: Key, to: NodeId) -> Vec<Key> {
        let want = &self.wants[&(first.3, to)];
        if !want.lack.is_small() {
            return vec![first];
        }
        let mut bytes = 0;
        let like_it = |key: &&Key| {
            let other = &self.wants[&(key.3, to)];
            other.lack.is_small() && other.is_doubtful() == want.is_doubtful()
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

    /// The owner says what it has of these, or does not answer: what is still lacking is to be sent.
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
        let (mut still, mut single) = (Vec::new(), false);
        for (chunk, holds) in chunks.into_iter().zip(holds) {
            if holds != Holds::Lacks {
                self.remove(chunk, to);
            } else if let Some(want) = self.wants.get_mut(&(chunk, to))
                && let State::Checking(step) = want.state
            {
                want.state = State::Sending(step);
                single |= want.single;
                still.push(chunk);
            }
        }
        (!still.is_empty()).then_some(Step { chunks: still, to, check: false, single })
    }

    /// It was sent: there is one copy more.
    pub fn copied(&mut self, chunk: ChunkId, to: NodeId) {
        self.remove(chunk, to);
        let others: Vec<NodeId> = self.lacking(chunk).map(|(other, _)| other).collect();
        for other in others {
            self.change(chunk, other, |want| want.single = false);
        }
    }

    /// It could not be sent: it is tried again, a few times.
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

    /// When [`Plan::next`] may have something, with nothing else happening.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.first(true).into_iter().chain(self.first(false)).map(|(key, _)| key.1).min()
    }

    /// The owners known to lack this chunk.
    pub fn lacking(&self, chunk: ChunkId) -> impl Iterator<Item = (NodeId, Lack)> {
        let least: NodeId = "0".parse().expect("a digit is a node id");
        let all = self.wants.range((chunk, least)..);
        all.take_while(move |((of, _), _)| *of == chunk).map(|((_, to), want)| (*to, want.lack))
    }

    /// Whether nothing is lacking.
    pub fn is_empty(&self) -> bool {
        self.wants.is_empty() && !self.overflow.any()
    }

    /// What owners lack and this node is to send now, whether remembered or left out: in health, with nothing else.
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
