//! The receiving half of a stream: the bytes that wait for its reader, and the window that bounds them.

use std::time::{Duration, Instant};

use super::INITIAL_WINDOW;

/// The largest ring that a stream keeps while it has nothing to read.
const KEPT_BYTES: usize = 1 << 20;

/// Bytes that have arrived and are not read yet. They lie in a ring, so that no memory is cleared for each frame.
#[derive(Default)]
pub struct UnreadBytes {
    ring: Vec<u8>,
    start: usize,
    length: usize,
}

impl UnreadBytes {
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Room for 1 to `wanted` further bytes. Call [`UnreadBytes::commit`] for those that were filled.
    pub fn spare(&mut self, wanted: usize) -> &mut [u8] {
        if self.length == self.ring.len() {
            let mut ring = vec![0; (self.length + wanted).next_power_of_two()];
            let length = self.read(&mut ring);
            *self = Self { ring, start: 0, length };
        }
        let end = (self.start + self.length) % self.ring.len();
        let limit = if end < self.start { self.start } else { self.ring.len() };
        &mut self.ring[end..limit.min(end + wanted)]
    }

    pub const fn commit(&mut self, filled: usize) {
        self.length += filled;
    }

    /// Moves the oldest bytes into `buffer`, and returns how many.
    pub fn read(&mut self, buffer: &mut [u8]) -> usize {
        let read = self.length.min(buffer.len());
        let first = read.min(self.ring.len() - self.start);
        buffer[..first].copy_from_slice(&self.ring[self.start..self.start + first]);
        buffer[first..read].copy_from_slice(&self.ring[..read - first]);
        self.length -= read;
        // An empty ring starts over, so that the next bytes go where the CPU's cache has the memory.
        self.start = if self.is_empty() { 0 } else { (self.start + read) % self.ring.len() };
        if self.is_empty() && self.ring.len() > KEPT_BYTES {
            self.ring = Vec::new();
        }
        read
    }
}

/// The most bytes of a stream that are on their way or unread.
pub struct ReceiveWindow {
    size: u32,
    /// What the peer may still send.
    credit: u32,
    /// Bytes that were read since the last update.
    consumed: u32,
    /// When it was last updated; `None` after [`ReceiveWindow::widen`], whose size needs no doubling.
    updated: Option<Instant>,
}

impl ReceiveWindow {
    pub const fn new(now: Instant) -> Self {
        Self { size: INITIAL_WINDOW, credit: INITIAL_WINDOW, consumed: 0, updated: Some(now) }
    }

    /// By how much it has grown.
    pub const fn growth(&self) -> u32 {
        self.size - INITIAL_WINDOW
    }

    /// Whether the peer was allowed to send a frame of so many bytes.
    pub fn admit(&mut self, bytes: u32) -> bool {
        let Some(left) = self.credit.checked_sub(bytes) else { return false };
        self.credit = left;
        true
    }

    /// Counts bytes that were read. Returns whether an update is due, which it is after half of the window.
    pub const fn consume(&mut self, bytes: u32) -> bool {
        self.consumed += bytes;
        self.consumed >= self.size / 2
    }

    /// The credit that the peer gets now. If the round trip has limited the stream, the window doubles, as far as the
    /// connection has `spare` bytes for that.
    pub fn update(&mut self, now: Instant, round_trip: Duration, spare: &mut u32) -> u32 {
        let is_limiting = self.updated.is_some_and(|updated| now.duration_since(updated) < 2 * round_trip);
        let growth = if is_limiting { self.size.min(*spare) } else { 0 };
        *spare -= growth;
        self.size += growth;
        self.updated = Some(now);
        let granted = std::mem::take(&mut self.consumed) + growth;
        self.credit += granted;
        granted
    }

    /// Grows a new window to `wanted` bytes at once, and returns the credit that the peer gets for it.
    /// It takes at most half of the connection's `spare` bytes, so that other streams can still grow.
    pub fn widen(&mut self, wanted: u32, spare: &mut u32) -> u32 {
        if self.growth() > 0 || wanted <= self.size {
            return 0;
        }
        let growth = (wanted - self.size).min(*spare / 2);
        *spare -= growth;
        self.size += growth;
        self.credit += growth;
        if self.size == wanted {
            self.updated = None;
        }
        growth
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ring_is_a_queue(steps in prop::collection::vec((1..40_usize, 0..40_usize, 0..40_usize), 0..60)) {
            let mut unread = UnreadBytes::default();
            let mut model = VecDeque::new();
            let mut bytes = (0..=u8::MAX).cycle();
            for (wanted, filled, read) in steps {
                let spare = unread.spare(wanted);
                prop_assert!((1..=wanted).contains(&spare.len()));
                let filled = filled.min(spare.len());
                spare[..filled].fill_with(|| bytes.next().unwrap());
                model.extend(&spare[..filled]);
                unread.commit(filled);

                let mut buffer = vec![0; read];
                let got = unread.read(&mut buffer);
                let expected: Vec<u8> = model.drain(..read.min(model.len())).collect();
                prop_assert_eq!(&buffer[..got], &expected[..]);
            }
        }
    }

    #[test]
    fn a_large_ring_is_freed_once_it_is_read() {
        for (size, kept) in [(KEPT_BYTES, KEPT_BYTES), (KEPT_BYTES + 1, 0)] {
            let mut unread = UnreadBytes::default();
            let filled = unread.spare(size).len();
            unread.commit(filled);
            assert_eq!(unread.read(&mut vec![0; size]), size);
            assert_eq!(unread.ring.len(), kept);
        }
    }

    #[test]
    fn a_window_grows_only_while_the_round_trip_limits_it_and_only_within_the_budget() {
        let round_trip = Duration::from_millis(10);
        let mut now = Instant::now();
        let mut window = ReceiveWindow::new(now);
        let mut spare = 2 * INITIAL_WINDOW;
        let mut sizes = Vec::new();
        for round_trips in [3, 1, 3, 1, 1] {
            let half = window.size / 2;
            assert!(window.admit(half) && !window.consume(half - 1) && window.consume(1));
            now += round_trip * round_trips;
            window.update(now, round_trip, &mut spare);
            assert_eq!(window.credit, window.size);
            sizes.push(window.size / INITIAL_WINDOW);
        }
        assert_eq!(sizes, [1, 2, 2, 3, 3]);
        assert!(!window.admit(window.size + 1));
    }
}
