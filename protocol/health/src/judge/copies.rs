//! Whether the number of copies suits the number of members.

use std::collections::BTreeSet;

use kepler_api::HealthProblem;
use kepler_api::HealthStatus::AtRisk;
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::{Facts, Findings, count, listed, verb};
use crate::problem::Problem;

/// The note for a cluster without a backup, if that would be its only second copy.
pub fn without_backup(roster: &Roster) -> Option<HealthProblem> {
    let text = "every file has one copy and no backup, so a lost disk loses it".to_owned();
    let problem = Problem::OneCopyWithoutBackup.report(text).remedy("add one with `kepler backup add`");
    (roster.members.len() == 1 && roster.wanted_copies() == 1).then_some(problem)
}

pub(super) fn report(facts: &Facts<'_>, roster: &Roster, silent: &BTreeSet<NodeId>, findings: &mut Findings) {
    // No other member holds these chunks, so none counts them as missing.
    for node in silent.iter().filter(|node| roster.copies() == 1 && !roster.is_witness(node)) {
        let text = format!("the files whose only copy is on {node} cannot be read");
        findings.push(Problem::OnlyCopyAway(*node).report(text).remedy("start it"));
    }
    let members = roster.members.len();
    let wanted = usize::from(roster.wanted_copies());
    let leaves = |id: &&NodeId| facts.states.get(id) == Some(&State::Leaving);
    let leaving: BTreeSet<NodeId> = roster.members.keys().filter(leaves).copied().collect();
    let staying = members - leaving.len();
    if !leaving.is_empty() && staying < wanted.min(members) {
        let have = verb(leaving.len() as u64, "has", "have");
        let copies = count(staying as u64, "copy|copies");
        let leaving = listed(&leaving);
        let text =
            format!("once {leaving} {have} left, there are {copies} of everything instead of {wanted}");
        findings.push(Problem::TooFewAfterLeave.report(text).remedy("add nodes"));
    }
    let remedy = format!("add nodes, or accept that with `kepler cluster redundancy {members}`");
    if members == 1 && wanted > 1 {
        let text = format!("the cluster has one member, so everything has one copy instead of {wanted}");
        findings.push(Problem::TooFewMembers.report_as(AtRisk, text).remedy(remedy));
    } else if members < wanted {
        let text = format!("the cluster has {members} members for {wanted} copies of everything");
        findings.push(Problem::TooFewMembers.report(text).remedy(remedy));
    } else if staying > 1
        && let Some(holder) = roster.sole_holder()
    {
        let text = format!("{holder} has the only copy of every file until a redundancy is chosen");
        let remedy = "keep two with `kepler cluster redundancy 2`, or spread the one with `kepler cluster redundancy 1`";
        findings.push(Problem::OneCopy.report(text).remedy(remedy));
    } else if staying > 1 && roster.copies() == 1 {
        let text =
            format!("the cluster keeps one copy, so losing any of its {members} members can lose files");
        let problem = Problem::OneCopy.report(text);
        findings.push(problem.remedy("keep two with `kepler cluster redundancy 2`"));
    }
}
