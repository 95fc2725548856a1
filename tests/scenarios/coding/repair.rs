//! Shards die with their node, rot, move and are collected: checked on the disks.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::shard::Scheme;
use kepler_tests::cluster::{Cluster, full_or, random_bytes};
use kepler_tests::command::user;
use kepler_tests::disk::Disk;
use kepler_tests::files::{MIB, Stored, read_all, write};
use kepler_tests::placement::Owners;
use kepler_tests::settings::{set_redundancy, with};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

use super::survey::{Survey, until_all, until_coded};

const SCHEME: Scheme = Scheme::TwoPlusOne;

/// Large enough to be coded, and no multiple of the padding.
const SIZE: usize = 270_001;

/// A cluster at 2+1, with files that are stored as shards.
pub(super) async fn coded(
    nodes: usize,
    count: usize,
    settings: &[(&str, &str)],
) -> Result<(Cluster, Vec<Stored>)> {
    let cluster = Cluster::start_with(nodes, &with(settings)).await?;
    set_redundancy(&cluster, "2+1").await?;
    let files = write(&cluster, "coded", count, SIZE).await?;
    until_coded(&cluster, &files, SCHEME).await?;
    Ok((cluster, files))
}

/// The node other than the seed that holds the most shards.
fn fullest(cluster: &Cluster) -> usize {
    (1..cluster.nodes.len())
        .max_by_key(|node| cluster.nodes[*node].chunk_files().len())
        .expect("several nodes")
}

#[tokio::test]
async fn a_dead_nodes_shards_are_rebuilt_on_a_spare() -> Result<()> {
    let (mut cluster, files) = coded(4, full_or(80, 8), &[]).await?;
    let dead = fullest(&cluster);
    cluster.nodes[dead].kill();
    until_coded(&cluster, &files, SCHEME).await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn a_node_with_room_holds_the_shards_of_a_full_owner_until_that_has_room() -> Result<()> {
    let (mut cluster, files) = coded(4, full_or(120, 12), &[]).await?;
    let full = cluster.nodes.len();
    cluster.prepare()?.set("MIN_FREE_MB", "1000000000");
    cluster.nodes[full].start()?;
    cluster.settle().await?;
    let owners = Owners::by(&cluster.nodes[0]).await?;
    let is_owned =
        |file: &&Stored| owners.of_shards(&file.chunk, SCHEME.width()).contains(&cluster.nodes[full].id);
    let owned: Vec<Stored> = files.iter().filter(is_owned).cloned().collect();
    let pieces = Survey::of(&cluster).pieces(owned.first().context("the full node owns no shard")?);
    let (dead, _) = *pieces.last().context("no shard")?;

    // Three nodes with room are left, and each has to hold a shard of every chunk.
    cluster.nodes[dead].kill();
    until_coded(&cluster, &files, SCHEME).await?;
    ensure!(Survey::of(&cluster).margin(&files, !(1 << full) & 0b1_1111) >= 1, "the full node took a shard");
    read_all(&cluster, &files).await?;

    cluster.nodes[full].kill();
    cluster.nodes[full].set("MIN_FREE_MB", "64");
    cluster.nodes[full].start()?;
    cluster.settle().await?;
    until_all("the shards have moved to their owner", &cluster, &owned, |survey, file| {
        survey.is_coded(file, SCHEME) && survey.pieces(file).iter().any(|(node, _)| *node == full)
    })
    .await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn a_write_beside_a_full_owner_becomes_shards_and_leaves_nothing_queued() -> Result<()> {
    // No periodic comparison comes in time, so the write itself has to start the conversion.
    let settings = [("INVENTORY_INTERVAL_SECS", "86400"), ("REPAIR_DELAY_SECS", "86400")];
    let (mut cluster, _) = coded(4, full_or(80, 8), &settings).await?;
    let full = fullest(&cluster);
    cluster.nodes[full].terminate().await?;
    cluster.nodes[full].set("MIN_FREE_MB", "1000000000");
    cluster.nodes[full].start()?;
    cluster.settle().await?;
    eventually("the members have compared their chunks", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.margin.is_some())
    })
    .await?;
    let owners = Owners::by(&cluster.nodes[0]).await?;
    let is_owned =
        |file: &Stored| owners.of_shards(&file.chunk, SCHEME.width()).contains(&cluster.nodes[full].id);
    // Only one chunk falls back, because the conversion of any would start a comparison that finds the others.
    let mut files = Vec::new();
    while !files.iter().any(is_owned) {
        files.extend(write(&cluster, &format!("later-{}", files.len()), 1, MIB).await?);
    }

    until_coded(&cluster, &files, SCHEME).await?;
    eventually("no copy is queued", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.nodes.iter().all(|node| node.answered && node.queue_depth == 0))
    })
    .await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn a_folder_is_renamed_without_copies_while_a_node_is_down_and_keeps_that_nodes_shards() -> Result<()> {
    let (mut cluster, files) =
        coded(3, full_or(40, 4), &[("HISTORY_DAYS", "0"), ("REPAIR_DELAY_SECS", "86400")]).await?;
    let on_disks = |cluster: &Cluster| -> Vec<Vec<String>> {
        cluster
            .nodes
            .iter()
            .map(|node| node.chunk_files().into_keys().collect::<BTreeSet<_>>().into_iter().collect())
            .collect()
    };
    let before = on_disks(&cluster);
    cluster.nodes[2].terminate().await?;
    eventually("health counts the absent shards", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.single_copy == files.len() as u64)
    })
    .await?;
    let folder = tempfile::tempdir()?;
    user(&cluster.nodes[0], folder.path()).exits(0, &["mv", "coded", "renamed"])?;
    ensure!(on_disks(&cluster) == before, "the move has stored pieces");

    // Once it has collected a later deletion, the node has had the time to collect the shards of the old names.
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    let garbage = write(&cluster, "garbage", 1, SIZE).await?;
    user(&cluster.nodes[0], folder.path()).exits(0, &["rm", &garbage[0].name])?;
    until_all("it is collected", &cluster, &garbage, |survey, file| survey.pieces(file).is_empty()).await?;
    cluster.nodes[0].kill();
    let renamed = |file: Stored| Stored { name: file.name.replace("coded", "renamed"), ..file };
    read_all(&cluster, &files.into_iter().map(renamed).collect::<Vec<_>>()).await.map(drop)
}

#[tokio::test]
async fn disks_that_are_filled_to_their_reserve_are_converted() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[])).await?;
    let mut disks = Vec::new();
    for _ in 0..3 {
        let node = cluster.prepare()?;
        disks.push(Disk::mount(&node.data, 96)?);
        node.start()?;
        cluster.settle().await?;
    }
    let files = write(&cluster, "copied", 4, MIB).await?;
    until_all("all have copies", &cluster, &files, |survey, file| survey.pieces(file).len() == 3).await?;
    for node in &cluster.nodes {
        let storage = node.json::<api::NodeStatus>("/v1/status").await?.storage;
        std::fs::write(node.data.join("filler"), vec![1; usize::try_from(storage.free - storage.reserve)?])?;
    }
    let refused = cluster.nodes[0].try_put("more", "", random_bytes(1, SIZE)).await?.status();
    ensure!(refused == StatusCode::INSUFFICIENT_STORAGE, "{refused}");
    set_redundancy(&cluster, "2+1").await?;
    until_coded(&cluster, &files, SCHEME).await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn corrupt_truncated_and_removed_shards_are_rebuilt_without_a_reader() -> Result<()> {
    let (cluster, files) = coded(3, full_or(60, 6), &[("SCRUB_INTERVAL_SECS", "5")]).await?;
    for (turn, file) in files.iter().enumerate() {
        let mut stored = cluster.nodes[turn / 2 % 3].chunk_files().into_iter();
        let (_, path) =
            stored.find(|(name, _)| name.starts_with(&file.chunk.to_string())).context("no shard")?;
        let mut bytes = std::fs::read(&path)?;
        bytes[SIZE / 5] ^= 4;
        match turn % 3 {
            0 => std::fs::write(&path, bytes)?,
            1 => std::fs::write(&path, &bytes[..100])?,
            _ => std::fs::remove_file(&path)?,
        }
    }
    until_coded(&cluster, &files, SCHEME).await?;
    let quarantines = cluster.nodes.iter().flat_map(|node| std::fs::read_dir(node.data.join("quarantine")));
    ensure!(quarantines.flatten().count() > 0, "no corrupt shard was kept as evidence");
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn after_a_lost_database_deleted_files_free_all_their_shards_and_others_keep_theirs() -> Result<()> {
    let (mut cluster, files) = coded(3, full_or(60, 6), &[]).await?;
    let (deleted, kept) = files.split_at(files.len() / 2);
    // One chunk outlives the file that brought it, by a deduplicated write.
    let twin = Stored { name: "twin".to_owned(), ..deleted[0].clone() };
    cluster.nodes[2].put(&twin.name, twin.bytes()).await?;
    let kept = [kept, &[twin]].concat();

    cluster.nodes[1].kill();
    for name in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
        let _ = std::fs::remove_file(cluster.nodes[1].data.join(name));
    }
    cluster.nodes[1].start()?;
    cluster.settle().await?;
    let node = &cluster.nodes[0];
    for file in deleted {
        node.client().delete(node.file_url(&file.name)).send().await?.error_for_status()?;
    }
    let is_gone = |survey: &Survey, file: &Stored| survey.pieces(file).is_empty();
    until_all("the shards are collected", &cluster, &deleted[1..], is_gone).await?;
    until_coded(&cluster, &kept, SCHEME).await?;
    read_all(&cluster, &kept).await.map(drop)
}

#[tokio::test]
async fn a_leaving_node_hands_its_shards_over_and_a_joining_one_gets_its_share() -> Result<()> {
    let (mut cluster, files) = coded(4, full_or(80, 8), &[]).await?;
    let leaver = fullest(&cluster);
    let node = &mut cluster.nodes[leaver];
    let request = node.client().post(format!("{}/v1/cluster/leave", node.url()));
    let response = request.header("Kepler-Client", "test").send().await?;
    ensure!(response.status() == StatusCode::ACCEPTED, "{}", response.text().await?);
    eventually("the node has left", async || node.exited().is_some()).await?;
    ensure!(node.exited() == Some(0), "{}", node.log());
    node.kill();
    ensure!(Survey::of(&cluster).margin(&files, 0b1111) >= 1, "it left before its shards were elsewhere");

    cluster.add()?;
    cluster.settle().await?;
    let owners = Owners::by(&cluster.nodes[0]).await?;
    // The former holders keep their shards until their promises to the leaver have expired.
    until_all("the owners hold distinct shards", &cluster, &files, |survey, file| {
        let owners: BTreeSet<String> = owners.of_shards(&file.chunk, SCHEME.width());
        let nodes = cluster.nodes.iter().enumerate().filter(|(_, node)| owners.contains(&node.id));
        survey.margin(std::slice::from_ref(file), nodes.map(|(number, _)| 1 << number).sum()) >= 1
    })
    .await?;
    read_all(&cluster, &files).await.map(drop)
}

#[tokio::test]
async fn writes_that_owe_copies_end_as_shards_with_nothing_owed() -> Result<()> {
    let (mut cluster, mut files) = coded(3, full_or(10, 1), &[("REPAIR_DELAY_SECS", "86400")]).await?;
    let bytes = random_bytes(1, SIZE);
    files.push(Stored {
        name: "fast".to_owned(),
        seed: 1,
        size: SIZE,
        chunk: ChunkId::of(Codec::Raw, &bytes),
    });
    cluster.nodes[0].try_put("fast", "?durability=fast", bytes).await?.error_for_status()?;
    until_coded(&cluster, &files, SCHEME).await?;

    cluster.nodes[2].kill();
    files.extend(write(&cluster, "degraded", 4, SIZE).await?);
    ensure!(Survey::of(&cluster).margin(&files[files.len() - 4..], 0b11) == 1, "a write has no redundancy");
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    eventually("nothing is owed", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.queue_depth == 0)
    })
    .await?;
    until_coded(&cluster, &files, SCHEME).await?;
    read_all(&cluster, &files).await.map(drop)
}
