//! Judges chunks that may be coded, from the disks alone and without the protocol's own arithmetic.
//!
//! A chunk's *strength* is the least number of nodes whose loss makes it unreadable: its margin plus one, and for plain
//! copies their number.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

use super::Run;
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Durable, Process};

/// How often reported margins are compared with the disks.
const LOOK: Duration = Duration::from_secs(2);

/// How long health may take to learn of a loss: two inventory intervals.
const REPORTED_WITHIN: Duration = Duration::from_secs(45);

/// A piece and the node that holds it.
type Held = (Place, ChunkId);

/// The degraded stripes of acknowledged versions.
#[derive(Default)]
pub(super) struct Margins {
    /// The margin of each on the running nodes, and since when it has been no higher.
    low: BTreeMap<(Dot, ChunkId), (i8, Instant)>,
    /// How often one was compared with the reported margin.
    pub(super) compared: u64,
}

impl Margins {
    /// How many were degraded at the last look.
    pub(super) fn degraded(&self) -> u64 {
        self.low.len() as u64
    }
}

impl<P: Process> Run<P> {
    /// Whether shards may exist in this run.
    pub(super) fn is_coded(&self) -> bool {
        !self.plan.options.forms.is_empty()
    }

    /// The strength of so many copies, or of the weakest scheme of the run if that is less.
    pub(super) fn weakest(&self, copies: usize) -> usize {
        let schemes = self.plan.options.forms.iter().filter_map(|form| form.scheme());
        schemes.map(|scheme| scheme.parity() + 1).fold(copies, usize::min)
    }

    /// The durable pieces of a chunk. With `rotted`, also those that a fault has spoiled since then, or that an outage hides.
    pub(super) fn pieces(&self, chunk: &ChunkId, rotted: Option<Instant>) -> Vec<Held> {
        self.pieces_where(chunk, |at, piece| {
            let durable = &self.world.nodes[at].durable;
            let is_hidden = || self.harm.outages.contains(&at) && durable.has_bytes(piece);
            durable.holds(piece)
                || rotted.is_some_and(|since| self.has_rotted(at, piece, since) || is_hidden())
        })
    }

    /// Of all pieces that a chunk may have on any node, those that count.
    pub(super) fn pieces_where(
        &self,
        chunk: &ChunkId,
        counts: impl Fn(Place, &ChunkId) -> bool,
    ) -> Vec<Held> {
        let schemes: BTreeSet<Scheme> =
            self.plan.options.forms.iter().filter_map(|form| form.scheme()).collect();
        let ids = schemes.into_iter().flat_map(Scheme::shards).map(Some).chain([None]);
        let all = ids.flat_map(|shard| (0..self.world.nodes.len()).map(move |at| (at, chunk.piece(shard))));
        all.filter(|(at, piece)| counts(*at, piece)).collect()
    }

    /// The strength of these pieces, by trying every set of lost nodes. A node that is `excused` has lost its state to a
    /// fault and adds one, whatever it holds now.
    pub(super) fn strength(&self, pieces: &[Held], excused: impl Fn(Place) -> bool) -> usize {
        let nodes = self.world.nodes.len();
        let excused: u32 = (0..nodes).filter(|at| excused(*at)).map(|at| 1 << at).sum();
        if !self.is_coded() {
            return pieces.iter().fold(excused, |all, (at, _)| all | 1 << at).count_ones() as usize;
        }
        let is_readable = |lost: u32| {
            let left = pieces.iter().filter(|(at, _)| (lost | excused) >> at & 1 == 0);
            let mut indexes = [0u32; Scheme::ALL.len()];
            left.map(|(_, piece)| piece.shard()).any(|shard| {
                shard.is_none_or(|shard| {
                    let found = &mut indexes[shard.scheme() as usize];
                    *found |= 1 << shard.index();
                    found.count_ones() as usize >= shard.scheme().data()
                })
            })
        };
        let fatal = (0..1 << nodes).filter(|lost| !is_readable(*lost));
        (fatal.map(u32::count_ones).min().unwrap_or(0) + excused.count_ones()) as usize
    }

    /// The cluster's redundancy once all nodes agree.
    fn goal(&self) -> Redundancy {
        self.world.nodes[0].process.as_ref().map(P::redundancy).unwrap_or_default()
    }

    fn goal_owners(&self, chunk: &ChunkId) -> BTreeSet<Place> {
        self.owners(&chunk.piece(self.goal().scheme().and_then(|scheme| scheme.shard(0))))
    }

    /// Says so if these pieces are not a copy, or a shard of its own, on each owner.
    fn incomplete(&self, chunk: &ChunkId, pieces: &[Held]) -> Option<String> {
        let (goal, owners) = (self.goal(), self.goal_owners(chunk));
        let in_place = |(at, piece): &&Held| owners.contains(at) && Redundancy::of(piece.shard()) == goal;
        let (holders, distinct): (BTreeSet<Place>, BTreeSet<ChunkId>) =
            pieces.iter().filter(in_place).copied().unzip();
        let is_complete = holders == owners && distinct.len() == goal.scheme().map_or(1, Scheme::width);
        (!is_complete).then(|| format!("{chunk} should be {goal} on {owners:?}, and is {pieces:?}"))
    }

    /// Says so if an owner lacks its piece of a version's chunk, or the version's reference.
    pub(super) fn lacking_piece(&self, version: &Version, chunk: &ChunkId) -> Option<String> {
        let mut pieces = self.pieces(chunk, None);
        if self.is_promised(version) {
            pieces.retain(|(at, piece)| self.world.nodes[*at].durable.may_refer(piece, &version.dot));
        } else if !self.harm.lost.is_empty() && self.strength(&pieces, |_| false) == 0 {
            // What one node alone had may be lost with it.
            return None;
        }
        self.incomplete(chunk, &pieces).map(|why| format!("with the reference {}, {why}", version.dot))
    }

    /// Says so if a piece that is referred to is not its holder's one piece of a complete stripe.
    pub(super) fn misplaced_piece(&self, place: Place, piece: &ChunkId) -> Option<String> {
        let pieces = self.pieces(piece, None);
        // The remains of an unreadable chunk stay. If a client was promised it, `lacking_piece` says so.
        if self.strength(&pieces, |_| false) == 0 {
            return None;
        }
        let in_form = |piece: &ChunkId| Redundancy::of(piece.shard()) == self.goal();
        let own = pieces.iter().filter(|(at, piece)| *at == place && in_form(piece)).count();
        if !in_form(piece) || own > 1 || !self.goal_owners(piece).contains(&place) {
            return Some(format!("{piece} stays on n{place} at {}, among {pieces:?}", self.goal()));
        }
        self.incomplete(&piece.whole(), &pieces)
    }

    /// Lets time pass. Health may report no more margin than a stripe has had on the running nodes for a while.
    pub(super) fn advance_judging_margins(&mut self, time: Duration) {
        let until = self.world.now() + time;
        while self.world.now() < until {
            self.advance(LOOK.min(until.since(self.world.now())));
            self.judge_margins();
        }
    }

    fn judge_margins(&mut self) {
        let before = std::mem::take(&mut self.margins.low);
        // Rot shows only when the scrub comes round.
        if self.is_disturbed() || self.plan.options.budget.rot {
            return;
        }
        let now = self.world.now();
        let running: Vec<&P> = self.world.nodes.iter().filter_map(|node| node.process.as_ref()).collect();
        let schemes: BTreeSet<Option<Scheme>> =
            running.iter().map(|process| process.redundancy().scheme()).collect();
        let Some(full) = schemes.first().copied().flatten().map(|scheme| scheme.parity() as i8) else {
            return;
        };
        let healths: Vec<_> = running.iter().map(|process| process.health()).collect();
        let reported = healths.iter().filter_map(|health| health.margin).fold(full, i8::min);
        let is_claimed = healths.iter().all(|health| health.comparing.is_none());
        for (dot, chunk, margin) in self.shard_margins().into_iter().filter(|(.., margin)| *margin < full) {
            let since =
                before.get(&(dot, chunk)).filter(|(was, _)| *was == margin).map_or(now, |(_, since)| *since);
            self.margins.low.insert((dot, chunk), (margin, since));
            if is_claimed && now.since(since) >= REPORTED_WITHIN {
                self.margins.compared += 1;
                if reported > margin {
                    let detail =
                        format!("{chunk} of {dot} has a margin of {margin}, and health says {reported}");
                    self.ledger.violations.push(self.violation(Invariant::MarginIsTrue, detail));
                }
            }
        }
    }

    /// The margins, on the running nodes, of the chunks of acknowledged versions that are only shards there.
    fn shard_margins(&self) -> Vec<(Dot, ChunkId, i8)> {
        let margin = |(dot, chunk): (Dot, ChunkId)| {
            let mut pieces = self.pieces(&chunk, None);
            pieces.retain(|(at, _)| self.world.is_up(*at));
            let is_known =
                pieces.iter().any(|(at, piece)| self.world.nodes[*at].durable.may_refer(piece, &dot));
            let is_striped = pieces.iter().all(|(_, piece)| piece.shard().is_some());
            (is_known && is_striped).then(|| (dot, chunk, self.strength(&pieces, |_| false) as i8 - 1))
        };
        self.promised_chunks().filter_map(margin).collect()
    }
}
