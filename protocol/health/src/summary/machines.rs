//! Which machines are running, switched off or unreachable, and the words for them.

use std::collections::BTreeSet;

use kepler_api::{
    DiskId, DiskState, DiskStatus, Health, MachinePresence, MachineState, NodeHealth, ProblemKind,
};
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::SummaryFacts;
use crate::judge::disks::is_missing;
use crate::judge::lost_majority::LostMajority;
use crate::judge::{successors, verb};
use crate::problem::Problem;

/// A sentence counts more machines than these, so that it fits into an alert.
pub(super) const MOST_NAMED: usize = 2;

/// With fewer bytes free on its disk, a database may fail its next commit.
const DATABASE_ROOM: u64 = 16 << 20;

/// The machines of a health report.
pub(super) struct Machines {
    pub all: Vec<MachinePresence>,
    /// Those that did not answer.
    pub away: BTreeSet<NodeId>,
    /// The members of the roster whose disks are out of reach: they are away, or another identity runs under their id.
    pub missing: BTreeSet<NodeId>,
    /// The members of the roster that can vote.
    pub voting: BTreeSet<NodeId>,
    /// Those without room.
    pub full: BTreeSet<NodeId>,
    /// Those whose writes fail although they have room.
    pub unwritable: BTreeSet<NodeId>,
    /// Those with several disks, of which the database's is full.
    pub with_full_database: BTreeSet<NodeId>,
    /// Those with a disk that cannot be read.
    pub with_missing_disk: BTreeSet<NodeId>,
    /// Those that answer from a restored or new database, while too few others run to readmit them.
    pub restored: BTreeSet<NodeId>,
    /// Set if machines were restored, and too few others are left to readmit them.
    pub lost_majority: Option<LostMajority>,
    /// Whether this node's own links keep it from asking the others.
    pub is_isolated: bool,
}

impl Machines {
    pub fn new(facts: &SummaryFacts<'_>, health: &Health) -> Self {
        let those = |which: &dyn Fn(&NodeHealth) -> bool| -> BTreeSet<NodeId> {
            health.nodes.iter().filter(|node| which(node)).map(|node| node.node).collect()
        };
        let members: BTreeSet<NodeId> =
            facts.roster.iter().flat_map(|roster| roster.members.keys().copied()).collect();
        let present = &those(&|node| node.answered) - &successors(facts.roster, facts.view);
        let ready = those(&|node| present.contains(&node.node) && is_ready(facts, node));
        let write_failures =
            health.problems.iter().filter(|problem| problem.kind == ProblemKind::WRITES_FAILING);
        let lost_majority = LostMajority::find(facts.roster, &health.nodes);
        let restored = match &lost_majority {
            Some(lost) => lost.replaced.clone(),
            None => restored_without_survivor(facts, health),
        };
        Self {
            all: health.nodes.iter().map(|node| presence(facts, health, node, &restored)).collect(),
            away: those(&|node| !node.answered),
            missing: &members - &present,
            voting: &members & &ready,
            full: those(&|node| node.room_left.is_some()),
            unwritable: write_failures.filter_map(|problem| problem.node).collect(),
            with_full_database: those(&|node| node.disks.iter().any(has_full_database)),
            with_missing_disk: those(&|node| node.disks.iter().any(is_missing)),
            restored,
            lost_majority,
            is_isolated: Problem::Isolation.is_in(health),
        }
    }

    /// For example `attic was switched off 5 minutes ago.`, for each machine that is not running.
    pub fn absences(&self, facts: &SummaryFacts<'_>) -> Vec<String> {
        let mut sentences: Vec<String> =
            self.all.iter().filter_map(|machine| absence(facts, machine)).collect();
        if sentences.len() > MOST_NAMED {
            sentences = vec![format!("{} of {} machines are not running.", sentences.len(), self.all.len())];
        }
        let starting = self.all.iter().filter(|machine| machine.state == MachineState::Starting);
        let starting: BTreeSet<NodeId> = starting.map(|machine| machine.id).collect();
        if !starting.is_empty() {
            sentences.push(format!("{} starting.", they_are(&starting)));
        }
        if !self.restored.is_empty() {
            let was = verb(self.restored.len() as u64, "was", "were");
            let its = verb(self.restored.len() as u64, "its", "their");
            sentences.push(format!(
                "{} {was} restored to an earlier state, or lost {its} data.",
                named(&self.restored)
            ));
        }
        sentences
    }

    /// Makes the problem of a machine that stopped cleanly say so.
    pub fn reword_absences(&self, health: &mut Health) {
        for (problem, reason) in health.problems.iter_mut().zip(&mut health.reasons) {
            let is_its_clean_stop = |machine: &MachinePresence| {
                machine.state == MachineState::SwitchedOff && Problem::MemberAway(machine.id).is(problem)
            };
            if self.all.iter().any(is_its_clean_stop) {
                problem.text = format!("{} is switched off", problem.subject);
                *reason = problem.reason();
            }
        }
    }
}

/// `attic`, `attic and nas`, or `3 machines`.
pub(super) fn named(nodes: &BTreeSet<NodeId>) -> String {
    if nodes.len() > MOST_NAMED {
        return format!("{} machines", nodes.len());
    }
    Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(" and ")
}

/// The same, followed by `is` or `are`.
pub(super) fn they_are(nodes: &BTreeSet<NodeId>) -> String {
    format!("{} {}", named(nodes), verb(nodes.len() as u64, "is", "are"))
}

fn is_registered(node: &NodeHealth) -> bool {
    node.standing.as_ref().is_some_and(|standing| standing.is_registered)
}

/// The members that the roster lists with another database, if no member with its registered one answers.
fn restored_without_survivor(facts: &SummaryFacts<'_>, health: &Health) -> BTreeSet<NodeId> {
    let Some(roster) = facts.roster else { return BTreeSet::new() };
    let answering =
        health.nodes.iter().filter(|node| node.answered && roster.members.contains_key(&node.node));
    let mut restored = BTreeSet::new();
    for node in answering {
        match &node.standing {
            // A report without a roster may be from just before its admission.
            Some(standing) if standing.roster > 0 && !standing.is_registered => restored.insert(node.node),
            _ => return BTreeSet::new(),
        };
    }
    restored
}

fn has_full_database(disk: &DiskStatus) -> bool {
    disk.id == Some(DiskId::DATA_DIR) && disk.state == DiskState::Full && disk.free < DATABASE_ROOM
}

fn state_in_gossip(facts: &SummaryFacts<'_>, node: &NodeHealth) -> Option<State> {
    facts.view.member(&node.node).map(|member| member.state)
}

/// Whether gossip and the node's own report agree that it takes part.
fn is_ready(facts: &SummaryFacts<'_>, node: &NodeHealth) -> bool {
    matches!(state_in_gossip(facts, node), Some(State::Alive | State::Suspect | State::Leaving))
        && node.standing.as_ref().is_none_or(|standing| standing.waiting_for.is_none())
}

/// Whether a machine gossips, and health explains its silence by slowness or by a link.
fn is_excused(facts: &SummaryFacts<'_>, health: &Health, node: &NodeHealth) -> bool {
    let id = node.node;
    let is_blamed = Problem::MemberAway(id).is_in(health);
    state_in_gossip(facts, node).is_some_and(State::is_running)
        && !(is_blamed && facts.view.fitness(&id).is_fit())
}

fn presence(
    facts: &SummaryFacts<'_>,
    health: &Health,
    node: &NodeHealth,
    restored: &BTreeSet<NodeId>,
) -> MachinePresence {
    let id = node.node;
    if facts.view.fitness(&id).is_unfit() || facts.view.is_fenced(&id) {
        return MachinePresence::new(id, MachineState::Unfit, None);
    }
    if !node.answered && !is_excused(facts, health, node) {
        return match facts.clean_stops.get(&id) {
            Some(at) => MachinePresence::new(id, MachineState::SwitchedOff, Some(*at)),
            None => MachinePresence::new(id, MachineState::Unreachable, facts.last_heard.get(&id).copied()),
        };
    }
    let state = match state_in_gossip(facts, node) {
        Some(State::Leaving | State::Left) => MachineState::Leaving,
        _ if restored.contains(&id) => MachineState::Restored,
        // It lacks only its majority.
        _ if !restored.is_empty() && is_registered(node) => MachineState::Running,
        _ if is_ready(facts, node) => MachineState::Running,
        _ => MachineState::Starting,
    };
    MachinePresence::new(id, state, None)
}

fn absence(facts: &SummaryFacts<'_>, machine: &MachinePresence) -> Option<String> {
    let id = machine.id;
    let ago = machine.since.filter(|time| !time.is_unset()).map(|time| facts.ago(time));
    Some(match (machine.state, ago) {
        (MachineState::SwitchedOff, Some(ago)) => format!("{id} was switched off {ago}."),
        (MachineState::SwitchedOff, None) => format!("{id} is switched off."),
        (MachineState::Unreachable, Some(ago)) => format!("{id} stopped answering {ago}."),
        (MachineState::Unreachable, None) => format!("{id} does not answer."),
        _ => return None,
    })
}
