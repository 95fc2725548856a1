//! The pass over what is held: what becomes of each chunk that the disk shows.
//!
//! Each is counted for the peers that own it too. Where a round lists it, they are asked about it. Its graces begin
//! and end here. A pass reads no further while too many answers about what it found are still awaited.

use std::time::Duration;

use kepler_api::Awaited;
use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::calls::{Call, List};
use super::holding::{Holding, Note, Page, Surplus};
use super::message::Item;
use super::sums::PassScope;
use super::survey::Sheet;
use super::{Action, Event, Replicator};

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
    /// Whether references of any may have been lost.
    pub(super) recovered: bool,
    /// When the first grace of what was seen is over.
    pub(super) grace_over: Option<Instant>,
}

/// The pass under way, and what the last one found.
#[derive(Debug, Default)]
pub(super) struct Pass {
    pub(super) counting: Counts,
    pub(super) counted: Counts,
    /// Whether it has begun, and has yet to ask for the sums.
    pub(super) needs_sums: bool,
    /// Where it reads settled chunks too.
    pub(super) scope: PassScope,
    /// Whether it looks for the files of all chunks.
    pub(super) reads_all: bool,
    /// Whether the next pass must do so.
    pub(super) must_read_all: bool,
    /// Whether it leaves copies pending that a peer may have missed.
    pub(super) keeps_pending: bool,
    /// What owners are to be asked about next.
    sheet: Sheet,
    /// The last chunk that was looked at.
    pub(super) last: Option<ChunkId>,
    /// The chunk of the last piece of a stripe that had its file.
    pub(super) last_stripe: Option<ChunkId>,
    /// Where the pass goes on once fewer answers are awaited.
    held_back: Option<ChunkId>,
    /// The last pass found nothing that who leaves has still to hand over.
    pub(super) drained: bool,
    /// The store gave no sums, so only this pass can tell the scrub how many chunks there are.
    pub(super) lacks_sums: bool,
}

impl Pass {
    /// A disk has changed, so only the next pass can show that all is handed off.
    pub(super) const fn outdate(&mut self) {
        (self.drained, self.counting.is_outdated) = (false, true);
    }

    /// A superfluous copy is gone, which the pass under way had `counted` or has not come to.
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
        self.releases.counted.clear();
        self.collection.candidates.clear();
        self.resume.reading();
        if !self.rounds.is_counting() {
            self.resume.listing();
        }
        self.pass.needs_sums = true;
    }

    /// Reads a page of what the disk holds.
    pub(super) fn read(&mut self, purpose: Call, after: Option<ChunkId>) {
        let mut scope = self.pass.scope.clone();
        if matches!(purpose, Call::LeftOut) {
            scope.widen(self.rounds.listed());
        }
        self.act(purpose, |id| Action::Page { id, scope, after });
    }

    /// Goes on with the pass, if it waited for answers.
    pub(super) fn read_on(&mut self) {
        if !self.awaits_answers()
            && let Some(last) = self.pass.held_back.take()
        {
            self.read(Call::Page, Some(last));
        }
    }

    fn awaits_answers(&self) -> bool {
        self.survey.is_busy() || self.stripes.is_busy()
    }

    pub(super) fn page(&mut self, now: Instant, page: Option<Page>) {
        let Some(page) = page else {
            self.pass.must_read_all |= self.pass.reads_all;
            return self.rounds.fail(now);
        };
        let mut note = Note::default();
        for holding in &page.holdings {
            // A chunk that has changed during the pass is on the page, but was counted with its range.
            if holding.pending || self.pass.scope.contains(holding.chunk.key()) {
                self.holding(now, holding, &mut note);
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
            last @ Some(_) => self.read(Call::Page, last),
            None => self.end_of_pass(now),
        }
    }

    fn holding(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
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
                self.grace(now, gc_grace);
            }
            (false, Some(waited)) => {
                if !self.collect(holding) {
                    self.resume.full(List::Collection, self.pass.last);
                }
                if let Some(wait) = gc_grace.checked_sub(waited).filter(|wait| !wait.is_zero()) {
                    self.grace(now, wait);
                }
            }
            (true, None) => {}
        }
        if kept && holding.file {
            self.count_awaited(&chunk, 1, size);
        }
        self.count_unconverted(holding);
        self.count_stand_in(holding, mine);
        if self.rings.is_striped(holding) {
            return self.piece(now, holding, note);
        }
        // What nothing refers to is not sent any more: else two nodes that delete it bring it back to each other.
        if !kept && !Bug::OffersTheDead.is_planted() {
            // The owners may know of a reference that was never told here: then it is superfluous.
            if !mine && holding.file {
                self.superfluous(now, holding, note);
            }
            return;
        }
        if !holding.file {
            // A row without a file is no copy: an owner fetches it, and other nodes have nothing to give.
            if mine && !self.fetches.want(now, chunk) {
                self.resume.full(List::Fetches, self.pass.last);
            } else if !mine && holding.unreadable {
                self.superfluous(now, holding, note);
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
            self.superfluous(now, holding, note);
        }
    }

    /// Counts `chunks` with the owners of `chunk`, if one is away and keeps its place, and this node is the first that is not.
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

    /// A chunk that nothing refers to is to be collected once its grace is over. Whether there was room for it.
    pub(super) fn collect(&mut self, holding: &Holding) -> bool {
        holding.kept || !self.is_over(holding) || self.collection.candidate(holding.chunk)
    }

    /// Whether nothing has referred to a chunk for as long as it is kept then.
    pub(super) fn is_over(&self, holding: &Holding) -> bool {
        let grace = self.config.gc_grace.of(holding.lost);
        holding.unreferenced_for.is_some_and(|waited| waited >= grace || Bug::NoGcGrace.is_planted())
    }

    /// A chunk that should be here was found to be gone; if there is no room for it, the next round finds it again.
    pub(super) fn lost(&mut self, now: Instant, chunk: ChunkId) {
        self.rechecks.hurry(now);
        // Files seldom vanish alone.
        self.pass.must_read_all = true;
        if chunk.shard().is_some() {
            // Only a round shows what is left of the stripe, and health must not rest on the last one.
            self.rounds.invalidate(now);
            self.review(now, chunk);
        } else if self.rings.is_mine(&chunk) && !self.fetches.lost(now, chunk) {
            self.rounds.undone(now);
        }
    }

    fn superfluous(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
        if !self.release(now, holding, note) {
            self.resume.full(List::Releases, self.pass.last);
        }
    }

    /// A copy that belongs elsewhere is to be released once its grace is over. Whether there was room for it.
    pub(super) fn release(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
        !self.is_past_grace(now, holding, note)
            || self.rings.present_owners(&holding.chunk).len() < self.rings.promises_needed()
            || self.releases.candidate(holding.chunk, holding.size)
    }

    /// Whether a copy or shard that belongs elsewhere has waited for its grace, which begins here if it has not yet.
    pub(super) fn is_past_grace(&mut self, now: Instant, holding: &Holding, note: &mut Note) -> bool {
        let chunk = holding.chunk;
        if holding.lost && !holding.kept && !self.is_over(holding) {
            // It waits for a member that was given up. Owners who are asked about theirs would keep it as long.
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
                self.grace(now, self.config.handoff_grace.saturating_sub(waited));
                return false;
            }
            let after = self.rings.grace_after_death(now, &owners);
            if let Some(at) = after.filter(|_| !Bug::GraceNotReset.is_planted()) {
                self.grace(now, at.since(now));
                return false;
            }
        }
        true
    }

    /// Something that was seen in this pass may go after so long.
    pub(super) fn grace(&mut self, now: Instant, wait: Duration) {
        let at = now + wait;
        if !self.rounds.is_reading() {
            // Read for the list of those to be released: no pass will say when to look again.
            self.rounds.grace_over(now, at);
        }
        self.pass.counting.grace_over = Some(self.pass.counting.grace_over.map_or(at, |first| first.min(at)));
    }

    /// Has lost references found again. A version may be known only to a member that is away. References of uploads that are
    /// under way are in no catalog: the other owners bring them within an interval. So all must have been here for as long.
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
        if self.pass.counted.recovered {
            self.recount(now);
        }
        if self.pass.counted.has_missing {
            self.rechecks.want(now);
        }
        // Without a file there is nothing here, whatever the database says.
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
        // A peer whose view is behind may still bring a copy: it is looked for until the process ends.
        self.rounds.grace_over(now, now + Duration::from_secs(2));
        if !self.pass.drained {
            self.events.push_back(Event::Leaving { left });
        } else if !before {
            self.events.push_back(Event::Drained);
        }
    }
}
