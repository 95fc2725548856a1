//! `kepler-node export` on the disks of dead nodes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::command::text;
use kepler_tests::files::MIB;
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;
use serde_json::{Value, json};

use super::{Operator, add_disk, await_copy, kill_all};

/// A folder that is mounted a second time, read-only; taken down when dropped.
struct ReadOnly(PathBuf);

impl ReadOnly {
    fn mount(folder: &Path) -> Result<Self> {
        let mount = Self(folder.with_extension("read only?"));
        fs::create_dir(&mount.0)?;
        let mounted =
            Command::new("mount").args(["--bind", "-o", "ro"]).arg(folder).arg(&mount.0).status()?;
        ensure!(mounted.success(), "{}", kepler_tests::not_here("permission to mount a folder"));
        Ok(mount)
    }

    fn quoted(&self) -> PathBuf {
        format!("'{}'", self.0.display()).into()
    }
}

impl Drop for ReadOnly {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// The JSON lines of one type.
fn lines(stdout: &[u8], kind: &str) -> Result<Vec<Value>> {
    let all = text(stdout).lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    Ok(all.into_iter().filter(|line| line["type"] == kind).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn any_two_of_three_dead_nodes_give_back_every_file_with_its_time_and_mode() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &with(&[])).await?;
    let operator = Operator::of(&cluster.nodes[0])?;
    fs::create_dir_all(operator.path("tree/private/empty folder"))?;
    let sizes =
        [("empty", 0), ("row", 100), ("private/packed", 40_000), ("copied", 100_000), ("coded", 2 * MIB + 7)];
    for (seed, (name, size)) in (1..).zip(sizes) {
        fs::write(operator.path("tree").join(name), random_bytes(seed, size))?;
    }
    operator.run(
        0,
        "kepler cluster redundancy 2+1 --wait
         cd tree; echo old > replaced; echo gone > deleted; echo moved > before
         kepler sync . kepler: --durability all
         echo newer > replaced; rm deleted; mv before after; ln -s /nowhere link; truncate -s 3M sparse
         chmod 755 row; chmod 400 coded; chmod 700 private
         touch -d '1969-07-20 20:17:40.5' copied; touch -h -d 2001-02-03 link private
         kepler sync . kepler: --durability all --delete",
    )?;
    let expected = operator.describe(&operator.path("tree"))?;
    let names = cluster.nodes[0].list().await?;
    for node in &cluster.nodes {
        eventually("all names", async || node.list().await.is_ok_and(|found| found == names)).await?;
    }
    kill_all(&mut cluster);
    let data: Vec<&Path> = cluster.nodes.iter().map(|node| node.data.as_path()).collect();
    ensure!(fs::metadata(data[0].join("kepler.db-wal"))?.len() > 0, "the log was merged");

    // Writable disks stay as they are, too.
    let describe_all = || data.iter().map(|data| operator.describe(data)).collect::<Result<Vec<_>>>();
    let before = describe_all()?;
    operator.follow(0, "export_from_two_nodes", &[("/mnt/attic", data[0]), ("/mnt/pi", data[1])])?;
    ensure!(describe_all()? == before, "the export has changed a data directory");

    // A read error has put one node's shards in quarantine, and another node has lost its index of the log.
    operator.run(
        0,
        &format!("cd {}; for f in chunks/*/*/*; do mv $f quarantine/${{f##*/}}.0; done", data[2].display()),
    )?;
    fs::remove_file(data[1].join("kepler.db-shm"))?;
    let mounts = data.iter().map(|data| ReadOnly::mount(data)).collect::<Result<Vec<_>>>()?;
    for (one, other) in [(0, 1), (1, 2), (2, 0)] {
        operator.run(0, "rm -rf rescued")?;
        let paths = [("/mnt/attic", &*mounts[one].quoted()), ("/mnt/pi", &*mounts[other].quoted())];
        operator.follow(0, "export_from_two_nodes", &paths)?;
        let found = operator.describe(&operator.path("rescued"))?;
        ensure!(found == expected, "nodes {one} and {other} gave\n{found}\ninstead of\n{expected}");
    }

    let alone =
        operator.run(1, &format!("kepler-node export {} --to alone --json", mounts[0].quoted().display()))?;
    let hole = json!({"offset": 0, "length": 2 * MIB});
    let coded = json!({"type": "incomplete", "name": "coded", "path": "coded.incomplete", "size": 2 * MIB + 7,
        "missing": 2 * MIB, "holes": [hole]});
    let incomplete = lines(&alone.stdout, "incomplete")?;
    ensure!(
        incomplete.len() == 2 && incomplete[0] == coded && incomplete[1]["path"].is_null(),
        "{incomplete:?}"
    );
    ensure!(
        fs::read(operator.path("alone/coded.incomplete"))?[2 * MIB..]
            == random_bytes(5, 2 * MIB + 7)[2 * MIB..]
    );
    ensure!(!operator.path("alone/coded").exists() && operator.path("alone/copied").exists());

    let start = format!("NODE_ID=node-a DATA_DIR={} kepler-node", mounts[0].quoted().display());
    let refusal = operator.run(1, &start)?;
    ensure!(text(&refusal.stderr).contains("`kepler-node export "), "{refusal:?}");

    let new = Cluster::start(1).await?;
    let operator = Operator { url: new.nodes[0].url(), ..operator };
    operator.follow(0, "upload_the_export", &[])?;
    ensure!(new.nodes[0].get("coded").await? == random_bytes(5, 2 * MIB + 7));
    let running =
        operator.run(1, &format!("kepler-node export {} --to other", new.nodes[0].data.display()))?;
    ensure!(text(&running.stderr).contains("a node is running"), "{running:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_disk_alone_has_names_and_small_files_and_its_old_copy_revives_nothing() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[("REPLICATION_FACTOR", "1")])).await?;
    let disk = add_disk(cluster.prepare()?)?;
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    let (node, mut files) =
        (&mut cluster.nodes[0], vec![("row".to_owned(), 100), ("packed".to_owned(), 40_000)]);
    let operator = Operator::of(node)?;
    files.extend((0..24).map(|number| (format!("large/{number}"), 70_000 + number)));
    for (name, size) in &files {
        node.put(name, random_bytes(1, *size)).await?;
    }
    await_copy(&operator, &disk, files.len(), &["row", "packed"]).await?;
    node.terminate().await?;
    node.set("DATABASE_COPY_INTERVAL_SECS", "0");
    node.start()?;
    cluster.settle().await?;
    operator.run(0, "kepler rm row; echo newer | kepler put - packed")?;
    let mut late = Vec::new();
    while late.iter().all(|(cid, _)| cluster.nodes[0].chunk_files().contains_key(cid)) {
        let bytes = random_bytes(2, 70_000 + late.len());
        late.push((
            cluster.nodes[0].put(&format!("late/{}", late.len()), bytes.clone()).await?.cid.to_string(),
            bytes,
        ));
    }
    kill_all(&mut cluster);

    let (node, in_data_dir) = (&cluster.nodes[0], cluster.nodes[0].chunk_files().len() + 1 - late.len());
    let out = operator.follow(1, "export_from_one_disk", &[("/mnt/disk2", &disk)])?;
    let lost = |name: &str| text(&out.stdout).contains(&format!("lost: {name} ("));
    ensure!(files.iter().filter(|(name, _)| lost(name)).count() == in_data_dir, "{out:?}");
    for (name, size) in files.iter().filter(|(name, _)| !lost(name)) {
        ensure!(fs::read(operator.path("rescued").join(name))? == random_bytes(1, *size), "{name}");
    }
    let (cid, bytes) = late.last().context("a file")?;
    ensure!(fs::read(operator.path("rescued/kepler-unnamed").join(cid))? == *bytes);

    let both = operator
        .run(0, &format!("kepler-node export {} {} --to both --json", disk.display(), node.data.display()))?;
    ensure!(
        lines(&both.stdout, "file")?.len() == files.len() - 1 + late.len()
            && !operator.path("both/row").exists()
    );
    ensure!(fs::read(operator.path("both/packed"))? == b"newer\n");
    Ok(())
}

#[test]
fn the_data_directories_of_earlier_releases_are_exported_with_their_conflicts() -> Result<()> {
    let operator = Operator { folder: tempfile::tempdir()?, url: String::new() };
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors");
    for number in 1..=7 {
        let archive = vectors.join(format!("data-{number}.tar.gz"));
        let unpack =
            format!("rm -rf data out; mkdir data; tar --no-same-owner -xzf '{}' -C data", archive.display());
        let out = operator.run(0, &format!("{unpack}; kepler-node export data --to out --json"))?;
        let files = lines(&out.stdout, "file")?;
        let field = |key: &str| files.iter().filter_map(|file| file[key].as_str()).collect::<Vec<_>>();
        let names =
            ["conflict", "conflict", "empty", "folder/small", "folder/\u{fc}ber", "large", "two chunks"];
        ensure!(field("name") == names, "{files:?}");
        let paths = field("path");
        ensure!(paths[0] == "conflict" && paths[1].starts_with("conflict (conflict "), "{paths:?}");
        let sides = paths[..2].iter().map(|path| fs::read(operator.path("out").join(path)));
        ensure!(sides.collect::<Result<BTreeSet<_>, _>>()?.len() == 2);
        operator.run(0, "cmp 'out/two chunks' <(yes 'two chunks' | head -c 1048676)")?;
    }
    let out =
        operator.run(1, "cp -a data cut; : > cut/kepler.db; kepler-node export data cut --to more --json")?;
    ensure!(lines(&out.stdout, "file")?.len() == 7, "{out:?}");
    ensure!(lines(&out.stdout, "damaged_database")?[0]["names_may_be_missing"] == true, "{out:?}");
    Ok(())
}
