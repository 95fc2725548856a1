//! A member's answer to the health query.

use std::collections::BTreeMap;

use kepler_api::NodeHealth;
use kepler_api::wire::Answer;
pub use kepler_api::wire::NodeCondition;
use kepler_types::node_id::NodeId;

pub type NodeConditions = BTreeMap<NodeId, NodeCondition>;

/// All that a member says of its health.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeReport {
    /// The part that the API shows.
    pub health: NodeHealth,
    /// The part that only members see.
    pub condition: NodeCondition,
}

impl NodeReport {
    /// The report of a member that did not answer.
    pub fn silent(node: NodeId) -> Self {
        Self { health: NodeHealth::silent(node), condition: NodeCondition::default() }
    }

    /// The answer to the health query.
    pub fn into_answer(self) -> Answer {
        Answer::Health(Box::new(self.health), Some(Box::new(self.condition)))
    }

    /// The report in an answer to the health query; `None` for any other answer.
    pub fn from_answer(answer: Answer) -> Option<Self> {
        let Answer::Health(health, Some(condition)) = answer else { return None };
        Some(Self { health: *health, condition: *condition })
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
