//! Whether the absence of a problem from one check of health proves that it has ended.
//!
//! It often does not. A member that is down no longer reports its failed disk, and a member that was restarted has
//! forgotten what its scrub found.

use kepler_api::{Health, NodeHealth, ProblemId, ProblemKind, TaskState};
use kepler_types::node_id::NodeId;

use super::{MemberPart, Problem};

/// The members that must answer a health check before a problem that it does not find counts as ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// The members that have the problem.
    Members(Vec<NodeId>),
    /// That member, between two scrubs.
    FinishedScrub(NodeId),
    /// The task's member, with a success. After a restart, a task that still fails is only retrying at first.
    WorkingTask(MemberPart),
    /// A majority. The problem follows from the roster or the records, and those of a minority may be outdated.
    Majority,
    /// A majority, and the members that have announced the problem. Each node sees it only in itself.
    Announcers,
    /// All members, because any one may be the only one that knows.
    AllMembers,
    /// The same, unless the margin shows that every chunk has a copy to spare without the silent ones.
    SpareCopies,
}

/// Whether `health` would show the problem if it still existed. `announcers` are the members that have announced it.
pub fn proves_end(health: &Health, id: &ProblemId, announcers: &[NodeId]) -> bool {
    // Health has little else to say while the answering node is not ready, or is cut off by its own clock or links.
    let has_unset_clock = health.nodes.iter().any(|node| node.answered && node.clock_unset);
    if has_unset_clock || Problem::NotReady.is_in(health) || Problem::Isolation.is_in(health) {
        return false;
    }
    let Some(meaning) = Problem::parse(id).as_ref().map(Problem::meaning) else {
        return Proof::AllMembers.holds(health, announcers);
    };
    !meaning.hidden_by.iter().any(|problem| problem.is_in(health)) && meaning.proof.holds(health, announcers)
}

impl Proof {
    fn holds(&self, health: &Health, announcers: &[NodeId]) -> bool {
        // A member that is no longer listed has left, and its problems with it.
        let answers_with = |id: &NodeId, test: &dyn Fn(&NodeHealth) -> bool| {
            health.nodes.iter().find(|node| node.node == *id).is_none_or(|node| node.answered && test(node))
        };
        let answers = |id: &NodeId| answers_with(id, &|_| true);
        let all_answer = health.nodes.iter().all(|node| node.answered);
        let outdating = [ProblemKind::NO_MAJORITY, ProblemKind::CATALOG_UNREADABLE];
        let is_current = !health.problems.iter().any(|problem| outdating.contains(&problem.kind));
        match self {
            Self::Members(members) => members.iter().all(answers),
            Self::FinishedScrub(node) => answers_with(node, &|report| !report.scrub.running),
            Self::WorkingTask(MemberPart { node, name }) => answers_with(node, &|report| {
                report.tasks.iter().all(|task| task.name != *name || task.state == TaskState::Ok)
            }),
            Self::Majority => is_current,
            Self::Announcers => is_current && announcers.iter().all(answers),
            Self::AllMembers => is_current && all_answer,
            Self::SpareCopies => is_current && (all_answer || health.margin > Some(0)),
        }
    }
}
