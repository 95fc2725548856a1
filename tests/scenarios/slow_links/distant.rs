//! Three homes with slow uplinks and real round trips: forwarding, loss, and failure detection while a link is full.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_protocol::api::{self, Status};
use kepler_tests::cluster::{Cluster, Node, is_full, random_bytes};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::waits::eventually;

use super::{MIB, large_chunks, owes_nothing};

/// The writer is behind a router, whose queue it cannot see. The others can reach each other.
pub const CONNECTED: [Router; 3] = [Router::PortForwarding, Router::None, Router::None];

/// Starts a node in each home, and then limits the uplinks.
pub async fn start(homes: &mut Homes, megabits: u32, round_trip_ms: u64, chunk_mib: &str) -> Result<Cluster> {
    (0..3).try_for_each(|home| homes.delay(home, Duration::from_millis(round_trip_ms.div_ceil(4))))?;
    let mut cluster = homes.cluster(&[("CHUNK_SIZE_MB", chunk_mib)]).await?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.settle().await?;
    await_anti_entropy(&cluster).await?;
    (0..3).try_for_each(|home| homes.limit_uplink(home, megabits))?;
    Ok(cluster)
}

/// Waits until the anti-entropy rounds that follow the joins have ended, and the next one is minutes away.
///
/// A round during an upload finds chunks that have reached only some of their owners, and sends them to the others. The
/// uplink counters cannot tell those bytes from the upload's.
pub async fn await_anti_entropy(cluster: &Cluster) -> Result<()> {
    let is_far = |waiting: &api::Waiting| {
        waiting.what == "the next comparison with peers" && waiting.until_secs.is_some_and(|secs| secs > 300)
    };
    let is_idle = |node: &api::NodeHealth| !node.comparing && node.waiting.iter().any(is_far);
    eventually("anti-entropy is idle on every node", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| {
            health.nodes.iter().filter(|node| is_idle(node)).count() == cluster.nodes.len()
        })
    })
    .await
}

/// Drops the packets that match `condition` as they reach a home's machine from the internet.
fn drop_packets(homes: &Homes, home: usize, condition: &str) -> Result<()> {
    let rule = format!("iifname {{ eth0, wan }} {condition} drop");
    let table =
        format!("table ip faults {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}");
    ensure!(homes.command(home, "nft").arg(&table).status()?.success(), "nft refused {table}");
    Ok(())
}

/// Puts a file on all three nodes through the first. Returns how many times the file crossed that node's uplink.
async fn put_on_all(homes: &Homes, cluster: &Cluster, name: &str, seed: u64, size: usize) -> Result<f64> {
    let before = homes.uplink_bytes(0)?;
    cluster.nodes[0].try_put(name, "?durability=all", random_bytes(seed, size)).await?.error_for_status()?;
    let files: Vec<usize> = cluster.nodes.iter().map(large_chunks).collect();
    ensure!(files[0] >= size / MIB && files == [files[0]; 3], "chunk files at the answer: {files:?}");
    let times = (homes.uplink_bytes(0)? - before) as f64 / size as f64;
    println!("{name}: {times:.2} times the file over the uplink");
    Ok(times)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_crosses_the_uplink_once_and_is_sent_directly_when_the_chain_breaks() -> Result<()> {
    let mut homes = Homes::new(&CONNECTED)?;
    let cluster = start(&mut homes, 20, 40, "1").await?;
    let times = put_on_all(&homes, &cluster, "forwarded", 1, 10 * MIB).await?;
    ensure!(times < 1.7, "the file crossed the uplink {times:.2} times");
    drop_packets(&homes, 2, &format!("ip saddr {} meta l4proto tcp", homes.public_address(1)))?;
    let times = put_on_all(&homes, &cluster, "direct", 2, 3 * MIB).await?;
    ensure!(times >= 2.0, "the file crossed the uplink only {times:.2} times");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_is_not_forwarded_through_the_writers_own_relay() -> Result<()> {
    let mut homes = Homes::new(&[Router::PortForwarding, Router::SymmetricNat, Router::SymmetricNat])?;
    let cluster = start(&mut homes, 20, 40, "1").await?;
    let fetched = || Ok::<_, anyhow::Error>(homes.uplink_bytes(1)? + homes.uplink_bytes(2)?);
    let before = fetched()?;
    put_on_all(&homes, &cluster, "direct", 3, 4 * MIB).await?;
    let sent = fetched()? - before;
    ensure!(sent < MIB as u64, "the other homes sent {sent} bytes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_does_not_wait_for_one_distant_member_unless_it_is_asked_to() -> Result<()> {
    let mut homes = Homes::new(&[Router::None; 3])?;
    homes.delay(2, Duration::from_millis(50))?;
    let mut cluster = homes.cluster(&[]).await?;
    cluster.nodes[1].set("ACK_GRACE_MS", "60000");
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.settle().await?;
    let hasty = &cluster.nodes[0];
    let patient = &cluster.nodes[1];
    let mut written = 0;
    eventually("both near members have found the third slower", async || {
        written += 1;
        let _ = patient.put("patient", random_bytes(written, 100)).await;
        let receipt = hasty.put("hasty", random_bytes(written, 200)).await;
        receipt.is_ok_and(|receipt| receipt.replicas.nodes.len() == 2 && receipt.replicas.queued.len() == 1)
            && hasty.log().contains("SlowerAndLagging")
            && patient.log().contains(": Slower}")
    })
    .await?;
    ensure!(patient.put("patient", "last").await?.replicas.acked == 3);
    let to_all: api::Receipt =
        hasty.try_put("all", "?durability=all", "all").await?.error_for_status()?.json().await?;
    ensure!(to_all.replicas.acked == 3);
    owes_nothing(hasty).await
}

/// Fails as soon as a node shows a member as dead, and never ends otherwise.
async fn watch_for_deaths(cluster: &Cluster) -> Result<()> {
    loop {
        for node in &cluster.nodes {
            let members = node.json::<api::Cluster>("/v1/cluster").await?.members;
            let dead = members.iter().find(|member| member.status == Status::Dead);
            ensure!(dead.is_none(), "{} declared a running member dead: {dead:?}", node.id);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_full_link_puts_succeed_and_only_a_dead_member_is_declared_dead() -> Result<()> {
    // Mbit/s, round trip in milliseconds, percent of packets lost, MiB of the file.
    let matrix = [
        (2, 40, 0, 9),
        (5, 40, 0, 16),
        (20, 40, 0, 48),
        (100, 40, 0, 100),
        (20, 40, 1, 48),
        (20, 150, 0, 48),
    ];
    let runs = if is_full() { [&matrix[..], &[(2, 150, 1, 9)]].concat() } else { vec![(10, 150, 1, 6)] };
    for (megabits, round_trip_ms, loss, mebibytes) in runs {
        let mut homes = Homes::new(&CONNECTED)?;
        let cluster = start(&mut homes, megabits, round_trip_ms, "4").await?;
        if loss > 0 {
            (0..3).try_for_each(|home| {
                drop_packets(&homes, home, &format!("numgen random mod 100 < {loss}"))
            })?;
        }
        let (writer, size, began) = (&cluster.nodes[0], mebibytes * MIB, Instant::now());
        let putting = async {
            writer.put("first", random_bytes(1, size)).await?;
            owes_nothing(writer).await
        };
        tokio::select! {
            put = putting => put?,
            death = watch_for_deaths(&cluster) => death?,
        }
        let (took, sent) = (began.elapsed(), homes.uplink_bytes(0)?);
        ensure!(cluster.nodes[2].get("first").await? == random_bytes(1, size));

        // The source of the first chunk falls silent while that chunk is on its way.
        let dying = async {
            let is_under_way = async || homes.uplink_bytes(0).is_ok_and(|now| now > sent + MIB as u64);
            eventually("the second upload is under way", is_under_way).await?;
            cluster.nodes[1].signal("STOP")?;
            let stopped = Instant::now();
            let is_dead = async || writer.sees("node-b").await == Some(Status::Dead);
            eventually("the silent member is dead", is_dead).await?;
            anyhow::Ok(stopped.elapsed())
        };
        let (_, noticed) = tokio::try_join!(writer.put("second", random_bytes(2, size)), dying)?;
        ensure!(cluster.nodes[2].get("second").await? == random_bytes(2, size));
        println!(
            "{megabits} Mbit/s, {round_trip_ms} ms, {loss} % loss: {mebibytes} MiB in {took:.1?}, {:.2} times over the uplink; \
             a death was reported after {noticed:.1?}",
            sent as f64 / size as f64
        );
    }
    Ok(())
}
