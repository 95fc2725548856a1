//! Gathers what the members hold and have free, for the decisions of [`kepler_chunks::room`].

use std::collections::{BTreeMap, BTreeSet};

use kepler_api as api;
use kepler_catalog::roster::Roster;
use kepler_chunks::backlog::Backlog;
use kepler_chunks::room::{ClusterRoom, load_after_deletions, shown_space};
use kepler_health as health;
use kepler_members::replica::Input;
use kepler_replication::RosterStatus;
use kepler_store::DatabaseError;
use kepler_types::node_id::NodeId;
use kepler_types::view::{State, View};
use kepler_types::wire::Load;

use super::{Cluster, HEARD_WITHIN};
use crate::OperatorError;

impl Cluster {
    /// By each member's last report. Those that would be shown as empty are asked again.
    pub(crate) async fn room(&self) -> ClusterRoom {
        tokio::join!(self.refresh_load(self.handles.me, HEARD_WITHIN), self.refresh_empty_loads());
        self.last_room(&BTreeSet::new())
    }

    pub(super) fn last_room(&self, except: &BTreeSet<NodeId>) -> ClusterRoom {
        ClusterRoom::new(self.last_loads(except))
    }

    fn last_loads(&self, except: &BTreeSet<NodeId>) -> BTreeMap<NodeId, Load> {
        let view = self.view();
        let has_left = |node: &NodeId| view.member(node).is_none_or(|member| member.state == State::Left);
        let heard = self.heard.lock();
        let reports = heard.iter().filter(|(node, _)| !except.contains(node) && !has_left(node));
        reports.map(|(node, heard)| (*node, heard.load)).collect()
    }

    /// By the members that answer now. The periodic figures may be from before a large upload.
    async fn fresh_room(&self) -> Result<ClusterRoom, OperatorError> {
        let (own, mut loads) =
            tokio::join!(self.replicator.load(&self.handles.store), self.members.loads_of_others());
        loads.insert(self.handles.me, own.map_err(|error| OperatorError::Store(error.into()))?);
        Ok(ClusterRoom::new(loads))
    }

    /// Fails if the other members could take no writes without these, and those whose removal is waiting.
    pub(super) async fn check_dispensable(&self, nodes: &BTreeSet<NodeId>) -> Result<(), OperatorError> {
        let roster = self.recoder().roster()?;
        let mut gone = nodes.clone();
        if let Some(waiting) = self.handles.roster_status.borrow().removals() {
            gone.extend(&waiting.members);
        }
        let why = health::why_needed(&roster, &gone, &self.fresh_room().await?);
        why.map_or(Ok(()), |why| Err(OperatorError::Conflict(why)))
    }

    /// Fails if the other members cannot hold this node's chunks, unless it is leaving already.
    pub(super) async fn check_room_to_leave(&self) -> Result<(), OperatorError> {
        if !self.replicator.takes_copies() {
            return Ok(());
        }
        let roster = self.recoder().roster()?;
        let room = self.fresh_room().await?;
        let why = health::why_no_room_to_leave(&roster, &self.view(), self.handles.me, &room);
        why.map_or(Ok(()), |why| Err(OperatorError::Conflict(why)))
    }

    /// Tells the council which dead members the others have no room to replace, or still need chunks from.
    pub async fn keep_indispensable(&self) {
        let Ok(roster) = self.recoder().roster() else { return };
        let view = self.view();
        let dead = roster.dead_members(&view);
        // Files may have been deleted since a dead member's last report.
        let mut members = self.last_room(&dead).indispensable(&roster, &view);
        if !dead.is_subset(&members) {
            let own = self.members.health(BTreeSet::from([self.handles.me]), &view).await;
            if own.iter().any(health::needs_absent_members) {
                members.extend(dead);
            }
        }
        let is_new = members != *self.indispensable.lock();
        if is_new && self.catalog.tell(Input::Indispensable(members.clone())).await.is_ok() {
            *self.indispensable.lock() = members;
        }
    }

    /// Notes on each link whether writes may leave further copies for that member to the queue.
    pub async fn limit_backlogs(&self) -> Result<(), DatabaseError> {
        let owed = self.handles.store.queue().status().await?.targets;
        let roster = self.recoder().roster().ok();
        let view = self.view();
        let backlog = Backlog::new(owed, &self.last_room(&BTreeSet::new()), roster.as_deref(), &view);
        let links = self.handles.swarm.links();
        for peer in links.all().into_keys() {
            links.to(peer).record(|link, _| link.set_may_fall_behind(backlog.may_grow(&peer)));
        }
        Ok(())
    }

    /// The dead members that are not removed automatically.
    pub(super) fn kept_members(&self, roster: &Roster, view: &View) -> Vec<NodeId> {
        let mut kept = &roster.dead_members(view) & &*self.indispensable.lock();
        kept.extend(roster.kept_while_away(view));
        kept.into_iter().collect()
    }

    /// The bytes of files that are stored, and that still fit.
    pub(crate) fn space(&self, roster_status: &RosterStatus, view: &View) -> Option<api::Space> {
        let roster = roster_status.roster()?;
        let mut loads = self.last_loads(&BTreeSet::new());
        if let Some(own) = loads.get(&self.handles.me).copied() {
            for absent in view.members().filter(|member| !member.state.is_on_ring()) {
                let before = self.heard.lock().get(&absent.id).map_or(0, |heard| heard.own_used);
                loads
                    .entry(absent.id)
                    .and_modify(|load| *load = load_after_deletions(*load, before, own.used));
            }
        }
        shown_space(self.handles.me, roster, roster_status.ring(), view, loads)
    }
}
