//! Disk quotas, unsuitable file systems, and the free space that clients are shown.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::programs::{demand, demand_device, demand_root};
use kepler_tests::waits::eventually;
use reqwest::{Method, StatusCode};

#[tokio::test]
async fn an_exceeded_disk_quota_is_a_full_disk() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let mut strace = Command::new("strace")
        .args(["-qq", "-f", "-o", "/dev/null", "-e", "trace=pwrite64,fallocate"])
        .args(["-e", "inject=pwrite64,fallocate:error=EDQUOT", "-p"])
        .arg(node.pid().context("it runs")?.to_string())
        .spawn()
        .with_context(|| kepler_tests::not_here("strace"))?;
    let answers =
        async |wanted| node.try_put("f", "", "x").await.is_ok_and(|response| response.status() == wanted);
    let refused =
        eventually("writes get 507", async || answers(StatusCode::INSUFFICIENT_STORAGE).await).await;
    Command::new("kill").arg(strace.id().to_string()).status()?;
    strace.wait()?;
    refused.inspect_err(|_| cluster.print_logs())?;
    eventually("writes succeed again", async || answers(StatusCode::OK).await).await
}

#[tokio::test]
async fn a_file_system_without_permissions_is_refused_at_the_first_start() -> Result<()> {
    demand_root("loop devices")?;
    demand_device("/dev/fuse")?;
    demand_device("/dev/loop-control")?;
    demand("mkfs.exfat")?;
    demand("mount.exfat-fuse")?;
    let mut cluster = Cluster::start(0).await?;
    let node = cluster.prepare()?;
    let (image, mount_point) = (node.data.with_extension("img"), node.data.clone());
    fs::create_dir(&mount_point)?;
    fs::File::create(&image)?.set_len(16 << 20)?;
    let script = r#"mkfs.exfat "$1" && mount -t exfat-fuse -o loop "$1" "$2""#;
    let mounted = Command::new("sh").args(["-c", script, "sh"]).args([&image, &mount_point]).output()?;
    ensure!(mounted.status.success(), "{mounted:?}");
    node.start()?;
    let ended = eventually("it ends", async || node.exited().is_some()).await;
    let has_identity = mount_point.join("identity.key").exists();
    node.kill();
    Command::new("umount").arg(&mount_point).status()?;
    ended?;
    ensure!(node.log().contains("does not keep file permissions") && !has_identity, "{}", node.log());
    Ok(())
}

#[tokio::test]
async fn usable_space_is_what_status_shows_as_used_and_free() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("CAPACITY", "900TB")]).await?;
    let node = &cluster.nodes[0];
    // Other programs change the free space between the two requests.
    eventually("both show what the disk has free", async || {
        let Ok(status) = node.json::<api::RedundancyStatus>("/v1/cluster/redundancy").await else {
            return false;
        };
        let Ok(api::Cluster { space: Some(space), .. }) = node.json("/v1/cluster").await else {
            return false;
        };
        status.outlook.is_some_and(|outlook| outlook.usable_bytes == space.used + space.free)
    })
    .await
}

#[tokio::test]
async fn free_space_is_what_fits_with_all_replicas() -> Result<()> {
    const MIB: u64 = 1 << 20;
    let mut cluster = Cluster::start_with(2, &[("CAPACITY", "200MiB")]).await?;
    let small = cluster.prepare()?;
    small.set("CAPACITY", "20MiB");
    small.start()?;
    cluster.settle().await?;
    let node = &cluster.nodes[0];
    node.try_put("f", "?durability=all", random_bytes(1, 2 << 20)).await?.error_for_status()?;
    let expected = api::Space { used: 2 * MIB, free: 18 * MIB };
    let is_shown =
        async || node.json::<api::Cluster>("/v1/cluster").await.is_ok_and(|c| c.space == Some(expected));
    eventually("the smallest node limits the cluster", is_shown).await?;
    let asked = node.client().request(Method::from_bytes(b"PROPFIND")?, format!("{}/dav/", node.url()));
    let wish = "<propfind xmlns='DAV:'><prop><quota-available-bytes/></prop></propfind>";
    let answer = asked.header("depth", "0").body(wish).send().await?.text().await?;
    ensure!(answer.contains(&format!(">{}<", expected.free)), "{answer}");
    Ok(())
}
