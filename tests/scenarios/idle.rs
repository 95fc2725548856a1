//! A cluster without clients leaves its disks alone.

use anyhow::{Context as _, Result};
use kepler_tests::cluster::Cluster;
use kepler_tests::waits::{PROBES, try_eventually, until_counted};

/// The transactions that each node has committed.
async fn commits(cluster: &Cluster) -> Result<Vec<u64>> {
    let mut counts = Vec::new();
    for node in &cluster.nodes {
        let metrics = node.client().get(format!("{}/metrics", node.url())).send().await?.text().await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix("kepler_database_commits_total "));
        counts.push(count.context("the count of commits")?.parse()?);
    }
    Ok(counts)
}

#[tokio::test]
async fn an_idle_cluster_stops_committing() -> Result<()> {
    // Each observation spans 30 rounds of gossip and several inventories.
    let cluster =
        Cluster::start_with(3, &[("SWIM_PERIOD_MS", "100"), ("INVENTORY_INTERVAL_SECS", "1")]).await?;
    cluster.nodes[0].put("file", "content").await?;
    let mut counts = Vec::new();
    try_eventually("no node commits anything", async || {
        let before = commits(&cluster).await?;
        until_counted(&cluster.nodes[0], PROBES, 30).await?;
        counts = commits(&cluster).await?;
        Ok(!counts.contains(&0) && counts == before)
    })
    .await
    .with_context(|| format!("commits: {counts:?}"))
}
