//! How many requests a mount sends to create, rename, delete and read files.

use std::fs::{self, File};
use std::io::Read as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::relay::Relay;

/// How long the kernel trusts a lookup, and a little more.
const EXPIRY: Duration = Duration::from_millis(1100);

/// The requests about files since the last call, without the change feed and the probes that a slow answer causes.
fn take(relay: &Relay) -> Vec<String> {
    let is_background = |head: &str| head.starts_with("GET /healthz") || head.starts_with("GET /v1/changes");
    relay.take_heads().into_iter().filter(|head| !is_background(head)).collect()
}

fn count(requests: &[String], start: &str) -> usize {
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
    ensure!((lookups, writes, sent.len()) == (FILES, FILES, 2 * FILES), "{sent:#?}");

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
    // Eight lookups start a scan, and two more come with its three pages. A page lasts a second, so a slow machine may start
    // over once a second.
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
