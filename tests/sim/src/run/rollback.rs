//! Puts machines back in time, and judges what their owner finds afterwards.
//!
//! A run is a function of its seed. So a snapshot is a second run of the same seed that stops earlier.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_api::{Durability, FilesState};
use kepler_catalog::roster::recoding::Goal;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version};

use super::Run;
use crate::client::{Kind, Planned, shared_of};
use crate::invariants::{Invariant, Violation};
use crate::network::Place;
use crate::node::{Node, Setup};
use crate::process::{Answer, Ask, Durable as _, Process, Word};
use crate::rng;
use crate::world::Happening;

/// The time between two requests of clients. The phases below are counted in requests.
const TICK: Duration = Duration::from_millis(400);

const BEFORE_FIRST_SNAPSHOT: usize = 40;
const BETWEEN_SNAPSHOTS: usize = 50;
const BEFORE_ROLLBACK: usize = 160;

/// Enough for the restored machines to commit more than they have lost.
const AFTER_ROLLBACK: usize = 200;

/// From the return of the other machines to the owner's first look.
const AFTER_RETURN: usize = 60;

/// The names that clients write at random. The slow uploads have the following ones.
const NAMES: usize = 24;

/// After a rollback, clients only read the names from this one on, so that a wrong outcome is not overwritten.
const FIRST_KEPT_NAME: usize = NAMES / 3;

/// Slow uploads end in this time, and the rows of deleted files are collected.
const QUIET: Duration = Duration::from_secs(45);

/// Within this time a machine notices that a member is off, or hears from one that knows better.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);

/// How often the owner looks at health, and for how many looks the cluster gets to heal.
const LOOK: Duration = Duration::from_secs(10);
const LOOKS: usize = 12;

/// The first of the operations with which the judge reads.
const FIRST_READ: u64 = 1 << 32;

/// A situation in which machines are restored from snapshots. Each snapshot is taken during uploads.
#[derive(Clone, Copy, Debug)]
pub struct Rollback {
    pub machines: usize,
    pub goal: Goal,
    pub keeps_history: bool,
    /// How many machines are restored.
    pub restored: usize,
    /// Whether each has a snapshot of another instant.
    pub is_staggered: bool,
    /// Whether the snapshots include the memory, so that the processes go on.
    pub has_memory: bool,
    /// Whether the other machines are off until the restored ones have run for a while.
    pub are_others_off: bool,
    /// Whether the same snapshots are restored again after the cluster has healed.
    pub is_repeated: bool,
}

/// What came of a [`Rollback`].
#[derive(Debug, Default)]
pub struct RollbackReport {
    pub violations: Vec<Violation>,
    /// The files that had to be kept although their upload spanned a snapshot of their gateway.
    pub spanning_files: usize,
    /// The versions that a snapshot has, and that had to stay deleted or replaced.
    pub ended_since: usize,
    /// The files that had to be reported as damaged.
    pub damaged_files: usize,
}

/// What the machines knew together, just after a rollback or later.
struct Remembered {
    /// The acknowledged files that nothing known has ended.
    files: Vec<Version>,
    /// The dots that a known version supersedes.
    ended: BTreeSet<Dot>,
}

impl Rollback {
    /// The seed chooses the requests and their timing.
    pub fn run(&self, seed: u64) -> RollbackReport {
        let mut report = RollbackReport::default();
        let mut run = self.history_until(seed, BEFORE_ROLLBACK);
        run.advance(QUIET);
        for round in 0..=u64::from(self.is_repeated) {
            self.roll_back(&mut run, round, &mut report);
        }
        report
    }

    /// The request before which the machine at `place` has its snapshot.
    const fn snapshot_tick(&self, place: Place) -> usize {
        BEFORE_FIRST_SNAPSHOT + if self.is_staggered { place * BETWEEN_SNAPSHOTS } else { 0 }
    }

    /// The cluster after so many requests of the time before the rollback.
    fn history_until(&self, seed: u64, ticks: usize) -> Run<Node> {
        let setup = Setup {
            disks: vec![10_000; self.machines].leak(),
            history: self.keeps_history,
            slow_uploads: true,
            searches: true,
            pages: true,
            lost_grace: Duration::from_secs(60),
            ..Setup::default()
        };
        let mut run = Run::of_shape(seed, setup, self.goal);
        let mut random = rng::stream(seed, "rollback", 0);
        for tick in 1..=ticks {
            run.ask_at_random(&mut random, NAMES);
            for place in (0..self.restored).filter(|place| self.snapshot_tick(*place) == tick) {
                run.begin_slow_upload(place, NAMES + place);
            }
        }
        run
    }

    fn roll_back(&self, run: &mut Run<Node>, round: u64, report: &mut RollbackReport) {
        let seed = run.plan.options.seed;
        let others = self.restored..self.machines;
        if self.are_others_off {
            others.clone().for_each(|place| run.world.kill(place, true));
        }
        let mut uploads = BTreeSet::new();
        let mut in_snapshots = BTreeSet::new();
        for place in 0..self.restored {
            let past = self.history_until(seed, self.snapshot_tick(place));
            uploads.extend(past.node(place).uploading());
            in_snapshots
                .extend(past.world.nodes[place].durable.survivors().iter().map(|version| version.dot));
            run.world.roll_back(place, past.world, self.has_memory);
        }
        let forgotten = run.forgotten_versions();
        let readable = run.readable_files();
        let first_new = run.clients.acknowledged.len();
        for place in 0..self.restored {
            run.world.start(place);
            run.world.operate(place, Word::DropClients);
        }
        // A majority that goes on from its memory cannot know of the rollback at first. INVARIANTS.md states that limit.
        if self.has_memory && 2 * self.restored > self.machines {
            run.advance(NOTICED_WITHIN);
        }
        let mut random = rng::stream(seed, "rollback", 1 + round);
        (0..AFTER_ROLLBACK).for_each(|_| run.ask_at_random(&mut random, FIRST_KEPT_NAME));
        run.advance(QUIET);
        others.for_each(|place| run.world.start(place));
        (0..AFTER_RETURN).for_each(|_| run.ask_at_random(&mut random, FIRST_KEPT_NAME));
        for _ in 0..LOOKS {
            run.advance(LOOK);
            run.follow_health();
        }

        let remembered = run.remembered(&forgotten, first_new);
        report.spanning_files += remembered.files.iter().filter(|file| uploads.contains(&file.dot)).count();
        report.ended_since += in_snapshots.intersection(&remembered.ended).count();
        report.violations.extend(run.judge_names(&remembered));
        let new: Vec<&Version> =
            run.clients.acknowledged[first_new..].iter().map(|(_, file, _)| file).collect();
        let (whole, broken): (Vec<&Version>, Vec<&Version>) =
            remembered.files.iter().partition(|file| readable.contains(&file.dot) || new.contains(file));
        report.damaged_files += broken.iter().filter(|file| !run.is_readable(file)).count();
        report.violations.extend(run.judge_contents(&whole, &broken));
        if !run.saves_again() {
            report.violations.push(run.violation(Invariant::SettlesAfterFaults, run.states()));
        }
    }
}

impl Run<Node> {
    fn ask_now(&mut self, place: Place, name: usize, kind: Kind) {
        self.ask(&Planned { at: self.world.now(), place, name, kind, durability: Durability::Quorum });
        self.advance(TICK);
    }

    /// Reads any name, or writes one of the first `written_names`.
    fn ask_at_random(&mut self, random: &mut fastrand::Rng, written_names: usize) {
        let kinds = [Kind::Put, Kind::Put, Kind::PutIfHead, Kind::Delete, Kind::Get, Kind::List];
        let place = random.usize(..self.world.nodes.len());
        let kind = kinds[random.usize(..kinds.len())];
        let names = if matches!(kind, Kind::Get | Kind::List) { NAMES } else { written_names };
        self.ask_now(place, random.usize(..names), kind);
    }

    /// Writes a name until an upload happens to be slow. The quick ones leave a version for it to replace.
    fn begin_slow_upload(&mut self, place: Place, name: usize) {
        loop {
            let before = self.node(place).uploading();
            self.ask_now(place, name, Kind::Put);
            if self.node(place).uploading().iter().any(|dot| !before.contains(dot)) {
                return;
            }
        }
    }

    /// Runs `forget --lost` where health asks for it.
    fn follow_health(&mut self) {
        for place in 0..self.world.nodes.len() {
            let lost = self.node(place).lost_majority();
            let places = self.world.nodes.iter().enumerate().filter(|(_, node)| lost.contains(&node.id));
            let places: u64 = places.map(|(at, _)| 1 << at).sum();
            if places != 0 && places >> place & 1 == 0 {
                return self.world.operate(place, Word::ForgetLost(places));
            }
        }
    }

    /// The versions that no disk has seen.
    fn forgotten_versions(&self) -> BTreeSet<Dot> {
        let seen = Vec::from_iter(self.world.nodes.iter().map(|node| node.durable.seen_for_snapshot()));
        let is_forgotten = |dot: &Dot| !seen.iter().any(|seen| seen.contains(dot));
        self.ledger.stored.keys().copied().filter(is_forgotten).collect()
    }

    fn readable_files(&self) -> BTreeSet<Dot> {
        self.ledger.stored.values().filter(|version| self.is_readable(version)).map(|file| file.dot).collect()
    }

    /// Whether the disks have enough pieces of a file.
    fn is_readable(&self, version: &Version) -> bool {
        let mut chunks = version.content.iter().flat_map(|content| [content.root, shared_of(&content.root)]);
        chunks.all(|chunk| self.strength(&self.pieces(&chunk, None), |_| false) > 0)
    }

    /// The writes from number `first_new` on were acknowledged after the rollback, so they count whatever their dots are.
    fn remembered(&self, forgotten: &BTreeSet<Dot>, first_new: usize) -> Remembered {
        let is_known = |version: &&Version| !forgotten.contains(&version.dot);
        let (old, new) = self.clients.acknowledged.split_at(first_new);
        let old = old.iter().map(|(_, version, _)| version).filter(is_known);
        let acknowledged: Vec<&Version> = old.chain(new.iter().map(|(_, version, _)| version)).collect();
        let known = self.ledger.stored.values().filter(is_known).chain(acknowledged.iter().copied());
        let ended: BTreeSet<Dot> = known.flat_map(|version| version.context.iter().copied()).collect();
        let is_file = |version: &&Version| !version.is_tombstone() && !ended.contains(&version.dot);
        Remembered { files: acknowledged.into_iter().filter(is_file).cloned().collect(), ended }
    }

    /// Reads every name through every machine.
    fn judge_names(&mut self, remembered: &Remembered) -> Vec<Violation> {
        let names: BTreeSet<Name> = self.ledger.stored.values().map(|version| version.name.clone()).collect();
        let mut violations = Vec::new();
        for place in 0..self.world.nodes.len() {
            for (name, found) in self.read_all(place, &names) {
                let of_name = remembered.files.iter().filter(|file| file.name == name);
                for lost in of_name.filter(|file| !found.contains(file)) {
                    let detail = format!("n{place} lacks {} of {name}, and finds {found:?}", lost.dot);
                    violations.push(self.violation(Invariant::RollbackLosesNoFile, detail));
                }
                for back in found.iter().filter(|it| !it.is_tombstone() && remembered.ended.contains(&it.dot))
                {
                    let detail = format!("n{place} has {} of {name} again", back.dot);
                    violations.push(self.violation(Invariant::RollbackUndoesNoDeletion, detail));
                }
            }
        }
        violations
    }

    /// The survivors of each name; none if its read fails.
    fn read_all(&mut self, place: Place, names: &BTreeSet<Name>) -> BTreeMap<Name, Vec<Version>> {
        let mut found = BTreeMap::new();
        let first = FIRST_READ + self.world.counts.events;
        let mut reads: BTreeMap<u64, &Name> = (first..).zip(names).collect();
        for (operation, name) in &reads {
            self.world.ask(place, *operation, Ask::Get { name: (*name).clone(), copied: false });
        }
        let end = self.world.now() + QUIET;
        while !reads.is_empty()
            && let Some(happening) = self.world.next(end)
        {
            if let Happening::Answered { operation, answer: Answer::Read { survivors, .. }, .. } = happening
                && let Some(name) = reads.remove(&operation)
            {
                found.insert(name.clone(), survivors);
            }
        }
        found.extend(reads.into_values().map(|name| (name.clone(), Vec::new())));
        found
    }

    /// The `whole` files had enough pieces after the rollback, and the `broken` ones had not.
    fn judge_contents(&self, whole: &[&Version], broken: &[&Version]) -> Vec<Violation> {
        let lost = whole.iter().filter(|file| !self.is_readable(file));
        let mut details: Vec<String> = lost.map(|file| format!("{} has lost its pieces", file.dot)).collect();
        if let Some(file) = broken.iter().find(|file| !self.is_readable(file)) {
            let claims = (0..self.world.nodes.len()).map(|place| self.summary(place).summary.files);
            let untrue = claims.filter(|files| matches!(files.state, FilesState::Safe | FilesState::OneCopy));
            details.extend(untrue.map(|files| format!("{} is damaged, but: {}", file.dot, files.text)));
        }
        details.into_iter().map(|detail| self.violation(Invariant::RollbackLosesNoFile, detail)).collect()
    }

    /// Whether every machine is ready, and takes a write.
    fn saves_again(&mut self) -> bool {
        let machines = self.world.nodes.len();
        let before = self.clients.acknowledged.len();
        (0..machines).for_each(|place| self.ask_now(place, NAMES + machines + place, Kind::Put));
        self.advance(QUIET);
        self.clients.acknowledged.len() == before + machines
            && (0..machines).all(|place| self.node(place).ready().is_ok())
    }
}
