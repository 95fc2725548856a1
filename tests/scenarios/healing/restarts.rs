//! Nodes that go and come back move next to nothing.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, full_or};
use kepler_tests::files::{file_size, read_all, write};
use kepler_tests::placement::{background_bytes, exactly_placed, sent_in_background};
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, until_counted, until_dead};

#[tokio::test]
async fn a_node_that_bounces_and_one_that_is_upgraded_move_nothing() -> Result<()> {
    let mut cluster = Cluster::start_with(5, &with(&[("REPAIR_DELAY_SECS", "86400")])).await?;
    let files = write(&cluster, "bounce", full_or(60, 30), file_size()).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    exactly_placed(&cluster, 5, &chunks).await?;
    let others = sent_in_background(&cluster).await? - background_bytes(&cluster.nodes[4]).await?;
    let mut moved = 0.0;
    let bounces = full_or(9, 2);
    // They span an inventory interval.
    let probes = full_or(50, 16);
    for round in 0..bounces {
        if round % 2 == 0 {
            cluster.nodes[4].kill();
        } else {
            cluster.nodes[4].terminate().await?;
        }
        until_dead(&cluster.nodes[0], &cluster.nodes[4]).await?;
        until_counted(&cluster.nodes[0], PROBES, probes).await?;
        cluster.nodes[4].start()?;
        cluster.settle().await?;
        until_counted(&cluster.nodes[4], PROBES, probes).await?;
        moved += background_bytes(&cluster.nodes[4]).await?;
    }
    let now = sent_in_background(&cluster).await? - background_bytes(&cluster.nodes[4]).await?;
    moved += now - others;
    ensure!(moved < 2.0 * file_size() as f64, "{moved} bytes were moved by a node that bounced");

    // An upgrade: every node in turn.
    let mut upgraded = 0.0;
    for i in 0..5 {
        let before = sent_in_background(&cluster).await? - background_bytes(&cluster.nodes[i]).await?;
        cluster.nodes[i].terminate().await?;
        cluster.nodes[i].start()?;
        cluster.settle().await?;
        upgraded += sent_in_background(&cluster).await? - before;
    }
    ensure!(upgraded < 2.0 * file_size() as f64, "{upgraded} bytes were moved by a rolling restart");
    let (_, copies) = exactly_placed(&cluster, 5, &chunks).await?;
    let read = read_all(&cluster, &files).await?;
    println!(
        "bounces: {bounces} bounces moved {moved:.0} bytes, a rolling restart of 5 nodes {upgraded:.0}; {copies} copies hashed, {read} reads"
    );
    Ok(())
}
