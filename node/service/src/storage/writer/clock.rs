//! Dates this node's writes.

use std::sync::atomic::{AtomicU64, Ordering};

use kepler_base::clock::wall_clock;
use kepler_types::time::UnixMillis;

/// The wall clock, which counts milliseconds. A write in the millisecond of a cutoff, but after it, gets the next one. So a
/// restore's own writes are never part of the state that undoes it.
#[derive(Default)]
pub(super) struct Clock {
    last_cutoff: AtomicU64,
}

impl Clock {
    /// The present time, which no later write gets.
    pub fn cutoff(&self) -> UnixMillis {
        let now = wall_clock();
        self.last_cutoff.store(now.0, Ordering::SeqCst);
        now
    }

    /// The time for a write.
    pub fn now(&self) -> UnixMillis {
        let now = wall_clock().0;
        UnixMillis(now + u64::from(now == self.last_cutoff.load(Ordering::SeqCst)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_after_a_cutoff_is_later_than_the_cutoff() {
        let clock = Clock::default();
        for _ in 0..1_000 {
            assert!(clock.cutoff() < clock.now());
        }
    }
}
