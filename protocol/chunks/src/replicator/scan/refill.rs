//! Refills queues that overflowed. Their scans resume at the point of overflow once there is room, independently of rounds.
//!
//! Each scan reads the inventory page by page until its queue is full again. So all overflow costs one more read of the
//! inventory in total, instead of one for each time that the queue fills.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::{Call, QueueKind, SheetId};
use crate::replicator::copies::survey::{OwnerAnswers, Sheet};
use crate::replicator::interface::action::Action;
use crate::replicator::interface::holding::{Holding, Note, Page};

/// The cursor of the scan that refills a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RefillCursor {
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

impl RefillCursor {
    /// Starts a waiting scan, and returns its cursor.
    fn begin(&mut self) -> Option<Option<ChunkId>> {
        let Self::Waits(after) = *self else { return None };
        *self = Self::Reading(after);
        Some(after)
    }
}

/// The refill cursors of all queues.
#[derive(Debug, Default)]
pub(crate) struct RefillScans {
    copies: RefillCursor,
    /// Whether the scan looks only for chunks with a single replica, which go first.
    single: bool,
    /// The sheet that is being surveyed, and the cursor of the next page if there is one.
    asked: Option<(SheetId, Option<ChunkId>)>,
    /// The replicas that were delivered since that survey began.
    came: BTreeSet<(ChunkId, NodeId)>,
    /// The cursors of the queues other than the repair queue.
    lists: BTreeMap<QueueKind, RefillCursor>,
}

impl RefillScans {
    fn place(&mut self, list: QueueKind) -> &mut RefillCursor {
        self.lists.entry(list).or_default()
    }

    /// Records that a queue overflowed after this chunk. An earlier cursor is kept.
    pub(crate) fn mark_overflow(&mut self, list: QueueKind, after: Option<ChunkId>) {
        let place = self.place(list);
        if *place == RefillCursor::Nowhere {
            *place = RefillCursor::Waits(after);
        }
    }

    /// Drops the repair queue's cursor, because a listing pass finds the missing replicas again.
    pub(crate) fn reset_repair_cursor(&mut self) {
        (self.copies, self.asked) = (RefillCursor::Nowhere, None);
    }

    /// Drops the other cursors, and a failed one, because a new pass finds that work again.
    pub(crate) fn reset_other_cursors(&mut self) {
        self.lists.clear();
        if self.copies == RefillCursor::Failed {
            self.copies = RefillCursor::Nowhere;
        }
    }

    /// Fails the scan if an owner did not answer the survey of its sheet.
    pub(crate) fn missed(&mut self, sheet: SheetId) {
        if self.asked.is_some_and(|(asked, _)| asked == sheet) {
            self.copies = RefillCursor::Failed;
        }
    }

    /// Records a delivered replica, which overrides the owner's earlier reply to the survey.
    pub(crate) fn copied(&mut self, chunk: ChunkId, to: NodeId) {
        if self.asked.is_some() {
            self.came.insert((chunk, to));
        }
    }

    /// Whether a scan for overflowed replicas is open.
    pub(crate) fn is_refilling(&self) -> bool {
        self.copies != RefillCursor::Nowhere
    }

    /// Whether that scan continues without a new round.
    pub(crate) fn is_refill_running(&self) -> bool {
        self.is_refilling() && self.copies != RefillCursor::Failed
    }
}

impl Replicator {
    /// Resumes the scan of every queue that has room again.
    pub(crate) fn refill_queues(&mut self) {
        if Bug::FullListWaits.is_planted() {
            return;
        }
        let any = self.repair_queue.overflow.any();
        let single = self.repair_queue.overflow.any_single();
        // The round must end first. Until then it is unknown which chunks have a single replica.
        if any && !self.refill.is_refilling() && self.rounds.ended && self.survey.is_idle() {
            (self.refill.copies, self.refill.single) = (RefillCursor::Waits(None), single);
        }
        if self.repair_queue.has_room()
            && let Some(after) = self.refill.copies.begin()
        {
            self.request_page(Call::LeftOut, after);
        }
        // A running pass still adds to these queues.
        if self.rounds.is_reading() {
            return;
        }
        let lists = [
            (QueueKind::Collection, self.collection.has_room()),
            (QueueKind::Releases, self.releases.has_room()),
            (QueueKind::Fetches, self.fetches.has_room()),
        ];
        for (list, has_room) in lists {
            if has_room && let Some(after) = self.refill.place(list).begin() {
                self.request_page(Call::Resumed(list), after);
            }
        }
    }

    /// Refills a queue from a page.
    pub(crate) fn refill_queue(&mut self, now: Instant, list: QueueKind, page: Option<Page>) {
        if page.is_none() {
            self.rounds.retry_later(now);
        }
        let RefillCursor::Reading(after) = *self.refill.place(list) else { return };
        let mut note = Note::default();
        let place = take_until_full(after, page, |holding| {
            let kept = holding.kept;
            let file = holding.file;
            let mine = self.rings.is_mine(&holding.chunk);
            match list {
                QueueKind::Collection => self.queue_garbage(holding),
                _ if self.rings.is_striped(holding) => true,
                QueueKind::Releases => mine || !file || self.queue_surplus(now, holding, &mut note),
                QueueKind::Fetches => {
                    !mine || file || !kept || self.fetches.want_overflowed(now, holding.chunk)
                }
            }
        });
        *self.refill.place(list) = place;
        if list == QueueKind::Fetches && place == RefillCursor::Nowhere {
            self.fetches.found_again();
        }
        if !note.is_empty() {
            self.actions.push_back(Action::Note(note));
        }
    }

    /// Surveys a page to find the missing replicas that overflowed the repair queue.
    pub(crate) fn survey_overflow(&mut self, now: Instant, page: Option<Page>) {
        if page.is_none() {
            self.rounds.retry_later(now);
        }
        let RefillCursor::Reading(_) = self.refill.copies else { return };
        let Some(page) = page else {
            self.refill.copies = RefillCursor::Failed;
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
        self.refill.came.clear();
        self.refill.asked = Some((id, next));
        if !self.survey.has(id) {
            self.refill_repair_queue(now, id, &mut []);
        }
    }

    /// Refills the repair queue from a completed survey. Returns `false` if the sheet does not belong to the refill scan.
    pub(crate) fn refill_repair_queue(
        &mut self,
        now: Instant,
        sheet: SheetId,
        found: &mut [OwnerAnswers],
    ) -> bool {
        let Some((_, next)) = self.refill.asked.take_if(|(asked, _)| *asked == sheet) else { return false };
        let RefillCursor::Reading(mut after) = self.refill.copies else { return true };
        for one in found {
            one.lacks.retain(|owner| !self.refill.came.contains(&(one.chunk, *owner)));
            if !self.take_up(now, one) {
                self.refill.copies = RefillCursor::Waits(after);
                return true;
            }
            after = Some(one.chunk);
        }
        if next.is_some() {
            self.refill.copies = RefillCursor::Waits(next);
            return true;
        }
        self.repair_queue.overflow.found_again(self.refill.single);
        self.refill.copies =
            if self.refill.single { RefillCursor::Waits(None) } else { RefillCursor::Nowhere };
        if !std::mem::take(&mut self.refill.single) {
            // A round finds the chunks that arrived meanwhile, and those whose transfers failed.
            self.rounds.retry_later(now);
        }
        true
    }

    /// Queues what this node must send now of a chunk. Returns `false` on overflow.
    fn take_up(&mut self, now: Instant, found: &OwnerAnswers) -> bool {
        let [references, copies] = self.judge(found);
        let others = copies.turn.is_others();
        self.repair_queue.again |= others;
        if self.refill.single && !copies.single {
            return true;
        }
        self.repair_queue.enqueue_overflowed(now, &references)
            && (others || self.repair_queue.enqueue_overflowed(now, &copies))
    }
}

/// Passes holdings to `take` until it reports overflow. Returns the new cursor.
fn take_until_full(
    after: Option<ChunkId>,
    page: Option<Page>,
    mut take: impl FnMut(&Holding) -> bool,
) -> RefillCursor {
    let Some(page) = page else { return RefillCursor::Failed };
    let mut before = after;
    for holding in &page.holdings {
        if !take(holding) {
            return RefillCursor::Waits(before);
        }
        before = Some(holding.chunk);
    }
    if page.more { RefillCursor::Waits(before) } else { RefillCursor::Nowhere }
}
