//! The times by which backup programs and media servers decide what to read again.

use std::fs::{self, File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_tests::cluster::Cluster;
use kepler_tests::mount::Mount;
use kepler_tests::situations::for_member;
use kepler_tests::waits::eventually;

fn modified(mount: &Mount, name: &str) -> SystemTime {
    fs::metadata(mount.path(name)).and_then(|found| found.modified()).expect(name)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_with_the_same_size_and_mtime_has_another_ctime() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let writer = Mount::of_member(node, &node.url(), &[])?;
    let reader = Mount::of_member(node, &node.url(), &["--read-only"])?;
    let mut changed = Vec::new();
    for text in ["one", "two"] {
        fs::write(writer.path("file"), text)?;
        File::open(writer.path("file"))?.set_modified(SystemTime::UNIX_EPOCH)?;
        ensure!(fs::read_to_string(reader.path("file"))? == text);
        let found = fs::metadata(reader.path("file"))?;
        ensure!(found.mtime() == 0);
        changed.push((found.ctime(), found.ctime_nsec()));
    }
    ensure!(changed[0] < changed[1], "{changed:?}");
    writer.end()?;
    reader.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folders_time_moves_with_its_names_and_outlasts_the_mount() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("films/one", "1").await?;
    node.put("music/one", "1").await?;
    let mut mount = Mount::new(&node.url(), &[])?;
    let music = modified(&mount, "music");

    // As tar unpacks a folder.
    let unpacked = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
    fs::create_dir_all(mount.path("unpacked/inner"))?;
    fs::write(mount.path("unpacked/inner/file"), "")?;
    for folder in ["unpacked", "unpacked/inner"] {
        File::open(mount.path(folder))?.set_modified(unpacked)?;
    }

    // No program lists the folder meanwhile.
    let before = modified(&mount, "films");
    node.put("films/new/two", "2").await?;
    eventually("a new name moves the time", async || modified(&mount, "films") > before).await?;
    let before = modified(&mount, "films");
    node.client().delete(node.file_url("films/one")).send().await?.error_for_status()?;
    eventually("a delete moves the time", async || modified(&mount, "films") > before).await?;
    ensure!(modified(&mount, "unpacked") == unpacked, "the mount took its own change for another's");

    let before = modified(&mount, "films");
    let inner = modified(&mount, "films/new");
    ensure!(mount.unmount()?);
    node.put("films/three", "3").await?;
    mount.start(&node.url(), &[])?;
    eventually("a change between two mounts moves the time", async || modified(&mount, "films") > before)
        .await?;
    ensure!(modified(&mount, "films/new") == inner && modified(&mount, "music") == music);
    ensure!(modified(&mount, "unpacked") == unpacked && modified(&mount, "unpacked/inner") == unpacked);
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_mode_and_another_machines_time_are_both_kept() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("file", "text").await?;
    let one = Mount::new(&node.url(), &[])?;
    let two = Mount::new(&node.url(), &[])?;
    fs::set_permissions(one.path("file"), Permissions::from_mode(0o600))?;
    File::open(two.path("file"))?.set_modified(SystemTime::UNIX_EPOCH)?;
    for mount in [&one, &two] {
        let has_both = |found: Metadata| (found.mode() & 0o777, found.mtime()) == (0o600, 0);
        eventually("it has both changes", async || fs::metadata(mount.path("file")).is_ok_and(has_both))
            .await?;
    }
    one.end()?;
    two.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_lists_a_mode_whose_file_another_machine_has_removed() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("file", "text").await?;
    let mut mount = Mount::new(&node.url(), &[])?;
    let file = File::open(mount.path("file"))?;
    // The mount gets no answer, so the mode is left for the next one.
    node.signal("STOP")?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    mount.kill();
    drop(file);
    node.signal("CONT")?;
    let is_deleted = async || {
        let _ = node.client().delete(node.file_url("file")).send().await;
        node.list().await.is_ok_and(|files| files.is_empty())
    };
    eventually("it is deleted", is_deleted).await?;

    mount.start(&node.url(), &[])?;
    eventually("it is listed", async || mount.status().is_ok_and(|said| said.contains("mode not stored")))
        .await?;
    File::open(mount.path(""))?.sync_all()?;
    mount.end()
}
