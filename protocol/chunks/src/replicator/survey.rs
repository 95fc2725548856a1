//! Which owners lack what is here, and whose turn it is to send it.
//!
//! Chunks are gathered on sheets, and the owners of a sheet's chunks are asked about many at a time. A
//! chunk is judged once all of them have answered: only then is it known which copies are the last, and
//! whose turn it is to send.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Replicator;
use super::calls::{Asked, Call, SheetId};
use super::holding::Holding;
use super::message::{Holds, Item};

/// Sheets about which owners are being asked before a pass stops reading.
const MAX_SHEETS: usize = 8;

/// How long each further holder waits for those before it.
const TURN: Duration = Duration::from_secs(15);

/// What owners lack of a chunk that is here, and when this node is to send it.
#[derive(Clone, Debug)]
pub(super) struct Missing {
    pub(super) chunk: ChunkId,
    pub(super) owners: Vec<NodeId>,
    pub(super) lack: Lack,
    pub(super) turn: Turn,
    /// Whether no other owner has a copy.
    pub(super) single: bool,
}

/// What an owner lacks of a chunk of so many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// All of it.
    Chunk(u64),
    /// Only references.
    References(u64),
}

impl Lack {
    /// Of the chunk.
    pub(super) const fn size(self) -> u64 {
        let (Self::Chunk(size) | Self::References(size)) = self;
        size
    }

    pub(super) const fn is_small(self) -> bool {
        self.size() <= SMALL_BYTES as u64
    }
}

/// When it is this node's turn to send what an owner lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Turn {
    /// Now, as the first that has it.
    First,
    /// Now, beside another that has it and may not know that it is to send it: the owner is asked first.
    Beside,
    /// When so many others have had theirs, one at least.
    After(u32),
}

impl Turn {
    /// Whether others are at it, who count what is lacking and send it.
    pub(super) const fn is_others(self) -> bool {
        matches!(self, Self::After(_))
    }

    pub(super) fn wait(self) -> Duration {
        match self {
            Self::First | Self::Beside => Duration::ZERO,
            Self::After(others) => TURN * others,
        }
    }
}

/// What owners said of a chunk that is here.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) chunk: ChunkId,
    size: u64,
    is_pending: bool,
    /// Owners without it.
    pub(super) lacks: Vec<NodeId>,
    /// Owners that have it with other references.
    differs: Vec<NodeId>,
    /// Owners that have it with the same.
    has: Vec<NodeId>,
}

/// Chunks, in the order in which they came, and what their owners are asked.
#[derive(Debug, Default)]
pub(super) struct Sheet {
    chunks: Vec<Found>,
    /// Which chunks each owner is asked about, with their places on the sheet.
    questions: BTreeMap<NodeId, Vec<(usize, Item)>>,
    outstanding: usize,
}

impl Sheet {
    /// An owner is to be asked about a chunk. All owners of a chunk are named one after another.
    pub(super) fn add(&mut self, owner: NodeId, holding: &Holding) {
        let Holding { chunk, size, references, pending: is_pending, .. } = *holding;
        if self.chunks.last().is_none_or(|last| last.chunk != chunk) {
            self.chunks.push(Found { chunk, size, is_pending, lacks: vec![], differs: vec![], has: vec![] });
        }
        self.questions.entry(owner).or_default().push((self.chunks.len() - 1, Item { chunk, references }));
    }

    /// Whether one more chunk might be too many for one question.
    pub(super) fn is_full(&self, max_chunks: usize) -> bool {
        self.chunks.len() >= max_chunks
    }
}

/// The sheets about which owners are being asked.
#[derive(Debug, Default)]
pub(super) struct Survey {
    sheets: BTreeMap<SheetId, Sheet>,
    last: SheetId,
}

impl Survey {
    /// Whether owners are still being asked about a sheet.
    pub(super) fn has(&self, sheet: SheetId) -> bool {
        self.sheets.contains_key(&sheet)
    }

    /// Whether nobody is being asked.
    pub(super) fn is_idle(&self) -> bool {
        self.sheets.is_empty()
    }

    /// Whether reading is to wait for answers.
    pub(super) fn is_busy(&self) -> bool {
        self.sheets.len() >= MAX_SHEETS
    }
}

impl Replicator {
    /// Asks the owners of the chunks on a sheet what they have: nobody if it is empty.
    pub(super) fn survey(&mut self, mut sheet: Sheet) -> SheetId {
        self.survey.last += 1;
        let id = self.survey.last;
        let questions = std::mem::take(&mut sheet.questions);
        sheet.outstanding = questions.len();
        if !questions.is_empty() {
            self.survey.sheets.insert(id, sheet);
        }
        for (owner, items) in questions {
            let (places, items) = items.into_iter().unzip();
            self.ask_held(owner, items, Call::Survey(Asked { sheet: id, owner, places }));
        }
        id
    }

    /// An owner said what it has of the chunks that it was asked about, or nothing.
    pub(super) fn surveyed(&mut self, now: Instant, asked: &Asked, holds: Option<Vec<Holds>>) {
        match &holds {
            None => {
                self.rounds.missed(now, asked.owner);
                self.resume.missed(asked.sheet);
            }
            // Our rings differ, and one of us is behind.
            Some(holds) if holds.contains(&Holds::NotMine) => self.rounds.unsure(now),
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
        if sheet.get().outstanding > 0 {
            return;
        }
        let mut found = sheet.remove().chunks;
        if !self.resumed_sheet(now, asked.sheet, &mut found) {
            for found in &found {
                for owner in found.lacks.iter().chain(&found.differs) {
                    if self.rings.is_mine(&found.chunk) {
                        self.rounds.found(*owner, found.is_pending);
                    }
                }
                for missing in self.judge(found) {
                    self.plan.lacks(now, &missing);
                }
            }
        }
        self.read_on();
    }

    /// What is lacking of a chunk, by what its owners said: references, and the chunk itself.
    pub(super) fn judge(&mut self, found: &Found) -> [Missing; 2] {
        let Found { chunk, size, .. } = *found;
        for owner in &found.has {
            self.plan.has(chunk, *owner);
        }
        let owners = self.rings.owners(&chunk);
        let missing = |nodes: &[NodeId], lack| {
            let still = nodes.iter().filter(|node| owners.contains(node)).copied().collect();
            Missing { chunk, owners: still, lack, turn: Turn::First, single: false }
        };
        let references = missing(&found.differs, Lack::References(size));
        let mut copies = missing(&found.lacks, Lack::Chunk(size));
        let lacks = &mut copies.owners;
        if lacks.is_empty() {
            return [references, copies];
        }
        let known = self.plan.lacking(chunk).filter(|(_, lack)| matches!(lack, Lack::Chunk(_)));
        lacks.extend(known.map(|(owner, _)| owner).filter(|owner| !found.lacks.contains(owner)));
        let me = self.config.node;
        // Whether another is expected to have it, and so to send it before this node does.
        let has = |owner: &&NodeId| **owner != me && !lacks.contains(owner) && self.rings.is_reachable(owner);
        copies.single = !owners.iter().any(|owner| has(&owner));
        let place = owners.iter().position(|owner| *owner == me);
        let before = &owners[..place.unwrap_or(owners.len())];
        // Who is being filled counted its disk before this came, and does not know that others lack it.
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
