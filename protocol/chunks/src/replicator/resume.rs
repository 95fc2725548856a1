//! Lists that were full go on where they stopped, as soon as they have room, beside the rounds.
//!
//! Each reads the disk from there on, a page at a time, and takes up what belongs on it until it is full again. So the disk
//! is read through once more for all that did not fit, and not once for each time that the list is full.
//!
//! What this node is to send and has no room to remember is counted meanwhile, so that health never says less than the
//! truth. A round over the disk finds it again too; until that has ended, what the one before it had left out still counts.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::calls::{Call, List, SheetId};
use super::holding::{Holding, Note, Page};
use super::survey::{Found, Lack, Sheet};
use super::{Action, Replicator};

/// Where a list goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Place {
    /// It holds everything.
    #[default]
    Nowhere,
    /// After this chunk, or at the first, once there is room.
    Waits(Option<ChunkId>),
    /// The page after this chunk is being read or judged.
    Reading(Option<ChunkId>),
    /// The disk could not be read, or an owner did not answer: a round tries first, which waits longer each time.
    Failed,
}

impl Place {
    /// Where to read, if it waits for that: it is being read from now on.
    fn begin(&mut self) -> Option<Option<ChunkId>> {
        let Self::Waits(after) = *self else { return None };
        *self = Self::Reading(after);
        Some(after)
    }
}

/// Where each list goes on.
#[derive(Debug, Default)]
pub(super) struct Resume {
    copies: Place,
    /// Only chunks of which no other owner has a copy are looked for: they go first.
    single: bool,
    /// What of a page the owners are being asked about, and where the next page begins, if there is one.
    asked: Option<(SheetId, Option<ChunkId>)>,
    /// What came to whom since they were asked.
    came: BTreeSet<(ChunkId, NodeId)>,
    /// The other lists.
    lists: BTreeMap<List, Place>,
}

impl Resume {
    fn place(&mut self, list: List) -> &mut Place {
        self.lists.entry(list).or_default()
    }

    /// Something after this chunk did not fit on a list.
    pub(super) fn full(&mut self, list: List, after: Option<ChunkId>) {
        let place = self.place(list);
        if *place == Place::Nowhere {
            *place = Place::Waits(after);
        }
    }

    /// A round lists again what the owners lack.
    pub(super) fn listing(&mut self) {
        (self.copies, self.asked) = (Place::Nowhere, None);
    }

    /// A round finds all the rest again.
    pub(super) fn reading(&mut self) {
        self.lists.clear();
        if self.copies == Place::Failed {
            self.copies = Place::Nowhere;
        }
    }

    /// An owner did not say what it lacks of a page.
    pub(super) fn missed(&mut self, sheet: SheetId) {
        if self.asked.is_some_and(|(asked, _)| asked == sheet) {
            self.copies = Place::Failed;
        }
    }

    /// An owner has a copy, whatever it may have said a moment ago.
    pub(super) fn copied(&mut self, chunk: ChunkId, to: NodeId) {
        if self.asked.is_some() {
            self.came.insert((chunk, to));
        }
    }

    /// Whether copies that were left out are being looked for.
    pub(super) fn copies(&self) -> bool {
        self.copies != Place::Nowhere
    }

    /// Whether that goes on by itself.
    pub(super) fn copies_go_on(&self) -> bool {
        self.copies() && self.copies != Place::Failed
    }
}

impl Replicator {
    /// Begins to read for every list that has room again.
    pub(super) fn resume(&mut self) {
        if Bug::FullListWaits.is_planted() {
            return;
        }
        let (any, single) = (self.plan.overflow.any(), self.plan.overflow.any_single());
        // A round first ends: until then it is not known which copies are the last.
        if any && !self.resume.copies() && self.rounds.ended && self.survey.is_idle() {
            (self.resume.copies, self.resume.single) = (Place::Waits(None), single);
        }
        if self.plan.has_room()
            && let Some(after) = self.resume.copies.begin()
        {
            self.read(Call::LeftOut, after);
        }
        // A pass that runs still finds some of it.
        if self.rounds.is_reading() {
            return;
        }
        let lists = [
            (List::Collection, self.collection.has_room()),
            (List::Releases, self.releases.has_room()),
            (List::Fetches, self.fetches.has_room()),
        ];
        for (list, has_room) in lists {
            if has_room && let Some(after) = self.resume.place(list).begin() {
                self.read(Call::Resumed(list), after);
            }
        }
    }

    /// A page was read for a list.
    pub(super) fn resumed(&mut self, now: Instant, list: List, page: Option<Page>) {
        if page.is_none() {
            self.rounds.undone(now);
        }
        let Place::Reading(after) = *self.resume.place(list) else { return };
        let mut note = Note::default();
        let place = on(after, page, |holding| {
            let (kept, file, mine) = (holding.kept, holding.file, self.rings.is_mine(&holding.chunk));
            match list {
                List::Collection => self.collect(holding),
                _ if self.rings.is_striped(holding) => true,
                List::Releases => mine || !file || self.release(now, holding, &mut note),
                List::Fetches => !mine || file || !kept || self.fetches.takes_up(now, holding.chunk),
            }
        });
        *self.resume.place(list) = place;
        if list == List::Fetches && place == Place::Nowhere {
            self.fetches.found_again();
        }
        if !note.is_empty() {
            self.actions.push_back(Action::Note(note));
        }
    }

    /// A page was read for copies that were left out.
    pub(super) fn resumed_copies(&mut self, now: Instant, page: Option<Page>) {
        if page.is_none() {
            self.rounds.undone(now);
        }
        let Place::Reading(_) = self.resume.copies else { return };
        let Some(page) = page else {
            self.resume.copies = Place::Failed;
            return;
        };
        let mut sheet = Sheet::default();
        for holding in page.holdings.iter().filter(|holding| holding.kept && holding.file) {
            if self.rings.is_striped(holding) {
                continue;
            }
            let mine = self.rings.is_mine(&holding.chunk);
            for owner in self.rings.reachable_owners(&holding.chunk) {
                if !mine || self.rounds.is_listed(&owner, &holding.chunk) {
                    sheet.add(owner, holding);
                }
            }
        }
        let next = page.holdings.last().filter(|_| page.more).map(|last| last.chunk);
        let id = self.survey(sheet);
        self.resume.came.clear();
        self.resume.asked = Some((id, next));
        if !self.survey.has(id) {
            self.resumed_sheet(now, id, &mut []);
        }
    }

    /// The owners have said what they lack of a page. Whether it was read for the plan.
    pub(super) fn resumed_sheet(&mut self, now: Instant, sheet: SheetId, found: &mut [Found]) -> bool {
        let Some((_, next)) = self.resume.asked.take_if(|(asked, _)| *asked == sheet) else { return false };
        let Place::Reading(mut after) = self.resume.copies else { return true };
        for one in found {
            one.lacks.retain(|owner| !self.resume.came.contains(&(one.chunk, *owner)));
            if !self.take_up(now, one) {
                self.resume.copies = Place::Waits(after);
                return true;
            }
            after = Some(one.chunk);
        }
        if next.is_some() {
            self.resume.copies = Place::Waits(next);
            return true;
        }
        self.plan.overflow.found_again(self.resume.single);
        self.resume.copies = if self.resume.single { Place::Waits(None) } else { Place::Nowhere };
        if !std::mem::take(&mut self.resume.single) {
            // What came meanwhile, and what could not be sent.
            self.rounds.undone(now);
        }
        true
    }

    /// Whether there was room for what is lacking of a chunk, as far as this node is to send it now.
    fn take_up(&mut self, now: Instant, found: &Found) -> bool {
        let [references, copies] = self.judge(found);
        let others = copies.turn.is_others();
        self.plan.again |= others;
        if self.resume.single && !copies.single {
            return true;
        }
        self.plan.takes_up(now, &references) && (others || self.plan.takes_up(now, &copies))
    }
}

/// Goes through a page until `take` finds no room; where the list goes on.
fn on(after: Option<ChunkId>, page: Option<Page>, mut take: impl FnMut(&Holding) -> bool) -> Place {
    let Some(page) = page else { return Place::Failed };
    let mut before = after;
    for holding in &page.holdings {
        if !take(holding) {
            return Place::Waits(before);
        }
        before = Some(holding.chunk);
    }
    if page.more { Place::Waits(before) } else { Place::Nowhere }
}

/// How much was left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    /// Chunks of which owners lack anything, if only references.
    all: u64,
    pub(super) chunks: u64,
    /// Those of them of which no other owner has a copy.
    pub(super) single: u64,
    /// Of all copies to be made.
    pub(super) bytes: u64,
}

impl Amount {
    /// What so many owners lack of one chunk.
    pub fn of(lack: Lack, owners: usize, single: bool) -> Self {
        match lack {
            Lack::Chunk(size) => {
                let bytes = size.saturating_mul(owners as u64);
                Self { all: 1, chunks: 1, single: u64::from(single), bytes }
            }
            Lack::References(_) => Self { all: 1, ..Self::default() },
        }
    }

    /// Field by field.
    fn with(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        Self {
            all: join(self.all, other.all),
            chunks: join(self.chunks, other.chunks),
            single: join(self.single, other.single),
            bytes: join(self.bytes, other.bytes),
        }
    }

    fn and(self, other: Self) -> Self {
        self.with(other, u64::saturating_add)
    }
}

/// What was left out in this round and in the one before it.
#[derive(Debug, Default)]
pub(super) struct Overflow {
    /// For want of room.
    left_out: Amount,
    left_out_before: Amount,
    /// Tried in vain too often.
    given_up: Amount,
    given_up_before: Amount,
}

impl Overflow {
    /// There is no room for it.
    pub fn leave_out(&mut self, mut more: Amount) {
        if Bug::HealthReportsItsList.is_planted() {
            (more.chunks, more.single) = (0, 0);
        }
        self.left_out = self.left_out.and(more);
    }

    /// It was tried in vain too often.
    pub fn give_up(&mut self, more: Amount) {
        self.given_up = self.given_up.and(more);
    }

    /// There is room for it now.
    pub fn take_up(&mut self, one: Amount) {
        self.left_out = self.left_out.with(one, u64::saturating_sub);
        self.left_out_before = self.left_out_before.with(one, u64::saturating_sub);
    }

    /// All that was left out has been looked for again; `single`: of that, only single copies.
    pub fn found_again(&mut self, single: bool) {
        if single {
            (self.left_out.single, self.left_out_before.single) = (0, 0);
        } else {
            (self.left_out, self.left_out_before) = Default::default();
        }
    }

    /// A round begins, which finds again what was left out.
    pub fn begin_round(&mut self) {
        // The one before may not have come to its end.
        self.end_round(false);
        self.left_out_before = std::mem::take(&mut self.left_out);
        self.given_up_before = std::mem::take(&mut self.given_up);
    }

    /// The round is over. If it was not `whole`, what the one before it had found still counts.
    pub fn end_round(&mut self, whole: bool) {
        let (left_out, given_up) =
            (std::mem::take(&mut self.left_out_before), std::mem::take(&mut self.given_up_before));
        if !whole {
            self.left_out = self.left_out.with(left_out, u64::max);
            self.given_up = self.given_up.and(given_up);
        }
    }

    /// Whether anything was left out in this round.
    pub const fn any(&self) -> bool {
        self.left_out.all > 0
    }

    /// Whether single copies were.
    pub const fn any_single(&self) -> bool {
        self.left_out.single > 0
    }

    /// All that is to be sent and not remembered.
    pub fn count(&self) -> Amount {
        // Until a round has found it all again, what the last one left out is the better count.
        let left_out = self.left_out.with(self.left_out_before, u64::max);
        left_out.and(self.given_up).and(self.given_up_before)
    }
}
