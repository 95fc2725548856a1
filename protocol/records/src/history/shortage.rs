//! How much space a node lacks, and for how much of that it evicts history.
//!
//! Other programs fill a disk and free it again, but evicted history does not return. So a node evicts at once only what the
//! store has grown by, or what a refused save needs. The rest waits for a day.

use std::time::Duration;

use kepler_types::time::Instant;

use super::{DAY, MINUTE};

/// For so long a refused save is a reason to evict. It covers the pause between two evictions.
const REFUSAL_LASTS: Duration = Duration::from_secs(2 * MINUTE.as_secs());

/// One measurement of a node's disks.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// The bytes of its chunks.
    pub used: u64,
    /// The free bytes, including the reserve.
    pub free: u64,
    /// The bytes that it keeps free.
    pub reserve: u64,
    /// The size of its disks that are in use.
    pub disks: u64,
    /// `CAPACITY`, if it is set.
    pub capacity: Option<u64>,
    /// Whether `CAPACITY` limits the free bytes, and not the disks.
    pub is_capped: bool,
    /// Whether a disk was out of use at any time during the measurement.
    pub has_outage: bool,
}

impl Space {
    /// The bytes that the node lacks. It aims at a twentieth of its space.
    pub fn shortage(self) -> u64 {
        // The measurement leaves out a disk that is out of use. That disk may return, and evicted history would not.
        if self.has_outage {
            return 0;
        }
        // A `CAPACITY` far above the disks would ask for more headroom than they have when empty.
        let size = self.capacity.map_or(self.disks, |capacity| capacity.min(self.disks));
        kepler_api::headroom(size).saturating_sub(self.free.saturating_sub(self.reserve))
    }
}

/// What a node remembers of the beginning of a lack of space.
#[derive(Debug, Default)]
pub struct Shortage {
    /// When the node last lacked nothing, or else made its first measurement, and the bytes of its chunks then.
    onset: Option<(Instant, u64)>,
    /// When a save through this node was last refused for lack of room, and its size.
    refusal: Option<(Instant, u64)>,
}

impl Shortage {
    pub const fn note_refusal(&mut self, now: Instant, bytes: u64) {
        self.refusal = Some((now, bytes));
    }

    /// Takes a measurement, and returns the bytes to evict now. All past versions have at most `history` bytes.
    pub fn evictable(&mut self, now: Instant, space: Space, history: u64) -> u64 {
        let shortage = space.shortage();
        let (began, used_before) = self.onset.filter(|_| shortage > 0).unwrap_or((now, space.used));
        self.onset = Some((began, used_before));
        if space.is_capped || now.since(began) >= DAY {
            return shortage;
        }
        let refused = self.refusal.filter(|(at, _)| now.since(*at) < REFUSAL_LASTS);
        let needed = refused.map(|(_, bytes)| bytes.saturating_add(space.reserve).saturating_sub(space.free));
        let needed = needed.filter(|needed| *needed <= history).unwrap_or(0);
        shortage.min(space.used.saturating_sub(used_before).max(needed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::HOUR;

    const START: Instant = Instant::ZERO;
    const HISTORY: u64 = 300;

    /// A disk of 2,000 bytes, with a reserve of 50 and a headroom of 100.
    const fn disk(used: u64, others: u64) -> Space {
        let free = 2_000 - used - others;
        Space { used, free, reserve: 50, disks: 2_000, capacity: None, is_capped: false, has_outage: false }
    }

    fn with_room() -> Shortage {
        let mut shortage = Shortage::default();
        assert_eq!(shortage.evictable(START, disk(500, 0), HISTORY), 0);
        shortage
    }

    #[test]
    fn only_the_growth_of_the_store_evicts_at_once_and_other_data_after_a_day() {
        assert_eq!(with_room().evictable(START + MINUTE, disk(1_900, 0), HISTORY), 50);
        let mut shortage = with_room();
        assert_eq!(shortage.evictable(START + MINUTE, disk(500, 1_440), HISTORY), 0);
        assert_eq!(shortage.evictable(START + HOUR, disk(505, 1_440), HISTORY), 5);
        assert_eq!(shortage.evictable(START + DAY, disk(505, 1_440), HISTORY), 95);

        assert_eq!(shortage.evictable(START + DAY + MINUTE, disk(505, 0), HISTORY), 0);
        assert_eq!(
            shortage.evictable(START + DAY + HOUR, disk(505, 1_440), HISTORY),
            0,
            "the day begins anew"
        );
    }

    #[test]
    fn a_node_that_starts_on_a_full_disk_waits_unless_its_capacity_is_the_limit() {
        let full = disk(1_940, 0);
        assert_eq!(Shortage::default().evictable(START, full, HISTORY), 0);
        assert_eq!(Shortage::default().evictable(START, Space { is_capped: true, ..full }, HISTORY), 90);
    }

    #[test]
    fn a_refused_save_evicts_what_it_needs_if_history_can_free_that() {
        let (mut shortage, full) = (with_room(), disk(500, 1_470));
        shortage.note_refusal(START, 7);
        assert_eq!(shortage.evictable(START + MINUTE, full, HISTORY), 27);
        assert_eq!(shortage.evictable(START + MINUTE, full, 26), 0);
        assert_eq!(shortage.evictable(START + HOUR, full, HISTORY), 0);
    }

    #[test]
    fn a_node_aims_at_a_twentieth_of_its_space_unless_a_disk_is_out() {
        let full = disk(2_000, 0);
        let shortages =
            [None, Some(400), Some(u64::MAX)].map(|capacity| Space { capacity, ..full }.shortage());
        assert_eq!(shortages, [100, 20, 100]);
        assert_eq!(Space { disks: 1 << 40, ..full }.shortage(), 10 << 30);
        assert_eq!(Space { has_outage: true, ..full }.shortage(), 0);
    }
}
