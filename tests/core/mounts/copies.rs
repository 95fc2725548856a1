//! `copy_file_range`, which `std::io::copy` uses between two files.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::for_member;
use kepler_tests::waits::eventually;

const SIZE: usize = 2 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_needs_no_transfer_and_has_the_right_bytes_in_any_case() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let relay = Relay::start(&cluster.nodes).await?;
    let mount = Mount::of_member(node, &relay.only(), &[])?;
    let bytes = random_bytes(1, SIZE);
    node.put("film", bytes.clone()).await?;
    node.put("old", "other content").await?;
    let film = || File::open(mount.path("film"));
    let create = |name: &str| File::create(mount.path(name));

    relay.take_bytes();
    relay.losing("POST /v1/compose", Loss::Answer, || fs::copy(mount.path("film"), mount.path("new")))??;
    // In two calls, and over another file.
    let mut source = film()?;
    let mut copy = create("old")?;
    io::copy(&mut (&mut source).take(1_000), &mut copy)?;
    io::copy(&mut source, &mut copy)?;
    copy.sync_all()?;
    let (sent, fetched) = relay.take_bytes();
    ensure!(sent + fetched < SIZE as u64 / 8, "{sent} bytes were sent, and {fetched} fetched");
    ensure!(node.get("new").await? == bytes && node.get("old").await? == bytes);

    io::copy(&mut film()?.take(1_000), &mut create("start")?)?;
    ensure!(node.get("start").await? == bytes[..1_000]);

    source.seek(SeekFrom::Start(1_000))?;
    io::copy(&mut source, &mut create("end")?)?;
    ensure!(node.get("end").await? == bytes[1_000..]);

    copy = create("longer")?;
    io::copy(&mut film()?, &mut copy)?;
    copy.write_all(b"more")?;
    let longer = [&bytes[..], b"more"].concat();
    ensure!(fs::read(mount.path("longer"))? == longer, "before it is published");
    copy.sync_all()?;
    ensure!(node.get("longer").await? == longer);

    copy = create("orphan")?;
    io::copy(&mut film()?, &mut copy)?;
    fs::remove_file(mount.path("film"))?;
    copy.sync_all()?;
    ensure!(node.get("orphan").await? == bytes);
    drop((source, copy));
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_copy_outlasts_its_source_or_is_set_aside() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("GC_GRACE_SECS", "1"), ("INVENTORY_INTERVAL_SECS", "1")]).await?;
    let node = &cluster.nodes[0];
    let mount = Mount::new(&node.url(), &[])?;
    node.put("lost.copy", "old").await?;
    let mut copies = Vec::new();
    for name in ["deleted", "folder/moved", "replaced", "rewritten", "lost"] {
        let stored = node.put(name, name).await?;
        // A small file that is opened only for reading is fetched into the cache.
        let mut source = File::options().read(true).write(true).open(mount.path(name))?;
        let target = format!("{}.copy", name.replace('/', "-"));
        let mut copy = File::create(mount.path(&target))?;
        io::copy(&mut source, &mut copy)?;
        copies.push((name, stored, target, copy));
    }

    fs::remove_file(mount.path("deleted"))?;
    fs::rename(mount.path("folder"), mount.path("elsewhere"))?;
    fs::write(mount.path("rewritten"), "new")?;
    fs::remove_file(mount.path("elsewhere/moved"))?;
    fs::write(mount.path("new"), "new")?;
    fs::rename(mount.path("new"), mount.path("replaced"))?;
    node.put("lost", "theirs").await?;

    for (name, stored, target, mut copy) in copies {
        let gone =
            [format!("/v1/chunks/{}", stored.cid), format!("/v1/files/{name}?version={}", stored.version)];
        for path in gone {
            let get = || node.client().get(format!("{}{path}", node.url())).send();
            eventually(&path, async || get().await.is_ok_and(|got| !got.status().is_success())).await?;
        }
        copy.write_all(b" and more")?;
        let is_lost = name == "lost";
        ensure!(copy.sync_all().is_err() == is_lost, "{name}");
        let expected = if is_lost { "old".to_owned() } else { format!("{name} and more") };
        ensure!(node.get(&target).await? == expected, "{name}");
    }
    let files = node.list().await?;
    let aside = files.iter().find(|file| file.name.as_str().contains("incomplete"));
    let aside = aside.context("the lost copy was not set aside")?;
    ensure!(node.get(aside.name.as_str()).await? == "\0\0\0\0 and more");
    mount.end()
}
