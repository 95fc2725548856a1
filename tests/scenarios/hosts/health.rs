//! Health names what is wrong with the machines, from the reports of real nodes.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Health, HostFindingKind};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node};
use kepler_tests::waits::eventually;

/// Waits until the host findings of `node` are exactly `expected`.
async fn finds(node: &Node, expected: &[(HostFindingKind, &[&str])]) -> Result<Health> {
    let mut health = Health::default();
    let found = eventually("health has the expected findings", async || {
        let Ok(answer) = node.json("/v1/health").await else { return false };
        health = answer;
        let found = health
            .host_findings
            .iter()
            .map(|f| (f.kind, f.nodes.iter().map(|id| id.as_str()).collect::<Vec<_>>()));
        found.eq(expected.iter().map(|(kind, nodes)| (*kind, nodes.to_vec())))
    });
    found.await.with_context(|| format!("{:?}", health.reasons))?;
    Ok(health)
}

#[tokio::test]
async fn an_unset_clock_is_named_on_both_sides_and_the_node_joins_once_it_is_set() -> Result<()> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    ensure!(fs::exists(&library)?, "{}", kepler_tests::not_here("libfaketime"));
    let mut cluster = Cluster::start(3).await?;
    let node = &mut cluster.nodes[2];
    node.terminate().await?;
    let clock = node.data.with_extension("clock");
    fs::write(&clock, "@1970-01-13 00:00:00")?;
    node.set("LD_PRELOAD", &library);
    node.set("FAKETIME_TIMESTAMP_FILE", &clock.display().to_string());
    node.set("FAKETIME_CACHE_DURATION", "0");
    node.set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    node.start()?;
    let wrong = [(HostFindingKind::Clock, &["node-c"][..])];
    let own = finds(&cluster.nodes[2], &wrong).await?;
    ensure!(own.reasons.len() == 1, "it blames others: {:?}", own.reasons);
    finds(&cluster.nodes[0], &wrong).await?;

    fs::write(&clock, "+3h")?;
    cluster.settle().await?;
    let names_the_offset = async || {
        let health = cluster.nodes[0].json::<Health>("/v1/health").await;
        health.is_ok_and(|health| {
            health.reasons.iter().any(|reason| reason.contains("node-c is 3 hours ahead"))
        })
    };
    eventually("the offset is named", names_the_offset).await
}

#[tokio::test]
async fn differing_tokens_and_a_shared_machine_are_named() -> Result<()> {
    let mut cluster =
        Cluster::start_with(2, &[("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN)]).await?;
    finds(&cluster.nodes[0], &[]).await?;
    let other = cluster.prepare()?;
    other.set("API_TOKEN", "a-token-that-only-this-node-has");
    other.set("BIND_ADDR", "127.0.0.2");
    other.start()?;
    let expected = [
        (HostFindingKind::SharedMachine, &["node-a", "node-b"][..]),
        (HostFindingKind::ApiTokens, &["node-a", "node-b", "node-c"][..]),
    ];
    finds(&cluster.nodes[0], &expected).await.map(drop)
}
