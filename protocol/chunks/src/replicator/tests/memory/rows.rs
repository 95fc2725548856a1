//! A test double of the chunk store's database, for tests and the simulator. It holds rows, references, grace times and
//! promises in memory. Each method is one transaction that is durable when it returns.
//!
//! The caller manages the files. It unlinks a chunk that is marked gone, and then calls [`ChunkRows::forget`].

mod summing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::holding::{Holding, Need, Note, PAGE, Page, Surplus, digest_of};
use super::message::{Holds, Item};
use super::rules::{self, Claim, Facts, GcGrace, KeepReason, PROMISE, Reference};
use super::sums::PassScope;
use super::{LastScrub, ScrubReport};
use crate::coding::stripe::HeldPiece;

/// Why passes need not read a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettledState {
    /// It is in the sums, with this digest of its references.
    Counted(u64),
    /// It is in the queue of garbage.
    Queued,
}

/// A chunk's row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The size in bytes.
    pub size: u64,
    /// When it was stored, in running time.
    pub entered: Duration,
    /// The references, including ended ones.
    pub dots: BTreeSet<Dot>,
    /// Whether references may have been lost.
    pub recovered: bool,
    /// Whether it is being deleted.
    pub gone: bool,
    /// Whether it is quarantined. It no longer counts as a copy, but keeps its references.
    pub aside: bool,
    /// Whether its last read failed.
    pub unreadable: bool,
    /// Since when, in running time, all references have ended.
    pub unreferenced: Option<Duration>,
    /// The owners when it became surplus, and the running time at that moment.
    pub surplus: Option<(Vec<NodeId>, Duration)>,
    /// Set by a planted bug: the chunk is quarantined, but counts as held.
    #[doc(hidden)]
    pub still_held: bool,
    /// Whether it has a promise that is not known to have expired.
    pub promised: bool,
    /// `None` while it is pending.
    pub settled: Option<SettledState>,
}

impl Row {
    /// The references that have not ended.
    fn alive(&self, worth: &dyn Fn(&Dot) -> Reference) -> Vec<&Dot> {
        self.dots.iter().filter(|dot| !worth(dot).has_ended()).collect()
    }

    /// Whether it is neither being deleted nor quarantined.
    pub fn is_here(&self) -> bool {
        !self.gone && !self.aside
    }

    /// Whether it is a copy that repair may count on.
    fn counts(&self) -> bool {
        self.is_here() && !self.unreadable
    }
}

/// The inputs of a transaction other than the rows.
#[derive(Clone, Copy)]
pub struct Judge<'a> {
    /// Returns the state of a reference.
    pub worth: &'a dyn Fn(&Dot) -> Reference,
    /// The process's clock.
    pub now: Instant,
    /// As [`Replicator::breaker`](super::Replicator::breaker).
    pub breaker: bool,
    pub ready: bool,
    /// `GC_GRACE_SECS`.
    pub gc_grace: GcGrace,
}

/// All rows of one store.
#[derive(Clone, Debug, Default)]
pub struct ChunkRows {
    rows: BTreeMap<ChunkId, Row>,
    /// The running time of all processes, up to the last transaction.
    before: Duration,
    told: Instant,
    cursor: Option<ChunkId>,
    /// When the last scrub began, and when it ended, in running time.
    scrub_began: Duration,
    scrub_ended: Option<Duration>,
    /// The running time at which each reference was first seen as ended.
    ended: BTreeMap<Dot, Duration>,
    /// The last chunk whose file was sampled.
    sampled: Option<ChunkId>,
    surveyed: Option<u64>,
    /// When each promise expires, by the clock of this process.
    promised_until: BTreeMap<ChunkId, Instant>,
}

impl ChunkRows {
    /// Quarantines a copy that is corrupt or has lost its file. Its references apply again once it is fetched. The caller
    /// moves the file.
    pub fn set_aside(&mut self, chunk: &ChunkId) {
        if let Some(row) = self.rows.get_mut(chunk) {
            (row.aside, row.still_held) =
                (!Bug::QuarantinedIsHeld.is_planted(), Bug::QuarantinedIsHeld.is_planted());
        }
    }

    /// Notes whether a piece has failed a read, and returns whether that has changed.
    pub fn set_unreadable(&mut self, chunk: &ChunkId, is_unreadable: bool) -> bool {
        let row = self.rows.get_mut(chunk).filter(|row| row.is_here());
        row.is_some_and(|row| std::mem::replace(&mut row.unreadable, is_unreadable) != is_unreadable)
    }

    /// Opens the store, which restarts all promises. Returns the chunks marked gone, for the caller to unlink.
    pub fn open(&mut self, now: Instant) -> Vec<ChunkId> {
        self.told = now;
        if Bug::PromiseNotDurable.is_planted() {
            self.rows.values_mut().for_each(|row| row.promised = false);
        }
        if Bug::GraceNotDurable.is_planted() {
            self.rows.values_mut().for_each(|row| row.surplus = None);
        }
        let promised = self.rows.iter().filter(|(_, row)| row.promised);
        self.promised_until = promised.map(|(chunk, _)| (*chunk, now + PROMISE)).collect();
        self.rows.iter().filter(|(_, row)| row.gone).map(|(chunk, _)| *chunk).collect()
    }

    /// Advances the running time to `now`, and returns it.
    fn running(&mut self, now: Instant) -> Duration {
        self.before += now.since(self.told);
        self.told = now;
        self.before
    }

    /// Simulates downtime. It counts as running time only under a planted bug.
    pub fn pass_down(&mut self, time: Duration) {
        if Bug::DowntimeCounts.is_planted() {
            self.before += time;
        }
    }

    /// Marks all references as possibly incomplete, because the database was found to be rolled back.
    pub fn doubt(&mut self) {
        self.rows.values_mut().for_each(|row| row.recovered = true);
    }

    /// Rows, by chunk.
    pub fn iter(&self) -> impl Iterator<Item = (&ChunkId, &Row)> {
        self.rows.iter()
    }

    pub fn row(&self, chunk: &ChunkId) -> Option<&Row> {
        self.rows.get(chunk)
    }

    /// Whether a chunk is stored, and neither marked gone nor quarantined.
    pub fn has(&self, chunk: &ChunkId) -> bool {
        self.rows.get(chunk).is_some_and(Row::is_here)
    }

    /// Records a chunk whose file is durable, with its references. Returns `false` while the chunk is marked gone, because
    /// the old file must be unlinked first.
    pub fn enter(&mut self, chunk: ChunkId, size: u64, dots: &[Dot], recovered: bool) -> bool {
        if let Some(row) = self.rows.get(&chunk) {
            if row.gone {
                return Bug::GoneIsAHit.is_planted();
            }
            if Bug::HitWithoutReference.is_planted() {
                return true;
            }
        }
        let row = self.rows.entry(chunk).or_default();
        if row.aside || row.size == 0 {
            row.entered = self.before;
            row.settled = None;
        }
        (row.size, row.aside, row.still_held, row.unreadable) = (size, false, false, false);
        row.recovered |= recovered;
        row.dots.extend(dots);
        if !dots.is_empty() {
            row.unreferenced = None;
        }
        true
    }

    /// Deletes the row of a chunk whose file was unlinked.
    pub fn forget(&mut self, chunk: &ChunkId) {
        self.rows.remove(chunk);
        self.promised_until.remove(chunk);
    }

    /// The database is lost and rebuilt from these files.
    pub fn rebuild(&mut self, files: impl IntoIterator<Item = (ChunkId, u64)>) {
        *self = Self::default();
        for (chunk, size) in files {
            self.rows.insert(chunk, Row { size, recovered: true, ..Row::default() });
        }
    }

    /// Carries out [`Action::Page`](super::Action::Page).
    pub fn page(
        &mut self,
        judge: &Judge<'_>,
        scope: &PassScope,
        after: Option<ChunkId>,
        file: impl Fn(&ChunkId) -> bool,
    ) -> Page {
        self.page_up_to(PAGE, judge, scope, after, file)
    }

    /// As [`ChunkRows::page`], with at most `limit` holdings.
    pub fn page_up_to(
        &mut self,
        limit: usize,
        judge: &Judge<'_>,
        scope: &PassScope,
        after: Option<ChunkId>,
        file: impl Fn(&ChunkId) -> bool,
    ) -> Page {
        let running = self.running(judge.now);
        let rows = self.rows.range(after.unwrap_or(ChunkId::LEAST)..);
        let rows = rows.filter(|(chunk, row)| Some(**chunk) != after && !row.gone);
        let rows = rows.filter(|(chunk, row)| row.settled.is_none() || scope.contains(chunk.key()));
        let rows = rows.filter_map(|(chunk, row)| {
            let alive = row.alive(judge.worth);
            // A quarantined chunk is listed only if something needs it.
            (!row.aside || !alive.is_empty()).then_some((chunk, row, alive))
        });
        let mut holdings: Vec<Holding> = rows
            .take(limit + 1)
            .map(|(chunk, row, alive)| {
                // Only the references of a quarantined chunk count.
                let here = !row.aside;
                let (surplus, unreferenced) = (row.surplus.as_ref(), row.unreferenced);
                Holding {
                    chunk: *chunk,
                    size: if here { row.size } else { 0 },
                    on_disk: if here { row.size } else { 0 },
                    file: row.counts() && (row.still_held || file(chunk)),
                    unreadable: here && row.unreadable,
                    kept: row.recovered || !alive.is_empty(),
                    recovered: here && row.recovered,
                    lost: here && row.dots.iter().any(|dot| (judge.worth)(dot) == Reference::Lost),
                    live: alive.iter().any(|dot| (judge.worth)(dot) == Reference::Live),
                    unseen: alive.iter().any(|dot| (judge.worth)(dot) == Reference::Unseen),
                    pending: row.settled.is_none(),
                    age: running.saturating_sub(row.entered),
                    references: digest_of(alive),
                    unreferenced_for: unreferenced
                        .filter(|_| here)
                        .map(|since| running.saturating_sub(since)),
                    surplus: surplus.filter(|_| here).map(|(owners, since)| Surplus {
                        owners: owners.clone(),
                        held_for: running.saturating_sub(*since),
                    }),
                }
            })
            .collect();
        let more = holdings.len() > limit;
        holdings.truncate(limit);
        Page { holdings, more }
    }

    /// Carries out [`Action::Note`](super::Action::Note). Chunks that were quarantined or deleted meanwhile get no grace time.
    pub fn note(&mut self, now: Instant, note: Note) {
        let running = self.running(now);
        for (chunk, owners) in note.surplus {
            if let Some(row) = self.rows.get_mut(&chunk).filter(|row| !row.aside) {
                row.surplus = Some((owners, running));
            }
        }
        for chunk in note.wanted {
            if let Some(row) = self.rows.get_mut(&chunk) {
                row.surplus = None;
            }
        }
        for chunk in note.unreferenced {
            if let Some(row) = self.rows.get_mut(&chunk).filter(|row| !row.aside) {
                row.unreferenced.get_or_insert(running);
            }
        }
        for item in note.settled {
            self.set_settled(&item.chunk, Some(SettledState::Counted(item.references)));
        }
        for chunk in note.queued {
            self.set_settled(&chunk, Some(SettledState::Queued));
        }
        for chunk in note.pending {
            self.set_settled(&chunk, None);
        }
        self.surveyed = note.surveyed.or(self.surveyed);
        for chunk in note.referenced {
            if let Some(row) = self.rows.get_mut(&chunk) {
                row.unreferenced = None;
            }
        }
    }

    /// Carries out [`Action::Look`](super::Action::Look).
    pub fn look(
        &self,
        worth: &dyn Fn(&Dot) -> Reference,
        items: &[Item],
        file: impl Fn(&ChunkId) -> bool,
    ) -> Vec<Holds> {
        let of = |item: &Item| match self.rows.get(&item.chunk) {
            Some(row) if row.counts() && (row.still_held || file(&item.chunk)) => {
                if digest_of(row.alive(worth)) == item.references { Holds::Same } else { Holds::Other }
            }
            _ => Holds::Lacks,
        };
        items.iter().map(of).collect()
    }

    /// Carries out [`Action::Inspect`](super::Action::Inspect) for one chunk.
    pub fn pieces(
        &self,
        worth: &dyn Fn(&Dot) -> Reference,
        chunk: &ChunkId,
        file: impl Fn(&ChunkId) -> bool,
    ) -> Vec<HeldPiece> {
        let rows = self.rows.range(chunk.whole()..).take_while(|(id, _)| id.whole() == chunk.whole());
        let piece = |(id, row): (&ChunkId, &Row)| {
            let alive = row.alive(worth);
            HeldPiece {
                shard: id.shard(),
                kept: row.recovered || !alive.is_empty(),
                references: digest_of(alive),
            }
        };
        rows.filter(|(id, row)| row.counts() && (row.still_held || file(id))).map(piece).collect()
    }

    /// Carries out [`Action::Promise`](super::Action::Promise) for a chunk whose file is intact.
    pub fn promise(&mut self, now: Instant, chunk: ChunkId, dots: &[Dot], period: Duration) -> bool {
        let Some(row) = self.rows.get_mut(&chunk) else { return false };
        if !rules::promise(!row.aside, row.gone) {
            return false;
        }
        row.promised = true;
        row.dots.extend(dots);
        if !dots.is_empty() {
            row.unreferenced = None;
        }
        let until = self.promised_until.entry(chunk).or_insert(now);
        *until = (*until).max(now + period);
        true
    }

    /// Carries out [`Action::References`](super::Action::References).
    pub fn references(&self, worth: &dyn Fn(&Dot) -> Reference, chunk: &ChunkId) -> Option<Vec<Dot>> {
        let row = self.rows.get(chunk).filter(|row| row.is_here())?;
        Some(row.alive(worth).into_iter().copied().collect())
    }

    fn facts(&mut self, judge: &Judge<'_>, chunk: &ChunkId) -> Facts {
        let running = self.running(judge.now);
        let promised_until = self.promised_until.get(chunk).copied();
        let none = Row::default();
        let row = self.rows.get(chunk).unwrap_or(&none);
        Facts {
            here: self.has(chunk),
            promised_until,
            references: row.dots.iter().map(|dot| (*dot, (judge.worth)(dot))).collect(),
            recovered: row.recovered,
            unreferenced_for: row.unreferenced.map(|since| running.saturating_sub(since)),
        }
    }

    fn mark_gone(&mut self, chunk: &ChunkId) -> u64 {
        let Some(row) = self.rows.get_mut(chunk) else { return 0 };
        row.gone = true;
        row.size
    }

    /// The transaction of [`Action::Release`](super::Action::Release). The caller then unlinks the file.
    ///
    /// # Errors
    /// Why the copy stays.
    pub fn release(&mut self, judge: &Judge<'_>, claim: &Claim) -> Result<u64, KeepReason> {
        let facts = self.facts(judge, &claim.chunk);
        rules::release(claim, &facts, judge.now, judge.breaker)?;
        Ok(self.mark_gone(&claim.chunk))
    }

    /// The transaction of [`Action::Collect`](super::Action::Collect). Returns the chunks for the caller to unlink.
    pub fn collect(&mut self, judge: &Judge<'_>, chunks: &[ChunkId]) -> Vec<(ChunkId, u64)> {
        let mut marked = Vec::new();
        for chunk in chunks {
            let facts = self.facts(judge, chunk);
            let Judge { now, gc_grace, ready, breaker, .. } = *judge;
            if rules::collect(&facts, now, gc_grace, ready, breaker).is_ok() {
                marked.push((*chunk, self.mark_gone(chunk)));
            }
        }
        marked
    }

    /// Marks the pieces that only `abandoned` writes refer to. Returns them for the caller to unlink.
    pub fn discard(&mut self, judge: &Judge<'_>, abandoned: &BTreeSet<Dot>) -> Vec<ChunkId> {
        let referred = self.rows.iter().filter(|(_, row)| !row.dots.is_disjoint(abandoned));
        let mut pieces: Vec<ChunkId> = referred.map(|(piece, _)| *piece).collect();
        pieces.retain(|piece| {
            rules::discard(&self.facts(judge, piece), abandoned, judge.now, judge.breaker).is_ok()
        });
        for piece in &pieces {
            self.mark_gone(piece);
        }
        pieces
    }

    /// What needs a chunk, by the references of its copy and its shards.
    pub fn need(&self, worth: &dyn Fn(&Dot) -> Reference, chunk: &ChunkId) -> Need {
        let pieces = self.rows.range(chunk.whole()..).take_while(|(id, _)| id.whole() == chunk.whole());
        let mut need = Need::Nothing;
        for (_, row) in pieces {
            if row.dots.iter().any(|dot| worth(dot) == Reference::Live) {
                return Need::Version;
            }
            if row.recovered && !row.gone {
                need = Need::InDoubt;
            }
        }
        need
    }

    /// Carries out [`Action::Refer`](super::Action::Refer): `needs` are the surviving versions that refer to a chunk.
    pub fn refer(&mut self, needs: impl Fn(&ChunkId) -> Vec<Dot>) {
        for (chunk, row) in self.rows.iter_mut().filter(|(_, row)| row.recovered) {
            let needs = if Bug::RecountsNothing.is_planted() { Vec::new() } else { needs(&chunk.whole()) };
            if !needs.is_empty() {
                row.unreferenced = None;
            }
            row.dots.extend(needs);
        }
    }

    /// Adds a deferred reference to the copy and the shards of a chunk.
    pub fn refer_all(&mut self, chunk: &ChunkId, dot: Dot) {
        for (_, row) in self.rows.range_mut(*chunk..).take_while(|(id, _)| id.whole() == *chunk) {
            row.dots.insert(dot);
            row.unreferenced = None;
        }
    }

    /// Carries out [`Action::Recount`](super::Action::Recount), with `needs` as for [`ChunkRows::refer`].
    pub fn recount(&mut self, needs: impl Fn(&ChunkId) -> Vec<Dot>) {
        self.refer(needs);
        self.rows.values_mut().for_each(|row| row.recovered = false);
    }

    /// For [`Input::LastScrub`](super::Input::LastScrub).
    pub fn last_scrub(&self) -> Option<LastScrub> {
        let ended_ago = self.before.saturating_sub(self.scrub_ended?);
        Some(LastScrub { began_ago: self.before.saturating_sub(self.scrub_began), ended_ago })
    }

    /// Carries out [`Action::Scrub`](super::Action::Scrub). `whole` verifies a file. The caller quarantines corrupt chunks
    /// with [`ChunkRows::set_aside`].
    pub fn scrub(&mut self, restart: bool, limit: usize, whole: impl Fn(&ChunkId) -> bool) -> ScrubReport {
        let after = if restart { None } else { self.cursor };
        let rows = self.rows.range(after.unwrap_or(ChunkId::LEAST)..);
        let some: Vec<ChunkId> = rows
            .filter(|(chunk, row)| Some(**chunk) != after && row.is_here())
            .map(|(chunk, _)| *chunk)
            .take(limit)
            .collect();
        let finished = some.len() < limit;
        if after.is_none() {
            self.scrub_began = self.before;
        }
        self.scrub_ended = finished.then_some(self.before);
        self.cursor = if finished { None } else { some.last().copied() };
        let bad = some.iter().filter(|chunk| !whole(chunk)).copied().collect();
        ScrubReport { checked: some.len() as u64, bad, untried: 0, finished }
    }
}
