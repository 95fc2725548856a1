//! Findings about members that gossip, but do not work well: unfit, slow and fenced ones, and broken links.
//!
//! A member whose gossip arrives is not blamed for a silence that has another known cause.

use std::collections::BTreeSet;

use kepler_api::{HealthProblem, NodeHealth};
use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::{Facts, Findings, MOST_NAMED};
use crate::problem::{LinkEnds, Problem};

/// Whether the asked node's own links keep a majority from answering. It then knows nothing about the others.
pub(crate) fn is_isolated(facts: &Facts<'_>, nodes: &[NodeHealth]) -> bool {
    let Some(roster) = facts.roster else { return false };
    let members = || nodes.iter().filter(|node| roster.members.contains_key(&node.node));
    let half = roster.members.len() / 2;
    let has_bad_links =
        |node: &NodeHealth| matches!(of(facts, node.node), Fitness::CutOff | Fitness::SlowLinks);
    let should_answer = |node: NodeId| is_heard(facts, node) && of(facts, node) != Fitness::HungDisk;
    members().any(|node| node.answered && has_bad_links(node))
        && members().filter(|node| node.answered).count() <= half
        && members().filter(|node| node.answered || should_answer(node.node)).count() > half
}

pub(crate) fn isolation() -> HealthProblem {
    let text =
        "this node hears the gossip of a majority, but gets no answers from their transfer ports".to_owned();
    Problem::Isolation.report(text).remedy("Check the firewall and the network of this machine first")
}

/// Drops the reports of unfit members, so that nothing counts on their copies or votes.
pub(crate) fn count_unfit_as_absent(facts: &Facts<'_>, nodes: &mut [NodeHealth]) {
    for node in nodes.iter_mut().filter(|node| of(facts, node.node).is_unfit()) {
        *node = NodeHealth::silent(node.node);
    }
}

/// Whether a member's gossip arrives.
pub(crate) fn is_heard(facts: &Facts<'_>, node: NodeId) -> bool {
    facts.states.get(&node).copied().is_some_and(State::is_running) && !facts.successors.contains(&node)
}

/// Names the causes, in place of the findings that a member is merely away.
pub(crate) fn report(facts: &Facts<'_>, nodes: &[NodeHealth], is_isolated: bool, findings: &mut Findings) {
    let broken = broken_links(facts);
    for node in nodes.iter().filter(|node| !node.answered) {
        let id = node.node;
        let ailment = fencing(facts, id).or_else(|| absence(id, of(facts, id)));
        let is_behind_broken_link = broken.iter().any(|ends| ends.contains(&id));
        if ailment.is_some() || is_heard(facts, id) && (is_isolated || is_behind_broken_link) {
            findings.retain(|problem| !Problem::MemberAway(id).is(problem));
        }
        findings.extend(ailment);
    }
    for node in nodes.iter().filter(|node| of(facts, node.node) == Fitness::SlowLinks) {
        let text = format!("all links of {} are many times slower than those of the others", node.node);
        findings.push(Problem::SlowLinks(node.node).report(text).remedy("Check its cable or Wi-Fi"));
    }
    for [one, other] in broken.into_iter().take(MOST_NAMED) {
        let text = format!("{one} and {other} cannot reach each other");
        let problem = Problem::BrokenLink(LinkEnds(one, other)).report(text);
        findings.push(problem.remedy("Check their firewalls, and the network between them"));
    }
}

pub(crate) fn has_bad_disk(facts: &Facts<'_>, node: NodeId) -> bool {
    of(facts, node).blames_disk()
}

pub(crate) fn is_fenced(facts: &Facts<'_>, node: NodeId) -> bool {
    fencing(facts, node).is_some()
}

fn fencing(facts: &Facts<'_>, node: NodeId) -> Option<HealthProblem> {
    let version = facts.conditions.get(&node)?.fenced_version.as_ref()?;
    let text = format!("{node} runs KeplerFS {version}, which is too old to work with this release");
    let remedy = "Upgrade KeplerFS on it. It keeps its data meanwhile";
    Some(Problem::MemberAway(node).report(text).remedy(remedy))
}

fn of(facts: &Facts<'_>, node: NodeId) -> Fitness {
    facts.conditions.get(&node).map(|condition| condition.fitness).unwrap_or_default()
}

/// The problem of a member that counts as absent, if its fitness explains that.
fn absence(node: NodeId, fitness: Fitness) -> Option<HealthProblem> {
    let (text, remedy) = match fitness {
        Fitness::Fit => return None,
        Fitness::HungDisk => {
            (format!("the disk of {node} does not answer"), "Restart or unplug that machine")
        }
        Fitness::CutOff => (
            format!("{node} cannot reach the other members, although its gossip arrives"),
            "Check that its firewall lets TRANSFER_PORT (TCP) through",
        ),
        Fitness::SlowDisk => (format!("{node} did not answer in time: its disk is slow"), "Check the disk"),
        Fitness::SlowLinks => {
            (format!("{node} did not answer in time: its links are slow"), "Check its cable or Wi-Fi")
        }
    };
    Some(Problem::MemberAway(node).report(text).remedy(remedy))
}

/// The ends of each link that one of them finds broken, in order. An unfit member is the cause of its own.
fn broken_links(facts: &Facts<'_>) -> BTreeSet<[NodeId; 2]> {
    let works = |node: NodeId| is_heard(facts, node) && !of(facts, node).is_unfit();
    let mut broken = BTreeSet::new();
    for (node, condition) in facts.conditions.iter().filter(|(node, _)| works(**node)) {
        let peers = condition.unreached.iter().filter(|peer| works(**peer));
        broken.extend(peers.map(|peer| [*node.min(peer), *node.max(peer)]));
    }
    broken
}
