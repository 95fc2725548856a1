//! The margin: how many further disks may be lost with every chunk still readable.
//!
//! It is a lower bound: the minimum of the margins of copies and of shards. A member that is down counts as a lost disk until
//! all others have dropped it from their repair rings. From then on, their counts show what is still missing.
//!
//! Each member counts only the chunks that it holds. So the margin is unknown once the members that are down may have all
//! copies of a chunk.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::HealthStatus::Unavailable;
use kepler_api::{Health, MarginReport, NodeHealth};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::view::State;

use super::{Facts, Findings, count, disks, filling, listed, silent_members, verb};
use crate::problem::Problem;

/// Whether shards exist, or are being made.
pub(crate) fn is_coded(health: &Health) -> bool {
    health.redundancy.scheme().is_some() || health.unconverted > 0
}

/// Adds the findings about coding, and returns the margin if it is known.
pub(crate) fn report(
    facts: &Facts<'_>,
    health: &Health,
    nodes: &[NodeHealth],
    findings: &mut Findings,
) -> Option<i8> {
    let roster = facts.roster?;
    let down = silent_members(facts, nodes, roster);
    let is_up = |n: &&NodeHealth| roster.members.contains_key(&n.node) && !down.contains(&n.node);
    let up: Vec<&NodeHealth> = nodes.iter().filter(is_up).collect();
    let is_replaced =
        |id: &NodeId| up.iter().all(|n| n.margin.as_ref().is_some_and(|m| m.replaced.contains(id)));
    let (replaced, awaited) = down.iter().copied().partition(is_replaced);
    let leaving =
        up.iter().filter(|n| facts.states.get(&n.node).copied().is_some_and(State::is_departing)).count();
    let members = Members { up, down, replaced, awaited, leaving };

    let shards = members.of_shards(roster);
    let lacks_only_copy = roster.copies() == 1 && members.down.iter().any(|id| !roster.is_witness(id));
    let is_unreadable = health.missing > 0 || lacks_only_copy;
    let unreadable = is_unreadable.then_some(-1);
    let bound = shards.into_iter().chain(unreadable).fold(members.of_copies(roster, health), i64::min);
    // A member that has not adopted the redundancy yet has counted for another one.
    let is_current = |n: &&NodeHealth| {
        let counted_for = n.margin.as_ref().and_then(|m| m.roster);
        !n.comparing
            && counted_for.is_none_or(|number| number >= roster.number)
            && n.margin.as_ref().map(|m| m.redundancy).unwrap_or_default() == health.redundancy
    };
    let unverified = filling::unverified(roster, nodes, facts.conditions, &members.down);
    if !unverified.is_empty() {
        findings.push(filling::problem(&unverified, &members.down));
    }
    let is_known = unverified.is_empty() && !members.up.is_empty() && members.up.iter().all(is_current);
    if is_coded(health) {
        explain(roster, health, &members, bound, findings);
    } else if bound < 0 && !is_unreadable {
        // It is not certain that any chunk had all its copies on the members that are down.
        return None;
    }
    let bound = if bound < 0 { bound } else { members.proven(roster, facts, bound)? };
    is_known.then(|| i8::try_from(bound).unwrap_or(if bound < 0 { i8::MIN } else { i8::MAX }))
}

/// The members of the roster.
struct Members<'a> {
    up: Vec<&'a NodeHealth>,
    down: BTreeSet<NodeId>,
    /// Those that are down and whose places other owners have taken.
    replaced: BTreeSet<NodeId>,
    /// The others that are down.
    awaited: BTreeSet<NodeId>,
    /// How many of those that are up are leaving, and so take no copies.
    leaving: usize,
}

impl Members<'_> {
    /// Corrects the `counted` margin for the losses that no member's counts show; `None` if chunks may be unreadable.
    fn proven(&self, roster: &Roster, facts: &Facts<'_>, counted: i64) -> Option<i64> {
        let lacks_disk = |node: &NodeHealth| node.disks.iter().any(disks::is_missing);
        let count_up =
            |which: &dyn Fn(&NodeHealth) -> bool| self.up.iter().filter(|node| which(node)).count();
        let is_holder = |id: &&NodeId| roster.sole_holder().is_none_or(|holder| holder == **id);
        let out_of_reach = self.down.iter().filter(is_holder).count() + count_up(&lacks_disk);
        let fewest_holders = match roster.scheme_in_use() {
            Some(_) => roster.tolerates() + 1,
            None => roster.copies_needed(),
        };
        // A member that has just failed took its queue of owed copies along. One that has just returned may lack copies.
        let reports = self.up.iter().filter_map(|node| node.margin.as_ref());
        let unnoticed: BTreeSet<NodeId> = reports
            .flat_map(|report| &report.absent.iter().copied().collect::<BTreeSet<_>>() ^ &self.down)
            .collect();
        // An unfit member stays on the ring, so no count will ever be made without it.
        let is_unfit = |id| facts.conditions.get(id).is_some_and(|condition| condition.fitness.is_unfit());
        if out_of_reach >= fewest_holders || !unnoticed.iter().all(is_unfit) {
            return None;
        }
        if !unnoticed.is_empty() {
            return Some(0);
        }
        let refuses_copies = |node: &NodeHealth| {
            let condition = facts.conditions.get(&node.node);
            node.room_left.is_some() || condition.is_some_and(|condition| condition.write_failure.is_some())
        };
        // The record of the refused copies may be on a member that is down.
        let refusing = if self.down.is_empty() { 0 } else { count_up(&refuses_copies) };
        let failing = count_up(&|node| node.unreadable.is_some() || lacks_disk(node));
        Some((counted - signed(refusing + failing)).max(0))
    }

    /// The margin of the chunks that are stored as copies.
    fn of_copies(&self, roster: &Roster, health: &Health) -> i64 {
        let staying = roster.members.len() - self.replaced.len() - self.leaving;
        let owners = roster.copies().min(staying.max(1));
        let whole = signed(owners) - 1 - signed(self.awaited.len());
        // A chunk that is owed or lacking somewhere has one copy at least, or it would be missing.
        let less = |lacking: usize| (whole - signed(lacking)).max(0);
        let owed = |node: &&NodeHealth| match &node.margin {
            Some(report) => report.owed_to.iter().filter(|to| !self.down.contains(*to)).count(),
            None if node.queue_depth > 0 => owners,
            None => 0,
        };
        let lacking = match (health.single_copy, health.under_replicated) {
            (0, 0) => whole,
            // The counts say only that it has two copies or more.
            (0, _) => less(1).min(1),
            _ => 0,
        };
        self.up.iter().map(owed).map(less).fold(whole.min(lacking), i64::min)
    }

    /// The margin of the chunks that are stored as shards, of the cluster's scheme or an earlier one.
    fn of_shards(&self, roster: &Roster) -> Option<i64> {
        let surveyed = |node: &&NodeHealth| {
            let MarginReport { surveyed, absent, discounted, .. } = node.margin.as_ref()?;
            let down_since = self.down.iter().filter(|id| !absent.contains(id)).count();
            // The worst stripes do not lose that member again, and the others have a piece more.
            let is_counted = discounted.iter().any(|id| self.down.contains(id) && !absent.contains(id));
            match surveyed {
                Some(margin) => Some(i64::from(*margin) - signed(down_since) + i64::from(is_counted)),
                // Pieces that it has not surveyed may be of the narrowest scheme.
                None => node.unconverted.map(|_| 1),
            }
        };
        let of_scheme =
            roster.redundancy().scheme().map(|scheme| signed(scheme.parity()) - signed(self.awaited.len()));
        self.up.iter().filter_map(surveyed).chain(of_scheme).min()
    }
}

fn explain(roster: &Roster, health: &Health, members: &Members<'_>, margin: i64, findings: &mut Findings) {
    let redundancy = health.redundancy;
    let down = &members.down;
    let cause = match down.len() as u64 {
        0 => String::new(),
        n => format!(" while {} {} down", listed(down), verb(n, "is", "are")),
    };
    if margin < 0 && health.missing == 0 {
        let text = format!("chunks have too few reachable shards{cause}");
        findings.push(Problem::Margin.report_as(Unavailable, text).remedy("start the nodes that are down"));
    } else if margin == 0 {
        let text = format!("the margin is 0{cause}: one more lost disk may make chunks unreadable");
        findings.push(Problem::Margin.report(text));
    }
    if let Some(scheme) = redundancy.scheme() {
        let needed = scheme.width();
        let have = roster.members.len();
        if have < needed {
            let text = format!(
                "{scheme} needs {needed} members and the cluster has {have}, so lost shards are not rebuilt and new \
                 files are stored as copies"
            );
            let problem = Problem::TooFewForShards.report(text);
            findings.push(problem.remedy("add nodes, or convert with `kepler cluster redundancy copies`"));
        } else if members.up.len() < needed {
            let text = format!(
                "{scheme} needs {needed} members that are up: until then new files are stored as copies, and \
                 nothing is converted"
            );
            findings.push(Problem::SuspendedCoding.report(text));
        }
    }
    let full: BTreeSet<NodeId> =
        members.up.iter().filter(|n| n.room_left.is_some()).map(|n| n.node).collect();
    if let Some(scheme) = redundancy.scheme().filter(|_| !full.is_empty()) {
        let with_room = members.up.len() - full.len();
        let full = listed(&full);
        let text = if with_room >= scheme.width() {
            format!(
                "other members take the shards that belong on {full} until there is room: new chunks with such a shard \
                 are written as copies first, and then converted"
            )
        } else {
            format!(
                "too few members have room to take all shards that belong on {full}: until there is room, some are not \
                 rebuilt, and new chunks with such a shard stay copies"
            )
        };
        findings.push(Problem::ShardStandIns.report(text));
    }
    if health.unconverted > 0 {
        let noun = if redundancy.scheme().is_some() { "copy or shard|copies and shards" } else { "shard" };
        let pieces = count(health.unconverted, noun);
        let bytes = ByteSize(health.unconverted_bytes);
        let are = verb(health.unconverted, "is", "are");
        let text = format!("{pieces} ({bytes}) {are} still to be converted to {redundancy}");
        findings.push(Problem::Conversion.report(text));
    }
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
