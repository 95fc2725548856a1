//! References to chunks that are where they belong already: a thousand at a time, and no byte of them is read.

use std::collections::BTreeMap;

use futures::future::join_all;
use kepler_protocol::api::Durability;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::quorum::{self, Config};
use kepler_protocol::version::Dot;

use super::{Chunks, Placed};
use crate::replication::Handles;

impl Chunks {
    /// Adds a reference to each of these chunks on all its owners, or for `fast` here. For each where it is then; `None`
    /// where one of them lacks it, did not answer, or has not hashed it for long: place it.
    pub async fn refer(&self, ids: &[ChunkId], dot: Dot, durability: Durability) -> Vec<Option<Placed>> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let roster_status = self.handles.roster_status.borrow().clone();
        let Some(roster) = roster_status.roster() else { return vec![None; ids.len()] };
        let view = self.view();
        let wanted = Config::of(durability, roster, &view).wanted;
        let mut asked: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        let mut referred = Vec::with_capacity(ids.len());
        for (at, id) in ids.iter().enumerate() {
            let owners = roster_status.owners(id.key());
            let mut targets = match durability {
                Durability::Fast => vec![*me],
                Durability::Quorum | Durability::All => quorum::candidates(&view, id.key(), wanted, &owners),
            };
            targets.truncate(wanted);
            targets.iter().for_each(|target| asked.entry(*target).or_default().push(at));
            let owed = owners.into_iter().filter(|owner| !targets.contains(owner)).collect();
            referred.push(Some(Placed { id: *id, acked: targets, owed, progressed: None }));
        }
        let asking = asked.into_iter().map(async |(node, places)| {
            let ids = places.iter().map(|at| ids[*at]).collect();
            let known = match node == *me {
                true => store.chunks().refer_known(ids, dot).await.ok(),
                false => {
                    let level = view.member(&node).map_or(0, |member| member.metadata.level);
                    swarm.refer(node, level, ids, dot).await.ok()
                }
            };
            (places, known.unwrap_or_default())
        });
        for (places, known) in join_all(asking).await {
            for (at, place) in places.into_iter().enumerate() {
                if known.get(at) != Some(&true) {
                    referred[place] = None;
                }
            }
        }
        referred
    }
}
