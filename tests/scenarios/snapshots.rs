//! Snapshots under the loss of disks and databases.

use anyhow::{Result, ensure};
use kepler_protocol::api::{Health, HealthStatus, Problem};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::disk::wipe;
use kepler_tests::files::MIB;
use kepler_tests::placement::verify;
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

/// In a row of the database, in a pack, and in two chunks with a manifest.
const SIZES: [usize; 3] = [1_000, 100_000, MIB + 1];

async fn health(node: &Node) -> Option<Health> {
    node.json("/v1/health").await.ok()
}

/// Waits until the cluster is whole and history consists of the snapshot alone, then reads it through every node.
async fn check(cluster: &Cluster, after: &str) -> Result<()> {
    let is_whole = async |node| {
        let only_snapshot =
            |health: &Health| health.history.is_some_and(|history| history.versions == SIZES.len() as u64);
        health(node).await.is_some_and(|health| health.status == HealthStatus::Ok && only_snapshot(&health))
    };
    for node in &cluster.nodes {
        eventually(after, async || is_whole(node).await).await.inspect_err(|_| cluster.print_logs())?;
    }
    read(cluster, after).await
}

async fn read(cluster: &Cluster, after: &str) -> Result<()> {
    for node in &cluster.nodes {
        for size in SIZES {
            let answer =
                node.client().get(node.file_url(&format!("work/{size}")) + "?as_of=good").send().await?;
            ensure!(
                answer.status() == StatusCode::OK,
                "{after}: {} answers {}",
                node.id,
                answer.text().await?
            );
            ensure!(
                answer.bytes().await? == random_bytes(1, size),
                "{after}: work/{size} differs on {}",
                node.id
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_survives_new_disks_a_lost_database_and_a_full_disk() -> Result<()> {
    // Without a policy and with a short grace, only the snapshot keeps these chunks.
    let settings = with(&[("CAPACITY", "12MiB"), ("GC_GRACE_SECS", "1"), ("INVENTORY_INTERVAL_SECS", "1")]);
    let mut cluster = Cluster::start_with(3, &settings).await?;
    let node = &cluster.nodes[0];
    for size in SIZES {
        node.put(&format!("work/{size}"), random_bytes(1, size)).await?;
    }
    let request = node.client().post(format!("{}/v1/snapshots", node.url())).header("Kepler-Client", "test");
    request
        .json(&serde_json::json!({ "folder": "work/", "name": "good" }))
        .send()
        .await?
        .error_for_status()?;
    for (size, node) in SIZES.into_iter().zip(&cluster.nodes) {
        node.put(&format!("work/{size}"), random_bytes(2, size)).await?;
        node.client().delete(node.file_url(&format!("work/{size}"))).send().await?.error_for_status()?;
    }
    check(&cluster, "the files were deleted").await?;

    for at in 0..3 {
        let seed = format!("127.0.0.1:{}", cluster.nodes[(at + 1) % 3].ports[1]);
        let node = &mut cluster.nodes[at];
        node.terminate().await?;
        wipe(&node.data)?;
        node.set("SEEDS", &seed);
        node.start()?;
        check(&cluster, "a disk was replaced").await?;
    }

    let node = &mut cluster.nodes[1];
    node.terminate().await?;
    for file in ["kepler.db", "kepler.db-wal", "kepler.db-shm"].map(|file| node.data.join(file)) {
        if file.exists() {
            std::fs::remove_file(file)?;
        }
    }
    node.start()?;
    check(&cluster, "a database was lost").await?;

    let node = &cluster.nodes[2];
    for number in 0.. {
        ensure!(number < 100, "the disks never filled up");
        let answer =
            node.try_put(&format!("filler/{number}"), "", random_bytes(10 + number, MIB / 2)).await?;
        if answer.status() == StatusCode::INSUFFICIENT_STORAGE {
            let problem: Problem = answer.json().await?;
            ensure!(problem.detail.contains("kepler rm --purge"), "{problem:?}");
            break;
        }
        answer.error_for_status()?;
    }
    read(&cluster, "the disks are full").await?;
    let request = node.client().post(format!("{}/v1/purge", node.url())).header("Kepler-Client", "test");
    let lines =
        request.json(&serde_json::json!({ "name": "/" })).send().await?.error_for_status()?.text().await?;
    ensure!(lines.contains(r#""failed":3"#) && lines.contains("the snapshot good of work/"), "{lines}");
    check(&cluster, "all else was purged").await?;
    let (problems, total) = verify(&cluster.nodes[0]).await?;
    ensure!(total.ok, "{problems:?}");
    Ok(())
}
