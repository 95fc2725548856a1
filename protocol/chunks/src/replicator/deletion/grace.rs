//! The grace periods before a deletion. A pass starts them, and queues a piece once its period has ended.

use std::time::Duration;

use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::interface::holding::{Holding, Note, Surplus};

/// The most passes that grace periods cause within the length of one.
const PASSES_PER_GRACE: u32 = 4;

impl Replicator {
    /// Queues an unreferenced chunk for garbage collection if its grace period has ended. Returns `false` on overflow.
    pub(crate) fn queue_garbage(&mut self, holding: &Holding) -> bool {
        if holding.kept || !self.is_past_gc_grace(holding) {
            return true;
        }
        self.collection.candidate(holding.chunk)
    }

    /// Whether a chunk has been unreferenced for its whole grace period.
    pub(crate) fn is_past_gc_grace(&self, holding: &Holding) -> bool {
        let grace = self.config.gc_grace.of(holding.lost);
        holding.unreferenced_for.is_some_and(|waited| waited >= grace || Bug::NoGcGrace.is_planted())
    }

    /// Queues a surplus copy for release if its grace period has ended. Returns `false` on overflow.
    pub(crate) fn queue_surplus(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
        let has_enough_owners =
            self.rings.present_owners(&holding.chunk).len() >= self.rings.promises_needed();
        if !self.is_past_handoff_grace(now, holding, note) || !has_enough_owners {
            return true;
        }
        self.releases.candidate(holding.chunk, holding.size)
    }

    /// Whether the handoff grace period of a surplus copy or shard has ended. Starts the period if necessary.
    /// It restarts when the owners change, when one of them dies, and with this process. A leaving node does not wait.
    pub(crate) fn is_past_handoff_grace(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
        let chunk = holding.chunk;
        if holding.lost && !holding.kept && !self.is_past_gc_grace(holding) {
            // It is kept in case a removed member returns. A release would make the owners keep their copies just as long.
            return false;
        }
        let owners = self.rings.present_owners(&chunk);
        let same = |surplus: &&Surplus| surplus.owners == owners || Bug::GraceNotReset.is_planted();
        let known = holding.surplus.as_ref().filter(same).map(|surplus| surplus.held_for);
        if known.is_none() {
            note.surplus.push((chunk, owners.clone()));
        }
        if !self.rings.is_leaving() {
            let waited = known.unwrap_or_default();
            if waited < self.config.handoff_grace {
                let wait = self.config.handoff_grace.saturating_sub(waited);
                self.schedule_grace_end(now, wait.max(self.shortest_wait(self.config.handoff_grace)));
                return false;
            }
            let after = self.rings.grace_after_death(now, &owners);
            if let Some(at) = after.filter(|_| !Bug::GraceNotReset.is_planted()) {
                self.schedule_grace_end(now, at.since(now));
                return false;
            }
        }
        true
    }

    /// Schedules a pass for garbage that can be collected after `wait`.
    pub(crate) fn schedule_collection(&mut self, now: Instant, wait: Duration) {
        self.schedule_grace_end(now, wait.max(self.shortest_wait(self.config.gc_grace.ended)));
    }

    /// The shortest time until the end of a `grace` period causes a pass. Under steady writes each pass starts new periods, so
    /// without this limit the passes would multiply.
    fn shortest_wait(&self, grace: Duration) -> Duration {
        (grace / PASSES_PER_GRACE).min(self.config.inventory_interval)
    }

    /// Schedules a pass for when a grace period ends, after `wait`.
    fn schedule_grace_end(&mut self, now: Instant, wait: Duration) {
        let at = now + wait;
        if !self.rounds.is_reading() {
            // This page refills the release queue outside a pass, so no end of a pass will schedule the next one.
            self.rounds.schedule_paced(now, at);
        }
        self.pass.counting.grace_over = Some(self.pass.counting.grace_over.map_or(at, |first| first.min(at)));
    }
}
