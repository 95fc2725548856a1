//! Findings about the machines: wrong clocks, several nodes on one machine, and differing API tokens.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{Health, HealthProblem, HealthStatus, HostFinding, HostFindingKind, HostStatus, NodeHealth};
use kepler_types::node_id::NodeId;

use super::{NodeConditions, listed, roughly};
use crate::problem::{MemberPart, Problem};

/// Clocks may differ by this much. Beyond it, locks, keys and links expire at visibly different times on different nodes.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

const SET_THE_CLOCK: &str = "enable time synchronization, for example with `timedatectl set-ntp true`";

type Hosts<'a> = [(NodeId, &'a HostStatus)];
type HostFindings = Vec<(HealthStatus, HostFinding)>;

/// All findings, for a cluster that keeps `replicas` copies.
pub(crate) fn judge(nodes: &[NodeHealth], replicas: usize) -> HostFindings {
    let hosts: Vec<_> = nodes.iter().filter_map(|node| Some((node.node, node.host.as_ref()?))).collect();
    let mut found = unset_clocks(nodes);
    found.extend(wrong_clocks(&hosts));
    if replicas > 1 {
        found.extend(shared_machines(&hosts));
    }
    found.extend(differing_tokens(&hosts));
    found
}

/// A finding as a problem of the cluster.
pub(crate) fn problem(severity: HealthStatus, finding: &HostFinding) -> HealthProblem {
    let problem = match (finding.kind, &finding.nodes[..]) {
        (HostFindingKind::Clock, [node]) => Problem::WrongClock(*node),
        (HostFindingKind::Clock, _) => Problem::DifferingClocks,
        (HostFindingKind::SharedMachine, nodes) => {
            Problem::SharedMachine(listed(&nodes.iter().copied().collect()))
        }
        (HostFindingKind::ApiTokens, _) => Problem::ApiTokens,
    };
    problem.report_as(severity, &finding.problem).remedy(&finding.fix)
}

/// Reports an unfinished lock-out in place of differing tokens, whose remedy would give the thief the new one.
pub fn report_unfinished_lock_out(health: &mut Health, stolen: &BTreeSet<NodeId>) {
    health.host_findings.retain(|finding| finding.kind != HostFindingKind::ApiTokens);
    health.problems.retain(|problem| !Problem::ApiTokens.is(problem));
    let stolen = listed(stolen);
    let text = format!("the lock-out of {stolen} is not finished, so the old keys may still work");
    let problem = Problem::LockOutUnfinished(stolen).report(text);
    let remedy = "unless it is running, repeat `kepler cluster lock-out`";
    health.add_problems([problem.remedy(remedy)]);
}

/// A note for each member whose expiry waits. It is no fault, because a long shutdown looks the same.
pub(crate) fn clock_jumps(conditions: &NodeConditions) -> impl Iterator<Item = HealthProblem> {
    conditions.iter().filter_map(|(node, condition)| {
        let jump = roughly(condition.clock_jump_ms?);
        let text = format!("the clock of {node} has jumped {jump} ahead, or {node} was off for that long, so the expiry of history waits");
        Some(Problem::ClockJump(MemberPart::new(*node, "jump")).report(text).remedy("if its date is wrong, correct it now"))
    })
}

/// A note for each member that would take a missing volume for a first start.
pub(crate) fn new_cluster_settings(conditions: &NodeConditions) -> impl Iterator<Item = HealthProblem> {
    conditions.iter().filter(|(_, condition)| condition.has_new_cluster_setting).map(|(node, _)| {
        let text = format!(
            "{node} still has NEW_CLUSTER=yes, so without its volume it would found an empty cluster"
        );
        Problem::NewClusterSet(*node).report(text).remedy("remove that variable, and recreate the container")
    })
}

/// Whether the node that was asked reaches no other because its clock is unset. No other node with such a clock can answer.
pub(crate) fn is_cut_off(nodes: &[NodeHealth]) -> bool {
    nodes.len() > 1 && nodes.iter().any(|node| node.answered && node.clock_unset)
}

fn finding(kind: HostFindingKind, nodes: BTreeSet<NodeId>, problem: String, fix: &str) -> HostFinding {
    HostFinding { kind, nodes: nodes.into_iter().collect(), problem, fix: fix.to_owned() }
}

fn unset_clocks(nodes: &[NodeHealth]) -> HostFindings {
    let status = if is_cut_off(nodes) { HealthStatus::Unavailable } else { HealthStatus::Degraded };
    let unset = nodes.iter().filter(|node| node.clock_unset).map(|node| {
        let id = node.node;
        let problem = format!("the clock of {id} is not set (it shows a date before 1975), so {id} cannot connect to other nodes");
        (status, finding(HostFindingKind::Clock, [id].into(), problem, SET_THE_CLOCK))
    });
    unset.collect()
}

/// A clock is wrong if more than half of the clocks agree on another time. Without such a majority all are named.
fn wrong_clocks(hosts: &Hosts<'_>) -> HostFindings {
    let mut offsets: Vec<i64> = hosts.iter().map(|(_, host)| host.clock_offset_ms).collect();
    offsets.sort_unstable();
    let Some(&median) = offsets.get(offsets.len() / 2) else { return Vec::new() };
    let wrong: Vec<_> =
        hosts.iter().filter(|(_, host)| host.clock_offset_ms.abs_diff(median) > CLOCK_TOLERANCE_MS).collect();
    let degraded = |nodes, problem| {
        (HealthStatus::Degraded, finding(HostFindingKind::Clock, nodes, problem, SET_THE_CLOCK))
    };
    if 2 * wrong.len() >= hosts.len() {
        let all = hosts.iter().map(|(id, _)| *id).collect();
        let spread = roughly(offsets[0].abs_diff(offsets[offsets.len() - 1]));
        let problem = format!("the clocks of {} differ by {spread}", listed(&all));
        return vec![degraded(all, problem)];
    }
    let each = wrong.into_iter().map(|(id, host)| {
        let side = if host.clock_offset_ms > median { "ahead of" } else { "behind" };
        let by = roughly(host.clock_offset_ms.abs_diff(median));
        degraded([*id].into(), format!("the clock of {id} is {by} {side} the other members"))
    });
    each.collect()
}

/// Nodes share a machine if they run on one kernel. If the whole cluster does, as in containers or network namespaces that
/// stand for machines, addresses tell the machines apart. A cluster on a single machine has no better placement to advise.
fn shared_machines(hosts: &Hosts<'_>) -> HostFindings {
    let is_one_kernel = hosts.windows(2).all(|pair| pair[0].1.kernel == pair[1].1.kernel);
    let mut machines = BTreeMap::<_, Vec<_>>::new();
    for (id, host) in hosts.iter().filter(|(_, host)| host.kernel.is_some()) {
        machines
            .entry((host.kernel, host.addr.filter(|_| is_one_kernel)))
            .or_default()
            .push((*id, &host.zone));
    }
    if machines.len() < 2 {
        return Vec::new();
    }
    let is_one_zone = |nodes: &[(NodeId, &Option<String>)]| {
        nodes.iter().all(|(_, zone)| zone.is_some() && *zone == nodes[0].1)
    };
    let shared = machines.into_values().filter(|nodes| nodes.len() > 1 && !is_one_zone(nodes)).map(|nodes| {
        let nodes = nodes.into_iter().map(|(id, _)| id).collect();
        let problem = format!(
            "{} run on one machine without a common ZONE, so one failure can take several replicas of a file",
            listed(&nodes)
        );
        let fix = "give the nodes of each machine the same ZONE, and restart them one at a time";
        (HealthStatus::Degraded, finding(HostFindingKind::SharedMachine, nodes, problem, fix))
    });
    shared.collect()
}

/// During a rotation the lists differ but have a token in common, which is only noted.
fn differing_tokens(hosts: &Hosts<'_>) -> Option<(HealthStatus, HostFinding)> {
    let mut groups = BTreeMap::<BTreeSet<u32>, BTreeSet<NodeId>>::new();
    for (id, host) in hosts.iter().filter(|(_, host)| !host.tokens.is_empty()) {
        groups.entry(host.tokens.iter().copied().collect()).or_default().insert(*id);
    }
    let (first, _) = groups.first_key_value().filter(|_| groups.len() > 1)?;
    let (status, effect) = match first.iter().any(|token| groups.keys().all(|tokens| tokens.contains(token)))
    {
        true => (HealthStatus::Ok, "only some of them work on every node"),
        false => (HealthStatus::Degraded, "clients cannot fail over between these nodes"),
    };
    let sides: BTreeSet<String> = groups.values().map(listed).collect();
    let problem =
        format!("members accept different API tokens ({}), so {effect}", Vec::from_iter(sides).join(" / "));
    let fix = "give every node the same API_TOKEN or API_TOKEN_FILE";
    Some((
        status,
        finding(HostFindingKind::ApiTokens, groups.into_values().flatten().collect(), problem, fix),
    ))
}
