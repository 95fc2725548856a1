//! How many requests a mount sends to create, rename, delete, list and read files.

use std::fs::{self, File, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::relay::Relay;

/// How long the kernel trusts a lookup, and a little more.
const EXPIRY: Duration = Duration::from_millis(1100);

/// The requests about files since the last call, without the change feed and the probes that a slow answer causes.
pub fn take(relay: &Relay) -> Vec<String> {
    let is_background = |head: &str| head.starts_with("GET /healthz") || head.starts_with("GET /v1/changes");
    relay.take_heads().into_iter().filter(|head| !is_background(head)).collect()
}

pub fn count(requests: &[String], start: &str) -> usize {
    requests.iter().filter(|head| head.starts_with(start)).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_create_takes_two_requests_and_a_delete_in_a_scan_one() -> Result<()> {
    const FILES: usize = 100;
    let cluster = Cluster::start(1).await?;
    let (node, relay) = (&cluster.nodes[0], Relay::start(&cluster.nodes).await?);
    let mount = Mount::new(&relay.only(), &[])?;
    let path = |number: usize| mount.path(&format!("{number:03}"));
    take(&relay);
    (0..FILES).try_for_each(|number| fs::write(path(number), "small"))?;
    let sent = take(&relay);
    let (lookups, writes) = (count(&sent, "GET /v1/files?"), count(&sent, "PUT /v1/files/"));
    // Ascending lookups also read one page ahead.
    ensure!(writes == FILES && lookups <= FILES + 2 && sent.len() == lookups + writes, "{sent:#?}");

    // A scan hides no change: not one from before it, nor from `open` one that is newer than its page.
    node.put("015", "changed").await?;
    tokio::time::sleep(EXPIRY).await;
    for number in 0..20 {
        ensure!(fs::metadata(path(number))?.len() == if number == 15 { 7 } else { 5 }, "file {number}");
    }
    node.put("020", "changed").await?;
    ensure!(fs::read(path(20))? == b"changed");
    // Another thread can take a lock file that the page still lists.
    node.client().delete(node.file_url("021")).send().await?.error_for_status()?;
    let lock = path(21);
    std::thread::spawn(move || File::create_new(lock).map(drop)).join().expect("it does not panic")?;

    tokio::time::sleep(EXPIRY).await;
    take(&relay);
    let begun = Instant::now();
    (0..FILES).try_for_each(|number| fs::remove_file(path(number)))?;
    let (seconds, sent) = (begun.elapsed().as_secs() as usize, take(&relay));
    ensure!(count(&sent, "DELETE /v1/files/") == FILES && node.list().await?.is_empty(), "{sent:#?}");
    // Eight lookups start a walk. On a slow machine, a pause may end it.
    ensure!(sent.len() - FILES <= 13 * (1 + seconds), "in {seconds} s: {sent:#?}");
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_lists_its_names_only_if_another_client_changed_them() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::new(&relay.only(), &[])?;
    fs::write(mount.path("saved"), "first")?;
    fs::write(mount.path("draft"), "second")?;
    take(&relay);
    fs::rename(mount.path("draft"), mount.path("saved"))?;
    let sent = take(&relay);
    ensure!((count(&sent, "POST /v1/move"), count(&sent, "GET /v1/files?")) == (1, 0), "{sent:#?}");

    for (changed, expected) in [("saved", "ours"), ("draft", "theirs")] {
        fs::write(mount.path("draft"), "ours")?;
        fs::metadata(mount.path("saved"))?;
        node.put(changed, "theirs").await?;
        fs::rename(mount.path("draft"), mount.path("saved"))?;
        ensure!(fs::read_to_string(mount.path("saved"))? == expected, "{changed} was changed");
        ensure!(node.list().await?.len() == 1, "{changed} was changed");
    }
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_walk_takes_a_few_requests_and_sees_what_was_stored_before_it() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put_many((0..100).map(|number| (format!("tree/{}/{}/note", number / 10, number % 10), "text")))
        .await?;
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::new(&relay.only(), &[])?;
    let walk = || -> Result<String> {
        Ok(String::from_utf8(mount.command("ls").arg("-lR").arg(mount.path("tree")).output()?.stdout)?)
    };
    take(&relay);
    ensure!(walk()?.matches(" note\n").count() == 100);
    let sent = take(&relay);
    ensure!(sent.len() < 30, "for 111 folders: {sent:#?}");

    node.put("tree/9/9/new", "text").await?;
    node.client().delete(node.file_url("tree/5/5/note")).send().await?.error_for_status()?;
    let listed = walk()?;
    ensure!(listed.contains(" new\n") && !listed.contains("tree/5/5"), "{listed}");

    take(&relay);
    drop(File::open(mount.path("tree/0/0/note"))?);
    tokio::time::sleep(Duration::from_millis(200)).await;
    let sent = take(&relay);
    ensure!(count(&sent, "HEAD /v1/files/tree/0/0/note") > 0, "`open` asks a majority: {sent:#?}");
    ensure!(
        count(&sent, "GET /v1/files/") + count(&sent, "GET /v1/chunks/") == 0,
        "nothing was read: {sent:#?}"
    );
    mount.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_and_modes_share_a_rename_or_a_page_and_outlive_the_mount() -> Result<()> {
    const FILES: usize = 60;
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let relay = Relay::start(&cluster.nodes).await?;
    let mut mount = Mount::new(&relay.only(), &[])?;
    let reader = Mount::new(&node.url(), &["--read-only"])?;
    let writes =
        || take(&relay).iter().filter(|head| !head.starts_with("GET") && !head.starts_with("HEAD")).count();
    let stored = |number: usize| -> Result<(u32, i64)> {
        let found = File::open(reader.path(&number.to_string()))?.metadata()?;
        Ok((found.mode() & 0o777, found.mtime()))
    };
    // As rsync writes.
    for number in 0..FILES {
        let draft = mount.path("draft");
        File::create_new(&draft)?.write_all(b"text")?;
        ensure!(mount.command("touch").args(["--no-create", "--date=@0"]).arg(&draft).status()?.success());
        File::open(&draft)?.set_permissions(Permissions::from_mode(0o640))?;
        fs::rename(draft, mount.path(&number.to_string()))?;
    }
    ensure!(writes() < 4 * FILES && stored(0)? == (0o640, 0));

    for number in 0..FILES {
        fs::set_permissions(mount.path(&number.to_string()), Permissions::from_mode(0o600))?;
    }
    File::open(mount.path(""))?.sync_all()?;
    ensure!(writes() < FILES && stored(FILES - 1)? == (0o600, 0));

    // Another machine replaces one file before the next mount sends its mode.
    let files = ["1", "2"].map(|name| mount.path(name));
    files.iter().try_for_each(|file| fs::set_permissions(file, Permissions::from_mode(0o400)))?;
    mount.kill();
    node.put("2", "theirs").await?;
    mount.start(&relay.only(), &[])?;
    mount.end()?;
    ensure!(stored(1)? == (0o400, 0) && node.get("2").await? == "theirs");
    ensure!(node.list().await?.len() == FILES, "a mode is not worth a conflict copy");
    reader.end()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sequential_read_requests_each_chunk_once() -> Result<()> {
    const CHUNK: usize = 4 << 20;
    const CHUNKS: usize = 6;
    let cluster = Cluster::start(1).await?;
    let bytes = random_bytes(1, CHUNKS * CHUNK);
    cluster.nodes[0].put("large", bytes.clone()).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::new(&relay.only(), &["--cache-size", "1MB"])?;
    take(&relay);
    let (mut file, mut block) = (File::open(mount.path("large"))?, vec![0; 128 << 10]);
    for expected in bytes.chunks(block.len()) {
        file.read_exact(&mut block)?;
        ensure!(block == expected);
    }
    drop(file);
    let sent = take(&relay);
    for start in (0..CHUNKS).map(|chunk| chunk * CHUNK) {
        let range = format!("bytes={start}-{}\r\n", start + CHUNK - 1);
        ensure!(sent.iter().filter(|head| head.contains(&range)).count() == 1, "{range}: {sent:#?}");
    }
    // Besides: the lookup, the open, the manifest, and the kernel's first reads, which are not known to be sequential yet.
    ensure!(count(&sent, "GET /v1/chunks/") == 1 && sent.len() <= CHUNKS + 10, "{sent:#?}");
    mount.end()
}
