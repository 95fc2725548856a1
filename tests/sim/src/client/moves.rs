//! Moves and copies. A move is a read, and then one write that puts what was read under a new name and ends it under the old one. In the history that
//! write is two operations, one on each name.
//!
//! What is moved is decided by [`Relocation`], as in the node. Each move has a new name of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Precondition, Refusal};
use kepler_catalog::relocation::{Relocation, is_to_copy};
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version, head};

use super::{Clients, Kind, Open, Planned, Workload, name_of};
use crate::faults::Fault;
use crate::history::{Action, Line, Phase};
use crate::process::{Answer, Ask};

/// The first of the new names.
const NEW_NAMES: usize = 1_000;

/// The new name of the move number `index`.
const fn new_name(index: usize) -> usize {
    NEW_NAMES + index
}

/// A move or a copy under way.
pub(super) enum Moving {
    /// The name that is copied is read.
    Copies { planned: Planned, to: usize },
    /// The name to which it is copied is read.
    Looks { planned: Planned, to: usize, value: ChunkId },
    /// The old name is read.
    Reads { planned: Planned, to: usize },
    /// The new name is written, and the old one ended: by this operation of the history.
    Writes { to: usize, ended: u64 },
}

impl Clients {
    /// A move begins with this read.
    pub(super) fn move_begins(&mut self, operation: u64, planned: Planned, to: usize) {
        self.moving.insert(operation, Moving::Reads { planned, to });
    }

    /// A copy begins with this read, or begins anew.
    pub(super) fn copy_begins(&mut self, operation: u64, planned: Planned, to: usize, now: Instant) {
        self.copied.entry(to).or_insert((planned.place, now));
        self.moving.insert(operation, Moving::Copies { planned, to });
    }

    /// What comes after an answer to the reads of a copy.
    pub fn copy_on(
        &mut self,
        operation: u64,
        answer: &Answer,
        (node, run): (&str, u64),
        now: Instant,
        stored_at: &BTreeMap<Dot, Instant>,
    ) -> Option<(u64, Ask)> {
        let (planned, to, value) = match self.moving.get(&operation)? {
            Moving::Copies { planned, to } => (*planned, *to, None),
            Moving::Looks { planned, to, value } => (*planned, *to, Some(*value)),
            Moving::Reads { .. } | Moving::Writes { .. } => return None,
        };
        self.moving.remove(&operation);
        let Answer::Read { survivors, .. } = answer else { return None };
        self.next += 1;
        let operation = self.next;
        let mut line = Line::new(Phase::Invoke, operation);
        (line.node, line.session, line.start) = (node.into(), run, now.as_micros());
        line.name = name_of(to).as_str().into();
        let ask = match value {
            None => {
                let value = head(survivors)?.content.as_ref()?.root;
                self.moving.insert(operation, Moving::Looks { planned, to, value });
                Ask::Get { name: name_of(to), copied: true }
            }
            Some(value) => {
                let (_, began) = self.copied[&to];
                let was_seen = |dot: &Dot| stored_at.get(dot).is_some_and(|at| *at <= began);
                if !is_to_copy(survivors, was_seen) {
                    return None;
                }
                (line.action, line.if_absent) = (Action::Put, true);
                let (name, precondition) = (name_of(to), Precondition::Absent);
                let durability = Durability::Quorum;
                Ask::Put { name, value, precondition, durability, hit: true, moved: None }
            }
        };
        let open = Open { name: name_of(to), place: planned.place, writes: value.is_some(), value };
        self.begins(line, open, now);
        Some((operation, ask))
    }

    /// What comes after the answer to a move's read: its write.
    pub fn move_on(
        &mut self,
        operation: u64,
        answer: &Answer,
        (node, run): (&str, u64),
        now: Instant,
    ) -> Option<(u64, Ask)> {
        let Some(Moving::Reads { planned, to }) = self.moving.get(&operation) else { return None };
        let (planned, to) = (*planned, *to);
        self.moving.remove(&operation);
        let Answer::Read { survivors, .. } = answer else { return None };
        let relocation = Relocation::new(survivors, false, planned.durability).ok()?;
        let (from, old) = (relocation.version, name_of(planned.name));
        let value = from.content.as_ref()?.root;
        let (operation, ended) = (self.next + 1, self.next + 2);
        self.next = ended;
        let line = |id, name: &str| {
            let mut line = Line::new(Phase::Invoke, id);
            (line.node, line.session, line.start) = (node.into(), run, now.as_micros());
            line.name = name.into();
            line
        };
        let mut put = line(operation, name_of(to).as_str());
        (put.action, put.durability, put.cid) = (Action::Put, relocation.durability, Some(value.to_string()));
        let mut delete = line(ended, old.as_str());
        (delete.action, delete.only) = (Action::Delete, Some(from.dot.to_string()));
        // Two may write the same there: then the value does not tell whose version it is.
        put.if_absent = to.is_multiple_of(2);
        put.cid.take_if(|_| put.if_absent);
        let precondition = if put.if_absent { Precondition::Absent } else { Precondition::None };
        let open = |name, value| Open { name, place: planned.place, writes: true, value };
        self.begins(put, open(name_of(to), Some(value)), now);
        self.begins(delete, open(old, None), now);
        self.moving.insert(operation, Moving::Writes { to, ended });
        let ask = Ask::Put {
            name: name_of(to),
            value,
            precondition,
            durability: relocation.durability,
            hit: true,
            moved: relocation.moved.map(Box::new),
        };
        Some((operation, ask))
    }

    /// A move's write was answered: the old name has ended just so. `tombstone` is what the write left there.
    pub fn move_ended(&mut self, operation: u64, answer: &Answer, tombstone: Option<&Version>, now: Instant) {
        let Some(Moving::Writes { to, ended }) = self.moving.get(&operation) else { return };
        let (to, ended) = (*to, *ended);
        self.moving.remove(&operation);
        match (answer, tombstone) {
            (Answer::Written(_), Some(tombstone)) => {
                self.moved.push(to);
                self.answered(ended, &Answer::Written(tombstone.clone()), now);
            }
            (Answer::Written(_) | Answer::Refused(Refusal::Unknown { .. }), _) => self.broken(ended, now),
            _ => {
                self.answered(ended, answer, now);
            }
        }
    }

    /// Nobody will answer: neither to the write of a move, nor to what it does to the old name.
    pub(super) fn move_broken(&mut self, operation: u64, now: Instant) {
        if let Some(Moving::Writes { ended, .. }) = self.moving.remove(&operation) {
            self.broken(ended, now);
        }
    }
}

/// Plans copies through nodes that are killed over them: what was copied is deleted, and then another node goes on.
pub fn plan_copies(
    faults: &[(Instant, Fault)],
    workload: &Workload,
    nodes: usize,
    random: &mut fastrand::Rng,
) -> Vec<Planned> {
    let mut planned = Vec::new();
    for (at, fault) in faults {
        let Fault::Kill { place, down, .. } = fault else { continue };
        if workload.moves.is_none() || *down < Duration::from_secs(3) || at.as_micros() < 1_000_000 {
            continue;
        }
        let to = 2 * NEW_NAMES + planned.len();
        let (name, durability) = (random.usize(0..workload.names), Durability::Quorum);
        let mut ask = |after: u64, place: usize, name: usize, kind: Kind| {
            let at = Instant::from_micros(at.as_micros() - 500_000 + after);
            planned.push(Planned { at, place, name, kind, durability });
        };
        let others = [(place + 1) % nodes, (place + 2) % nodes];
        ask(random.u64(0..450_000), *place, name, Kind::Copy { to });
        ask(700_000, others[0], to, Kind::Delete);
        ask(random.u64(1_500_000..3_000_000), others[1], name, Kind::Copy { to });
    }
    planned
}

/// Plans moves from one instant to another.
pub fn plan(
    workload: &Workload,
    nodes: usize,
    from: Instant,
    to: Instant,
    random: &mut fastrand::Rng,
) -> Vec<Planned> {
    let mut planned = Vec::new();
    let Some(every) = workload.moves else { return planned };
    let mut at = from;
    loop {
        at += Duration::from_micros(random.u64(0..=2 * every.as_micros() as u64));
        if at >= to {
            return planned;
        }
        let fast = random.u8(0..100) < workload.fast.max(30);
        let planned_move = Planned {
            at,
            place: random.usize(0..nodes),
            name: random.usize(0..workload.names),
            kind: Kind::Move { to: new_name(planned.len()) },
            durability: if fast { Durability::Fast } else { Durability::Quorum },
        };
        planned.push(planned_move);
        // The move replaces a file.
        if let Kind::Move { to } = planned_move.kind
            && !to.is_multiple_of(2)
        {
            let at = Instant::from_micros(at.as_micros().saturating_sub(300_000)).max(from);
            planned.push(Planned {
                at,
                name: to,
                kind: Kind::Put,
                durability: Durability::Quorum,
                ..planned_move
            });
        }
        // And on.
        if let Kind::Move { to } = planned_move.kind
            && random.u8(0..4) == 0
        {
            let at = at + Duration::from_micros(random.u64(20_000..200_000));
            let kind = Kind::Move { to: new_name(planned.len()) };
            planned.push(Planned { at, name: to, kind, ..planned_move });
        }
        // Somebody else deletes the file meanwhile, moves it to another place, or does the same again.
        let (kind, within) = match (random.u8(0..5), planned_move.kind) {
            (0 | 1, _) => (Kind::Delete, 60_000),
            (2, _) => (Kind::Move { to: new_name(planned.len()) }, 60_000),
            (3, Kind::Move { to }) if to.is_multiple_of(2) => (Kind::Move { to }, 12_000_000),
            _ => continue,
        };
        let (at, place) = (at + Duration::from_micros(random.u64(0..within)), random.usize(0..nodes));
        planned.push(Planned { at, place, kind, ..planned_move });
    }
}
