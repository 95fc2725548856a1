//! The queue of owned chunks that are missing locally: which are fetched next, and which are reported as lost.
//!
//! Invariant: the queue holds at most [`Limits::fetches`] chunks. A chunk that failed repeatedly is evicted for an untried
//! one. It is still counted, and each pass over the disk finds it again.
//!
//! A chunk that no version needs is fetched like any other, but it counts as neither lacking nor lost once an attempt has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;

use crate::replicator::interface::limits::Limits;

/// The maximum number of fetches in flight.
const MAX_FETCHING: usize = 4;

/// The number of failed attempts after which the backoff stops growing, at 64 s.
const MAX_TRIES: u8 = 6;
const FETCH_BACKOFF: Backoff = Backoff::uncapped(Duration::from_secs(1));

/// The number of failed attempts after which a chunk is reported as lost.
const IN_VAIN: u8 = 2;

#[derive(Debug)]
pub(crate) struct Fetch {
    due: Instant,
    tries: u8,
    under_way: bool,
    /// The number of passes that have ended since the chunk was last found missing.
    passes: u8,
    /// Whether the latest pass has found the chunk missing.
    found: bool,
}

/// Chunks to be fetched.
#[derive(Debug, Default)]
pub(crate) struct Fetches {
    limits: Limits,
    pub(crate) wanted: BTreeMap<ChunkId, Fetch>,
    /// The chunks that have failed at least [`IN_VAIN`] times.
    in_vain: BTreeSet<ChunkId>,
    /// Those that no version needed when their last attempt failed. None of them is in `in_vain`.
    unneeded: BTreeSet<ChunkId>,
    /// The number of missing chunks that did not fit into the queue.
    pub(crate) left_out: PassCounter,
    /// The number of lost chunks that were evicted from the queue.
    pub(crate) given_up: PassCounter,
}

/// A count of the current pass so far, and that of the previous pass.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PassCounter {
    now: u64,
    before: u64,
}

impl PassCounter {
    fn begin_pass(&mut self) {
        *self = Self { now: 0, before: self.get() };
    }

    pub fn get(self) -> u64 {
        self.now.max(self.before)
    }
}

impl Fetches {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Queues a missing chunk. If the queue is full, counts the chunk and returns `false`.
    pub fn want(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let room = self.remember(now, chunk);
        self.left_out.now += u64::from(!room);
        room
    }

    /// Queues a chunk that was found missing between two passes, and returns `false` if the queue is full. The chunk is not
    /// counted then, because the overflow count may already include it.
    pub fn lost(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let room = self.wanted.len() < self.limits.fetches || self.wanted.contains_key(&chunk);
        if room {
            self.remember(now, chunk);
        }
        room
    }

    /// Like [`Fetches::want`], for a chunk that overflowed the queue earlier.
    pub fn want_overflowed(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let known = self.wanted.contains_key(&chunk);
        let room = self.remember(now, chunk);
        if room && !known {
            // Either counter may include the chunk. Both drain completely in the end, so their sum stays correct.
            let counted = if self.left_out.now > 0 { &mut self.left_out } else { &mut self.given_up };
            counted.now = counted.now.saturating_sub(1);
        }
        room
    }

    fn remember(&mut self, now: Instant, chunk: ChunkId) -> bool {
        if let Some(fetch) = self.wanted.get_mut(&chunk) {
            (fetch.passes, fetch.found) = (0, true);
            return true;
        }
        let room = self.wanted.len() < self.limits.fetches || self.make_room();
        if room {
            self.wanted.insert(chunk, Fetch { due: now, tries: 0, under_way: false, passes: 0, found: true });
            debug_assert!(self.wanted.len() <= self.limits.fetches, "the fetch queue exceeds its limit");
        }
        room
    }

    /// Evicts a chunk that no version needs, or else one that is reported as lost.
    fn make_room(&mut self) -> bool {
        if let Some(chunk) = self.unneeded.pop_first() {
            debug_assert!(!self.in_vain.contains(&chunk), "an unneeded chunk is reported as lost");
            self.wanted.remove(&chunk);
            return true;
        }
        let Some(chunk) = self.in_vain.pop_first() else { return false };
        // If this pass has not reached the chunk yet, it counts the chunk when it does.
        self.given_up.now += u64::from(self.wanted.remove(&chunk).is_some_and(|fetch| fetch.found));
        true
    }

    /// Whether the chunks that cannot be evicted fill at most half of the queue.
    pub fn has_room(&self) -> bool {
        self.wanted.len() - self.in_vain.len() - self.unneeded.len() <= self.limits.fetches / 2
    }

    /// Resets the overflow count once the scan for overflowed chunks is complete.
    pub fn found_again(&mut self) {
        self.left_out = PassCounter::default();
    }

    /// Starts the counts of a new pass, which finds the overflowed chunks again.
    pub fn begin_pass(&mut self) {
        self.left_out.begin_pass();
        self.given_up.begin_pass();
        self.wanted.values_mut().for_each(|fetch| fetch.found = false);
    }

    /// Ends a pass. A chunk is reported as lost while passes find it missing. It is forgotten after two passes that did not,
    /// because nothing refers to it any more.
    pub fn end_of_pass(&mut self) {
        (self.left_out.before, self.given_up.before) = (0, 0);
        self.wanted.retain(|_, fetch| {
            fetch.passes = fetch.passes.saturating_add(1);
            fetch.under_way || fetch.tries < IN_VAIN || fetch.passes <= 2
        });
        self.in_vain.retain(|chunk| self.wanted.contains_key(chunk));
        self.unneeded.retain(|chunk| self.wanted.contains_key(chunk));
    }

    fn busy(&self) -> usize {
        self.wanted.values().filter(|fetch| fetch.under_way).count()
    }

    /// The next chunk to fetch. Report the result to [`Fetches::fetched`].
    pub fn next(&mut self, now: Instant) -> Option<ChunkId> {
        if self.busy() >= MAX_FETCHING {
            return None;
        }
        // The longest-waiting chunk goes first, so that lost chunks cannot starve the others.
        let due = self.wanted.iter_mut().filter(|(_, f)| !f.under_way && f.due <= now);
        let (chunk, fetch) = due.min_by_key(|(_, f)| f.due)?;
        fetch.under_way = true;
        Some(*chunk)
    }

    /// Records the result of a fetch. A failed fetch is retried with backoff.
    pub fn fetched(&mut self, now: Instant, chunk: ChunkId, done: bool) {
        let Some(fetch) = self.wanted.get_mut(&chunk) else { return };
        fetch.tries = (fetch.tries + 1).min(MAX_TRIES);
        (fetch.under_way, fetch.due) = (false, now + FETCH_BACKOFF.delay(fetch.tries.into()));
        self.unneeded.remove(&chunk);
        if done {
            self.wanted.remove(&chunk);
            self.in_vain.remove(&chunk);
        } else if fetch.tries >= IN_VAIN {
            self.in_vain.insert(chunk);
        }
    }

    /// Records a failed fetch of a chunk that no version needs.
    pub fn not_needed(&mut self, now: Instant, chunk: ChunkId) {
        self.fetched(now, chunk, false);
        if self.wanted.contains_key(&chunk) {
            self.in_vain.remove(&chunk);
            self.unneeded.insert(chunk);
        }
    }

    /// References were recorded, so the chunks that no version needed are tried again at once.
    pub fn retry_unneeded(&mut self, now: Instant) {
        for chunk in &self.unneeded {
            if let Some(fetch) = self.wanted.get_mut(chunk) {
                fetch.due = now;
            }
        }
    }

    /// Retries later a chunk for which this node has no room. A peer has the chunk, so it is not lost.
    pub fn postpone(&mut self, now: Instant, chunk: ChunkId) {
        let Some(fetch) = self.wanted.get_mut(&chunk) else { return };
        (fetch.tries, fetch.under_way, fetch.due) = (0, false, now + FETCH_BACKOFF.delay(MAX_TRIES.into()));
        self.in_vain.remove(&chunk);
        self.unneeded.remove(&chunk);
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.busy() >= MAX_FETCHING {
            return None;
        }
        self.wanted.values().filter(|fetch| !fetch.under_way).map(|fetch| fetch.due).min()
    }

    /// The chunks reported as lost if `in_vain` is set, else those still being fetched. Unneeded ones are left out.
    pub fn needed_chunks(&self, in_vain: bool) -> BTreeSet<ChunkId> {
        let needed = self.wanted.keys().filter(|chunk| !self.unneeded.contains(chunk));
        needed.filter(|chunk| self.in_vain.contains(chunk) == in_vain).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn a_chunk_that_does_not_fit_is_not_reported_as_lost() {
        let (mut fetches, chunk, mut now) =
            (Fetches::default(), ChunkId::of(Codec::Raw, b"a"), Instant::ZERO);
        fetches.want(now, chunk);
        for _ in 0..=MAX_TRIES {
            assert_eq!(fetches.next(now), Some(chunk));
            fetches.postpone(now, chunk);
            assert_eq!(fetches.next(now), None);
            now = fetches.poll_timeout().expect("it is tried again");
        }
        assert_eq!((fetches.needed_chunks(true), fetches.needed_chunks(false)), ([].into(), [chunk].into()));
    }
}
