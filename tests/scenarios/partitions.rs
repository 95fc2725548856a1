//! Networks that split, lose, and hear one way only; strangers without the key.
//!
//! Each node has a network namespace of its own (see `kepler_tests::network`).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_protocol::api::{Health, Stat, Status};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

mod alone;
mod conflicts;
mod histories;
mod keys;
mod links;
mod moves;
mod races;

/// Fails if any node sees any other than alive or suspect.
async fn all_up(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        let statuses = node.statuses().await;
        for other in &cluster.nodes {
            let seen = statuses.get(&other.id);
            ensure!(
                matches!(seen, Some(Status::Alive | Status::Suspect)),
                "{} sees {} as {seen:?}",
                node.id,
                other.id
            );
        }
    }
    Ok(())
}

/// Waits until every node sees all alive and gets their answers; how long it took.
///
/// After a cut that killed nobody, gossip recovers first. The old connections work again at TCP's next retransmission.
async fn one_cluster(cluster: &Cluster) -> Result<Duration> {
    let started = Instant::now();
    eventually("all nodes see all alive and reach them", async || {
        for node in &cluster.nodes {
            let seen = node.statuses().await;
            if cluster.nodes.iter().any(|other| seen.get(&other.id) != Some(&Status::Alive)) {
                return false;
            }
            let health = node.json::<Health>("/v1/health").await;
            if !health.is_ok_and(|health| health.nodes.iter().all(|other| other.answered)) {
                return false;
            }
        }
        true
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    Ok(started.elapsed())
}

/// What a node lists: head and number of conflicts, by name.
async fn listed(node: &Node) -> Result<BTreeMap<String, (String, usize)>> {
    let files = node.list().await?;
    Ok(files.into_iter().map(|file| (file.name.to_string(), (file.etag, file.conflicts))).collect())
}

/// Waits until all nodes list the same, and that with at least this many names; how long it took.
async fn catalogs_equal(cluster: &Cluster, names: usize) -> Result<Duration> {
    let started = Instant::now();
    let mut lists = Vec::new();
    let equal = eventually("all nodes list the same", async || {
        lists.clear();
        for node in &cluster.nodes {
            match listed(node).await {
                Ok(list) => lists.push(list),
                Err(_) => return false,
            }
        }
        lists[0].len() >= names && lists.iter().all(|list| *list == lists[0])
    })
    .await;
    if equal.is_err() {
        for (node, list) in cluster.nodes.iter().zip(&lists) {
            let other: Vec<_> = list.iter().filter(|(k, v)| lists[0].get(*k) != Some(v)).collect();
            println!(
                "{} lists {} names (at least {names}), unlike the first: {other:?}",
                node.id,
                list.len()
            );
        }
        cluster.print_logs();
    }
    equal?;
    Ok(started.elapsed())
}

/// The surviving versions of a name as a node sees them.
async fn stat(node: &Node, name: &str) -> Result<Stat> {
    node.json(&format!("/v1/stat/{name}")).await
}

/// PUT that is to be answered with this status.
async fn put_gives(node: &Node, name: &str, query: &str, body: &str, expected: StatusCode) -> Result<()> {
    let response = node.try_put(name, query, body.to_owned()).await?;
    let status = response.status();
    if status != expected {
        anyhow::bail!("put {name}{query} at {}: {status} {}", node.id, response.text().await?);
    }
    Ok(())
}
