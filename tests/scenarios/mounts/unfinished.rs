//! What a mount must not publish, and what it does with edits that it cannot publish as they are.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, binary};
use kepler_tests::disk::Disk;
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand_root;
use kepler_tests::situations::for_member;
use kepler_tests::waits::eventually;
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(90);

/// The bytes of the unfinished file that `--status` names for `name`.
fn local_copy(mount: &Mount, name: &str) -> Result<Vec<u8>> {
    let said =
        mount.command(binary("kepler")).args(["--json", "mount", "--status"]).arg(mount.path("")).output()?;
    let status: Value = serde_json::from_slice(&said.stdout)?;
    let file = status["waiting"].as_array().into_iter().flatten().find(|file| file["name"] == name);
    Ok(fs::read(
        file.and_then(|file| file["local_file"].as_str()).with_context(|| format!("{name}: {status}"))?,
    )?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_save_that_fills_the_disk_leaves_the_stored_file_as_it_was() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let (node, old) = (&cluster.nodes[0], vec![b'o'; 3 << 20]);
    node.put("file", old.clone()).await?;
    let mut mount = Mount::prepare()?;
    let _small = Disk::mount(&mount.path("").with_file_name(".local"), 2)?;
    mount.start(&node.url(), &[])?;
    let new = mount.path("").with_file_name("new");
    fs::write(&new, vec![b'n'; 3 << 20])?;
    for save in [r#"cp "$0" file"#, r#"cat "$0" > file"#, r#"dd if="$0" of=file bs=64k conv=notrunc"#] {
        let mut shell = mount.command("sh");
        shell.args(["-c", save]).arg(&new).current_dir(mount.path("")).stderr(Stdio::null());
        ensure!(!shell.status()?.success(), "{save}");
        eventually("the stump is named", async || {
            local_copy(&mount, "file").is_ok_and(|stump| stump.starts_with(b"n"))
        })
        .await?;
        ensure!(node.get("file").await? == old && fs::read(mount.path("file"))? == old, "{save}");
    }
    fs::write(mount.path("file"), "it fits")?;
    ensure!(node.get("file").await? == "it fits" && mount.status()? == "all changes are uploaded\n");

    // A program that ignores errors, and saves by renaming.
    let mut file = File::create_new(mount.path("file.tmp"))?;
    ensure!(
        file.write_all(&old).is_err() && file.sync_all().is_err_and(|e| e.kind() == ErrorKind::StorageFull)
    );
    drop(file);
    ensure!(fs::rename(mount.path("file.tmp"), mount.path("file")).is_err());
    ensure!(mount.status()?.contains("a write to it failed") && node.get("file").await? == "it fits");
    fs::remove_file(mount.path("file.tmp"))?;

    // A database rolls back by cutting off what it could not write.
    let file = File::options().write(true).open(mount.path("file"))?;
    eventually("the deleted stump has freed its room", async || file.write_all_at(b"I", 0).is_ok()).await?;
    ensure!(file.write_all_at(&old, 7).is_err());
    file.set_len(7)?;
    file.sync_all()?;
    drop(file);
    ensure!(node.get("file").await? == "It fits");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_that_is_terminated_publishes_no_half_written_file() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    node.put("saved", "the old text").await?;
    let mut mount = Mount::of_member(&cluster.nodes[0], &node.url(), &[])?;
    let [mut saved, mut new, mut synced] =
        ["saved", "new", "synced"].map(|name| File::create(mount.path(name)).unwrap());
    for file in [&mut saved, &mut new, &mut synced] {
        file.write_all(b"half")?;
    }
    synced.sync_all()?;
    // Neither a reader's close publishes, nor that of a child process which inherits the descriptors.
    ensure!(fs::read(mount.path("saved"))? == b"half" && mount.status()?.contains("saved"));
    ensure!(!mount.stop()?, "it reported that everything was published");
    ensure!(saved.sync_all().is_err());
    drop((saved, new, synced));

    mount.start(&node.url(), &[])?;
    ensure!(fs::read(mount.path("saved"))? == b"the old text" && !mount.unmount()?);
    ensure!(local_copy(&mount, "saved")? == b"half" && local_copy(&mount, "new")? == b"half");
    ensure!(node.get("saved").await? == "the old text" && node.get("synced").await? == "half");
    ensure!(node.list().await?.len() == 2);
    mount.start(&node.url(), &["--discard"])?;
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_of_a_version_that_has_been_collected_becomes_a_conflict_copy() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("GC_GRACE_SECS", "1"), ("INVENTORY_INTERVAL_SECS", "1")]).await?;
    let node = &cluster.nodes[0];
    let mount = Mount::new(&node.url(), &[])?;
    let mut opened = Vec::new();
    for name in ["read", "unread"] {
        let stored = node.put(name, name).await?;
        ensure!(name == "unread" || fs::read(mount.path(name))? == b"read");
        opened.push((name, stored, File::options().append(true).open(mount.path(name))?));
        node.put(name, "theirs").await?;
    }
    for (name, stored, mut file) in opened {
        let gone =
            [format!("/v1/chunks/{}", stored.cid), format!("/v1/files/{name}?version={}", stored.version)];
        for path in gone {
            let get = || node.client().get(format!("{}{path}", node.url())).send();
            eventually(&path, async || get().await.is_ok_and(|got| !got.status().is_success())).await?;
        }
        file.write_all(b" and more")?;
        ensure!(file.sync_all().is_ok() == (name == "read"), "only a whole copy is a success");
    }
    let mut found = Vec::new();
    for file in node.list().await? {
        found.push((file.name.as_str().contains("incomplete"), node.get(file.name.as_str()).await?));
    }
    let expected =
        [(false, "theirs"), (false, "read and more"), (false, "theirs"), (true, "\0\0\0\0\0\0 and more")];
    ensure!(found == expected.map(|(is_incomplete, text)| (is_incomplete, text.into())), "{found:?}");
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_folder_is_reported_and_options_of_fstab_take_effect() -> Result<()> {
    demand_root("files of another user")?;
    let cluster = Cluster::start(1).await?;
    let (node, mount) = (&cluster.nodes[0], Mount::prepare()?);
    let options = format!("rw,noexec,default_permissions,comment=x,uid=1234,url={}", node.url());
    let said = mount
        .command(binary("kepler"))
        .arg("kepler:phtos")
        .arg(mount.path(""))
        .args(["-o", &options])
        .output()?;
    ensure!(
        said.status.success() && String::from_utf8_lossy(&said.stderr).contains("phtos/ does not exist"),
        "{said:?}"
    );
    ensure!(fs::metadata(mount.path(""))?.uid() == 1234);
    fs::write(mount.path("run"), "#!/bin/sh\n")?;
    fs::set_permissions(mount.path("run"), fs::Permissions::from_mode(0o755))?;
    ensure!(
        mount
            .command(mount.path("run"))
            .status()
            .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    );
    ensure!(node.get("phtos/run").await? == "#!/bin/sh\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "part of `make conformance`: it waits for a minute"]
async fn without_a_majority_calls_in_one_folder_fail_together_and_the_status_answers() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let mount = Mount::new(&cluster.nodes[0].url(), &[])?;
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let make = |number: u32| {
        let path = mount.path(&number.to_string());
        tokio::task::spawn_blocking(move || fs::create_dir(path))
    };
    let calls: Vec<_> = (0..8).map(make).collect();
    let begun = std::time::Instant::now();
    while begun.elapsed() < Duration::from_secs(5) {
        // The kernel forgets the name of the status file.
        ensure!(mount.command("mount").args(["-i", "-o", "remount"]).arg(mount.path("")).status()?.success());
        ensure!(mount.status()? == "all changes are uploaded\n");
    }
    ensure!(calls.iter().all(|call| !call.is_finished()), "the status waited for a call");
    // One after another they would take eight minutes.
    let failed = tokio::time::timeout(2 * WITHIN, futures::future::try_join_all(calls)).await??;
    ensure!(failed.iter().all(Result::is_err), "{failed:?}");
    println!("8 calls failed within {:.0?}", begun.elapsed());
    cluster.nodes[1].start()?;
    eventually("the mount works again", async || fs::create_dir(mount.path("again")).is_ok()).await?;
    mount.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_set_the_owner_forbid_execution_and_make_writes_synchronous() -> Result<()> {
    demand_root("files of another user")?;
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let mount = Mount::of_member(
        &cluster.nodes[0],
        &node.url(),
        &["--uid", "1234", "--gid", "5678", "--no-exec", "--sync"],
    )?;
    let mut file = File::create(mount.path("script"))?;
    file.write_all(b"#!/bin/sh\n")?;
    ensure!(node.get("script").await? == "#!/bin/sh\n", "the write is stored before the file is closed");
    drop(file);
    fs::set_permissions(mount.path("script"), fs::Permissions::from_mode(0o755))?;
    let metadata = fs::metadata(mount.path("script"))?;
    ensure!((metadata.uid(), metadata.gid()) == (1234, 5678), "{metadata:?}");
    let run = std::process::Command::new(mount.path("script")).status();
    ensure!(run.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied));
    mount.end()
}
