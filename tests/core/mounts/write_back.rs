//! `--write-back`: pages carry the writes, and nothing is removed from the store before the earlier writes are in it.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::mount::Mount;
use kepler_tests::relay::Relay;
use kepler_tests::situations::for_member;
use kepler_tests::waits::{eventually, try_eventually};
use serde_json::json;

use super::requests::take;

async fn names(node: &Node) -> Result<Vec<String>> {
    Ok(node.list().await?.iter().map(|file| file.name.to_string()).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tree_takes_few_requests_and_is_stored_when_the_mount_has_ended() -> Result<()> {
    const FILES: usize = 300;
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let relay = Relay::start(&cluster.nodes).await?;
    let mut mount = Mount::of_member(node, &relay.only(), &["--write-back"])?;
    take(&relay);
    for number in 0..FILES {
        let folder = mount.path(&format!("tree/{}", number / 10));
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("draft"), number.to_string())?;
        fs::rename(folder.join("draft"), folder.join(number.to_string()))?;
    }
    ensure!(fs::read_dir(mount.path("tree/29"))?.count() == 10);
    ensure!(mount.unmount()?);
    let sent = take(&relay);
    ensure!(sent.len() < FILES, "{sent:#?}");
    ensure!(names(node).await?.len() == FILES + 31 && node.get("tree/29/299").await? == "299");

    mount.start(&relay.only(), &["--write-back"])?;
    fs::metadata(mount.path("tree/0/0"))?;
    fs::rename(mount.path("tree/0"), mount.path("tree/moved"))?;
    fs::remove_dir_all(mount.path("tree"))?;
    ensure!(fs::read_dir(mount.path(""))?.count() == 0 && !mount.path("tree").try_exists()?);
    fs::write(mount.path("tree"), "a file")?;
    File::open(mount.path("tree"))?.sync_all()?;
    ensure!(names(node).await? == ["tree"] && mount.status()? == "all changes are uploaded\n");
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_a_full_quota_nothing_is_deleted_or_replaced_until_the_earlier_writes_are_stored() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let url = node.url();
    for name in ["a", "edited", "saved"] {
        node.put(&format!("small/{name}"), "stored").await?;
    }
    let quota = format!("{url}/v1/quotas/small/");
    node.client().put(&quota).json(&json!({ "bytes": 100 })).send().await?.error_for_status()?;
    let mut mount = Mount::new(&url, &["small", "--write-back"])?;
    fs::write(mount.path("b"), [b'b'; 200])?;
    fs::remove_file(mount.path("a"))?;
    fs::remove_file(mount.path("edited"))?;
    fs::write(mount.path("draft"), "new")?;
    fs::rename(mount.path("draft"), mount.path("saved"))?;
    for name in ["", "b", "saved"] {
        let synced = File::open(mount.path(name))?.sync_all();
        ensure!(synced.is_err_and(|error| error.kind() == ErrorKind::QuotaExceeded), "{name}");
    }
    ensure!(
        mount.status()?.contains("quota") && mount.status()?.contains("waits until b is uploaded"),
        "{}",
        mount.status()?
    );

    mount.kill();
    mount.start(&url, &["small", "--write-back"])?;
    ensure!(!mount.path("a").try_exists()? && fs::read(mount.path("saved"))? == b"new");
    ensure!(!mount.unmount()? && mount.status()?.contains("4 files"), "{}", mount.status()?);
    ensure!(node.get("small/a").await? == "stored" && node.get("small/saved").await? == "stored");

    // Another machine's later save survives the delete. A mount without the flag finishes too.
    node.put("small/edited", "theirs").await?;
    node.client().delete(&quota).send().await?.error_for_status()?;
    mount.start(&url, &["small"])?;
    ensure!(!mount.unmount()?, "it did not report the delete that it gave up");
    ensure!(names(node).await? == ["small/b", "small/edited", "small/saved"]);
    ensure!(node.get("small/saved").await? == "new" && node.get("small/edited").await? == "theirs");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sync_of_a_folder_names_a_quota_that_holds_back_only_a_mode() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    for content in ["overwritten", "stored"] {
        node.put("small/a", content).await?;
    }
    let quota = format!("{}/v1/quotas/small/", node.url());
    node.client().put(&quota).json(&json!({ "bytes": 1, "force": true })).send().await?.error_for_status()?;
    let mount = Mount::new(&node.url(), &["small", "--write-back"])?;
    let sync = || File::open(mount.path(""))?.sync_all();
    let (mut mode, mut refusal) = (0o700, None);
    // The node counts the folder's history in the background.
    try_eventually("a new mode is refused", async || {
        mode ^= 0o100;
        fs::set_permissions(mount.path("a"), Permissions::from_mode(mode))?;
        refusal = sync().err().map(|error| error.kind());
        Ok(refusal.is_some())
    })
    .await?;
    ensure!(refusal == Some(ErrorKind::QuotaExceeded), "{refusal:?}");
    node.client().delete(&quota).send().await?.error_for_status()?;
    eventually("the mode is stored", async || sync().is_ok()).await?;
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kill_keeps_a_shrunk_file_and_the_order_of_deletes() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("HISTORY_DAYS", "0")]).await?;
    let node = &cluster.nodes[0];
    let url = node.url();
    node.put("small/a", "stored").await?;
    node.put("small/early", "stored").await?;
    let quota = format!("{url}/v1/quotas/small/");
    node.client().put(&quota).json(&json!({ "bytes": 100 })).send().await?.error_for_status()?;
    let mut mount = Mount::new(&url, &["small", "--write-back"])?;
    fs::remove_file(mount.path("early"))?;
    fs::write(mount.path("b"), [b'b'; 200])?;
    fs::remove_file(mount.path("a"))?;
    fs::copy(mount.path("b"), mount.path("c"))?;
    fs::remove_file(mount.path("b"))?;
    let open = File::options().write(true).open(mount.path("c"))?;
    open.set_modified(SystemTime::UNIX_EPOCH)?;
    open.set_len(199)?;
    let shrunk_at = open.metadata()?.modified()?;
    mount.kill();
    drop(open);

    mount.start(&url, &["small", "--write-back"])?;
    ensure!(fs::read(mount.path("c"))? == [b'b'; 199]);
    ensure!(
        fs::metadata(mount.path("c"))?.modified()? == shrunk_at,
        "it has lost the time of the truncation"
    );
    ensure!(!mount.unmount()? && names(node).await? == ["small/a"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_machines_changes_cause_no_stale_handle_and_no_silent_delete() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let mount = Mount::new(&node.url(), &["--write-back"])?;
    for name in ["deleted", "saved"] {
        node.put(name, "old").await?;
        eventually("it is listed", async || fs::read(mount.path(name)).is_ok()).await?;
    }
    tokio::time::sleep(Duration::from_millis(1100)).await;
    ensure!(fs::read_dir(mount.path(""))?.count() == 2);
    node.client().delete(node.file_url("deleted")).send().await?.error_for_status()?;
    ensure!(fs::read(mount.path("deleted")).is_err_and(|error| error.kind() == ErrorKind::NotFound));

    fs::read(mount.path("saved"))?;
    node.put("saved", "theirs").await?;
    fs::remove_file(mount.path("saved"))?;
    // On a slow machine, the delete has seen their version.
    let is_reported = File::open(mount.path(""))?.sync_all().is_err();
    ensure!(is_reported == (names(node).await? == ["saved"]));
    mount.end()
}
