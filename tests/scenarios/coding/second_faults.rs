//! A second fault beside the first: read errors, rot and wrong shards cost nothing that is still on the disks.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Health, HealthStatus, NodeHealth};
use kepler_protocol::chunk::{Chunk, ChunkId, Codec};
use kepler_protocol::shard::{self, Scheme};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::command::run;
use kepler_tests::files::{Stored, read_all};
use kepler_tests::placement;
use kepler_tests::waits::eventually;

use super::repair::coded;

/// No periodic comparison comes in time, and a dead node keeps its place.
const QUIET: [(&str, &str); 2] = [("INVENTORY_INTERVAL_SECS", "86400"), ("REPAIR_DELAY_SECS", "86400")];

/// The id and the file of a node's shard.
fn shard_of(node: &Node, file: &Stored) -> Result<(String, PathBuf)> {
    let chunk = file.chunk.to_string();
    node.chunk_files().into_iter().find(|(name, _)| name.starts_with(&chunk)).context("no shard")
}

async fn until_health(node: &Node, what: &str, holds: impl Fn(&Health) -> bool) -> Result<Health> {
    eventually(what, async || node.json("/v1/health").await.is_ok_and(|health| holds(&health))).await?;
    node.json("/v1/health").await
}

/// Has every node read all its pieces.
async fn verify(cluster: &Cluster) -> Result<()> {
    let node = &cluster.nodes[0];
    let request =
        node.client().get(format!("{}/v1/verify?all=1", node.url())).header("Kepler-Client", "test");
    request.send().await?.error_for_status()?.bytes().await?;
    Ok(())
}

#[tokio::test]
async fn shards_with_read_errors_count_against_the_margin_and_come_back_with_their_disk() -> Result<()> {
    let (mut cluster, files) = coded(3, 4, &QUIET).await?;
    cluster.nodes[1].kill();
    // A folder in the place of a file fails every read.
    let paths: Vec<PathBuf> = cluster.nodes[2].chunk_files().into_values().collect();
    for path in &paths {
        fs::rename(path, path.with_added_extension("intact"))?;
        fs::create_dir(path)?;
    }
    verify(&cluster).await?;
    let unreadable = |health: &Health| health.nodes.iter().filter_map(|node| node.unreadable).sum::<u64>();
    let is_counted = |health: &Health| unreadable(health) == 4 && health.missing == 4;
    let health = until_health(&cluster.nodes[0], "health counts the read errors", is_counted).await?;
    let reasons = health.reasons.join("\n");
    ensure!(reasons.contains("cannot read 4 copies or shards") && !reasons.contains("purge"), "{reasons}");
    let counted = async |name| cluster.nodes[2].metric(name, "").await;
    ensure!(counted("kepler_disk_unreadable_total").await? >= 4.0);
    ensure!(counted("kepler_disk_quarantined_total").await? == 0.0, "a read error is no corruption");

    for path in &paths {
        fs::remove_dir(path).context("an unreadable shard was moved without a replacement")?;
        fs::rename(path.with_added_extension("intact"), path)?;
    }
    read_all(&cluster, &files).await?;
    let is_over = |health: &Health| unreadable(health) == 0 && health.missing == 0;
    until_health(&cluster.nodes[0], "health counts the shards again", is_over).await.map(drop)
}

#[tokio::test]
async fn intact_shards_in_the_quarantine_are_put_back_when_they_are_needed() -> Result<()> {
    let (mut cluster, files) = coded(3, 3, &QUIET).await?;
    cluster.nodes[1].kill();
    let node = &cluster.nodes[2];
    for (name, path) in node.chunk_files() {
        // The first attempt finds a corrupt file of the same shard.
        fs::write(node.data.join(format!("quarantine/{name}.0")), "rotten")?;
        fs::rename(path, node.data.join(format!("quarantine/{name}.1")))?;
    }
    verify(&cluster).await?;
    eventually("the shards are back", async || node.chunk_files().len() == files.len()).await?;
    eventually("the files are readable", async || read_all(&cluster, &files).await.is_ok()).await
}

#[tokio::test]
async fn an_upload_replaces_the_rotten_shards_that_it_matches_and_health_withdraws_the_loss() -> Result<()> {
    let (cluster, files) = coded(3, 2, &QUIET).await?;
    for (node, file) in cluster.nodes[..2].iter().flat_map(|node| files.iter().map(move |file| (node, file)))
    {
        let (_, path) = shard_of(node, file)?;
        let mut bytes = fs::read(&path)?;
        bytes[1_000] ^= 1;
        fs::write(path, bytes)?;
    }
    let (node, twin) = (&cluster.nodes[0], Stored { name: "twin".to_owned(), ..files[0].clone() });
    node.try_put(&twin.name, "?durability=all", twin.bytes()).await?.error_for_status()?;
    read_all(&cluster, &[twin, files[0].clone()]).await?;

    verify(&cluster).await?;
    until_health(node, "health reports the other file", |health| health.missing == 1).await?;
    node.put(&files[1].name, files[1].bytes()).await?;
    until_health(node, "health is ok", |health| health.status == HealthStatus::Ok).await.map(drop)
}

#[tokio::test]
async fn after_a_lost_database_a_lone_shard_is_a_loss_only_if_a_file_needs_it() -> Result<()> {
    let (mut cluster, files) = coded(3, 1, &QUIET).await?;
    let (file, holder) = (&files[0], 2);
    cluster.nodes[holder].kill();
    for name in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
        let _ = fs::remove_file(cluster.nodes[holder].data.join(name));
    }
    for node in &cluster.nodes[..holder] {
        fs::remove_file(shard_of(node, file)?.1)?;
    }
    // All that a crash left of an upload that was never acknowledged.
    let first = Scheme::TwoPlusOne.shard(0).context("no first shard")?;
    let orphan = Chunk::seal(ChunkId::of(Codec::Raw, b"interrupted"), 1 << 19, first, vec![7; 1 << 18]);
    let [a, b, ..] = *orphan.id().digest();
    let folder = cluster.nodes[holder].data.join(format!("chunks/{:02x}/{b:02x}", a >> 4));
    let path = folder.join(orphan.id().to_string());
    fs::create_dir_all(folder)?;
    fs::write(&path, orphan.bytes())?;
    cluster.nodes[holder].start()?;
    cluster.settle().await?;

    // No other node has a shard of the file, so none can bring the holder its reference.
    let node = &cluster.nodes[holder];
    let reports_loss = |it: &NodeHealth| it.node.as_str() == node.id && it.missing > 0;
    let health =
        until_health(node, "the holder reports the loss", |it| it.nodes.iter().any(reports_loss)).await?;
    ensure!(health.missing == 1, "{health:?}");
    ensure!(placement::verify(node).await?.1.missing == 1);

    node.put(&file.name, file.bytes()).await?;
    until_health(node, "health is ok", |health| health.status == HealthStatus::Ok).await?;
    let (lines, total) = placement::verify(node).await?;
    ensure!(total.ok, "{lines:?}");
    ensure!(path.exists(), "a shard in doubt was deleted");
    Ok(())
}

#[tokio::test]
async fn a_wrong_shard_with_a_valid_checksum_is_rebuilt_once_a_reader_notices() -> Result<()> {
    let (cluster, files) = coded(3, 2, &QUIET).await?;
    // The reader holds the wrong shard of one file, and the other data shard of the next. So both reads decode the wrong one.
    for (index, file) in files.iter().enumerate() {
        let shards = cluster.nodes.iter().map(|node| shard_of(node, file)).collect::<Result<Vec<_>>>()?;
        let (path, right) = falsify_first_shard(&shards, file)?;
        let reader = shards.iter().position(|(name, _)| name.ends_with(&format!(".{index}")));
        let reader = &cluster.nodes[reader.context("no data shard")?];
        let response =
            reader.client().get(format!("{}/v1/chunks/{}", reader.url(), file.chunk)).send().await?;
        ensure!(response.error_for_status()?.bytes().await? == file.bytes());
        eventually("the shard is rebuilt", async || fs::read(path).is_ok_and(|bytes| bytes == right)).await?;
    }
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn the_scrub_finds_a_wrong_shard_that_nobody_reads() -> Result<()> {
    let (cluster, files) = coded(3, 1, &QUIET).await?;
    let shards = cluster.nodes.iter().map(|node| shard_of(node, &files[0])).collect::<Result<Vec<_>>>()?;
    let (path, right) = falsify_first_shard(&shards, &files[0])?;
    run(&cluster.nodes[0], 0, "scrub --all").await?;
    eventually("the shard is rebuilt", async || fs::read(path).is_ok_and(|bytes| bytes == right)).await
}

/// Flips a bit under a valid checksum. Returns the shard's path, and its right bytes.
fn falsify_first_shard<'a>(shards: &'a [(String, PathBuf)], file: &Stored) -> Result<(&'a Path, Vec<u8>)> {
    let (name, path) = shards.iter().find(|(name, _)| name.ends_with(".0")).context("no first shard")?;
    let right = fs::read(path)?;
    let (payload, size) = shard::split(&right).context("no trailer")?;
    let mut payload = payload.to_vec();
    payload[0] ^= 1;
    let first = ChunkId::parse_piece(name)?.shard().context("no shard")?;
    fs::write(path, Chunk::seal(file.chunk, size, first, payload).bytes())?;
    Ok((path, right))
}
