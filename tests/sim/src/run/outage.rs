//! An outage that outlasts the repair delay and `FORGET_AFTER_SECS`, on disks that are nearly full.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::{Durability, headroom};
use kepler_catalog::roster::fitting;
use kepler_catalog::roster::recoding::Goal;
use kepler_chunks::eviction;
use kepler_chunks::room::ClusterRoom;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::wire::Load;

use super::{Options, Plan, Run};
use crate::client::{Kind, Planned, SHARED_CHUNKS};
use crate::invariants::{Invariant, Violation};
use crate::network::{Link, Place};
use crate::node::{CHUNK_BYTES, Node, Setup};
use crate::process::{Process, Word};
use crate::rng;

/// How often the nodes learn what the others store.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

const FORGET_AFTER: Duration = Duration::from_secs(30);

/// The cluster and its outage.
#[derive(Clone, Copy, Debug)]
pub struct LongOutage {
    /// Chooses the machines that are off.
    pub seed: u64,
    /// See [`Setup::disks`].
    pub disks: &'static [u64],
    /// The redundancy.
    pub goal: Goal,
    /// How many machines are off.
    pub off: usize,
    /// How full the fullest disk is before the outage.
    pub percent: u64,
}

#[derive(Debug)]
pub struct OutageReport {
    /// The broken invariants.
    pub violations: Vec<Violation>,
    /// The pieces that repair made.
    pub repaired: u64,
    /// The files that were to be written during the outage.
    pub writes: u64,
}

impl LongOutage {
    /// Fills the disks, switches machines off, lets repair run, and then writes.
    pub fn run(&self) -> OutageReport {
        let nodes = self.disks.len();
        let setup = Setup { disks: self.disks, forget_after: FORGET_AFTER, ..Setup::default() };
        let mut run = Run::of_shape(self.seed, setup, self.goal);
        let is_filled = |load: &Load| 100 * (load.used + CHUNK_BYTES) > self.percent * size_of_disk(load);
        while !run.loads().values().any(is_filled) {
            assert!(run.write_new_file(0), "a write fails before the outage");
        }

        let mut places: Vec<Place> = (0..nodes).collect();
        rng::stream(self.seed, "outage", 0).shuffle(&mut places);
        let (off, running) = places.split_at(self.off);
        off.iter().for_each(|place| run.world.kill(*place, false));
        let has_majority = running.len() > off.len();
        let writes = if has_majority { run.files_in_half_of_the_room(running) } else { 0 };
        let pushed_before = run.pushed();
        run.watch_repair(running);
        // A restart must not give repair another half.
        run.world.kill(running[0], false);
        run.world.start(running[0]);
        run.watch_repair(running);
        let repaired = run.pushed() - pushed_before;

        if let Some(failed) = (0..writes).find(|_| !run.write_new_file(running[0])) {
            let detail = format!("write {failed} of {writes} failed: {:?}", run.loads());
            run.ledger.violations.push(run.violation(Invariant::OutageLeavesRoom, detail));
        }
        OutageReport { violations: run.ledger.violations, repaired, writes }
    }
}

fn size_of_disk(load: &Load) -> u64 {
    load.used + load.room.unwrap_or(0)
}

impl Run<Node> {
    /// An empty cluster with a machine for each of the setup's disks, and this redundancy.
    pub(super) fn of_shape(seed: u64, setup: Setup, goal: Goal) -> Self {
        Self::before_joins(seed, setup, goal, 0)
    }

    /// The last `late` machines are not started.
    pub(super) fn before_joins(seed: u64, setup: Setup, goal: Goal, late: usize) -> Self {
        // The judges look for shards only in the forms that the options name.
        let forms = Vec::from_iter(goal.redundancy.scheme().map(Redundancy::Coded)).leak();
        let options =
            Options { nodes: setup.disks.len(), late, forms, usual: Link::default(), ..Options::new(seed) };
        let plan = Plan { options, faults: Vec::new(), questions: Vec::new() };
        let mut run = Self::new(&plan, setup);
        run.warm_up().expect("a cluster without faults becomes ready");
        run.advance(MEASURE_EVERY);
        run.world.operate(0, Word::Recode(goal));
        run.advance(2 * MEASURE_EVERY);
        assert_eq!(run.node(0).redundancy(), goal.redundancy);
        run
    }

    pub(super) fn node(&self, place: Place) -> &Node {
        self.world.nodes[place].process.as_ref().expect("the node runs")
    }

    /// The reports of the running nodes.
    fn loads(&self) -> BTreeMap<NodeId, Load> {
        let reports = self.world.nodes.iter().filter_map(|node| {
            let foreign = Some(node.process.as_ref()?.replicator().foreign_bytes());
            Some((node.id, Load { foreign, ..node.durable.load() }))
        });
        reports.collect()
    }

    /// Returns whether the write was acknowledged.
    pub(super) fn write_new_file(&mut self, place: Place) -> bool {
        let name = self.clients.acknowledged.len();
        self.ask(&Planned {
            at: self.world.now(),
            place,
            name,
            kind: Kind::Put,
            durability: Durability::Quorum,
        });
        while self.clients.under_way() > 0 {
            self.advance(Duration::from_millis(10));
        }
        self.clients.acknowledged.len() > name
    }

    /// Each file has one chunk of its own. A machine may also have to take the shared chunks.
    fn files_in_half_of_the_room(&self, running: &[Place]) -> u64 {
        let half =
            |load: &Load| (load.room.unwrap_or(0) / CHUNK_BYTES / 2).saturating_sub(SHARED_CHUNKS as u64);
        let copies = self.node(running[0]).copies().min(running.len());
        fitting::best_possible(self.loads().values().map(half).collect(), copies).unwrap_or(0)
    }

    /// Lets twice `FORGET_AFTER` pass, with the periodic decisions of real nodes.
    fn watch_repair(&mut self, running: &[Place]) {
        let end = self.world.now() + 2 * FORGET_AFTER;
        while self.world.now() < end {
            self.advance(MEASURE_EVERY);
            for place in running {
                self.keep_indispensable(*place);
                self.judge_eviction(*place);
            }
        }
    }

    fn keep_indispensable(&mut self, place: Place) {
        let node = self.node(place);
        let roster = node.held_roster().expect("the node is a member");
        let kept = ClusterRoom::new(self.loads()).indispensable(roster, node.view());
        let places = self.world.nodes.iter().enumerate().filter(|(_, node)| kept.contains(&node.id));
        let places = places.map(|(place, _)| 1 << place).sum();
        self.world.operate(place, Word::Keep(places));
    }

    fn judge_eviction(&mut self, place: Place) {
        let load = self.world.nodes[place].durable.load();
        let shortage = headroom(size_of_disk(&load)).saturating_sub(load.room.unwrap_or(0));
        // The time matters only after a day without an outage.
        let stand_in_bytes = self.node(place).replicator().stand_in_bytes(Instant::ZERO);
        if eviction::own_shortage(shortage, stand_in_bytes) > 0 {
            self.ledger.violations.push(
                self.violation(Invariant::RepairEvictsNothing, format!("n{place} evicts history: {load:?}")),
            );
        }
    }
}
