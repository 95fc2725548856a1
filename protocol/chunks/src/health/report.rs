//! A member's answer to the health query. [`NodeHealth`] is frozen, so later facts travel beside it.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{NodeHealth, SettingsSource};
use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use minicbor::{Decode, Encode};

use crate::replicator::FillStage;
use crate::unclaimed::RestoreReport;

/// The facts about a member that only other members see.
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
    /// The fingerprints of its cluster keys; `None` if it did not answer.
    #[n(13)]
    pub cluster_keys: Option<BTreeSet<u32>>,
    /// The asking node takes this from gossip, because an unfit member may not answer.
    #[cbor(skip)]
    pub fitness: Fitness,
    /// Its version, if it [is fenced](kepler_types::view::Member::is_fenced). This is from gossip too.
    #[cbor(skip)]
    pub fenced_version: Option<String>,
}

impl NodeCondition {
    /// Adds what gossip shows of the member `node`.
    pub fn add_gossip(&mut self, node: &NodeId, view: &View) {
        self.fitness = view.fitness(node);
        let fenced = view.member(node).filter(|member| member.is_fenced());
        self.fenced_version = fenced.map(|member| member.metadata.version.clone());
    }

    /// Whether its chunks without names may belong to files that a restore has hidden.
    pub(super) const fn may_be_restored(&self) -> bool {
        self.restore.is_some() || self.newer_database_copy.is_some() || self.restore_check_failure.is_some()
    }
}

pub type NodeConditions = BTreeMap<NodeId, NodeCondition>;

/// All that a member says of its health.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeReport {
    /// The part that the API shows.
    pub health: NodeHealth,
    /// The part that only members see.
    pub condition: NodeCondition,
}

/// [`Answer::Health`](kepler_api::wire::Answer::Health) with a second field, which a reader of that type skips.
#[derive(Encode, Decode)]
enum HealthAnswer {
    #[n(0)]
    Health(#[n(0)] NodeHealth, #[n(1)] Option<NodeCondition>),
}

impl NodeReport {
    /// The report of a member that did not answer.
    pub fn silent(node: NodeId) -> Self {
        Self { health: NodeHealth::silent(node), condition: NodeCondition::default() }
    }

    /// Encodes the answer to the health query.
    pub fn into_answer(self) -> Vec<u8> {
        let answer = HealthAnswer::Health(self.health, Some(self.condition));
        minicbor::to_vec(answer).expect("writing to memory cannot fail")
    }

    /// Decodes the answer; `None` if the bytes are no such answer.
    pub fn from_answer(bytes: &[u8]) -> Option<Self> {
        let HealthAnswer::Health(health, condition) = minicbor::decode(bytes).ok()?;
        Some(Self { health, condition: condition? })
    }

    /// Separates the two parts of each report.
    pub fn split(reports: impl IntoIterator<Item = Self>) -> (Vec<NodeHealth>, NodeConditions) {
        let mut nodes = Vec::new();
        let mut conditions = NodeConditions::new();
        for Self { health, condition } in reports {
            conditions.insert(health.node, condition);
            nodes.push(health);
        }
        (nodes, conditions)
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::wire::Answer;
    use kepler_testkit::vectors::{self, MESSAGES};
    use kepler_types::wire::Message as _;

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
                restore: Some(RestoreReport { merged_until: Some(kepler_types::time::UnixMillis(1)) }),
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

    #[test]
    fn releases_with_and_without_the_condition_read_each_other() {
        let health = NodeHealth::idle("a".parse().unwrap());
        let condition = NodeCondition {
            fill: Some(FillStage::Searching),
            write_failure: Some("read-only".to_owned()),
            settings_source: Some(SettingsSource::UserFile),
            ..NodeCondition::default()
        };
        let report = NodeReport { health: health.clone(), condition };
        let earlier = Answer::Health(Box::new(health.clone()));

        let bytes = report.clone().into_answer();
        assert_eq!(NodeReport::from_answer(&bytes), Some(report));
        assert_eq!(Answer::from_bytes(&bytes).unwrap(), earlier);
        assert_eq!(NodeReport::from_answer(&Answer::Accepted.to_bytes()), None);
    }
}
