//! Runs the commands of the manual, and generates its reference of commands, settings and routes from the programs.

mod commands;
mod help;
mod markdown;
mod routes;
mod schemas;
mod variables;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, binary};
use kepler_tests::programs::{demand, search_path};
use kepler_tests::repository::{pages_in, read, root, runnable_blocks};
use serde_json::{Value, json};

const UPDATE: &str = "UPDATE_DOCS=1 make cluster T=manual";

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

/// Fails if a generated file is out of date. With `UPDATE_DOCS`, writes it instead.
fn check_file(path: &str, expected: &str) -> Result<()> {
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return Ok(std::fs::write(root().join(path), expected)?);
    }
    let is_current = read(path)? == expected;
    ensure!(is_current, "{path} is outdated: run {UPDATE}");
    Ok(())
}

/// Like [`check_file`], for a page of the reference. Its first line tells it from the hand-written pages.
fn check_page(name: &str, text: &str) -> Result<()> {
    let page = format!("<!-- Generated: do not edit. Update with {UPDATE} -->\n\n{}\n", text.trim_end());
    check_file(&format!("docs/reference/{name}"), &page)
}

#[test]
fn the_generated_commands_are_those_of_the_help() -> Result<()> {
    check_page("COMMANDS.md", &commands::page()?)
}

#[test]
fn the_generated_variables_are_those_of_the_help() -> Result<()> {
    check_page("VARIABLES.md", &variables::page()?)
}

#[tokio::test]
async fn the_generated_routes_are_those_that_a_node_serves() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let document: Value = cluster.nodes[0].json("/v1/openapi.json").await?;
    check_file("docs/openapi.json", &(json_lines(&document, 3) + "\n"))?;
    check_page("ROUTES.md", &routes::page(&document))?;
    check_page("SCHEMAS.md", &schemas::page(&document))
}

/// JSON with a line for each member of the objects down to `depth`, so that a change to the API makes a small diff.
fn json_lines(value: &Value, depth: usize) -> String {
    let Some(members) = value.as_object().filter(|_| depth > 0) else { return value.to_string() };
    let line =
        |(key, member): (&String, &Value)| format!("{}: {}", json!(key), json_lines(member, depth - 1));
    format!("{{\n{}\n}}", members.iter().map(line).collect::<Vec<_>>().join(",\n"))
}
