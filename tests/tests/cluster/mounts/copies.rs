//! `copy_file_range`, which `std::io::copy` uses between two files.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use anyhow::{Result, ensure};
use kepler_tests::cluster::random_bytes;
use kepler_tests::mount::Mount;
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::for_member;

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
