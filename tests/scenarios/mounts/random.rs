//! Random file operations on a mount and on a local disk give the same results and the same tree, also on a second mount.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use kepler_sim::seeds;
use kepler_tests::cluster::{Cluster, full_or, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand;
use kepler_tests::waits::eventually;
use serde_json::json;

/// Times that an operation sets are below this. Others differ between the two trees.
const LATEST_SET_TIME: u64 = 1_000_000;

#[derive(Debug)]
enum Operation {
    Write {
        seed: u64,
        size: usize,
    },
    Append {
        seed: u64,
        size: usize,
    },
    Truncate(u64),
    SetMode(u32),
    SetTime(u64),
    /// Writes a new file and renames it, as editors do.
    Save {
        seed: u64,
    },
    CopyFrom(PathBuf),
    RenameFrom(PathBuf),
    MakeFolder,
    MakeLink,
    Remove,
    RemoveFolder,
    RemoveTree,
    Sync,
    Read,
}

fn random_path(rng: &mut Rng, is_folder: bool) -> PathBuf {
    let folder = ["", "", "d", "d", "d/e", "d.e"][rng.usize(..6)];
    // Files and folders sometimes take each other's names.
    let names = if is_folder == (rng.u8(..10) > 0) { ["d", "e", "d.e"] } else { ["a", "b", "ü c"] };
    Path::new(folder).join(names[rng.usize(..3)])
}

fn random_operation(rng: &mut Rng) -> (Operation, PathBuf) {
    let seed = rng.u64(..);
    let size = [0, 10, 3_000, 100_000][rng.usize(..4)];
    let (operation, is_folder) = match rng.u8(..28) {
        0..5 => (Operation::Write { seed, size }, false),
        5..7 => (Operation::Append { seed, size }, false),
        7 => (Operation::Truncate(size as u64), false),
        8..10 => (Operation::SetMode([0o700, 0o750, 0o755][rng.usize(..3)]), rng.bool()),
        10..12 => (Operation::SetTime(rng.u64(..LATEST_SET_TIME)), false),
        12..14 => (Operation::Save { seed }, false),
        14 => (Operation::CopyFrom(random_path(rng, false)), false),
        15..17 => (Operation::RenameFrom(random_path(rng, false)), false),
        17 => (Operation::RenameFrom(random_path(rng, true)), true),
        18..21 => (Operation::MakeFolder, true),
        21 => (Operation::MakeLink, false),
        22..24 => (Operation::Remove, false),
        24 => (Operation::RemoveFolder, true),
        25 => (Operation::RemoveTree, true),
        26 => (Operation::Sync, rng.bool()),
        _ => (Operation::Read, false),
    };
    (operation, random_path(rng, is_folder))
}

/// Returns the bytes that were read.
fn apply(top: &Path, operation: &Operation, path: &Path) -> io::Result<Vec<u8>> {
    let path = top.join(path);
    match operation {
        Operation::Write { seed, size } => fs::write(path, random_bytes(*seed, *size))?,
        Operation::Append { seed, size } => {
            File::options().append(true).open(path)?.write_all(&random_bytes(*seed, *size + 1))?
        }
        Operation::Truncate(size) => File::options().write(true).open(path)?.set_len(*size)?,
        Operation::SetMode(mode) => fs::set_permissions(path, Permissions::from_mode(*mode))?,
        Operation::SetTime(time) => {
            File::open(path)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(*time))?
        }
        Operation::Save { seed } => {
            let draft = path.with_file_name("draft");
            fs::write(&draft, random_bytes(*seed, 20))?;
            let renamed = fs::rename(&draft, path);
            if renamed.is_err() {
                fs::remove_file(draft)?;
            }
            renamed?
        }
        Operation::CopyFrom(from) if top.join(from) == path => {}
        Operation::CopyFrom(from) => {
            let mut source = File::open(top.join(from))?;
            if source.metadata()?.is_file() {
                io::copy(&mut source, &mut File::create(path)?)?;
            }
        }
        Operation::RenameFrom(from) => fs::rename(top.join(from), path)?,
        Operation::MakeFolder => fs::create_dir(path)?,
        Operation::MakeLink => symlink("nowhere/at all", path)?,
        Operation::Remove => fs::remove_file(path)?,
        Operation::RemoveFolder => fs::remove_dir(path)?,
        Operation::RemoveTree => fs::remove_dir_all(path)?,
        Operation::Sync => File::open(path)?.sync_all()?,
        Operation::Read => return fs::read(path),
    }
    Ok(Vec::new())
}

/// What a user sees of each name: its kind and mode, its content, and a time that was set.
fn describe_tree(top: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let mut tree = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(top.join(&folder))? {
            let entry = entry?;
            let name = folder.join(entry.file_name());
            let found = entry.metadata()?;
            let content = if found.is_dir() {
                folders.push(name.clone());
                String::new()
            } else if found.is_symlink() {
                fs::read_link(entry.path())?.display().to_string()
            } else {
                let bytes = fs::read(entry.path())?;
                let sum =
                    bytes.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(257).wrapping_add((*byte).into()));
                format!("{} {sum:x} {}", found.len(), found.mtime().min(LATEST_SET_TIME.cast_signed()))
            };
            tree.insert(name, format!("{:o} {content}", found.mode()));
        }
    }
    Ok(tree)
}

/// What happens while a phase's operations run.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Calm,
    MountKilled,
    NodeKilled,
    QuotaFull,
}

async fn compare(flags: &[&str], seed: u64) -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let url = cluster.nodes[0].url();
    let arguments = [&["top"], flags].concat();
    let mut mount = Mount::new(&url, &arguments)?;
    let reader = Mount::new(&cluster.nodes[2].url(), &["top", "--read-only"])?;
    let disk = tempfile::tempdir()?;
    let quota = format!("{url}/v1/quotas/top/");
    let mut rng = Rng::with_seed(seed);
    for phase in [Phase::Calm, Phase::MountKilled, Phase::NodeKilled, Phase::QuotaFull] {
        if phase == Phase::QuotaFull {
            let full = json!({ "bytes": 1, "force": true });
            cluster.nodes[0].client().put(&quota).json(&full).send().await?.error_for_status()?;
        }
        for step in 0..full_or(1_000, 120) {
            let (operation, path) = random_operation(&mut rng);
            let what = format!("seed {seed}, {phase:?}, step {step}: {operation:?} {path:?}");
            let ours = apply(&mount.path(""), &operation, &path);
            let is_refused = ours.as_ref().is_err_and(|error| error.kind() == ErrorKind::QuotaExceeded);
            if is_refused && phase == Phase::QuotaFull {
                // These wait in the spool although their call has failed.
                if matches!(operation, Operation::SetMode(_) | Operation::SetTime(_)) {
                    apply(disk.path(), &operation, &path)?;
                }
            } else {
                let expected = apply(disk.path(), &operation, &path).map_err(|error| error.raw_os_error());
                let ours = ours.map_err(|error| error.raw_os_error());
                ensure!(
                    ours == expected,
                    "{what}: {:?}, not {:?}; {}",
                    ours.err(),
                    expected.err(),
                    mount.status()?
                );
            }
            if step % 20 != 19 {
                continue;
            }
            // It may meet files that are changing. Its cache must recover from that.
            let _ = describe_tree(&reader.path(""));
            match phase {
                Phase::NodeKilled if step == 19 => cluster.nodes[0].kill(),
                Phase::MountKilled | Phase::QuotaFull => {
                    std::thread::sleep(Duration::from_millis(rng.u64(..500)));
                    mount.kill();
                    mount.start(&url, &arguments)?;
                }
                Phase::Calm | Phase::NodeKilled => {}
            }
            let ours = describe_tree(&mount.path("")).context(what.clone())?;
            let expected = describe_tree(disk.path())?;
            ensure!(ours == expected, "{what}: {ours:#?}, not {expected:#?}");
        }
        match phase {
            Phase::NodeKilled => {
                cluster.nodes[0].start()?;
                cluster.settle().await?;
            }
            Phase::QuotaFull => {
                drop(cluster.nodes[0].client().delete(&quota).send().await?.error_for_status()?)
            }
            Phase::Calm | Phase::MountKilled => {}
        }
        let expected = describe_tree(disk.path())?;
        let mut theirs = None;
        let caught_up = eventually("the second mount has the same tree", async || {
            theirs = describe_tree(&reader.path("")).ok();
            theirs.as_ref() == Some(&expected)
                && mount.status().is_ok_and(|said| said.starts_with("all changes"))
        });
        caught_up.await.with_context(|| {
            format!("seed {seed}, {phase:?}: {theirs:#?}, not {expected:#?}; {:?}", mount.status())
        })?;
    }
    reader.terminate()?;
    mount.terminate()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_behaves_as_a_disk() -> Result<()> {
    for seed in seeds(10, 1) {
        compare(&[], seed).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_that_writes_back_behaves_as_a_disk() -> Result<()> {
    for seed in seeds(10, 1) {
        compare(&["--write-back"], seed).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repository_is_valid_after_a_kill_in_the_middle_of_a_commit() -> Result<()> {
    demand("git")?;
    let cluster = Cluster::start(1).await?;
    let url = cluster.nodes[0].url();
    let mut mount = Mount::new(&url, &["--write-back"])?;
    let shell = |mount: &Mount, script: &str| {
        let mut shell = mount.command("sh");
        shell.args(["-ec", &format!("cd \"$0\"; {script}")]).arg(mount.path(""));
        for role in ["AUTHOR", "COMMITTER"] {
            shell
                .env(format!("GIT_{role}_NAME"), "Test")
                .env(format!("GIT_{role}_EMAIL"), "test@example.org");
        }
        shell
    };
    let commit = "date +%N > file-$((n % 5)); git add .; git commit -qm next";
    let first = format!("git init -q --template=; git config maintenance.auto false; n=0; {commit}");
    ensure!(shell(&mount, &first).status()?.success());
    // As after a crash on any disk, git's lock files are left for the user to remove.
    let check = "find .git -name '*.lock' -delete; git fsck --full --no-progress --no-dangling; git status -s > /dev/null; \
                 test -z \"$(find . -name '*conflict*')\"";
    let mut rng = Rng::with_seed(3);
    for round in 0..full_or(40, 5) {
        let mut commits =
            shell(&mount, &format!("for n in $(seq 100000); do {commit}; done 2> /dev/null")).spawn()?;
        std::thread::sleep(Duration::from_millis(rng.u64(200..1_200)));
        ensure!(commits.try_wait()?.is_none(), "git has failed in round {round}");
        mount.kill();
        commits.wait()?;
        mount.start(&url, &["--write-back"])?;
        ensure!(shell(&mount, check).status()?.success(), "round {round}: {}", mount.status()?);
    }
    mount.terminate()?;
    let other = Mount::new(&url, &[])?;
    ensure!(shell(&other, check).status()?.success(), "on another machine");
    other.terminate()
}
