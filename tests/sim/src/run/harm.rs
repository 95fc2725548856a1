//! What goes wrong in a run: injects the faults of the plan, undoes them, and remembers what they took.
//!
//! The network is always what the faults that last just now say, however they overlap.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::shard::Scheme;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::{Options, RESTART, Run, UNDO};
use crate::disk::{Disk, Outage};
use crate::faults::{Damage, Fault};
use crate::network::Place;
use crate::process::{Durable, Process, Word};
use crate::rng;

/// One in so many reservations of published versions is lost in a crash.
const RESERVATION_CRASH_ONE_IN: u32 = 5;

/// What is wrong just now, and what was lost.
#[derive(Default)]
pub(super) struct Harm {
    /// The faults of the plan that last.
    active: BTreeSet<usize>,
    /// Nodes whose database is an older copy and that have not started on it yet.
    restored: BTreeSet<Place>,
    /// For how long nodes that leave stay away.
    pub(super) leaving: BTreeMap<Place, Duration>,
    /// When a node last left.
    pub(super) left: BTreeMap<Place, Instant>,
    /// When a node last lost state that had been durable.
    pub(super) lost: BTreeMap<Place, Instant>,
    /// When a copy on a node was last made rotten or lost.
    pub(super) rotten: BTreeMap<(Place, ChunkId), Instant>,
    /// The nodes whose disk has had an outage.
    pub(super) outages: BTreeSet<Place>,
    /// How many copies were made rotten or lost.
    pub(super) rotted: u64,
    /// Who was seen leaving, and how often one of them stayed after all.
    pub(super) leavers: BTreeSet<Place>,
    pub(super) stayed: u64,
    /// How many replicas crashed between their reservation and their vote.
    pub(super) lost_reservations: u64,
    /// How many faults were injected.
    pub(super) injected: u64,
}

impl Harm {
    /// Nothing lasts any more.
    pub(super) fn heal(&mut self) {
        self.active.clear();
    }
}

impl<P: Process> Run<P> {
    /// Starts a node. On an older copy of its database only where everybody can contradict it: a copy
    /// that nobody up can contradict is the operator's risk, who is to start blank instead.
    pub(super) fn start(&mut self, place: Place) {
        let alone =
            (0..self.plan.options.nodes).any(|other| !self.world.is_responsive(other) && other != place);
        let cut = self
            .harm
            .active
            .iter()
            .any(|index| matches!(self.plan.faults[*index].1, Fault::Cut { .. } | Fault::Lossy { .. }));
        if self.harm.restored.remove(&place) && (alone || cut) {
            self.world.nodes[place].durable.lose_database();
        }
        self.world.start(place);
    }

    /// `writer` has published a version. Now and then a replica that has reserved for it crashes, and is back long before the
    /// reservation would have expired.
    pub(super) fn crash_before_vote(&mut self, writer: Place, attempt: &Dot) {
        let Options { seed, nodes, budget, .. } = self.plan.options;
        if !budget.reservations || self.healed {
            return;
        }
        let mut random = rng::stream(seed, "lost reservations", self.world.counts.events);
        for place in (0..nodes).filter(|place| *place != writer) {
            let process = self.world.nodes[place].process.as_ref();
            let has_reserved = process.is_some_and(|process| process.has_reserved(attempt));
            if has_reserved && random.u32(..RESERVATION_CRASH_ONE_IN) == 0 {
                self.world.kill(place, random.bool());
                self.harm.lost_reservations += 1;
                let back = self.world.now() + Duration::from_millis(random.u64(..500));
                self.world.set_alarm(back, RESTART + place as u64);
            }
        }
    }

    fn later(&mut self, index: usize, time: Duration) {
        let at = self.world.now() + time;
        self.world.set_alarm(at, UNDO + index as u64);
        self.harm.active.insert(index);
    }

    /// Whether one of two members, or the only one, is to lose its database: a majority with it, for which an operator has
    /// to speak.
    fn takes_the_majority(&self, index: usize) -> bool {
        let (before, now) = self.plan.faults.split_at(index);
        match &now[0].1 {
            Fault::LoseDatabase { place, .. }
            | Fault::RestoreDatabase { place, .. }
            | Fault::EmptyDisk { place, .. } => {
                // Who is forgotten while it is down may be off the roster by the time that anybody sees it.
                let forgets =
                    |at: Place, fault: &Fault| matches!(fault, Fault::Forget { place, .. } if *place == at);
                let leaves = |at: Place| {
                    self.world.nodes[at].process.as_ref().is_some_and(|process| process.is_leaving())
                };
                let stays = |at: &&Place| match self.world.is_up(**at) {
                    true => !leaves(**at),
                    false => !before.iter().any(|(_, fault)| forgets(**at, fault)),
                };
                let members = &self.rosters.members;
                members.contains(place) && members.iter().filter(stays).count() <= 2
            }
            _ => false,
        }
    }

    pub(super) fn inject(&mut self, index: usize) {
        if self.takes_the_majority(index) {
            return;
        }
        let fault = self.plan.faults[index].1.clone();
        self.harm.injected += 1;
        match fault {
            Fault::Kill { place, power, down } => {
                self.world.kill(place, power);
                self.later(index, down);
            }
            Fault::LoseDatabase { place, down } => {
                self.world.kill(place, false);
                self.world.nodes[place].durable.lose_database();
                self.harm.lost.insert(place, self.world.now());
                self.later(index, down);
            }
            Fault::RestoreDatabase { place, down } => {
                self.world.kill(place, false);
                self.world.nodes[place].durable.restore();
                self.harm.restored.insert(place);
                self.harm.lost.insert(place, self.world.now());
                self.later(index, down);
            }
            Fault::EmptyDisk { place, down } => {
                self.world.kill(place, false);
                self.world.wipe(place);
                self.harm.lost.insert(place, self.world.now());
                self.later(index, down);
            }
            Fault::EmptyChunkDisk { place, down } => {
                self.world.kill(place, false);
                *self.world.nodes[place].durable.disk() = Disk::default();
                self.harm.lost.insert(place, self.world.now());
                self.later(index, down);
            }
            Fault::CommitFails { place, down } => {
                self.world.nodes[place].durable.fail_commit();
                self.later(index, down);
            }
            Fault::Freeze { place, time } => {
                self.world.freeze(place);
                self.later(index, time);
            }
            Fault::Cut { time, .. } | Fault::Lossy { time, .. } => {
                self.later(index, time);
                self.lay_network();
            }
            Fault::Clock { place, wall } => {
                let moved = rng::word(self.plan.options.clocks, "jump", index as u64) % 4_000_000_000_000;
                self.world.nodes[place].wall =
                    if self.plan.options.clocks == 0 { wall } else { moved as i64 };
            }
            Fault::DiskErrors { place, count } => self.world.nodes[place].durable.disk().failing += count,
            Fault::Rot { place, pick, count, damage } => self.rot(place, pick, count, damage),
            Fault::Stay { place } => {
                if self.world.is_up(place) {
                    self.world.operate(place, Word::Stay);
                }
            }
            Fault::DiskFull { place, time } => {
                self.world.nodes[place].durable.disk().full = true;
                self.later(index, time);
            }
            Fault::Outage { place, outage, time } => {
                self.world.nodes[place].durable.disk().outage = Some(outage);
                self.harm.outages.insert(place);
                self.later(index, time);
            }
            Fault::SlowDisk { place, commit, time } => {
                self.world.nodes[place].durable.set_commit_time(commit);
                self.later(index, time);
            }
            Fault::Leave { place, away } => {
                if self.world.is_up(place) && self.may_leave(place) {
                    self.harm.leaving.insert(place, away);
                    self.world.operate(place, Word::Leave);
                }
            }
            Fault::Forget { place, by } => self.world.operate(by, Word::Forget(place)),
            Fault::Recode { by, goal } => self.world.operate(by, Word::Recode(goal)),
            Fault::Cap { place, cap } => self.world.operate(place, Word::Cap(cap)),
            Fault::Backup { place } => self.world.nodes[place].durable.back_up(),
        }
    }

    /// Makes whole copies on a node bad.
    fn rot(&mut self, place: Place, pick: u64, count: u32, damage: Damage) {
        let mut random = fastrand::Rng::with_seed(pick);
        let paths = self.world.nodes[place].durable.disk().paths();
        let chunks = paths.iter().filter_map(|path| ChunkId::parse_piece(path.strip_prefix("chunks/")?).ok());
        let mut chunks: Vec<ChunkId> =
            chunks.filter(|chunk| self.world.nodes[place].durable.holds(chunk)).collect();
        random.shuffle(&mut chunks);
        chunks.retain(|chunk| self.stays_elsewhere(place, chunk));
        for chunk in chunks.into_iter().take(count as usize) {
            // Every scheme survives one rotten piece.
            if self.is_coded() && self.times_rotted(&chunk) > 0 {
                continue;
            }
            let path = format!("chunks/{chunk}");
            let disk = self.world.nodes[place].durable.disk();
            let hit = match damage {
                Damage::Flip => disk.rot(&path),
                Damage::Vanish => disk.vanish(&path),
                Damage::Unreadable => disk.wear(&path),
            };
            self.harm.rotted += u64::from(hit);
            self.harm.rotten.insert((place, chunk), self.world.now());
        }
    }

    /// Whether another node has a good copy that nothing takes from it: it loses no disk in this run, and is down or
    /// believes that it owns the chunk. One that lets go of what it does not own relies on copies hashed up to a
    /// minute before, which may have rotted since.
    fn stays_elsewhere(&self, place: Place, chunk: &ChunkId) -> bool {
        if self.is_coded() {
            return self.strength(&self.pieces(chunk, None), |_| false) > 1;
        }
        let loses = |at: Place| {
            self.plan.faults.iter().any(|(_, fault)| match fault {
                Fault::LoseDatabase { place, .. }
                | Fault::RestoreDatabase { place, .. }
                | Fault::EmptyChunkDisk { place, .. }
                | Fault::EmptyDisk { place, .. } => *place == at,
                _ => false,
            })
        };
        let keeps = |at: Place| {
            let process = self.world.nodes[at].process.as_ref();
            process.is_none_or(|process| process.owners(chunk).contains(&at))
        };
        (0..self.plan.options.nodes)
            .any(|at| at != place && self.world.nodes[at].durable.holds(chunk) && keeps(at) && !loses(at))
    }

    /// Whether a copy on a node was made rotten or lost, and not longer ago than this.
    pub(super) fn has_rotted(&self, place: Place, chunk: &ChunkId, since: Instant) -> bool {
        self.harm.rotten.get(&(place, *chunk)).is_some_and(|at| *at >= since)
    }

    /// How many pieces of a chunk were made rotten or lost.
    pub(super) fn times_rotted(&self, chunk: &ChunkId) -> usize {
        self.harm.rotten.keys().filter(|(_, piece)| piece.whole() == chunk.whole()).count()
    }

    /// Whether running nodes may fail to hear each other.
    pub(super) fn is_disturbed(&self) -> bool {
        let mut active = self.harm.active.iter().map(|index| &self.plan.faults[*index].1);
        active.any(|fault| matches!(fault, Fault::Cut { .. } | Fault::Lossy { .. } | Fault::Freeze { .. }))
    }

    /// Where leaving nodes drain, two members stay, or as many as the widest scheme needs.
    fn may_leave(&self, place: Place) -> bool {
        let stays = |at: &Place| {
            let process = self.world.nodes[*at].process.as_ref();
            *at != place && !self.harm.leaving.contains_key(at) && process.is_none_or(|p| !p.is_leaving())
        };
        let Options { heal, budget, forms, .. } = self.plan.options;
        let least = forms.iter().filter_map(|form| form.scheme()).map(Scheme::width).fold(2, usize::max);
        !heal || budget.crowd || self.rosters.members.iter().filter(|at| stays(at)).count() >= least
    }

    pub(super) fn undo(&mut self, index: usize) {
        self.harm.active.remove(&index);
        match self.plan.faults[index].1.clone() {
            Fault::Kill { place, .. }
            | Fault::LoseDatabase { place, .. }
            | Fault::RestoreDatabase { place, .. }
            | Fault::EmptyDisk { place, .. }
            | Fault::EmptyChunkDisk { place, .. }
            | Fault::CommitFails { place, .. } => self.start(place),
            Fault::Freeze { place, .. } => self.world.thaw(place),
            Fault::Cut { .. } | Fault::Lossy { .. } => self.lay_network(),
            Fault::DiskFull { place, .. } => self.world.nodes[place].durable.disk().full = false,
            Fault::Outage { place, .. } => self.end_outage(place),
            Fault::SlowDisk { place, .. } => {
                self.world.nodes[place].durable.set_commit_time(Duration::from_millis(1));
            }
            Fault::Clock { .. }
            | Fault::DiskErrors { .. }
            | Fault::Rot { .. }
            | Fault::Backup { .. }
            | Fault::Cap { .. }
            | Fault::Recode { .. }
            | Fault::Leave { .. }
            | Fault::Stay { .. }
            | Fault::Forget { .. } => {}
        }
    }

    /// The chunk disk of a node works again.
    pub(super) fn end_outage(&mut self, place: Place) {
        let outage = self.world.nodes[place].durable.disk().outage.take();
        if outage == Some(Outage::Unplugged) && self.world.is_up(place) {
            self.world.operate(place, Word::Replug);
        }
    }

    /// Makes the network what the faults that last say.
    fn lay_network(&mut self) {
        let count = self.plan.options.nodes;
        self.world.network.heal();
        for index in &self.harm.active {
            match self.plan.faults[*index].1 {
                Fault::Cut { hears, datagrams, streams, .. } => {
                    for from in 0..count {
                        for to in (0..count).filter(|to| hears >> (from * count + to) & 1 == 0) {
                            self.world.network.change(from, to, |link| {
                                link.datagrams &= !datagrams;
                                link.streams &= !streams;
                            });
                        }
                    }
                }
                Fault::Lossy { place, loss, duplication, delay, .. } => {
                    for other in 0..count {
                        for (from, to) in [(place, other), (other, place)] {
                            self.world.network.change(from, to, |link| {
                                (link.loss, link.duplication, link.delay) = (loss, duplication, delay);
                            });
                        }
                    }
                }
                _ => {}
            }
        }
    }
}
