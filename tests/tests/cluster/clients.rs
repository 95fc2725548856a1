//! The programs that people have for S3, as they are: what each does is in `tests/s3`, which says so where it begins.
//!
//! A script that prints `KILL` has the first node die under what it does next.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, is_full};
use kepler_tests::programs::{demand, search_path};

/// How long a program has been at it when its node dies.
const INTO_IT: Duration = Duration::from_millis(400);

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("s3")
}

/// Runs a script against three nodes. `needs` is a program that it cannot do without.
async fn run(script: &str, needs: &str) -> Result<()> {
    demand(needs)?;
    let mut cluster = Cluster::start(3).await?;
    let endpoints: Vec<String> = cluster.nodes.iter().map(|node| node.url()).collect();
    let place = tempfile::tempdir()?;
    let program = if script.ends_with(".py") { "python3" } else { "bash" };
    let mut child = Command::new(program)
        .arg(folder().join(script))
        .current_dir(place.path())
        .env("PATH", search_path())
        .env("S3_ENDPOINTS", endpoints.join(" "))
        .envs([
            ("AWS_ACCESS_KEY_ID", "root"),
            ("AWS_SECRET_ACCESS_KEY", "kepler"),
            ("AWS_DEFAULT_REGION", "us-east-1"),
        ])
        .env("HOME", place.path())
        // Some of the programs fail where one is named, TLS or not.
        .env_remove("AWS_CA_BUNDLE")
        .env("FULL", if is_full() { "1" } else { "0" })
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("start {script}"))?;
    let mut said = BufReader::new(child.stdout.take().context("it has an output")?).lines();
    let ended = tokio::task::spawn_blocking(move || {
        let killed = said.by_ref().find_map(|line| line.ok().filter(|line| line == "KILL")).is_some();
        (killed, said)
    });
    let (killed, rest) = ended.await?;
    if killed {
        tokio::time::sleep(INTO_IT).await;
        cluster.nodes[0].kill();
    }
    let status = tokio::task::spawn_blocking(move || {
        rest.for_each(drop);
        child.wait()
    });
    let status = status.await??;
    if !status.success() {
        cluster.print_logs();
    }
    ensure!(status.success(), "{script} ended with {status}");
    Ok(())
}

#[tokio::test]
async fn the_aws_command_line_works_while_a_node_dies() -> Result<()> {
    run("aws.sh", "aws").await
}

#[tokio::test]
async fn rclone_works_while_a_node_dies() -> Result<()> {
    run("rclone.sh", "rclone").await
}

#[tokio::test]
async fn restic_works_while_a_node_dies() -> Result<()> {
    run("restic.sh", "restic").await
}

#[tokio::test]
async fn boto3_finds_what_s3_promises_at_all_nodes_also_while_one_dies() -> Result<()> {
    run("boto.py", "aws").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn s3cmd_works_while_a_node_dies() -> Result<()> {
    run("s3cmd.sh", "s3cmd").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn minio_py_works_while_a_node_dies() -> Result<()> {
    run("minio_py.py", "aws").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn a_registry_keeps_images_while_a_node_dies() -> Result<()> {
    run("registry.sh", "docker-registry").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn s3fs_mounts_a_bucket_while_a_node_dies() -> Result<()> {
    run("s3fs.sh", "s3fs").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn an_independent_suite_finds_nothing_new() -> Result<()> {
    run("s3s_e2e.sh", "s3s-e2e").await
}
