//! The floor of roster n: a set of dots that contains every write acknowledged under roster n-1.
//!
//! Each member of n-1 confirms n with the dots that it had seen when it stopped voting under n-1. The union of *enough*
//! confirmations is a valid floor. They are enough if the missing members are fewer than a quorum of home replicas, so
//! that every quorum includes a confirmer. They are also enough if all missing members are given up.
//!
//! A silent member is given up once enough confirmers have not heard from it for `forget_after`. By then it has lacked
//! a majority of n-1 for half that time, and has stopped voting. A confirmer also reports a member that now uses
//! another database, since the old one no longer runs. A member that left, or that an operator forgot, is given up at
//! once.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::{DecidedRoster, Entry, Roster};
use crate::seen::Seen;

/// The confirmations and the floor of the current roster.
#[derive(Debug)]
pub(super) struct Floor {
    /// The previous roster, whose members confirm.
    pub previous: Roster,
    /// The members that left or were forgotten by this roster.
    gone: BTreeSet<NodeId>,
    /// The members whose removal an operator has requested on this node.
    pub forgotten: BTreeSet<NodeId>,
    /// Confirmations by member. One becomes `None` once this node has seen all its dots.
    confirmations: BTreeMap<NodeId, Option<Seen>>,
    /// The members that each confirmer has given up.
    silent: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// A valid floor.
    pub known: Option<Seen>,
    /// When the floor became known. If this node cannot reach it for long, it collects confirmations for another.
    pub known_at: Option<Instant>,
}

impl Floor {
    pub fn new(decided: &DecidedRoster) -> Self {
        Self {
            previous: decided.previous(),
            gone: decided.gone().collect(),
            forgotten: BTreeSet::new(),
            confirmations: BTreeMap::new(),
            silent: BTreeMap::new(),
            known: None,
            known_at: None,
        }
    }

    /// The members of the previous roster whose confirmation is missing.
    pub fn missing(&self) -> impl Iterator<Item = &NodeId> {
        self.previous.members.keys().filter(|id| !self.confirmations.contains_key(id))
    }

    /// Sets the floor, unless one is known already.
    pub fn set_known(&mut self, now: Instant, floor: Seen) {
        self.known_at.get_or_insert(now);
        self.known.get_or_insert(floor);
    }

    /// Records the confirmation of a member of the previous roster, which must come from its bound database. A repeat
    /// only refreshes the member's list of silent members.
    pub fn confirm(&mut self, from: NodeId, seen: Seen, silent: impl IntoIterator<Item = NodeId>) {
        if self.previous.members.contains_key(&from) {
            self.confirmations.entry(from).or_insert(Some(seen));
            self.silent.insert(from, silent.into_iter().filter(|id| *id != from).collect());
        }
    }

    fn is_gone(&self, node: &NodeId) -> bool {
        self.gone.contains(node) || self.forgotten.contains(node)
    }

    /// The members that are down, if the floor cannot become known without one of them.
    pub fn awaited(&self, is_up: impl Fn(&NodeId, &Entry) -> bool) -> Vec<NodeId> {
        if self.known.is_some() {
            return Vec::new();
        }
        let up = self.previous.members.iter().filter(|(id, entry)| is_up(id, entry)).map(|(id, _)| id);
        let expected: BTreeSet<NodeId> = up.chain(self.confirmations.keys()).copied().collect();
        if self.enough(&expected) {
            return Vec::new();
        }
        self.missing().filter(|id| !expected.contains(id) && !self.is_gone(id)).copied().collect()
    }

    /// Makes the union of the confirmations the floor, if they are enough and none is known.
    pub fn conclude(&mut self, now: Instant) {
        if self.known.is_none() && self.enough(&self.confirmations.keys().copied().collect()) {
            let mut union = Seen::default();
            for seen in self.confirmations.values().flatten() {
                union.union(seen);
            }
            self.set_known(now, union);
        }
    }

    /// Whether `seen` has all of one valid floor: the known one, or the union of any set of
    /// confirmations that is enough.
    pub fn is_covered_by(&mut self, seen: &Seen) -> bool {
        let Some(known) = &self.known else { return false };
        if seen.is_superset(known) {
            return true;
        }
        for confirmation in self.confirmations.values_mut() {
            confirmation.take_if(|c| seen.is_superset(c));
        }
        let covered = self.confirmations.iter().filter(|(_, c)| c.is_none()).map(|(id, _)| *id).collect();
        self.enough(&covered)
    }

    /// Whether the confirmations of these members are enough for a valid floor.
    pub fn enough(&self, confirmed: &BTreeSet<NodeId>) -> bool {
        let members = self.previous.members.len();
        let missing: Vec<&NodeId> =
            self.previous.members.keys().filter(|id| !confirmed.contains(id)).collect();
        if missing.len() < self.previous.majority() {
            return true;
        }
        // A member that this many others do not answer has no majority, and has stopped voting.
        let blocking = members - members / 2;
        let given_up = |id: &NodeId| {
            let witnesses = confirmed.iter().filter(|by| self.silent.get(by).is_some_and(|s| s.contains(id)));
            self.is_gone(id) || witnesses.count() >= blocking
        };
        missing.into_iter().all(given_up)
    }
}
