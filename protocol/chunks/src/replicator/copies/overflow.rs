//! Counts the missing replicas that are not in the repair queue, so that health never under-reports.
//!
//! A new round counts them again. Until that round ends, the count of the previous one still applies.

use kepler_types::planted::Bug;

use super::survey::Lack;

/// Counts of repair work that is not in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    /// Chunks for which an owner lacks the replica or only references.
    all: u64,
    pub(crate) chunks: u64,
    /// Chunks that have a single replica.
    pub(crate) single: u64,
    /// The total bytes of the missing replicas.
    pub(crate) bytes: u64,
}

impl Amount {
    /// The work for one chunk that `owners` owners lack.
    pub fn of(lack: Lack, owners: usize, single: bool) -> Self {
        match lack {
            Lack::Chunk(size) => {
                let bytes = size.saturating_mul(owners as u64);
                Self { all: 1, chunks: 1, single: u64::from(single), bytes }
            }
            Lack::References(_) => Self { all: 1, ..Self::default() },
        }
    }

    /// Combines two amounts field by field.
    fn with(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        Self {
            all: join(self.all, other.all),
            chunks: join(self.chunks, other.chunks),
            single: join(self.single, other.single),
            bytes: join(self.bytes, other.bytes),
        }
    }

    fn and(self, other: Self) -> Self {
        self.with(other, u64::saturating_add)
    }
}

/// The repair work that the current and the previous round could not keep in the queue.
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    /// Work that did not fit.
    left_out: Amount,
    left_out_before: Amount,
    /// Work that ran out of retries.
    given_up: Amount,
    given_up_before: Amount,
    /// Work whose receiver has no room.
    refused: Amount,
    refused_before: Amount,
}

impl Overflow {
    /// Counts work that did not fit.
    pub fn leave_out(&mut self, mut more: Amount) {
        if Bug::HealthReportsItsList.is_planted() {
            (more.chunks, more.single) = (0, 0);
        }
        self.left_out = self.left_out.and(more);
    }

    /// Counts work that ran out of retries.
    pub fn give_up(&mut self, more: Amount) {
        self.given_up = self.given_up.and(more);
    }

    /// Counts work whose receiver has no room.
    pub fn refuse(&mut self, more: Amount) {
        self.refused = self.refused.and(more);
    }

    /// Uncounts work that has now been queued.
    pub fn take_up(&mut self, one: Amount) {
        self.left_out = self.left_out.with(one, u64::saturating_sub);
        self.left_out_before = self.left_out_before.with(one, u64::saturating_sub);
    }

    /// Resets the overflow counts after a complete scan. With `single`, the scan covered only single replicas.
    pub fn found_again(&mut self, single: bool) {
        if single {
            (self.left_out.single, self.left_out_before.single) = (0, 0);
        } else {
            (self.left_out, self.left_out_before) = Default::default();
        }
    }

    /// Starts the counts of a new round, which finds the overflow again.
    pub fn begin_round(&mut self) {
        // The previous round may have been aborted.
        self.end_round(false);
        self.left_out_before = std::mem::take(&mut self.left_out);
        self.given_up_before = std::mem::take(&mut self.given_up);
        self.refused_before = std::mem::take(&mut self.refused);
    }

    /// Ends a round. Unless it was `whole`, the counts of the previous round still apply.
    pub fn end_round(&mut self, whole: bool) {
        let left_out = std::mem::take(&mut self.left_out_before);
        let given_up = std::mem::take(&mut self.given_up_before);
        let refused = std::mem::take(&mut self.refused_before);
        if !whole {
            self.refused = self.refused.with(refused, u64::max);
            self.left_out = self.left_out.with(left_out, u64::max);
            self.given_up = self.given_up.and(given_up);
        }
    }

    /// Whether the queue overflowed in this round.
    pub const fn any(&self) -> bool {
        self.left_out.all > 0
    }

    /// Whether the overflow includes chunks with a single replica.
    pub const fn any_single(&self) -> bool {
        self.left_out.single > 0
    }

    /// All work that this node must do and that is not in the queue.
    pub fn count(&self) -> Amount {
        // Until this round has caught up, the count of the previous round is more accurate.
        let left_out = self.left_out.with(self.left_out_before, u64::max);
        let refused = self.refused.with(self.refused_before, u64::max);
        left_out.and(refused).and(self.given_up).and(self.given_up_before)
    }
}
