//! Waits for a state. A test that expects nothing to happen waits for a node's counter to advance.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail};
use kepler_protocol::api::Status;
use kepler_protocol::time::UnixMillis;

use crate::cluster::{Node, full_or};

/// How long a test waits for a condition. It only ends a test that hangs, so no working machine comes near it.
pub const PATIENCE: Duration = Duration::from_secs(300);

/// The same for the long forms, which wait for gigabytes to move.
const FULL_PATIENCE: Duration = Duration::from_secs(4 * 3600);

/// Counts a node's answered membership probes: at most one in each `SWIM_PERIOD_MS`.
pub const PROBES: &str = "kepler_gossip_round_trip_seconds_count";

/// Counts the datagrams that a node has rejected, such as those with a wrong key.
pub const REJECTED_DATAGRAMS: &str = "kepler_gossip_dropped_total";

/// Waits until `condition` holds, and fails with its name if it does not within [`PATIENCE`].
pub async fn eventually(what: &str, condition: impl AsyncFnMut() -> bool) -> Result<()> {
    eventually_within(what, full_or(FULL_PATIENCE, PATIENCE), condition).await
}

/// The same with another deadline, for benchmarks.
///
/// Polling costs CPU time that the nodes need, so it takes a fifth of the time at most and slows down during a long wait.
pub async fn eventually_within(
    what: &str,
    deadline: Duration,
    mut condition: impl AsyncFnMut() -> bool,
) -> Result<()> {
    let started = Instant::now();
    loop {
        let looked = Instant::now();
        if condition().await {
            return Ok(());
        }
        if started.elapsed() > deadline {
            bail!("still waiting for this after {deadline:?}: {what}");
        }
        let least = (started.elapsed() / 20).clamp(Duration::from_millis(50), Duration::from_millis(500));
        tokio::time::sleep((4 * looked.elapsed()).clamp(least, Duration::from_secs(2))).await;
    }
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

/// A time after all earlier writes and before all later ones.
pub fn instant() -> String {
    std::thread::sleep(Duration::from_millis(20));
    let now = UnixMillis::from(SystemTime::now());
    std::thread::sleep(Duration::from_millis(20));
    now.to_string()
}
