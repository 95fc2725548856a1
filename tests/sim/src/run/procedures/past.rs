//! History beside the ordinary clients: it is turned on, and random nodes purge some of their records.
//!
//! The chunks of these records are judged like those of live versions.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::history::{Fate, PastVersion};
use kepler_types::version::{Dot, Version};

use super::Run;
use crate::client::name_of;
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Answer, Ask, Durable as _, Process};

/// The mean time between purges, and between checks of the records.
const PURGE_EVERY: Duration = Duration::from_secs(3);
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The purges so far.
#[derive(Default)]
pub(super) struct Observed {
    /// The dots that any of them named, whatever its outcome.
    named: BTreeSet<Dot>,
    /// The acknowledged ones: the dot of each ending, and the dots that it ends.
    done: Vec<(Dot, Vec<Dot>)>,
}

impl<P: Process> Run<P> {
    /// Turns history on through the first node, before anything goes wrong.
    pub(in crate::run) fn start_history(&mut self) {
        self.purge(0, Vec::new());
        self.advance(Duration::from_secs(5));
        self.repeat(PURGE_EVERY, |run| {
            run.on_any_node(Duration::ZERO, |run, host| run.purge_some(host.place))
        });
        self.repeat(CHECK_EVERY, Self::check_records);
    }

    /// Whether the chunks of a version have to stay even after it is superseded.
    pub(in crate::run) fn is_history(&self, version: &Version) -> bool {
        self.plan.options.workload.history
            && !version.name.is_system()
            && !self.procedures.past.named.contains(&version.dot)
            && self.is_promised(version)
    }

    fn purge_some(&mut self, place: Place) {
        let records = self.world.nodes[place].durable.past();
        let dots =
            records.iter().map(PastVersion::dot).filter(|_| self.procedures.random.u8(..4) == 0).collect();
        self.purge(place, dots);
    }

    fn purge(&mut self, place: Place, dots: Vec<Dot>) {
        self.procedures.past.named.extend(&dots);
        let ask = Ask::End { name: name_of(0), dots: dots.clone(), fate: Fate::Purged };
        let answered = move |run: &mut Self, answer| {
            if let Some(Answer::Written(ending)) = answer {
                run.procedures.succeeded += u64::from(!dots.is_empty());
                run.procedures.past.done.push((ending.dot, dots));
            }
        };
        self.procedures.last += 1;
        self.procedures.requests.insert(self.procedures.last, Box::new(answered));
        self.send(place, self.procedures.last, ask);
    }

    /// Checks that each ready node holds the records that it should, and no purged one.
    fn check_records(&mut self) {
        let acknowledged = self.clients.acknowledged.iter().map(|(_, version, _)| version);
        let kept: Vec<Dot> = acknowledged
            .filter(|version| !version.is_tombstone() && self.is_history(version))
            .map(|version| version.dot)
            .collect();
        let mut broken = Vec::new();
        for node in &self.world.nodes {
            let Some(process) = node.process.as_ref().filter(|process| process.ready().is_ok()) else {
                continue;
            };
            let seen = process.seen();
            let past: BTreeSet<Dot> = node.durable.past().iter().map(PastVersion::dot).collect();
            let live: BTreeSet<Dot> = node.durable.known().iter().map(|version| version.dot).collect();
            if let Some(dot) =
                kept.iter().find(|dot| seen.contains(dot) && !past.contains(dot) && !live.contains(dot))
            {
                broken.push((
                    Invariant::HistoryIsKept,
                    format!("{} has seen {dot} and has no record of it", node.id),
                ));
            }
            let purges = self.procedures.past.done.iter().filter(|(ending, _)| seen.contains(ending));
            if let Some(dot) = purges.flat_map(|(_, dots)| dots).find(|dot| past.contains(dot)) {
                broken.push((
                    Invariant::PurgedStaysPurged,
                    format!("{} has seen the purge of {dot} and holds its record", node.id),
                ));
            }
        }
        for (invariant, detail) in broken {
            if !self.ledger.violations.iter().any(|known| known.invariant == invariant) {
                self.ledger.violations.push(self.violation(invariant, detail));
            }
        }
    }

    /// Checks the records of all nodes, once the catalogs are equal.
    pub(in crate::run) fn judge_history(&mut self) {
        self.check_records();
        // Only the review tells a member of a concurrent successor whose own record was purged before it came.
        self.advance(Duration::from_secs(10));
        let first = self.world.nodes[0].durable.past();
        for node in &self.world.nodes[1..] {
            let theirs = node.durable.past();
            let only_here = first.iter().filter(|record| !theirs.contains(record));
            if let Some(record) =
                only_here.chain(theirs.iter().filter(|record| !first.contains(record))).next()
            {
                let detail = format!("n0 and {} differ in {record:?}", node.id);
                self.ledger.violations.push(self.violation(Invariant::HistoryConverges, detail));
            }
        }
    }
}
