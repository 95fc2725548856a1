//! The bound on background traffic, as the wire sees it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, Node, full_or};
use kepler_tests::files::{MIB, write};
use kepler_tests::placement::{Owners, misplaced};
use kepler_tests::settings::with;
use kepler_tests::waits::try_eventually;

/// Bytes that went in or out of a node's host, by the kernel.
fn wire_bytes(node: &Node) -> Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{}/net/dev", node.pid().context("not running")?))?;
    let mut sum = 0;
    for line in text.lines().skip(2) {
        let (name, counters) = line.split_once(':').context("a line of /proc/net/dev")?;
        if name.trim() != "lo" {
            let numbers: Vec<u64> = counters.split_whitespace().filter_map(|n| n.parse().ok()).collect();
            sum += numbers[0] + numbers[8];
        }
    }
    Ok(sum)
}

#[tokio::test]
async fn a_newcomer_is_filled_and_no_second_is_above_the_cap() -> Result<()> {
    let settings = with(&[
        ("REBALANCE_BANDWIDTH_MBPS", "2"),
        ("REPLICATION_FACTOR", "2"),
        ("INVENTORY_INTERVAL_SECS", "86400"),
    ]);
    let mut cluster = Cluster::start_apart(1, &settings).await?;
    let files = write(&cluster, "pace", full_or(19, 10), MIB).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    cluster.add()?;
    let (mut samples, mut first) = (Vec::new(), None);
    try_eventually("the newcomer has every chunk", async || {
        let now = Instant::now();
        let bytes = wire_bytes(&cluster.nodes[1])?;
        samples.push((now, bytes, Instant::now()));
        let held = cluster.nodes[1].chunk_files();
        if first.is_none() && !held.is_empty() {
            first = Some(now);
        }
        let whole = held.keys().filter(|name| name.parse().is_ok_and(|id| chunks.contains(&id))).count();
        Ok(whole == chunks.len())
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    let took = first.context("nothing came")?.elapsed();
    let second = Duration::from_secs(1);
    // The process moves to its own host after its start: what was read before is of another wire.
    // The counters were read at some moment between the two instants: from the first of one to the second of another it
    // is no more than a second.
    let busiest = samples.iter().map(|(before, bytes, _)| {
        let later = samples.iter().take_while(|(.., after)| *after <= *before + second).last();
        later.map_or(0, |(_, then, _)| then.saturating_sub(*bytes))
    });
    let busiest = busiest.max().context("no samples")?;
    // Samples can be far apart, so longer spans are checked too.
    let (start, first_bytes, _) = samples.iter().find(|(at, ..)| Some(*at) == first).context("no samples")?;
    let (_, last_bytes, end) = samples.last().context("no samples")?;
    let seconds = end.duration_since(*start).as_secs() + 1;
    let moved = last_bytes - first_bytes;
    ensure!(moved <= seconds * 2_200_000, "{moved} bytes within {seconds} s");
    let owners = Owners::by(&cluster.nodes[0]).await?;
    ensure!(misplaced(&cluster, &owners, &chunks).0 == 0, "not every owner has its copy");
    let bytes = chunks.len() * MIB;
    println!(
        "cap 2 MB/s: {} bytes in {took:?}, busiest second {busiest} bytes on the wire in both directions",
        bytes
    );
    ensure!(busiest <= 2_200_000, "{busiest} bytes within one second");
    Ok(())
}
