//! The machine with all files goes off while two newcomers are being filled.

use std::time::Duration;

use anyhow::{Result, ensure};
use kepler_protocol::api::{FilesState, Receipt, SummaryReport};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{run, until_it_says};
use kepler_tests::files::{MIB, file_size, read_all, write};
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;

/// Waits until the summary reports unreadable files. No answer before that may reassure.
async fn until_unavailable(node: &Node) -> Result<()> {
    let mut reassuring = None;
    let waiting = eventually("the summary reports unreadable files", async || {
        let Ok(report) = node.json::<SummaryReport>("/v1/summary").await else { return false };
        let state = report.summary.files.state;
        if matches!(state, FilesState::Safe | FilesState::OneCopy) || report.health.margin >= Some(0) {
            reassuring = Some(report);
        }
        state == FilesState::Unavailable || reassuring.is_some()
    });
    waiting.await?;
    ensure!(reassuring.is_none(), "{reassuring:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn newcomers_count_only_once_they_are_filled() -> Result<()> {
    let mut cluster = Cluster::start_with(1, &with(&[])).await?;
    let files = write(&cluster, "early", 10, file_size()).await?;
    run(&cluster.nodes[0], 0, "repair --pause").await?;
    cluster.add()?;
    cluster.add()?;
    cluster.settle().await?;

    cluster.nodes[0].kill();
    until_unavailable(&cluster.nodes[1]).await?;
    for node in &mut cluster.nodes[1..] {
        node.kill();
        node.start()?;
    }
    until_unavailable(&cluster.nodes[1]).await?;
    until_it_says(&cluster.nodes[1], 1, "cluster forget node-a", "only copy of some files").await?;

    // The restart ends the pause.
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    eventually("all three have the files", async || {
        let report = cluster.nodes[1].json::<SummaryReport>("/v1/summary").await;
        report.is_ok_and(|report| report.health.margin == Some(2))
    })
    .await?;
    cluster.nodes[0].kill();
    until_it_says(&cluster.nodes[1], 0, "cluster forget node-a", "is being removed").await?;
    read_all(&cluster, &files).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_during_which_two_machines_join_survives_the_first_machine() -> Result<()> {
    let mut cluster = Cluster::start_with(1, &with(&[])).await?;
    // Only the write itself may bring the chunks to the newcomers.
    run(&cluster.nodes[0], 0, "repair --pause").await?;
    let film = random_bytes(1, 4 * MIB);
    let (sender, pieces) = futures::channel::mpsc::unbounded::<std::io::Result<bytes::Bytes>>();
    sender.unbounded_send(Ok(film.slice(..3 * MIB)))?;
    let request = cluster.nodes[0].client().put(cluster.nodes[0].file_url("film"));
    let upload = tokio::spawn(
        request.timeout(Duration::from_secs(300)).body(reqwest::Body::wrap_stream(pieces)).send(),
    );
    eventually("the first chunks are stored", async || cluster.copies().len() == 3).await?;
    cluster.add()?;
    cluster.add()?;
    cluster.settle().await?;

    sender.unbounded_send(Ok(film.slice(3 * MIB..)))?;
    drop(sender);
    let receipt: Receipt = upload.await??.error_for_status()?.json().await?;
    ensure!(receipt.replicas.acked >= 2 && receipt.replicas.wanted == 3, "{receipt:?}");
    cluster.nodes[0].kill();
    ensure!(cluster.nodes[1].get("film").await? == film);
    Ok(())
}
