//! A folder is renamed while a holder of its shards is off, and another holder loses its shards before that one returns.

use std::fs;

use anyhow::{Result, ensure};
use kepler_protocol::api::Status;
use kepler_protocol::shard::Scheme;
use kepler_tests::cluster::full_or;
use kepler_tests::command::user;
use kepler_tests::files::{Stored, read_all};
use kepler_tests::waits::eventually;

use super::repair::coded;
use super::survey::until_coded;

#[tokio::test]
async fn a_folder_that_was_renamed_during_an_outage_survives_a_lost_disk() -> Result<()> {
    let (mut cluster, mut files) =
        coded(3, full_or(50, 5), &[("HISTORY_DAYS", "0"), ("REPAIR_DELAY_SECS", "86400")]).await?;
    let garbage = files.remove(0);
    cluster.nodes[2].terminate().await?;
    let absent = cluster.nodes[2].id.to_string();
    eventually("the node is dead", async || cluster.nodes[0].sees(&absent).await == Some(Status::Dead))
        .await?;
    let folder = tempfile::tempdir()?;
    user(&cluster.nodes[0], folder.path()).exits(0, &["mv", "coded", "renamed"])?;
    user(&cluster.nodes[0], folder.path()).exits(0, &["rm", &garbage.name.replace("coded", "renamed")])?;

    // No running node has a shard with the references of the new names any more.
    for path in cluster.nodes[0].chunk_files().into_values() {
        fs::remove_file(path)?;
    }
    // The node notices the loss only when it reads its shards.
    let node = &cluster.nodes[0];
    let verify = node.client().get(format!("{}/v1/verify?all=1", node.url())).header("Kepler-Client", "test");
    verify.send().await?.error_for_status()?.bytes().await?;
    cluster.nodes[1].terminate().await?;
    cluster.nodes[2].start()?;
    let has_shard = |file: &Stored| {
        let chunk = file.chunk.to_string();
        cluster.nodes[2].chunk_files().keys().any(|name| name.starts_with(&chunk))
    };
    eventually("the deleted file is collected", async || !has_shard(&garbage)).await?;
    ensure!(files.iter().all(has_shard), "shards of renamed files were collected");

    cluster.nodes[1].start()?;
    cluster.settle().await?;
    for file in &mut files {
        file.name = file.name.replace("coded", "renamed");
    }
    until_coded(&cluster, &files, Scheme::TwoPlusOne).await?;
    read_all(&cluster, &files).await.map(drop)
}
