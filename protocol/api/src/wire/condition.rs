//! What a member tells other members of its health, beyond [`NodeHealth`](crate::NodeHealth).

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::view::View;
use minicbor::{Decode, Encode};

use crate::SettingsSource;

/// The part of a member's health that only other members see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct NodeCondition {
    /// `None` once the member is filled.
    #[n(0)]
    pub fill: Option<FillStage>,
    /// Why it cannot store chunks although it has room.
    #[n(1)]
    pub write_failure: Option<String>,
    /// By how many milliseconds its clock has jumped ahead, for as long as expiry waits because of that.
    #[n(2)]
    pub clock_jump_ms: Option<u64>,
    /// Repair has used all the room that it may take for the chunks of absent members.
    #[n(3)]
    pub is_repair_out_of_room: bool,
    /// A disk has returned, and its chunks are not all known again.
    #[n(4)]
    pub is_scanning_disk: bool,
    /// Why its leave cannot go on.
    #[n(5)]
    pub leave_obstacle: Option<String>,
    /// Why each removal that it has accepted is not done yet.
    #[n(6)]
    pub removal_obstacles: BTreeMap<NodeId, String>,
    /// It was started with `NEW_CLUSTER=yes`.
    #[n(7)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub has_new_cluster_setting: bool,
    /// Where its settings are changed.
    #[n(8)]
    pub settings_source: Option<SettingsSource>,
    /// Set while it keeps chunks because its database was restored.
    #[n(9)]
    pub restore: Option<RestoreReport>,
    /// The path of a copy of its database that has changes which it has not merged.
    #[n(10)]
    pub newer_database_copy: Option<String>,
    /// The members that gossip, but do not answer its pings.
    #[n(11)]
    #[cbor(default, skip_if = "BTreeSet::is_empty")]
    pub unreached: BTreeSet<NodeId>,
    /// Why it cannot tell whether its database was restored.
    #[n(12)]
    pub restore_check_failure: Option<String>,
    /// The fingerprints of its cluster keys.
    #[n(13)]
    pub cluster_keys: Option<BTreeSet<u32>>,
    /// The asking node takes this from gossip, because an unfit member may not answer.
    #[cbor(skip)]
    pub fitness: Fitness,
    /// Its version, if it [is fenced](kepler_types::view::View::is_fenced). This is from gossip too.
    #[cbor(skip)]
    pub fenced_version: Option<String>,
}

impl NodeCondition {
    /// Adds what gossip shows of the member `node`.
    pub fn add_gossip(&mut self, node: &NodeId, view: &View) {
        self.fitness = view.fitness(node);
        let fenced = view.member(node).filter(|member| view.is_fenced(&member.id));
        self.fenced_version = fenced.map(|member| member.metadata.version.clone());
    }

    /// Whether its chunks without names may belong to files that a restore has hidden.
    pub const fn may_be_restored(&self) -> bool {
        self.restore.is_some() || self.newer_database_copy.is_some() || self.restore_check_failure.is_some()
    }
}

/// How far a member that is not filled yet has checked its chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum FillStage {
    /// It may lack chunks, and reports those that only the absent members have.
    #[n(0)]
    Receiving,
    /// It has yet to search without the absent members.
    #[n(1)]
    Searching,
}

/// A restore that the other members have not made up for, so that later files may have lost their names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RestoreReport {
    /// When the newest database copy was made that the node has merged, if it has merged one.
    #[n(0)]
    pub merged_until: Option<UnixMillis>,
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors::{self, MESSAGES};

    use super::*;

    #[test]
    fn conditions_are_written_as_recorded() {
        let examples = [
            NodeCondition::default(),
            NodeCondition { fill: Some(FillStage::Receiving), ..NodeCondition::default() },
            NodeCondition {
                fill: Some(FillStage::Searching),
                write_failure: Some("a".to_owned()),
                ..NodeCondition::default()
            },
            NodeCondition { clock_jump_ms: Some(1), ..NodeCondition::default() },
            NodeCondition {
                restore: Some(RestoreReport { merged_until: Some(UnixMillis(1)) }),
                newer_database_copy: Some("a".to_owned()),
                ..NodeCondition::default()
            },
            NodeCondition { restore_check_failure: Some("a".to_owned()), ..NodeCondition::default() },
            NodeCondition { cluster_keys: Some([1].into()), ..NodeCondition::default() },
        ];
        let kind = |condition: &NodeCondition| format!("{condition:?}");
        let write = |condition: &NodeCondition| minicbor::to_vec(condition).unwrap();
        vectors::hold(MESSAGES, "health.report", &examples, kind, write, |bytes| {
            minicbor::decode(bytes).ok()
        });
    }
}
