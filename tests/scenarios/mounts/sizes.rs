//! What a mount sends and fetches of large files, and folders that others have filled.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::Instant;

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, full_or, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::relay::Relay;

const PAGE: usize = 4096;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_a_large_file_only_what_is_touched_is_sent_and_fetched() -> Result<()> {
    let (size, changes) = full_or((1 << 30, 1_000), (24 << 20, 10));
    let cluster = Cluster::start(full_or(3, 2)).await?;
    let mut model = random_bytes(1, size).to_vec();
    cluster.nodes[0].put("large", model.clone()).await?;
    let relay = Relay::start(&cluster.nodes[..1]).await?;
    let mut mount = Mount::new(&relay.only(), &["--cache-size", "3GiB"])?;
    let file = File::options().read(true).write(true).open(mount.path("large"))?;
    let (mut rng, mut page) = (fastrand::Rng::with_seed(2), [0; PAGE]);
    let (chunks, begun) = (cluster.copies().len(), Instant::now());
    relay.take_bytes();
    for _ in 0..changes {
        let at = rng.usize(..size / PAGE) * PAGE;
        rng.fill(&mut model[at..at + PAGE]);
        file.write_all_at(&model[at..at + PAGE], at as u64)?;
        file.sync_all()?;
    }
    let (rate, (sent, fetched)) = (changes as f64 / begun.elapsed().as_secs_f64(), relay.take_bytes());
    println!("{changes} pages with fsync: {rate:.1} a second, {sent} bytes sent, {fetched} fetched");
    ensure!(sent + fetched < changes * 2 * PAGE as u64);
    ensure!(cluster.copies().len() == chunks + changes as usize, "each is one new chunk");

    file.read_exact_at(&mut page, size as u64 / 2)?;
    ensure!(page == model[size / 2..][..PAGE] && relay.take_bytes().1 < 256 << 10);

    // More places than one request takes.
    for at in (0..1_500).map(|place| place * 5_000 + place % 7) {
        model[at] ^= 1;
        file.write_all_at(&model[at..=at], at as u64)?;
    }
    file.sync_all()?;
    drop(file);
    ensure!(relay.take_bytes().0 < 3 << 20, "more than the 500 smallest gaps were sent");
    ensure!(cluster.nodes[1].get("large").await? == model && fs::read(mount.path("large"))? == model);

    ensure!(mount.unmount()?);
    mount.start(&relay.only(), &["--cache-size", "3GiB"])?;
    relay.take_bytes();
    ensure!(fs::read(mount.path("large"))? == model);
    ensure!(relay.take_bytes().1 < size as u64 / 2, "the cache was not kept");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_that_came_with_their_files_are_like_any_other() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    // The file `x` and the folder `x/` are on different pages.
    let between = (0..1_010).map(|number| format!("both/x.{number}"));
    let names =
        ["both/x", "both/x/in", "a/b/c/only", "a/d/only"].map(str::to_owned).into_iter().chain(between);
    node.put_many(names.map(|name| (name, "x"))).await?;
    let mount = Mount::new(&node.url(), &[])?;
    ensure!(fs::read(mount.path("both/x/in"))? == b"x" && fs::read_dir(mount.path("both"))?.count() == 1_011);
    fs::rename(mount.path("a/d/only"), mount.path("moved"))?;
    // A folder is moved whole or not at all, also where the name that would be too long is on its second page.
    node.put(&format!("both/{}last", "z/".repeat(505)), "x").await?;
    let refused = fs::rename(mount.path("both"), mount.path("both-and-longer"));
    ensure!(refused.is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidFilename));
    fs::remove_dir_all(mount.path("a/b"))?;
    let left: Vec<_> = node.list().await?.into_iter().map(|file| file.name.to_string()).take(3).collect();
    ensure!(left == ["a/", "a/d/", "both/x"], "{left:?}");
    mount.end()
}
