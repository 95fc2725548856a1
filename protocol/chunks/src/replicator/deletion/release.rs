//! Deletion of surplus copies. [Stripe jobs](crate::replicator::stripes::jobs) delete the surplus pieces of coded chunks.
//!
//! A surplus copy is *released* after its grace period, in batches. This node sends the copy's references to all N owners in
//! parallel, and asks each for a promise. Once all have promised, the store checks the claim in a transaction. A change of
//! owners, a refusal or a restart aborts the attempt, and a later pass finds the copy again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use crate::replicator::Replicator;
use crate::replicator::calls::{Batch, Call, VOUCH_DEADLINE};
use crate::replicator::interface::action::{Action, Event};
use crate::replicator::interface::limits::Limits;
use crate::replicator::interface::message::{Answer, MAX_DOTS, Question, Vouch};
use crate::replicator::rules::{Claim, KeepReason};

/// The maximum bytes in a batch of releases. Owners hash all of them before they answer.
const MAX_BATCH_BYTES: u64 = 32 << 20;

#[derive(Debug)]
enum State {
    /// The references are being read.
    Reading,
    /// The owners are being asked.
    Asking { claim: Claim, outstanding: BTreeMap<NodeId, usize> },
    /// The store's transaction is running.
    Releasing,
}

/// The surplus copies that are queued for release or being released.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    limits: Limits,
    /// The queued copies, with their sizes.
    candidates: VecDeque<(ChunkId, u64)>,
    known: BTreeSet<ChunkId>,
    /// The queued or active copies that the latest pass has counted so far.
    pub(crate) counted: BTreeSet<ChunkId>,
    under_way: BTreeMap<ChunkId, State>,
    batch: Batch,
    /// Whether a release was refused, so that another pass should follow soon.
    pub(crate) again: bool,
    /// The claims of earlier attempts. Only [`Bug::StalePromises`] uses them.
    old: BTreeMap<ChunkId, Claim>,
}

impl Releases {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Queues a surplus copy for release. Returns `false` if the queue is full.
    pub(crate) fn candidate(&mut self, chunk: ChunkId, size: u64) -> bool {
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

    /// Whether the queue is at most half full.
    pub(crate) fn has_room(&self) -> bool {
        self.known.len() <= self.limits.releases / 2
    }

    /// Aborts all releases after a change of owners, except those that the store is already executing.
    pub(crate) fn abort_all(&mut self) {
        self.candidates.clear();
        self.batch += 1;
        self.under_way.retain(|_, state| matches!(state, State::Releasing));
        self.known = self.under_way.keys().copied().collect();
        self.counted.retain(|chunk| self.known.contains(chunk));
    }

    /// Takes the references of a copy, and returns the requests for each of its `owners`, split to fit into messages. If
    /// `dots` is `None`, no owner is asked and the copy is kept.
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
            self.abort(&chunk);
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

    /// Records an owner's reply to one request. Returns the claim once all owners have promised.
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
            // The planted bug ignores the refusal, and reuses these promises in the next attempt.
            if outstanding.values().all(|left| *left == 0) || !vouched {
                let claim = claim.clone();
                self.abort(&chunk);
                self.old.insert(chunk, claim);
            }
        } else if !vouched {
            self.abort(&chunk);
        }
        None
    }

    /// Ends a release after the store's decision. Returns whether the latest pass had counted the copy.
    pub(crate) fn released(&mut self, chunk: &ChunkId, done: bool) -> bool {
        self.again |= !done;
        self.forget(chunk)
    }

    /// Forgets chunks that went to garbage collection. A chunk that is stored again must get a new grace period.
    pub(crate) fn collected(&mut self, chunks: &[ChunkId]) {
        for chunk in chunks {
            if !matches!(self.under_way.get(chunk), Some(State::Releasing)) {
                self.forget(chunk);
            }
        }
        self.candidates.retain(|(chunk, _)| self.known.contains(chunk));
    }

    /// Aborts the release of a copy, and requests a retry.
    fn abort(&mut self, chunk: &ChunkId) {
        self.forget(chunk);
        self.again = true;
    }

    /// Removes a copy from all sets. Returns whether the latest pass had counted it.
    fn forget(&mut self, chunk: &ChunkId) -> bool {
        self.under_way.remove(chunk);
        self.known.remove(chunk);
        self.counted.remove(chunk)
    }
}

impl Replicator {
    /// Starts the next batch of releases by reading its references, unless a batch is in flight.
    pub(crate) fn start_releases(&mut self) {
        let releases = &mut self.releases;
        if !releases.under_way.is_empty() || releases.candidates.is_empty() {
            return;
        }
        debug_assert!(releases.known.len() == releases.candidates.len(), "the release queue is out of sync");
        let mut chunks = Vec::new();
        let mut bytes = 0;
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

    /// Asks for promises once the references of a batch are read. The requests are grouped by owner.
    pub(crate) fn ask_for_promises(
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
            for some in bundles(vouches, self.config.limits.chunks_per_question) {
                let call = Call::Vouch(batch, some.iter().map(|vouch| vouch.chunk).collect(), owner);
                self.ask(owner, Question::VouchAll(some), VOUCH_DEADLINE, call);
            }
        }
    }

    /// Handles an owner's reply to a request for promises. A failed request counts as a refusal.
    pub(crate) fn handle_promises(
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
            Some(Answer::VouchedAll(given)) => given,
            _ => Vec::new(),
        };
        for (at, chunk) in chunks.iter().enumerate() {
            if let Some(claim) = self.releases.answered(*chunk, owner, given.get(at) == Some(&true)) {
                self.act(Call::Release(*chunk), |id| Action::Release { id, claim });
            }
        }
    }

    pub(crate) fn handle_released(&mut self, now: Instant, chunk: ChunkId, result: Result<u64, KeepReason>) {
        let counted = self.releases.released(&chunk, result.is_ok());
        match result {
            Ok(bytes) => {
                self.pass.released(counted);
                self.uncount_foreign(&chunk, bytes);
                self.rounds.progress();
                self.events.push_back(Event::Released { chunk, bytes });
            }
            // Schedule a pass for when this node's own promise has expired. Nothing else would trigger one then.
            Err(KeepReason::Promised) => self.rounds.schedule_paced(now, now + self.config.promise),
            Err(_) => {}
        }
    }
}

/// Packs requests into messages of at most `max_chunks` chunks and [`MAX_DOTS`] references.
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
