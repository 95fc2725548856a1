//! Nodes die, join, rot and leave, and every chunk finds its place again: checked on the disks.
//!
//! Most files here are one chunk, large enough to be a file of its own on a node's disk.

mod breaker;
mod deaths;
mod forgotten;
mod growth;
mod leaving;
mod mixed;
mod newcomers;
mod pace;
mod replaced;
mod restarts;
mod storms;
mod verbs;

use anyhow::Result;
use kepler_protocol::api;
use kepler_tests::cluster::Node;
use kepler_tests::waits::eventually;

/// Waits until the roster of `observer` no longer has `node`.
async fn until_forgotten(observer: &Node, node: &Node) -> Result<()> {
    eventually("the member is off the roster", async || {
        let Ok(cluster) = observer.json::<api::Cluster>("/v1/cluster").await else { return false };
        cluster.roster.is_some_and(|roster| roster.members.iter().all(|id| id.as_str() != node.id))
    })
    .await
}
