//! What the replicator wants done, carried out on the simulated disk and network.

use std::collections::BTreeSet;

use kepler_chunks::reference::must_sync_to_collect;
use kepler_chunks::replicator::memory::{Judge, Row};
use kepler_chunks::replicator::message::{StripeReport, Vouch};
use kepler_chunks::replicator::rules::{self, Reference};
use kepler_chunks::replicator::{Action, ActionId, ActionOutcome, Input as Told};
use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use kepler_types::wire::Message;

use super::UNLINK_AFTER;
use super::lanes::{Cause, Sending};
use super::mend::Mend;
use crate::client::shared_of;
use crate::invariants::Invariant;
use crate::node::Node;
use crate::node::message::{Question, Reply};
use crate::node::references::add_deferred;
use crate::node::requests::Sent;
use crate::node::retrievals::Need;
use crate::node::room::{CHUNK_BYTES, Room};
use crate::process::Output;

impl Node {
    /// Carries out what the machine wants done.
    pub(in crate::node) fn heal(&mut self, room: &mut Room, now: Instant) {
        let database = self.replica.council().database();
        if database != self.healing.database {
            // The database was found to be behind: references may be missing.
            self.healing.database = database;
            room.rows.doubt();
        }
        let ready = self.replica.council().standing().is_ok();
        if let Some(bound) = self.replica.council().roster().and_then(|r| room.bound.follow(r, ready)) {
            room.bound = bound;
        }
        while let Some(action) = self.healing.machine.poll_action() {
            if let Some((id, done)) = self.act(room, now, action) {
                self.healing.machine.handle(now, Told::Done { id, done });
            }
        }
        while self.healing.machine.poll_event().is_some() {}
    }

    fn act(&mut self, room: &mut Room, now: Instant, action: Action) -> Option<(ActionId, ActionOutcome)> {
        Some(match action {
            Action::Sum { id, cuts, may_prune } => {
                add_deferred(room);
                let mut rows = std::mem::take(&mut room.rows);
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                let sums =
                    rows.sums(&self.judge(now, &worth), &cuts, may_prune, |chunk| room.is_named(chunk));
                room.rows = rows;
                (id, ActionOutcome::Summed(Some(sums)))
            }
            Action::Page { id, scope, after } => {
                let mut rows = std::mem::take(&mut room.rows);
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                let page = rows.page(&self.judge(now, &worth), &scope, after, |chunk| room.is_named(chunk));
                room.rows = rows;
                (id, ActionOutcome::Page(Some(page)))
            }
            Action::Note(note) => {
                room.witness.noted(self.seat.id, &note);
                room.rows.note(now, note);
                return None;
            }
            Action::Ask { id, to, question, deadline } => {
                let question = Question::Heal(question.to_bytes());
                self.request(to, question, now + deadline, Sent::Heal(id));
                return None;
            }
            Action::Answer { token, answer } => {
                let response = Reply::Heal(answer.to_bytes());
                self.outputs.push_back(Output::Response { token, response });
                return None;
            }
            Action::Look { id, items } => {
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                (id, ActionOutcome::Looked(room.rows.look(&worth, &items, |chunk| room.is_named(chunk))))
            }
            Action::Promise { id, vouches } => (
                id,
                ActionOutcome::Promised(vouches.iter().map(|vouch| self.promise(room, now, vouch)).collect()),
            ),
            Action::References { id, chunks } => {
                add_deferred(room);
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                (
                    id,
                    ActionOutcome::References(
                        chunks.iter().map(|chunk| room.rows.references(&worth, chunk)).collect(),
                    ),
                )
            }
            Action::Send { chunks, to, pace } => {
                for (id, chunk) in chunks {
                    self.witness_move(room, now, &chunk, to);
                    self.healing.lanes.wait(now, pace, Sending { cause: Cause::Repair(id), chunk, to });
                }
                return None;
            }
            Action::Fetch { id, chunk, from } => {
                if Bug::QuarantinedIsHeld.is_planted() && room.rows.has(&chunk) || room.adopt(chunk, &[]) {
                    return Some((id, ActionOutcome::Fetched(Some(CHUNK_BYTES))));
                }
                let known = from.into_iter().filter(|node| *node != self.seat.id).map(|node| (node, None));
                self.retrieve(room, now, chunk, known.collect(), Need::Fetch(id));
                return None;
            }
            Action::Release { id, claim } => {
                let mut rows = std::mem::take(&mut room.rows);
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                let decided = rows.release(&self.judge(now, &worth), &claim);
                room.rows = rows;
                match decided {
                    Ok(bytes) => {
                        self.witness_release(room, now, &claim);
                        self.healing.unlinks.push_back((now + UNLINK_AFTER, claim.chunk, Some((id, bytes))));
                        return None;
                    }
                    Err(kept) => (id, ActionOutcome::Released(Err(kept))),
                }
            }
            Action::Collect { id, chunks } => {
                if self
                    .replica
                    .council()
                    .roster()
                    .is_some_and(|roster| must_sync_to_collect(roster, &self.view))
                {
                    self.references.collection = Some((id, chunks));
                    return None;
                }
                (id, self.collect(room, now, &chunks))
            }
            Action::Refer { id } => {
                let roots = roots(room);
                room.rows.refer(|chunk| needing(&roots, chunk));
                (id, ActionOutcome::Referred(true))
            }
            Action::Recount { id } => {
                let roots = roots(room);
                let needs = |chunk: &ChunkId| needing(&roots, chunk);
                let doubted: Vec<ChunkId> =
                    room.rows.iter().filter(|(_, row)| row.recovered).map(|(chunk, _)| *chunk).collect();
                room.rows.recount(needs);
                for chunk in doubted {
                    let refers = |dot: &Dot| room.rows.row(&chunk).is_some_and(|row| row.dots.contains(dot));
                    if let Some(dot) = needs(&chunk.whole()).into_iter().find(|dot| !refers(dot)) {
                        let me = self.seat.id;
                        let why = || format!("{me} takes {chunk} for unreferenced, which {dot} needs");
                        room.witness.break_if(true, Invariant::NeededChunksStay, why);
                    }
                }
                (id, ActionOutcome::Recounted)
            }
            Action::Search { id, request } if self.setup.searches => {
                self.search(room, now, id, request);
                return None;
            }
            Action::Search { id, .. } => (id, ActionOutcome::Searched(Some(Default::default()))),
            Action::Inspect { id, chunks } => {
                let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
                let of = |chunk| room.rows.pieces(&worth, chunk, |piece| room.is_named(piece));
                let pieces = chunks.iter().map(of).collect();
                (
                    id,
                    ActionOutcome::Inspected(Some(StripeReport {
                        pieces,
                        is_full: room.is_full(),
                        awaits_disk: None,
                    })),
                )
            }
            Action::Mend { id, chunk, holders, targets, pace } => {
                self.mend(room, now, id, Mend::new(chunk, holders, targets, pace));
                return None;
            }
            Action::SetAside { chunk } => {
                if room.rows.has(&chunk) && room.is_unreadable(&chunk) {
                    room.give_up(&chunk);
                    self.healing.machine.handle(now, Told::Lost(chunk));
                }
                return None;
            }
            Action::Recheck { id, .. } => {
                let seen = self.replica.catalog().seen();
                let is_needed = |room: &Room, row: &Row| {
                    row.recovered || row.dots.iter().any(|dot| !room.worth(seen, dot).has_ended())
                };
                (id, ActionOutcome::Rechecked(room.recheck(is_needed)))
            }
            // Simulated shards have no content that could be wrong.
            Action::Rebuild { .. } => return None,
            Action::Scrub { id, restart, limit } => {
                let mut rows = std::mem::take(&mut room.rows);
                let mut scrubbed = rows.scrub(restart, limit, |chunk| room.is_whole(chunk));
                room.rows = rows;
                let (unreadable, bad) = scrubbed.bad.into_iter().partition(|chunk| room.is_unreadable(chunk));
                scrubbed.bad = bad;
                for chunk in &scrubbed.bad {
                    room.set_aside(chunk);
                }
                let unreadable: Vec<ChunkId> = unreadable;
                for chunk in &unreadable {
                    self.hash(room, now, chunk);
                }
                (id, ActionOutcome::Scrubbed(scrubbed))
            }
        })
    }

    pub(in crate::node) fn collect(
        &mut self,
        room: &mut Room,
        now: Instant,
        chunks: &[ChunkId],
    ) -> ActionOutcome {
        add_deferred(room);
        let mut rows = std::mem::take(&mut room.rows);
        let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
        let marked = rows.collect(&self.judge(now, &worth), chunks);
        room.rows = rows;
        let count = marked.len() as u64;
        for (chunk, _) in marked {
            self.witness_collect(room, &chunk);
            self.healing.unlinks.push_back((now + UNLINK_AFTER, chunk, None));
        }
        ActionOutcome::Collected { chunks: count, bytes: count * CHUNK_BYTES }
    }

    /// Deletes the pieces that only `abandoned` uploads refer to. The replicator has no part in that.
    pub(in crate::node) fn discard_pieces(
        &mut self,
        room: &mut Room,
        now: Instant,
        abandoned: &BTreeSet<Dot>,
    ) {
        let breaker = self.held_roster().is_none_or(|roster| rules::breaker(roster, &self.view));
        let mut rows = std::mem::take(&mut room.rows);
        let worth = |dot: &Dot| room.worth(self.replica.catalog().seen(), dot);
        let marked = rows.discard(&Judge { breaker, ..self.judge(now, &worth) }, abandoned);
        room.rows = rows;
        for piece in marked {
            self.witness_discard(room, &piece);
            self.healing.unlinks.push_back((now + UNLINK_AFTER, piece, None));
        }
    }

    fn promise(&mut self, room: &mut Room, now: Instant, vouch: &Vouch) -> bool {
        let Vouch { chunk, dots, .. } = vouch;
        let good = Bug::VouchesUnhashed.is_planted() || self.hash(room, now, chunk);
        let given = good && room.rows.promise(now, *chunk, dots, vouch.period());
        let rotten = given && !room.is_whole(chunk);
        room.witness.break_if(rotten, Invariant::ReleaseKeepsRedundancy, || {
            format!("{} vouches for {chunk}, which is rotten", self.seat.id)
        });
        if given {
            room.witness.promised.insert(*chunk, room.witness.uptime);
        }
        if given && !dots.is_empty() {
            room.witness.unreferenced.remove(chunk);
        }
        given
    }

    fn judge<'a>(&self, now: Instant, worth: &'a dyn Fn(&Dot) -> Reference) -> Judge<'a> {
        Judge {
            worth,
            now,
            breaker: self.healing.machine.breaker(),
            ready: self.replica.council().standing().is_ok(),
            gc_grace: self.healing.config.gc_grace,
        }
    }
}

/// The root of every surviving and past version that has content.
pub(super) fn roots(room: &Room) -> Vec<(Dot, ChunkId)> {
    let survivors = room.db.all_survivors().map(|survivor| &survivor.version);
    let versions = survivors.chain(room.db.all_past().map(|record| &record.version));
    versions.filter_map(|version| Some((version.dot, version.content.as_ref()?.root))).collect()
}

/// The versions among `roots` that need a chunk.
fn needing(roots: &[(Dot, ChunkId)], chunk: &ChunkId) -> Vec<Dot> {
    let needing = roots.iter().filter(|(_, root)| root == chunk || shared_of(root) == *chunk);
    needing.map(|(dot, _)| *dot).collect()
}
