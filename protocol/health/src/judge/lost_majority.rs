//! Members that run without their registered databases, while too few others are left to readmit them.

use std::collections::BTreeSet;

use kepler_api::{HealthProblem, NodeHealth, Standing};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::{ALL_NAMES, listed, names_without_majority, verb};
use crate::problem::Problem;

/// A majority that only an operator can replace.
pub(crate) struct LostMajority {
    /// A member that still has its registered database.
    pub survivor: NodeId,
    /// The members that answer from a lost or restored database. There is at least one.
    pub replaced: BTreeSet<NodeId>,
    /// The members that do not answer.
    pub silent: BTreeSet<NodeId>,
}

impl LostMajority {
    /// Uses each member's own report from this health query, and the newest roster that any of them holds.
    pub fn find(roster: Option<&Roster>, nodes: &[NodeHealth]) -> Option<Self> {
        let standings = || nodes.iter().filter_map(|node| Some((node.node, node.standing.as_ref()?)));
        let newest = standings().map(|(_, standing)| standing.roster).max()?;
        let is_current = |standing: &Standing| standing.is_registered && standing.roster == newest;
        let (survivor, standing) = standings().find(|(_, standing)| is_current(standing))?;
        let answer_of = |id: &NodeId| nodes.iter().find(|node| node.node == *id && node.answered);
        let is_replaced = |id: &NodeId| {
            // For a member that reports no standing, the survivor's word counts.
            let by_survivor = standing.lost.contains(id);
            answer_of(id)
                .is_some_and(|node| node.standing.as_ref().map_or(by_survivor, |own| !own.is_registered))
        };
        let is_silent = |id: &NodeId| answer_of(id).is_none();
        let lost: BTreeSet<NodeId> = match roster.filter(|roster| roster.number == newest) {
            Some(roster) => {
                let members = roster.members.keys().copied();
                let lost: BTreeSet<NodeId> = members.filter(|id| is_replaced(id) || is_silent(id)).collect();
                Some(lost).filter(|lost| roster.members.len() - lost.len() <= roster.members.len() / 2)?
            }
            None if standing.lost.iter().all(|id| is_replaced(id) || is_silent(id)) => {
                standing.lost.iter().copied().collect()
            }
            None => return None,
        };
        let (replaced, silent): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
            lost.iter().copied().partition(is_replaced);
        // A member with an unset clock comes back by itself.
        if replaced.is_empty() || nodes.iter().any(|node| node.clock_unset && silent.contains(&node.node)) {
            return None;
        }
        Some(Self { survivor, replaced, silent })
    }

    /// Whether no name has a majority of its voters. In a large cluster, some still have one.
    fn stops_all_writes(&self, roster: &Roster) -> bool {
        names_without_majority(roster, &(&self.replaced | &self.silent)) >= ALL_NAMES
    }

    /// The command that makes the survivors the cluster. The replaced members then rejoin by themselves.
    pub fn command(&self) -> String {
        let lost = Vec::from_iter(self.replaced.union(&self.silent).map(NodeId::as_str));
        format!("kepler cluster forget --lost {}", lost.join(" "))
    }

    pub fn problem(&self, roster: Option<&Roster>) -> HealthProblem {
        let Self { survivor, replaced, silent } = self;
        let saving = match roster.is_none_or(|roster| self.stops_all_writes(roster)) {
            true => "saving does not work",
            false => "some files cannot be saved",
        };
        let text = format!(
            "{} {} a lost or restored database, and no majority is left to readmit {}, so {saving}",
            listed(replaced),
            verb(replaced.len() as u64, "has", "have"),
            verb(replaced.len() as u64, "it", "them"),
        );
        let first = match silent.is_empty() {
            true => "If a data disk is only unmounted, mount it and restart its node. Otherwise".to_owned(),
            false => format!(
                "Start {}. Only if {} permanently lost,",
                listed(silent),
                verb(silent.len() as u64, "its disk is", "their disks are")
            ),
        };
        Problem::NoRosterMajority
            .report(text)
            .remedy(format!("{first} run this on {survivor}: {}", self.command()))
    }
}
