//! Which chunks a pass reads, and which it lets the store settle. [`sums`](crate::replicator::interface::sums) explains the terms.
//!
//! Beside the pending chunks, a pass reads the leaves that differ from a peer's, and those with a range that no longer belongs
//! here. It reads everything only when files may have vanished, when the node leaves, or when an operator asks.
//!
//! In a large store, a copy stays pending while a peer may have missed it. [`sampling`](super::sampling) relies on that.

use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::Call;
use crate::replicator::interface::action::Action;
use crate::replicator::interface::holding::{Holding, MAX_DEPTH, Note, Prefix};
use crate::replicator::interface::message::Item;
use crate::replicator::interface::sums::{KeyRange, PassScope, Sums, form_of};

/// At most one chunk in this many is kept pending for peers, because every pass reads them all.
const PENDING_SHARE: u64 = 32;

impl Replicator {
    /// Asks for the sums of a pass that has begun. Surveys of the pass before end first, because they may settle shards.
    pub(crate) fn ask_for_sums(&mut self) {
        if self.stripes.is_idle() && std::mem::take(&mut self.pass.needs_sums) {
            let cuts = self.rings.cuts();
            let may_prune = self.ready && self.may_delete();
            self.act(Call::Sum, |id| Action::Sum { id, cuts, may_prune });
        }
    }

    /// Chooses the scope of the pass, counts the ranges outside it, and reads the first page. A store without sums, such as
    /// one on a full disk, is read in full.
    pub(crate) fn handle_sums(&mut self, now: Instant, sums: Option<Sums>) {
        if let Some(sums) = &sums {
            self.scrub.counted(now, sums.chunks);
        }
        self.pass.lacks_sums = sums.is_none();
        let lacks_files = sums.as_ref().is_none_or(|sums| sums.lacks_files);
        let sums = sums.unwrap_or_default();
        if let Some(wait) = sums.next_due {
            self.schedule_collection(now, wait);
        }
        let surveys_all = self.rounds.is_counting() && self.survey_ranges(now, &sums);
        self.pass.reads_all = std::mem::take(&mut self.pass.must_read_all) || lacks_files;
        self.pass.keeps_pending = self.keeps_pending(&sums);

        let mut scope = PassScope::default();
        if self.pass.reads_all || self.rings.is_leaving() {
            scope = PassScope::all();
        } else {
            let needs_reading = |range: &&KeyRange| {
                let example = range.example();
                let is_surveyed = surveys_all && example.shard().is_some() && self.rings.leads(&example);
                is_surveyed || !self.is_in_place(&example, range.form)
            };
            scope.widen(
                sums.ranges.iter().filter(needs_reading).map(|range| Prefix::of(range.first, MAX_DEPTH)),
            );
            scope.widen(self.rounds.being_listed());
        }
        for range in sums.ranges.iter().filter(|range| !scope.contains(range.first)) {
            self.count_range(range);
        }
        self.pass.scope = scope;
        self.request_page(Call::Page, None);
    }

    /// Whether a peer may have missed the pending copies, and finding them among the settled ones would cost much more.
    fn keeps_pending(&self, sums: &Sums) -> bool {
        let counted: u64 = sums.ranges.iter().map(|range| range.fingerprint.count).sum();
        let is_large = counted > self.config.limits.listed_at_once;
        let are_few = sums.chunks.saturating_sub(counted) <= counted / PENDING_SHARE;
        let has_compared = self.rounds.incomplete.is_none() && !self.rounds.is_sampling();
        let is_in_step = has_compared && self.rings.is_whole();
        is_large && are_few && !is_in_step
    }

    /// Counts a range as the pass would have counted each of its chunks.
    fn count_range(&mut self, range: &KeyRange) {
        let example = range.example();
        self.pass.counting.kept += range.fingerprint.count;
        self.count_foreign(&example, range.bytes);
        self.count_awaited(&example, range.fingerprint.count, range.bytes);
        for owner in self.rings.other_owners(&example) {
            self.rounds.count_range(owner, range);
        }
    }

    /// Notes whether later passes must read a chunk. A shard that is needed settles only by a survey of its stripe.
    pub(crate) fn settle(&self, holding: &Holding, note: &mut Note) {
        let Holding { chunk, references, pending, .. } = *holding;
        if self.is_at_rest(holding) {
            if pending && chunk.shard().is_none() && !self.pass.keeps_pending {
                note.settled.push(Item { chunk, references });
            }
        } else if self.only_awaits_grace(holding) {
            if pending {
                note.queued.push(chunk);
            }
        } else if !pending {
            note.pending.push(chunk);
        }
    }

    /// Whether a piece is needed, readable and in place, and only a change in the store can alter its references' digest.
    pub(crate) fn is_at_rest(&self, holding: &Holding) -> bool {
        let is_certain = holding.live && !holding.unseen && !holding.lost && !holding.recovered;
        is_certain && holding.file && holding.unreferenced_for.is_none() && self.belongs_here(holding)
    }

    /// Whether a piece is garbage that needs no attention before the ordinary grace ends.
    fn only_awaits_grace(&self, holding: &Holding) -> bool {
        let is_planted = Bug::NoGcGrace.is_planted() || Bug::OffersTheDead.is_planted();
        !holding.kept
            && !holding.lost
            && !self.is_past_gc_grace(holding)
            && self.belongs_here(holding)
            && !is_planted
    }

    fn belongs_here(&self, holding: &Holding) -> bool {
        holding.surplus.is_none() && self.is_in_place(&holding.chunk, form_of(&holding.chunk, holding.size))
    }

    /// Whether this node owns a piece, and it is not to be converted.
    fn is_in_place(&self, piece: &ChunkId, form: Option<Redundancy>) -> bool {
        form.is_none_or(|form| form == self.rings.redundancy()) && self.rings.is_mine(piece)
    }
}
