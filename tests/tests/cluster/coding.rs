//! Erasure coding on real nodes.

mod clients;
mod conversion;
pub mod operators;
mod repair;
mod s3;
mod second_faults;
mod survey;

use anyhow::{Result, ensure};
use kepler_protocol::api::RedundancyStatus;
use kepler_tests::cluster::{Cluster, eventually};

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
