//! Chunks that should be here and are not: which are fetched, and what is said of those that nobody has.
//!
//! Invariant: at most [`Limits::fetches`] are remembered. A chunk that was tried in vain gives its place to one that was not
//! tried yet. It is still counted, and each pass over the disk finds it again.
//!
//! A chunk that no version needs is fetched like any other, but it counts as neither lacking nor lost once an attempt has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;

use super::Limits;

/// Fetches under way.
const MAX_FETCHING: usize = 4;

/// After so many tries in vain the time to the next grows no more: 64 s.
const MAX_TRIES: u8 = 6;
const FETCH_BACKOFF: Backoff = Backoff::uncapped(Duration::from_secs(1));

/// After so many tries in vain nobody who answers seems to have it.
const IN_VAIN: u8 = 2;

#[derive(Debug)]
pub(super) struct Fetch {
    due: Instant,
    tries: u8,
    under_way: bool,
    /// Passes over all holdings since it was last found to be lacking.
    passes: u8,
    /// Whether this pass, or the last one, has found it to be lacking.
    found: bool,
}

/// Chunks to be fetched.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    limits: Limits,
    pub(super) wanted: BTreeMap<ChunkId, Fetch>,
    /// Those of them that were tried in vain.
    in_vain: BTreeSet<ChunkId>,
    /// Those that no version needed when their last attempt failed. None of them is in `in_vain`.
    unneeded: BTreeSet<ChunkId>,
    /// How many are to be fetched and there was no room for.
    pub(super) left_out: Counted,
    /// How many nobody seems to have and gave their place to others.
    pub(super) given_up: Counted,
}

/// What this pass has counted so far, and what the one before it had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counted {
    now: u64,
    before: u64,
}

impl Counted {
    fn begin_pass(&mut self) {
        *self = Self { now: 0, before: self.get() };
    }

    pub fn get(self) -> u64 {
        self.now.max(self.before)
    }
}

impl Fetches {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// A chunk is to be fetched. Whether there was room for it; if not it is counted.
    pub fn want(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let room = self.remember(now, chunk);
        self.left_out.now += u64::from(!room);
        room
    }

    /// A chunk was found to be gone between two passes. Whether it is remembered: it may be one of those that there was no
    /// room for, so only the next pass counts it.
    pub fn lost(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let room = self.wanted.len() < self.limits.fetches || self.wanted.contains_key(&chunk);
        if room {
            self.remember(now, chunk);
        }
        room
    }

    /// As [`Fetches::want`], of a chunk that had been left out.
    pub fn takes_up(&mut self, now: Instant, chunk: ChunkId) -> bool {
        let known = self.wanted.contains_key(&chunk);
        let room = self.remember(now, chunk);
        if room && !known {
            // Whether it was left out or given up is not known. In the end all of both are taken up, so the sum is right.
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
        }
        room
    }

    /// Forgets one that no version needs, or else one that was tried in vain.
    fn make_room(&mut self) -> bool {
        if let Some(chunk) = self.unneeded.pop_first() {
            self.wanted.remove(&chunk);
            return true;
        }
        let Some(chunk) = self.in_vain.pop_first() else { return false };
        // One that this pass has not found yet is counted when it does.
        self.given_up.now += u64::from(self.wanted.remove(&chunk).is_some_and(|fetch| fetch.found));
        true
    }

    /// Whether there is room for more than a few that may be had.
    pub fn has_room(&self) -> bool {
        self.wanted.len() - self.in_vain.len() - self.unneeded.len() <= self.limits.fetches / 2
    }

    /// All that was left out has been looked for again.
    pub fn found_again(&mut self) {
        self.left_out = Counted::default();
    }

    /// A pass over all holdings begins, which finds again what was left out.
    pub fn begin_pass(&mut self) {
        self.left_out.begin_pass();
        self.given_up.begin_pass();
        self.wanted.values_mut().for_each(|fetch| fetch.found = false);
    }

    /// A pass over all holdings ended. What could not be had is lost for as long as passes find it
    /// lacking, and is forgotten when two did not: nothing refers to it any more.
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

    /// The next chunk to fetch; then [`Fetches::fetched`].
    pub fn next(&mut self, now: Instant) -> Option<ChunkId> {
        if self.busy() >= MAX_FETCHING {
            return None;
        }
        // The one that waits longest: so chunks that nobody has keep no other waiting.
        let due = self.wanted.iter_mut().filter(|(_, f)| !f.under_way && f.due <= now);
        let (chunk, fetch) = due.min_by_key(|(_, f)| f.due)?;
        fetch.under_way = true;
        Some(*chunk)
    }

    /// It is here, or could not be had.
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

    /// It could not be had, and no version needs it.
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

    /// It can be had, but there is no room for it: it is lacking, not lost.
    pub fn postpone(&mut self, now: Instant, chunk: ChunkId) {
        let Some(fetch) = self.wanted.get_mut(&chunk) else { return };
        (fetch.tries, fetch.under_way, fetch.due) = (0, false, now + FETCH_BACKOFF.delay(MAX_TRIES.into()));
        self.in_vain.remove(&chunk);
        self.unneeded.remove(&chunk);
    }

    /// When [`Fetches::next`] has something.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.busy() >= MAX_FETCHING {
            return None;
        }
        self.wanted.values().filter(|fetch| !fetch.under_way).map(|fetch| fetch.due).min()
    }

    /// Which were tried in vain, so that nobody who answers seems to have them; or the others that may be needed.
    pub fn which(&self, in_vain: bool) -> BTreeSet<ChunkId> {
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
        assert_eq!((fetches.which(true), fetches.which(false)), ([].into(), [chunk].into()));
    }
}
