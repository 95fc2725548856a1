//! `CAPACITY`: how much a node holds.

use anyhow::{Result, ensure};
use kepler_protocol::api::{Health, HealthStatus, NodeStatus, Problem};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{kepler, run, until_it_says};
use kepler_tests::files::{MIB, write};
use kepler_tests::settings::with;
use kepler_tests::waits::{eventually, try_eventually, until_counted};
use reqwest::StatusCode;

/// Bytes of the chunks on a node's disk, of files of their own and by its own word.
async fn held(node: &Node) -> Result<(u64, u64)> {
    let files = node.chunk_files().into_values().filter_map(|path| path.metadata().ok());
    let status: NodeStatus = node.json("/v1/status").await?;
    Ok((files.map(|file| file.len()).sum(), status.storage.bytes))
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_hold_no_more_than_they_offer_and_go_on_with_another_one_or_after_deletes() -> Result<()> {
    const OFFERED: u64 = 24 * MIB as u64;
    let mut cluster = Cluster::start_with(3, &with(&[("CAPACITY", "24MiB")])).await?;
    // Files of their own and chunks in the database, by 8 clients at once, until nothing fits any more.
    let body =
        |number: usize| random_bytes(number as u64, if number.is_multiple_of(4) { 40_000 } else { MIB - 1 });
    let fill = async |cluster: &Cluster, from: usize| -> Result<Vec<usize>> {
        let writing = (0..8).map(async |client: usize| {
            let mut taken = Vec::new();
            for number in (from + client..).step_by(8) {
                let node = &cluster.nodes[number % cluster.nodes.len()];
                let answer = node.try_put(&format!("f/{number}"), "", body(number)).await?;
                match answer.status() {
                    StatusCode::OK => taken.push(number),
                    StatusCode::INSUFFICIENT_STORAGE => {
                        let problem: Problem = serde_json::from_str(&answer.text().await?)?;
                        ensure!(problem.kind == "disk-full", "{problem:?}");
                        return Ok(taken);
                    }
                    other => anyhow::bail!("f/{number}: {other} {}", answer.text().await?),
                }
                ensure!(number < from + 1_000, "nodes that offer {OFFERED} bytes take any number");
                for node in &cluster.nodes {
                    let (files, bytes) = held(node).await?;
                    ensure!(
                        files.max(bytes) <= OFFERED,
                        "{} holds {files} bytes in files, {bytes} in all",
                        node.id
                    );
                }
            }
            Ok(taken)
        });
        Ok(futures::future::try_join_all(writing).await?.concat())
    };
    let taken = fill(&cluster, 0).await?;
    ensure!(taken.len() >= 20, "only {} files were taken", taken.len());
    let full: Health = cluster.nodes[0].json("/v1/health").await?;
    ensure!(full.status != HealthStatus::Ok, "{full:?}");
    ensure!(full.reasons.iter().any(|why| why.contains("the CAPACITY of")), "{full:?}");
    for (number, node) in taken.iter().zip(cluster.nodes.iter().cycle()) {
        ensure!(node.get(&format!("f/{number}")).await? == body(*number), "f/{number} differs");
    }

    // What is deleted makes room.
    let (deleted, kept) = taken.split_at(taken.len() / 2);
    for number in deleted {
        let node = &cluster.nodes[number % 3];
        let answer = node.client().delete(node.file_url(&format!("f/{number}"))).send().await?;
        ensure!(answer.status() == StatusCode::NO_CONTENT, "delete f/{number}: {}", answer.status());
    }
    let is_taken = async |cluster: &Cluster, name: &str| {
        let put = cluster.nodes[0].try_put(name, "", random_bytes(7, 4 * MIB)).await;
        put.is_ok_and(|answer| answer.status() == StatusCode::OK)
    };
    let room = async || is_taken(&cluster, "again").await;
    eventually("deleting made room", room).await.inspect_err(|_| cluster.print_logs())?;
    let more = fill(&cluster, 10_000).await?;

    // Another node has room.
    cluster.add()?;
    cluster.settle().await?;
    let room = async || is_taken(&cluster, "with-a-fourth").await;
    eventually("a fourth node makes room", room).await.inspect_err(|_| cluster.print_logs())?;
    for (number, node) in kept.iter().chain(&more).zip(cluster.nodes.iter().cycle()) {
        ensure!(node.get(&format!("f/{number}")).await? == body(*number), "f/{number} differs");
    }
    println!(
        "3 nodes of 24 MiB took {} files, {} more after deletes, and went on with a fourth",
        taken.len(),
        more.len()
    );
    Ok(())
}

/// What is under way with a folder is written down, which takes no chunk.
#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_deleted_on_a_node_that_is_full_to_the_last_byte() -> Result<()> {
    let cluster = Cluster::start_with(1, &with(&[("CAPACITY", "1MiB")])).await?;
    let node = &cluster.nodes[0];
    node.put("f/1", random_bytes(1, MIB)).await?;
    let full = node.try_put("f/2", "", "x").await?;
    ensure!(full.status() == StatusCode::INSUFFICIENT_STORAGE, "{}", full.status());
    let text = full.text().await?;
    ensure!(text.contains("CAPACITY"), "{text}");
    let deleted = node.client().delete(format!("{}/v1/folders/f/", node.url())).send().await?;
    let (status, text) = (deleted.status(), deleted.text().await?);
    ensure!(status == StatusCode::OK && text.contains(r#""done":1"#), "{status} {text}");
    let room = async || node.put("again", random_bytes(2, MIB)).await.is_ok();
    eventually("deleting made room", room).await.inspect_err(|_| cluster.print_logs())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_too_small_evicts_no_history() -> Result<()> {
    let mut cluster = Cluster::start_with(2, &with(&[("HISTORY_DAYS", "7")])).await?;
    let node = &cluster.nodes[0];
    ensure!(kepler(node, &["history", "--keep", "7d", "--min", "0"]).await?.status.success());
    // More than the small node's shortage, and less than it lacks.
    node.put("deleted", random_bytes(100, 100_000)).await?;
    node.client().delete(node.file_url("deleted")).send().await?.error_for_status()?;
    for number in 0..20 {
        node.put(&format!("kept/{number}"), random_bytes(number, 100_000)).await?;
    }
    let small = cluster.prepare()?;
    small.set("CAPACITY", "1MiB");
    small.set("LOG_LEVEL", "info,kepler_service::history=debug");
    small.start()?;
    eventually("it has considered an eviction", async || small.log().contains("evict")).await?;

    let node = &cluster.nodes[0];
    let restored = kepler(node, &["restore", "deleted"]).await?;
    ensure!(restored.status.success(), "{restored:?}");
    ensure!(cluster.nodes[2].metric("kepler_history_evicted_total", "").await? == 0.0);
    eventually("health says that it is too small", async || {
        let health = node.json::<Health>("/v1/health").await;
        health.is_ok_and(|health| health.reasons.iter().any(|why| why.contains("too small")))
    })
    .await
}

/// Waits until each of these nodes has decided anew whether to evict. Returns how many versions they have evicted.
async fn evicted_after_a_sweep(nodes: &[Node]) -> Result<f64> {
    let waiting = nodes.iter().map(async |node| {
        let swept_at = async || node.metric("kepler_task_last_success_timestamp", "history-sweep").await;
        // The first step to end may have measured the disk before this call.
        for _ in 0..2 {
            let before = swept_at().await?;
            try_eventually("the sweep has run", async || Ok(swept_at().await? > before)).await?;
        }
        node.metric("kepler_history_evicted_total", "").await
    });
    Ok(futures::future::try_join_all(waiting).await?.iter().sum())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_a_nearly_full_cluster_stops_no_writes_and_evicts_no_history() -> Result<()> {
    const CAPACITY: u64 = 6 * MIB as u64;
    const SIZE: usize = MIB / 8;
    let settings = with(&[("HISTORY_DAYS", "7"), ("CAPACITY", "6MiB"), ("HANDOFF_GRACE_SECS", "6")]);
    let mut cluster = Cluster::start_with(3, &settings).await?;
    run(&cluster.nodes[0], 0, "cluster redundancy 2 --wait").await?;
    run(&cluster.nodes[0], 0, "history --keep 7d --min 0").await?;
    // Two copies of these fill three quarters of the machines.
    write(&cluster, "kept", 24, SIZE).await?;
    write(&cluster, "deleted", 30, SIZE).await?;
    run(&cluster.nodes[0], 0, "rm -r --force deleted").await?;
    let is_short = async |node: &Node| anyhow::Ok(held(node).await?.1 > CAPACITY - CAPACITY / 20);

    let refusal = run(&cluster.nodes[2], 1, "cluster leave").await?;
    ensure!(refusal.contains("the other members lack about"), "{refusal}");
    let fullest = held(&cluster.nodes[0]).await?.1.max(held(&cluster.nodes[1]).await?.1);

    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    until_it_says(node, 1, "health", "free space on node-a, node-b. Start node-c").await?;
    let refusal = run(node, 1, "cluster forget node-c").await?;
    ensure!(refusal.contains("writes would stop: they lack about"), "{refusal}");
    write(&cluster, "during", (CAPACITY - fullest) as usize / 2 / SIZE, SIZE).await?;
    ensure!(is_short(node).await? || is_short(&cluster.nodes[1]).await?, "no node has a reason to evict");
    ensure!(evicted_after_a_sweep(&cluster.nodes[..2]).await? == 0.0, "during the outage");

    // The first node restarts as well, so only its disk tells it of the outage.
    cluster.nodes[0].kill();
    cluster.nodes[0].start()?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    for node in &cluster.nodes {
        try_eventually("the copies are handed back", async || Ok(!is_short(node).await?)).await?;
    }
    ensure!(evicted_after_a_sweep(&cluster.nodes).await? == 0.0, "after the return");

    let mut number = 1_000;
    try_eventually("new files evict history", async || {
        number += 1;
        cluster.nodes[0].try_put(&format!("new/{number}"), "", random_bytes(number, SIZE)).await?;
        let evicted = cluster.nodes.iter().map(|node| node.metric("kepler_history_evicted_total", ""));
        Ok(futures::future::try_join_all(evicted).await?.iter().any(|versions| *versions > 0.0))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_node_is_only_probed_and_gets_its_copies_once_it_has_room() -> Result<()> {
    const FILES: u32 = 80;
    const REFUSALS: &str = "kepler_transfer_failures_total";
    const ATTEMPTS: &str = "kepler_queue_failed_attempts_total";
    let mut cluster = Cluster::start_with(2, &with(&[("HISTORY_DAYS", "0")])).await?;
    let small = cluster.prepare()?;
    small.set("CAPACITY", "1MiB");
    small.start()?;
    cluster.settle().await?;
    let node = &cluster.nodes[0];
    // Only the queue sends from this node.
    run(node, 0, "repair --pause").await?;
    node.try_put("filler", "?durability=all", random_bytes(100, MIB)).await?.error_for_status()?;
    for number in 0..FILES {
        node.put(&format!("f/{number}"), random_bytes(number.into(), 10_000)).await?;
    }
    let attempts = async || node.metric(ATTEMPTS, "").await;
    try_eventually("each copy was tried", async || Ok(attempts().await? >= f64::from(FILES))).await?;

    let before = attempts().await?;
    let refusals_before = node.metric(REFUSALS, "").await?;
    until_counted(node, REFUSALS, 2).await?;
    let retried = attempts().await? - before;
    let refusals = node.metric(REFUSALS, "").await? - refusals_before;
    ensure!(refusals < f64::from(FILES / 2), "{refusals} chunks were sent in vain");
    ensure!(retried < f64::from(FILES), "{retried} rows were written again for {refusals} probes");

    node.client().delete(node.file_url("filler")).send().await?.error_for_status()?;
    let has_all =
        async || held(&cluster.nodes[2]).await.is_ok_and(|(_, bytes)| bytes == u64::from(FILES) * 10_000);
    eventually("the node has its copies", has_all).await
}
