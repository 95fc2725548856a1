//! Findings about members that are switched off or hard to reach.

use std::collections::BTreeSet;

use kepler_api::NodeHealth;
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::{Facts, Findings, listed};
use crate::problem::Problem;

pub(super) fn report(
    facts: &Facts<'_>,
    nodes: &[NodeHealth],
    chunks_are_missing: bool,
    findings: &mut Findings,
) {
    kept_member(facts, chunks_are_missing, findings);
    single_relay(facts, nodes, findings);
}

/// Warns if the members that could still find each other without one relay are no majority.
fn single_relay(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let Some(roster) = facts.roster.filter(|roster| roster.members.len() > 2) else { return };
    let relays: BTreeSet<NodeId> = nodes.iter().flat_map(|node| &node.relays).copied().collect();
    for relay in &relays {
        // A member that relays for others is reachable itself.
        let depends = |node: &&NodeHealth| {
            node.relays == [*relay] && !relays.contains(&node.node) && roster.members.contains_key(&node.node)
        };
        let dependants: BTreeSet<NodeId> = nodes.iter().filter(depends).map(|node| node.node).collect();
        let others = roster.members.keys().filter(|id| *id != relay && !dependants.contains(id)).count();
        if !dependants.is_empty() && others <= roster.members.len() / 2 {
            let text = format!(
                "{relay} is the only relay for {}: while it is down, writes can stop",
                listed(&dependants)
            );
            let remedy =
                "Make a second member reachable by forwarding its GOSSIP_PORT (UDP) and TRANSFER_PORT (TCP)";
            findings.push(Problem::SingleRelay(*relay).report(text).remedy(remedy));
        }
    }
}

/// Says what a dead member costs while the roster keeps it, and how to end that.
fn kept_member(facts: &Facts<'_>, chunks_are_missing: bool, findings: &mut Findings) {
    let Some(roster) = facts.roster.filter(|roster| roster.keeps_silent_members()) else { return };
    let away: Vec<_> = roster
        .members
        .keys()
        .map(|id| (*id, facts.states.get(id)))
        .filter(|(_, state)| *state != Some(&State::Alive))
        .collect();
    // Without a majority nothing can be forgotten this way, and another finding says what to do.
    if let (&[(node, Some(State::Dead))], 3) = (away.as_slice(), roster.members.len()) {
        let advice = match chunks_are_missing || roster.copies() == 1 && !roster.is_witness(&node) {
            true => "Its disks may hold what the missing chunks need: start it, or give them to another node with \
                     `kepler disk adopt`"
                .to_owned(),
            false if roster.needs_disk_of(&node) => {
                format!(
                    "If it is gone for good, replace it: run `kepler join --name {node}` on the new machine, or invite \
                     a container with NODE_ID={node}"
                )
            }
            false => format!("If it is gone for good: kepler cluster forget {node}"),
        };
        let text = format!(
            "{node} stays a member while it is away, so that any two of the three are a majority. Until it \
             returns, writes with durability=all are refused, and some cleanup waits"
        );
        findings.push(Problem::MemberKept(node).report(text).remedy(advice));
    }
}
