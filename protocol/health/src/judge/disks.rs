//! Findings about the disks of nodes that have `CHUNK_DIRS`.

use kepler_api::{DiskState, DiskStatus, HealthStatus, NodeHealth, describe_disk};

use super::Findings;
use super::recovery::safeguards;
use crate::problem::{MemberPart, Problem};

/// Whether a disk that holds chunks cannot be read.
pub(crate) fn is_missing(disk: &DiskStatus) -> bool {
    disk.id.is_some() && is_unreadable(disk)
}

/// Unlike [`is_missing`], this includes a listed folder in which the node knows of no disk.
pub(crate) fn is_unreadable(disk: &DiskStatus) -> bool {
    disk.state.is_fault() && !disk.state.is_readable()
}

/// Names each disk that is not in normal use. A fault degrades the cluster until an operator has dealt with it, also once its
/// chunks are repaired. While `chunks_are_missing`, a disk that cannot be read may hold their last copies.
pub(crate) fn report(nodes: &[NodeHealth], chunks_are_missing: bool, findings: &mut Findings) {
    for node in nodes {
        node.disks.iter().for_each(|disk| safeguards(node.node, disk, chunks_are_missing, findings));
        // A node whose disks are all full is reported as a whole.
        for disk in node.disks.iter().filter(|disk| disk.state != DiskState::Full || node.room_left.is_none())
        {
            let Some((problem, mut advice)) = describe_disk(node.node, disk) else { continue };
            if chunks_are_missing && is_missing(disk) && disk.state != DiskState::Refused {
                advice = "it may hold the last copies of the missing chunks, so try to bring it back before you give it up".to_owned();
            }
            let is_stalled = disk.state == DiskState::Draining && disk.detail.is_some();
            let status =
                if disk.state.is_fault() || is_stalled { HealthStatus::Degraded } else { HealthStatus::Ok };
            findings.push(
                Problem::Disk(MemberPart::new(node.node, &disk.path))
                    .report_as(status, problem)
                    .remedy(advice),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::DiskId;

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
        findings.iter().map(|problem| (problem.severity, problem.reason())).collect()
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
