//! Gathers what the members hold and have free, for the decisions of [`kepler_chunks::room`].

use kepler_api as api;
use kepler_chunks::room::ClusterRoom;
use kepler_chunks::space;
use kepler_replication::RosterStatus;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use kepler_types::wire::Load;

use super::{Cluster, HEARD_WITHIN};

impl Cluster {
    /// By each member's last report. Those that would be shown as empty are asked again.
    pub(crate) async fn room(&self) -> ClusterRoom {
        tokio::join!(self.refresh_load(self.handles.me, HEARD_WITHIN), self.refresh_empty_loads());
        self.last_room()
    }

    fn last_room(&self) -> ClusterRoom {
        ClusterRoom::new(self.heard.lock().iter().map(|(node, heard)| (*node, heard.load)).collect())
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
