//! Findings about the disks of nodes that have `CHUNK_DIRS`.

use super::{Findings, count};
use crate::api::{DiskId, DiskState, DiskStatus, HealthStatus, NodeHealth};
use crate::node_id::NodeId;

/// Names each disk that is not in normal use. A fault degrades the cluster until an operator has dealt with it, also once its
/// chunks are repaired. While `chunks_are_missing`, a disk that cannot be read may hold their last copies.
pub(super) fn report(nodes: &[NodeHealth], chunks_are_missing: bool, findings: &mut Findings) {
    for node in nodes {
        // A node whose disks are all full is reported as a whole.
        for disk in node.disks.iter().filter(|disk| disk.state != DiskState::Full || node.room_left.is_none())
        {
            let Some((problem, mut advice)) = describe(node.node, disk) else { continue };
            let is_absent =
                matches!(disk.state, DiskState::Missing | DiskState::Failed | DiskState::Unlisted);
            if chunks_are_missing && is_absent && disk.id.is_some() {
                advice = "it may hold the last copies of the missing chunks, so try to bring it back before you give it up".to_owned();
            }
            let is_stalled = disk.state == DiskState::Draining && disk.detail.is_some();
            let status =
                if disk.state.is_fault() || is_stalled { HealthStatus::Degraded } else { HealthStatus::Ok };
            findings.0.push((status, format!("{problem}: {advice}"), Some(node.node)));
        }
    }
}

/// What is the matter with a disk, and what follows from it or what to do; `None` if it is in normal use.
pub fn describe(node: NodeId, disk: &DiskStatus) -> Option<(String, String)> {
    let path = &disk.path;
    let replace = format!("mount an empty disk there and run `kepler disk replace {path}` on {node}");
    let forget = format!("give it up with `kepler disk forget {path}`");
    let (what, advice) = match (disk.state, disk.id) {
        (DiskState::Ok, _) => return None,
        (DiskState::Full, Some(DiskId::DATA_DIR)) => {
            ("is full", "new chunks go to the other disks, but the database needs room here".to_owned())
        }
        (DiskState::Full, _) => ("is full", "it keeps MIN_FREE_MB free, so new chunks go to the other disks".to_owned()),
        (DiskState::Draining, _) => ("is being drained", format!("{} left", count(disk.chunks, "chunk"))),
        (DiskState::Drained, _) => ("is drained", "take it out of CHUNK_DIRS".to_owned()),
        (DiskState::ReadOnly, _) => (
            "cannot be written",
            format!("its chunks are copied to the other disks. Repair it, or {replace}"),
        ),
        (DiskState::Missing | DiskState::Failed, None) => (
            "cannot be used",
            "provide a folder that the node's user can write and restart the node, or take it out of CHUNK_DIRS".to_owned(),
        ),
        (DiskState::Missing | DiskState::Failed, Some(_)) => (
            if disk.state == DiskState::Missing { "is missing" } else { "has failed" },
            format!("its chunks are repaired from other nodes that have them. Bring it back, or {replace}, or {forget}"),
        ),
        (DiskState::Unlisted, _) => (
            "was taken out of CHUNK_DIRS without being drained",
            format!("its chunks are repaired from other nodes that have them. List it again, or {forget}"),
        ),
        (DiskState::Refused, _) => ("is refused", "mount the right disk there, or correct CHUNK_DIRS".to_owned()),
        (DiskState::Unused, _) => ("is not in use", format!("take it out of CHUNK_DIRS, or {replace}")),
    };
    let cause = disk.detail.as_ref().map_or_else(String::new, |detail| format!(" ({detail})"));
    Some((format!("the disk {path} of {node} {what}{cause}"), advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(state: DiskState, detail: Option<&str>) -> Vec<(HealthStatus, String)> {
        let (path, detail) = ("/mnt/b".to_owned(), detail.map(str::to_owned));
        let disk = DiskStatus { id: Some(DiskId(7)), path, state, detail, ..DiskStatus::default() };
        let mut findings = Findings::default();
        report(
            &[NodeHealth { disks: vec![disk], ..NodeHealth::idle("a".parse().unwrap()) }],
            false,
            &mut findings,
        );
        findings.0.into_iter().map(|(status, reason, _)| (status, reason)).collect()
    }

    #[test]
    fn faults_degrade_and_everything_else_is_a_note() {
        use DiskState::{Drained, Draining, Failed, Full, Missing, ReadOnly, Refused, Unlisted, Unused};
        assert_eq!(findings(DiskState::Ok, None), []);
        let faults =
            [ReadOnly, Failed, Missing, Unlisted, Refused].map(|state| (state, HealthStatus::Degraded));
        let notes = [Full, Draining, Drained, Unused].map(|state| (state, HealthStatus::Ok));
        for (state, expected) in faults.into_iter().chain(notes) {
            let [(status, reason)] = &findings(state, None)[..] else { panic!("{state:?}") };
            assert!(
                *status == expected && reason.starts_with("the disk /mnt/b of a "),
                "{state:?}: {reason}"
            );
        }
        let stalled = "the disk /mnt/b of a is being drained (no room): 0 chunks left".to_owned();
        assert_eq!(findings(Draining, Some("no room")), [(HealthStatus::Degraded, stalled)]);
    }
}
