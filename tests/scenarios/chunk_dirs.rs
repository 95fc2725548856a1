//! Nodes with several disks, which are small tmpfs mounts.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{
    Cluster as Members, DiskState, DiskStatus, Health, HealthStatus, NodeDisks, Status,
};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::disk::Disk;
use kepler_tests::files::{MIB, Stored, read_all, write};
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, eventually, until_counted, until_exited};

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
    eventually(what, async || disks(node).await.is_ok_and(|disks| holds(&disks))).await
}

async fn await_health(node: &Node, status: HealthStatus, reason: &str) -> Result<()> {
    let is_reported = |health: Health| health.status == status && health.reasons.join("\n").contains(reason);
    eventually(reason, async || node.json("/v1/health").await.is_ok_and(is_reported)).await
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
    // In a user namespace, the current options name an owner that the kernel refuses on a remount.
    let status = Command::new("mount").arg("--options-mode=ignore").args(flags).arg(path).status()?;
    ensure!(status.success(), "mount {flags:?} {}", path.display());
    Ok(())
}

#[tokio::test]
async fn a_lost_disk_is_repaired_named_by_health_and_replaced() -> Result<()> {
    // No regular inventory comes to the rescue.
    let settings =
        with(&[("INVENTORY_INTERVAL_SECS", "86400"), ("MIN_FREE_MB", "0"), ("REPLICATION_FACTOR", "2")]);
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
async fn an_unplugged_disk_is_awaited_costs_no_history_and_keeps_its_files() -> Result<()> {
    const RESERVE: u64 = 36 * MIB as u64;
    let changes = [
        ("MIN_FREE_MB", "36"),
        ("REPAIR_DELAY_SECS", "4"),
        ("REPLICATION_FACTOR", "2"),
        ("HISTORY_DAYS", "7"),
    ];
    let mut cluster = Cluster::start_with(0, &with(&changes)).await?;
    let node = cluster.prepare()?;
    let [real, path] = ["real", "mounted"].map(|name| node.data.with_extension(name));
    // The data directory has room for about 3 MiB beside its ballast, the reserve and the headroom.
    let _mounted = (Disk::mount(&node.data, 60)?, Disk::mount(&real, 400)?);
    let plugged = Disk::bind(&real, &path)?;
    node.set("CHUNK_DIRS", path.to_str().context("a path")?);
    node.start()?;
    cluster.add()?;
    cluster.settle().await?;
    let (node, folder) = (&cluster.nodes[0], tempfile::tempdir()?);
    let operator = user(node, folder.path());
    operator.exits(0, &["history", "--keep", "1y", "--min", "1s"])?;
    node.put("deleted", random_bytes(1, 1_000)).await?;
    operator.exits(0, &["rm", "deleted"])?;
    let stored = write(&cluster, "kept", 24, MIB / 2).await?;
    await_health(node, HealthStatus::Ok, "").await?;
    let before = disks(node).await?;

    drop(plugged);
    let awaits = async |what: &str| {
        let health = node.json::<Health>("/v1/health").await;
        health.is_ok_and(|health| health.nodes[0].waiting.iter().any(|waiting| waiting.what.contains(what)))
    };
    eventually("the disk is missed", async || disks(node).await.is_ok_and(|disks| disks[1].chunks == 0))
        .await?;
    let mut was_early = false;
    eventually("repair has used the room of the data directory", async || {
        let has_grown = disks(node).await.is_ok_and(|disks| disks[0].bytes > before[0].bytes);
        was_early |= has_grown && awaits("before its chunks are fetched").await;
        has_grown && awaits("no room for repair").await
    })
    .await?;
    ensure!(!was_early, "chunks were fetched during the repair delay");

    // Clients may use the headroom. The probes span two checks of the history sweeper.
    let data_dir = disks(node).await?.remove(0);
    ensure!(data_dir.free > RESERVE, "{data_dir:?}");
    std::fs::write(node.data.join("filler"), vec![1; usize::try_from(data_dir.free - RESERVE)?])?;
    until_counted(node, PROBES, 20).await?;
    let metrics = node.client().get(format!("{}/metrics", node.url())).send().await?.text().await?;
    ensure!(metrics.lines().any(|line| line == "kepler_history_evicted_total 0"), "history was evicted");
    std::fs::remove_file(node.data.join("filler"))?;

    let _plugged = Disk::bind(&real, &path)?;
    // If repair has put the small chunk into the database, it stays there.
    let large_chunks = |disks: &[DiskStatus]| disks[1].bytes / (MIB / 2) as u64;
    await_disks(node, "it has its chunks again", |disks| large_chunks(disks) == large_chunks(&before))
        .await?;
    operator.exits(0, &["restore", "deleted"])?;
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
    let members: Members = node.json("/v1/cluster").await?;
    ensure!(members.members[0].capacity == (52 + 80 + 80) * MIB as u64, "{members:?}");
    node.put("small", random_bytes(1, 1_000)).await?;
    write_onto(&cluster, &[1, 2], &mut stored).await?;

    // The remount is refused while a file is open for writing.
    eventually("a remount", async || mount(&["-o", "remount,ro"], &a).is_ok()).await?;
    stored.extend(write(&cluster, "read-only", 6, SIZE).await?);
    await_health(node, HealthStatus::Degraded, &format!("{} of node-a cannot be written", a.display()))
        .await?;
    await_disks(node, "its chunks are copied away", |disks| disks[1].chunks == 0).await?;
    mount(&["-o", "remount,rw"], &a)?;
    let is_back = |disks: &[DiskStatus]| disks[1].state == DiskState::Ok && disks[1].chunks >= 2;
    await_disks(node, "its files are used again", is_back).await?;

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

#[tokio::test]
async fn a_node_does_not_leave_without_one_of_its_disks() -> Result<()> {
    let mut cluster =
        Cluster::start_with(0, &with(&[("MIN_FREE_MB", "0"), ("REPLICATION_FACTOR", "1")])).await?;
    let node = cluster.prepare()?;
    let [real, path] = ["real", "mounted"].map(|name| node.data.with_extension(name));
    let _mounted = (Disk::mount(&node.data, 96)?, Disk::mount(&real, 96)?);
    let plugged = Disk::bind(&real, &path)?;
    node.set("CHUNK_DIRS", path.to_str().context("a path")?);
    node.set("CAPACITY", "1GB");
    node.start()?;
    let other = cluster.prepare()?;
    other.set("CAPACITY", "1GB");
    other.start()?;
    cluster.settle().await?;
    let (node, folder, mut stored) = (&cluster.nodes[0], tempfile::tempdir()?, Vec::new());
    write_onto(&cluster, &[1], &mut stored).await?;
    let operator = user(node, folder.path());

    operator.exits(0, &["repair", "--all", "--pause"])?;
    let log = folder.path().join("leave.log");
    let mut leave = operator.command(&["cluster", "leave"]).stderr(std::fs::File::create(&log)?).spawn()?;
    let has_said = |words| std::fs::read_to_string(&log).is_ok_and(|said| said.contains(words));
    eventually("the leave has begun", async || has_said("is leaving")).await?;
    drop(plugged);
    await_disks(node, "the disk is missed", |disks| disks[1].state == DiskState::Missing).await?;
    let has_stayed = |members: Members| members.members.iter().all(|member| member.status == Status::Alive);
    eventually("the leave is suspended", async || node.json("/v1/cluster").await.is_ok_and(has_stayed))
        .await?;
    eventually("the command ends", async || has_said("is suspended")).await?;
    ensure!(!leave.wait()?.success() && has_said("is missing"), "{}", std::fs::read_to_string(&log)?);
    let refused = operator.command(&["cluster", "leave"]).output()?;
    ensure!(!refused.status.success() && text(&refused.stderr).contains("disk forget"), "{refused:?}");

    let _plugged = Disk::bind(&real, &path)?;
    await_disks(node, "the disk is back", |disks| disks[1].state == DiskState::Ok).await?;
    operator.exits(0, &["repair", "--all", "--resume"])?;
    until_exited(&mut cluster.nodes[0]).await?;
    cluster.nodes.remove(0);
    read_all(&cluster, &stored).await.map(drop)
}
