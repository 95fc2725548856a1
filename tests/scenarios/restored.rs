//! After databases were lost or restored, the chunks of forgotten files stay until an operator releases them.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Health, Release};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{kepler, stdout};
use kepler_tests::files::MIB;
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;

async fn start(nodes: usize) -> Result<Cluster> {
    let settings = [("GC_GRACE_SECS", "1"), ("INVENTORY_INTERVAL_SECS", "1"), ("HISTORY_DAYS", "0")];
    Cluster::start_with(nodes, &with(&settings)).await
}

/// Stores a file of one chunk on all nodes, and returns its CID.
async fn put(node: &Node, name: &str, seed: u64) -> Result<String> {
    let response =
        node.try_put(name, "?durability=all", random_bytes(seed, MIB)).await?.error_for_status()?;
    Ok(response.json::<kepler_protocol::api::Receipt>().await?.cid.to_string())
}

/// Copies a running node's data directory, like a snapshot of its machine.
fn snapshot(node: &Node) -> Result<PathBuf> {
    let copy = node.data.with_extension("snapshot");
    node.signal("STOP")?;
    let copied = std::process::Command::new("cp").arg("-a").args([&node.data, &copy]).status()?;
    node.signal("CONT")?;
    ensure!(copied.success(), "cp ended with {copied}");
    Ok(copy)
}

/// Kills a node and removes its database, or replaces it with the one in `snapshot`.
fn replace_database(node: &mut Node, snapshot: Option<&Path>) -> Result<()> {
    node.kill();
    for name in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
        std::fs::remove_file(node.data.join(name))?;
        if let Some(snapshot) = snapshot {
            std::fs::copy(snapshot.join(name), node.data.join(name))?;
        }
    }
    Ok(())
}

async fn until_all_say(cluster: &Cluster, start: &str, end: &str) -> Result<()> {
    for node in &cluster.nodes {
        let mut reasons = Vec::new();
        eventually("health names the command", async || {
            reasons =
                node.json::<Health>("/v1/health").await.map(|health| health.reasons).unwrap_or_default();
            reasons.iter().any(|reason| reason.starts_with(start) && reason.ends_with(end))
        })
        .await
        .inspect_err(|_| cluster.print_logs())
        .with_context(|| format!("{} says {reasons:?}", node.id))?;
    }
    Ok(())
}

async fn until_collected(cluster: &Cluster, cid: &str) -> Result<()> {
    let collected = eventually("the chunk is collected", async || {
        !cluster.copies().keys().any(|name| name.starts_with(cid))
    });
    collected.await.inspect_err(|_| cluster.print_logs())
}

async fn delete(node: &Node, name: &str) -> Result<()> {
    let out = kepler(node, &["rm", name]).await?;
    ensure!(out.status.success(), "{out:?}");
    Ok(())
}

async fn release(node: &Node, flag: &str) -> Result<Release> {
    let out = kepler(node, &["cluster", "release", "--json", flag]).await?;
    serde_json::from_str(&stdout(&out)).with_context(|| format!("{out:?}"))
}

/// Stores and deletes a file, and waits until its pieces are gone. Garbage collection has then had its chance at all others.
///
/// An older file cannot show that: if it is deleted while a node rebuilds its references, its chunk is held too.
async fn collect_garbage(cluster: &Cluster) -> Result<()> {
    eventually("all chunks are counted", async || {
        release(&cluster.nodes[1], "--dry-run").await.is_ok_and(|plan| plan.refusal.is_none())
    })
    .await?;
    let garbage = put(&cluster.nodes[1], "garbage", 9).await?;
    delete(&cluster.nodes[1], "garbage").await?;
    until_collected(cluster, &garbage).await
}

async fn forget_b_and_c(cluster: &Cluster) -> Result<()> {
    until_all_say(cluster, "node-b, node-c have", "on node-a: kepler cluster forget --lost node-b node-c")
        .await?;
    eventually("the command works", async || {
        let out = kepler(&cluster.nodes[0], &["cluster", "forget", "--lost", "node-b", "node-c"]).await;
        out.is_ok_and(|out| out.status.success())
    })
    .await?;
    cluster.settle().await
}

#[tokio::test]
async fn chunks_that_are_newer_than_the_last_database_stay_until_they_are_released() -> Result<()> {
    let mut cluster = start(3).await?;
    put(&cluster.nodes[0], "old", 1).await?;
    let copy = snapshot(&cluster.nodes[0])?;
    let photo = put(&cluster.nodes[0], "photo", 2).await?;
    for (node, copy) in cluster.nodes.iter_mut().zip([Some(copy.as_path()), None, None]) {
        replace_database(node, copy)?;
    }
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    forget_b_and_c(&cluster).await?;
    until_all_say(&cluster, "3.0 MiB in 3 ", "are kept").await?;

    cluster.nodes[2].kill();
    let refused = kepler(&cluster.nodes[0], &["cluster", "release", "--force"]).await?;
    let said = String::from_utf8_lossy(&refused.stderr);
    ensure!(refused.status.code() == Some(1) && said.contains("node-c does not answer"), "{refused:?}");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.settle().await?;
    collect_garbage(&cluster).await?;
    let plan = release(&cluster.nodes[1], "--dry-run").await?;
    ensure!((plan.chunks, plan.bytes, plan.released) == (3, 3 * MIB as u64, false), "{plan:?}");
    ensure!(cluster.copies().get(&photo) == Some(&3), "{:?}", cluster.copies());

    let released = release(&cluster.nodes[1], "--force").await?;
    ensure!(released == Release { released: true, ..plan }, "{released:?}");
    until_collected(&cluster, &photo).await?;

    // One lost database needs no operator, also in a cluster that once lost its majority.
    let deleted = put(&cluster.nodes[0], "deleted", 3).await?;
    replace_database(&mut cluster.nodes[2], None)?;
    delete(&cluster.nodes[0], "deleted").await?;
    cluster.nodes[2].start()?;
    until_collected(&cluster, &deleted).await
}

#[tokio::test]
async fn shards_that_no_file_names_stay_until_their_plan_is_released() -> Result<()> {
    let mut cluster = start(3).await?;
    let coded = kepler(&cluster.nodes[0], &["cluster", "redundancy", "2+1", "--wait"]).await?;
    ensure!(coded.status.success(), "{coded:?}");
    put(&cluster.nodes[0], "old", 1).await?;
    let copy = snapshot(&cluster.nodes[0])?;
    let photo = put(&cluster.nodes[0], "photo", 2).await?;
    for (node, copy) in cluster.nodes.iter_mut().zip([Some(copy.as_path()), None, None]) {
        replace_database(node, copy)?;
    }
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    forget_b_and_c(&cluster).await?;
    until_all_say(&cluster, "1.5 MiB in 3 ", "are kept").await?;
    let shards = |cid: &str| cluster.copies().keys().filter(|name| name.starts_with(cid)).count();

    for (query, status) in [("", 400), ("?plan=0000000000000000", 409)] {
        let url = format!("{}/v1/cluster/release{query}", cluster.nodes[0].url());
        let answer = cluster.nodes[0].client().post(url).header("Kepler-Client", "test").send().await?;
        ensure!(answer.status() == status, "{query}: {answer:?}");
    }
    collect_garbage(&cluster).await?;
    ensure!(shards(&photo) == 3, "{:?}", cluster.copies());

    ensure!(release(&cluster.nodes[1], "--force").await?.released);
    eventually("the shards are collected", async || shards(&photo) == 0).await?;
    let again = release(&cluster.nodes[1], "--force").await?;
    ensure!((again.chunks, again.released) == (0, false), "{again:?}");
    Ok(())
}

#[tokio::test]
async fn a_lone_node_on_an_old_database_keeps_its_newer_chunks() -> Result<()> {
    let mut cluster = start(1).await?;
    put(&cluster.nodes[0], "old", 1).await?;
    let copy = snapshot(&cluster.nodes[0])?;
    put(&cluster.nodes[0], "photo", 2).await?;
    replace_database(&mut cluster.nodes[0], Some(&copy))?;
    cluster.nodes[0].start()?;
    until_all_say(&cluster, "1.0 MiB in 1 ", "are kept").await?;
    until_all_say(&cluster, "node-a was restored", "RECOVERY.md").await?;

    eventually("the chunk is released", async || {
        release(&cluster.nodes[0], "--force").await.is_ok_and(|release| release.released)
    })
    .await?;
    eventually("the warning ends", async || {
        let health = cluster.nodes[0].json::<Health>("/v1/health").await;
        health.is_ok_and(|health| health.reasons.iter().all(|reason| !reason.contains("was restored")))
    })
    .await
}
