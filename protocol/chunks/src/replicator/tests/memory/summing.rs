//! The sums of [`ChunkRows`]. A real store tracks changes; this one finds them by comparing each row with what was settled.

use std::collections::BTreeMap;

use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;

use super::{ChunkRows, Judge, Row, SettledState};
use crate::compression::StoredSize;
use crate::replicator::holding::{Item, digest_of};
use crate::replicator::rules::{self, Reference};
use crate::replicator::sums::{Cuts, LeafSums, SAMPLED_FILES, Sums, leaf_of};

impl ChunkRows {
    /// Carries out [`Action::Sum`](crate::replicator::Action::Sum).
    pub fn sums(
        &mut self,
        judge: &Judge<'_>,
        cuts: &Cuts,
        may_prune: bool,
        file: impl Fn(&ChunkId) -> bool,
    ) -> Sums {
        let running = self.running(judge.now);
        self.prune(judge, may_prune);
        let changed = self.rows.iter().filter(|(chunk, row)| !self.stays_settled(judge, chunk, row));
        let changed: Vec<ChunkId> = changed.map(|(chunk, _)| *chunk).collect();
        for chunk in &changed {
            self.set_settled(chunk, None);
        }

        let mut leaves: BTreeMap<u16, LeafSums> = BTreeMap::new();
        let mut counted = Vec::new();
        for (chunk, row) in &self.rows {
            if let Some(SettledState::Counted(references)) = row.settled {
                leaves.entry(leaf_of(chunk.key())).or_default().add(
                    cuts,
                    &Item { chunk: *chunk, references },
                    StoredSize::uncompressed(row.size),
                );
                counted.push(*chunk);
            }
        }
        counted.retain(|chunk| Some(*chunk) > self.sampled);
        self.sampled = counted.get(SAMPLED_FILES - 1).copied();
        let queued = self.rows.values().filter(|row| row.settled == Some(SettledState::Queued));
        let first_queued = queued.filter_map(|row| row.unreferenced).min();
        Sums {
            ranges: leaves.values().flat_map(LeafSums::ranges).copied().collect(),
            chunks: self.rows.len() as u64,
            next_due: first_queued.map(|since| (since + judge.gc_grace.ended).saturating_sub(running)),
            lacks_files: !counted.iter().take(SAMPLED_FILES).all(file),
            surveyed: self.surveyed,
        }
    }

    pub(super) fn set_settled(&mut self, chunk: &ChunkId, settled: Option<SettledState>) {
        if let Some(row) = self.rows.get_mut(chunk) {
            row.settled = settled;
        }
    }

    fn stays_settled(&self, judge: &Judge<'_>, chunk: &ChunkId, row: &Row) -> bool {
        let Some(settled) = row.settled else { return false };
        let pieces = self.rows.range(chunk.whole()..).take_while(|(id, _)| id.whole() == chunk.whole());
        let is_alone = pieces.filter(|(_, row)| row.is_here()).count() == 1;
        if !is_alone || !row.counts() || row.recovered || row.surplus.is_some() {
            return false;
        }
        let alive = row.alive(judge.worth);
        match (settled, row.unreferenced) {
            (SettledState::Counted(references), None) => digest_of(alive) == references,
            (SettledState::Queued, Some(since)) => {
                alive.is_empty() && self.before < since + judge.gc_grace.ended
            }
            _ => false,
        }
    }

    /// Notes since when references have ended, and deletes those that are due.
    fn prune(&mut self, judge: &Judge<'_>, may_prune: bool) {
        let running = self.before;
        let known = std::mem::take(&mut self.ended);
        for row in self.rows.values_mut().filter(|row| row.unreferenced.is_none() && row.dots.len() > 1) {
            let dots: Vec<Dot> = row.dots.iter().copied().collect();
            for dot in dots {
                let worth = (judge.worth)(&dot);
                let since = known.get(&dot).copied().unwrap_or(running);
                if worth == Reference::Ended {
                    self.ended.insert(dot, since);
                }
                if may_prune
                    && row.dots.len() > 1
                    && rules::prune(worth, running.saturating_sub(since), judge.gc_grace)
                {
                    row.dots.remove(&dot);
                }
            }
        }
    }
}
