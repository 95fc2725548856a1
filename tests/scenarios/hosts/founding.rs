//! A founder that starts without its data disk must not serve an empty cluster in place of the real one.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

async fn cluster_id(node: &Node) -> Result<String> {
    let roster = node.json::<api::Cluster>("/v1/cluster").await?.roster;
    Ok(roster.and_then(|roster| roster.cluster_id).context("no cluster id")?.to_string())
}

#[tokio::test]
async fn a_blank_founder_halts_when_its_cluster_calls_and_rejoins_with_cluster_id() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].put("kept", "precious").await?;
    let id = cluster_id(&cluster.nodes[1]).await?;
    let founder = &mut cluster.nodes[0];
    founder.kill();
    fs::remove_dir_all(&founder.data)?;
    founder.start()?;
    eventually("it says why it halts", async || founder.log().contains(&format!("CLUSTER_ID={id}"))).await?;
    let listing = founder.client().get(format!("{}/v1/files", founder.url())).send().await?;
    let write = founder.try_put("meanwhile", "?durability=fast", "x").await?;
    for response in [write, founder.try_get("kept").await?, listing] {
        let (status, text) = (response.status(), response.text().await?);
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE && text.contains("data disk"), "{status} {text}");
    }
    let health: api::Health = founder.json("/v1/health").await?;
    ensure!(
        health.status == api::HealthStatus::Unavailable && health.reasons[0].contains("data disk"),
        "{health:?}"
    );
    ensure!(!founder.is_ready().await);
    ensure!(cluster.nodes[1].get("kept").await? == "precious", "the real cluster goes on");

    let founder = &mut cluster.nodes[0];
    founder.kill();
    founder.set("CLUSTER_ID", &id);
    founder.start()?;
    eventually("it refuses the directory of the false cluster", async || founder.exited().is_some()).await?;
    ensure!(founder.exited() == Some(1) && founder.log().contains("belongs to cluster"), "{}", founder.log());

    founder.kill();
    fs::remove_dir_all(&founder.data)?;
    founder.start()?;
    cluster.settle().await?;
    ensure!(cluster_id(&cluster.nodes[0]).await? == id);
    ensure!(cluster.nodes[0].get("kept").await? == "precious");
    Ok(())
}

#[tokio::test]
async fn a_node_with_cluster_id_joins_no_other_cluster() -> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let stranger = cluster.prepare()?;
    stranger.set("CLUSTER_ID", &"ab".repeat(16));
    stranger.start()?;
    eventually("it hears the other cluster", async || stranger.log().contains("another cluster")).await?;
    ensure!(!stranger.is_ready().await);
    ensure!(cluster.nodes[0].sees("node-b").await.is_none());
    cluster.nodes[0].put("undisturbed", "x").await?;
    Ok(())
}
