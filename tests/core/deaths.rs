//! Nodes die, freeze and come back.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_protocol::api::Status;
use kepler_tests::cluster::{Cluster, full_or, random_bytes};
use kepler_tests::command::until_it_says;
use kepler_tests::files::file_size;
use kepler_tests::waits::{eventually, until_dead};
use kepler_tests::witness::Witness;
use reqwest::StatusCode;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn with_one_of_three_killed_reads_and_writes_go_on() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let old = random_bytes(1, full_or(5 * MIB, file_size()));
    for i in 0..10 {
        cluster.nodes[i % 3].put(&format!("before/{i}"), old.clone()).await?;
    }
    cluster.nodes[2].kill();
    for i in 0..10 {
        for writer in 0..2 {
            let name = format!("after/{writer}/{i}");
            let new = random_bytes(100 + 2 * i + writer as u64, file_size());
            let replicas = cluster.nodes[writer].put(&name, new.clone()).await?.replicas;
            ensure!(replicas.acked == 2, "{replicas:?}");
            ensure!(cluster.nodes[1 - writer].get(&name).await? == new);
            ensure!(cluster.nodes[writer].get(&format!("before/{i}")).await? == old);
        }
    }
    Ok(())
}

#[tokio::test]
async fn with_two_of_three_killed_quorum_is_refused_and_fast_is_taken() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].put("kept", "before").await?;
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let survivor = &cluster.nodes[0];
    let refused = survivor.try_put("quorum", "", "x").await?;
    ensure!(refused.status() == StatusCode::SERVICE_UNAVAILABLE);
    ensure!(refused.headers().contains_key("retry-after"));
    let text = refused.text().await?;
    ensure!(text.contains("no-quorum"), "{text}");
    let fast = survivor.try_put("fast", "?durability=fast", "y").await?;
    ensure!(fast.status() == StatusCode::OK, "{}", fast.text().await?);
    ensure!(survivor.get("fast").await? == "y");
    // A name that this node does not know cannot be said to be absent.
    ensure!(survivor.try_get("unknown").await?.status() == StatusCode::SERVICE_UNAVAILABLE);
    let known = survivor.try_get("kept").await?;
    ensure!(known.status() == StatusCode::OK && known.headers()["kepler-consistency"] == "local");

    // The receiver is killed right after it said yes, and everybody comes back.
    let last = survivor.try_put("last", "?durability=fast", "z").await?;
    cluster.nodes[0].kill();
    ensure!(last.status() == StatusCode::OK, "{}", last.text().await?);
    for node in &mut cluster.nodes {
        node.start()?;
    }
    cluster.settle().await?;
    eventually("the fast write reaches the others", async || {
        for node in &cluster.nodes {
            for (name, text) in [("fast", "y"), ("last", "z")] {
                if !matches!(node.get(name).await, Ok(body) if body == text) {
                    return false;
                }
            }
        }
        true
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    for node in &cluster.nodes {
        ensure!(node.try_get("quorum").await?.status() == StatusCode::NOT_FOUND, "a refused write surfaced");
    }
    println!("two of three killed: quorum 503, fast 200, and both fast writes reached all after the restart");
    Ok(())
}

#[tokio::test]
async fn a_cluster_restarted_in_reverse_order_has_everything() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    for i in 0..20 {
        cluster.nodes[i % 3]
            .put(&format!("kept/{i}"), random_bytes(i as u64, full_or(100_000, 10_000) * i))
            .await?;
    }
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in cluster.nodes.iter_mut().rev() {
        node.start()?;
    }
    cluster.settle().await?;
    for i in 0..20 {
        let body = random_bytes(i as u64, full_or(100_000, 10_000) * i);
        for node in &cluster.nodes {
            ensure!(node.get(&format!("kept/{i}")).await? == body);
        }
    }
    let started = Instant::now();
    eventually("three copies of each chunk", async || cluster.copies().values().all(|copies| *copies == 3))
        .await?;
    println!("restart in reverse: 20 files through 3 nodes, three copies after {:?}", started.elapsed());
    Ok(())
}

#[tokio::test]
async fn a_frozen_node_is_suspected_then_dead_then_back_without_a_restart() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    cluster.nodes[0].put("before", "1").await?;
    let frozen = &cluster.nodes[2];
    let witness = Witness::follow(&cluster).await?;
    frozen.signal("STOP")?;
    until_dead(&cluster.nodes[0], frozen).await?;
    let was_suspect = async || witness.said(Status::Suspect).iter().any(|said| said.of == frozen.id);
    eventually("an event shows that it was suspected", was_suspect).await?;
    cluster.nodes[0].put("meanwhile", "2").await?;
    frozen.signal("CONT")?;
    cluster.settle().await?;
    for name in ["before", "meanwhile"] {
        ensure!(!frozen.get(name).await?.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn a_reader_whose_holders_are_all_frozen_is_refused() -> Result<()> {
    let cluster = Cluster::start_with(4, &[("REPLICATION_FACTOR", "1")]).await?;
    until_it_says(&cluster.nodes[0], 0, "cluster redundancy 1 --wait", "").await?;
    cluster.settle().await?;
    // With one copy, some files are on one other node alone.
    let mut elsewhere = None;
    for i in 0..40 {
        let chunk =
            cluster.nodes[0].put(&format!("file/{i}"), random_bytes(100 + i, MIB + 1)).await?.cid.to_string();
        if let Some(at) = (1..4).find(|n| cluster.nodes[*n].chunk_files().contains_key(&chunk)) {
            elsewhere = Some((i, at));
            break;
        }
    }
    let (i, at) = elsewhere.ok_or_else(|| anyhow::anyhow!("40 files all stayed here"))?;
    cluster.nodes[at].signal("STOP")?;
    let started = Instant::now();
    let answer = cluster.nodes[0].try_get(&format!("file/{i}")).await?;
    let took = started.elapsed();
    cluster.nodes[at].signal("CONT")?;
    ensure!(answer.status() == StatusCode::SERVICE_UNAVAILABLE, "{}", answer.status());
    println!("the only holder frozen: 503 after {took:?}");
    Ok(())
}

#[tokio::test]
async fn a_reader_gets_around_a_frozen_holder_where_others_have_the_chunk() -> Result<()> {
    let cluster = Cluster::start(4).await?;
    let mut files = Vec::new();
    for i in 0..40 {
        let name = format!("file/{i}");
        let chunk = cluster.nodes[1].put(&name, random_bytes(200 + i, file_size())).await?.cid.to_string();
        let held = |n: usize| cluster.nodes[n].chunk_files().contains_key(&chunk);
        if !held(0) && held(3) {
            files.push((i, name));
        }
    }
    ensure!(files.len() >= 3, "only {} files are on the last node and not on the first", files.len());
    cluster.nodes[3].signal("STOP")?;
    let mut slowest = Duration::ZERO;
    for (i, name) in &files {
        let started = Instant::now();
        ensure!(cluster.nodes[0].get(name).await? == random_bytes(200 + i, file_size()), "{name}");
        slowest = slowest.max(started.elapsed());
    }
    let status = cluster.nodes[0].sees(&cluster.nodes[3].id).await;
    cluster.nodes[3].signal("CONT")?;
    println!(
        "a holder frozen: {} reads through a node without the chunks, the slowest in {slowest:?}; then it was \
         {status:?}",
        files.len()
    );
    Ok(())
}
