//! Refills queues that overflowed. Their scans resume at the point of overflow once there is room, independently of rounds.
//!
//! Each scan reads the inventory page by page until its queue is full again. So all overflow costs one more read of the
//! inventory in total, instead of one for each time that the queue fills.
//!
//! Missing replicas that do not fit are counted meanwhile, so that health never under-reports. A new round counts them again.
//! Until that round ends, the count of the previous one still applies.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use super::dispatch::{Call, List, SheetId};
use super::holding::{Holding, Note, Page};
use super::survey::{Lack, OwnerAnswers, Sheet};
use super::{Action, Replicator};

/// The cursor of the scan that refills a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Place {
    /// The queue has not overflowed.
    #[default]
    Nowhere,
    /// The scan resumes after this chunk, or at the start, once there is room.
    Waits(Option<ChunkId>),
    /// The page after this chunk is being read or surveyed.
    Reading(Option<ChunkId>),
    /// A page could not be read, or an owner did not answer. The next round retries, with backoff.
    Failed,
}

impl Place {
    /// Starts a waiting scan, and returns its cursor.
    fn begin(&mut self) -> Option<Option<ChunkId>> {
        let Self::Waits(after) = *self else { return None };
        *self = Self::Reading(after);
        Some(after)
    }
}

/// The refill cursors of all queues.
#[derive(Debug, Default)]
pub(super) struct Resume {
    copies: Place,
    /// Whether the scan looks only for chunks with a single replica, which go first.
    single: bool,
    /// The sheet that is being surveyed, and the cursor of the next page if there is one.
    asked: Option<(SheetId, Option<ChunkId>)>,
    /// The replicas that were delivered since that survey began.
    came: BTreeSet<(ChunkId, NodeId)>,
    /// The cursors of the queues other than the repair queue.
    lists: BTreeMap<List, Place>,
}

impl Resume {
    fn place(&mut self, list: List) -> &mut Place {
        self.lists.entry(list).or_default()
    }

    /// Records that a queue overflowed after this chunk. An earlier cursor is kept.
    pub(super) fn mark_overflow(&mut self, list: List, after: Option<ChunkId>) {
        let place = self.place(list);
        if *place == Place::Nowhere {
            *place = Place::Waits(after);
        }
    }

    /// Drops the repair queue's cursor, because a listing pass finds the missing replicas again.
    pub(super) fn reset_repair_cursor(&mut self) {
        (self.copies, self.asked) = (Place::Nowhere, None);
    }

    /// Drops the other cursors, and a failed one, because a new pass finds that work again.
    pub(super) fn reset_other_cursors(&mut self) {
        self.lists.clear();
        if self.copies == Place::Failed {
            self.copies = Place::Nowhere;
        }
    }

    /// Fails the scan if an owner did not answer the survey of its sheet.
    pub(super) fn missed(&mut self, sheet: SheetId) {
        if self.asked.is_some_and(|(asked, _)| asked == sheet) {
            self.copies = Place::Failed;
        }
    }

    /// Records a delivered replica, which overrides the owner's earlier reply to the survey.
    pub(super) fn copied(&mut self, chunk: ChunkId, to: NodeId) {
        if self.asked.is_some() {
            self.came.insert((chunk, to));
        }
    }

    /// Whether a scan for overflowed replicas is open.
    pub(super) fn is_refilling(&self) -> bool {
        self.copies != Place::Nowhere
    }

    /// Whether that scan continues without a new round.
    pub(super) fn is_refill_running(&self) -> bool {
        self.is_refilling() && self.copies != Place::Failed
    }
}

impl Replicator {
    /// Resumes the scan of every queue that has room again.
    pub(super) fn resume(&mut self) {
        if Bug::FullListWaits.is_planted() {
            return;
        }
        let (any, single) = (self.plan.overflow.any(), self.plan.overflow.any_single());
        // The round must end first. Until then it is unknown which chunks have a single replica.
        if any && !self.resume.is_refilling() && self.rounds.ended && self.survey.is_idle() {
            (self.resume.copies, self.resume.single) = (Place::Waits(None), single);
        }
        if self.plan.has_room()
            && let Some(after) = self.resume.copies.begin()
        {
            self.request_page(Call::LeftOut, after);
        }
        // A running pass still adds to these queues.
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
                self.request_page(Call::Resumed(list), after);
            }
        }
    }

    /// Refills a queue from a page.
    pub(super) fn refill_queue(&mut self, now: Instant, list: List, page: Option<Page>) {
        if page.is_none() {
            self.rounds.retry_later(now);
        }
        let Place::Reading(after) = *self.resume.place(list) else { return };
        let mut note = Note::default();
        let place = take_until_full(after, page, |holding| {
            let (kept, file, mine) = (holding.kept, holding.file, self.rings.is_mine(&holding.chunk));
            match list {
                List::Collection => self.collect(holding),
                _ if self.rings.is_striped(holding) => true,
                List::Releases => mine || !file || self.release(now, holding, &mut note),
                List::Fetches => !mine || file || !kept || self.fetches.want_overflowed(now, holding.chunk),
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

    /// Surveys a page to find the missing replicas that overflowed the repair queue.
    pub(super) fn survey_overflow(&mut self, now: Instant, page: Option<Page>) {
        if page.is_none() {
            self.rounds.retry_later(now);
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
            self.refill_repair_queue(now, id, &mut []);
        }
    }

    /// Refills the repair queue from a completed survey. Returns `false` if the sheet does not belong to the refill scan.
    pub(super) fn refill_repair_queue(
        &mut self,
        now: Instant,
        sheet: SheetId,
        found: &mut [OwnerAnswers],
    ) -> bool {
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
            // A round finds the chunks that arrived meanwhile, and those whose transfers failed.
            self.rounds.retry_later(now);
        }
        true
    }

    /// Queues what this node must send now of a chunk. Returns `false` on overflow.
    fn take_up(&mut self, now: Instant, found: &OwnerAnswers) -> bool {
        let [references, copies] = self.judge(found);
        let others = copies.turn.is_others();
        self.plan.again |= others;
        if self.resume.single && !copies.single {
            return true;
        }
        self.plan.enqueue_overflowed(now, &references)
            && (others || self.plan.enqueue_overflowed(now, &copies))
    }
}

/// Passes holdings to `take` until it reports overflow. Returns the new cursor.
fn take_until_full(
    after: Option<ChunkId>,
    page: Option<Page>,
    mut take: impl FnMut(&Holding) -> bool,
) -> Place {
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

/// Counts of repair work that is not in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    /// Chunks for which an owner lacks the replica or only references.
    all: u64,
    pub(super) chunks: u64,
    /// Chunks that have a single replica.
    pub(super) single: u64,
    /// The total bytes of the missing replicas.
    pub(super) bytes: u64,
}

impl Amount {
    /// The work for one chunk that `owners` owners lack.
    pub fn of(lack: Lack, owners: usize, single: bool) -> Self {
        match lack {
            Lack::Chunk(size) => {
                let bytes = size.saturating_mul(owners as u64);
                Self { all: 1, chunks: 1, single: u64::from(single), bytes }
            }
            Lack::References(_) => Self { all: 1, ..Self::default() },
        }
    }

    /// Combines two amounts field by field.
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

/// The repair work that the current and the previous round could not keep in the queue.
#[derive(Debug, Default)]
pub(super) struct Overflow {
    /// Work that did not fit.
    left_out: Amount,
    left_out_before: Amount,
    /// Work that ran out of retries.
    given_up: Amount,
    given_up_before: Amount,
    /// Work whose receiver has no room.
    refused: Amount,
    refused_before: Amount,
}

impl Overflow {
    /// Counts work that did not fit.
    pub fn leave_out(&mut self, mut more: Amount) {
        if Bug::HealthReportsItsList.is_planted() {
            (more.chunks, more.single) = (0, 0);
        }
        self.left_out = self.left_out.and(more);
    }

    /// Counts work that ran out of retries.
    pub fn give_up(&mut self, more: Amount) {
        self.given_up = self.given_up.and(more);
    }

    /// Counts work whose receiver has no room.
    pub fn refuse(&mut self, more: Amount) {
        self.refused = self.refused.and(more);
    }

    /// Uncounts work that has now been queued.
    pub fn take_up(&mut self, one: Amount) {
        self.left_out = self.left_out.with(one, u64::saturating_sub);
        self.left_out_before = self.left_out_before.with(one, u64::saturating_sub);
    }

    /// Resets the overflow counts after a complete scan. With `single`, the scan covered only single replicas.
    pub fn found_again(&mut self, single: bool) {
        if single {
            (self.left_out.single, self.left_out_before.single) = (0, 0);
        } else {
            (self.left_out, self.left_out_before) = Default::default();
        }
    }

    /// Starts the counts of a new round, which finds the overflow again.
    pub fn begin_round(&mut self) {
        // The previous round may have been aborted.
        self.end_round(false);
        self.left_out_before = std::mem::take(&mut self.left_out);
        self.given_up_before = std::mem::take(&mut self.given_up);
        self.refused_before = std::mem::take(&mut self.refused);
    }

    /// Ends a round. Unless it was `whole`, the counts of the previous round still apply.
    pub fn end_round(&mut self, whole: bool) {
        let (left_out, given_up) =
            (std::mem::take(&mut self.left_out_before), std::mem::take(&mut self.given_up_before));
        let refused = std::mem::take(&mut self.refused_before);
        if !whole {
            self.refused = self.refused.with(refused, u64::max);
            self.left_out = self.left_out.with(left_out, u64::max);
            self.given_up = self.given_up.and(given_up);
        }
    }

    /// Whether the queue overflowed in this round.
    pub const fn any(&self) -> bool {
        self.left_out.all > 0
    }

    /// Whether the overflow includes chunks with a single replica.
    pub const fn any_single(&self) -> bool {
        self.left_out.single > 0
    }

    /// All work that this node must do and that is not in the queue.
    pub fn count(&self) -> Amount {
        // Until this round has caught up, the count of the previous round is more accurate.
        let left_out = self.left_out.with(self.left_out_before, u64::max);
        let refused = self.refused.with(self.refused_before, u64::max);
        left_out.and(refused).and(self.given_up).and(self.given_up_before)
    }
}
