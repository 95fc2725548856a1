//! Erasure coding as an operator sees it: the command, health, `locate` and `verify`.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Health, HealthStatus, LocatedChunk, RedundancyStatus, Stat};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::command::{run, until_it_says};
use kepler_tests::files::{read_all, write};
use kepler_tests::settings::FAST;
use kepler_tests::waits::eventually;

/// Large enough to be coded.
const SIZE: usize = 300_000;

async fn until_health(node: &Node, status: HealthStatus, margin: i8) -> Result<()> {
    let mut last = None;
    let what = format!("health is {status:?} with a margin of {margin}");
    let waiting = eventually(&what, async || {
        last = node.json::<Health>("/v1/health").await.ok();
        last.as_ref().is_some_and(|health| (health.status, health.margin) == (status, Some(margin)))
    });
    waiting.await.with_context(|| format!("{last:#?}"))
}

/// The sizes of the files of chunks and shards on the running nodes.
fn sizes(cluster: &Cluster) -> Vec<u64> {
    let files = cluster.nodes.iter().filter(|node| node.pid().is_some()).flat_map(|node| node.chunk_files());
    files.filter_map(|(_, path)| Some(std::fs::metadata(path).ok()?.len())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_converted_and_its_shards_are_located_and_verified() -> Result<()> {
    let cluster = Cluster::start_with(3, &FAST).await?;
    let node = &cluster.nodes[0];
    let files = write(&cluster, "a", 2, SIZE).await?;
    until_health(node, HealthStatus::Ok, 2).await?;

    let refused = run(node, 1, "cluster redundancy 4+2").await?;
    ensure!(refused.contains("4+2 needs 6 members that are not leaving, and the cluster has 3"), "{refused}");
    // A member that answers late is left out of the sizes.
    let plan =
        until_it_says(node, 0, "cluster redundancy 2+1 --dry-run --json", r#""bytes_after":900000"#).await?;
    let status: RedundancyStatus = serde_json::from_str(&plan)?;
    ensure!(
        status.redundancy.scheme().is_none() && status.plan.is_some_and(|plan| plan.tolerates == 1),
        "{plan}"
    );

    let converted = run(node, 0, "cluster redundancy 2+1 --wait").await?;
    ensure!(
        converted.contains("warning: fewer disks may be lost than before: 1 instead of 2"),
        "{converted}"
    );
    // A survey that overlaps the conversion can count too few pieces, and its margin stands until the next one.
    let endings = [
        "margin: 1 disk may be lost now\nevery chunk is stored this way\n",
        "margin: 0 disks may be lost now\nnothing is left to convert, but the margin is not full",
    ];
    ensure!(endings.iter().any(|ending| converted.contains(ending)), "{converted}");
    until_it_says(node, 0, "cluster redundancy", endings[0]).await?;
    eventually("only shards are on the disks", async || sizes(&cluster) == [150_032; 6]).await?;
    until_health(node, HealthStatus::Ok, 1).await?;

    let located = until_it_says(node, 0, "locate a/0 --json", r#""margin":1"#).await?;
    let [chunk] = &serde_json::from_str::<Vec<LocatedChunk>>(&located)?[..] else {
        anyhow::bail!("{located}")
    };
    let shards = &chunk.coding.as_ref().context("no shards")?.shards;
    ensure!(shards.iter().map(|shard| shard.index).eq(0..3) && chunk.holders.len() == 3, "{located}");
    until_it_says(node, 0, "locate a/0", "(parity shard 2 of 2+1) verified").await?;
    eventually("stat shows the same shards", async || {
        node.json::<Stat>("/v1/stat/a/0").await.is_ok_and(|stat| stat.chunks[0].coding == chunk.coding)
    })
    .await?;
    let sound = "no problems found: 0 copies and 6 shards of 2 chunks";
    until_it_says(node, 0, "verify --all", sound).await?;

    // Otherwise a scrub could find the damage first.
    until_it_says(node, 0, "scrub --pause --all", "node-b: scrubbing pauses").await?;
    let (name, path) = cluster.nodes[1].chunk_files().pop_first().context("no shard")?;
    let mut bytes = std::fs::read(&path)?;
    bytes[7] ^= 1;
    std::fs::write(&path, bytes)?;
    let (cid, index) = name.split_once(".2-1.").context("not a shard")?;
    let report = run(node, 1, "verify --all").await?;
    ensure!(report.contains(&format!("bad shard {index}: chunk {cid} on node-b")), "{report}");
    until_it_says(node, 0, "verify --all", sound).await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_too_few_members_for_its_scheme_is_told_the_way_out() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &FAST).await?;
    until_it_says(&cluster.nodes[0], 0, "cluster redundancy 2+1 --wait", "2+1: 3 shards").await?;
    let files = write(&cluster, "a", 2, SIZE).await?;
    eventually("only shards are on the disks", async || sizes(&cluster) == [150_032; 6]).await?;
    let way_out = "2+1 needs 3 members, and without this node 2 would remain: add a node first";
    until_it_says(&cluster.nodes[2], 1, "cluster leave --fewer-copies", way_out).await?;

    run(&cluster.nodes[0], 0, "cp a/0 twin").await?;

    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    until_health(node, HealthStatus::AtRisk, 0).await?;
    // The chunk that two files share counts once.
    let counts = "3 files looked at; 2 with too few copies or shards; 2 with none to spare";
    let report = until_it_says(node, 1, "verify --all", counts).await?;
    ensure!(report.matches("has 2 of 3 at 2+1").count() == 2, "{report}");
    until_it_says(node, 0, "cluster forget node-c", "is being removed").await?;
    until_it_says(node, 1, "health", "add nodes, or convert with `kepler cluster redundancy copies`").await?;

    until_it_says(node, 0, "cluster redundancy copies --wait", "copies: 2 copies of every chunk").await?;
    eventually("only copies are on the disks", async || sizes(&cluster) == [SIZE as u64; 4]).await?;
    until_health(node, HealthStatus::Degraded, 1).await?;
    read_all(&cluster, &files).await.map(drop)
}
