//! Holds the owner's summary against the disks and against real writes, while machines fail, return, lose disks and fill up.
//!
//! Only the machines that the asked node reaches count. Health has the same judge: its margin and the word `ok` are claims too.
//! An alarm may outlast its cause for a moment, so it is judged only once the members have adapted.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::{FilesState, Health, HealthStatus, SavingState, Summary, SummaryReport};
use kepler_catalog::roster::recoding::Goal;
use kepler_health::{self as health, Facts, NodeReport, SummaryFacts};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;

use super::Run;
use crate::invariants::{Invariant, Violation};
use crate::network::Place;
use crate::node::{CHUNK_BYTES, DiskSickness, Node, Setup};
use crate::process::{Durable as _, Process, Word};
use crate::rng;

/// The pauses between the looks after an event: at once, before gossip has noticed it, and before and after repair.
const PAUSE_MILLIS: [u64; 5] = [0, 300, 2_000, 6_000, 20_000];

const EVENTS: usize = 8;

/// They last until the machine is admitted again and has its pieces.
const LOOKS_AT_A_NEW_DISK: usize = 20;

const LOOKS_AT_A_CHANGE: u32 = 2;

/// The looks, five seconds apart, at a cluster that grows or has sick machines.
const LOOKS_AT_A_CONDITION: usize = 8;

/// The saves, five seconds apart, by which the members have adapted to a sickness.
const SAVES_UNTIL_ADAPTED: usize = 8;

/// A cluster whose summary is judged.
#[derive(Clone, Copy, Debug)]
pub struct SummaryTrial {
    /// Chooses the events.
    pub seed: u64,
    /// The disks, and the copies with which the cluster is founded.
    pub setup: Setup,
    /// The redundancy.
    pub goal: Goal,
}

/// What an outage interrupts.
#[derive(Clone, Copy, Debug)]
pub enum ClusterChange {
    /// So many machines join.
    Joins(usize),
    /// The last machine's disk is replaced.
    NewDisk,
    /// The redundancy is changed to this.
    Redundancy(Goal),
    /// The machine at this place leaves.
    Leave(Place),
    /// The last machine's disk refuses all writes.
    FailingWrites,
}

/// What came of a [`SummaryTrial`].
#[derive(Debug)]
pub struct TrialReport {
    /// The broken invariants.
    pub violations: Vec<Violation>,
    /// The summaries that were judged. The first is from before any fault, and the last from after they have ended.
    pub summaries: Vec<Summary>,
    /// Whether the [`ClusterChange`] took place. That of [`SummaryTrial::run`] is a new disk.
    pub has_changed: bool,
}

impl SummaryTrial {
    /// Judges a random node's summary a few times after each event. `alter` changes it first, to test the judge.
    pub fn run(&self, alter: fn(&mut Summary)) -> TrialReport {
        let mut run = Run::of_shape(self.seed, self.setup, self.goal);
        let mut random = rng::stream(self.seed, "summary", 0);
        for _ in 0..6 {
            assert!(run.write_new_file(0), "a write fails before any fault");
        }
        run.advance(Duration::from_secs(10));
        let mut summaries = vec![run.judge_steady_summary(0, alter)];
        let nodes = run.world.nodes.len();
        if nodes > 2 && run.node(0).copies() > 1 && random.bool() {
            run.replace_disk(random.usize(..nodes));
            for _ in 0..LOOKS_AT_A_NEW_DISK {
                summaries.push(run.judge_summary(random.usize(..nodes), alter));
                run.advance(Duration::from_millis(random.u64(..4_000)));
            }
        }
        for _ in 0..EVENTS {
            run.disturb(&mut random);
            // The next event may come before the cluster has recovered.
            for pause in &PAUSE_MILLIS[..random.usize(..=PAUSE_MILLIS.len())] {
                run.advance(Duration::from_millis(*pause));
                if let Some(place) = random.choice(run.places_that_are_up(true)) {
                    summaries.push(run.judge_summary(place, alter));
                }
            }
        }
        run.end_outages();
        run.advance(Duration::from_secs(60));
        summaries.push(run.judge_steady_summary(0, alter));
        let has_changed = run.has_undergone(ClusterChange::NewDisk);
        TrialReport { violations: run.ledger.violations, summaries, has_changed }
    }

    /// The disks of the first machines fall sick, and saves go on through the last machine, whose summary is judged.
    pub fn with_sick_disks(&self, sicknesses: &[DiskSickness]) -> TrialReport {
        let mut run = Run::of_shape(self.seed, Setup { fitness: true, ..self.setup }, self.goal);
        let gateway = self.setup.disks.len() - 1;
        for _ in 0..6 {
            assert!(run.write_new_file(gateway), "a write fails before any fault");
        }
        run.advance(Duration::from_secs(10));
        for (node, sickness) in run.world.nodes.iter_mut().zip(sicknesses) {
            node.durable.sickness = Some(*sickness);
        }
        for _ in 0..SAVES_UNTIL_ADAPTED {
            run.write_new_file(gateway);
            run.advance(Duration::from_secs(5));
        }
        let summaries = run.watch_summary(gateway);
        TrialReport { violations: run.ledger.violations, summaries, has_changed: true }
    }

    /// The last `newcomers` machines join, and are filled slowly. Nothing fails.
    pub fn grow(&self, newcomers: usize) -> TrialReport {
        let mut run = Run::before_joins(self.seed, self.setup, self.goal, newcomers);
        for _ in 0..40 {
            assert!(run.write_new_file(0), "a write fails before any fault");
        }
        run.advance(Duration::from_secs(10));
        for place in run.places_that_are_up(true) {
            run.world.operate(place, Word::Cap(CHUNK_BYTES / 4));
        }
        run.end_outages();
        let summaries = run.watch_summary(0);
        let has_changed = run.has_undergone(ClusterChange::Joins(newcomers));
        TrialReport { violations: run.ledger.violations, summaries, has_changed }
    }

    /// Switches the first machine off when a slow change has run for the time `after`, and restarts the others during its outage.
    pub fn interrupt(&self, change: ClusterChange, after: Duration) -> TrialReport {
        let nodes = self.setup.disks.len();
        let late = if let ClusterChange::Joins(late) = change { late } else { 0 };
        let mut run = Run::before_joins(self.seed, self.setup, self.goal, late);
        for _ in 0..40 {
            assert!(run.write_new_file(0), "a write fails before any fault");
        }
        run.advance(Duration::from_secs(10));
        let mut summaries = vec![run.judge_summary(0, |_| ())];
        for place in 0..nodes - late {
            run.world.operate(place, Word::Cap(CHUNK_BYTES / 4));
        }
        match change {
            ClusterChange::Joins(_) => run.end_outages(),
            ClusterChange::NewDisk => run.replace_disk(nodes - 1),
            ClusterChange::Redundancy(goal) => run.recode(goal),
            ClusterChange::Leave(place) => run.leave(place),
            ClusterChange::FailingWrites => run.world.nodes[nodes - 1].durable.disk().is_read_only = true,
        }
        for _ in 0..LOOKS_AT_A_CHANGE {
            run.advance(after / LOOKS_AT_A_CHANGE);
            summaries.push(run.judge_summary(1, |_| ()));
        }
        run.world.kill(0, true);
        for _ in 0..2 {
            for pause in PAUSE_MILLIS {
                run.advance(Duration::from_millis(pause));
                summaries.push(run.judge_summary(1, |_| ()));
            }
            for place in run.places_that_are_up(true) {
                run.world.kill(place, true);
                run.world.start(place);
            }
        }
        run.world.nodes[nodes - 1].durable.disk().is_read_only = false;
        run.end_outages();
        run.advance(Duration::from_secs(90));
        summaries.push(run.judge_summary(1, |_| ()));
        let has_changed = run.has_undergone(change);
        TrialReport { violations: run.ledger.violations, summaries, has_changed }
    }
}

/// The fewest machines whose loss makes a file unreadable, if `health` is right.
fn strength_claimed_by(health: &Health) -> usize {
    let by_margin =
        health.margin.and_then(|margin| usize::try_from(margin).ok()).map_or(0, |margin| margin + 1);
    let by_status = usize::from(health.status == HealthStatus::Ok);
    by_margin.max(by_status)
}

impl Run<Node> {
    fn places_that_are_up(&self, is_up: bool) -> Vec<Place> {
        (0..self.world.nodes.len()).filter(|place| self.world.is_up(*place) == is_up).collect()
    }

    fn has_undergone(&self, change: ClusterChange) -> bool {
        match change {
            ClusterChange::Joins(_) => self.rosters.members.len() == self.world.nodes.len(),
            ClusterChange::NewDisk => self.rosters.rebound > 0,
            ClusterChange::Redundancy(goal) => {
                self.rosters.recodings.last().is_some_and(|(scheme, copies)| {
                    *scheme == goal.redundancy
                        && goal.copies.is_none_or(|wanted| usize::from(wanted) == *copies)
                })
            }
            ClusterChange::Leave(place) => {
                self.harm.leavers.contains(&place) || self.harm.left.contains_key(&place)
            }
            // No node can refuse this one.
            ClusterChange::FailingWrites => true,
        }
    }

    fn replace_disk(&mut self, place: Place) {
        self.world.kill(place, true);
        self.world.wipe(place);
        self.harm.lost.insert(place, self.world.now());
        self.world.start(place);
    }

    fn recode(&mut self, goal: Goal) {
        // The judge looks for shards only in the forms that the options name.
        let mut forms = self.plan.options.forms.to_vec();
        forms.extend(goal.redundancy.scheme().map(Redundancy::Coded));
        self.plan.options.forms = forms.leak();
        self.world.operate(0, Word::Recode(goal));
    }

    fn leave(&mut self, place: Place) {
        // It would join again after this time.
        self.harm.leaving.insert(place, Duration::from_secs(86_400));
        self.world.operate(place, Word::Leave);
    }

    fn end_outages(&mut self) {
        self.world.network.heal();
        for place in self.places_that_are_up(false) {
            if !self.harm.left.contains_key(&place) {
                self.world.start(place);
            }
        }
    }

    fn disturb(&mut self, random: &mut fastrand::Rng) {
        let nodes = self.world.nodes.len();
        let place = random.usize(..nodes);
        match random.u8(..6) {
            0 | 1 => self.end_outages(),
            2 => self.world.network.connect(nodes, |from, to| (from == place) == (to == place)),
            _ if self.world.is_up(place) => self.world.kill(place, true),
            _ => self.world.start(place),
        }
    }

    fn reaches(&self, from: Place, to: Place) -> bool {
        let passes = |from, to| self.world.network.passes(from, to);
        self.world.is_up(to) && (from == to || passes(from, to) && passes(to, from))
    }

    fn can_read(&self, from: Place, holder: Place) -> bool {
        self.reaches(from, holder) && self.world.nodes[holder].durable.sickness != Some(DiskSickness::Hung)
    }

    fn watch_summary(&mut self, place: Place) -> Vec<Summary> {
        let look = |_| {
            self.advance(Duration::from_secs(5));
            self.judge_steady_summary(place, |_| ())
        };
        (0..LOOKS_AT_A_CONDITION).map(look).collect()
    }

    /// Judges the alarms as well as the claims.
    fn judge_steady_summary(&mut self, place: Place, alter: fn(&mut Summary)) -> Summary {
        let SummaryReport { mut summary, health, .. } = self.summary(place);
        alter(&mut summary);
        let strengths = self.promised_chunks().map(|(_, chunk)| {
            let mut pieces = self.pieces(&chunk, None);
            pieces.retain(|(holder, _)| self.can_read(place, *holder));
            self.strength(&pieces, |_| false)
        });
        let weakest = strengths.min().unwrap_or(0);
        let is_at_risk = health.status == HealthStatus::AtRisk || health.single_copy > 0;
        let is_false = summary.files.state == FilesState::Unavailable && weakest > 0
            || is_at_risk && weakest > 1
            || summary.saving.state == SavingState::Stopped && self.write_new_file(place);
        if is_false {
            let said = format!(
                "n{place} says {:?} {:?} ({:?}), and a file is lost only with {weakest} machines",
                summary.saving.text, summary.files.text, health.reasons
            );
            self.ledger.violations.push(self.violation(Invariant::AlarmIsTrue, said));
        }
        self.judge_summary(place, alter)
    }

    pub(super) fn judge_summary(&mut self, place: Place, alter: fn(&mut Summary)) -> Summary {
        let SummaryReport { mut summary, health, .. } = self.summary(place);
        alter(&mut summary);
        let claimed_strength = match summary.files.state {
            FilesState::Safe => 2,
            FilesState::OneCopy => 1,
            _ => 0,
        };
        let claimed_strength = claimed_strength.max(strength_claimed_by(&health));
        let claims = format!(
            "n{place} says {:?} {:?} (health {:?}, margin {:?})",
            summary.saving.text, summary.files.text, health.status, health.margin
        );
        let weaker = self.promised_chunks().map(|(_, chunk)| self.pieces(&chunk, None)).find(|pieces| {
            let reached = Vec::from_iter(pieces.iter().copied().filter(|(at, _)| self.can_read(place, *at)));
            self.strength(&reached, |_| false) < claimed_strength
        });
        if let Some(pieces) = weaker {
            self.ledger
                .violations
                .push(self.violation(Invariant::SafeIsTrue, format!("{claims} of {pieces:?}")));
        }
        let claims_saving = summary.saving.state == SavingState::Works || health.status == HealthStatus::Ok;
        if claims_saving && !self.write_new_file(place) {
            self.ledger
                .violations
                .push(self.violation(Invariant::SavingWorksIsTrue, format!("{claims}, and a write fails")));
        }
        summary
    }

    /// The summary as a real node gathers it.
    pub(super) fn summary(&self, place: Place) -> SummaryReport {
        let node = self.node(place);
        let roster = node.held_roster();
        let joint_roster = self.world.nodes[place].durable.joint_roster();
        let view = node.view();
        let states = view.members().map(|member| (member.id, member.state)).collect();
        let standing = node.ready();
        let reports = health::members(roster, &states).into_iter().map(|id| self.report_of(id, place));
        let (nodes, mut conditions) = NodeReport::split(reports);
        conditions.iter_mut().for_each(|(id, condition)| condition.add_gossip(id, view));
        let facts = Facts {
            roster,
            states: &states,
            successors: &health::successors(roster, view),
            standing: standing.as_ref().copied().map_err(String::as_str),
            conditions: &conditions,
            keys_at_risk: None,
            undecodable: &[],
            keeps_history: false,
            joint_roster: joint_roster.as_ref(),
        };
        let health = health::judge(facts, nodes);
        let facts = SummaryFacts {
            me: self.world.nodes[place].id,
            now: self.world.wall(place),
            roster,
            view,
            is_ready: standing.is_ok(),
            clean_stops: &BTreeMap::new(),
            last_heard: &BTreeMap::new(),
            space: None,
            shows_space: false,
            room_advice: None,
            last_backup: None,
            backups_on_data_disk: &[],
            failed_backups: &[],
            failed_alert_tests: &[],
            after_reset: None,
            joint_roster: joint_roster.as_ref(),
        };
        health::summarize(facts, health)
    }

    fn report_of(&self, id: NodeId, asker: Place) -> NodeReport {
        match self.world.nodes.iter().position(|node| node.id == id) {
            Some(place) if self.reaches(asker, place) => {
                self.node(place).report(&self.world.nodes[place].durable)
            }
            _ => NodeReport::silent(id),
        }
    }
}
