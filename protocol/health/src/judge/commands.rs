//! Accepted leaves and removals that cannot go on.

use std::collections::BTreeSet;

use kepler_api::NodeHealth;
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::{Facts, Findings, listed, silent_members};
use crate::problem::{MemberPart, Problem};

pub(super) fn report(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let Some(roster) = facts.roster else { return };
    let silent = silent_members(facts, nodes, roster);
    for node in nodes.iter().filter(|node| node.answered) {
        let id = node.node;
        let condition = facts.conditions.get(&id).cloned().unwrap_or_default();
        let forgotten: BTreeSet<NodeId> = condition.removal_obstacles.keys().copied().collect();
        let advice = advice_on_absent(&(&silent - &forgotten), id);
        let problem = |command: &str, text: String, advice: &str| {
            Problem::CommandWaiting(MemberPart::new(id, command))
                .report(text)
                .remedy(format!("{advice}To cancel, run `kepler cluster {command} --cancel` on {id}"))
        };
        for (member, cause) in &condition.removal_obstacles {
            findings.push(problem(
                &format!("forget {member}"),
                format!("{member} is not removed yet: {cause}"),
                &advice,
            ));
        }
        if let Some(cause) =
            condition.leave_obstacle.or_else(|| why_handoff_stalls(facts, roster, nodes, node))
        {
            findings.push(problem("leave", format!("{id} cannot leave yet: {cause}"), &advice));
        }
    }
}

/// A sentence about the members that are down, if any. Removals help each other only if one node has them all.
fn advice_on_absent(absent: &BTreeSet<NodeId>, node: NodeId) -> String {
    if absent.is_empty() {
        return String::new();
    }
    format!(
        "Start or reconnect {}, or run `kepler cluster forget` on {node} for any that is gone for good. ",
        listed(absent)
    )
}

/// Why `node` cannot hand off its chunks, if it is leaving.
fn why_handoff_stalls(
    facts: &Facts<'_>,
    roster: &Roster,
    nodes: &[NodeHealth],
    node: &NodeHealth,
) -> Option<String> {
    let is_leaving = |id: &NodeId| facts.states.get(id) == Some(&State::Leaving);
    if !is_leaving(&node.node) {
        return None;
    }
    if node.paused {
        return Some("its repair is paused. Run `kepler repair --resume --all`".to_owned());
    }
    let staying = || nodes.iter().filter(|it| roster.members.contains_key(&it.node) && !is_leaving(&it.node));
    let needed = roster.pieces().min(staying().count());
    if node.breaker || staying().filter(|it| it.answered).count() < needed {
        return Some("too few members are reachable to take its data".to_owned());
    }
    let full: BTreeSet<NodeId> = staying().filter(|it| it.room_left.is_some()).map(|it| it.node).collect();
    (node.surplus > 0 && !full.is_empty())
        .then(|| format!("there is no room on {}. Add a disk or a node, or delete files", listed(&full)))
}
