//! Whether the absence of a problem from one check of health proves that it has ended.
//!
//! It often does not. A member that is down no longer reports its failed disk, and a member that was restarted has
//! forgotten what its scrub found.

use kepler_api::{Health, NodeHealth, ProblemId, ProblemKind as Kind, TaskState};

/// Problems whose subject is a member, or `member:part`, and which only that member can report.
const SELF_REPORTED: [Kind; 13] = [
    Kind::ADOPTED_DISK,
    Kind::CHUNKS_UNREADABLE,
    Kind::CLOCK,
    Kind::COMMAND_WAITING,
    Kind::CORRUPTION,
    Kind::DATABASE_COPY,
    Kind::DISK,
    Kind::FULL,
    Kind::REPAIR_PAUSED,
    Kind::SCRUB_PAUSED,
    Kind::SLOW_DISK,
    Kind::TASK,
    Kind::WRITES_FAILING,
];

/// Whether `health` would show the problem if it still existed.
pub fn would_show(health: &Health, problem: &ProblemId) -> bool {
    let has = |kind: Kind| health.problems.iter().any(|problem| problem.kind == kind);
    let kind = &problem.kind;
    // Health has nothing else to say while the answering node's own clock cuts it off.
    if health.nodes.iter().any(|node| node.answered && node.clock_unset) || has(Kind::NOT_READY) {
        return false;
    }
    // A chunk that could not be replaced is no longer there for the next scrub to find.
    if *kind == Kind::CORRUPTION && has(Kind::CHUNKS_MISSING) {
        return false;
    }
    if SELF_REPORTED.contains(kind) {
        let (member, part) = problem.subject.split_once(':').unwrap_or((&problem.subject, ""));
        // A member that is no longer listed has left, and its problems with it.
        let report = health.nodes.iter().find(|node| node.node.as_str() == member);
        return report.is_none_or(|report| member_would_show(report, kind, part));
    }
    if *kind == Kind::MEMBER_AWAY {
        return true;
    }
    // The answering node's records may be outdated.
    if has(Kind::NO_MAJORITY) || has(Kind::CATALOG_UNREADABLE) {
        return false;
    }
    // One silent member may be the only one that knows of these.
    let is_summed = [Kind::CHUNKS_MISSING, Kind::COPIES_QUEUED, Kind::ALERT_FAILING].contains(kind);
    if is_summed && health.nodes.iter().any(|node| !node.answered) {
        return false;
    }
    // The counts of chunks are too low while members compare, and a chunk that got worse is counted elsewhere.
    if *kind == Kind::CHUNKS_MISSING || *kind == Kind::MARGIN {
        !has(Kind::COMPARING)
    } else if *kind == Kind::SINGLE_COPY {
        !has(Kind::COMPARING) && !has(Kind::CHUNKS_MISSING)
    } else if *kind == Kind::UNDER_REPLICATED {
        !has(Kind::COMPARING) && !has(Kind::CHUNKS_MISSING) && !has(Kind::SINGLE_COPY)
    } else {
        true
    }
}

fn member_would_show(report: &NodeHealth, kind: &Kind, part: &str) -> bool {
    if !report.answered {
        false
    } else if *kind == Kind::CORRUPTION {
        !report.scrub.running
    } else if *kind == Kind::TASK {
        // After a restart, a task that still fails is only retrying at first.
        report.tasks.iter().all(|task| task.name != part || task.state == TaskState::Ok)
    } else {
        true
    }
}
