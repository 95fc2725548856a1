//! Health: one word for a cluster, and why, in sentences that a person can act on.
//!
//! [`judge`] is a function of what the members said and of nothing else, so every face of the system
//! says the same. The worst finding names the word:
//!
//! | word | when |
//! | --- | --- |
//! | `unavailable` | chunks without a reachable copy; names whose home replicas have no majority that can vote; no majority of the roster; the asked node is not admitted |
//! | `at-risk` | chunks with one reachable copy where there should be more; a cluster of one that should keep several |
//! | `degraded` | a member away, silent, not ready, or not compared with yet; an owner without its copy; fewer members than copies; copies owed for long; a node that is full; a disk that is missing, has failed or has read errors; repair or scrub paused; a wrong clock; nodes on one machine without a common `ZONE`; members without a common API token |
//! | `ok` | none of it. Chunks that move after a join or a farewell are no fault |
//!
//! While chunks are coded, a [`margin`] of zero is `at-risk` too, and one below zero `unavailable`.
//!
//! A member counts as up if it answered the question, whatever the view says of it: that is what a
//! client's request would meet.

mod awaited;
mod disks;
mod hosts;
mod margin;
mod network;
mod recovery;

use std::collections::{BTreeMap, BTreeSet};

use bytesize::ByteSize;
use kepler_api::{DiskStatus, Health, HealthStatus, NodeHealth, RepairProgress};
use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::record::Undecodable;
use kepler_types::shard::Scheme;
use kepler_types::view::{State, View};

/// Copies that are owed for less than this are on their way, as after each write: that is no fault.
const OWED_FOR_LONG_SECS: u64 = 60;

/// The most members that a sentence names.
const MOST_NAMED: usize = 8;

/// What is known of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The agreed list of members; `None` before admission.
    pub roster: Option<&'a Roster>,
    /// Members by the asked node's view.
    pub states: &'a BTreeMap<NodeId, State>,
    /// Members under whose id another identity is here: the successor of a lost disk, which is not admitted yet.
    pub successors: &'a BTreeSet<NodeId>,
    /// Whether the asked node serves, else what it waits for.
    pub standing: Result<(), &'a str>,
    /// What threatens the keys by which people are let in.
    pub keys_at_risk: Option<&'a str>,
    /// The records that the asked node cannot decode.
    pub undecodable: &'a [Undecodable],
    /// Whether the cluster keeps history.
    pub keeps_history: bool,
}

/// The members to be asked: all of the roster, and of the view those that are not gone.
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

/// Sums up what the members said, and says in a word how the cluster is.
pub fn judge(facts: Facts<'_>, mut nodes: Vec<NodeHealth>) -> Health {
    let mut findings = Findings::default();
    let sum = |count: fn(&NodeHealth) -> u64| nodes.iter().map(count).fold(0_u64, u64::saturating_add);
    let owners = facts.roster.map_or(1, Roster::replicas);
    let (missing, fetching) = lost(&nodes, owners);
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
    if let Some(why) = facts.keys_at_risk {
        findings.degraded(why.to_owned());
    }
    for record in facts.undecodable {
        let fix = match record.is_unavailable {
            true => "start the nodes that are down; only if it is lost for good,",
            false => "upgrade this node if a later release wrote it, or",
        };
        findings
            .degraded(format!("{record}: {fix} delete it with `kepler cluster discard {}`", record.version));
    }
    let mut host_findings = Vec::new();
    for (status, finding) in hosts::judge(&nodes, owners) {
        let about = (finding.nodes.len() == 1).then(|| finding.nodes[0]);
        findings.0.push((status, format!("{}: {}", finding.problem, finding.fix), about));
        host_findings.push(finding);
    }
    // A node that its own clock cuts off knows nothing about the others, and must not blame them.
    if !hosts::is_cut_off(&nodes) {
        data(&facts, &health, &nodes, &mut findings);
        health.margin = margin::report(&facts, &health, &nodes, &mut findings);
        health.may_have_damage = may_have_damage(&facts, &health, &nodes);
        recovery::report(&facts, &nodes, &mut findings);
        voting(&facts, &nodes, &mut findings);
        presence(&facts, &nodes, &mut findings);
        disks::report(&nodes, health.missing > 0, &mut findings);
        work(&nodes, &health, &mut findings);
        network::report(&facts, &nodes, health.missing > 0, &mut findings);
        awaited::report(&mut health, &mut nodes, &mut findings);
    }
    findings.conclude(Health { nodes, host_findings, ..health })
}

/// Adds that `node` failed to read its catalog while it gathered the [`Facts`].
pub fn with_unreadable_catalog(mut health: Health, node: NodeId, error: &str) -> Health {
    // It is the first reason unless there is a worse one.
    let at = usize::from(health.status > HealthStatus::Degraded).min(health.reasons.len());
    let reason =
        format!("{node} cannot read its catalog ({error}), so this report may be incomplete: check its disk");
    health.reasons.insert(at, reason);
    health.about.insert(at, Some(node));
    Health { status: health.status.max(HealthStatus::Degraded), ..health }
}

/// Adds a fault outside the stored data, such as a late backup or an expiring certificate.
pub fn with_problem(mut health: Health, reason: String) -> Health {
    // The reasons of a good health are no faults, so this one goes before them.
    let at = if health.status == HealthStatus::Ok { 0 } else { health.reasons.len() };
    health.reasons.insert(at, reason);
    health.about.insert(at, None);
    Health { status: health.status.max(HealthStatus::Degraded), ..health }
}

/// How long the copies that owners lack take, if it goes on like this: as long as the node that takes longest, and no less
/// than all take at the rate of all: who stands still counts too.
fn time_left(nodes: &[NodeHealth], lacking: u64, all: RepairProgress) -> Option<u64> {
    let each = nodes.iter().filter_map(|node| node.repair?.secs_left(node.under_replicated));
    each.chain(all.secs_left(lacking)).max()
}

/// How many chunks nobody was found to have, and how many others are being fetched anew. Each owner that knows a
/// chunk looks for it, and an owner that took the place of a dead one may not know it: so no rule says which
/// owner counts it, and what they named is united instead. What is beyond the lists is not known to differ: it is no less
/// than any node says, nor than all say together, where each chunk has so many `owners` that count it.
fn lost(nodes: &[NodeHealth], owners: usize) -> (u64, u64) {
    let missing: BTreeSet<ChunkId> = nodes.iter().flat_map(|n| &n.lost).copied().collect();
    let fetching: BTreeSet<ChunkId> = nodes.iter().flat_map(|n| &n.fetching).copied().collect();
    let unlisted = || nodes.iter().map(|n| n.missing.saturating_sub(n.lost.len() as u64));
    let together = unlisted().fold(0, u64::saturating_add).div_ceil(owners.max(1) as u64);
    let unlisted = unlisted().max().unwrap_or(0).max(together);
    ((missing.len() as u64).saturating_add(unlisted), fetching.difference(&missing).count() as u64)
}

/// What was found: how bad it is, why, and of which member alone that is true.
#[derive(Default)]
struct Findings(Vec<(HealthStatus, String, Option<NodeId>)>);

impl Findings {
    fn unavailable(&mut self, reason: String) {
        self.0.push((HealthStatus::Unavailable, reason, None));
    }

    fn at_risk(&mut self, reason: String) {
        self.0.push((HealthStatus::AtRisk, reason, None));
    }

    fn degraded(&mut self, reason: String) {
        self.0.push((HealthStatus::Degraded, reason, None));
    }

    /// Something that goes on and is no fault.
    fn note(&mut self, reason: String) {
        self.0.push((HealthStatus::Ok, reason, None));
    }

    /// The same of one member.
    fn note_about(&mut self, node: NodeId, reason: String) {
        self.0.push((HealthStatus::Ok, reason, Some(node)));
    }

    fn conclude(mut self, health: Health) -> Health {
        // Stable: among equals the order of finding is the order of weight.
        self.0.sort_by_key(|(status, ..)| std::cmp::Reverse(*status));
        let status = self.0.first().map_or(HealthStatus::Ok, |(status, ..)| *status);
        let (reasons, about) = self.0.into_iter().map(|(_, reason, about)| (reason, about)).unzip();
        Health { status, reasons, about, ..health }
    }
}

/// Whether chunks are lost, or may turn out to be, although no more members are down than the redundancy allows.
fn may_have_damage(facts: &Facts<'_>, health: &Health, nodes: &[NodeHealth]) -> bool {
    let Some(roster) = facts.roster else { return false };
    let spare = health.redundancy.scheme().map_or(roster.copies().saturating_sub(1), Scheme::parity);
    let is_unsettled = |node: &NodeHealth| node.comparing || !node.fetching.is_empty();
    silent_members(facts, nodes, roster).len() <= spare
        && (health.missing > 0 || nodes.iter().any(is_unsettled))
}

fn data(facts: &Facts<'_>, health: &Health, nodes: &[NodeHealth], findings: &mut Findings) {
    let is_coded = margin::is_coded(health);
    if health.missing > 0 {
        let chunks_have = count(health.missing, "chunk has|chunks have");
        let shards = if is_coded { " too few shards and" } else { "" };
        let away = |n: &NodeHealth| !n.answered || facts.states.get(&n.node) == Some(&State::Dead);
        let is_absent = |disk: &DiskStatus| disk.state.is_fault() && !disk.state.is_readable();
        let what = if nodes.iter().flat_map(|n| &n.disks).any(is_absent) {
            "no reachable copy: bring back the disks and nodes that are missing; `kepler verify --all` lists the \
             affected files"
        } else if nodes.iter().any(away) {
            "no reachable copy: start the nodes that are down; `kepler verify --all` lists the \
             affected files"
        } else if nodes.iter().any(|n| n.unreadable.is_some()) {
            "no readable copy: check the disks that have read errors; `kepler verify --all` lists the affected files"
        } else if nodes.iter().any(|n| n.comparing) {
            "no known copy, but the members are still comparing their chunks; `kepler verify --all` lists the affected files"
        } else {
            // Members report a loss until their next attempt to fetch the chunk, so this must advise nothing destructive.
            "no intact copy left on any node: `kepler verify --all` lists the affected files. If a disk of a former \
             member is left, use it with `kepler disk adopt`, or read it with `kepler-node export`. Otherwise upload \
             those files again, or save the rest with `kepler get --salvage`. This message can outlast a \
             repair by half a minute"
        };
        findings.unavailable(format!("{chunks_have}{shards} {what}"));
    }
    for (node, pieces) in nodes.iter().filter_map(|n| Some((n.node, n.unreadable?))) {
        let reason = format!(
            "{node} cannot read {}: check its disks, their cables and the permissions of the files. The data is kept \
             until it is replaced, and `kepler repair --all` tries it again",
            count(pieces, "copy or shard|copies or shards")
        );
        findings.0.push((HealthStatus::Degraded, reason, Some(node)));
    }
    if health.single_copy > 0 {
        let chunks_have = count(health.single_copy, "chunk has|chunks have");
        let what = if is_coded { "no copy or shard to spare" } else { "only one reachable copy" };
        findings.at_risk(format!("{chunks_have} {what}"));
    }
    let others = health.under_replicated.saturating_sub(health.single_copy);
    if others > 0 {
        let chunks_are = count(others, "chunk is|chunks are");
        let piece = if is_coded { "a copy or shard" } else { "a copy" };
        findings.degraded(format!("{chunks_are} not on every node that should have {piece}"));
    }
}

fn voting(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let Some(roster) = facts.roster else {
        let why = facts.standing.err().unwrap_or("it has no roster");
        return findings.unavailable(format!("this node is not admitted to a cluster: {why}"));
    };
    if let Err(why) = facts.standing {
        findings.degraded(format!("this node is not ready: {why}"));
    }
    let silent = silent_members(facts, nodes, roster);
    let is = verb(silent.len() as u64, "is", "are");
    let members = roster.members.len();
    // Members with an unset clock come back by themselves: advising to forget them would destroy replicas.
    let awaited = nodes.iter().filter(|n| n.clock_unset && silent.contains(&n.node)).count();
    if members - silent.len() + awaited <= members / 2 && recovery::replaced_majority(facts, nodes).is_none()
    {
        findings.unavailable(format!(
            "{} of the {} of the roster {is} unreachable or {} lost their disks ({}): without a \
             majority no node can join and none is removed automatically. Start one, first any that \
             others are reached through: members behind a NAT may be running and only lack their relay. Only \
             if their disks are permanently lost, run: kepler cluster forget --lost {}",
            silent.len(),
            count(members as u64, "member"),
            verb(silent.len() as u64, "has", "have"),
            listed(&silent),
            silent.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" "),
        ));
    }
    let mut voteless = silent.clone();
    let joins = |id: &&NodeId| facts.states.get(id) == Some(&State::Joining);
    voteless.extend(roster.members.keys().filter(joins));
    let lost = names_without_majority(roster, &voteless);
    if lost > 0.0 {
        findings.unavailable(format!(
            "for {} no majority of the home replicas can vote ({} {} unreachable, replaced or not \
             ready): these names cannot be written, and reads of them may be stale, until one is back \
             or has been forgotten",
            share_of_names(lost),
            listed(&voteless),
            verb(voteless.len() as u64, "is", "are"),
        ));
        if facts.keeps_history {
            let stalled = "history may not expire and purges may fail until those members are back or \
                           forgotten, so deleted files keep their space";
            findings.degraded(stalled.to_owned());
        }
    }
    let factor = usize::from(roster.constants.replication_factor);
    let leaves = |id: &&NodeId| facts.states.get(id) == Some(&State::Leaving);
    let leaving: BTreeSet<NodeId> = roster.members.keys().filter(leaves).copied().collect();
    let staying = members - leaving.len();
    if !leaving.is_empty() && staying < factor.min(members) {
        let have = verb(leaving.len() as u64, "has", "have");
        let copies = count(staying as u64, "copy|copies");
        let who = listed(&leaving);
        findings.degraded(format!(
            "once {who} {have} left, there are {copies} of everything instead of {factor}: add nodes"
        ));
    }
    if members == 1 && factor > 1 {
        findings.at_risk(format!(
            "the cluster has one member, so everything has one copy instead of {factor}: add nodes"
        ));
    } else if members < factor {
        let members = count(members as u64, "member");
        findings.degraded(format!("the cluster has {members} for {factor} copies of everything: add nodes"));
    }
}

fn presence(facts: &Facts<'_>, nodes: &[NodeHealth], findings: &mut Findings) {
    let on_roster = |node: &NodeId| facts.roster.is_some_and(|roster| roster.members.contains_key(node));
    for node in nodes {
        let id = node.node;
        let reason = match (facts.states.get(&id), node.answered) {
            (Some(State::Left), _) | (Some(State::Alive) | None, true) => continue,
            (Some(State::Leaving), true) => {
                let chunks = count(node.surplus, "chunk");
                findings.note_about(id, format!("{id} is leaving: {chunks} to hand off"));
                continue;
            }
            (Some(State::Joining), true) if !on_roster(&id) => {
                findings.note_about(id, format!("{id} is joining{}", recovery::cause(node)));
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
        findings.0.push((HealthStatus::Degraded, format!("{id} {reason}"), Some(id)));
    }
}

fn work(nodes: &[NodeHealth], health: &Health, findings: &mut Findings) {
    let named = |which: fn(&NodeHealth) -> bool| -> BTreeSet<NodeId> {
        nodes.iter().filter(|n| which(n)).map(|n| n.node).collect()
    };
    if health.queue_depth > 0 {
        let copies_are = count(health.queue_depth, "copy is|copies are");
        let oldest = health.queue_oldest_secs.unwrap_or(0);
        let owed = format!("{copies_are} queued for other nodes, the oldest for {oldest} s");
        if oldest >= OWED_FOR_LONG_SECS { findings.degraded(owed) } else { findings.note(owed) }
    }
    let comparing = named(|n| n.comparing);
    if !comparing.is_empty() {
        let longest = nodes.iter().filter_map(|n| n.comparing_secs).max();
        findings.degraded(format!(
            "{} {} not compared all chunks with the other members {}: the count of missing copies may \
             be too low",
            listed(&comparing),
            verb(comparing.len() as u64, "has", "have"),
            longest.map_or_else(|| "yet".to_owned(), |secs| format!("for {secs} s")),
        ));
    }
    let mut degraded_on = |which: fn(&NodeHealth) -> bool, before: &str, after: &str| {
        let nodes = named(which);
        if !nodes.is_empty() {
            findings.degraded(format!("{before} {}{after}", listed(&nodes)));
        }
    };
    degraded_on(
        |n| n.breaker,
        "garbage collection is suspended on",
        " while too many members are dead: it resumes once they are back or forgotten",
    );
    degraded_on(|n| n.paused, "repair is paused on", ": kepler repair --resume --all");
    let full = " is full: a chunk that does not fit there is written only if enough other members have \
                room. Add a disk or a node, or delete files with `kepler rm --purge`, which frees their space after \
                GC_GRACE_SECS";
    degraded_on(|n| n.room_left.is_some() && n.is_at_capacity != Some(true), "the disk of", full);
    let used_up = " is used up: a chunk that does not fit there is written only if enough other members have \
                   room. Raise CAPACITY, add a node, or delete files with `kepler rm --purge`, which frees their \
                   space after GC_GRACE_SECS";
    degraded_on(|n| n.is_at_capacity == Some(true), "the CAPACITY of", used_up);
    degraded_on(|n| n.scrub.paused, "scrubbing is paused on", ": kepler scrub --resume --all");
    for (id, millis) in nodes.iter().filter_map(|n| Some((n.node, n.slow_commit_ms?))) {
        let reason = format!(
            "the disk of {id} is slow: a commit takes {millis} ms. Check the disk and what else uses it"
        );
        findings.0.push((HealthStatus::Degraded, reason, Some(id)));
    }
    for late in nodes.iter().flat_map(|n| &n.lagging).collect::<BTreeSet<_>>() {
        let waiting = nodes.iter().filter(|n| n.lagging.contains(late));
        let writers = listed(&waiting.map(|n| n.node).collect());
        let reason = format!(
            "{late} is slow to store its copies, so quorum writes through {writers} do not wait for it. Check its link and disk"
        );
        findings.note_about(*late, reason);
    }
    if health.moving > 0 {
        let (chunks, bytes) = (count(health.moving, "chunk"), health.moving_bytes);
        let are = verb(health.moving, "is", "are");
        // The size of a shard that is being made is not known.
        let bytes = if bytes > 0 { format!(" ({})", ByteSize(bytes)) } else { String::new() };
        findings.note(format!("{chunks}{bytes} {are} moving to new owners"));
    }
    for node in nodes.iter().filter(|n| n.scrub.bad > 0) {
        let (id, bad) = (node.node, count(node.scrub.bad, "chunk"));
        let reason = format!(
            "the last scrub of {id} found {bad} corrupt: they are refetched from other nodes; check \
             that disk"
        );
        findings.note_about(id, reason);
    }
}

/// The members that do not vote: who does not answer, or not as the member that it was.
fn silent_members(facts: &Facts<'_>, nodes: &[NodeHealth], roster: &Roster) -> BTreeSet<NodeId> {
    let votes = |n: &&NodeHealth| n.answered && !facts.successors.contains(&n.node);
    let answered: BTreeSet<&NodeId> = nodes.iter().filter(votes).map(|n| &n.node).collect();
    roster.members.keys().filter(|node| !answered.contains(node)).copied().collect()
}

/// The share of all names, 0 to 1, whose home replicas have no majority beside the `voteless`.
pub fn names_without_majority(roster: &Roster, voteless: &BTreeSet<NodeId>) -> f64 {
    let spare = roster.replicas() - roster.majority();
    if voteless.len() <= spare {
        return 0.0;
    }
    let ring = roster.ring();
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
    if share >= 0.9995 {
        "all names".to_owned()
    } else {
        format!("{:.1} % of all names", (share * 100.0).max(0.1))
    }
}

/// `1 chunk`, `2 chunks`; irregular nouns as `singular|plural`.
fn count(n: u64, noun: &str) -> String {
    match noun.split_once('|') {
        Some((one, many)) => format!("{n} {}", verb(n, one, many)),
        None => format!("{n} {noun}{}", verb(n, "", "s")),
    }
}

const fn verb<'a>(n: u64, one: &'a str, many: &'a str) -> &'a str {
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
