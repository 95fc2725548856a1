//! Findings after databases were lost or restored, each with the command that resolves it.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::{
    Adopted, DiskState, DiskStatus, HealthProblem, HealthStatus, NodeHealth, ProblemKind, Standing,
};
use kepler_types::node_id::NodeId;

use super::{Facts, Findings, count, listed, no_majority, note, verb};
use crate::unclaimed;

pub(super) fn report(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    findings.extend(replaced_majority(facts, nodes));
    unclaimed_chunks(nodes, findings);
    let blocked: BTreeSet<NodeId> = nodes.iter().filter(|n| n.is_recount_blocked).map(|n| n.node).collect();
    if !blocked.is_empty() {
        let text = format!(
            "garbage collection of older chunks waits on {}, because the last check could not read the manifest of a file",
            listed(&blocked)
        );
        let problem =
            HealthProblem::new(ProblemKind::CLEANUP_WAITING, HealthStatus::Degraded, text).about("manifests");
        findings.push(problem.remedy("`kepler verify --all` lists the damaged files"));
    }
}

/// What a member that is not ready waits for, as the end of a sentence.
pub(super) fn cause(node: &NodeHealth) -> String {
    let why = node.standing.as_ref().and_then(|standing| standing.waiting_for.as_ref());
    why.map(|why| format!(": {why}")).unwrap_or_default()
}

/// The problem and its remedy if members run without their registered databases, and too few others are left to readmit them.
///
/// It uses each member's own report from this health query, and the newest roster that any of them holds.
pub(super) fn replaced_majority(facts: &Facts<'_>, nodes: &[NodeHealth]) -> Option<HealthProblem> {
    let standings = || nodes.iter().filter_map(|node| Some((node.node, node.standing.as_ref()?)));
    let newest = standings().map(|(_, standing)| standing.roster).max()?;
    let is_current = |standing: &Standing| standing.is_registered && standing.roster == newest;
    let (survivor, standing) = standings().find(|(_, standing)| is_current(standing))?;
    let answer_of = |id: &NodeId| nodes.iter().find(|node| node.node == *id && node.answered);
    let is_replaced = |id: &NodeId| {
        // An earlier release does not report its standing, so the survivor's word counts.
        let by_survivor = standing.lost.contains(id);
        answer_of(id).is_some_and(|node| node.standing.as_ref().map_or(by_survivor, |own| !own.is_registered))
    };
    let is_silent = |id: &NodeId| answer_of(id).is_none();
    let lost: BTreeSet<NodeId> = match facts.roster.filter(|roster| roster.number == newest) {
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
    let first = match silent.is_empty() {
        true => "If a data disk is only unmounted, mount it and restart its node. Otherwise".to_owned(),
        false => format!(
            "Start {}. Only if {} permanently lost,",
            listed(&silent),
            verb(silent.len() as u64, "its disk is", "their disks are")
        ),
    };
    let text = format!(
        "{} {} a lost or restored database, and no majority is left to readmit {}",
        listed(&replaced),
        verb(replaced.len() as u64, "has", "have"),
        verb(replaced.len() as u64, "it", "them"),
    );
    let lost = lost.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" ");
    Some(
        no_majority(text)
            .remedy(format!("{first} run this on {survivor}: kepler cluster forget --lost {lost}")),
    )
}

/// Reports what a disk keeps for a recovery: a database copy that failed, and the folder `adopted/`.
pub(super) fn safeguards(node: NodeId, disk: &DiskStatus, chunks_are_missing: bool, findings: &mut Findings) {
    let path = disk.path.trim_end_matches('/');
    if let Some(why) = &disk.copy_failure {
        // A full disk is no fault.
        let status = if disk.state == DiskState::Full { HealthStatus::Ok } else { HealthStatus::Degraded };
        let text =
            format!("{node} could not copy its database to {path}, and tries again within an hour: {why}");
        findings.push(HealthProblem::new(ProblemKind::DATABASE_COPY, status, text).on_part(node, path));
    }
    let adopted = match &disk.adopted {
        None => return,
        Some(Adopted { failure: Some(why), .. }) => {
            let text = format!(
                "{node} could not take over all chunks of the adopted disk {path}, and keeps trying: {why}"
            );
            HealthProblem::new(ProblemKind::ADOPTED_DISK, HealthStatus::Degraded, text)
        }
        Some(Adopted { complete: false, .. }) => note(
            ProblemKind::ADOPTED_DISK,
            format!("{node} is taking over the chunks of the adopted disk {path}"),
        ),
        Some(Adopted { bytes, .. }) => {
            let advice = match chunks_are_missing {
                true => "keep that folder while chunks are missing",
                false => {
                    "delete that folder once `kepler verify --all` finds no problems and no file is missing"
                }
            };
            let text = format!("{node} keeps {} of a lost member in {path}/adopted", ByteSize(*bytes));
            note(ProblemKind::ADOPTED_DISK, text).remedy(advice)
        }
    };
    findings.push(adopted.on_part(node, path));
}

fn unclaimed_chunks(nodes: &[NodeHealth], findings: &mut Findings) {
    let plan = unclaimed::plan(nodes);
    let is_counting = nodes.iter().flat_map(|node| &node.unclaimed).any(|report| report.counting);
    let amount =
        format!("{} in {}", ByteSize(plan.bytes), count(plan.chunks, "copy or shard|copies and shards"));
    match plan.refusal {
        None if plan.chunks > 0 => {
            let text = format!(
                "{amount} that no file names are kept, because they may be all that is left of files that were lost with \
                 a database"
            );
            let remedy = "Once you no longer need them, free the space with: kepler cluster release";
            findings.push(note(ProblemKind::UNCLAIMED_CHUNKS, text).remedy(remedy));
        }
        Some(why) if plan.chunks > 0 || is_counting => {
            let so_far = if plan.chunks > 0 { format!(" ({amount} so far)") } else { String::new() };
            let text = format!(
                "chunks that no file names are kept{so_far}, because files may have been lost with a database. They \
                 cannot be released while {why}"
            );
            findings.push(note(ProblemKind::UNCLAIMED_CHUNKS, text));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_copy_and_an_adopted_folder_are_reported() {
        use HealthStatus::{Degraded, Ok};
        let disk = || DiskStatus { path: "/d".to_owned(), state: DiskState::Ok, ..DiskStatus::default() };
        let uncopied = |state| DiskStatus { state, copy_failure: Some("no room".to_owned()), ..disk() };
        let adopted = |complete, failure: Option<&str>| DiskStatus {
            adopted: Some(Adopted { bytes: 1 << 20, complete, failure: failure.map(str::to_owned) }),
            ..disk()
        };
        for (disk, chunks_are_missing, status, text) in [
            (uncopied(DiskState::Ok), false, Degraded, "could not copy its database to /d"),
            (uncopied(DiskState::Full), false, Ok, "no room"),
            (adopted(false, None), false, Ok, "is taking over"),
            (adopted(false, Some("bad sector")), false, Degraded, "bad sector"),
            (adopted(true, None), false, Ok, "1.0 MiB of a lost member in /d/adopted: delete"),
            (adopted(true, None), true, Ok, "/d/adopted: keep"),
        ] {
            let mut findings = Findings::default();
            safeguards("a".parse().unwrap(), &disk, chunks_are_missing, &mut findings);
            let [found] = &findings[..] else { panic!("{disk:?}") };
            assert!(found.severity == status && found.reason().contains(text), "{found:?}");
        }
    }
}
