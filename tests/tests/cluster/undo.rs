//! History as people use it: the commands, a mount of the past, and recovery from ransomware.

mod ransomware;

use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_protocol::api::Versions;
use kepler_protocol::time::UnixMillis;
use kepler_tests::cluster::{Cluster, eventually, is_full, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand;

use crate::cli::{text, user};

/// A time after all earlier writes and before all later ones.
fn instant() -> String {
    std::thread::sleep(Duration::from_millis(20));
    let now = UnixMillis::from(SystemTime::now());
    std::thread::sleep(Duration::from_millis(20));
    now.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_list_fetch_restore_and_purge_earlier_versions() -> Result<()> {
    let (cluster, folder) = (Cluster::start(3).await?, tempfile::tempdir()?);
    let (writer, user) = (&cluster.nodes[0], user(&cluster.nodes[1], folder.path()));
    let run = |code, line: &str| {
        let out = user.exits(code, &line.split(' ').collect::<Vec<_>>())?;
        anyhow::Ok(text(if code == 0 { &out.stdout } else { &out.stderr }).to_owned())
    };
    let large = random_bytes(1, 5 << 20);
    writer.put("d/a", "one").await?;
    writer.put("d/sub/large", large.clone()).await?;
    let then = instant();
    writer.put("d/a", "two!").await?;
    run(0, "snapshot create d second")?;
    writer.put("d/new", "new").await?;
    run(0, "rm -r d/sub")?;

    let log = run(0, "log d/a")?;
    ensure!(log.lines().count() == 3 && log.contains("current") && log.contains("replaced"), "{log}");
    ensure!(run(0, "--json log d/a -n 1")?.lines().count() == 1);
    ensure!(
        run(0, "ls --deleted d")? == "d/sub/\n" && run(0, "ls --deleted d/sub/large")? == "d/sub/large\n"
    );
    ensure!(run(0, &format!("ls -r d --at {then}"))? == "d/a\nd/sub/large\n");
    ensure!(
        run(0, &format!("get d/a - --at {then}"))? == "one" && run(0, "get d/a - --at second")? == "two!"
    );
    run(0, &format!("get -r d old --at {then}"))?;
    ensure!(
        fs::read(folder.path().join("old/sub/large"))? == large && !folder.path().join("old/new").exists()
    );
    let du = run(0, "du d --depth 1")?;
    ensure!(du.lines().all(|line| line.ends_with("(+ 5.0 MiB of history)")) && du.contains("7 B"), "{du}");
    ensure!(run(1, "ls d --at 2020-01-01")?.contains("reaches back to"));
    ensure!(run(3, "restore d")?.contains("add -r") && run(3, "log d")?.contains("is a folder"));

    let preview = run(0, &format!("restore -r d --at {then} --dry-run"))?;
    ensure!(preview.contains("would delete d/new") && preview.contains("would replace d/a"), "{preview}");
    run(0, "restore d/a")?;
    run(0, "restore -r d")?;
    ensure!(writer.get("d/a").await? == "one" && writer.get("d/sub/large").await? == large);
    run(0, "restore -r d --at second --to e")?;
    ensure!(run(0, "ls -r e")? == "e/a\ne/sub/large\n" && writer.get("e/a").await? == "two!");

    ensure!(
        run(0, "history d --keep 30d")?.contains("30 days") && run(0, "snapshot list")?.contains("second")
    );
    ensure!(run(1, "rm --purge -r d")?.contains("second"), "a snapshot protects its versions");
    run(0, "snapshot delete d second")?;
    user.exits(2, &["rm", "--purge", "-r", ""])?;
    run(0, "rm --purge -r d")?;
    run(3, "log d/a")?;
    ensure!(run(0, "ls -r --deleted d")?.is_empty() && writer.get("e/sub/large").await? == large);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_shows_a_folder_as_it_was_and_is_read_only() -> Result<()> {
    let (cluster, folder) = (Cluster::start(1).await?, tempfile::tempdir()?);
    let (node, large) = (&cluster.nodes[0], random_bytes(2, 5 << 20));
    node.put("d/a", "old").await?;
    node.put("d/sub/large", large.clone()).await?;
    let then = instant();
    node.put("d/a", "newer").await?;
    node.put("d/new/b", "").await?;
    user(node, folder.path()).exits(0, &["rm", "-r", "d/sub"])?;

    let mount = Mount::new(&node.url(), &["d", "--at", &then])?;
    let names: Vec<_> =
        fs::read_dir(mount.path(""))?.map(|entry| Ok(entry?.file_name())).collect::<Result<_>>()?;
    ensure!(names == ["a", "sub"] && !mount.path("new").exists(), "{names:?}");
    ensure!(fs::read(mount.path("a"))? == b"old" && fs::read(mount.path("sub/large"))? == large);
    let refused = fs::write(mount.path("a"), "x").map_err(|error| error.kind());
    ensure!(refused == Err(ErrorKind::ReadOnlyFilesystem), "{refused:?}");
    mount.terminate()
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_on_a_mount_leaves_bounded_history() -> Result<()> {
    demand("sqlite3")?;
    let transactions = if is_full() { 10_000 } else { 100 };
    let cluster = Cluster::start(1).await?;
    let (node, begun) = (&cluster.nodes[0], std::time::Instant::now());
    let mount = Mount::new(&node.url(), &[])?;
    let script = tempfile::NamedTempFile::new()?;
    let inserts = "INSERT INTO log VALUES (hex(randomblob(50)));\n".repeat(transactions);
    fs::write(&script, format!("CREATE TABLE log (note);\n{inserts}"))?;
    let mut sqlite = mount.command("sqlite3");
    ensure!(sqlite.arg("-bail").arg(mount.path("log.db")).stdin(script.reopen()?).status()?.success());
    mount.terminate()?;

    // The last ten, the current one, and at most two for each minute that the work touched.
    let most = 11 + 2 * (begun.elapsed().as_secs() as usize / 60 + 2);
    for name in ["log.db", "log.db-journal"] {
        let versions = async || node.json::<Versions>(&format!("/v1/versions/{name}")).await;
        let is_thinned = async || versions().await.is_ok_and(|page| page.versions.len() <= most);
        eventually(&format!("{name} has at most {most} versions"), Duration::from_secs(180), is_thinned)
            .await?;
        println!("{name}: {} versions after {transactions} transactions", versions().await?.versions.len());
    }
    Ok(())
}
