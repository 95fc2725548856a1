//! Many things at once.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};
use kepler_protocol::api;
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, full_or};
use kepler_tests::files::{MIB, read_all, write};
use kepler_tests::load::Load;
use kepler_tests::placement::{Owners, exactly_placed, misplaced};
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;

#[tokio::test]
async fn three_nodes_that_join_while_one_returns_stay_under_the_cap_and_clients_go_on() -> Result<()> {
    // In both forms each newcomer needs several seconds at the cap.
    let (size, megabytes) = full_or((MIB, "4"), (MIB / 4, "2"));
    let cap = megabytes.parse::<u64>()? * 1_000_000;
    let settings = with(&[("REBALANCE_BANDWIDTH_MBPS", megabytes), ("HANDOFF_GRACE_SECS", "60")]);
    let mut cluster = Cluster::start_with(4, &settings).await?;
    let files = write(&cluster, "storm", 60, size).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    // What went elsewhere while an owner was slow stays there for the grace.
    exactly_placed(&cluster, 4, &chunks).await?;
    cluster.nodes[3].kill();
    // It is away for long enough that its chunks are copied.
    let seen_by = &cluster.nodes[0];
    eventually("its chunks are copied", async || {
        let Ok(owners) = Owners::by(seen_by).await else { return false };
        owners.nodes() == 3 && misplaced(&cluster, &owners, &chunks).0 == 0
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;

    let load = Load::start(&cluster, &files, "meanwhile");
    eventually("clients are at work", async || load.operations() >= 4).await?;
    let calm_operations = load.operations();
    for _ in 0..3 {
        cluster.add()?;
    }
    cluster.nodes[3].start()?;
    let started = Instant::now();
    let (mut most, mut samples) = (0, 0);
    let seen_by = &cluster.nodes[0];
    eventually("every owner has its copies, and clients went on", async || {
        for node in &cluster.nodes {
            if let Ok(status) = node.json::<api::NodeStatus>("/v1/status").await {
                most = status.bandwidth.used_bytes_per_second.max(most);
                samples += 1;
            }
        }
        let placed = match Owners::by(seen_by).await {
            Ok(owners) => owners.nodes() == 7 && misplaced(&cluster, &owners, &chunks).0 == 0,
            Err(_) => false,
        };
        placed && load.operations() >= calm_operations + 12
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    let took = started.elapsed();
    let stormy_operations = load.operations() - calm_operations;
    let outcome = load.finish().await?;
    ensure!(outcome.failed.is_empty(), "{} failed, such as {}", outcome.failed.len(), outcome.failed[0]);
    ensure!(most * 10 <= cap * 11, "{most} bytes within one second");
    let read = read_all(&cluster, &files).await? + outcome.read_back(&cluster).await?;
    println!(
        "storm: three joined and one returned; every owner had its copies after {took:?}, at most {most} bytes a second of {cap} \
         ({samples} samples); clients: {stormy_operations} operations meanwhile, none failed, slowest {:?}; {read} reads",
        outcome.slowest,
    );
    Ok(())
}
