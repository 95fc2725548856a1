//! The space that repair may use on this node while members are absent: half of what is free.
//!
//! A piece is *foreign* if this node would not own it with all members up. Repair may add one as long as the foreign bytes
//! do not exceed the free ones. Each pass counts the foreign bytes on the disk, so a restart grants no second half.
//!
//! The receiver decides, because several nodes send at once. Clients' writes do not ask.

use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::wire::Load;

use crate::replicator::Replicator;

/// The foreign bytes of a node, and the room beside them.
#[derive(Debug, Default)]
pub(crate) struct RepairBudget {
    /// `None` until the first pass has ended.
    foreign: Option<u64>,
    /// The foreign bytes that were found or admitted since the last pass began.
    counting: u64,
    /// The room once the admitted pieces have arrived. Each pass resets it, because transfers can fail.
    room_left: Option<u64>,
    /// The size of the last refused piece, until one as large is admitted.
    refused: Option<u64>,
}

impl RepairBudget {
    pub const fn begin_pass(&mut self) {
        self.counting = 0;
    }

    pub const fn end_pass(&mut self) {
        self.foreign = Some(self.counting);
        self.room_left = None;
    }

    /// Forgets a refusal, because other members are absent now.
    pub const fn handle_new_rings(&mut self) {
        self.refused = None;
    }

    pub const fn is_spent(&self) -> bool {
        self.refused.is_some()
    }

    fn admit(&mut self, bytes: u64, load: Load) -> bool {
        let room = load.room.unwrap_or(u64::MAX).min(self.room_left.unwrap_or(u64::MAX));
        let room_after = room.saturating_sub(bytes);
        // Before the first pass, all that the node holds may be foreign.
        let foreign_after = self.foreign.unwrap_or(load.used).saturating_add(bytes);
        if foreign_after > room_after && !Bug::RepairFillsDisks.is_planted() {
            self.refused = Some(bytes);
            return false;
        }
        self.foreign = self.foreign.and(Some(foreign_after));
        self.counting = self.counting.saturating_add(bytes);
        self.room_left = Some(room_after);
        self.refused.take_if(|refused| *refused <= bytes);
        true
    }
}

impl Replicator {
    /// Whether [`Replicator::admit`] can refuse a piece now.
    pub const fn limits_repair(&self) -> bool {
        !self.rings.is_whole()
    }

    /// Whether this node takes a new piece that comes as background traffic. If so, the piece counts as stored.
    pub fn admit(&mut self, piece: &ChunkId, bytes: u64, load: Load) -> bool {
        let is_limited = self.limits_repair() && self.rings.is_foreign(piece, &self.config.node);
        !is_limited || self.budget.admit(bytes, load)
    }

    /// The bytes that this node would not own with all members up, as far as they are counted.
    pub fn foreign_bytes(&self) -> u64 {
        self.budget.foreign.unwrap_or(0)
    }

    /// Counts `bytes` of a pass that have the owners of `piece`.
    pub(crate) fn count_foreign(&mut self, piece: &ChunkId, bytes: u64) {
        if self.rings.is_foreign(piece, &self.config.node) {
            self.budget.counting += bytes;
        }
    }

    /// Uncounts a piece that was handed back.
    pub(crate) fn uncount_foreign(&mut self, piece: &ChunkId, bytes: u64) {
        if self.rings.is_foreign(piece, &self.config.node) {
            self.budget.foreign = self.budget.foreign.map(|foreign| foreign.saturating_sub(bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many pieces of 10 bytes are admitted before any of them arrives, if a pass has found `foreign` bytes.
    fn admitted(foreign: u64, room: u64) -> usize {
        let mut budget = RepairBudget { counting: foreign, ..RepairBudget::default() };
        budget.end_pass();
        let load = Load { used: 1_000, room: Some(room), ..Load::default() };
        let admitted = (0..100).filter(|_| budget.admit(10, load)).count();
        assert!(budget.is_spent());
        admitted
    }

    #[test]
    fn repair_gets_half_of_the_room_and_no_second_half_after_a_restart() {
        assert_eq!(admitted(0, 200), 10);
        assert_eq!(admitted(60, 140), 4);
        assert_eq!(admitted(100, 100), 0);
    }
}
