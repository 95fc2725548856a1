//! Whether the data fits: the one estimate behind the usable space, a leave, a `forget` and the removal of a silent member.
//!
//! A member's *size* is what it holds plus what is really free. Other data on its disks does not count, although the
//! capacity in the roster includes it.

pub mod admission;

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{Space, headroom};
use kepler_catalog::roster::{Roster, fitting};
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::ring::Ring;
use kepler_types::view::{Member, View};
use kepler_types::wire::Load;

use crate::space::{self, Overhead};

/// What the members hold and have free. A member without a report is taken at its capacity.
#[derive(Clone, Debug, Default)]
pub struct ClusterRoom {
    loads: BTreeMap<NodeId, Load>,
}

/// The bytes of a member's share before and after others have gone.
struct ShareGrowth {
    size: u64,
    before: u64,
    after: u64,
}

impl ShareGrowth {
    /// The most that the member can hold without evicting history. One that holds more already may keep that.
    fn limit(&self) -> u64 {
        (self.size - headroom(self.size)).max(self.before)
    }

    fn missing(&self) -> u64 {
        self.after.saturating_sub(self.limit())
    }

    /// The same if the new pieces may use only half of the free space.
    fn missing_in_outage(&self) -> u64 {
        let needed = 2 * self.after.saturating_sub(self.before);
        needed.saturating_sub(self.size.saturating_sub(self.before)).max(self.missing())
    }
}

impl ClusterRoom {
    /// From the members' reports. Members on one disk share its room equally.
    pub fn new(mut loads: BTreeMap<NodeId, Load>) -> Self {
        let rooms = space::rooms(&Vec::from_iter(loads.values().copied()));
        for (load, room) in loads.values_mut().zip(rooms) {
            load.room = load.room.and(Some(room));
        }
        Self { loads }
    }

    /// The cluster stores at least so many bytes of files.
    pub fn least_stored(&self) -> u64 {
        self.loads.values().map(|load| load.used).max().unwrap_or(0)
    }

    /// Whether no member's size differs by more than 1 %.
    pub fn resembles(&self, other: &Self, roster: &Roster) -> bool {
        let mut sizes = self.sizes(roster).into_iter().zip(other.sizes(roster));
        sizes.all(|(one, other)| one.abs_diff(other) <= one / 100)
    }

    /// The bytes of large files that `roster` can store, including those that it has. `ring` is that of the roster.
    pub fn usable_bytes(&self, roster: &Roster, ring: &Ring) -> u64 {
        let sizes = match roster.sole_holder() {
            Some(holder) => vec![self.size(roster, &holder)],
            None => self.sizes(roster),
        };
        let by_disks = Overhead::of(roster.copies(), roster.scheme_in_use()).capacity(sizes);
        fitting::usable_bytes_on(roster, ring).min(by_disks.unwrap_or(0))
    }

    /// The room that the others lack for the chunks of `leaver`, and of the members that are leaving or absent.
    pub fn missing_for_leave(&self, roster: &Roster, view: &View, leaver: NodeId) -> u64 {
        let absent = roster.dead_members(view);
        let is_leaving = |id: &NodeId| view.member(id).is_some_and(|member| member.state.is_departing());
        let mut gone: BTreeSet<NodeId> = roster.members.keys().copied().filter(is_leaving).collect();
        gone.insert(leaver);
        gone.extend(&absent);
        let growths = self.growths(roster, &gone);
        if !absent.is_empty() {
            return growths.iter().map(ShareGrowth::missing_in_outage).sum();
        }
        if roster.scheme_in_use().is_none() {
            return growths.iter().map(ShareGrowth::missing).sum();
        }
        // Any member with room stands in for the full owner of a shard.
        let pieces = roster.pieces().min(growths.len());
        let limits = growths.iter().map(ShareGrowth::limit).collect();
        let possible = fitting::best_possible(limits, pieces).unwrap_or(0).saturating_mul(pieces as u64);
        growths.iter().map(|growth| growth.after).sum::<u64>().saturating_sub(possible)
    }

    /// The room that the others lack for the chunks of `gone`, if repair would fill so many of them that writes stop.
    pub fn missing_for_writes(&self, roster: &Roster, gone: &BTreeSet<NodeId>) -> Option<u64> {
        let growths = self.growths(roster, gone);
        // Repair has no source for a single copy, and too few members rebuild no shards.
        if roster.pieces() == 1
            || roster.redundancy().scheme().is_some_and(|scheme| growths.len() < scheme.width())
        {
            return None;
        }
        let with_room = growths.iter().filter(|growth| growth.missing() == 0).count();
        let needed = roster.copies_needed().min(growths.len());
        (with_room < needed).then(|| growths.iter().map(ShareGrowth::missing).sum())
    }

    /// The dead members that must not be removed automatically. A removal lifts the limit on their repair, so all are
    /// kept unless their chunks fit within that limit.
    pub fn indispensable(&self, roster: &Roster, view: &View) -> BTreeSet<NodeId> {
        let dead = roster.dead_members(view);
        if dead.is_empty() || roster.pieces() == 1 || Bug::RemovedWithoutRoom.is_planted() {
            return BTreeSet::new();
        }
        let fits = self.growths(roster, &dead).iter().all(|growth| growth.missing_in_outage() == 0);
        if fits { BTreeSet::new() } else { dead }
    }

    /// Whether a member has reported so little room that more data would evict history.
    pub(crate) fn is_short(&self, node: &NodeId) -> bool {
        let Some(load) = self.loads.get(node) else { return false };
        load.room.is_some_and(|room| room <= headroom(load.used.saturating_add(room)))
    }

    pub fn has_report_of(&self, node: &NodeId) -> bool {
        self.loads.contains_key(node)
    }

    /// The same without the report of a member that is replaced.
    pub(crate) fn without(&self, node: &NodeId) -> Self {
        let mut others = self.clone();
        others.loads.remove(node);
        others
    }

    /// The size of each member.
    pub(crate) fn sizes(&self, roster: &Roster) -> Vec<u64> {
        roster.members.keys().map(|node| self.size(roster, node)).collect()
    }

    fn size(&self, roster: &Roster, node: &NodeId) -> u64 {
        let reported = self.loads.get(node).and_then(|load| Some(load.used.saturating_add(load.room?)));
        reported.unwrap_or(roster.members[node].capacity)
    }

    /// How the share of each other member changes without `gone`.
    fn growths(&self, roster: &Roster, gone: &BTreeSet<NodeId>) -> Vec<ShareGrowth> {
        let ring = roster.ring();
        let before = fitting::shares_on(roster, &ring);
        let after = fitting::shares_on(roster, &roster.ring_without(gone, &ring));
        let content = self.content(&before);
        let growth = |(node, share): (&NodeId, &f64)| ShareGrowth {
            size: self.size(roster, node),
            before: (content * before[node]).round() as u64,
            after: (content * share).round() as u64,
        };
        after.iter().map(growth).collect()
    }

    /// The bytes of files in the store, judging by the members that hold the most. A small share is too rough a sample, and a
    /// new or full member lacks a part of its share.
    fn content(&self, shares: &BTreeMap<NodeId, f64>) -> f64 {
        let most = self.least_stored();
        let estimate = |(node, load): (&NodeId, &Load)| {
            let share = shares.get(node).filter(|share| **share > 0.0)?;
            Some(load.used.saturating_sub(load.foreign?) as f64 / share)
        };
        let fullest = self.loads.iter().filter(|(_, load)| load.used >= most / 2);
        fullest.filter_map(estimate).fold(most as f64, f64::max)
    }
}

/// An absent member's `last` report, without what it will delete on its return.
///
/// Its data is expected to shrink by the same fraction as this node's has since that report.
pub fn load_after_deletions(last: Load, own_before: u64, own_now: u64) -> Load {
    let deleted = u128::from(own_before.saturating_sub(own_now));
    let freed = (u128::from(last.used) * deleted).checked_div(own_before.into()).unwrap_or(0) as u64;
    Load { used: last.used - freed, room: last.room.map(|room| room.saturating_add(freed)), ..last }
}

/// The space that the node `me` shows, by each member's last report. `ring` is that of the roster.
///
/// New files must fit on the members that are up, and later on those that are away. So an outage never adds room.
pub fn shown_space(
    me: NodeId,
    roster: &Roster,
    ring: &Ring,
    view: &View,
    loads: BTreeMap<NodeId, Load>,
) -> Option<Space> {
    let own_room = loads.get(&me).and_then(|load| load.room).unwrap_or(u64::MAX);
    let load_of = |member: &Member| {
        let load = loads.get(&member.id).copied().unwrap_or_default();
        // A member that has not reported its room, or is too old to, is assumed to have no more than this node.
        let assumed = member.metadata.capacity.saturating_sub(load.used).min(own_room);
        Load { room: load.room.or(Some(assumed)), ..load }
    };
    let space_of = |loads: &[Load]| space::of(loads, roster.copies(), roster.redundancy().scheme());
    let stays = |member: &Member| roster.members.contains_key(&member.id) && !member.state.is_departing();
    let (running, others): (Vec<&Member>, Vec<&Member>) =
        view.members().partition(|member| member.state.is_on_ring());
    let up = running.len();
    let absent = others.into_iter().filter(|member| stays(member));
    let mut all = Vec::from_iter(running.into_iter().chain(absent).map(load_of));
    for (room, load) in space::rooms(&all).into_iter().zip(&mut all) {
        load.room = Some(room);
        load.disk = None;
    }
    // The room is least if the fullest of the absent members return first.
    all[up..].sort_by_key(|load| load.room);
    let least_free =
        (up..=all.len()).filter_map(|count| space_of(&all[..count])).map(|space| space.free).min()?;

    let usable = ClusterRoom::new(loads).usable_bytes(roster, ring);
    let unused = usable.saturating_sub(space_of(&all)?.used);
    Some(Space { used: space_of(&all[..up])?.used, free: least_free.min(unused) })
}

#[cfg(test)]
mod tests;
