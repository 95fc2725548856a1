//! Chunks that nothing refers to any more.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::StreamExt as _;
use kepler_protocol::api;
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::disk::wipe;
use kepler_tests::files::{MIB, file_size};
use kepler_tests::placement::{pause_repair, verify};
use kepler_tests::settings::with;
use kepler_tests::waits::{eventually, try_eventually};

const BYTES: usize = 3_000;

/// Waits until every node holds exactly `live` chunks, and fails if one ever has fewer.
async fn until_each_holds(cluster: &Cluster, live: usize) -> Result<()> {
    let mut counts = Vec::new();
    try_eventually("only live chunks are left", async || {
        counts.clear();
        for node in &cluster.nodes {
            counts.push(node.json::<api::NodeStatus>("/v1/status").await?.storage.chunks as usize);
        }
        ensure!(counts.iter().all(|count| *count >= live), "a live chunk is missing");
        Ok(counts.iter().all(|count| *count == live))
    })
    .await
    .inspect_err(|_| cluster.print_logs())
    .with_context(|| format!("{counts:?} chunks on the nodes, and {live} are live"))
}

#[tokio::test]
async fn deleted_files_leave_no_chunk_behind_but_those_that_new_files_share() -> Result<()> {
    let cluster = Cluster::start_with(3, &with(&[])).await?;
    // Two thirds are collected, which is more than one batch of 256.
    let count = full_or(10_000, 450);
    let put = |name: String, seed: usize, node: usize| {
        let node = &cluster.nodes[node % 3];
        async move { node.put(&name, random_bytes(seed as u64, BYTES)).await }
    };
    for (first, node) in cluster.nodes.iter().enumerate() {
        let numbers = (first..count).step_by(3);
        node.put_many(numbers.map(|i| (format!("old/{i}"), random_bytes(i as u64, BYTES)))).await?;
    }

    // Every old file is deleted; every third content is written again under another name, some before
    // and some after the delete, through another node.
    let started = Instant::now();
    let changing = futures::stream::iter(0..count).map(|i| {
        let cluster = &cluster;
        async move {
            let node = &cluster.nodes[(i + 1) % 3];
            let shared = i % 3 == 0;
            if shared && i % 2 == 0 {
                put(format!("new/{i}"), i, i + 2).await?;
            }
            let response = node.client().delete(node.file_url(&format!("old/{i}"))).send().await?;
            ensure!(response.status() == 204, "delete old/{i}: {}", response.status());
            if shared && i % 2 == 1 {
                put(format!("new/{i}"), i, i + 2).await?;
            }
            anyhow::Ok(usize::from(shared))
        }
    });
    let changed: Vec<Result<usize>> = changing.buffer_unordered(16).collect().await;
    let live: usize = changed.into_iter().sum::<Result<usize>>()?;
    let deleting = started.elapsed();

    let started = Instant::now();
    until_each_holds(&cluster, live).await?;
    let collected = started.elapsed();
    let mut read = 0;
    let statuses: BTreeSet<u16> = BTreeSet::from([200]);
    for i in (0..count).step_by(3) {
        let response = cluster.nodes[i % 3].try_get(&format!("new/{i}")).await?;
        ensure!(statuses.contains(&response.status().as_u16()), "new/{i}: {}", response.status());
        ensure!(response.bytes().await? == random_bytes(i as u64, BYTES), "new/{i} is not what was written");
        read += 1;
    }
    println!(
        "deletion: {count} files deleted while {live} new ones shared their chunks, in {deleting:?}; {live} chunks left {collected:?} later; {read} live files read back"
    );
    Ok(())
}

#[tokio::test]
async fn what_was_deleted_comes_back_by_its_cid_until_it_is_collected_and_then_stays_whole() -> Result<()> {
    let cluster = Cluster::start_with(3, &with(&[])).await?;
    let copy = async |node: usize, cid: &ChunkId, to: &str| -> Result<(u16, String)> {
        let node = &cluster.nodes[node % 3];
        let body = serde_json::json!({ "cid": cid, "content_type": "text/plain", "to": to });
        let request = node.client().post(format!("{}/v1/copy", node.url())).header("Kepler-Client", "test");
        let response = request.header("If-None-Match", "*").json(&body).send().await?;
        Ok((response.status().as_u16(), response.text().await?))
    };
    let delete = async |node: usize, name: &str| -> Result<()> {
        let node = &cluster.nodes[node % 3];
        let response = node.client().delete(node.file_url(name)).send().await?;
        ensure!(response.status() == 204, "delete {name}: {}", response.status());
        Ok(())
    };
    // Around the end of the grace each is brought back, through another node: it is there for good, or not at all.
    let count: usize = full_or(24, 10);
    /// As `settings::FAST` says.
    const GRACE: Duration = Duration::from_secs(3);
    let size = 2 * MIB + 100;
    let mut written = Vec::new();
    for i in 0..count {
        written.push(cluster.nodes[i % 3].put(&format!("old/{i}"), random_bytes(i as u64, size)).await?);
    }
    // Some at once, the others one after another from shortly before the end of the grace on.
    const AT_ONCE: usize = 4;
    let mut deleted = Vec::new();
    let mut back = Vec::new();
    let mut refused = 0;
    for (i, receipt) in written.iter().enumerate() {
        for old in deleted.len()..if i < AT_ONCE { i + 1 } else { count } {
            deleted.push(Instant::now());
            delete(old, &format!("old/{old}")).await?;
        }
        if i >= AT_ONCE {
            let due = GRACE + Duration::from_millis(full_or(250, 900) * (i - AT_ONCE) as u64);
            tokio::time::sleep(due.saturating_sub(deleted[AT_ONCE].elapsed())).await;
        }
        let (status, text) = copy(i + 1, &receipt.cid, &format!("new/{i}")).await?;
        match status {
            200 => {
                let copied: api::Receipt = serde_json::from_str(&text)?;
                ensure!((copied.cid, copied.size, copied.chunks) == (receipt.cid, receipt.size, 3), "{text}");
                back.push(i);
            }
            404 => {
                ensure!(text.contains("collected"), "{text}");
                let after = deleted[i].elapsed();
                ensure!(after >= GRACE, "new/{i} was refused {after:?} after old/{i} was deleted");
                refused += 1;
            }
            _ => anyhow::bail!("new/{i}: {status} {text}"),
        }
    }
    ensure!(!back.is_empty(), "no file came back");
    // What did not come back goes, what did stays: three leaves and a manifest node each, on each of three nodes.
    let wanted = 4 * back.len() as u64;
    for node in &cluster.nodes {
        eventually("the node holds the restored files alone", async || {
            node.json::<api::NodeStatus>("/v1/status")
                .await
                .is_ok_and(|status| status.storage.chunks == wanted)
        })
        .await?;
    }
    for i in 0..count {
        for node in &cluster.nodes {
            let response = node.try_get(&format!("new/{i}")).await?;
            if !back.contains(&i) {
                ensure!(response.status() == 404, "new/{i} was refused, and is there");
                continue;
            }
            ensure!(response.status() == 200, "new/{i}: {}", response.status());
            ensure!(
                response.bytes().await? == random_bytes(i as u64, size),
                "new/{i} is not what was written"
            );
        }
    }
    // Once everything is collected nothing comes back.
    for i in &back {
        delete(*i, &format!("new/{i}")).await?;
    }
    until_each_holds(&cluster, 0).await?;
    for (i, receipt) in written.iter().enumerate() {
        let (status, text) = copy(i, &receipt.cid, "late").await?;
        ensure!(status == 404 && text.contains("collected"), "{status} {text}");
    }
    println!(
        "bringing back: {} of {count} by their CID around the end of the grace, all whole; {refused} refused, and all once collected",
        back.len()
    );
    Ok(())
}

#[tokio::test]
async fn deleted_files_free_every_disk_after_a_database_was_lost_and_a_member_given_up_came_back()
-> Result<()> {
    let mut cluster = Cluster::start_with(4, &with(&[("FORGET_AFTER_SECS", "8")])).await?;
    // One leaf in the database, one in a file, and three below a manifest node.
    let sizes = [BYTES, MIB, 2 * MIB + 100];
    let chunks = [1, 1, 4];
    let count = full_or(30, 15);
    let body = |i: usize| random_bytes(i as u64, sizes[i % 3]);
    for i in 0..count {
        cluster.nodes[i % 4].put(&format!("f/{i}"), body(i)).await?;
    }
    let members = async |cluster: &Cluster| -> Result<usize> {
        let seen: api::Cluster = cluster.nodes[0].json("/v1/cluster").await?;
        Ok(seen.roster.map_or(0, |roster| roster.members.len()))
    };
    cluster.nodes[3].kill();
    eventually("who is away for long is given up", async || {
        members(&cluster).await.is_ok_and(|members| members == 3)
    })
    .await?;
    cluster.nodes[3].start()?;
    cluster.nodes[2].kill();
    for name in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
        let _ = std::fs::remove_file(cluster.nodes[2].data.join(name));
    }
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    for i in (0..count).filter(|i| i % 5 != 0) {
        let node = &cluster.nodes[i % 4];
        let response = node.client().delete(node.file_url(&format!("f/{i}"))).send().await?;
        ensure!(response.status() == 204, "delete f/{i}: {}", response.status());
    }
    let kept: Vec<usize> = (0..count).step_by(5).collect();
    let wanted = 3 * kept.iter().map(|i| chunks[i % 3]).sum::<u64>();
    let started = Instant::now();
    let mut held = 0;
    eventually("three copies of what is live are left", async || {
        held = 0;
        for node in &cluster.nodes {
            let status = node.json::<api::NodeStatus>("/v1/status").await;
            held += status.map_or(0, |status| status.storage.chunks);
        }
        held == wanted
    })
    .await
    .inspect_err(|_| cluster.print_logs())
    .with_context(|| format!("{held} copies are held, and {wanted} are wanted"))?;
    let took = started.elapsed();
    for i in kept {
        for node in &cluster.nodes {
            ensure!(node.get(&format!("f/{i}")).await? == body(i), "f/{i} is not what was written");
        }
    }
    println!("{held} copies are left {took:?} after the deletes, as many as are wanted");
    Ok(())
}

/// A node that lost its database does not know which of its chunks anything needs. Those of deleted files lack no copy, and those
/// of others do, also where nobody else has them.
#[tokio::test]
async fn verify_tells_by_the_files_whether_a_chunk_without_references_lacks_copies() -> Result<()> {
    // No periodic comparison restores the references.
    let slow = [("INVENTORY_INTERVAL_SECS", "86400"), ("GC_GRACE_SECS", "1")];
    let mut cluster = Cluster::start_with(3, &with(&slow)).await?;
    for i in 0..13 {
        let body = random_bytes(i as u64, file_size());
        let response = cluster.nodes[0].try_put(&format!("f/{i}"), "?durability=all", body).await?;
        ensure!(response.status() == 200, "put f/{i}: {}", response.status());
    }
    let chunks = async |node: &Node| Ok(node.json::<api::NodeStatus>("/v1/status").await?.storage.chunks);

    cluster.nodes[2].kill();
    for name in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
        let _ = std::fs::remove_file(cluster.nodes[2].data.join(name));
    }
    for i in 0..3 {
        let node = &cluster.nodes[0];
        let response = node.client().delete(node.file_url(&format!("f/{i}"))).send().await?;
        ensure!(response.status() == 204, "delete f/{i}: {}", response.status());
    }
    eventually("the others have deleted their copies", async || {
        let both = [chunks(&cluster.nodes[0]).await, chunks(&cluster.nodes[1]).await];
        both.iter().all(|held: &Result<u64>| matches!(held, Ok(10)))
    })
    .await?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    ensure!(chunks(&cluster.nodes[2]).await? == 13, "it has taken up what it found on its disk");
    let (problems, total) = verify(&cluster.nodes[0]).await?;
    ensure!(problems.is_empty() && total.under_replicated == 0, "{total:?}: {problems:?}");

    pause_repair(&cluster.nodes[2]).await?;
    for i in [1, 0] {
        let seed = format!("127.0.0.1:{}", cluster.nodes[2].ports[1]);
        let node = &mut cluster.nodes[i];
        node.terminate().await?;
        wipe(&node.data)?;
        node.set("SEEDS", &seed);
        node.start()?;
        cluster.settle().await?;
    }
    let (problems, total) = verify(&cluster.nodes[0]).await?;
    ensure!(total.single_copy > 0 && total.under_replicated <= 10, "{total:?}: {problems:?}");
    Ok(())
}
