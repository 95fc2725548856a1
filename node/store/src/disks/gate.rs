//! Limits the operations on one disk of `CHUNK_DIRS`, so that a disk that hangs cannot keep the slots that all disks share.
//!
//! [`Traffic`] decides which operation runs, waits or is refused. This module has the clock and does the waiting.

use std::sync::Arc;

use kepler_chunks::disks::traffic::{Admission, Traffic};
use kepler_types::time::Instant;
use parking_lot::{Condvar, Mutex};

/// The operations in progress on one disk.
pub(crate) struct Gate {
    state: Mutex<State>,
    freed: Condvar,
}

struct State {
    traffic: Traffic,
    /// Unlike the store's clock, this one stands still during a suspend, which is no stall of the disk.
    origin: std::time::Instant,
}

impl State {
    fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }
}

/// An operation in progress, with the time when it began. The default belongs to no gate.
#[derive(Default)]
#[must_use]
pub(crate) struct Turn(Option<(Arc<Gate>, Instant)>);

impl Gate {
    pub fn new() -> Arc<Self> {
        let state = State { traffic: Traffic::default(), origin: std::time::Instant::now() };
        Arc::new(Self { state: Mutex::new(state), freed: Condvar::new() })
    }

    /// Waits for a turn; `None` if the disk is stalled. Blocks.
    pub fn enter(self: &Arc<Self>) -> Option<Turn> {
        let mut state = self.state.lock();
        loop {
            let now = state.now();
            match state.traffic.enter(now) {
                Admission::Granted => return Some(Turn(Some((self.clone(), now)))),
                Admission::Stalled => return None,
                Admission::WaitUntil(deadline) => {
                    self.freed.wait_for(&mut state, deadline - now);
                }
            }
        }
    }

    /// See [`Traffic::has_failed`].
    pub fn has_failed(&self) -> bool {
        let state = self.state.lock();
        state.traffic.has_failed(state.now())
    }

    /// See [`Traffic::has_hung_operation`].
    pub fn has_hung_operation(&self) -> bool {
        let state = self.state.lock();
        state.traffic.has_hung_operation(state.now())
    }

    /// Counts an operation that cannot be refused, even if the gate is full.
    pub fn join(self: &Arc<Self>) -> Turn {
        let mut state = self.state.lock();
        let now = state.now();
        state.traffic.join(now);
        Turn(Some((self.clone(), now)))
    }

    #[cfg(test)]
    pub fn advance(&self, time: std::time::Duration) {
        self.state.lock().origin -= time;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some((gate, began)) = &self.0 else { return };
        let mut state = gate.state.lock();
        let now = state.now();
        state.traffic.leave(now, *began);
        gate.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use kepler_chunks::disks::traffic::{AT_ONCE, FAILED_AFTER, STALLED_AFTER};

    use super::*;

    #[test]
    fn a_joined_turn_is_never_refused_and_counts_until_it_is_dropped() {
        let gate = Gate::new();
        let mut turns: Vec<Turn> = (0..AT_ONCE).map(|_| gate.join()).collect();
        gate.advance(FAILED_AFTER);
        turns.push(gate.join());
        assert!(gate.has_failed() && gate.enter().is_none(), "joining hides no stall");

        turns.truncate(AT_ONCE);
        gate.advance(STALLED_AFTER);
        assert!(gate.enter().is_none(), "the turn above the limit has freed no place");
        turns.truncate(AT_ONCE - 1);
        assert!(!gate.has_failed() && gate.enter().is_some());
    }
}
