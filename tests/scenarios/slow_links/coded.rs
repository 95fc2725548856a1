//! Three homes at 2+1: uploads stay coded on slow and uneven links, and each shard is sent once.

use anyhow::{Result, ensure};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::shard::Shard;
use kepler_tests::cluster::{Node, is_full, random_bytes};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::settings::set_redundancy;

use super::MIB;
use super::distant::{CONNECTED, start};

/// The second and the third home reach each other only through the first.
const RELAYED: [Router; 3] = [Router::PortForwarding, Router::SymmetricNat, Router::SymmetricNat];

/// Each of two files has this many chunks of 1 MiB.
const CHUNKS: usize = 8;

/// A pause of the test machine is a valid reason to fall back or to hedge, so a run may be repeated.
const ATTEMPTS: usize = 3;

#[derive(Debug)]
struct Measured {
    /// The shards and the whole copies on all nodes when the uploads had been answered.
    forms: (usize, usize),
    /// Bytes over the writer's uplink, for each byte of the files.
    written: f64,
    /// Bytes that the reader's peers sent, for each byte of the data shards that it lacks.
    read: f64,
}

/// The pieces that a node holds; `None` is a whole copy.
fn pieces(node: &Node) -> Vec<Option<Shard>> {
    node.chunk_files().keys().filter_map(|name| Some(ChunkId::parse_piece(name).ok()?.shard())).collect()
}

/// Puts two files at once through the second home, and gets them through the first. The third receives at `downlink` Mbit/s.
async fn measure(routers: &[Router], round_trip_ms: u64, downlink: u32) -> Result<Measured> {
    let mut homes = Homes::new(routers)?;
    let cluster = start(&mut homes, 20, round_trip_ms, "1").await?;
    homes.limit_downlink(2, downlink)?;
    set_redundancy(&cluster, "2+1").await?;
    let (reader, writer) = (&cluster.nodes[0], &cluster.nodes[1]);
    let file = |seed| random_bytes(seed, CHUNKS * MIB);

    let before = homes.uplink_bytes(1)?;
    tokio::try_join!(writer.put("one", file(1)), writer.put("two", file(2)))?;
    let written = (homes.uplink_bytes(1)? - before) as f64 / (2 * CHUNKS * MIB) as f64;
    let all: Vec<Option<Shard>> = cluster.nodes.iter().flat_map(pieces).collect();
    let shards = all.iter().flatten().count();

    let local = pieces(reader).into_iter().flatten().filter(|shard| shard.index() < 2).count();
    let lacking = 2 * CHUNKS * MIB - local * MIB / 2;
    let sent = || anyhow::Ok(homes.uplink_bytes(1)? + homes.uplink_bytes(2)?);
    let before = sent()?;
    ensure!(reader.get("one").await? == file(1) && reader.get("two").await? == file(2));
    let read = (sent()? - before) as f64 / lacking as f64;
    Ok(Measured { forms: (shards, all.len() - shards), written, read })
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_uploads_stay_coded_beside_a_slower_link_and_each_shard_moves_once() -> Result<()> {
    // The routers, the round trip in milliseconds, and Mbit/s into the third home.
    let runs = [(CONNECTED, 40, 4), (CONNECTED, 300, 20), (RELAYED, 40, 20)];
    for (routers, round_trip_ms, downlink) in runs.into_iter().take(if is_full() { runs.len() } else { 1 }) {
        for attempt in 1.. {
            let measured = measure(&routers, round_trip_ms, downlink).await?;
            println!("{routers:?}, {round_trip_ms} ms, {downlink} Mbit/s: {measured:.2?}");
            // The counters include headers and retransmissions.
            if measured.forms == (2 * CHUNKS * 3, 0) && measured.written < 1.4 && measured.read < 1.35 {
                break;
            }
            ensure!(attempt < ATTEMPTS, "chunks fell back to copies or moved twice: {measured:.2?}");
        }
    }
    Ok(())
}
