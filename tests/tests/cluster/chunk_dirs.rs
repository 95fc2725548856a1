//! Nodes with several disks, which are small tmpfs mounts.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{DiskState, DiskStatus, Health, HealthStatus, NodeDisks};
use kepler_tests::cluster::{Cluster, Node, eventually, random_bytes};

use super::cli::{text, user};
use super::disks::Disk;
use super::healing::{MIB, Stored, read_all, with, write};

const PATIENCE: Duration = Duration::from_secs(90);

/// The size of a file that is one chunk file.
const SIZE: usize = 100 << 10;

/// Gives a node that has not started a data directory and two further disks of these sizes.
fn mount_disks(node: &mut Node, mib: [usize; 3]) -> Result<([PathBuf; 2], Vec<Disk>)> {
    let [a, b] = ["a", "b"].map(|name| node.data.with_extension(name));
    let disks = [&node.data, &a, &b].into_iter().zip(mib).map(|(path, mib)| Disk::mount(path, mib));
    let disks = disks.collect::<Result<_>>()?;
    node.set("CHUNK_DIRS", &format!("{}/: '{}'", a.display(), b.display()));
    Ok(([a, b], disks))
}

async fn disks(node: &Node) -> Result<Vec<DiskStatus>> {
    Ok(node.json::<NodeDisks>("/v1/disks").await?.disks)
}

async fn await_disks(node: &Node, what: &str, holds: impl Fn(&[DiskStatus]) -> bool) -> Result<()> {
    eventually(what, PATIENCE, async || disks(node).await.is_ok_and(|disks| holds(&disks))).await
}

async fn await_health(node: &Node, status: HealthStatus, reason: &str) -> Result<()> {
    let is_reported = |health: Health| health.status == status && health.reasons.join("\n").contains(reason);
    eventually(reason, PATIENCE, async || node.json("/v1/health").await.is_ok_and(is_reported)).await
}

/// Writes files until the first node has some on each of these disks.
async fn write_onto(cluster: &Cluster, wanted: &[usize], stored: &mut Vec<Stored>) -> Result<()> {
    loop {
        stored.extend(write(cluster, &format!("from-{}", stored.len()), 6, SIZE).await?);
        let disks = disks(&cluster.nodes[0]).await?;
        if wanted.iter().all(|at| disks[*at].chunks >= 2) {
            return Ok(());
        }
        ensure!(stored.len() < 300, "a disk gets no chunks: {disks:?}");
    }
}

fn mount(flags: &[&str], path: &Path) -> Result<()> {
    let status = Command::new("mount").args(flags).arg(path).status()?;
    ensure!(status.success(), "mount {flags:?} {}", path.display());
    Ok(())
}

#[tokio::test]
async fn a_lost_disk_is_repaired_at_once_named_by_health_and_replaced() -> Result<()> {
    // No regular inventory comes to the rescue.
    let settings =
        with(&[("INVENTORY_INTERVAL_SECS", "3600"), ("MIN_FREE_MB", "0"), ("REPLICATION_FACTOR", "2")]);
    let mut cluster = Cluster::start_with(0, &settings).await?;
    let node = cluster.prepare()?;
    let ([a, _], mut mounted) = mount_disks(node, [96, 64, 64])?;
    node.start()?;
    cluster.add()?;
    cluster.settle().await?;
    let (node, other, mut stored) = (&cluster.nodes[0], &cluster.nodes[1], Vec::new());
    write_onto(&cluster, &[0, 1, 2], &mut stored).await?;
    let holds_all = |count: usize| {
        move |disks: &[DiskStatus]| disks.iter().map(|disk| disk.bytes).sum::<u64>() >= (count * SIZE) as u64
    };
    await_disks(node, "both nodes have every chunk", holds_all(stored.len())).await?;
    await_disks(other, "both nodes have every chunk", holds_all(stored.len())).await?;
    await_health(other, HealthStatus::Ok, "").await?;

    drop(mounted.remove(1));
    await_health(other, HealthStatus::Degraded, &format!("the disk {} of node-a is missing", a.display()))
        .await?;
    let is_repaired = |disks: &[DiskStatus]| disks[1].chunks == 0 && holds_all(stored.len())(disks);
    await_disks(node, "its chunks are on the other disks", is_repaired).await?;
    stored.extend(write(&cluster, "meanwhile", 6, SIZE).await?);
    ensure!(std::fs::read_dir(&a)?.next().is_none(), "the mount point was written to");

    let folder = tempfile::tempdir()?;
    let (operator, path) = (user(node, folder.path()), a.to_str().context("a path")?);
    mounted.push(Disk::mount(&a, 64)?);
    operator.exits(0, &["disk", "replace", path])?;
    await_health(other, HealthStatus::Ok, "").await?;
    write_onto(&cluster, &[1], &mut stored).await?;
    read_all(&cluster, &stored).await.map(drop)
}

#[tokio::test]
async fn a_single_copy_survives_disks_that_turn_read_only_fill_up_or_are_drained() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &[("REPLICATION_FACTOR", "1"), ("MIN_FREE_MB", "40")]).await?;
    let node = cluster.prepare()?;
    // The data directory is below its reserve from the start, so even small chunks go to the other disks.
    let ([a, b], mut mounted) = mount_disks(node, [52, 80, 80])?;
    node.start()?;
    cluster.settle().await?;
    let (node, mut stored) = (&cluster.nodes[0], Vec::new());
    let members: kepler_protocol::api::Cluster = node.json("/v1/cluster").await?;
    ensure!(members.members[0].capacity == (52 + 80 + 80) * MIB as u64, "{members:?}");
    node.put("small", random_bytes(1, 1_000)).await?;
    write_onto(&cluster, &[1, 2], &mut stored).await?;

    // The remount is refused while a file is open for writing.
    eventually("a remount", PATIENCE, async || mount(&["-o", "remount,ro"], &a).is_ok()).await?;
    stored.extend(write(&cluster, "read-only", 6, SIZE).await?);
    await_health(node, HealthStatus::Degraded, &format!("{} of node-a cannot be written", a.display()))
        .await?;
    await_disks(node, "its chunks are copied away", |disks| disks[1].chunks == 0).await?;
    mount(&["-o", "remount,rw"], &a)?;
    let is_emptied =
        |disks: &[DiskStatus]| disks[1].state == DiskState::Ok && disks[1].size - disks[1].free < SIZE as u64;
    await_disks(node, "its old files are removed", is_emptied).await?;

    mounted[1].fill()?;
    stored.extend(write(&cluster, "full", 6, SIZE).await?);
    await_health(node, HealthStatus::Ok, &format!("{} of node-a is full", a.display())).await?;
    let folder = tempfile::tempdir()?;
    let (operator, path) = (user(node, folder.path()), b.to_str().context("a path")?);
    let refused = operator.command(&["disk", "drain", path]).output()?;
    ensure!(!refused.status.success() && text(&refused.stderr).contains("does not fit"), "{refused:?}");
    mounted[1].free()?;
    await_disks(node, "it has room again", |disks| disks[1].state == DiskState::Ok).await?;
    let drained: NodeDisks =
        serde_json::from_slice(&operator.exits(0, &["disk", "drain", "--json", path])?.stdout)?;
    ensure!((drained.disks[2].state, drained.disks[2].chunks) == (DiskState::Drained, 0), "{drained:?}");

    drop(mounted.remove(2));
    ensure!(text(&operator.exits(0, &["disk", "list"])?.stdout).contains("is drained"));
    ensure!(node.get("small").await? == random_bytes(1, 1_000));
    read_all(&cluster, &stored).await.map(drop)
}
