//! A pass over the local inventory, and the decision for each chunk that it finds.
//!
//! The pass adds each chunk to the fingerprints for its other owners, and surveys it if those differ from theirs. Grace
//! periods start and end here. For backpressure, the pass pauses while too many surveys are outstanding.

use std::time::Duration;

use kepler_api::Awaited;
use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::{Call, QueueKind};
use crate::replicator::copies::survey::Sheet;
use crate::replicator::interface::action::{Action, Event};
use crate::replicator::interface::holding::{Holding, Note, Page};
use crate::replicator::interface::message::Item;
use crate::replicator::interface::sums::PassScope;

/// What a pass over the disk has counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    /// Pieces that are [kept](Holding::kept) and have a readable file.
    pub(crate) kept: u64,
    pub(crate) surplus: u64,
    /// See [`Replicator::stand_in_bytes`].
    pub(crate) stand_in_bytes: u64,
    /// The epoch of the rings when the pass began.
    pub(crate) epoch: Option<u64>,
    /// Pieces that are needed and marked as unreadable.
    pub(crate) unreadable: u64,
    /// Whether a piece that is needed has no readable file.
    has_missing: bool,
    /// Whether a disk changed during the pass, which may then have missed its chunks.
    is_outdated: bool,
    /// Readable chunks whose repair waits for an absent owner.
    pub(crate) awaited: Awaited,
    /// Whether any chunk may have lost references with a database.
    pub(crate) recovered: bool,
    /// When the earliest grace period of these chunks ends.
    pub(crate) grace_over: Option<Instant>,
}

/// The pass under way, and what the last one found.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) counting: Counts,
    pub(crate) counted: Counts,
    /// Whether it has begun, and has yet to ask for the sums.
    pub(crate) needs_sums: bool,
    /// The key prefixes in which it reads settled chunks too.
    pub(crate) scope: PassScope,
    /// Whether it looks for the files of all chunks.
    pub(crate) reads_all: bool,
    /// Whether the next pass must do so.
    pub(crate) must_read_all: bool,
    /// Whether it leaves copies pending that a peer may have missed.
    pub(crate) keeps_pending: bool,
    /// The next batch of chunks to survey.
    sheet: Sheet,
    /// The last chunk that was processed.
    pub(crate) last: Option<ChunkId>,
    /// The chunk of the last piece of a stripe that had its file.
    pub(crate) last_stripe: Option<ChunkId>,
    /// The cursor at which the pass resumes once fewer surveys are outstanding.
    held_back: Option<ChunkId>,
    /// Whether this node is leaving, and the last pass found nothing left to hand off.
    pub(crate) drained: bool,
    /// The store gave no sums, so only this pass can tell the scrub how many chunks there are.
    pub(crate) lacks_sums: bool,
}

impl Pass {
    /// A disk has changed, so only the next pass can show that all is handed off.
    pub(crate) const fn outdate(&mut self) {
        (self.drained, self.counting.is_outdated) = (false, true);
    }

    /// Uncounts a released copy. `counted` says whether the current pass had already counted it.
    pub(crate) fn released(&mut self, counted: bool) {
        self.counted.surplus = self.counted.surplus.saturating_sub(1);
        self.counting.surplus = self.counting.surplus.saturating_sub(u64::from(counted));
    }
}

impl Replicator {
    pub(crate) fn begin_pass(&mut self) {
        (self.pass.counting, self.pass.last, self.pass.last_stripe) = Default::default();
        self.pass.counting.epoch = Some(self.rings.epoch());
        self.fetches.begin_pass();
        self.budget.begin_pass();
        self.releases.counted.clear();
        self.collection.candidates.clear();
        self.refill.reset_other_cursors();
        if !self.rounds.is_counting() {
            self.refill.reset_repair_cursor();
        }
        self.pass.needs_sums = true;
    }

    /// Requests a page of the local inventory.
    pub(crate) fn request_page(&mut self, purpose: Call, after: Option<ChunkId>) {
        let mut scope = self.pass.scope.clone();
        if matches!(purpose, Call::LeftOut) {
            scope.widen(self.rounds.listed());
        }
        self.act(purpose, |id| Action::Page { id, scope, after });
    }

    /// Resumes a paused pass once few enough surveys are outstanding.
    pub(crate) fn continue_pass(&mut self) {
        if !self.awaits_answers()
            && let Some(last) = self.pass.held_back.take()
        {
            self.request_page(Call::Page, Some(last));
        }
    }

    fn awaits_answers(&self) -> bool {
        self.survey.is_busy() || self.stripes.is_busy()
    }

    pub(crate) fn handle_page(&mut self, now: Instant, page: Option<Page>) {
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

    /// Decides what one local piece needs: garbage collection, a stripe survey, a fetch, a survey of its owners, or a release.
    fn process_holding(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
        let Holding { chunk, on_disk, kept, .. } = *holding;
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
                if !self.queue_garbage(holding) {
                    self.refill.mark_overflow(QueueKind::Collection, self.pass.last);
                }
                if let Some(wait) = gc_grace.checked_sub(waited).filter(|wait| !wait.is_zero()) {
                    self.schedule_collection(now, wait);
                }
            }
            (true, None) => {}
        }
        if kept && holding.file {
            self.count_awaited(&chunk, 1, on_disk);
            self.count_foreign(&chunk, on_disk);
        }
        self.count_unconverted(holding);
        self.count_stand_in(holding, mine);
        if self.rings.is_striped(holding) {
            return self.process_striped_piece(now, holding, note);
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
                self.refill.mark_overflow(QueueKind::Fetches, self.pass.last);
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
    pub(crate) fn count_awaited(&mut self, chunk: &ChunkId, chunks: u64, bytes: u64) {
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

    /// Starts the repair of a piece that was found missing locally. If the queue is full, the next round finds it again.
    pub(crate) fn handle_lost(&mut self, now: Instant, chunk: ChunkId) {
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
        if !self.queue_surplus(now, holding, note) {
            self.refill.mark_overflow(QueueKind::Releases, self.pass.last);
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
            self.rounds.schedule_paced(now, at);
        }
        let left = self.pass.counted.kept + self.pass.counted.unreadable;
        let drained = left == 0 && !self.pass.counted.is_outdated || Bug::LeavesUndrained.is_planted();
        let before = std::mem::replace(&mut self.pass.drained, self.rings.is_leaving() && drained);
        if !self.rings.is_leaving() {
            return;
        }
        // A peer with a stale view may still send a copy, so passes continue until the process ends.
        self.rounds.schedule_paced(now, now + Duration::from_secs(2));
        if !self.pass.drained {
            self.events.push_back(Event::Leaving { left });
        } else if !before {
            self.events.push_back(Event::Drained);
        }
    }
}
