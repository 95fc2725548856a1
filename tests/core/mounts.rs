//! `kepler mount`: programs work on it as on a disk, also where its node dies and where others write the same files.

mod copies;
mod requests;
mod times;
mod write_back;

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::CreatedKey;
use kepler_tests::cluster::{Cluster, client_with, full_or};
use kepler_tests::mount::Mount;
use kepler_tests::situations::for_member;
use kepler_tests::waits::eventually;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn programs_work_on_a_mount_as_on_a_disk() -> Result<()> {
    let cluster = for_member(3).await?;
    let mount = Mount::of_member(
        &cluster.nodes[0],
        &cluster.nodes[0].url(),
        &["--cache-size", "10MB", "--allow-other"],
    )?;
    let path = |name: &str| mount.path(name);
    fs::create_dir_all(path("a/b"))?;
    fs::write(path("a/b/one"), "one")?;
    OpenOptions::new().append(true).open(path("a/b/one"))?.write_all(b" more")?;
    fs::set_permissions(path("a/b/one"), fs::Permissions::from_mode(0o600))?;
    symlink("b/one", path("a/link"))?;
    ensure!(fs::read(path("a/link"))? == b"one more" && fs::read_link(path("a/link"))? == Path::new("b/one"));
    // As editors save.
    fs::write(path("a/new"), "two")?;
    fs::rename(path("a/new"), path("a/b/one"))?;
    ensure!(fs::read(path("a/b/one"))? == b"two");
    // As Vim saves. A share link follows.
    let name = format!("{}a/b/one", cluster.nodes[0].home());
    let link = json!({ "kind": "link", "grants": [{ "right": "read", "on": name }] });
    let create = cluster.nodes[0].client().post(cluster.nodes[0].url() + "/v1/keys").json(&link);
    let link: CreatedKey = create.send().await?.error_for_status()?.json().await?;
    let guest = client_with(Some(&format!("{}.{}", link.id, link.secret.context("no secret")?)));
    fs::rename(path("a/b/one"), path("a/b/one.old"))?;
    fs::write(path("a/b/one"), "two")?;
    fs::remove_file(path("a/b/one.old"))?;
    eventually("the link serves the saved file", async || {
        let answer = guest.get(format!("{}/v1/files/{name}", cluster.nodes[1].url())).send().await;
        answer.is_ok_and(|answer| answer.status().is_success())
    })
    .await?;
    fs::rename(path("a"), path("c"))?;
    ensure!(fs::read(path("c/b/one"))? == b"two" && !path("a").exists());
    let refused = fs::remove_dir(path("c/b")).map_err(|error| error.kind());
    ensure!(refused == Err(ErrorKind::DirectoryNotEmpty), "{refused:?}");
    // A deleted file stays readable while it is open.
    let mut open = File::open(path("c/b/one"))?;
    fs::remove_file(path("c/b/one"))?;
    let mut kept = String::new();
    open.read_to_string(&mut kept)?;
    ensure!(kept == "two" && !path("c/b/one").exists());
    drop(open);
    fs::remove_dir(path("c/b"))?;
    ensure!(fs::hard_link(path("c/link"), path("c/hard")).is_err());
    // In the long form, more names than one answer of a node has. `sizes` lists as many in every run.
    let many = full_or(1_100, 20);
    fs::create_dir(path("many"))?;
    for number in 0..many {
        symlink("nowhere", path(&format!("many/{number}")))?;
    }
    ensure!(fs::read_dir(path("many"))?.count() == many);
    ensure!(mount.status()? == "all changes are uploaded\n");
    mount.end()?;

    let mount = Mount::of_member(&cluster.nodes[0], &cluster.nodes[1].url(), &["--read-only", "--"])?;
    ensure!(fs::metadata(mount.path("many"))?.is_dir());
    let refused = fs::write(mount.path("x"), "x").map_err(|error| error.kind());
    ensure!(refused == Err(ErrorKind::ReadOnlyFilesystem), "{refused:?}");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_mount_leaves_the_volume_beneath_it() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut mount = Mount::prepare()?;
    let top = mount.path("");
    let run = |program: &str, arguments: &[&str]| -> Result<()> {
        ensure!(Command::new(program).args(arguments).arg(&top).status()?.success(), "{program} failed");
        Ok(())
    };
    run("mount", &["-t", "tmpfs", "volume"])?;
    fs::write(top.join("beneath"), "")?;
    mount.start(&cluster.nodes[0].url(), &[])?;
    ensure!(mount.unmount()? && top.join("beneath").exists(), "after an unmount");

    // An open folder keeps the process alive after a lazy unmount.
    mount.start(&cluster.nodes[0].url(), &[])?;
    let open = File::open(&top)?;
    run("umount", &["--lazy"])?;
    ensure!(mount.stop()? && top.join("beneath").exists(), "after SIGTERM");
    drop(open);
    run("umount", &[])
}

/// The file is compared with one in memory after each step, which is written, cut and closed at random, while the node that serves
/// it dies.
#[tokio::test(flavor = "multi_thread")]
async fn no_byte_differs_while_the_node_of_a_mount_dies() -> Result<()> {
    let mut cluster = for_member(3).await?;
    let mount = Mount::of_member(&cluster.nodes[0], &cluster.nodes[0].url(), &[])?;
    let path = mount.path("file");
    let mut rng = fastrand::Rng::with_seed(5);
    let (mut model, steps) = (Vec::new(), full_or(5_000, 120));
    let open = || OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
    let mut file = open()?;
    for step in 0..steps {
        match rng.u8(..10) {
            0..5 => {
                let (at, mut bytes) = (rng.usize(..9_000_000), vec![0; rng.usize(1..60_000)]);
                rng.fill(&mut bytes);
                file.write_all_at(&bytes, at as u64)?;
                model.resize(model.len().max(at + bytes.len()), 0);
                model[at..at + bytes.len()].copy_from_slice(&bytes);
            }
            5 => {
                let size = rng.usize(..9_000_000);
                file.set_len(size as u64)?;
                model.resize(size, 0);
            }
            6 => file.sync_all()?,
            7 => file = open()?,
            _ => {
                let (at, mut bytes) = (rng.usize(..9_000_000), vec![0; 100_000]);
                let read = file.read_at(&mut bytes, at as u64)?;
                let expected = &model[at.min(model.len())..model.len().min(at + bytes.len())];
                ensure!(
                    bytes[..read] == expected[..read] && (read > 0 || expected.is_empty()),
                    "step {step}"
                );
            }
        }
        if step == steps / 3 {
            cluster.nodes[0].kill();
        }
    }
    drop(file);
    ensure!(fs::read(&path)? == model, "it differs in the end");
    let read = cluster.nodes[2].get("file").await?;
    ensure!(read == model, "another node has something else");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_two_machines_write_excludes_each_other_or_is_kept_beside() -> Result<()> {
    let cluster = for_member(3).await?;
    let [one, two] = [0, 2].map(|node| Mount::of_member(&cluster.nodes[0], &cluster.nodes[node].url(), &[]));
    let (one, two) = (one?, two?);
    // Lock files.
    let lock =
        |mount: &Mount| OpenOptions::new().write(true).create_new(true).mode(0o600).open(mount.path("lock"));
    let held = lock(&one)?;
    ensure!(lock(&two).map_err(|error| error.kind()).err() == Some(ErrorKind::AlreadyExists));
    drop(held);
    fs::remove_file(one.path("lock"))?;
    eventually("the lock is free", async || lock(&two).is_ok()).await?;
    // `flock` holds on this machine also where another touches the file.
    let held = File::open(one.path("lock"))?;
    held.lock()?;
    drop(File::create(two.path("lock"))?);
    ensure!(File::open(one.path("lock"))?.try_lock().is_err(), "two hold it");
    drop(held);
    // An edit is seen after its close.
    fs::write(one.path("text"), "first")?;
    eventually("the other sees it", async || fs::read(two.path("text")).is_ok_and(|text| text == b"first"))
        .await?;
    // Each appends to what the other has just appended, though it was told another size a moment ago.
    let append = |mount: &Mount, text: &str| -> Result<()> {
        Ok(OpenOptions::new().append(true).open(mount.path("log"))?.write_all(text.as_bytes())?)
    };
    fs::write(one.path("log"), "0")?;
    eventually("both have it", async || fs::metadata(two.path("log")).is_ok()).await?;
    for _ in 0..10 {
        append(&one, "1")?;
        append(&two, "2")?;
    }
    ensure!(
        fs::read_to_string(one.path("log"))? == format!("0{}", "12".repeat(10)),
        "something was overwritten"
    );
    ensure!(fs::read_to_string(two.path("log"))? == format!("0{}", "12".repeat(10)), "something is cut off");
    // An open file keeps its old content; a later open gets the new content, and appends to that.
    let mut reader = File::open(two.path("log"))?;
    fs::write(one.path("log"), "new")?;
    ensure!(fs::read(two.path("log"))? == b"new", "who opens it after the close has the old");
    append(&two, "er")?;
    let mut old = String::new();
    reader.read_to_string(&mut old)?;
    drop(reader);
    ensure!(old.starts_with("01212") && fs::read(one.path("log"))? == b"newer", "{old}");
    // To change its mode is not to edit it.
    let mut writer = OpenOptions::new().append(true).open(one.path("log"))?;
    fs::set_permissions(two.path("log"), fs::Permissions::from_mode(0o600))?;
    writer.write_all(b"!")?;
    drop(writer);
    ensure!(fs::read(two.path("log"))? == b"newer!", "it went into a conflict copy");
    for mount in [&one, &two] {
        let is_private =
            async || fs::metadata(mount.path("log")).is_ok_and(|log| log.mode() & 0o777 == 0o600);
        eventually("its mode stays", is_private).await?;
    }
    // A program that waits for a file finds it as it was closed last, also just after it was not there.
    for last in ["1", "2", "3"] {
        for text in ["old", last] {
            fs::write(one.path("flag"), text)?;
            fs::metadata(two.path("flag"))?;
        }
        ensure!(fs::read_to_string(two.path("flag"))? == last, "it has the bytes of before");
        fs::remove_file(one.path("flag"))?;
        ensure!(File::open(two.path("flag")).is_err(), "it was deleted");
    }
    // Both edit it at once.
    let [mut ours, mut theirs] = [&one, &two]
        .map(|mount| OpenOptions::new().append(true).open(mount.path("text")).context("open"))
        .map(Result::unwrap);
    ours.write_all(b" ours")?;
    theirs.write_all(b" theirs")?;
    ours.sync_all()?;
    theirs.sync_all()?;
    drop((ours, theirs));
    let all = || -> Result<Vec<String>> {
        let mut texts = Vec::new();
        for entry in fs::read_dir(one.path(""))? {
            let path = entry?.path();
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("text")) {
                texts.push(fs::read_to_string(path)?);
            }
        }
        texts.sort();
        Ok(texts)
    };
    eventually("both are kept", async || all().is_ok_and(|texts| texts == ["first ours", "first theirs"]))
        .await?;
    ensure!(fs::metadata(one.path("text"))?.size() == 10);
    one.end()?;
    two.end()
}
