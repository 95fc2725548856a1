//! Unclaimed chunks: those that no file names while the catalog may have lost files.
//!
//! They may be all that is left of those files, so they are put under a [hold](kepler_catalog::hold) instead of being
//! collected. The catalog may have lost files
//!
//! - after an operator gave up a majority of the roster,
//! - if a node runs on a database that is older than its data directory, and no other member replaced it,
//! - if a chunk was written while the database was not in use, or belongs to another cluster.
//!
//! A database that the other members replace by a vote is no such case: it gets all their names before it is ready.

use std::collections::BTreeSet;
use std::time::Duration;

pub use kepler_api::wire::RestoreReport;
use kepler_api::{DiskState, DiskStatus, NodeHealth, Release};
use kepler_catalog::roster::Roster;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;

/// For how much running time after a loss a hold also takes the chunks that turn up, such as by the scan of a disk.
pub const HOLD_OPEN_FOR: Duration = Duration::from_secs(86_400);

/// What a node has recorded about losses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The [`Roster::losses`] that it has acted on; `None` if it started without a database and without chunks.
    pub losses: Option<u64>,
    /// Set if it started on a database that was lost or older than the data directory.
    pub restored: Option<RestoredDatabase>,
}

/// A database that was lost, or older than its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredDatabase {
    /// The id under which it was in the roster, if it was.
    pub database: Option<DatabaseId>,
    /// Whether it has merged a copy after which no file had changed.
    pub is_caught_up: bool,
}

/// The action that the [`Evidence`] requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No action is needed yet.
    Wait,
    /// Files may be lost: open a hold, then record that the evidence was acted on.
    Hold,
    /// No file that this node has chunks of is lost: record that the evidence was acted on.
    Dismiss,
}

impl Evidence {
    /// Judges it under `roster`. Act on the verdict before anything is collected under that roster.
    pub fn judge(&self, roster: &Roster, me: &NodeId, is_ready: bool) -> Verdict {
        let Some(losses) = self.losses else { return Verdict::Dismiss };
        if roster.losses() > losses {
            return Verdict::Hold;
        }
        let Some(entry) = roster.members.get(me).filter(|_| is_ready) else { return Verdict::Wait };
        match self.restored {
            Some(old) if old.database == Some(entry.database) || roster.members.len() == 1 => Verdict::Hold,
            Some(_) => Verdict::Dismiss,
            // The count is that of an earlier cluster.
            None if roster.losses() < losses => Verdict::Dismiss,
            None => Verdict::Wait,
        }
    }

    /// Whether `roster` goes on with a database of `me` that was restored, instead of replacing it, and files may be missing.
    ///
    /// The members of an idle cluster need not replace a database that has caught up from its copy.
    pub fn is_restored_in(&self, roster: &Roster, me: &NodeId) -> bool {
        let Some(restored) = self.restored else { return false };
        if restored.is_caught_up && roster.members.len() > 1 {
            return false;
        }
        roster.members.get(me).is_some_and(|entry| Some(entry.database) == restored.database)
    }
}

/// What a release would give up, by the reports of all members.
pub fn plan(nodes: &[NodeHealth]) -> Release {
    let reports = || nodes.iter().filter_map(|node| node.unclaimed.as_ref());
    let chunks = reports().map(|report| report.chunks).fold(0, u64::saturating_add);
    let bytes = reports().map(|report| report.bytes).fold(0, u64::saturating_add);
    // A hold that is still open takes further chunks, so the figures are a part of what the operator confirms.
    let holds: Vec<String> = holds(nodes).iter().map(Dot::to_string).collect();
    let digest = ChunkId::of(Codec::Raw, format!("{chunks} {bytes} {}", holds.join(" ")).as_bytes());
    Release {
        chunks,
        bytes,
        plan: format!("{:016x}", digest.key()),
        released: false,
        refusal: nodes.iter().find_map(obstacle).filter(|_| reports().next().is_some()),
    }
}

/// The holds to end for an operator who has confirmed the [`Release::plan`] `confirmed`. Without chunks there is none: an
/// open hold goes on waiting for chunks that turn up.
///
/// # Errors
/// Why nothing can be released.
pub fn release(nodes: &[NodeHealth], confirmed: &str) -> Result<BTreeSet<Dot>, String> {
    let plan = plan(nodes);
    match plan.refusal {
        Some(why) => Err(format!("nothing can be released while {why}")),
        None if plan.chunks == 0 => Ok(BTreeSet::new()),
        None if plan.plan == confirmed => Ok(holds(nodes)),
        None => {
            Err("nothing was released, because the chunks that wait have changed since they were shown: \
                     run `kepler cluster release` again"
                .to_owned())
        }
    }
}

fn holds(nodes: &[NodeHealth]) -> BTreeSet<Dot> {
    nodes.iter().flat_map(|node| &node.unclaimed).flat_map(|report| &report.holds).copied().collect()
}

/// Why a member's part of the figures is unknown. A member that is away or behind may also know the missing files.
fn obstacle(node: &NodeHealth) -> Option<String> {
    let is_away = |disk: &DiskStatus| {
        disk.id.is_some()
            && matches!(disk.state, DiskState::Missing | DiskState::Failed | DiskState::Unlisted)
    };
    let why = if !node.answered {
        "does not answer"
    } else if node.standing.as_ref().is_some_and(|standing| standing.waiting_for.is_some()) {
        "is not ready"
    } else if node.disks.iter().any(is_away) {
        "has a disk that cannot be read"
    } else if node.unclaimed.as_ref().is_some_and(|report| report.counting) {
        "has not counted its chunks yet, which starts once all members have been up for INVENTORY_INTERVAL_SECS"
    } else {
        return None;
    };
    Some(format!("{} {why}", node.node))
}

#[cfg(test)]
mod tests {
    use kepler_api::{DiskId, Unclaimed};
    use kepler_catalog::hold;
    use kepler_catalog::roster::{Constants, Entry, LOST_STEP};
    use kepler_types::identity::ClusterId;

    use super::Verdict::{Dismiss, Hold, Wait};
    use super::*;

    const OWN: DatabaseId = DatabaseId([1; 16]);

    /// The verdict of member `a`, whose database in the roster is [`OWN`].
    fn verdict(evidence: Evidence, losses: u64, members: &[&str], is_ready: bool) -> Verdict {
        evidence.judge(&roster(losses, members), &"a".parse().unwrap(), is_ready)
    }

    fn roster(losses: u64, members: &[&str]) -> Roster {
        let entry = Entry { key: [0; 32], database: OWN, zone: None, capacity: 1 };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        };
        let members = members.iter().map(|id| (id.parse().unwrap(), entry.clone())).collect();
        Roster {
            number: losses * LOST_STEP + 7,
            arrangement: Default::default(),
            constants,
            members,
            redundancy: None,
        }
    }

    #[test]
    fn a_restore_is_reported_unless_one_of_several_members_has_caught_up() {
        let is_reported = |is_caught_up, members: &[&str]| {
            let restored = Some(RestoredDatabase { database: Some(OWN), is_caught_up });
            Evidence { losses: Some(0), restored }.is_restored_in(&roster(0, members), &"a".parse().unwrap())
        };
        assert!(is_reported(false, &["a", "b"]) && is_reported(true, &["a"]));
        assert!(!is_reported(true, &["a", "b"]));
    }

    #[test]
    fn a_release_ends_only_what_the_operator_has_seen() {
        let holding = |chunks, holds: &[u64]| {
            let holds = holds.iter().copied().map(hold::new).collect();
            let unclaimed = Some(Unclaimed { chunks, bytes: chunks * 5, counting: false, holds });
            [NodeHealth { unclaimed, ..NodeHealth::idle("a".parse().unwrap()) }]
        };
        let seen = plan(&holding(3, &[1])).plan;
        assert_eq!(release(&holding(3, &[1]), &seen), Ok([hold::new(1)].into()));
        for changed in [holding(4, &[1]), holding(3, &[2]), holding(3, &[1, 2])] {
            assert!(release(&changed, &seen).unwrap_err().contains("have changed"));
        }
        let empty = holding(0, &[1]);
        assert_eq!(release(&empty, &plan(&empty).plan), Ok(BTreeSet::new()));
        let mut unplugged = holding(3, &[1]);
        unplugged[0].disks =
            vec![DiskStatus { id: Some(DiskId(7)), state: DiskState::Missing, ..DiskStatus::default() }];
        assert!(release(&unplugged, &seen).unwrap_err().ends_with("a has a disk that cannot be read"));
    }

    #[test]
    fn each_lost_majority_opens_one_hold_on_a_node_that_has_chunks() {
        let noted = |losses| Evidence { losses, restored: None };
        assert_eq!(verdict(noted(Some(0)), 0, &["a", "b"], true), Wait);
        assert_eq!(verdict(noted(Some(0)), 1, &["b"], false), Hold);
        assert_eq!(verdict(noted(Some(1)), 1, &["a", "b"], true), Wait);
        assert_eq!(verdict(noted(None), 1, &["a", "b"], false), Dismiss);
        // An old database shows an old roster until the node has heard of the others.
        assert_eq!(verdict(noted(Some(1)), 0, &["a", "b"], false), Wait);
        assert_eq!(verdict(noted(Some(1)), 0, &["a", "b"], true), Dismiss);
    }

    #[test]
    fn a_restored_database_opens_a_hold_unless_the_other_members_replaced_it() {
        let restored = |database| Evidence {
            losses: Some(0),
            restored: Some(RestoredDatabase { database, is_caught_up: false }),
        };
        assert_eq!(verdict(restored(Some(OWN)), 0, &["a", "b"], false), Wait);
        assert_eq!(verdict(restored(Some(OWN)), 0, &["a", "b"], true), Hold);
        assert_eq!(verdict(restored(Some(DatabaseId([2; 16]))), 0, &["a", "b"], true), Dismiss);
        assert_eq!(verdict(restored(None), 0, &["a", "b"], true), Dismiss);
        assert_eq!(verdict(restored(None), 0, &["a"], true), Hold);
    }
}
