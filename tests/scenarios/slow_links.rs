//! Slow uplinks, a slow member and a full one: transfers take their time, and no byte is sent twice.

mod coded;
mod disks;
mod distant;
mod sick;

use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{self, NodeStatus, Problem};
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, Node, is_full, random_bytes};
use kepler_tests::files::MIB;
use kepler_tests::network::Traffic;
use kepler_tests::waits::{eventually, try_eventually};
use reqwest::StatusCode;

/// Three nodes with an uplink of so many Mbit/s each.
async fn homes(megabits: u32, settings: &[(&str, &str)]) -> Result<Cluster> {
    let cluster = Cluster::start_apart(3, settings).await?;
    (0..3).try_for_each(|host| cluster.network().limit_uplink(host, megabits))?;
    Ok(cluster)
}

async fn owes_nothing(node: &Node) -> Result<()> {
    let is_empty =
        async || node.json::<NodeStatus>("/v1/status").await.is_ok_and(|status| status.queue.depth == 0);
    eventually("the queue is delivered", is_empty).await
}

/// The number of large chunks that a node holds, without those that are still arriving.
fn large_chunks(node: &Node) -> usize {
    node.chunk_files().keys().filter(|name| name.parse::<ChunkId>().is_ok()).count()
}

/// Waits until `host` has sent a further MiB.
async fn is_sending(cluster: &Cluster, host: usize) -> Result<()> {
    let before = cluster.network().uplink_bytes(host)?;
    let has_sent = async || cluster.network().uplink_bytes(host).is_ok_and(|now| now > before + MIB as u64);
    eventually("the upload is under way", has_sent).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_outlasts_every_deadline_sends_each_copy_once_and_is_overtaken_by_small_requests() -> Result<()>
{
    // A chunk's two copies take 13 s at 5 Mbit/s.
    let runs: &[(u32, usize)] = if is_full() { &[(2, 9), (5, 24), (20, 100), (100, 300)] } else { &[(5, 5)] };
    for (megabits, size) in runs.iter().map(|(megabits, mebibytes)| (*megabits, mebibytes * MIB)) {
        let cluster = homes(megabits, &[]).await?;
        let (writer, bytes) = (&cluster.nodes[0], random_bytes(1, size));
        let small = async {
            is_sending(&cluster, 0).await?;
            writer.put("small", random_bytes(2, 4096)).await?;
            let sent = cluster.network().uplink_bytes(0)?;
            ensure!(sent < size as u64 * 3 / 2, "a small put ended only after {sent} bytes of the large one");
            anyhow::Ok(())
        };
        tokio::try_join!(writer.put("large", bytes.clone()), small)?;
        owes_nothing(writer).await?;
        let sent = cluster.network().uplink_bytes(0)? as f64 / size as f64;
        println!("{megabits} Mbit/s: {sent:.2} times the file over the uplink");
        // Once the link is measured, one peer fetches its copy from the other.
        ensure!((1.0..2.3).contains(&sent), "{sent:.2} times the file crossed the uplink");
        let held: Vec<usize> = cluster.nodes.iter().map(large_chunks).collect();
        ensure!(held == [size.div_ceil(4 * MIB); 3], "the nodes hold {held:?} chunks");
        ensure!(cluster.nodes[2].get("large").await? == bytes);

        let members = writer.json::<api::Cluster>("/v1/cluster").await?.members;
        let rate = members[1].link.and_then(|link| link.send_bytes_per_second).context("no throughput")?;
        ensure!(rate < u64::from(megabits) * 250_000, "{rate} bytes a second on {megabits} Mbit/s");
        let has_metrics = async || {
            let Ok(answer) = writer.client().get(format!("{}/metrics", writer.url())).send().await else {
                return false;
            };
            let text = answer.text().await.unwrap_or_default();
            ["round_trip_seconds", "throughput_bytes_per_second"]
                .iter()
                .all(|name| text.contains(&format!("kepler_link_{name}{{peer=\"node-b\"")))
        };
        eventually("the link is among the metrics", has_metrics).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_upload_crosses_a_full_local_link_once() -> Result<()> {
    let cluster = homes(40, &[("CHUNK_SIZE_MB", "1")]).await?;
    distant::await_anti_entropy(&cluster).await?;
    let chunks = 24;
    let mut films = 0;
    // A peer whose first answers were delayed counts as distant or slower, and joins no chain until it has answered promptly.
    try_eventually("a film crosses the link once", async || {
        films += 1;
        let before = cluster.network().uplink_bytes(0)?;
        let film = random_bytes(films as u64, chunks * MIB);
        cluster.nodes[0]
            .try_put(&format!("film-{films}"), "?durability=all", film)
            .await?
            .error_for_status()?;
        let has_all = |node| large_chunks(node) == films * chunks;
        ensure!(cluster.nodes.iter().all(has_all), "an acknowledged copy is missing");
        let sent = (cluster.network().uplink_bytes(0)? - before) as f64 / (chunks * MIB) as f64;
        println!("film {films} crossed the link {sent:.2} times");
        // The first chunks are sent directly, because the link is not full yet.
        Ok(sent < 1.6)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_fetches_each_byte_once_and_from_all_holders() -> Result<()> {
    let mut cluster = Cluster::start_apart(3, &[("REPLICATION_FACTOR", "2"), ("CHUNK_SIZE_MB", "1")]).await?;
    let bytes = random_bytes(3, 24 * MIB);
    cluster.nodes[0].put("film", bytes.clone()).await?;
    owes_nothing(&cluster.nodes[0]).await?;
    // The reader forgets how fast the links were before the limit.
    cluster.nodes[2].terminate().await?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    let reader = &cluster.nodes[2];
    let lacking = bytes.len() as u64 - reader.json::<NodeStatus>("/v1/status").await?.storage.bytes;
    // A chunk takes 1.7 s: far longer than a silent replica is waited for.
    (0..2).try_for_each(|host| cluster.network().limit_uplink(host, 5))?;
    let uplinks =
        || Ok::<_, anyhow::Error>([cluster.network().uplink_bytes(0)?, cluster.network().uplink_bytes(1)?]);
    let before = uplinks()?;
    ensure!(reader.get("film").await? == bytes);
    let after = uplinks()?;
    let sent = [after[0] - before[0], after[1] - before[1]];
    println!("{lacking} bytes were lacking; the holders sent {sent:?}");
    ensure!(sent[0] + sent[1] < lacking * 3 / 2, "{sent:?} bytes were sent for {lacking}");
    ensure!(sent.iter().all(|sent| *sent > MIB as u64), "one holder sent it all: {sent:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_of_a_remote_chunk_moves_only_its_own_bytes_and_never_rotten_ones() -> Result<()> {
    let cluster = homes(1000, &[("REPLICATION_FACTOR", "2"), ("CHUNK_SIZE_MB", "1")]).await?;
    let bytes = random_bytes(5, 8 * MIB);
    cluster.nodes[0].try_put("film", "?durability=all", bytes.clone()).await?.error_for_status()?;
    let read_everywhere = async |rounds: usize| {
        // Each range spans two chunks.
        for (node, border) in
            cluster.nodes.iter().flat_map(|node| (1..8).map(move |chunk| (node, chunk * MIB)))
        {
            for _ in 0..rounds {
                let range = format!("bytes={}-{}", border - 3000, border + 999);
                let answer = node.client().get(node.file_url("film")).header("range", range).send().await?;
                ensure!(answer.error_for_status()?.bytes().await? == bytes[border - 3000..border + 1000]);
            }
        }
        anyhow::Ok(())
    };
    let sent = || (0..3).map(|host| cluster.network().uplink_bytes(host)).sum::<Result<u64>>();
    let before = sent()?;
    read_everywhere(1).await?;
    let moved = sent()? - before;
    ensure!(moved < MIB as u64, "{moved} bytes moved for 21 ranges of 4 kB");
    for path in cluster.nodes[0].chunk_files().values() {
        std::fs::OpenOptions::new().write(true).open(path)?.write_all_at(b"rotten", 10)?;
    }
    read_everywhere(2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_whose_link_stalls_is_refused_and_the_error_names_the_link() -> Result<()> {
    let cluster = homes(10, &[]).await?;
    let cut = async {
        is_sending(&cluster, 0).await?;
        cluster.network().cut_both(0, 2, Traffic::Tcp)
    };
    let put = cluster.nodes[0].try_put("film", "?durability=all", random_bytes(4, 8 * MIB));
    let (answer, ()) = tokio::try_join!(put, cut)?;
    ensure!(answer.status() == StatusCode::SERVICE_UNAVAILABLE, "{}", answer.status());
    let problem: Problem = answer.json().await?;
    ensure!(problem.kind == "no-quorum" && problem.detail.contains("node-c ("), "{problem:?}");
    ensure!(problem.detail.contains("stalled") && !problem.detail.contains("more nodes"), "{problem:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn fast_writes_are_published_although_an_owner_is_full() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &[("REPLICATION_FACTOR", "2"), ("CAPACITY", "1GB")]).await?;
    cluster.nodes[0].terminate().await?;
    cluster.nodes[0].set("MIN_FREE_MB", "1000000000");
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    let body = |number: u64| random_bytes(number, if number.is_multiple_of(2) { 200_000 } else { 2_000 });
    for number in 0..12 {
        cluster.nodes[1]
            .try_put(&format!("f{number}"), "?durability=fast", body(number))
            .await?
            .error_for_status()?;
    }
    for number in 0..12 {
        let is_visible = async || cluster.nodes[2].get(&format!("f{number}")).await.is_ok();
        eventually("a fast write is visible elsewhere", is_visible).await?;
    }
    cluster.nodes[1].kill();
    for number in 0..12 {
        ensure!(cluster.nodes[2].get(&format!("f{number}")).await? == body(number), "f{number} had one copy");
    }
    Ok(())
}
