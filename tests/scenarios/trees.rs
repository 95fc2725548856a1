//! Whole folders by the command line: synced, copied, moved and deleted, also while nodes die.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, full_or, random_bytes};
use kepler_tests::command::{User, text, user};
use kepler_tests::situations::for_member;
use kepler_tests::waits::PATIENCE;
use serde_json::Value;

/// Of each path its mode, time, and bytes or target.
type Tree = BTreeMap<String, (u32, i64, i64, Vec<u8>)>;

/// What a tree is made of.
pub fn tree(root: &Path) -> Result<Tree> {
    let mut found = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            let metadata = path.symlink_metadata()?;
            let (mode, time) = (metadata.mode(), (metadata.mtime(), metadata.mtime_nsec()));
            let bytes = if metadata.is_symlink() {
                std::fs::read_link(&path)?.into_os_string().into_encoded_bytes()
            } else if metadata.is_dir() {
                folders.push(path.clone());
                Vec::new()
            } else {
                std::fs::read(&path)?
            };
            let name = path.strip_prefix(root)?.to_string_lossy().into_owned();
            found.insert(name, (mode, time.0, time.1, bytes));
        }
    }
    Ok(found)
}

fn total(user: &User<'_>, code: i32, args: &[&str]) -> Result<(u64, u64, u64)> {
    let out = user.exits(code, &[&["--json", "sync"], args].concat())?;
    let last = text(&out.stdout).lines().last().context("a total")?;
    let total: Value = serde_json::from_str(last)?;
    ensure!(total["type"] == "total", "{total}");
    let number = |key: &str| total[key].as_u64().context("a number");
    Ok((number("done")?, number("deleted")?, number("failed")?))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_synced_folder_comes_back_as_it_was_and_is_sent_once() -> Result<()> {
    let cluster = for_member(3).await?;
    let folder = tempfile::tempdir()?;
    let (a, b) = (user(&cluster.nodes[0], folder.path()), user(&cluster.nodes[1], folder.path()));
    let at = |path: &str| folder.path().join(path);
    for path in ["here/a/empty", "here/b", "here/c.d", "victim"] {
        std::fs::create_dir_all(at(path))?;
    }
    for (path, bytes) in [
        ("a.txt", &b"1"[..]),
        ("a/f", b"2"),
        ("a-b", b""),
        ("c.d/big", &random_bytes(5, 9 << 20)),
        ("b/\u{fc}", b"3"),
    ] {
        std::fs::write(at("here").join(path), bytes)?;
    }
    std::os::unix::fs::symlink("../a.txt", at("here/b/link"))?;
    std::fs::set_permissions(at("here/a/f"), std::fs::Permissions::from_mode(0o750))?;
    let old = std::time::SystemTime::UNIX_EPOCH + Duration::new(1_000_000_000, 123_456_789);
    std::fs::File::open(at("here/a/empty"))?.set_modified(old)?;
    // Before 1970, of a link, and of the folder itself.
    for path in ["here/a.txt", "here/b/link", "here"] {
        let touched =
            Command::new("touch").args(["-h", "-d", "1950-02-03 04:05:06.7"]).arg(at(path)).status()?;
        ensure!(touched.success(), "touch {path}");
    }
    std::fs::set_permissions(at("here"), std::fs::Permissions::from_mode(0o750))?;
    let top = |path: &str| at(path).metadata().map(|found| (found.mode(), found.mtime(), found.mtime_nsec()));

    ensure!(total(&a, 0, &["here", "kepler:anna/there", "--dry-run"])?.0 == 10);
    ensure!(cluster.nodes[0].list().await?.is_empty(), "a dry run changes nothing");
    ensure!(total(&a, 0, &["here", "kepler:anna/there"])? == (10, 0, 0));
    cluster.settle().await?;
    ensure!(total(&a, 0, &["here", "kepler:anna/there"])? == (0, 0, 0), "nothing has changed");
    ensure!(total(&b, 0, &["kepler:anna/there", "back"])? == (10, 0, 0));
    ensure!(tree(&at("here"))? == tree(&at("back"))?, "{:?}", tree(&at("back"))?.keys());
    ensure!(top("here")? == top("back")? && top("back")?.1 < 0, "{:?}", top("back")?);
    ensure!(total(&b, 0, &["kepler:anna/there", "back", "--checksum"])? == (0, 0, 0));
    for get in [&["get", "anna/there/b/link", "fetched"][..], &["cat", "anna/there/b/link"]] {
        let out = b.exits(2, get)?;
        ensure!(text(&out.stderr).contains("is a symbolic link to ../a.txt"), "{}", text(&out.stderr));
    }
    ensure!(!at("fetched").exists(), "an empty file in place of a link");

    // The same size and time: only the bytes tell.
    let time = at("back/a/f").metadata()?.modified()?;
    std::fs::write(at("back/a/f"), "x")?;
    std::fs::File::options().write(true).open(at("back/a/f"))?.set_modified(time)?;
    ensure!(total(&b, 0, &["kepler:anna/there", "back"])? == (0, 0, 0));
    ensure!(total(&b, 1, &["kepler:anna/there", "back", "--checksum"])? == (0, 0, 1), "it is a local edit");
    ensure!(total(&b, 0, &["kepler:anna/there", "back", "--checksum", "--force"])?.0 == 1);

    // What is gone here goes there only if asked, what is excluded never, and what cannot be stored stops nothing.
    std::fs::remove_dir_all(at("here/b"))?;
    std::fs::remove_file(at("here/a-b"))?;
    std::fs::write(at("here/line\nbreak"), "")?;
    ensure!(total(&a, 1, &["here", "kepler:anna/there"])?.1 == 0);
    ensure!(total(&a, 1, &["here", "kepler:anna/there", "--delete", "--exclude", "a-*"])?.1 == 3);
    std::fs::remove_file(at("here/line\nbreak"))?;
    cluster.settle().await?;
    ensure!(total(&b, 0, &["kepler:anna/there", "back", "--delete"])?.1 == 3);
    ensure!(at("back/a-b").exists() && !at("back/b").exists());

    // No link leads out of the target, whoever made it.
    std::os::unix::fs::symlink(at("victim"), at("back/out"))?;
    std::fs::create_dir(at("here/out"))?;
    std::fs::write(at("here/out/f"), "evil")?;
    total(&a, 0, &["here", "kepler:anna/there"])?;
    cluster.settle().await?;
    total(&b, 0, &["kepler:anna/there", "back"])?;
    ensure!(std::fs::read(at("back/out/f"))? == b"evil");
    ensure!(std::fs::read_dir(at("victim"))?.count() == 0, "a link was followed");
    println!("cli: 10 files, links and folders synced there and back, nothing sent twice");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_is_killed_goes_on_and_a_node_that_dies_stops_none() -> Result<()> {
    let mut cluster = for_member(3).await?;
    let folder = tempfile::tempdir()?;
    let count = full_or(10_000, 500);
    std::fs::create_dir(folder.path().join("many"))?;
    let many = folder.path().join("many");
    let create = |file: u64| std::fs::write(many.join(file.to_string()), format!("file {file}"));
    (0..count / 2).try_for_each(create)?;
    let stored = async |cluster: &Cluster| cluster.nodes[0].list().await.map_or(0, |list| list.len() as u64);
    let until = async |cluster: &Cluster, least: u64| {
        let deadline = Instant::now() + PATIENCE;
        while stored(cluster).await < least {
            ensure!(Instant::now() < deadline, "it came to a halt");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    };
    // The first node dies, the second is asked.
    let urls = format!("{},{}", cluster.nodes[1].url(), cluster.nodes[0].url());
    let user = User { url: urls, ..user(&cluster.nodes[0], folder.path()) };
    let sync = ["sync", "-q", "many", "kepler:anna/many"];
    let mut killed = user.command(&sync).stdout(Stdio::null()).spawn()?;
    until(&cluster, count / 8).await?;
    killed.kill()?;
    killed.wait()?;
    let before = stored(&cluster).await;
    // The node finishes the pages that it has, which may be all files so far.
    (count / 2..count).try_for_each(create)?;
    let mut going = user.command(&sync).stdout(Stdio::null()).spawn()?;
    until(&cluster, (before + count / 4).min(count)).await?;
    cluster.nodes[1].kill();
    let status = tokio::task::spawn_blocking(move || going.wait()).await??;
    ensure!(status.success(), "{status}");
    user.exits(0, &["get", "-r", "-q", "anna/many", "back"])?;
    let there = tree(&folder.path().join("back"))?;
    ensure!(there.len() as u64 == count, "{} of {count}", there.len());
    for (name, (.., bytes)) in there {
        ensure!(bytes == format!("file {name}").as_bytes(), "{name}");
    }
    println!("cli: {count} files synced; the sync killed after {before}, then a node");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_are_made_copied_moved_measured_searched_and_deleted() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let folder = tempfile::tempdir()?;
    let user = user(&cluster.nodes[0], folder.path());
    std::fs::write(folder.path().join("f"), "text")?;
    user.exits(0, &["mkdir", "a/empty"])?;
    user.exits(4, &["mkdir", "a/empty"])?;
    user.exits(0, &["mkdir", "--parents", "a/empty"])?;
    user.exits(0, &["put", "f", "a/", "--quiet"])?;
    user.exits(0, &["put", "f", "a/b/g.txt"])?;
    user.exits(2, &["cp", "a/", "c"])?;
    user.exits(0, &["cp", "--recursive", "a", "c"])?;
    user.exits(4, &["mv", "a", "c", "--no-clobber"])?;
    user.exits(0, &["mv", "a", "d/"])?;
    ensure!(
        text(&user.exits(0, &["ls", "-r"])?.stdout)
            == "c/b/g.txt\nc/empty/\nc/f\nd/a/b/g.txt\nd/a/empty/\nd/a/f\n"
    );
    ensure!(user.exits(0, &["ls", "c/empty"])?.stdout.is_empty());
    let sums = user.exits(0, &["--json", "du", "--depth", "1"])?;
    let sums: Vec<Value> = text(&sums.stdout).lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    ensure!(sums[0] == serde_json::json!({ "folder": "c/", "bytes": 8, "files": 2 }), "{sums:?}");
    ensure!(sums.len() == 3 && sums[2]["files"] == 4, "{sums:?}");
    let found = |args: &[&str]| user.exits(0, &[&["find"], args].concat());
    ensure!(text(&found(&["d", "--name", "*.txt", "--newer", "1h"])?.stdout) == "d/a/b/g.txt\n");
    ensure!(found(&["--larger", "4"])?.stdout.is_empty());
    ensure!(text(&found(&["c", "--smaller", "5", "--larger", "0"])?.stdout) == "c/b/g.txt\nc/f\n");

    // Into a folder that is there: files of the same names are replaced, all others stay.
    std::fs::write(folder.path().join("new"), "newer")?;
    user.exits(0, &["put", "new", "a/f"])?;
    user.exits(4, &["mv", "a", "d/", "--no-clobber"])?;
    user.exits(0, &["mv", "--force", "a/", "d/"])?;
    ensure!(text(&user.exits(0, &["cat", "d/a/f", "d/a/b/g.txt"])?.stdout) == "newertext");
    user.exits(3, &["ls", "a"])?;
    let out = user.exits(0, &["cp", "-r", "-f", "d/a", "c"])?;
    ensure!(text(&out.stdout).contains("3 names"), "{}", text(&out.stdout));
    ensure!(text(&user.exits(0, &["cat", "c/f", "d/a/f"])?.stdout) == "newernewer");
    user.exits(0, &["rm", "-r", "c", "d"])?;
    ensure!(user.exits(0, &["ls", "-r"])?.stdout.is_empty());

    // Several who append at once.
    let writers = (0..8).map(|writer| {
        let line = folder.path().join(format!("line{writer}"));
        std::fs::write(&line, format!("{writer}\n"))?;
        let file = if writer % 2 == 0 { "-".to_owned() } else { line.display().to_string() };
        let mut append = user.command(&["append", &file, "log"]);
        Ok(append.stdin(std::fs::File::open(line)?).stdout(Stdio::null()).spawn()?)
    });
    for mut writer in writers.collect::<Result<Vec<_>>>()? {
        ensure!(writer.wait()?.success());
    }
    let log = user.exits(0, &["cat", "log"])?;
    let mut lines: Vec<_> = text(&log.stdout).lines().collect();
    lines.sort_unstable();
    ensure!(lines == ["0", "1", "2", "3", "4", "5", "6", "7"], "{lines:?}");
    Ok(())
}
