//! Flags of the command line that the other tests do not use.

use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::Status;
use kepler_tests::cluster::{CLUSTER_KEY, Cluster, Node, binary};
use kepler_tests::waits::eventually;
use serde_json::Value;

fn run(node: &Node, token: Option<&str>, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(binary("kepler"));
    command.env("KEPLER_URL", node.url()).env_remove("KEPLER_TOKEN").args(args).stdin(Stdio::null());
    command.envs(token.map(|token| ("KEPLER_TOKEN", token)));
    Ok(command.output()?)
}

fn exits(node: &Node, code: i32, args: &[&str]) -> Result<String> {
    let out = run(node, None, args)?;
    let told = String::from_utf8_lossy(&out.stdout).into_owned();
    let why = String::from_utf8_lossy(&out.stderr);
    ensure!(out.status.code() == Some(code), "kepler {args:?}: {} {told} {why}", out.status);
    Ok(told)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_side_of_a_conflict_is_fetched_and_deleted_by_its_version() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let node = &cluster.nodes[2];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("f");
    std::fs::write(&file, "first")?;
    let path = file.to_str().context("a path")?;
    let receipt: Value = serde_json::from_str(&exits(
        node,
        0,
        &["--json", "put", path, "typed", "--content-type", "text/x-test", "--durability", "all"],
    )?)?;
    let first = receipt["version"].as_str().context("a version")?;
    let typed = node.try_get("typed").await?;
    ensure!(typed.headers()["content-type"] == "text/x-test", "{:?}", typed.headers());
    // Two that do not know of each other.
    let mut versions = Vec::new();
    for attempt in 0..50 {
        let name = format!("both/{attempt}");
        let [a, b] = [0, 1].map(|n| cluster.nodes[n].put(&name, format!("of {n}")));
        let (a, b) = futures::join!(a, b);
        let (a, b) = (a?.version, b?.version);
        let stat: Value = serde_json::from_str(&exits(node, 0, &["--json", "stat", &name])?)?;
        if stat["versions"].as_array().map(Vec::len) == Some(2) {
            versions = vec![name, a, b];
            break;
        }
    }
    let [name, a, b] = versions.as_slice() else { anyhow::bail!("50 pairs of writes, and no conflict") };
    ensure!(exits(node, 0, &["get", name, "-", "--version", a])? == "of 0");
    ensure!(exits(node, 0, &["get", name, "-", "--version", b])? == "of 1");
    // A sync of the folder says so, in either direction.
    let synced = folder.path().join("synced");
    let synced = synced.to_str().context("a path")?;
    let conflict = serde_json::json!({ "type": "conflict", "name": name }).to_string();
    for sync in [&["kepler:both", synced][..], &[synced, "kepler:both", "--dry-run"]] {
        let told = exits(node, 0, &[&["--json", "sync"], sync].concat())?;
        ensure!(told.lines().filter(|line| *line == conflict).count() == 1, "{told}");
    }
    exits(node, 3, &["get", name, "-", "--version", first])?;
    exits(node, 0, &["rm", name, "--version", a, "--durability", "all"])?;
    ensure!(exits(node, 0, &["cat", name])? == "of 1");
    // It survives no more, and is remembered while its chunks are there.
    let stat: Value = serde_json::from_str(&exits(node, 0, &["--json", "stat", name])?)?;
    ensure!(stat["versions"].as_array().map(Vec::len) == Some(1), "{stat}");
    ensure!(exits(node, 0, &["get", name, "-", "--version", a])? == "of 0");
    exits(node, 0, &["cp", "typed", "copied", "--durability", "all"])?;
    exits(node, 0, &["mv", "copied", "moved", "--durability", "all"])?;
    let listed = exits(node, 0, &["ls", "--long", "--recursive"])?;
    ensure!(listed.contains("moved") && listed.contains("text/x-test"), "{listed}");
    println!("cli: a conflict of two, each side fetched, one deleted by its version");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_comes_from_the_environment_and_a_flag_wins() -> Result<()> {
    let cluster =
        Cluster::start_with(1, &[("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", "correct-horse-battery")])
            .await?;
    let node = &cluster.nodes[0];
    let code =
        |token: Option<&str>, args: &[&str]| -> Result<_> { Ok(run(node, token, args)?.status.code()) };
    ensure!(code(None, &["ls"])? == Some(1));
    ensure!(code(Some("correct-horse-battery"), &["ls"])? == Some(0));
    ensure!(code(Some("correct-horse-batterz"), &["ls"])? == Some(1));
    ensure!(code(Some("correct-horse-batterz"), &["--token", "correct-horse-battery", "ls"])? == Some(0));
    ensure!(code(Some("correct-horse-battery"), &["--token", "another-horse-battery", "ls"])? == Some(1));
    // The address as well.
    ensure!(code(Some("correct-horse-battery"), &["--url", "http://127.0.0.1:9", "ls"])? == Some(5));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_told_to_leave_without_waiting_leaves_all_the_same() -> Result<()> {
    let mut cluster = Cluster::start(4).await?;
    cluster.nodes[0].put("kept", "kept").await?;
    let mut follower = Command::new(binary("kepler"))
        .env("KEPLER_URL", cluster.nodes[0].url())
        .args(["events", "--about", "node-d", "--type", "member"])
        .stdout(Stdio::piped())
        .spawn()?;
    let told = exits(&cluster.nodes[3], 0, &["cluster", "leave", "--no-wait"])?;
    eventually("node-d has left", async || {
        matches!(cluster.nodes[0].sees("node-d").await, None | Some(Status::Left))
    })
    .await?;
    let node = &mut cluster.nodes[3];
    eventually("its process ends", async || node.exited().is_some()).await?;
    ensure!(cluster.nodes[1].get("kept").await? == "kept");
    follower.kill()?;
    let heard = String::from_utf8(follower.wait_with_output()?.stdout)?;
    ensure!(
        !heard.is_empty() && heard.lines().all(|line| line.contains("node-d") && line.contains("\"member\"")),
        "{heard}"
    );
    println!(
        "cli: left without being waited for ({}), {} events about it",
        told.trim(),
        heard.lines().count()
    );
    Ok(())
}
