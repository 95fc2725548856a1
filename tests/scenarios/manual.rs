//! Runs the commands of the manual.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, binary};
use kepler_tests::programs::{demand, search_path};
use kepler_tests::repository::{pages_in, read, runnable_blocks};

/// The address of an installed node, as the manual writes it.
const DOCUMENTED_URL: &str = "http://127.0.0.1:3000";

/// Third-party clients that the manual uses. Their pages run apart, so that a missing client skips only those.
const CLIENTS: [&str; 3] = ["aws", "rclone", "restic"];

fn uses_a_client(script: &str) -> bool {
    script.lines().filter_map(|line| line.split_whitespace().next()).any(|word| CLIENTS.contains(&word))
}

/// Runs each page of the guide and the reference that has commands, if `is_wanted` accepts them.
async fn run_pages(is_wanted: fn(&str) -> bool) -> Result<()> {
    demand("jq")?;
    let mut count = 0;
    for page in [pages_in("docs/guide")?, pages_in("docs/reference")?].concat() {
        let script = runnable_blocks(&read(&page)?).concat();
        if !script.is_empty() && is_wanted(&script) {
            run_page(&page, &script).await?;
            count += 1;
        }
    }
    ensure!(count > 0, "no page has commands to run");
    println!("manual: {count} pages");
    Ok(())
}

/// Runs a page's commands in an empty folder, against a new cluster, so that no page depends on another.
async fn run_page(page: &Path, script: &str) -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let url = cluster.nodes[0].url();
    let programs = binary("kepler").parent().context("a folder")?.display().to_string();
    let folder = tempfile::tempdir()?;
    // A page may begin by asking for the health, which is not ok until the new nodes have compared their chunks.
    let script = format!("kepler health --watch\n{}", script.replace(DOCUMENTED_URL, &url));
    let out = tokio::process::Command::new("bash")
        .args(["-exc", &script])
        .current_dir(folder.path())
        .env_clear()
        .env("HOME", folder.path())
        .env("PATH", format!("{programs}:{}", search_path()))
        .env("KEPLER_URL", &url)
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .stdin(std::process::Stdio::null())
        .output()
        .await?;
    let (stdout, stderr) = (String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    ensure!(out.status.success(), "{} ended with {}:\n{stdout}\n{stderr}", page.display(), out.status);
    Ok(())
}

#[tokio::test]
async fn the_commands_for_our_programs_work() -> Result<()> {
    run_pages(|script| !uses_a_client(script)).await
}

#[tokio::test]
async fn the_commands_for_other_clients_work() -> Result<()> {
    CLIENTS.into_iter().try_for_each(demand)?;
    run_pages(uses_a_client).await
}
