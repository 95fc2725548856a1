//! Problems with a node's work on its chunks: the queue, comparisons, pauses, room and the scrub.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::HealthStatus::Degraded;
use kepler_api::{Health, HealthProblem, HealthStatus, NodeHealth};
use kepler_types::node_id::NodeId;

use super::{Facts, Findings, count, listed, verb};
use crate::problem::Problem;

/// Queued copies younger than this are normal after a write, and do not degrade the status.
pub(crate) const OWED_FOR_LONG_SECS: u64 = 60;

pub(crate) fn report(facts: &Facts<'_>, nodes: &[NodeHealth], health: &Health, findings: &mut Findings) {
    findings.extend(queue(health));
    findings.extend(comparing(nodes));
    findings.extend(breaker(nodes));
    findings.extend(repair_without_room(facts, nodes, health));
    // Each member has problems of its own here, so that the first full disk does not hide the second.
    findings.extend(nodes.iter().filter_map(paused_repair));
    findings.extend(nodes.iter().filter_map(|node| full(facts, nodes, node)));
    findings.extend(nodes.iter().filter_map(|node| failing_writes(facts, node.node)));
    for check in [paused_scrub, slow_disk] {
        findings.extend(nodes.iter().filter_map(check));
    }
    findings.extend(lagging(nodes));
    findings.extend(moving(health));
    findings.extend(nodes.iter().filter_map(corruption));
}

fn nodes_where(nodes: &[NodeHealth], which: impl Fn(&NodeHealth) -> bool) -> BTreeSet<NodeId> {
    nodes.iter().filter(|node| which(node)).map(|node| node.node).collect()
}

fn queue(health: &Health) -> Option<HealthProblem> {
    if health.queue_depth == 0 {
        return None;
    }
    let copies_are = count(health.queue_depth, "copy is|copies are");
    let oldest = health.queue_oldest_secs.unwrap_or(0);
    let severity = if oldest >= OWED_FOR_LONG_SECS { Degraded } else { HealthStatus::Ok };
    let text = format!("{copies_are} queued for other nodes, the oldest for {oldest} s");
    Some(Problem::CopiesQueued.report_as(severity, text))
}

fn comparing(nodes: &[NodeHealth]) -> Option<HealthProblem> {
    let comparing = nodes_where(nodes, |node| node.comparing);
    if comparing.is_empty() {
        return None;
    }
    let longest = nodes.iter().filter_map(|node| node.comparing_secs).max();
    let text = format!(
        "{} {} not compared all chunks with the other members {}: the count of missing copies may be too low",
        listed(&comparing),
        verb(comparing.len() as u64, "has", "have"),
        longest.map_or_else(|| "yet".to_owned(), |secs| format!("for {secs} s")),
    );
    Some(Problem::Comparing.report(text))
}

fn breaker(nodes: &[NodeHealth]) -> Option<HealthProblem> {
    let suspended = nodes_where(nodes, |node| node.breaker);
    if suspended.is_empty() {
        return None;
    }
    let text =
        format!("garbage collection is suspended on {} while too many members are dead", listed(&suspended));
    let problem = Problem::SuspendedCollection.report(text);
    Some(problem.remedy("it resumes once they are back or forgotten"))
}

fn repair_without_room(facts: &Facts<'_>, nodes: &[NodeHealth], health: &Health) -> Option<HealthProblem> {
    let limited = nodes_where(nodes, |node| {
        facts.conditions.get(&node.node).is_some_and(|it| it.is_repair_out_of_room)
    });
    let absent = nodes_where(nodes, |node| !node.answered);
    if limited.is_empty() || absent.is_empty() || health.under_replicated == 0 {
        return None;
    }
    let text = format!(
        "repair needs {} for {}, and has stopped because it may use only half of the free space on {}",
        ByteSize(health.repair.lacking_bytes),
        count(health.under_replicated, "chunk"),
        listed(&limited),
    );
    let remedy = format!(
        "Start {}, or add space. If a machine is lost for good, add its replacement and run `kepler cluster forget`",
        listed(&absent)
    );
    Some(Problem::RepairOutOfRoom.report(text).remedy(remedy))
}

fn paused_repair(node: &NodeHealth) -> Option<HealthProblem> {
    node.paused.then(|| {
        let text = format!("repair is paused on {}", node.node);
        Problem::RepairPaused(node.node).report(text).remedy("kepler repair --resume --all")
    })
}

fn paused_scrub(node: &NodeHealth) -> Option<HealthProblem> {
    node.scrub.paused.then(|| {
        let text = format!("scrubbing is paused on {}", node.node);
        Problem::ScrubPaused(node.node).report(text).remedy("kepler scrub --resume --all")
    })
}

/// Whether a larger member has room, so that a full `node` does not mean a full cluster.
fn is_too_small(facts: &Facts<'_>, nodes: &[NodeHealth], node: &NodeHealth) -> bool {
    let capacity = |node: &NodeHealth| Some(facts.roster?.members.get(&node.node)?.capacity);
    let mut with_room = nodes.iter().filter(|other| other.answered && other.room_left.is_none());
    node.room_left.is_some() && with_room.any(|other| capacity(other) > capacity(node))
}

fn full(facts: &Facts<'_>, nodes: &[NodeHealth], node: &NodeHealth) -> Option<HealthProblem> {
    let id = node.node;
    let (state, make_room) = if node.is_at_capacity == Some(true) {
        (format!("the CAPACITY of {id} is used up"), "Raise CAPACITY, add a node")
    } else if node.room_left.is_some() {
        (format!("the disk of {id} is full"), "Add a disk or a node")
    } else {
        return None;
    };
    if facts.roster.is_some_and(|roster| roster.is_witness(&id)) {
        let text = format!("{state}, so that witness cannot stand in for another member any more");
        let remedy = "Start the members that are off, and give room to those that are full. The witness then hands its chunks over";
        return Some(Problem::Full(id).report(text).remedy(remedy));
    }
    if facts.roster.is_some_and(|roster| roster.sole_holder_among_several() == Some(id)) {
        let text = format!("{state}, and the other members store nothing until a redundancy is chosen");
        let remedy = "choose one with `kepler cluster redundancy`";
        return Some(Problem::Full(id).report(text).remedy(remedy));
    }
    let absent = nodes_where(nodes, |node| !node.answered);
    let first = if absent.is_empty() {
        String::new()
    } else {
        format!("First start {}, since {id} may hold data for absent members. ", listed(&absent))
    };
    let is_too_small = is_too_small(facts, nodes, node);
    let cause = if is_too_small { ", and that node is too small for its share of the data" } else { "" };
    let text = format!(
        "{state}{cause}: a chunk that does not fit there is written only if enough other members have room"
    );
    let better = if is_too_small { ". `kepler cluster redundancy` may suggest a better setting" } else { "" };
    let remedy = format!(
        "{first}{make_room}, or delete files with `kepler rm --purge`, which frees their space after GC_GRACE_SECS{better}"
    );
    Some(Problem::Full(id).report(text).remedy(remedy))
}

fn failing_writes(facts: &Facts<'_>, node: NodeId) -> Option<HealthProblem> {
    let cause = facts.conditions.get(&node)?.write_failure.as_ref()?;
    let text = format!("{node} cannot write to its disk");
    let problem = Problem::WritesFailing(node).report(text).caused_by(cause);
    Some(problem.remedy("Check that its folders are writable, and that `df -i` shows free inodes"))
}

fn slow_disk(node: &NodeHealth) -> Option<HealthProblem> {
    let text = format!("the disk of {} is slow: a commit takes {} ms", node.node, node.slow_commit_ms?);
    let problem = Problem::SlowDisk(node.node).report(text);
    Some(problem.remedy("Check the disk and what else uses it"))
}

fn lagging(nodes: &[NodeHealth]) -> impl Iterator<Item = HealthProblem> {
    let late: BTreeSet<NodeId> = nodes.iter().flat_map(|node| &node.lagging).copied().collect();
    late.into_iter().map(move |late| {
        let writers = nodes_where(nodes, |node| node.lagging.contains(&late));
        let has_slow_disk = nodes.iter().any(|node| node.node == late && node.slow_commit_ms.is_some());
        // A single writer cannot tell a slow member from a full link of its own.
        let is_at_fault = writers.len() > 1 || has_slow_disk;
        let writers = listed(&writers);
        if !is_at_fault {
            let text = format!(
                "copies from {writers} to {late} are slow, so quorum writes through {writers} do not wait for them"
            );
            let remedy = format!("Check the link between {writers} and {late}, and the disk of {late}");
            return Problem::Lagging(late).report(text).remedy(remedy);
        }
        let text = format!(
            "{late} is slow to store its copies, so quorum writes through {writers} do not wait for it"
        );
        Problem::Lagging(late).report(text).remedy("Check its link and disk")
    })
}

fn moving(health: &Health) -> Option<HealthProblem> {
    if health.moving == 0 {
        return None;
    }
    let chunks = count(health.moving, "chunk");
    let are = verb(health.moving, "is", "are");
    // The size of a shard that is being made is not known.
    let bytes =
        if health.moving_bytes > 0 { format!(" ({})", ByteSize(health.moving_bytes)) } else { String::new() };
    Some(Problem::MovingChunks.report(format!("{chunks}{bytes} {are} moving to new owners")))
}

fn corruption(node: &NodeHealth) -> Option<HealthProblem> {
    if node.scrub.bad == 0 {
        return None;
    }
    let text = format!("the last scrub of {} found {} corrupt", node.node, count(node.scrub.bad, "chunk"));
    Some(
        Problem::Corruption(node.node)
            .report(text)
            .remedy("they are refetched if another node or a backup has them; check that disk"),
    )
}
