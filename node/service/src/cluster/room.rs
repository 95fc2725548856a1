//! Gathers what the members hold and have free, for the decisions of [`kepler_chunks::room`].

use std::collections::BTreeSet;

use kepler_api as api;
use kepler_chunks::room::ClusterRoom;
use kepler_chunks::{health, space};
use kepler_replication::RosterStatus;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use kepler_types::wire::Load;

use super::{Cluster, HEARD_WITHIN};
use crate::OperatorError;

impl Cluster {
    /// By each member's last report. Those that would be shown as empty are asked again.
    pub(crate) async fn room(&self) -> ClusterRoom {
        tokio::join!(self.refresh_load(self.handles.me, HEARD_WITHIN), self.refresh_empty_loads());
        self.last_room()
    }

    fn last_room(&self) -> ClusterRoom {
        ClusterRoom::new(self.heard.lock().iter().map(|(node, heard)| (*node, heard.load)).collect())
    }

    /// By the members that answer now. The periodic figures may be from before a large upload.
    async fn fresh_room(&self) -> Result<ClusterRoom, OperatorError> {
        let (own, mut loads) =
            tokio::join!(self.replicator.load(&self.handles.store), self.members.loads_of_others());
        loads.insert(self.handles.me, own.map_err(|error| OperatorError::Store(error.into()))?);
        Ok(ClusterRoom::new(loads))
    }

    /// Fails if the other members could take no writes without these.
    pub(super) async fn check_dispensable(&self, nodes: &BTreeSet<NodeId>) -> Result<(), OperatorError> {
        let roster = self.recoder().roster()?;
        let why = health::why_needed(&roster, nodes, &self.fresh_room().await?);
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

    /// The bytes of files that are stored, and that still fit on the members that are up.
    pub(super) fn space(&self, roster_status: &RosterStatus, view: &View) -> Option<api::Space> {
        let roster = roster_status.roster()?;
        let load_of = |node: &NodeId| self.heard.lock().get(node).map(|heard| heard.load).unwrap_or_default();
        let own_room = load_of(&self.handles.me).room.unwrap_or(u64::MAX);
        let loads = view.members().filter(|member| member.state.is_on_ring()).map(|member| {
            let load = load_of(&member.id);
            // A member that has not reported its room, or is too old to, is assumed to have no more than this node.
            let assumed = member.metadata.capacity.saturating_sub(load.used).min(own_room);
            Load { room: load.room.or(Some(assumed)), ..load }
        });
        let api::Space { used, free } =
            space::of(&Vec::from_iter(loads), roster.copies(), roster.redundancy().scheme())?;
        let usable = self.last_room().usable_bytes(roster, roster_status.ring());
        Some(api::Space { used, free: free.min(usable.saturating_sub(used)) })
    }
}
