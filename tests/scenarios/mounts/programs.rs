//! The programs that people run on a mount: what each does is in `tests/scenarios/drive`, whose `run` says how.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{API_TOKEN, Cluster, binary, is_full};
use kepler_tests::mount::Mount;
use kepler_tests::programs::{demand, search_path};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// How long a program has been at it when the first node dies.
const INTO_IT: Duration = Duration::from_millis(20);

/// How long no majority can be had.
const OUTAGE: Duration = Duration::from_secs(4);

/// Between two outages.
const CALM: Duration = Duration::from_secs(45);

fn start(mount: &Mount, url: &str, script: &str, step: &str, local: &Path) -> Result<Child> {
    let mut bash = Command::from(mount.command("bash"));
    bash.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/drive/run"))
        .args([script, step])
        .arg(mount.path(""))
        .arg(local);
    let kepler = binary("kepler");
    bash.env(
        "PATH",
        format!("{}:{}", kepler.parent().context("it is in a folder")?.display(), search_path()),
    );
    bash.envs([("NODE_URL", url), ("NODE_TOKEN", API_TOKEN), ("FULL", if is_full() { "1" } else { "0" })]);
    Ok(bash.stdout(Stdio::piped()).kill_on_drop(true).spawn()?)
}

/// Runs the steps of a script, each on a new mount of another node. With `faults`, while it works the mount's node is killed and
/// another is cut off from the third. `FULL=1` repeats that until the work is done.
async fn run(script: &str, needs: &str, faults: bool) -> Result<()> {
    run_with(&[], script, needs, faults).await
}

/// The same with further flags for the mounts.
async fn run_with(flags: &[&str], script: &str, needs: &str, faults: bool) -> Result<()> {
    demand(needs)?;
    let (mut cluster, local) = (Cluster::start_apart(3, &[]).await?, tempfile::tempdir()?);
    for (step, node) in [("prepare", 1), ("work", 0), ("check", 2)] {
        let url = cluster.nodes[node].url();
        let mount = Mount::new(&url, &[&["--allow-other", "--token", API_TOKEN], flags].concat())?;
        let (mut child, begun, mut outages) =
            (start(&mount, &url, script, step, local.path())?, Instant::now(), 0);
        BufReader::new(child.stdout.take().context("it has an output")?)
            .read_line(&mut String::new())
            .await?;
        let (is_harmed, mut wait) = (faults && step == "work", INTO_IT);
        while is_harmed && tokio::time::timeout(wait, child.wait()).await.is_err() {
            let [killed, cut_off, third] = [0, 1, 2].map(|n| (n + outages) % 3);
            cluster.nodes[killed].kill();
            cluster.network().split(&[&[cut_off], &[killed, third]])?;
            tokio::time::sleep(OUTAGE).await;
            cluster.network().heal()?;
            tokio::time::sleep(OUTAGE).await;
            cluster.nodes[killed].start()?;
            cluster.settle().await?;
            (outages, wait) = (outages + 1, CALM);
            if !is_full() {
                break;
            }
        }
        ensure!(child.wait().await?.success(), "{script} failed to {step}: {}", mount.status()?);
        ensure!(!is_harmed || outages > 0, "{script} was done before any node died");
        println!("{script}, {step}: {:.0?}, {outages} outages", begun.elapsed());
        mount.terminate()?;
    }
    let files = cluster.nodes[0].list().await?;
    let doubled = files.iter().filter(|file| file.conflicts > 0 || file.name.as_str().contains("(conflict"));
    let doubled: Vec<_> = doubled.collect();
    ensure!(doubled.is_empty(), "one machine is in conflict with itself: {doubled:?}");
    Ok(())
}

/// Three tests for each script.
macro_rules! programs {
    ($($(#[$attribute:meta])* $script:ident needs $program:literal,)*) => {$(
        mod $script {
            #[tokio::test(flavor = "multi_thread")]
            $(#[$attribute])*
            async fn works_while_a_node_dies_and_another_is_cut_off() -> anyhow::Result<()> {
                super::run(stringify!($script), $program, true).await
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "part of `make conformance`"]
            async fn works_undisturbed() -> anyhow::Result<()> {
                super::run(stringify!($script), $program, false).await
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "part of `make conformance`"]
            async fn works_with_write_back() -> anyhow::Result<()> {
                super::run_with(&["--write-back"], stringify!($script), $program, false).await
            }
        }
    )*};
}

programs! {
    git needs "git",
    sqlite needs "sqlite3",
    rsync needs "rsync",
    tar needs "tar",
    editors needs "vim",
    #[ignore = "part of `make conformance`"] film needs "ffmpeg",
    #[ignore = "part of `make conformance`"] fsx needs "fsx",
    #[ignore = "part of `make conformance`"] pjdfstest needs "pjdfstest",
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_of_fstab_mounts_a_folder_with_a_key_for_that_alone() -> Result<()> {
    run("fstab", "mount.fuse3", false).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "part of `make conformance`"]
async fn davfs2_and_rclone_mount_the_store_by_webdav() -> Result<()> {
    run("webdav", "mount.davfs", false).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "part of `make conformance`"]
async fn dvc_pushes_and_pulls_by_webdav() -> Result<()> {
    run("dvc", "dvc", false).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "part of `make conformance`"]
async fn git_annex_copies_exports_and_gets_by_webdav() -> Result<()> {
    run("annex", "git-annex", false).await
}
