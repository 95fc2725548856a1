//! Health: the list of a cluster's problems, each with its remedy, and one word that sums them up.
//!
//! [`judge`] depends only on the members' answers, so every interface reports the same. The worst problem gives the word:
//!
//! | word | when |
//! | --- | --- |
//! | `unavailable` | chunks without a reachable copy; names whose home replicas have no majority that can vote; no majority of the roster; the asked node is not admitted |
//! | `at-risk` | chunks with one reachable copy where there should be more; a cluster of one that should keep several |
//! | `degraded` | a member away, silent, not ready, or not compared with yet; an owner without its copy; fewer members than copies; one copy on several members; copies owed for long; a node that is full or cannot write; a disk that is missing, has failed or has read errors; repair or scrub paused; a leave or a removal that cannot go on; a wrong clock; nodes on one machine without a common `ZONE`; members without a common API token; a background task or an alert that keeps failing |
//! | `ok` | none of it. Chunks that move after a join or a decommission are no fault |
//!
//! While chunks are coded, a [`margin`] of zero is `at-risk` too, and one below zero `unavailable`.
//!
//! A member counts as up if it answered the health query, whatever its state in the view. A client's request would see the
//! same. Only an unfit member counts as absent although it answers.

mod awaited;
mod background;
mod commands;
mod copies;
pub(crate) mod disks;
pub(crate) mod filling;
pub(crate) mod fitness;
pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod lost_majority;
pub(crate) mod margin;
mod network;
mod onsets;
pub mod records;
mod recovery;
mod report;
mod self_doubt;
pub(crate) mod work;

use std::collections::{BTreeMap, BTreeSet};

use bytesize::ByteSize;
use kepler_api::HealthStatus::Unavailable;
use kepler_api::{Health, HealthProblem, NodeHealth, RepairProgress};
use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::record::Undecodable;
use kepler_types::ring::Ring;
use kepler_types::shard::Scheme;
use kepler_types::view::{State, View};
use kepler_types::wording::count;

pub use self::copies::without_backup;
pub use self::filling::{RemovalRisk, needs_absent_members};
pub use self::hosts::report_unfinished_lock_out;
pub use self::keys::{KeyRisk, why_keep_master_secret};
use self::lost_majority::LostMajority;
pub use self::onsets::Onsets;
pub use self::report::{NodeCondition, NodeConditions, NodeReport};
pub use self::self_doubt::SelfDoubt;
use crate::problem::Problem;
use kepler_chunks::room::ClusterRoom;

/// The maximum number of members that a message lists.
const MOST_NAMED: usize = 8;

/// From this share of the names on, a message speaks of all.
pub(crate) const ALL_NAMES: f64 = 0.9995;

/// The answering node's own knowledge of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The agreed list of members; `None` before admission.
    pub roster: Option<&'a Roster>,
    /// The previous roster, while a write needs its majority too.
    pub joint_roster: Option<&'a Roster>,
    /// The member states in this node's view.
    pub states: &'a BTreeMap<NodeId, State>,
    /// Members whose id gossip shows with another identity: the successor of a lost disk, which is not admitted yet.
    pub successors: &'a BTreeSet<NodeId>,
    /// What the members have reported beside their [`NodeHealth`].
    pub conditions: &'a NodeConditions,
    /// `Ok` if this node serves requests, else what it waits for.
    pub standing: Result<(), &'a str>,
    /// A threat to the access keys, if there is one.
    pub keys_at_risk: Option<KeyRisk>,
    /// The records that the asked node cannot decode.
    pub undecodable: &'a [Undecodable],
    /// Whether the cluster keeps history.
    pub keeps_history: bool,
}

/// The members to query: the whole roster, and the members of the view that are neither dead nor left.
pub fn members(roster: Option<&Roster>, states: &BTreeMap<NodeId, State>) -> BTreeSet<NodeId> {
    let roster = roster.into_iter().flat_map(|roster| roster.members.keys());
    let here = states.iter().filter(|(_, state)| !matches!(state, State::Dead | State::Left));
    roster.chain(here.map(|(node, _)| node)).copied().collect()
}

/// The members under whose id gossip shows another identity: [`Facts::successors`].
pub fn successors(roster: Option<&Roster>, view: &View) -> BTreeSet<NodeId> {
    let members = roster.into_iter().flat_map(|roster| &roster.members);
    let replaced = members.filter(|(id, entry)| view.member(id).is_some_and(|m| m.metadata.key != entry.key));
    replaced.map(|(id, _)| *id).collect()
}

/// Aggregates the members' reports into the health of the cluster.
pub fn judge(facts: Facts<'_>, mut nodes: Vec<NodeHealth>) -> Health {
    let mut findings = Findings::default();
    let is_isolated = fitness::is_isolated(&facts, &nodes);
    fitness::count_unfit_as_absent(&facts, &mut nodes);
    let sum = |count: fn(&NodeHealth) -> u64| nodes.iter().map(count).fold(0_u64, u64::saturating_add);
    let owners = facts.roster.map_or(1, Roster::copies);
    let (missing, fetching) = count_lost(&nodes, owners);
    let under_replicated = sum(|n| n.under_replicated.saturating_sub(n.fetching.len() as u64)) + fetching;
    let repair = RepairProgress {
        lacking_bytes: sum(|n| n.repair.unwrap_or_default().lacking_bytes),
        copies_per_second: sum(|n| n.repair.unwrap_or_default().copies_per_second),
        bytes_per_second: sum(|n| n.repair.unwrap_or_default().bytes_per_second),
    };
    let mut health = Health {
        redundancy: facts.roster.map(Roster::redundancy).unwrap_or_default(),
        unconverted: sum(|n| n.unconverted.unwrap_or(0)),
        unconverted_bytes: sum(|n| n.unconverted_bytes.unwrap_or(0)),
        under_replicated,
        repair,
        repair_secs_left: time_left(&nodes, under_replicated, repair),
        single_copy: sum(|n| n.single_copy),
        missing,
        surplus: sum(|n| n.surplus),
        moving: sum(|n| n.moving),
        moving_bytes: sum(|n| n.moving_bytes),
        queue_depth: sum(|n| n.queue_depth),
        queue_oldest_secs: nodes.iter().filter_map(|n| n.queue_oldest_secs).max(),
        ..Health::default()
    };
    findings.extend(facts.keys_at_risk.map(KeyRisk::problem));
    findings.extend(facts.undecodable.iter().map(undecodable));
    let mut host_findings = Vec::new();
    for (status, finding) in hosts::judge(&nodes, owners) {
        findings.push(hosts::problem(status, &finding));
        host_findings.push(finding);
    }
    findings.extend(hosts::clock_jumps(facts.conditions));
    findings.extend(hosts::new_cluster_settings(facts.conditions));
    // A node that its own links or clock cut off knows nothing about the others, and must not blame them.
    if is_isolated {
        findings.push(fitness::isolation());
        report_presence(&facts, &nodes, &mut findings);
    } else if !hosts::is_cut_off(&nodes) {
        report_chunks(&facts, &health, &nodes, &mut findings);
        health.margin = margin::report(&facts, &health, &nodes, &mut findings);
        health.may_have_damage = may_have_damage(&facts, &health, &nodes);
        recovery::report(&facts, &nodes, &mut findings);
        report_voting(&facts, &nodes, &mut findings);
        report_presence(&facts, &nodes, &mut findings);
        commands::report(&facts, &nodes, &mut findings);
        disks::report(&nodes, health.missing > 0, &mut findings);
        work::report(&facts, &nodes, &health, &mut findings);
        network::report(&facts, &nodes, health.missing > 0, &mut findings);
        awaited::report(&mut health, &mut nodes, &mut findings);
    }
    fitness::report(&facts, &nodes, is_isolated, &mut findings);
    background::report(&nodes, &mut findings);
    health.add_problems(findings);
    Health { nodes, host_findings, ..health }
}

/// Why the members cannot vote `node` off the roster, if only those that `answered` take part.
pub fn why_not_forgettable(roster: &Roster, answered: &BTreeSet<NodeId>, node: &NodeId) -> Option<String> {
    let members = roster.members.len();
    let silent: BTreeSet<NodeId> =
        roster.members.keys().filter(|id| !answered.contains(id)).copied().collect();
    let voters = members - silent.len();
    // The council has its own refusals for a stranger and for a live member.
    if voters > members / 2 || !silent.contains(node) {
        return None;
    }
    Some(format!(
        "{node} was not removed: that needs a majority, and only {voters} of {members} members {}. Start {}. \
         Only if {} disks are permanently lost, run: kepler cluster forget --lost {}",
        verb(voters as u64, "answers", "answer"),
        listed(&silent),
        verb(silent.len() as u64, "its", "their"),
        silent.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" "),
    ))
}

/// Why writes would stop if all `nodes` were forgotten. `room` has the reports of the members that have just answered. Any other
/// member may be full.
pub fn why_needed(roster: &Roster, nodes: &BTreeSet<NodeId>, room: &ClusterRoom) -> Option<String> {
    let was = verb(nodes.len() as u64, "was", "were");
    let its = verb(nodes.len() as u64, "its", "their");
    let cause = if let Some(missing) = room.missing_for_writes(roster, nodes) {
        format!(
            "the other members are too small for {its} copies, so writes would stop: they lack about {}",
            ByteSize(missing)
        )
    } else {
        let left = roster.scarce_space_without(nodes, roster.copies_needed())?;
        let mut staying = roster.members.iter().filter(|(node, _)| !nodes.contains(*node));
        let (silent, _) = staying.find(|(node, entry)| !room.has_report_of(node) && entry.capacity > left)?;
        format!(
            "the other members may be too small for {its} copies, and {silent} does not say how much it stores"
        )
    };
    Some(format!(
        "{} {was} not removed: {cause}. Add {its} replacement first, purge files, or keep fewer copies with `kepler cluster redundancy`",
        listed(nodes)
    ))
}

/// Why `node` cannot leave, if the other members lack the room for its chunks.
pub fn why_no_room_to_leave(
    roster: &Roster,
    view: &View,
    node: NodeId,
    room: &ClusterRoom,
) -> Option<String> {
    let missing = room.missing_for_leave(roster, view, node);
    let absent = roster.dead_members(view);
    if missing == 0 {
        return None;
    }
    if !absent.is_empty() {
        return Some(format!(
            "{node} stays: the running members lack the room for its data. Start {} first",
            listed(&absent)
        ));
    }
    Some(format!(
        "{node} stays: the other members lack about {} for its data. Add a disk or a machine, purge files, or keep fewer \
         copies with `kepler cluster redundancy`",
        ByteSize(missing)
    ))
}

/// The problem that `node` failed to read its catalog while it gathered the [`Facts`].
pub fn unreadable_catalog(node: NodeId, error: &str) -> HealthProblem {
    let text = format!("{node} cannot read its catalog ({error}), so this report may be incomplete");
    Problem::CatalogUnreadable(node).report(text).remedy("check its disk")
}

fn undecodable(record: &Undecodable) -> HealthProblem {
    let first = match record.is_unavailable {
        true => "start the nodes that are down; only if it is lost for good,",
        false => "upgrade this node if a later release wrote it, or",
    };
    Problem::RecordUndecodable(record.version.to_string())
        .report(record.to_string())
        .remedy(format!("{first} delete it with `kepler cluster discard {}`", record.version))
}

/// The estimated seconds until repair ends at the current rate. It is the time of the slowest node, but at least the total
/// work at the total rate, so that a node without progress counts too.
fn time_left(nodes: &[NodeHealth], lacking: u64, all: RepairProgress) -> Option<u64> {
    let each = nodes.iter().filter_map(|node| node.repair?.secs_left(node.under_replicated));
    each.chain(all.secs_left(lacking)).max()
}

/// The number of lost chunks, and of other chunks that are being fetched. Each owner that knows a chunk reports it, but the
/// successor of a dead owner may not know it. So no single owner can count it, and the lists are merged instead. Unlisted
/// chunks may overlap. Their lower bound is the largest count of one node, or the sum of all divided by `owners`.
fn count_lost(nodes: &[NodeHealth], owners: usize) -> (u64, u64) {
    let missing: BTreeSet<ChunkId> = nodes.iter().flat_map(|n| &n.lost).copied().collect();
    let fetching: BTreeSet<ChunkId> = nodes.iter().flat_map(|n| &n.fetching).copied().collect();
    let unlisted = || nodes.iter().map(|n| n.missing.saturating_sub(n.lost.len() as u64));
    let together = unlisted().fold(0, u64::saturating_add).div_ceil(owners.max(1) as u64);
    let unlisted = unlisted().max().unwrap_or(0).max(together);
    ((missing.len() as u64).saturating_add(unlisted), fetching.difference(&missing).count() as u64)
}

/// The problems that were found so far, the most important of each severity first.
type Findings = Vec<HealthProblem>;

/// Whether chunks are lost, or may turn out to be, although no more members are down than the redundancy allows.
fn may_have_damage(facts: &Facts<'_>, health: &Health, nodes: &[NodeHealth]) -> bool {
    let Some(roster) = facts.roster else { return false };
    let spare = health.redundancy.scheme().map_or(roster.copies().saturating_sub(1), Scheme::parity);
    let is_unsettled = |node: &NodeHealth| node.comparing || !node.fetching.is_empty();
    silent_members(facts, nodes, roster).len() <= spare
        && (health.missing > 0 || nodes.iter().any(is_unsettled))
}

fn report_chunks(facts: &Facts<'_>, health: &Health, nodes: &[NodeHealth], findings: &mut Findings) {
    let is_coded = margin::is_coded(health);
    if health.missing > 0 {
        let chunks_have = count(health.missing, "chunk has|chunks have");
        let shards = if is_coded { " too few shards and" } else { "" };
        let away = |n: &NodeHealth| !n.answered || facts.states.get(&n.node) == Some(&State::Dead);
        let (what, remedy) = if nodes.iter().flat_map(|n| &n.disks).any(disks::is_unreadable) {
            (
                "no reachable copy",
                "bring back the disks and nodes that are missing; `kepler verify --all` lists the affected files",
            )
        } else if nodes.iter().any(away) {
            (
                "no reachable copy",
                "start the nodes that are down; `kepler verify --all` lists the affected files",
            )
        } else if nodes.iter().any(|n| n.unreadable.is_some()) {
            (
                "no readable copy",
                "check the disks that have read errors; `kepler verify --all` lists the affected files",
            )
        } else if nodes.iter().any(|n| n.comparing) {
            (
                "no known copy, but the members are still comparing their chunks",
                "`kepler verify --all` lists the affected files",
            )
        } else {
            // Members report a loss until their next attempt to fetch the chunk, so this must advise nothing destructive.
            (
                "no intact copy left on any node",
                "`kepler verify --all` lists the affected files. The cluster's own backups are searched automatically, so \
                 plug in their disks. From any other backup, `kepler backup restore` repairs them. \
                 If a disk of a former member is left, use it with `kepler disk adopt`, or read it with \
                 `kepler-node export`. Otherwise upload those files again, or save the rest with \
                 `kepler get --salvage`. This message can outlast a repair by half a minute",
            )
        };
        let text = format!("{chunks_have}{shards} {what}");
        findings.push(Problem::ChunksMissing.report(text).remedy(remedy));
    }
    for (node, pieces) in nodes.iter().filter_map(|n| Some((n.node, n.unreadable?))) {
        let text = format!("{node} cannot read {}", count(pieces, "copy or shard|copies or shards"));
        let remedy = "check its disks, their cables and the permissions of the files. The data is kept until it is \
                      replaced, and `kepler repair --all` tries it again";
        findings.push(Problem::ChunksUnreadable(node).report(text).remedy(remedy));
    }
    if health.single_copy > 0 {
        let chunks_have = count(health.single_copy, "chunk has|chunks have");
        let what = if is_coded { "no copy or shard to spare" } else { "only one reachable copy" };
        findings.push(Problem::SingleCopy.report(format!("{chunks_have} {what}")));
    }
    let others = health.under_replicated.saturating_sub(health.single_copy);
    if others > 0 {
        let chunks_are = count(others, "chunk is|chunks are");
        let piece = if is_coded { "a copy or shard" } else { "a copy" };
        let text = format!("{chunks_are} not on every node that should have {piece}");
        findings.push(Problem::UnderReplicated.report(text));
    }
}

fn report_voting(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let Some(roster) = facts.roster else {
        let why = facts.standing.err().unwrap_or("it has no roster");
        let text = format!("this node is not admitted to a cluster: {why}");
        return findings.push(Problem::NotReady.report_as(Unavailable, text));
    };
    if let Err(why) = facts.standing {
        let text = format!("this node is not ready: {why}");
        findings.push(Problem::NotReady.report(text));
    }
    let silent = silent_members(facts, nodes, roster);
    let is = verb(silent.len() as u64, "is", "are");
    let members = roster.members.len();
    // Members with an unset clock come back by themselves: advising to forget them would destroy replicas.
    let awaited = nodes.iter().filter(|n| n.clock_unset && silent.contains(&n.node)).count();
    if members - silent.len() + awaited <= members / 2 && LostMajority::find(facts.roster, nodes).is_none() {
        let text = format!(
            "{} of the {} of the roster {is} unreachable or {} lost their disks ({}): without a \
             majority no node can join and none is removed automatically",
            silent.len(),
            count(members as u64, "member"),
            verb(silent.len() as u64, "has", "have"),
            listed(&silent),
        );
        findings
            .push(Problem::NoRosterMajority.report(text).remedy(way_to_majority(facts, members, &silent)));
    }
    let mut voteless = silent.clone();
    let joins = |id: &&NodeId| facts.states.get(id) == Some(&State::Joining);
    voteless.extend(roster.members.keys().filter(joins));
    let lost = unwritable_names(roster, facts.joint_roster, &voteless);
    if lost > 0.0 {
        let text = format!(
            "for {} no majority of the home replicas can vote ({} {} unreachable, replaced or not \
             ready): these names cannot be written, and reads of them may be stale, until one is back \
             or has been forgotten",
            share_of_names(lost),
            listed(&voteless),
            verb(voteless.len() as u64, "is", "are"),
        );
        findings.push(Problem::NamesWithoutMajority.report(text));
        if facts.keeps_history {
            let stalled = "history may not expire and purges may fail until those members are back or \
                           forgotten, so deleted files keep their space";
            findings.push(Problem::SuspendedExpiry.report(stalled));
        }
    }
    copies::report(facts, roster, &silent, findings);
}

/// A member whose gossip arrives is not lost, so it is never proposed for removal.
fn way_to_majority(facts: &Facts<'_>, members: usize, silent: &BTreeSet<NodeId>) -> String {
    let (heard, gone): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
        silent.iter().partition(|node| fitness::is_heard(facts, **node));
    if members - gone.len() > members / 2 {
        let fenced: BTreeSet<NodeId> =
            heard.iter().copied().filter(|node| fitness::is_fenced(facts, *node)).collect();
        if !fenced.is_empty() {
            return format!("Upgrade KeplerFS on {}", listed(&fenced));
        }
        let bad_disks: BTreeSet<NodeId> =
            heard.iter().copied().filter(|node| fitness::has_bad_disk(facts, *node)).collect();
        if !bad_disks.is_empty() {
            return format!("Check the disk of {}", listed(&bad_disks));
        }
        return format!(
            "Check the network of this machine, and then {}, whose gossip arrives",
            listed(&heard)
        );
    }
    format!(
        "Start one, first any that others are reached through: members behind a NAT may be running and only lack \
         their relay. Only if their disks are permanently lost, run: kepler cluster forget --lost {}",
        gone.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" "),
    )
}

fn report_presence(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let on_roster = |node: &NodeId| facts.roster.is_some_and(|roster| roster.members.contains_key(node));
    for node in nodes {
        let id = node.node;
        let reason = match (facts.states.get(&id), node.answered) {
            (Some(State::Left), _) | (Some(State::Alive) | None, true) => continue,
            (Some(State::Leaving), true) => {
                let chunks = count(node.surplus, "chunk");
                let text = format!("{id} is leaving: {chunks} to hand off");
                findings.push(Problem::MemberChanging(id).report(text));
                continue;
            }
            (Some(State::Joining), true) if !on_roster(&id) => {
                let text = format!("{id} is joining{}", recovery::cause(node));
                findings.push(Problem::MemberChanging(id).report(text));
                continue;
            }
            (Some(State::Joining), true) => &format!("is not ready yet{}", recovery::cause(node)),
            (Some(State::Dead), false) => "is dead",
            (Some(State::Dead), true) => {
                "answers over TCP, but is dead in gossip: check that its UDP port is reachable"
            }
            (Some(State::Suspect), false) => "is suspected to be dead",
            (Some(State::Suspect), true) => {
                "answers, but is suspected to be dead: it is overloaded, or its UDP port is \
                 unreachable"
            }
            (None, false) => "is on the roster, but its address is unknown",
            (Some(_), false) => "did not answer the health query: its counts are missing",
        };
        findings.push(Problem::MemberAway(id).report(format!("{id} {reason}")));
    }
}

/// The members that do not vote, because they are silent or run with another identity.
fn silent_members(facts: &Facts<'_>, nodes: &[NodeHealth], roster: &Roster) -> BTreeSet<NodeId> {
    let votes = |n: &&NodeHealth| n.answered && !facts.successors.contains(&n.node);
    let answered: BTreeSet<&NodeId> = nodes.iter().filter(votes).map(|n| &n.node).collect();
    roster.members.keys().filter(|node| !answered.contains(node)).copied().collect()
}

/// Whether more than half of the roster answers the gossip of `me`. A suspect does not count, so a node that is cut off
/// notices at once.
pub fn reaches_majority(me: NodeId, roster: &Roster, view: &View) -> bool {
    let members = roster.members.keys().filter_map(|id| view.member(id));
    let answering =
        members.filter(|member| member.id == me || matches!(member.state, State::Alive | State::Leaving));
    answering.count() > roster.members.len() / 2
}

/// The share of all names that cannot be written without the `voteless`, at least. A removed member has no vote in the
/// [`Facts::joint_roster`].
pub(crate) fn unwritable_names(roster: &Roster, joint: Option<&Roster>, voteless: &BTreeSet<NodeId>) -> f64 {
    let in_joint = joint.map_or(0.0, |joint| {
        let removed = joint.members.keys().filter(|id| !roster.members.contains_key(id));
        names_without_majority(joint, &removed.chain(voteless).copied().collect())
    });
    names_without_majority(roster, voteless).max(in_joint)
}

/// The share of all names, 0 to 1, whose home replicas have no majority beside the `voteless`.
pub fn names_without_majority(roster: &Roster, voteless: &BTreeSet<NodeId>) -> f64 {
    let spare = roster.replicas() - roster.majority();
    if voteless.len() <= spare {
        return 0.0;
    }
    let ring = roster.voter_ring(&Ring::default());
    let mut owners = Vec::new();
    let Some((mut previous, _)) = ring.tokens().last() else { return 0.0 };
    let mut lost = 0_u128;
    for (token, _) in ring.tokens() {
        ring.owners_into(token, roster.replicas(), &mut owners);
        if owners.iter().filter(|owner| voteless.contains(owner)).count() > spare {
            lost += u128::from(token.wrapping_sub(previous));
        }
        previous = token;
    }
    lost as f64 / (1_u128 << 64) as f64
}

fn share_of_names(share: f64) -> String {
    if share >= ALL_NAMES {
        "all names".to_owned()
    } else {
        format!("{:.1} % of all names", (share * 100.0).max(0.1))
    }
}

/// A span of time, such as `5 minutes`.
pub(crate) fn roughly(millis: u64) -> String {
    match millis.saturating_add(30_000) / 60_000 {
        minutes @ ..120 => count(minutes, "minute"),
        minutes @ ..2_880 => count((minutes + 30) / 60, "hour"),
        minutes => count((minutes + 720) / 1_440, "day"),
    }
}

pub(crate) const fn verb<'a>(n: u64, one: &'a str, many: &'a str) -> &'a str {
    if n == 1 { one } else { many }
}

fn listed(nodes: &BTreeSet<NodeId>) -> String {
    let mut text = nodes.iter().take(MOST_NAMED).map(NodeId::as_str).collect::<Vec<_>>().join(", ");
    if nodes.len() > MOST_NAMED {
        text.push_str(&format!(" and {} more", nodes.len() - MOST_NAMED));
    }
    text
}

#[cfg(test)]
mod tests;
