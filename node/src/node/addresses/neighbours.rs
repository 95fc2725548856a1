//! Answers for this member's `.local` name, and asks for those of silent members.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use kepler_members::local_names::{MemberSearch, member_name};
use kepler_net::mdns::{ClaimState, Responder, home_address};
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;

use super::silent_members;

pub(super) struct NeighbourFinder {
    bind: IpAddr,
    running: Option<(Responder, MemberSearch)>,
}

impl NeighbourFinder {
    pub const fn new(bind: IpAddr) -> Self {
        Self { bind, running: None }
    }

    /// Where the silent members may be. After an error, the next call starts a new responder.
    pub async fn find(&mut self, handles: &Handles, view: &View) -> Result<Vec<(NodeId, IpAddr)>> {
        let previous = self.running.take();
        let cluster = handles.roster_status.borrow().roster().map(|roster| roster.constants.cluster);
        let Some((cluster, me)) = cluster.zip(view.member(&handles.me)) else { return Ok(Vec::new()) };
        let Some(home) = home_address(self.bind, me.metadata.addr)? else { return Ok(Vec::new()) };
        let own_name = member_name(cluster, me.id);
        let (mut responder, mut search) = match previous.filter(|(responder, _)| responder.home() == home) {
            Some(running) => running,
            None => (Responder::start(home, &own_name, me.metadata.transfer_port)?, MemberSearch::new(home)),
        };
        ensure!(responder.state().await? != ClaimState::Conflict, "another machine answers for {own_name}");

        let silent = silent_members(view).map(|member| member.id).collect();
        let due = search.handle_silent(handles.store.now(), &silent);
        let names: Vec<String> = due.iter().map(|id| member_name(cluster, *id)).collect();
        let answers = try_join_all(names.iter().map(|name| responder.resolve(name))).await?;
        for (id, addresses) in due.into_iter().zip(answers) {
            search.handle_answer(id, addresses);
        }
        let found = search.addresses().map(|(id, ip)| (id, ip.into())).collect();
        self.running = Some((responder, search));
        Ok(found)
    }
}
