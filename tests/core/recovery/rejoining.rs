//! Clusters that go on after they have lost a majority of their machines or databases.

use anyhow::{Result, ensure};
use kepler_protocol::api::Health;
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::files::{read_all, write};
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;

use super::{Operator, add_disk, await_copy, kill_all};

/// The command is refused until the node has noticed that it has no majority.
async fn forget(operator: &Operator, label: &str) -> Result<()> {
    eventually("the others are forgotten", async || operator.follow(0, label, &[]).is_ok()).await
}

async fn await_reason(node: &Node, reason: &str) -> Result<()> {
    let is_reported = |health: Health| health.reasons.iter().any(|it| it.contains(reason));
    eventually(reason, async || node.json("/v1/health").await.is_ok_and(is_reported)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn with_two_of_three_machines_lost_adopted_disks_make_coded_files_readable() -> Result<()> {
    let mut cluster = Cluster::start_with(1, &with(&[])).await?;
    let disk = add_disk(cluster.prepare()?)?;
    cluster.nodes[1].start()?;
    cluster.add()?;
    cluster.settle().await?;
    let operator = Operator::of(&cluster.nodes[0])?;
    operator.run(0, "kepler cluster redundancy 2+1 --wait")?;
    let mut files = Vec::new();
    for seed in 0..6 {
        let (name, bytes) =
            (format!("coded/{seed}"), random_bytes(seed, [300_000, 100_000][seed as usize % 2]));
        cluster.nodes[0].try_put(&name, "?durability=all", bytes.clone()).await?.error_for_status()?;
        files.push((name, bytes));
    }
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    // The node may have chosen either of its disks for a large shard.
    let data = cluster.nodes[1].data.clone();
    forget(&operator, "forget_the_lost").await?;
    ensure!(cluster.nodes[0].get(&files[0].0).await.is_err(), "one shard is not enough");

    let new = cluster.prepare()?;
    new.set("CHUNK_DIRS", &format!("{},{}", disk.display(), data.display()));
    new.start()?;
    cluster.settle().await?;
    await_reason(&cluster.nodes[0], &format!("`kepler disk adopt {}` on node-d", disk.display())).await?;
    let operator = Operator::of(&cluster.nodes[3])?;
    for folder in [&disk, &data] {
        operator.follow(0, "adopt_the_disk", &[("/mnt/disk2", folder)])?;
    }
    await_reason(&cluster.nodes[0], &format!("of a lost member in {}/adopted", data.display())).await?;
    for (name, bytes) in &files {
        eventually(name, async || cluster.nodes[0].get(name).await.is_ok_and(|read| read == *bytes)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn with_every_database_lost_the_cluster_starts_from_a_copy() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[])).await?;
    let disk = add_disk(cluster.prepare()?)?;
    cluster.nodes[0].start()?;
    cluster.add()?;
    cluster.add()?;
    cluster.settle().await?;
    let (operator, mut stored) = (Operator::of(&cluster.nodes[0])?, Vec::new());
    for (prefix, size) in [("large", 100_000), ("packed", 40_000), ("row", 100)] {
        stored.extend(write(&cluster, prefix, 1, size).await?);
    }
    await_copy(&operator, &disk, 3, &["packed/0", "row/0"]).await?;
    kill_all(&mut cluster);
    for node in &cluster.nodes {
        operator.run(0, &format!("rm {}/kepler.db*", node.data.display()))?;
    }
    operator.follow(
        0,
        "restore_a_copy",
        &[("/var/lib/kepler", &cluster.nodes[0].data), ("/mnt/disk2", &disk)],
    )?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    forget(&operator, "forget_the_lost").await?;
    cluster.settle().await?;
    stored.extend(write(&cluster, "afterwards", 3, 40_000).await?);
    read_all(&cluster, &stored).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_from_snapshots_rejoin_with_the_later_files() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &with(&[])).await?;
    let operator = Operator::of(&cluster.nodes[0])?;
    let mut stored = write(&cluster, "before", 3, 100).await?;
    // The snapshots are taken during an upload.
    let gateway = &cluster.nodes[1];
    gateway.put("film", "replaced").await?;
    let film = random_bytes(1, 5 << 20);
    let (sender, pieces) = futures::channel::mpsc::unbounded();
    let upload = gateway.client().put(gateway.file_url("film")).body(reqwest::Body::wrap_stream(pieces));
    let upload = tokio::spawn(upload.send());
    sender.unbounded_send(anyhow::Ok(film.clone()))?;
    eventually("the upload has begun", async || !gateway.chunk_files().is_empty()).await?;
    for node in &cluster.nodes[1..] {
        node.signal("STOP")?;
        operator.run(0, &format!("cp -a {} {}", node.data.display(), node.id))?;
        node.signal("CONT")?;
    }
    drop(sender);
    upload.await??.error_for_status()?;
    operator.run(0, "echo later | kepler put --durability all - later")?;
    stored.extend(write(&cluster, "after", 3, 100).await?);
    // The survivor learns a node's mark with some later datagram, and for certain when that node starts and greets it.
    for at in [1, 2] {
        cluster.nodes[at].terminate().await?;
        cluster.nodes[at].start()?;
        cluster.settle().await?;
    }
    kill_all(&mut cluster);
    for node in &mut cluster.nodes[1..] {
        operator.run(0, &format!("rm -r {0}; mv {1} {0}", node.data.display(), node.id))?;
        node.start()?;
    }
    for node in &cluster.nodes[1..] {
        eventually("the restored nodes confirm each other", async || node.is_ready().await).await?;
    }
    cluster.nodes[0].start()?;
    for node in &cluster.nodes {
        await_reason(node, "on node-a: kepler cluster forget --lost node-b node-c").await?;
    }
    forget(&operator, "forget_the_restored").await?;
    cluster.settle().await?;
    for node in &cluster.nodes {
        ensure!(node.get("later").await? == "later\n");
        ensure!(node.get("film").await? == film, "{} has lost the upload", node.id);
    }
    read_all(&cluster, &stored).await.map(drop)
}
