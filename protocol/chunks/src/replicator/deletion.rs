//! Copies on their way out: superfluous ones, and chunks whose references have all ended.
//!
//! A copy is to be *released* once it has been superfluous for its grace. Some go at a time: all N owners of each are asked
//! at once, with the references; when all have vouched, the claim goes to the store, whose transaction decides.
//! Nothing here survives a change of owners, a refusal or the process: a copy that could not be
//! released is a candidate again in a later pass.
//!
//! Chunks without references are *collected*, one batch at a time: its owners are asked first, for a reference that this
//! node missed may be on its way to it, and only what none of them refers to is left to the store to decide. An owner that
//! does not answer keeps all that it was asked about.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::level::PROMISES;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::calls::{Batch, Call};
use super::message::{Answer, Holds, MAX_DOTS, Question, Vouch, without_references};
use super::rules::Claim;
use super::stripes::{Purpose, Subject};
use super::{Action, Event, Limits, Replicator, VOUCH_DEADLINE};

/// The bytes of the copies that are released at a time: owners hash them before they answer.
const MAX_BATCH_BYTES: u64 = 32 << 20;

#[derive(Debug)]
enum State {
    /// The references are being read.
    Reading,
    /// The owners are being asked.
    Asking { claim: Claim, outstanding: BTreeMap<NodeId, usize> },
    /// The store decides.
    Releasing,
}

/// The copies that are on their way out.
#[derive(Debug, Default)]
pub(super) struct Releases {
    limits: Limits,
    /// With their bytes.
    candidates: VecDeque<(ChunkId, u64)>,
    known: BTreeSet<ChunkId>,
    /// Those of them that the last pass over the disk has counted so far.
    pub(super) counted: BTreeSet<ChunkId>,
    under_way: BTreeMap<ChunkId, State>,
    batch: Batch,
    /// Some were refused: look again soon.
    pub(super) again: bool,
    /// With [`Bug::StalePromises`]: earlier attempts.
    old: BTreeMap<ChunkId, Claim>,
}

impl Releases {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// A copy may go, if its owners vouch for theirs. Whether there was room for it.
    pub(super) fn candidate(&mut self, chunk: ChunkId, size: u64) -> bool {
        if !self.known.contains(&chunk) {
            if self.known.len() >= self.limits.releases {
                return false;
            }
            self.known.insert(chunk);
            self.candidates.push_back((chunk, size));
        }
        self.counted.insert(chunk);
        true
    }

    /// Whether there is room for more than a few.
    pub(super) fn has_room(&self) -> bool {
        self.known.len() <= self.limits.releases / 2
    }

    /// The owners changed: all is void but what the store decides on already.
    pub(super) fn void(&mut self) {
        self.candidates.clear();
        self.batch += 1;
        self.under_way.retain(|_, state| matches!(state, State::Releasing));
        self.known = self.under_way.keys().copied().collect();
        self.counted.retain(|chunk| self.known.contains(chunk));
    }

    /// The references of a copy were read: what each of its `owners` is to be asked, in parts that fit one question.
    /// Without references (`None`) nobody is asked, and the copy stays.
    fn references(
        &mut self,
        now: Instant,
        chunk: ChunkId,
        dots: Option<Vec<Dot>>,
        owners: &[NodeId],
        period: Duration,
    ) -> Vec<Vouch> {
        if !matches!(self.under_way.get(&chunk), Some(State::Reading)) {
            return Vec::new();
        }
        let Some(mut dots) = dots else {
            self.drop(&chunk);
            return Vec::new();
        };
        if Bug::ReferencesLeftBehind.is_planted() {
            dots.clear();
        }
        let mut vouches: Vec<Vouch> =
            dots.chunks(MAX_DOTS).map(|part| Vouch::new(chunk, part.to_vec(), period)).collect();
        if vouches.is_empty() {
            vouches.push(Vouch::new(chunk, Vec::new(), period));
        }
        let mut claim = Claim {
            chunk,
            asked_at: now,
            period,
            owners: owners.iter().copied().collect(),
            promises: BTreeSet::new(),
            references: dots.into_iter().collect(),
            shards: Vec::new(),
        };
        if let Some(old) = self.old.remove(&chunk).filter(|old| old.owners == claim.owners) {
            (claim.promises, claim.asked_at) = (old.promises, old.asked_at);
        }
        let outstanding = owners.iter().map(|owner| (*owner, vouches.len())).collect();
        self.under_way.insert(chunk, State::Asking { claim, outstanding });
        vouches
    }

    /// An owner answered one question about a copy; the claim, once all have vouched.
    fn answered(&mut self, chunk: ChunkId, owner: NodeId, vouched: bool) -> Option<Claim> {
        let Some(State::Asking { claim, outstanding }) = self.under_way.get_mut(&chunk) else { return None };
        let left = outstanding.get_mut(&owner)?;
        *left = left.saturating_sub(1);
        if vouched && *left == 0 {
            claim.promises.insert(owner);
        }
        if Bug::SurplusCounted.is_planted() {
            claim.promises.clone_from(&claim.owners);
        }
        if claim.promises == claim.owners {
            let claim = claim.clone();
            self.under_way.insert(chunk, State::Releasing);
            return Some(claim);
        }
        if Bug::StalePromises.is_planted() {
            // As if the refusal would not matter: what was given is kept for the next attempt.
            if outstanding.values().all(|left| *left == 0) || !vouched {
                let claim = claim.clone();
                self.drop(&chunk);
                self.old.insert(chunk, claim);
            }
        } else if !vouched {
            self.drop(&chunk);
        }
        None
    }

    /// The store decided. Whether the last pass had counted the copy already.
    pub(super) fn released(&mut self, chunk: &ChunkId, done: bool) -> bool {
        self.again |= !done;
        self.forget(chunk)
    }

    /// These copies were deleted because nothing refers to them. One that is stored again has a grace of its own.
    pub(super) fn collected(&mut self, chunks: &[ChunkId]) {
        for chunk in chunks {
            if !matches!(self.under_way.get(chunk), Some(State::Releasing)) {
                self.forget(chunk);
            }
        }
        self.candidates.retain(|(chunk, _)| self.known.contains(chunk));
    }

    /// It was refused.
    fn drop(&mut self, chunk: &ChunkId) {
        self.forget(chunk);
        self.again = true;
    }

    /// Whether the last pass had counted the copy already.
    fn forget(&mut self, chunk: &ChunkId) -> bool {
        self.under_way.remove(chunk);
        self.known.remove(chunk);
        self.counted.remove(chunk)
    }
}

impl Replicator {
    /// Begins with the next superfluous copies once the last are through: their references are read.
    pub(super) fn release_some(&mut self) {
        let releases = &mut self.releases;
        if !releases.under_way.is_empty() || releases.candidates.is_empty() {
            return;
        }
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        while chunks.len() < releases.limits.release_batch
            && let Some((chunk, size)) =
                releases.candidates.pop_front_if(|(_, size)| bytes == 0 || bytes + *size <= MAX_BATCH_BYTES)
        {
            bytes += size;
            releases.under_way.insert(chunk, State::Reading);
            chunks.push(chunk);
        }
        releases.batch += 1;
        self.act(Call::References(self.releases.batch, chunks.clone()), |id| Action::References {
            id,
            chunks,
        });
    }

    /// The references of these copies were read: each owner is asked about all of its own together.
    pub(super) fn ask_for_promises(
        &mut self,
        now: Instant,
        batch: Batch,
        chunks: Vec<ChunkId>,
        references: Vec<Option<Vec<Dot>>>,
    ) {
        if batch != self.releases.batch {
            return;
        }
        let mut questions: BTreeMap<NodeId, Vec<Vouch>> = BTreeMap::new();
        for (chunk, dots) in chunks.into_iter().zip(references.into_iter().chain(std::iter::repeat(None))) {
            let owners = self.rings.present_owners(&chunk);
            let enough = owners.len() >= self.rings.promises_needed() && !owners.is_empty();
            let dots = dots.filter(|_| enough && !self.rings.is_mine(&chunk));
            let vouches = self.releases.references(now, chunk, dots, &owners, self.config.promise);
            for owner in owners {
                questions.entry(owner).or_default().extend(vouches.iter().cloned());
            }
        }
        for (owner, vouches) in questions {
            if self.rings.level(&owner) < PROMISES {
                for vouch in vouches {
                    let call = Call::Vouch(batch, vec![vouch.chunk], owner);
                    self.ask(owner, Question::Vouch(vouch), VOUCH_DEADLINE, call);
                }
                continue;
            }
            for some in bundles(vouches, self.config.limits.chunks_per_question) {
                let call = Call::Vouch(batch, some.iter().map(|vouch| vouch.chunk).collect(), owner);
                self.ask(owner, Question::VouchAll(some), VOUCH_DEADLINE, call);
            }
        }
    }

    /// An owner has vouched for some of these copies, or has not answered.
    pub(super) fn vouched(
        &mut self,
        batch: Batch,
        chunks: &[ChunkId],
        owner: NodeId,
        answer: Option<Answer>,
    ) {
        if batch != self.releases.batch {
            return;
        }
        let given = match answer {
            Some(Answer::Vouched(given)) => vec![given],
            Some(Answer::VouchedAll(given)) => given,
            _ => Vec::new(),
        };
        for (at, chunk) in chunks.iter().enumerate() {
            if let Some(claim) = self.releases.answered(*chunk, owner, given.get(at) == Some(&true)) {
                self.act(Call::Release(*chunk), |id| Action::Release { id, claim });
            }
        }
    }
}

/// What goes into one question each: as many as may.
fn bundles(vouches: Vec<Vouch>, max_chunks: usize) -> Vec<Vec<Vouch>> {
    let mut bundles: Vec<Vec<Vouch>> = Vec::new();
    let mut room = 0;
    for vouch in vouches {
        match bundles.last_mut().filter(|last| last.len() < max_chunks && vouch.dots.len() <= room) {
            Some(last) => {
                room -= vouch.dots.len();
                last.push(vouch);
            }
            None => {
                room = MAX_DOTS - vouch.dots.len();
                bundles.push(vec![vouch]);
            }
        }
    }
    bundles
}

/// The batch that is being collected.
#[derive(Debug, Default)]
enum Collecting {
    #[default]
    Nothing,
    /// So many owners are still to say whether they know of a reference that this node does not.
    Asking(BTreeSet<ChunkId>, usize),
    /// The store decides about what is left.
    Deciding,
}

/// What is to be collected.
#[derive(Debug, Default)]
pub(super) struct Collection {
    limits: Limits,
    /// As the pass under way, or the last one, found them.
    pub(super) candidates: VecDeque<ChunkId>,
    batch: Collecting,
}

impl Collection {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Whether there is room for more than a few.
    pub(super) fn has_room(&self) -> bool {
        self.candidates.len() <= self.limits.garbage / 2
    }

    /// A chunk's grace is over. Whether there was room for it.
    pub(super) fn candidate(&mut self, chunk: ChunkId) -> bool {
        let room = self.candidates.len() < self.limits.garbage;
        if room {
            self.candidates.push_back(chunk);
        }
        room
    }
}

impl Replicator {
    /// Takes up the next batch, unless one is under way: its owners are asked about it.
    pub(super) fn collect_some(&mut self) {
        let candidates = &mut self.collection.candidates;
        if !matches!(self.collection.batch, Collecting::Nothing) || candidates.is_empty() {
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
        self.collection.batch = Collecting::Asking(chunks, questions.len() + usize::from(!shards.is_empty()));
        if !shards.is_empty() {
            self.survey_stripes(Purpose::Collection, shards.into_iter().map(Subject::of).collect());
        }
        for (owner, chunks) in questions {
            self.ask_held(owner, without_references(&chunks), Call::Known(chunks));
        }
        self.decide();
    }

    /// An owner said what it has, or nothing: what it knows a reference to stays.
    pub(super) fn known(&mut self, asked: &[ChunkId], holds: Option<Vec<Holds>>) {
        let Collecting::Asking(chunks, outstanding) = &mut self.collection.batch else { return };
        *outstanding -= 1;
        // Who does not answer may know one to each.
        let holds = holds.unwrap_or_else(|| vec![Holds::Other; asked.len()]);
        for (chunk, _) in asked.iter().zip(holds).filter(|(_, holds)| *holds == Holds::Other) {
            chunks.remove(chunk);
        }
        self.decide();
    }

    /// The holders of the batch's shards have answered: those of these chunks stay.
    pub(super) fn stripes_known(&mut self, kept: &BTreeSet<ChunkId>) {
        let Collecting::Asking(chunks, outstanding) = &mut self.collection.batch else { return };
        *outstanding -= 1;
        chunks.retain(|chunk| chunk.shard().is_none() || !kept.contains(&chunk.whole()));
        self.decide();
    }

    /// Once all owners have answered the store decides about what is left.
    fn decide(&mut self) {
        let Collecting::Asking(chunks, 0) = &mut self.collection.batch else { return };
        let chunks: Vec<ChunkId> = std::mem::take(chunks).into_iter().collect();
        if chunks.is_empty() {
            self.collection.batch = Collecting::Nothing;
            return;
        }
        self.collection.batch = Collecting::Deciding;
        self.act(Call::Collect(chunks.clone()), |id| Action::Collect { id, chunks });
    }

    /// The store has decided about these, and so many of them are gone.
    pub(super) fn collected(&mut self, decided: &[ChunkId], chunks: u64, bytes: u64) {
        self.collection.batch = Collecting::Nothing;
        self.releases.collected(decided);
        if chunks > 0 {
            self.events.push_back(Event::Collected { chunks, bytes });
        }
    }
}
