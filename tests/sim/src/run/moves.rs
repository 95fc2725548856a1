//! Moves go on as they are answered; in the end each file is under one of its names, unless somebody deleted it.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::version::{Dot, Version};

use super::Run;
use crate::client::{Kind, Planned, is_numbered, name_of};
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Answer, Durable, Process};

impl<P: Process> Run<P> {
    /// The client of a move asks for what comes next.
    pub(super) fn move_on(&mut self, operation: u64, place: Place, answer: &Answer) {
        let now = self.world.now();
        let tombstone = match answer {
            Answer::Written(version) => self.tombstone_of(version),
            _ => None,
        };
        self.clients.move_ended(operation, answer, tombstone.as_ref(), now);
        let node = &self.world.nodes[place];
        let Some(process) = &node.process else { return };
        let session = (node.id.as_str(), node.run);
        let next = self.clients.move_on(operation, answer, session, now);
        let next =
            next.or_else(|| self.clients.copy_on(operation, answer, session, now, &self.ledger.stored_at));
        let Some((operation, ask)) = next else { return };
        self.began_with.insert(operation, process.copies());
        self.relocations.insert(operation);
        self.send(place, operation, ask);
    }

    /// Whether this would take a copy over although its first node runs, or is no member.
    ///
    /// This client writes no job record, so only an absent member keeps the tombstone of a deleted copy from being collected.
    pub(super) fn takes_over_wrongly(&self, planned: &Planned) -> bool {
        let Kind::Copy { to } = planned.kind else { return false };
        let is_absent = |place: &Place| !self.world.is_up(*place) && self.rosters.members.contains(place);
        self.clients.copied.get(&to).is_some_and(|(first, _)| !is_absent(first))
    }

    /// What a move to this version left under the old name.
    fn tombstone_of(&self, version: &Version) -> Option<Version> {
        let is_it = |v: &&Version| v.moved.as_ref().is_some_and(|moved| moved.dot == version.dot);
        self.ledger.stored.values().find(is_it).cloned()
    }

    /// Checks the healed cluster: a moved file is under one of its names, unless a client replaced or deleted it there.
    pub(super) fn moved(&mut self) {
        let survivors = self.world.nodes[0].durable.survivors();
        let lives =
            |dot: &Dot| survivors.iter().any(|version| version.dot == *dot && !version.is_tombstone());
        let stored = &self.ledger.stored;
        let mut moves: BTreeMap<Dot, Vec<Dot>> = BTreeMap::new();
        for version in stored.values().filter(|version| is_numbered(&version.name)) {
            if let (Some(moved), Some(from)) = (&version.moved, version.context.iter().next()) {
                moves.entry(*from).or_default().push(moved.dot);
            }
        }
        let moved_here: BTreeSet<Dot> = moves.values().flatten().copied().collect();
        let mut broken = Vec::new();
        for from in moves.keys().filter(|from| !moved_here.contains(from)) {
            // Where it has been since.
            let (mut places, mut at) = (vec![*from], 0);
            while let Some(place) = places.get(at) {
                places.extend(moves.get(place).into_iter().flatten());
                at += 1;
            }
            let is_ended =
                |v: &Version| v.moved.is_none() && places.iter().any(|dot| v.context.contains(dot));
            let detail = || format!("{from} was moved to {:?}", &places[1..]);
            if !places.iter().any(lives) && !stored.values().any(is_ended) {
                if places.iter().any(|dot| self.rosters.unknown.contains(dot)) {
                    self.excused += 1;
                } else {
                    broken.push((
                        Invariant::AcknowledgedWritesSurvive,
                        format!("{}, and is under none of its names", detail()),
                    ));
                }
            }
        }
        // What was copied and deleted is not there again, whoever went on with the copy.
        for to in self.clients.copied.keys() {
            let name = name_of(*to);
            let at_name = || stored.values().filter(|version| version.name == name);
            let is_there = survivors.iter().any(|version| version.name == name && !version.is_tombstone());
            if is_there && let Some(deleted) = at_name().find(|v| v.is_tombstone() && self.is_promised(v)) {
                broken.push((
                    Invariant::DeletedStaysDeleted,
                    format!("{name}, a copy, was deleted by {}, and is there", deleted.dot),
                ));
            }
        }
        for (invariant, detail) in broken {
            self.ledger.violations.push(self.violation(invariant, detail));
        }
    }
}
