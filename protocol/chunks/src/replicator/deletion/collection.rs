//! Garbage collection of pieces whose references have all ended.
//!
//! Unreferenced chunks are *collected*, one batch at a time. The reachable owners are asked first: they may know a reference
//! that has not reached this node. Only chunks for which no owner has a reference go to the store's transaction. If an owner
//! does not answer, all chunks that it was asked about stay. Dead owners are not asked or waited for.
//!
//! For shards, all reachable nodes that may hold a piece are asked. If one does not answer, all shards of the batch stay.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;

use crate::replicator::Replicator;
use crate::replicator::calls::Call;
use crate::replicator::interface::action::{Action, Event};
use crate::replicator::interface::limits::Limits;
use crate::replicator::interface::message::{Holds, without_references};
use crate::replicator::stripes::survey::{SurveyPurpose, SurveySubject};

/// The state of the current batch of garbage collection.
#[derive(Debug, Default)]
enum CollectionPhase {
    #[default]
    Nothing,
    /// The remaining candidates, and the number of outstanding replies. An owner may know a reference that this node lacks.
    Asking(BTreeSet<ChunkId>, usize),
    /// The store's transaction is running for the remaining candidates.
    Deciding,
}

/// The queue of garbage collection.
#[derive(Debug, Default)]
pub(crate) struct Collection {
    limits: Limits,
    /// The chunks that the latest pass has found.
    pub(crate) candidates: VecDeque<ChunkId>,
    batch: CollectionPhase,
}

impl Collection {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Whether the queue is at most half full.
    pub(crate) fn has_room(&self) -> bool {
        self.candidates.len() <= self.limits.garbage / 2
    }

    /// Queues a chunk whose grace period has ended. Returns `false` if the queue is full.
    pub(crate) fn candidate(&mut self, chunk: ChunkId) -> bool {
        let room = self.candidates.len() < self.limits.garbage;
        if room {
            self.candidates.push_back(chunk);
        }
        room
    }
}

impl Replicator {
    /// Starts the next batch by asking its owners for references, unless a batch is in flight.
    pub(crate) fn start_collection(&mut self) {
        let candidates = &mut self.collection.candidates;
        if !matches!(self.collection.batch, CollectionPhase::Nothing) || candidates.is_empty() {
            return;
        }
        let count = candidates.len().min(self.config.limits.chunks_per_question / 4);
        let chunks: BTreeSet<ChunkId> = candidates.drain(..count).collect();
        let mut questions: BTreeMap<NodeId, Vec<ChunkId>> = BTreeMap::new();
        let (shards, copies): (Vec<ChunkId>, Vec<ChunkId>) =
            chunks.iter().partition(|chunk| chunk.shard().is_some());
        for chunk in &copies {
            for owner in self.rings.reachable_owners(chunk) {
                questions.entry(owner).or_default().push(*chunk);
            }
        }
        self.collection.batch =
            CollectionPhase::Asking(chunks, questions.len() + usize::from(!shards.is_empty()));
        if !shards.is_empty() {
            self.survey_stripes(
                SurveyPurpose::Collection,
                shards.into_iter().map(SurveySubject::of).collect(),
            );
        }
        for (owner, chunks) in questions {
            self.ask_held(owner, without_references(&chunks), Call::OwnerReferences(chunks));
        }
        self.collect_if_answered();
    }

    /// Handles an owner's reply, and keeps the chunks for which the owner knows a reference.
    pub(crate) fn handle_owner_references(&mut self, asked: &[ChunkId], holds: Option<Vec<Holds>>) {
        let CollectionPhase::Asking(chunks, outstanding) = &mut self.collection.batch else { return };
        *outstanding -= 1;
        // The request carried no references, so `Holds::Other` means that the owner has some.
        // An owner that does not answer may have a reference to any of the chunks.
        let holds = holds.unwrap_or_else(|| vec![Holds::Other; asked.len()]);
        for (chunk, _) in asked.iter().zip(holds).filter(|(_, holds)| *holds == Holds::Other) {
            chunks.remove(chunk);
        }
        self.collect_if_answered();
    }

    /// Handles the survey of the batch's shards, and keeps the shards of the `kept` chunks.
    pub(crate) fn handle_stripe_references(&mut self, kept: &BTreeSet<ChunkId>) {
        let CollectionPhase::Asking(chunks, outstanding) = &mut self.collection.batch else { return };
        *outstanding -= 1;
        chunks.retain(|chunk| chunk.shard().is_none() || !kept.contains(&chunk.whole()));
        self.collect_if_answered();
    }

    /// Passes the remaining candidates to the store once all owners have answered.
    fn collect_if_answered(&mut self) {
        let CollectionPhase::Asking(chunks, 0) = &mut self.collection.batch else { return };
        let chunks: Vec<ChunkId> = std::mem::take(chunks).into_iter().collect();
        if chunks.is_empty() {
            self.collection.batch = CollectionPhase::Nothing;
            return;
        }
        self.collection.batch = CollectionPhase::Deciding;
        self.act(Call::Collect(chunks.clone()), |id| Action::Collect { id, chunks });
    }

    /// Ends the batch. The store has examined `decided`, and deleted `chunks` of them.
    pub(crate) fn handle_collected(&mut self, decided: &[ChunkId], chunks: u64, bytes: u64) {
        debug_assert!(matches!(self.collection.batch, CollectionPhase::Deciding), "two collections overlap");
        self.collection.batch = CollectionPhase::Nothing;
        self.releases.collected(decided);
        if chunks > 0 {
            self.events.push_back(Event::Collected { chunks, bytes });
        }
    }
}
