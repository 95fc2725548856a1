//! Settings with which a cluster heals within seconds, and its redundancy.

use anyhow::{Result, ensure};
use kepler_protocol::api::RedundancyStatus;

use crate::cluster::Cluster;
use crate::waits::eventually;

/// Everything that waits, waits for seconds.
pub const FAST: [(&str, &str); 9] = [
    ("REPAIR_DELAY_SECS", "2"),
    ("HANDOFF_GRACE_SECS", "4"),
    ("PROMISE_SECS", "10"),
    ("GC_GRACE_SECS", "3"),
    ("INVENTORY_INTERVAL_SECS", "3"),
    ("SWIM_PERIOD_MS", "200"),
    ("CAPACITY", "100GB"),
    ("CHUNK_SIZE_MB", "1"),
    ("MIN_FREE_MB", "64"),
];

/// [`FAST`] with some variables set otherwise, or others set too.
pub fn with<'a>(changes: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let kept = FAST.into_iter().filter(|(key, _)| changes.iter().all(|(changed, _)| changed != key));
    kept.chain(changes.iter().copied()).collect()
}

/// Changes the cluster's redundancy, and waits until every running node knows it.
pub async fn set_redundancy(cluster: &Cluster, redundancy: &str) -> Result<()> {
    let change = async || {
        for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
            let status: RedundancyStatus = node.json("/v1/cluster/redundancy").await?;
            if status.redundancy.to_string() != redundancy {
                let request = node.client().put(format!("{}/v1/cluster/redundancy", node.url()));
                let response = request.json(&serde_json::json!({ "redundancy": redundancy })).send().await?;
                ensure!(response.status().is_success(), "{}: {}", node.id, response.text().await?);
            }
        }
        anyhow::Ok(())
    };
    // A change is refused while the roster is still admitting a member.
    let mut last = Ok(());
    let waiting = eventually("every node has the redundancy", async || {
        last = change().await;
        last.is_ok()
    });
    let waited = waiting.await;
    last.and(waited)
}
