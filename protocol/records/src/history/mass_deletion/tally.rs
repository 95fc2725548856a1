//! Each caller's recent losses, and which of them are a mass deletion.
//!
//! S3 has no rename, so its clients copy a file and delete the original. The tally therefore also remembers what each
//! caller has written. One such copy makes up for one loss of the same content, until that caller ends the copy too.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use kepler_types::access::CallerId;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Dot, Version};

use super::THRESHOLD;
use super::loss::{ChangedFile, Loss, root_of};
use super::record::CallerDeletions;
use super::restores::Restores;
use crate::history::policy::Policies;
use crate::history::{DAY, HOUR, MINUTE, later};

/// A caller is judged once it has paused for this long, so that the first count is usually the final one.
const QUIET: Duration = Duration::from_secs(10);

/// A caller that does not pause is judged this often.
const LONGEST_WAIT: Duration = MINUTE;

/// The most memory of a tally. Beyond it, the older half of the entries is forgotten.
pub(super) const MAX_BYTES: usize = 8 << 20;

/// The memory of one entry, without its name.
pub(super) const ENTRY_BYTES: usize = 160;

/// The losses that one node has learned of within a day.
#[derive(Debug, Default)]
pub struct LossTally {
    /// By the caller's id.
    callers: BTreeMap<String, CallerTally>,
    /// The number of the last entry.
    serial: u64,
    /// At least the memory of all entries.
    bytes: usize,
    tidied_at: Option<Instant>,
}

/// What decides whether a loss counts.
#[derive(Debug)]
pub struct Exemptions {
    policies: Policies,
    restores: Restores,
    since: UnixMillis,
}

#[derive(Debug)]
struct CallerTally {
    caller: CallerId,
    losses: BTreeMap<Name, TalliedLoss>,
    /// The versions that the caller has written and not ended, by a hash of their dots.
    copies: BTreeMap<u64, (ChunkId, Arrival)>,
    /// The first and the last change since the caller was judged.
    changed: Option<(Instant, Instant)>,
}

#[derive(Debug)]
struct TalliedLoss {
    loss: Loss,
    arrival: Arrival,
    /// The copy that makes up for it.
    copy: Option<u64>,
}

/// When this node learned of an entry. A version may arrive long after it has ended.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    serial: u64,
    at: Instant,
}

impl LossTally {
    /// Takes a changed file. Taking it again changes nothing.
    pub fn observe(&mut self, now: Instant, file: &ChangedFile) {
        for past in &file.ended {
            match past.end() {
                Some(end) if end.by == past.version.by => self.end_copy(now, &past.version),
                _ => self.add_copy(now, &past.version),
            }
            if let Some((caller, loss)) = file.loss(past) {
                self.add_loss(now, caller, loss);
            }
        }
        if let Some(head) = &file.head {
            self.add_copy(now, head);
        }
    }

    /// Whether the callers must be judged and the tally tidied before it takes more.
    pub const fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// The callers to [judge](Self::judge) now.
    pub fn due(&self, now: Instant) -> Vec<CallerId> {
        let is_time =
            |(first, last)| self.is_full() || now.since(last) >= QUIET || now.since(first) >= LONGEST_WAIT;
        let is_due =
            |tally: &&CallerTally| tally.losses.len() >= THRESHOLD && tally.changed.is_some_and(is_time);
        self.callers.values().filter(is_due).map(|tally| tally.caller.clone()).collect()
    }

    /// Adds the mass deletions among a caller's losses to its record.
    pub fn judge(&mut self, caller: &CallerId, exemptions: &Exemptions, record: &mut CallerDeletions) {
        let Some(tally) = self.callers.get_mut(caller.as_str()) else { return };
        tally.changed = None;
        tally.pair();
        let unpaired =
            tally.losses.values().filter(|tallied| tallied.copy.is_none()).map(|tallied| &tallied.loss);
        let mut counted: Vec<(&Loss, UnixMillis)> =
            unpaired.filter_map(|loss| Some((loss, exemptions.undo_until(caller, loss)?))).collect();
        record.close_undone(caller, &exemptions.restores);
        counted.retain(|(loss, _)| !record.is_undone(loss.at));
        counted.sort_by_key(|(loss, _)| loss.at);
        let mut in_bulk = Vec::new();
        let mut taken = 0;
        for (first, run) in counted.windows(THRESHOLD).enumerate() {
            if run[THRESHOLD - 1].0.at <= later(run[0].0.at, HOUR) {
                in_bulk.extend_from_slice(&counted[taken.max(first)..first + THRESHOLD]);
                taken = first + THRESHOLD;
            }
        }
        record.absorb(&in_bulk);
    }

    /// Forgets the entries that are a day old, and the older half of a full tally.
    pub fn tidy(&mut self, now: Instant) {
        if !self.is_full() && now.since(*self.tidied_at.get_or_insert(now)) < HOUR {
            return;
        }
        self.tidied_at = Some(now);
        self.forget(|arrival| now.since(arrival.at) > DAY);
        while self.is_full() {
            let mut serials: Vec<u64> = self.callers.values().flat_map(CallerTally::serials).collect();
            serials.sort_unstable();
            let median = serials[serials.len() / 2];
            self.forget(|arrival| arrival.serial <= median);
        }
    }

    fn forget(&mut self, is_old: impl Fn(Arrival) -> bool) {
        self.bytes = 0;
        self.callers.retain(|_, tally| {
            // A loss goes with its copy, or a move would turn into a deletion.
            tally.pair();
            let CallerTally { losses, copies, .. } = tally;
            copies.retain(|_, (_, arrival)| !is_old(*arrival));
            losses.retain(|_, tallied| {
                !is_old(tallied.arrival) && tallied.copy.is_none_or(|copy| copies.contains_key(&copy))
            });
            self.bytes += copies.len() * ENTRY_BYTES + losses.keys().map(loss_bytes).sum::<usize>();
            !losses.is_empty() || !copies.is_empty()
        });
    }

    fn add_loss(&mut self, now: Instant, caller: &CallerId, loss: Loss) {
        let arrival = self.arrival(now, loss_bytes(&loss.name));
        let tally = self.of(caller);
        // A file counts once, however often it is saved, unless its content has come back in between.
        let is_new = |known: &Loss| {
            loss.at > later(known.at, HOUR) || loss.root == known.root && loss.written_at > known.at
        };
        if tally.losses.get(&loss.name).is_none_or(|known| is_new(&known.loss)) {
            tally.losses.insert(loss.name.clone(), TalliedLoss { loss, arrival, copy: None });
            tally.note_change(now);
        }
    }

    fn add_copy(&mut self, now: Instant, version: &Version) {
        if let Some((caller, root)) = version.by.as_ref().zip(root_of(version)) {
            let arrival = self.arrival(now, ENTRY_BYTES);
            self.of(caller).copies.entry(hash(&version.dot)).or_insert((root, arrival));
        }
    }

    fn end_copy(&mut self, now: Instant, version: &Version) {
        if let Some(tally) = version.by.as_ref().and_then(|caller| self.callers.get_mut(caller.as_str()))
            && tally.copies.remove(&hash(&version.dot)).is_some()
        {
            tally.note_change(now);
        }
    }

    const fn arrival(&mut self, at: Instant, bytes: usize) -> Arrival {
        self.serial += 1;
        self.bytes += bytes;
        Arrival { serial: self.serial, at }
    }

    fn of(&mut self, caller: &CallerId) -> &mut CallerTally {
        self.callers.entry(caller.to_string()).or_insert_with(|| CallerTally {
            caller: caller.clone(),
            losses: BTreeMap::new(),
            copies: BTreeMap::new(),
            changed: None,
        })
    }
}

impl CallerTally {
    fn note_change(&mut self, now: Instant) {
        self.changed = Some((self.changed.map_or(now, |(first, _)| first), now));
    }

    /// Gives each loss a copy of its content, as far as there are any.
    fn pair(&mut self) {
        if self.losses.is_empty() {
            return;
        }
        let used: BTreeSet<u64> = self.losses.values().filter_map(|tallied| tallied.copy).collect();
        let mut free = BTreeMap::<ChunkId, Vec<u64>>::new();
        for (copy, (root, _)) in self.copies.iter().filter(|(copy, _)| !used.contains(copy)) {
            free.entry(*root).or_default().push(*copy);
        }
        for tallied in self.losses.values_mut() {
            if tallied.copy.is_none_or(|copy| !self.copies.contains_key(&copy)) {
                tallied.copy = free.get_mut(&tallied.loss.root).and_then(Vec::pop);
            }
        }
    }

    fn serials(&self) -> impl Iterator<Item = u64> {
        let losses = self.losses.values().map(|tallied| tallied.arrival.serial);
        losses.chain(self.copies.values().map(|(_, arrival)| arrival.serial))
    }
}

impl Exemptions {
    /// Losses before `since` do not count. A new node receives them without the copies that made up for them.
    pub const fn new(policies: Policies, restores: Restores, since: UnixMillis) -> Self {
        Self { policies, restores, since }
    }

    /// Until when a loss can be undone; `None` if it does not count.
    fn undo_until(&self, caller: &CallerId, loss: &Loss) -> Option<UnixMillis> {
        // History under an undecodable policy does not expire until an admin has looked at it.
        let keep =
            self.policies.effective(loss.name.as_str(), loss.at).map_or(DAY, |policy| policy.keep.keep);
        let counts = loss.at >= self.since && !keep.is_zero() && !self.restores.have_caused(caller, loss);
        counts.then(|| later(loss.intact_at, keep))
    }
}

fn loss_bytes(name: &Name) -> usize {
    ENTRY_BYTES + name.as_str().len()
}

fn hash(dot: &Dot) -> u64 {
    let mut hasher = DefaultHasher::new();
    dot.hash(&mut hasher);
    hasher.finish()
}
