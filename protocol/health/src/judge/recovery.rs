//! Findings after databases were lost or restored, each with the command that resolves it.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::{Adopted, DiskState, DiskStatus, HealthStatus, NodeHealth};
use kepler_types::node_id::NodeId;

use super::lost_majority::LostMajority;
use super::{Facts, Findings, NodeCondition, count, listed};
use crate::problem::{MemberPart, Problem};
use kepler_chunks::unclaimed;

pub(super) fn report(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    findings.extend(LostMajority::find(facts.roster, nodes).map(|lost| lost.problem(facts.roster)));
    restores(facts, findings);
    unclaimed_chunks(facts, nodes, findings);
    let blocked: BTreeSet<NodeId> = nodes.iter().filter(|n| n.is_recount_blocked).map(|n| n.node).collect();
    if !blocked.is_empty() {
        let text = format!(
            "garbage collection of older chunks waits on {}, because the last check could not read the manifest of a file",
            listed(&blocked)
        );
        let problem = Problem::UnreadableManifests.report(text);
        findings.push(problem.remedy("`kepler verify --all` lists the damaged files"));
    }
}

/// What a member that is not ready waits for, as the end of a sentence.
pub(super) fn cause(node: &NodeHealth) -> String {
    let why = node.standing.as_ref().and_then(|standing| standing.waiting_for.as_ref());
    why.map(|why| format!(": {why}")).unwrap_or_default()
}

/// Reports the members that were restored while no other member had their later files.
fn restores(facts: &Facts<'_>, findings: &mut Findings) {
    for (node, condition) in facts.conditions {
        if let Some(path) = &condition.newer_database_copy {
            let text = format!("{node} lacks changes that are recorded in {path}");
            let remedy = format!(
                "Restart {node}, which merges the database copies of that disk. If that fails, its log says why, and `kepler-node export` reads the \
                 files from that disk"
            );
            let problem = Problem::NewerDatabaseCopy(*node).report(text);
            findings.push(problem.remedy(remedy));
        }
        if let Some(why) = &condition.restore_check_failure {
            let text = format!("{node} cannot check whether its database lacks later files: {why}");
            let remedy = format!("Check its disks. Move a damaged copy off its disk, and restart {node}");
            let problem = Problem::UnreadableDatabaseCopy(*node).report(text);
            findings.push(problem.remedy(remedy));
        }
        let Some(restore) = condition.restore else { continue };
        let text = match restore.merged_until {
            Some(time) => format!(
                "{node} was restored to an earlier state, and has recovered the changes up to {time} from its database \
                 copy. Files that were saved after that have no names"
            ),
            None => {
                format!("{node} was restored to an earlier state. Files that were saved later have no names")
            }
        };
        let remedy = "What is left of them is kept. Save it with `kepler-node export --unnamed`, or restore them from a \
                      backup: see \"Machines were restored\" in docs/guide/RECOVERY.md";
        let problem = Problem::DatabaseRestored(*node).report(text);
        findings.push(problem.remedy(remedy));
    }
}

/// Reports what a disk keeps for a recovery: a database copy that failed, and the folder `adopted/`.
pub(super) fn safeguards(node: NodeId, disk: &DiskStatus, chunks_are_missing: bool, findings: &mut Findings) {
    let path = disk.path.trim_end_matches('/');
    if let Some(why) = &disk.copy_failure {
        // A full disk is no fault.
        let status = if disk.state == DiskState::Full { HealthStatus::Ok } else { HealthStatus::Degraded };
        let text =
            format!("{node} could not copy its database to {path}, and tries again within an hour: {why}");
        findings.push(Problem::FailedDatabaseCopy(MemberPart::new(node, path)).report_as(status, text));
    }
    let problem = Problem::AdoptedDisk(MemberPart::new(node, path));
    let adopted = match &disk.adopted {
        None => return,
        Some(Adopted { failure: Some(why), .. }) => {
            let text = format!(
                "{node} could not take over all chunks of the adopted disk {path}, and keeps trying: {why}"
            );
            problem.report_as(HealthStatus::Degraded, text)
        }
        Some(Adopted { complete: false, .. }) => {
            problem.report(format!("{node} is taking over the chunks of the adopted disk {path}"))
        }
        Some(Adopted { bytes, .. }) => {
            let advice = match chunks_are_missing {
                true => "keep that folder while chunks are missing",
                false => {
                    "delete that folder once `kepler verify --all` finds no problems and no file is missing"
                }
            };
            let text = format!("{node} keeps {} of a lost member in {path}/adopted", ByteSize(*bytes));
            problem.report(text).remedy(advice)
        }
    };
    findings.push(adopted);
}

fn unclaimed_chunks(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let plan = unclaimed::plan(nodes);
    let is_counting = nodes.iter().flat_map(|node| &node.unclaimed).any(|report| report.counting);
    let amount =
        format!("{} in {}", ByteSize(plan.bytes), count(plan.chunks, "copy or shard|copies and shards"));
    let is_restored = facts.conditions.values().any(NodeCondition::may_be_restored);
    match plan.refusal {
        // These chunks are probably files that the owner still wants, so a release is not mentioned.
        _ if is_restored && plan.chunks > 0 => {
            findings.push(Problem::UnclaimedChunks.report(format!("{amount} that no file names are kept")));
        }
        _ if is_restored => {}
        None if plan.chunks > 0 => {
            let text = format!(
                "{amount} that no file names are kept, because they may be all that is left of files that were lost with \
                 a database"
            );
            let remedy = "Once you no longer need them, free the space with: kepler cluster release";
            findings.push(Problem::UnclaimedChunks.report(text).remedy(remedy));
        }
        Some(why) if plan.chunks > 0 || is_counting => {
            let so_far = if plan.chunks > 0 { format!(" ({amount} so far)") } else { String::new() };
            let text = format!(
                "chunks that no file names are kept{so_far}, because files may have been lost with a database. They \
                 cannot be released while {why}"
            );
            findings.push(Problem::UnclaimedChunks.report(text));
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
