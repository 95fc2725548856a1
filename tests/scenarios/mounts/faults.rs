//! A mount whose requests get lost, whose node stands still, whose writes are refused, and that is killed.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, Node, binary};
use kepler_tests::disk::Disk;
use kepler_tests::mount::Mount;
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::for_member;
use kepler_tests::waits::eventually;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};

const WITHIN: Duration = Duration::from_secs(45);

async fn names(node: &Node) -> Result<Vec<String>> {
    Ok(node.list().await?.iter().map(|file| file.name.to_string()).collect())
}

/// Writes a file, and learns whether that succeeded.
fn write(mount: &Mount, name: &str, text: &str) -> std::io::Result<()> {
    let mut file = File::create(mount.path(name))?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_loses_its_answer_is_done_once() -> Result<()> {
    let cluster = for_member(3).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::of_member(&cluster.nodes[0], &relay.only(), &[])?;
    let path = |name| mount.path(name);
    relay.losing("POST /v1/folders", Loss::Answer, || fs::create_dir(path("a")))??;
    let mut file = relay.losing("PUT", Loss::Answer, || File::create_new(path("a/lock")))??;
    for request in ["PUT", "PATCH"] {
        file.write_all(request.as_bytes())?;
        relay.losing(request, Loss::Answer, || file.sync_all())??;
    }
    relay.losing("POST /v1/move", Loss::Answer, || fs::rename(path("a/lock"), path("a/file")))??;
    relay.losing("POST /v1/folders/move", Loss::Answer, || fs::rename(path("a"), path("b")))??;
    file.write_all(b" moved")?;
    drop(file);
    write(&mount, "gone", "soon")?;
    relay.losing("DELETE", Loss::Answer, || fs::remove_file(path("gone")))??;
    let (node, found) = (&cluster.nodes[0], names(&cluster.nodes[0]).await?);
    ensure!(found == ["b/", "b/file"] && node.get("b/file").await? == "PUTPATCH moved", "{found:?}");
    mount.end()
}

/// SQLite would take it for that of a transaction which broke off, and undo what was committed since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_that_a_node_writes_late_does_not_come_back() -> Result<()> {
    let cluster = for_member(3).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    let mut mount = Mount::of_member(&cluster.nodes[0], &relay.only(), &[])?;
    for is_mounted_anew in [false, true] {
        relay.losing("PUT", Loss::Delayed, || write(&mount, "db-journal", "old pages"))??;
        fs::remove_file(mount.path("db-journal"))?;
        if is_mounted_anew {
            mount.kill();
        }
        ensure!(relay.deliver().await?.starts_with("HTTP/1.1 200"), "the store did not take it");
        if is_mounted_anew {
            mount.start(&relay.only(), &[])?;
            let is_gone = async || names(&cluster.nodes[1]).await.is_ok_and(|names| names.is_empty());
            eventually("it is deleted though nobody looks", is_gone).await?;
        }
        ensure!(!mount.path("db-journal").try_exists()? && names(&cluster.nodes[1]).await?.is_empty());
    }
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_another_machine_has_deleted_does_not_come_back_by_a_late_attempt() -> Result<()> {
    let cluster = for_member(1).await?;
    let (node, relay) = (&cluster.nodes[0], Relay::start(&cluster.nodes).await?);
    let (one, two) = (
        Mount::of_member(&cluster.nodes[0], &relay.only(), &[])?,
        Mount::of_member(&cluster.nodes[0], &node.url(), &[])?,
    );
    relay.losing("POST /v1/folders", Loss::Delayed, || fs::create_dir(one.path("lock")))??;
    fs::remove_dir(two.path("lock"))?;
    ensure!(relay.deliver().await?.starts_with("HTTP/1.1 200"), "the store did not take it");
    eventually("it is deleted", async || names(node).await.is_ok_and(|names| names.is_empty())).await
}

/// As vim saves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_that_a_node_does_late_takes_no_newer_file() -> Result<()> {
    let cluster = for_member(1).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::of_member(&cluster.nodes[0], &relay.only(), &[])?;
    write(&mount, "text", "old")?;
    relay
        .losing("POST /v1/move", Loss::Delayed, || fs::rename(mount.path("text"), mount.path("text~")))??;
    write(&mount, "text", "new")?;
    fs::remove_file(mount.path("text~"))?;
    ensure!(
        relay.deliver().await?.starts_with("HTTP/1.1 404") && cluster.nodes[0].get("text").await? == "new"
    );
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_could_not_be_published_is_listed_and_outlives_the_mount() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let (node, url) = (&cluster.nodes[0], cluster.nodes[0].url());
    for name in ["small/changed", "small/overtaken"] {
        node.put(name, "before").await?;
    }
    let quota = format!("{url}/v1/quotas/small/");
    node.client().put(&quota).json(&json!({ "bytes": 1 })).send().await?.error_for_status()?;
    let mut mount = Mount::new(&url, &["small"])?;
    for name in ["changed", "overtaken"] {
        let file = File::options().write(true).open(mount.path(name))?;
        file.write_all_at(b" and after", 6)?;
        ensure!(file.sync_all().is_err_and(|error| error.kind() == ErrorKind::QuotaExceeded));
    }
    // More than may wait.
    let refusals: Vec<_> =
        (0..260).map(|n| write(&mount, &format!("new-{n}"), "new").err().map(|e| e.kind())).collect();
    ensure!(refusals[..254] == [Some(ErrorKind::QuotaExceeded); 254], "{refusals:?}");
    ensure!(refusals[254..] == [Some(ErrorKind::StorageFull); 6], "{refusals:?}");
    fs::remove_file(mount.path("new-0"))?;
    ensure!(mount.status()?.contains("quota") && fs::read_dir(mount.path(""))?.count() == 255);
    mount.kill();
    mount.start(&url, &["small"])?;
    ensure!(fs::read(mount.path("changed"))? == b"before and after");
    ensure!(!mount.unmount()?, "it said that all was published");
    ensure!(mount.status()?.contains("255 files"), "{}", mount.status()?);
    ensure!(mount.start(&url, &["other"]).is_err(), "they would go into another folder");

    node.client().delete(&quota).send().await?.error_for_status()?;
    node.put("small/overtaken", "theirs").await?;
    mount.start(&url, &["small"])?;
    eventually("all is published", async || mount.status().is_ok_and(|said| said.starts_with("all changes")))
        .await?;
    let found = names(node).await?;
    let beside = found.iter().find(|name| name.contains("(conflict")).context("no conflict copy")?;
    for (name, text) in [
        ("small/changed", "before and after"),
        (beside, "before and after"),
        ("small/overtaken", "theirs"),
        ("small/new-253", "new"),
    ] {
        ensure!(node.get(name).await? == text, "{name}");
    }
    ensure!(found.len() == 256, "{found:?}");

    node.client().put(&quota).json(&json!({ "bytes": 1, "force": true })).send().await?.error_for_status()?;
    ensure!(write(&mount, "unwanted", "text").is_err() && !mount.unmount()?);
    mount.start(&url, &["small", "--discard"])?;
    ensure!(!mount.path("unwanted").try_exists()?);
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_and_a_watch_leave_a_node_that_stands_still() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let url = cluster.nodes[0].url();
    let mount = Mount::new(&url, &[])?;
    let mut watch = tokio::process::Command::from(mount.command(binary("kepler")));
    let mut watch =
        watch.args(["watch", "in", "--url", &url]).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().context("it has an output")?).lines();
    // Sooner than any request would give up by itself.
    let mut next = async || -> Result<Value> {
        Ok(serde_json::from_str(
            &tokio::time::timeout(WITHIN, lines.next_line()).await??.context("it ended")?,
        )?)
    };
    ensure!(next().await?["type"] == "watching");
    cluster.nodes[1].put("inside-not", "x").await?;
    cluster.nodes[1].put("in/one", "x").await?;
    ensure!(next().await?["name"] == "in/one");

    let mut file = File::create(mount.path("file"))?;
    file.write_all(b"text")?;
    cluster.nodes[0].signal("STOP")?;
    tokio::time::timeout(WITHIN, tokio::task::spawn_blocking(move || file.sync_all())).await???;
    let again = next().await?;
    ensure!(again["type"] == "watching" && again["node"] != *url, "{again}");
    write(&mount, "in/two", "x")?;
    ensure!(next().await?["name"] == "in/two" && cluster.nodes[2].get("file").await? == "text");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_written_while_their_folder_moves_are_in_it_once() -> Result<()> {
    let cluster = for_member(1).await?;
    let mount = Mount::of_member(&cluster.nodes[0], &cluster.nodes[0].url(), &[])?;
    fs::create_dir(mount.path("0"))?;
    let script = "for n in $(seq 60); do echo $n >> $((n % 6)) || exit 1; done";
    let mut writer = mount.command("sh").args(["-c", script]).current_dir(mount.path("0")).spawn()?;
    let mut moves = 0;
    while moves < 20 && writer.try_wait()?.is_none() {
        fs::rename(mount.path(&moves.to_string()), mount.path(&(moves + 1).to_string()))?;
        moves += 1;
    }
    ensure!(writer.wait()?.success() && names(&cluster.nodes[0]).await?.len() == 7);
    for file in 0..6 {
        ensure!(fs::read_to_string(mount.path(&format!("{moves}/{file}")))?.lines().count() == 10);
    }
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_that_a_full_disk_has_refused_are_not_read_later() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("file", vec![b'o'; 4 << 20]).await?;
    let mut mount = Mount::prepare()?;
    let _small = Disk::mount(&mount.path("").with_file_name(".local"), 1)?;
    mount.start(&node.url(), &[])?;
    fs::read(mount.path("file"))?;
    let file = File::options().write(true).open(mount.path("file"))?;
    let refused = file.write_all_at(&vec![b'n'; 2 << 20], 3_000);
    ensure!(refused.is_err_and(|error| error.kind() == ErrorKind::StorageFull));
    ensure!(file.sync_all().is_err());
    drop(file);
    ensure!(fs::read(mount.path("file"))? == node.get("file").await?, "this machine alone has those bytes");
    ensure!(!mount.unmount()?, "it reported that everything was published");
    Ok(())
}
