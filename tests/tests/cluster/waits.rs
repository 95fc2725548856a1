//! Waits that several tests share. A test that expects nothing to happen waits for a node's counter to advance.

use anyhow::{Context as _, Result};
use kepler_protocol::api::Status;
use kepler_tests::cluster::{Node, eventually};

/// Counts a node's answered membership probes: at most one in each `SWIM_PERIOD_MS`.
pub const PROBES: &str = "kepler_gossip_round_trip_seconds_count";

/// Counts the datagrams that a node has rejected, such as those with a wrong key.
pub const REJECTED_DATAGRAMS: &str = "kepler_gossip_dropped_total";

/// Waits until a counter of the node has grown by `count`.
pub async fn until_counted(node: &Node, counter: &str, count: u32) -> Result<()> {
    let enough = node.metric(counter, "").await? + f64::from(count);
    let what = format!("{counter} of {} has grown by {count}", node.id);
    eventually(&what, async || node.metric(counter, "").await.is_ok_and(|now| now >= enough)).await
}

/// Waits until `observer` has declared `node` dead.
pub async fn until_dead(observer: &Node, node: &Node) -> Result<()> {
    let what = format!("{} sees {} dead", observer.id, node.id);
    eventually(&what, async || observer.sees(&node.id).await == Some(Status::Dead)).await
}

/// Waits until the node's process has ended by itself.
pub async fn until_exited(node: &mut Node) -> Result<()> {
    let exited = eventually("the node has exited", async || node.exited().is_some()).await;
    exited.with_context(|| node.log())
}

/// Like [`eventually`], for a condition that also checks invariants: its first error ends the wait.
pub async fn try_eventually(what: &str, mut condition: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let mut last = Ok(false);
    eventually(what, async || {
        last = condition().await;
        !matches!(last, Ok(false))
    })
    .await?;
    last.map(drop)
}
