//! Dates this node's writes.

use std::sync::atomic::{AtomicU64, Ordering};

use kepler_base::clock::wall_clock;
use kepler_types::time::UnixMillis;

/// The wall clock, which counts milliseconds. A write in the millisecond of a mark, but after it, gets the next one. So a
/// restore's own writes are never part of the state that undoes it.
#[derive(Default)]
pub(super) struct Clock {
    marked: AtomicU64,
}

impl Clock {
    /// The present time, which no later write gets.
    pub fn mark(&self) -> UnixMillis {
        let now = wall_clock();
        self.marked.store(now.0, Ordering::SeqCst);
        now
    }

    /// The time for a write.
    pub fn now(&self) -> UnixMillis {
        let now = wall_clock().0;
        UnixMillis(now + u64::from(now == self.marked.load(Ordering::SeqCst)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_after_a_mark_is_later_than_the_mark() {
        let clock = Clock::default();
        for _ in 0..1_000 {
            assert!(clock.mark() < clock.now());
        }
    }
}
