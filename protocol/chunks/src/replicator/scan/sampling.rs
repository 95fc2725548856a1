//! How much of a wide difference with a peer a round reads.
//!
//! A few thousand missed writes touch every leaf of the comparison tree, and listing those leaves reads the whole store. But
//! missed writes are still pending ([`settling`](super::settling)), and a pass reads the pending chunks anyway. So a round
//! lists those, and only a sample of the leaves. What it finds decides the next round:
//!
//! | finding | the next round reads |
//! | --- | --- |
//! | settled chunks differ throughout the sample, as after a lost disk | all leaves that differ, at once |
//! | a backlog explains the difference, and is smaller than ever | a small sample |
//! | anything else | twice as much |
//!
//! A backlog cannot shrink for ever, so every lasting difference is listed in full in the end.

use std::collections::BTreeSet;

use crate::replicator::interface::holding::{Prefix, Summary};

/// While a backlog shrinks, the sample is the limit divided by this.
const BACKLOG_SHARE: u64 = 16;

/// What the rounds have learned about the difference with one peer.
#[derive(Debug, Default)]
pub(crate) struct SamplingState {
    /// How many of the common chunks the peer held when it last compared.
    pub(crate) peer_holds: u64,
    /// The chunks that the last doubling allowed.
    budget: u64,
    least_backlog: Option<u64>,
    last: Findings,
}

/// What the last list has shown.
#[derive(Debug, Default)]
struct Findings {
    /// The prefixes whose settled chunks were read.
    prefixes: u64,
    is_partial: bool,
    /// The pending chunks that differ.
    pending: u64,
    /// The settled chunks that differ.
    settled: u64,
}

impl Findings {
    const fn is_dense(&self) -> bool {
        self.prefixes > 0 && explains(self.settled, self.prefixes)
    }
}

/// Whether so many chunks can account for most of so many differing prefixes.
const fn explains(chunks: u64, prefixes: u64) -> bool {
    chunks >= prefixes.div_ceil(2)
}

impl SamplingState {
    /// Chooses the prefixes whose settled chunks this round reads. A difference of up to `limit` chunks is read in full.
    pub fn choose(&mut self, differing: &BTreeSet<Prefix>, held: &Summary, limit: u64) -> BTreeSet<Prefix> {
        let chunks: u64 = differing.iter().map(|prefix| held.fingerprint(*prefix).count).sum();
        let lacking_here = self.peer_holds.saturating_sub(held.fingerprint(Prefix::ROOT).count);
        let backlog = self.last.pending.saturating_add(lacking_here);
        let is_shrinking = self.least_backlog.is_none_or(|least| backlog < least);
        let budget = if chunks <= limit || self.last.is_dense() {
            u64::MAX
        } else if is_shrinking && explains(backlog, differing.len() as u64) {
            self.least_backlog = Some(backlog);
            limit.div_ceil(BACKLOG_SHARE)
        } else {
            self.budget = limit.max(self.budget.saturating_mul(2));
            self.budget
        };
        let stride = chunks.div_ceil(budget).max(1) as usize;
        let sample: BTreeSet<Prefix> = differing.iter().copied().step_by(stride).collect();
        let is_partial = sample.len() < differing.len();
        if !is_partial {
            self.budget = 0;
            self.least_backlog = None;
        }
        // A narrow difference says nothing about a later wide one.
        let prefixes = if chunks <= limit { 0 } else { sample.len() as u64 };
        self.last = Findings { prefixes, is_partial, ..Findings::default() };
        sample
    }

    /// Counts a chunk that the peer lacks or has with other references. Returns whether that ends the sampling.
    pub const fn found(&mut self, is_pending: bool) -> bool {
        if is_pending {
            self.last.pending += 1;
            return false;
        }
        self.last.settled += 1;
        self.last.is_partial && self.last.is_dense()
    }

    /// Whether the last list left out prefixes that differ.
    pub const fn is_partial(&self) -> bool {
        self.last.is_partial
    }
}
