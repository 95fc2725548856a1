//! Surveys of copies: which owners lack the local chunks, and which holder sends each one first.
//!
//! Chunks are batched in *sheets*, and each owner gets one request per sheet. A chunk is evaluated once all its owners have
//! answered. Only then is it known whether it has a single replica, and which holder sends first.
//!
//! Former owners keep their copies until the new owners have them. So they are asked about each chunk that no other owner has.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::{Call, DEADLINE, SheetId, SheetQuestion};
use crate::replicator::interface::holding::Holding;
use crate::replicator::interface::message::{Answer, Holds, Item, Question};

/// The number of outstanding sheets at which a pass pauses.
const MAX_SHEETS: usize = 8;

/// How long a holder waits for each holder ahead of it.
const TURN: Duration = Duration::from_secs(15);

/// What some owners lack of a local chunk, and when this node sends it.
#[derive(Clone, Debug)]
pub(crate) struct MissingCopies {
    pub(crate) chunk: ChunkId,
    pub(crate) owners: Vec<NodeId>,
    /// Those of the owners that only stand in for an absent member.
    pub(crate) stand_ins: Vec<NodeId>,
    pub(crate) lack: Lack,
    pub(crate) turn: Turn,
    /// Whether no other node is known to have a copy.
    pub(crate) single: bool,
}

/// What an owner lacks, with the size of the chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// The replica itself.
    Chunk(u64),
    /// Only references.
    References(u64),
}

impl Lack {
    /// The size of the chunk in bytes.
    pub(crate) const fn size(self) -> u64 {
        let (Self::Chunk(size) | Self::References(size)) = self;
        size
    }

    pub(crate) const fn is_small(self) -> bool {
        self.size() <= SMALL_BYTES as u64
    }
}

/// This node's position among the holders that could send a missing replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    /// This node is the first holder, and sends at once.
    First,
    /// An earlier holder may not know that it should send. This node checks with the owner, and then sends at once.
    Beside,
    /// This node waits for the turns of this many earlier holders, at least one.
    After(u32),
}

impl Turn {
    /// Whether an earlier holder is responsible for counting and sending the replica.
    pub(crate) const fn is_others(self) -> bool {
        matches!(self, Self::After(_))
    }

    pub(crate) fn wait(self) -> Duration {
        match self {
            Self::First | Self::Beside => Duration::ZERO,
            Self::After(others) => TURN * others,
        }
    }
}

/// The owners' replies about one local chunk.
#[derive(Clone, Debug)]
pub(crate) struct OwnerAnswers {
    pub(crate) chunk: ChunkId,
    size: u64,
    is_pending: bool,
    /// The owners that lack the chunk.
    pub(crate) lacks: Vec<NodeId>,
    /// The owners that have it with different references.
    differs: Vec<NodeId>,
    /// The owners that have it with the same references.
    has: Vec<NodeId>,
    /// Whether a node that is no owner has it.
    is_on_former_owner: bool,
}

/// A batch of chunks in scan order, with the request for each of their owners.
#[derive(Debug, Default)]
pub(crate) struct Sheet {
    chunks: Vec<OwnerAnswers>,
    /// The chunks to ask each owner about, with their indexes in `chunks`.
    questions: BTreeMap<NodeId, Vec<(usize, Item)>>,
    outstanding: usize,
}

impl Sheet {
    /// Adds a chunk to an owner's request. The calls for one chunk must be consecutive.
    pub(crate) fn add(&mut self, owner: NodeId, holding: &Holding) {
        let Holding { chunk, size, references, pending: is_pending, .. } = *holding;
        if self.chunks.last().is_none_or(|last| last.chunk != chunk) {
            self.chunks.push(OwnerAnswers {
                chunk,
                size,
                is_pending,
                lacks: vec![],
                differs: vec![],
                has: vec![],
                is_on_former_owner: false,
            });
        }
        self.questions.entry(owner).or_default().push((self.chunks.len() - 1, Item { chunk, references }));
    }

    /// Whether one more chunk might be too many for one question.
    pub(crate) fn is_full(&self, max_chunks: usize) -> bool {
        self.chunks.len() >= max_chunks
    }
}

/// The sheets that have outstanding requests.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    sheets: BTreeMap<SheetId, Sheet>,
    last: SheetId,
}

impl Survey {
    /// Whether a sheet has outstanding requests.
    pub(crate) fn has(&self, sheet: SheetId) -> bool {
        self.sheets.contains_key(&sheet)
    }

    /// Whether no request is outstanding.
    pub(crate) fn is_idle(&self) -> bool {
        self.sheets.is_empty()
    }

    /// Whether the pass must pause until surveys complete.
    pub(crate) fn is_busy(&self) -> bool {
        self.sheets.len() >= MAX_SHEETS
    }
}

impl Replicator {
    /// Sends the requests of a sheet to the owners. An empty sheet sends none.
    pub(crate) fn survey(&mut self, mut sheet: Sheet) -> SheetId {
        self.survey.last += 1;
        let id = self.survey.last;
        let questions = std::mem::take(&mut sheet.questions);
        sheet.outstanding = questions.len();
        if !questions.is_empty() {
            self.survey.sheets.insert(id, sheet);
        }
        for (owner, items) in questions {
            let (places, items) = items.into_iter().unzip();
            self.ask_held(owner, items, Call::Survey(SheetQuestion { sheet: id, owner, places }));
        }
        id
    }

    /// Handles an owner's reply to a survey; `None` means that the request failed.
    pub(crate) fn handle_survey(&mut self, now: Instant, asked: &SheetQuestion, holds: Option<Vec<Holds>>) {
        match &holds {
            None => {
                self.rounds.missed(now, asked.owner);
                self.refill.missed(asked.sheet);
            }
            // The two nodes have different rings, so one of them is stale.
            Some(holds) if holds.contains(&Holds::NotMine) => self.rounds.mark_unsure(now),
            Some(_) => {}
        }
        let Entry::Occupied(mut sheet) = self.survey.sheets.entry(asked.sheet) else { return };
        for (place, holds) in asked.places.iter().zip(holds.unwrap_or_default()) {
            let found = &mut sheet.get_mut().chunks[*place];
            match holds {
                Holds::Lacks => found.lacks.push(asked.owner),
                Holds::Other => found.differs.push(asked.owner),
                Holds::Same => found.has.push(asked.owner),
                Holds::NotMine => {}
            }
        }
        sheet.get_mut().outstanding -= 1;
        if sheet.get().outstanding == 0 {
            let sheet = sheet.remove();
            self.ask_former_owners(now, asked.sheet, sheet);
        }
    }

    fn ask_former_owners(&mut self, now: Instant, id: SheetId, mut sheet: Sheet) {
        let mut questions = BTreeMap::<NodeId, Vec<usize>>::new();
        for (place, found) in sheet.chunks.iter().enumerate().filter(|(_, found)| !found.lacks.is_empty()) {
            let owners = self.rings.reachable_owners(&found.chunk);
            if owners.iter().all(|owner| found.lacks.contains(owner)) {
                let holders = self.rings.possible_holders(&found.chunk, Redundancy::Copies);
                // Repair of these chunks is urgent, and must not wait for a timeout.
                for node in
                    holders.into_iter().filter(|node| !owners.contains(node) && self.rings.is_well(node))
                {
                    questions.entry(node).or_default().push(place);
                }
            }
        }
        if questions.is_empty() {
            return self.finish_survey(now, id, sheet.chunks);
        }
        sheet.outstanding = questions.len();
        for (owner, places) in questions {
            let question = Question::Pieces(places.iter().map(|place| sheet.chunks[*place].chunk).collect());
            self.ask(
                owner,
                question,
                DEADLINE,
                Call::FormerOwner(SheetQuestion { sheet: id, owner, places }),
            );
        }
        self.survey.sheets.insert(id, sheet);
    }

    /// Handles a former owner's reply. One that fails counts as having no copy.
    pub(crate) fn handle_former_owner(
        &mut self,
        now: Instant,
        asked: &SheetQuestion,
        answer: Option<Answer>,
    ) {
        let Entry::Occupied(mut sheet) = self.survey.sheets.entry(asked.sheet) else { return };
        if let Some(Answer::Pieces(report)) = answer {
            for (place, pieces) in asked.places.iter().zip(report.pieces) {
                let has_copy = pieces.iter().any(|piece| piece.shard.is_none() && piece.kept);
                sheet.get_mut().chunks[*place].is_on_former_owner |= has_copy;
            }
        }
        sheet.get_mut().outstanding -= 1;
        if sheet.get().outstanding == 0 {
            let found = sheet.remove().chunks;
            self.finish_survey(now, asked.sheet, found);
        }
    }

    fn finish_survey(&mut self, now: Instant, sheet: SheetId, mut found: Vec<OwnerAnswers>) {
        if !self.refill_repair_queue(now, sheet, &mut found) {
            for found in &found {
                for owner in found.lacks.iter().chain(&found.differs) {
                    if self.rings.is_mine(&found.chunk) {
                        self.rounds.found(*owner, found.is_pending);
                    }
                }
                for missing in self.judge(found) {
                    self.repair_queue.enqueue(now, &missing);
                }
            }
        }
        self.continue_pass();
    }

    /// Derives the repair work for a chunk from the owners' replies: missing references, and missing replicas.
    pub(crate) fn judge(&mut self, found: &OwnerAnswers) -> [MissingCopies; 2] {
        let OwnerAnswers { chunk, size, .. } = *found;
        for owner in &found.has {
            self.repair_queue.drop_waiting(chunk, *owner);
        }
        let owners = self.rings.owners(&chunk);
        let missing = |nodes: &[NodeId], lack| {
            let still = nodes.iter().filter(|node| owners.contains(node)).copied().collect();
            MissingCopies {
                chunk,
                owners: still,
                stand_ins: Vec::new(),
                lack,
                turn: Turn::First,
                single: false,
            }
        };
        let references = missing(&found.differs, Lack::References(size));
        let mut copies = missing(&found.lacks, Lack::Chunk(size));
        let lacks = &mut copies.owners;
        if lacks.is_empty() {
            return [references, copies];
        }
        let known = self.repair_queue.lacking(chunk).filter(|(_, lack)| matches!(lack, Lack::Chunk(_)));
        lacks.extend(known.map(|(owner, _)| owner).filter(|owner| !found.lacks.contains(owner)));
        copies.stand_ins =
            lacks.iter().copied().filter(|owner| self.rings.is_foreign(&chunk, owner)).collect();
        let me = self.config.node;
        // Whether another owner is expected to hold the chunk, and so could send it.
        let has = |owner: &&NodeId| **owner != me && !lacks.contains(owner) && self.rings.is_reachable(owner);
        copies.single = !found.is_on_former_owner && !owners.iter().any(|owner| has(&owner));
        let place = owners.iter().position(|owner| *owner == me);
        let before = &owners[..place.unwrap_or(owners.len())];
        // A node that is being filled counted its disk before this chunk arrived, and does not know that others lack it.
        let knows = |owner: &&NodeId| !self.rounds.filled.contains(owner);
        let strays = if place.is_none() { self.rings.strays_before(&chunk, 3) } else { 0 };
        copies.turn = match before.iter().filter(has).filter(knows).count() + strays {
            0 if before.iter().any(|owner| has(&owner)) => Turn::Beside,
            0 => Turn::First,
            others => Turn::After(others as u32),
        };
        [references, copies]
    }
}
