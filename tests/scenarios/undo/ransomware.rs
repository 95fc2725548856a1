//! A stolen write key overwrites and deletes a folder through S3 and a mount, and one `kepler restore` brings it back.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_protocol::api::{CreatedKey, NodeStatus};
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, client, full_or, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::mount::Mount;
use kepler_tests::signed::{self, Key};
use kepler_tests::waits::instant;
use reqwest::{Method, RequestBuilder, StatusCode};

use crate::trees::tree;

/// Files in each subfolder. The first subfolder is attacked through the mount, and all others through S3.
const PER_FOLDER: usize = 50;

/// How often some files are overwritten: more than the ten recent versions that thinning keeps.
const ROUNDS: usize = 12;

/// The size of one file that has several chunks.
const LARGE: usize = 9 << 20;

fn file_name(number: usize) -> String {
    format!("{:04}/{number}.jpg", number / PER_FOLDER)
}

/// Makes `files` files that differ in content, time and mode, with a link and an empty folder.
fn make_album(album: &Path, files: usize) -> Result<()> {
    for number in 0..files {
        let path = album.join(file_name(number));
        fs::create_dir_all(path.parent().context("it is in a folder")?)?;
        fs::write(&path, random_bytes(number as u64, if number == files - 1 { LARGE } else { 100 }))?;
        let file = File::open(&path)?;
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::new(1_500_000_000 + number as u64, 7))?;
        file.set_permissions(Permissions::from_mode([0o644, 0o600, 0o755][number % 3]))?;
    }
    symlink("1.jpg", album.join("0000/link"))?;
    Ok(fs::create_dir(album.join("0000/empty"))?)
}

fn attack_through_a_mount(node: &Node, token: &str) -> Result<()> {
    let mount = Mount::new(&node.url(), &["vault/album", "--token", token])?;
    for (round, files) in (0..ROUNDS).map(|round| (round, if round == 0 { PER_FOLDER } else { 3 })) {
        (0..files)
            .try_for_each(|number| fs::write(mount.path(&file_name(number)), format!("locked {round}")))?;
    }
    fs::rename(mount.path(&file_name(0)), mount.path("0.locked"))?;
    fs::remove_dir_all(mount.path("0000"))?;
    fs::write(mount.path("READ-ME.txt"), "pay")?;
    mount.terminate()
}

/// How often a file is overwritten through S3 before it is deleted. The small form only deletes most files.
fn overwrites(number: usize, files: usize) -> usize {
    if number.is_multiple_of(500) || number == files - 1 {
        ROUNDS
    } else {
        usize::from(number.is_multiple_of(full_or(1, 10)))
    }
}

async fn attack_through_s3(node: &Node, key: &Key, files: usize) -> Result<()> {
    let (client, url) = (client(), node.url());
    let attack = async |number: usize| {
        let path = format!("/vault/album/{}", file_name(number));
        let request = |method| signed::request(&client, method, &url, &path, "", key);
        for round in 0..overwrites(number, files) {
            send(|| request(Method::PUT).body(format!("{number} locked {round}"))).await?;
        }
        send(|| request(Method::DELETE)).await
    };
    stream::iter(PER_FOLDER..files).map(attack).buffer_unordered(32).try_collect().await
}

/// Sends a request, and repeats it after a 503 as S3 clients do.
async fn send(request: impl Fn() -> RequestBuilder) -> Result<()> {
    let mut retries = 5;
    loop {
        let response = request().send().await?;
        let (status, body) = (response.status(), response.text().await?);
        if status.is_success() {
            return Ok(());
        }
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE && retries > 0, "{status}: {body}");
        println!("repeating a request after {body}");
        retries -= 1;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn status(node: &Node) -> Result<NodeStatus> {
    node.json("/v1/status").await
}

/// Bytes that a node has received from clients, and has sent to or received from members as chunks.
async fn traffic(node: &Node) -> Result<u64> {
    let metrics = node.client().get(format!("{}/metrics", node.url())).send().await?.text().await?;
    let counters = ["kepler_transfer_bytes_total", "kepler_http_received_bytes_total"];
    let lines = metrics.lines().filter(|line| counters.iter().any(|name| line.starts_with(name)));
    lines.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<u64>()?)).sum()
}

/// The restoring node is killed after a third of the files, which is more than a page of 250.
/// A single node is started again; of several, the others finish.
async fn drill(nodes: usize, files: usize) -> Result<()> {
    let mut cluster = Cluster::start_with(nodes, &[("API_TOKEN", API_TOKEN)]).await?;
    let folder = tempfile::tempdir()?;
    let admin = user(&cluster.nodes[0], folder.path());
    let kepler = |args: &[&str]| admin.exits(0, &[&["--token", API_TOKEN], args].concat());
    make_album(&folder.path().join("album"), files)?;
    kepler(&["sync", "-q", "album", "kepler:vault/album"])?;
    let created = kepler(&["--json", "key", "create", "--read", "vault/", "--write", "vault/"])?;
    let CreatedKey { id, secret, .. } = serde_json::from_slice(&created.stdout)?;
    let key = Key { id: id.to_string(), secret: secret.context("a secret")? };
    let token = format!("{}.{}", key.id, key.secret);
    let before = instant();

    let last = nodes - 1;
    attack_through_a_mount(&cluster.nodes[last], &token)?;
    attack_through_s3(&cluster.nodes[last], &key, files).await?;
    for destroy in [&["rm", "--purge", "-r", "vault"][..], &["history", "vault", "--keep", "0"]] {
        admin.exits(1, &[&["--token", &token], destroy].concat())?;
    }
    let left = kepler(&["find", "vault"])?;
    ensure!(!text(&left.stdout).contains(".jpg"), "{}", text(&left.stdout));
    let (stored, mut moved) =
        (status(&cluster.nodes[last]).await?.storage.bytes, traffic(&cluster.nodes[last]).await?);

    let mut restore = admin.command(&["--token", API_TOKEN, "restore", "-r", "vault/album", "--at", &before]);
    let (mut restore, begun) = (restore.stdout(Stdio::piped()).spawn()?, Instant::now());
    while status(&cluster.nodes[0]).await?.files < files as u64 / 3 {
        ensure!(restore.try_wait()?.is_none(), "the restore ended before a third of the files were back");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.nodes[0].kill();
    println!("{:.0} names a second until the kill", files as f64 / 3.0 / begun.elapsed().as_secs_f64());
    ensure!(restore.try_wait()?.is_none(), "the restore ended before its node was killed");
    if nodes == 1 {
        cluster.nodes[0].start()?;
        moved = 0;
    }
    let restored = restore.wait_with_output()?;
    println!("after {:.1?}: {}", begun.elapsed(), text(&restored.stdout));
    ensure!(restored.status.success(), "the restore ended with {}", restored.status);
    let moved = traffic(&cluster.nodes[last]).await? - moved;
    println!("{moved} bytes moved");
    ensure!(moved < LARGE as u64 / 9, "{moved} bytes moved");
    ensure!(status(&cluster.nodes[last]).await?.storage.bytes <= stored, "the restore stored new chunks");

    let reader = user(&cluster.nodes[last], folder.path());
    reader.exits(0, &["--token", API_TOKEN, "sync", "-q", "kepler:vault/album", "back"])?;
    let mut diff = Command::new("diff");
    ensure!(
        diff.args(["-r", "--no-dereference", "album", "back"]).current_dir(folder.path()).status()?.success()
    );
    let (album, back) = (tree(&folder.path().join("album"))?, tree(&folder.path().join("back"))?);
    let differing: Vec<_> =
        album.keys().filter(|path| album.get(*path) != back.get(*path)).take(10).collect();
    ensure!(differing.is_empty(), "times or modes differ: {differing:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn other_nodes_finish_the_restore_of_an_attacked_folder() -> Result<()> {
    drill(3, full_or(100_000, 800)).await
}

/// On one node, because three would triple the cost of the large folder.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_node_finishes_the_restore_of_an_attacked_folder() -> Result<()> {
    drill(1, full_or(20_000, 1_000)).await
}
