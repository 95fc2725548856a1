//! A pass over the local inventory, and the decision for each chunk that it finds.
//!
//! The pass adds each chunk to the fingerprints for its other owners, and asks them about it if the round lists it. Grace
//! periods start and end here. For backpressure, the pass pauses while too many surveys are outstanding.

use std::time::Duration;

use kepler_api::Awaited;
use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::dispatch::{Call, List};
use super::holding::{Holding, Note, Page, Surplus};
use super::message::Item;
use super::sums::PassScope;
use super::survey::Sheet;
use super::{Action, Event, Replicator};

/// The most passes that grace periods cause within the length of one.
const PASSES_PER_GRACE: u32 = 4;

/// What a pass over the disk has counted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) kept: u64,
    pub(super) surplus: u64,
    /// See [`Replicator::stand_in_bytes`].
    pub(super) stand_in_bytes: u64,
    /// The epoch of the rings when the pass began.
    pub(super) epoch: Option<u64>,
    /// Pieces that are needed and marked as unreadable.
    pub(super) unreadable: u64,
    /// Whether a piece that is needed has no readable file.
    has_missing: bool,
    /// Whether a disk changed during the pass, which may then have missed its chunks.
    is_outdated: bool,
    pub(super) awaited: Awaited,
    /// Whether any chunk may have lost references with a database.
    pub(super) recovered: bool,
    /// When the earliest grace period of these chunks ends.
    pub(super) grace_over: Option<Instant>,
}

/// The pass under way, and what the last one found.
#[derive(Debug, Default)]
pub(super) struct Pass {
    pub(super) counting: Counts,
    pub(super) counted: Counts,
    /// Whether it has begun, and has yet to ask for the sums.
    pub(super) needs_sums: bool,
    /// The key prefixes in which it reads settled chunks too.
    pub(super) scope: PassScope,
    /// Whether it looks for the files of all chunks.
    pub(super) reads_all: bool,
    /// Whether the next pass must do so.
    pub(super) must_read_all: bool,
    /// Whether it leaves copies pending that a peer may have missed.
    pub(super) keeps_pending: bool,
    /// The next batch of chunks to survey.
    sheet: Sheet,
    /// The last chunk that was processed.
    pub(super) last: Option<ChunkId>,
    /// The chunk of the last piece of a stripe that had its file.
    pub(super) last_stripe: Option<ChunkId>,
    /// The cursor at which the pass resumes once fewer surveys are outstanding.
    held_back: Option<ChunkId>,
    /// Whether this node is leaving, and the last pass found nothing left to hand off.
    pub(super) drained: bool,
    /// The store gave no sums, so only this pass can tell the scrub how many chunks there are.
    pub(super) lacks_sums: bool,
}

impl Pass {
    /// A disk has changed, so only the next pass can show that all is handed off.
    pub(super) const fn outdate(&mut self) {
        (self.drained, self.counting.is_outdated) = (false, true);
    }

    /// Uncounts a released copy. `counted` says whether the current pass had already counted it.
    pub(super) fn released(&mut self, counted: bool) {
        self.counted.surplus = self.counted.surplus.saturating_sub(1);
        self.counting.surplus = self.counting.surplus.saturating_sub(u64::from(counted));
    }
}

impl Replicator {
    pub(super) fn begin_pass(&mut self) {
        (self.pass.counting, self.pass.last, self.pass.last_stripe) = Default::default();
        self.pass.counting.epoch = Some(self.rings.epoch());
        self.fetches.begin_pass();
        self.budget.begin_pass();
        self.releases.counted.clear();
        self.collection.candidates.clear();
        self.resume.reset_other_cursors();
        if !self.rounds.is_counting() {
            self.resume.reset_repair_cursor();
        }
        self.pass.needs_sums = true;
    }

    /// Requests a page of the local inventory.
    pub(super) fn request_page(&mut self, purpose: Call, after: Option<ChunkId>) {
        let mut scope = self.pass.scope.clone();
        if matches!(purpose, Call::LeftOut) {
            scope.widen(self.rounds.listed());
        }
        self.act(purpose, |id| Action::Page { id, scope, after });
    }

    /// Resumes a paused pass once few enough surveys are outstanding.
    pub(super) fn continue_pass(&mut self) {
        if !self.awaits_answers()
            && let Some(last) = self.pass.held_back.take()
        {
            self.request_page(Call::Page, Some(last));
        }
    }

    fn awaits_answers(&self) -> bool {
        self.survey.is_busy() || self.stripes.is_busy()
    }

    pub(super) fn handle_page(&mut self, now: Instant, page: Option<Page>) {
        let Some(page) = page else {
            self.pass.must_read_all |= self.pass.reads_all;
            return self.rounds.fail(now);
        };
        let mut note = Note::default();
        for holding in &page.holdings {
            // A chunk that has changed during the pass is on the page, but was counted with its range.
            if holding.pending || self.pass.scope.contains(holding.chunk.key()) {
                self.process_holding(now, holding, &mut note);
                self.settle(holding, &mut note);
            }
            self.pass.last = Some(holding.chunk);
            if self.pass.sheet.is_full(self.config.limits.chunks_per_question) {
                let sheet = std::mem::take(&mut self.pass.sheet);
                self.survey(sheet);
            }
        }
        if !note.is_empty() {
            self.actions.push_back(Action::Note(note));
        }
        if !page.more {
            let sheet = std::mem::take(&mut self.pass.sheet);
            self.survey(sheet);
            self.survey_sheet();
        }
        match self.pass.last.filter(|_| page.more) {
            // The pass goes on when owners have answered.
            last @ Some(_) if self.awaits_answers() => self.pass.held_back = last,
            last @ Some(_) => self.request_page(Call::Page, last),
            None => self.end_of_pass(now),
        }
    }

    fn process_holding(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
        let Holding { chunk, size, kept, .. } = *holding;
        self.pass.counting.recovered |= holding.recovered;
        self.pass.counting.unreadable += u64::from(kept && holding.unreadable);
        self.pass.counting.has_missing |= kept && !holding.file;
        let item = Item { chunk, references: holding.references };
        let mine = self.rings.is_mine(&chunk);
        if mine && holding.surplus.is_some() {
            note.wanted.push(chunk);
        }
        let gc_grace = self.config.gc_grace.of(holding.lost);
        match (kept, holding.unreferenced_for) {
            (true, Some(_)) => note.referenced.push(chunk),
            (false, None) => {
                note.unreferenced.push(chunk);
                self.schedule_collection(now, gc_grace);
            }
            (false, Some(waited)) => {
                if !self.collect(holding) {
                    self.resume.mark_overflow(List::Collection, self.pass.last);
                }
                if let Some(wait) = gc_grace.checked_sub(waited).filter(|wait| !wait.is_zero()) {
                    self.schedule_collection(now, wait);
                }
            }
            (true, None) => {}
        }
        if kept && holding.file {
            self.count_awaited(&chunk, 1, size);
            self.count_foreign(&chunk, size);
        }
        self.count_unconverted(holding);
        self.count_stand_in(holding, mine);
        if self.rings.is_striped(holding) {
            return self.process_piece(now, holding, note);
        }
        // Unreferenced chunks are not repaired. Otherwise two nodes that delete one would keep restoring it to each other.
        if !kept && !Bug::OffersTheDead.is_planted() {
            // The owners may know a reference that never reached this node, which makes this a surplus copy.
            if !mine && holding.file {
                self.process_surplus(now, holding, note);
            }
            return;
        }
        if !holding.file {
            // A row without a file is no copy: an owner fetches it, and other nodes have nothing to give.
            if mine && !self.fetches.want(now, chunk) {
                self.resume.mark_overflow(List::Fetches, self.pass.last);
            } else if !mine && holding.unreadable {
                self.process_surplus(now, holding, note);
            }
            return;
        }
        self.pass.counting.kept += 1;
        for owner in self.rings.other_owners(&chunk) {
            let asked = if mine { self.rounds.count(owner, &item) } else { self.rounds.is_counting() };
            if asked && self.rings.is_reachable(&owner) {
                self.pass.sheet.add(owner, holding);
            }
        }
        if !mine {
            self.pass.counting.surplus += 1;
            self.process_surplus(now, holding, note);
        }
    }

    /// Counts `chunks` that have the owners of `chunk`, if repair waits for one of them and this node is the first live one.
    pub(super) fn count_awaited(&mut self, chunk: &ChunkId, chunks: u64, bytes: u64) {
        if !self.rings.awaits_any() || !self.rings.leads(chunk) {
            return;
        }
        let present = self.rings.reachable_owners(chunk).len() + 1;
        let absent = self.rings.owners(chunk).len() - present;
        let needed = chunk.shard().map_or(1, |shard| shard.scheme().data());
        // With fewer it is unreadable, and counted as missing.
        if absent > 0 && present >= needed {
            let awaited = &mut self.pass.counting.awaited;
            awaited.chunks += chunks;
            awaited.single_copy += if present == needed { chunks } else { 0 };
            awaited.bytes += bytes * absent as u64;
        }
    }

    /// Queues an unreferenced chunk for garbage collection if its grace period has ended. Returns `false` on overflow.
    pub(super) fn collect(&mut self, holding: &Holding) -> bool {
        holding.kept || !self.is_past_gc_grace(holding) || self.collection.candidate(holding.chunk)
    }

    /// Whether a chunk has been unreferenced for its whole grace period.
    pub(super) fn is_past_gc_grace(&self, holding: &Holding) -> bool {
        let grace = self.config.gc_grace.of(holding.lost);
        holding.unreferenced_for.is_some_and(|waited| waited >= grace || Bug::NoGcGrace.is_planted())
    }

    /// Starts the repair of a piece that was found missing locally. If the queue is full, the next round finds it again.
    pub(super) fn handle_lost(&mut self, now: Instant, chunk: ChunkId) {
        self.rechecks.hurry(now);
        // Other files are probably missing too.
        self.pass.must_read_all = true;
        if chunk.shard().is_some() {
            // Only a round shows what is left of the stripe, and health must not rest on the last one.
            self.rounds.invalidate(now);
            self.review(now, chunk);
        } else if self.rings.is_mine(&chunk) && !self.fetches.lost(now, chunk) {
            self.rounds.retry_later(now);
        }
    }

    fn process_surplus(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
        if !self.release(now, holding, note) {
            self.resume.mark_overflow(List::Releases, self.pass.last);
        }
    }

    /// Queues a surplus copy for release if its grace period has ended. Returns `false` on overflow.
    pub(super) fn release(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
        !self.is_past_grace(now, holding, note)
            || self.rings.present_owners(&holding.chunk).len() < self.rings.promises_needed()
            || self.releases.candidate(holding.chunk, holding.size)
    }

    /// Whether the handoff grace period of a surplus copy or shard has ended. Starts the period if necessary.
    pub(super) fn is_past_grace(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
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
    pub(super) fn schedule_collection(&mut self, now: Instant, wait: Duration) {
        self.schedule_grace_end(now, wait.max(self.shortest_wait(self.config.gc_grace.ended)));
    }

    /// The shortest time until the end of a `grace` period causes a pass. During steady saves each pass starts new periods, so
    /// without this limit the passes would multiply.
    fn shortest_wait(&self, grace: Duration) -> Duration {
        (grace / PASSES_PER_GRACE).min(self.config.inventory_interval)
    }

    /// Schedules a pass for when a grace period ends, after `wait`.
    fn schedule_grace_end(&mut self, now: Instant, wait: Duration) {
        let at = now + wait;
        if !self.rounds.is_reading() {
            // This page refills the release queue outside a pass, so no end of a pass will schedule the next one.
            self.rounds.grace_over(now, at);
        }
        self.pass.counting.grace_over = Some(self.pass.counting.grace_over.map_or(at, |first| first.min(at)));
    }

    /// Rebuilds lost references once all members have been up for an interval. An absent member may be the only one that
    /// knows a version. References of running uploads are in no catalog, and the other owners send them within an interval.
    fn recount(&mut self, now: Instant) {
        let whole = self.rings.is_whole_for(now, self.config.inventory_interval);
        if self.ready && whole && !self.recounting {
            self.recounting = true;
            self.act(Call::Recount, |id| Action::Recount { id });
        }
    }

    fn end_of_pass(&mut self, now: Instant) {
        self.pass.counted = self.pass.counting;
        if self.pass.lacks_sums {
            self.scrub.counted(now, self.pass.counted.kept);
        }
        self.fetches.end_of_pass();
        self.budget.end_pass();
        if self.pass.counted.recovered {
            self.recount(now);
        }
        if self.pass.counted.has_missing {
            self.rechecks.want(now);
        }
        // A node without files counts as blank, whatever its database says.
        let blank = self.pass.counted.kept == 0 && !self.rings.is_leaving();
        self.rounds.end(now, self.rings.epoch(), blank, self.rings.peers());
        if let Some(at) = self.pass.counted.grace_over {
            self.rounds.grace_over(now, at);
        }
        let left = self.pass.counted.kept + self.pass.counted.unreadable;
        let drained = left == 0 && !self.pass.counted.is_outdated || Bug::LeavesUndrained.is_planted();
        let before = std::mem::replace(&mut self.pass.drained, self.rings.is_leaving() && drained);
        if !self.rings.is_leaving() {
            return;
        }
        // A peer with a stale view may still send a copy, so passes continue until the process ends.
        self.rounds.grace_over(now, now + Duration::from_secs(2));
        if !self.pass.drained {
            self.events.push_back(Event::Leaving { left });
        } else if !before {
            self.events.push_back(Event::Drained);
        }
    }
}
