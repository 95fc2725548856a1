//! Members that are not filled yet, after a join, a replaced disk or a raised redundancy.
//!
//! The holders of a chunk count the copies that such a member lacks. When a holder goes away, its counts go with it. So
//! nothing is known until each member that is not filled has searched its files without the members that are down.

use std::collections::BTreeSet;

use kepler_api::{HealthProblem, NodeHealth};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::{NodeConditions, NodeReport, listed, verb};
use crate::problem::Problem;
use kepler_chunks::replicator::FillStage;

/// Whether a member that is being filled lacks chunks which no running member has. The dead members then stay on the
/// roster, so that the summary goes on naming the machine to switch on.
pub fn needs_absent_members(report: &NodeReport) -> bool {
    report.health.missing > 0 && report.condition.fill == Some(FillStage::Receiving)
}

fn is_ready(node: &NodeHealth) -> bool {
    node.standing.as_ref().is_none_or(|standing| standing.waiting_for.is_none())
}

/// The members that may lack chunks which only those that are `down` have, and that cannot tell yet.
pub(crate) fn unverified(
    roster: &Roster,
    nodes: &[NodeHealth],
    conditions: &NodeConditions,
    down: &BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    if down.is_empty() {
        return BTreeSet::new();
    }
    let is_up = |node: &&NodeHealth| roster.members.contains_key(&node.node) && !down.contains(&node.node);
    let is_unverified = |node: &&NodeHealth| {
        let has_noticed = |id| node.margin.as_ref().is_some_and(|report| report.absent.contains(id));
        // After a chunk disk is replaced, the node knows what it lacks, but not yet whether a running member has it.
        let may_fetch_in_vain = !node.fetching.is_empty() && down.len() >= roster.tolerates();
        let fill = conditions.get(&node.node).and_then(|condition| condition.fill);
        may_fetch_in_vain
            || fill == Some(FillStage::Searching)
            || (fill == Some(FillStage::Receiving) && !down.iter().all(has_noticed))
    };
    nodes.iter().filter(is_up).filter(is_unverified).map(|node| node.node).collect()
}

pub(crate) fn problem(unverified: &BTreeSet<NodeId>, down: &BTreeSet<NodeId>) -> HealthProblem {
    let text = format!(
        "{} may not have received all chunks yet, so some may be only on {}",
        listed(unverified),
        listed(down)
    );
    Problem::UnverifiedFilling.report(text).remedy("start the nodes that are down, and keep their disks")
}

/// Why forgetting members may lose files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalRisk {
    /// A member that is not filled has yet to search without them.
    Unverified,
    /// Files need chunks that no running member has.
    MissingChunks,
    /// The cluster keeps one copy, so no other member counts their chunks.
    OneCopy,
}

impl RemovalRisk {
    /// The risk of forgetting `nodes`, by the `reports` of the members that have answered.
    pub fn of(
        roster: &Roster,
        reports: &[NodeHealth],
        conditions: &NodeConditions,
        nodes: &BTreeSet<NodeId>,
    ) -> Option<Self> {
        let answered: BTreeSet<NodeId> = reports.iter().map(|report| report.node).collect();
        let down = roster.members.keys().copied().filter(|id| !answered.contains(id)).collect();
        // The council has its own refusals for a stranger and for a live member.
        if nodes.is_disjoint(&down) {
            return None;
        }
        if reports.iter().any(|report| report.missing > 0) {
            return Some(Self::MissingChunks);
        }
        if roster.tolerates() == 0 && roster.sole_holder().is_none_or(|holder| nodes.contains(&holder)) {
            return Some(Self::OneCopy);
        }
        let mut unverified = unverified(roster, reports, conditions, &down);
        // With so many members down, a newcomer may need this removal to become ready. It cannot search before that.
        if down.len() >= roster.majority() {
            for report in reports.iter().filter(|report| !is_ready(report)) {
                unverified.remove(&report.node);
            }
        }
        (!unverified.is_empty()).then_some(Self::Unverified)
    }

    /// The answer to the operator.
    pub fn refusal(self, nodes: &BTreeSet<NodeId>) -> String {
        let was = verb(nodes.len() as u64, "was", "were");
        let its = verb(nodes.len() as u64, "its", "their");
        let named = listed(nodes);
        let cause = match self {
            Self::Unverified => {
                "The other members are still checking that they have all files. Try again later, or start"
            }
            Self::MissingChunks => {
                "The running members do not have all files. Do not erase anything, and start"
            }
            Self::OneCopy => "This cluster keeps one copy of each file. Do not erase anything, and start",
        };
        let arguments = Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(" ");
        format!(
            "{named} {was} not removed: {its} disks may have the only copy of some files. {cause} {named}. \
             Only if {its} disks are permanently lost, run: kepler cluster forget --lost {arguments}"
        )
    }
}
