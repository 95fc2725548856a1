//! The programs that people have for S3, as they are: what each does is in `tests/scenarios/s3`, which says so where it begins.
//!
//! A script that prints `KILL` has the first node die under what it does next.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, is_full};
use kepler_tests::programs::{demand, demand_device, search_path};

/// How long a program has been at it when its node dies.
const INTO_IT: Duration = Duration::from_millis(400);

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/s3")
}

/// Runs a script against three nodes. `needs` is a program that it cannot do without.
async fn run(script: &str, needs: &str) -> Result<()> {
    demand(needs)?;
    let settings =
        [("S3_PORT", "0"), ("S3_DOMAIN", "s3.localhost"), ("PUBLIC_URL", "http://files.localhost")];
    let mut cluster = Cluster::start_with(3, &settings).await?;
    let ports: serde_json::Value =
        serde_json::from_slice(&std::fs::read(cluster.nodes[0].data.join("addresses.json"))?)?;
    let endpoints: Vec<String> = cluster.nodes.iter().map(|node| node.url()).collect();
    let place = tempfile::tempdir()?;
    let program = match script.rsplit('.').next() {
        Some("py") => "python3",
        Some("mjs") => "node",
        _ => "bash",
    };
    let mut child = Command::new(program)
        .arg(folder().join(script))
        .current_dir(place.path())
        .env("PATH", search_path())
        .env("S3_ENDPOINTS", endpoints.join(" "))
        .env("S3_PUBLIC_ENDPOINT", format!("http://127.0.0.1:{}", ports["s3_port"]))
        .envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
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
#[ignore = "part of `make conformance`"]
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
    demand_device("/dev/fuse")?;
    run("s3fs.sh", "s3fs").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn an_independent_suite_finds_nothing_new() -> Result<()> {
    run("s3s_e2e.sh", "s3s-e2e").await
}

#[tokio::test]
async fn boto3_finds_the_same_versions_and_locks_at_all_nodes() -> Result<()> {
    run("versions.py", "aws").await
}

#[tokio::test]
async fn default_settings_never_get_the_wrong_object_or_a_false_success() -> Result<()> {
    run("defaults.py", "aws").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn the_javascript_sdk_works_by_host_name() -> Result<()> {
    run("js_sdk.mjs", "node").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn the_minio_client_works_by_host_name() -> Result<()> {
    run("mc.sh", "mc").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn the_minio_client_manages_versions_locks_and_lifecycle_rules() -> Result<()> {
    run("mc_versions.sh", "mc").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn s5cmd_works_by_host_name() -> Result<()> {
    run("s5cmd.sh", "s5cmd").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn pyarrow_works_by_host_name() -> Result<()> {
    run("arrow.py", "aws").await
}

#[tokio::test]
#[ignore = "part of `make conformance`"]
async fn opentofu_keeps_and_locks_its_state_by_host_name() -> Result<()> {
    run("tofu.sh", "tofu").await
}
