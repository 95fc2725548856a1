//! Limits that a node inherits, and addresses and tokens as people paste them.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{API_TOKEN, Cluster, binary};

#[tokio::test]
async fn a_node_raises_its_soft_limit_on_open_files() -> Result<()> {
    let mut cluster = Cluster::start(0).await?;
    let node = cluster.prepare()?;
    let script = node.data.with_extension("sh");
    // Written by another process: a descriptor that a parallel test's child inherits would make the script "busy".
    let write = r#"printf '#!/bin/sh\nulimit -Sn 256\nexec "%s"\n' "$1" >"$2" && chmod +x "$2""#;
    ensure!(Command::new("sh").args(["-c", write, "sh"]).args([&node.program, &script]).status()?.success());
    node.program = script;
    node.start()?;
    cluster.settle().await?;
    let limits =
        std::fs::read_to_string(format!("/proc/{}/limits", cluster.nodes[0].pid().context("it runs")?))?;
    let line =
        limits.lines().find_map(|line| line.strip_prefix("Max open files")).context("no such limit")?;
    let numbers: Vec<&str> = line.split_whitespace().collect();
    ensure!(numbers[0] == numbers[1] && numbers[0] != "256", "{line}");
    Ok(())
}

#[tokio::test]
async fn the_cli_takes_a_url_from_the_browser_and_a_token_from_an_environment_file() -> Result<()> {
    // Also shows that nodes with a token alone form a cluster on loopback.
    let cluster = Cluster::start_with(2, &[("API_TOKEN", API_TOKEN)]).await?;
    let node = &cluster.nodes[0];
    node.put("photos/cat", "x").await?;
    let found = Command::new(binary("kepler"))
        .env_clear()
        .env("KEPLER_URL", format!("{}/files/photos/?sort=size#top\r", node.url()))
        .env("KEPLER_TOKEN", format!("\"{API_TOKEN}\"\r"))
        .args(["find", "--newer", "2d ago"])
        .output()?;
    ensure!(found.status.success() && found.stdout == b"photos/cat\n", "{found:?}");
    Ok(())
}
