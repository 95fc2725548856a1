//! Limits the operations on one disk of `CHUNK_DIRS`, so that a disk that hangs cannot keep the slots that all disks share.
//!
//! A blocked system call cannot be cancelled, so it keeps its slot. Further operations wait only while the disk makes progress.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// The most operations that [`Gate::enter`] lets run at once.
pub(super) const AT_ONCE: usize = 8;

/// A disk is stalled if its gate is full and no operation has ended for this long.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// It has failed if that lasts this long. (Short in this crate's tests, which wait for it.)
pub(super) const FAILED_AFTER: Duration = if cfg!(test) { STALLED_AFTER } else { Duration::from_secs(30) };

/// The operations in progress on one disk.
pub(super) struct Gate {
    traffic: Mutex<Traffic>,
    freed: Condvar,
}

struct Traffic {
    running: usize,
    /// When an operation was last let in or ended.
    moved: Instant,
}

/// An operation in progress. The default belongs to no gate.
#[derive(Default)]
#[must_use]
pub(super) struct Turn(Option<Arc<Gate>>);

impl Gate {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            traffic: Mutex::new(Traffic { running: 0, moved: Instant::now() }),
            freed: Condvar::new(),
        })
    }

    /// Waits for a turn; `None` if the disk is stalled. Blocks.
    pub fn enter(self: &Arc<Self>) -> Option<Turn> {
        let mut traffic = self.traffic.lock();
        while traffic.running >= AT_ONCE {
            let deadline = traffic.moved + STALLED_AFTER;
            if deadline <= Instant::now() {
                return None;
            }
            self.freed.wait_until(&mut traffic, deadline);
        }
        *traffic = Traffic { running: traffic.running + 1, moved: Instant::now() };
        Some(Turn(Some(self.clone())))
    }

    /// Whether it has been stalled for so long that the disk counts as failed.
    pub fn has_failed(&self) -> bool {
        let traffic = self.traffic.lock();
        traffic.running >= AT_ONCE && traffic.moved.elapsed() >= FAILED_AFTER
    }

    /// Counts an operation that cannot be refused, even if the gate is full.
    pub fn join(self: &Arc<Self>) -> Turn {
        let mut traffic = self.traffic.lock();
        if traffic.running < AT_ONCE {
            traffic.moved = Instant::now();
        }
        traffic.running += 1;
        Turn(Some(self.clone()))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(gate) = &self.0 else { return };
        let mut traffic = gate.traffic.lock();
        *traffic = Traffic { running: traffic.running - 1, moved: Instant::now() };
        gate.freed.notify_one();
    }
}
