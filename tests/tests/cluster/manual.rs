//! Runs the commands of the manual's task pages, and checks its reference pages against the programs.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, binary};
use kepler_tests::programs::{demand, search_path};
use serde_json::{Value, json};

use crate::readme::{root, runnable_blocks};

fn page(name: &str) -> Result<String> {
    std::fs::read_to_string(root().join("docs").join(name)).with_context(|| format!("read {name}"))
}

/// Runs the blocks of each page as one script, in an empty folder, against a fresh cluster.
async fn run_pages(names: &[&str]) -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let url = cluster.nodes[0].url();
    let programs = binary("kepler").parent().context("a folder")?.display().to_string();
    for name in names {
        let script = runnable_blocks(&page(name)?).concat().replace("http://127.0.0.1:3001", &url);
        ensure!(!script.is_empty(), "{name} has no commands to run");
        let folder = tempfile::tempdir()?;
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
        ensure!(out.status.success(), "{name} ended with {}:\n{stdout}\n{stderr}", out.status);
    }
    Ok(())
}

#[tokio::test]
async fn the_commands_for_users_work() -> Result<()> {
    demand("jq")?;
    run_pages(&["USAGE.md", "HISTORY.md", "ACCESS.md", "API.md"]).await
}

#[tokio::test]
async fn the_commands_for_operators_work() -> Result<()> {
    run_pages(&["UPGRADING.md", "OPERATIONS.md", "CODING.md"]).await
}

#[tokio::test]
async fn the_commands_for_s3_work() -> Result<()> {
    ["aws", "rclone"].into_iter().try_for_each(demand)?;
    run_pages(&["S3.md"]).await
}

#[tokio::test]
async fn the_commands_for_drives_work() -> Result<()> {
    run_pages(&["DRIVE.md"]).await
}

fn help(program: &str) -> Result<String> {
    Ok(String::from_utf8(Command::new(binary(program)).arg("--help").env_clear().output()?.stdout)?)
}

#[test]
fn the_cli_page_lists_the_commands_of_the_help() -> Result<()> {
    let help = help("kepler")?;
    let mut tables = String::new();
    for section in help.split("\n\n") {
        let Some((group, lines)) = section.split_once(" commands:\n") else { continue };
        tables += &format!("\n| {} | purpose |\n| --- | --- |\n", group.to_lowercase());
        for (verb, purpose) in lines.lines().filter_map(|line| line.trim().split_once(' ')) {
            tables += &format!("| `{verb}` | {} |\n", purpose.trim());
        }
    }
    ensure!(tables.contains("| `put` |"), "{help}");
    let written = page("CLI.md")?;
    let (before, rest) = written.split_once(" -->\n").context("the start marker")?;
    let (_, after) = rest.split_once("<!-- end -->").context("the end marker")?;
    let expected = format!("{before} -->\n{tables}\n<!-- end -->{after}");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return Ok(std::fs::write(root().join("docs/CLI.md"), expected)?);
    }
    ensure!(written == expected, "docs/CLI.md is outdated: run UPDATE_DOCS=1 make cluster T=manual");
    Ok(())
}

#[test]
fn the_settings_page_has_every_variable_with_its_default() -> Result<()> {
    let (help, page) = (help("kepler-node")?, page("SETTINGS.md")?);
    // Each setting is shown as `--flag <VARIABLE>`, followed by its description.
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let settings: Vec<_> = help.split(" <").filter_map(|setting| setting.split_once('>')).collect();
    ensure!(settings.len() > 30, "{help}");
    for (variable, description) in settings {
        let name = format!("`{variable}`");
        let is_its_row = |row: &&str| row.split(" | ").next().is_some_and(|cell| cell.contains(&name));
        let row = page.lines().filter(|line| line.starts_with("| `")).find(is_its_row);
        let row = row.with_context(|| format!("docs/SETTINGS.md has no row for {name}"))?;
        let default =
            description.split_once("[default: ").and_then(|(_, rest)| rest.split([']', ';']).next());
        if let Some(default) = default {
            let listed = row.split(" | ").nth(1).unwrap_or_default().replace('`', "");
            ensure!(listed == default, "{name} has the default {default}, not {listed}");
        }
    }
    Ok(())
}

/// JSON with a line for each member of the objects down to `depth`, so that a change to the API makes a small diff.
fn json_lines(value: &Value, depth: usize) -> String {
    let Some(members) = value.as_object().filter(|_| depth > 0) else { return value.to_string() };
    let line =
        |(key, member): (&String, &Value)| format!("{}: {}", json!(key), json_lines(member, depth - 1));
    format!("{{\n{}\n}}", members.iter().map(line).collect::<Vec<_>>().join(",\n"))
}

#[tokio::test]
async fn the_openapi_document_is_the_one_that_a_node_serves() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let expected = json_lines(&cluster.nodes[0].json("/v1/openapi.json").await?, 3) + "\n";
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return Ok(std::fs::write(root().join("docs/openapi.json"), expected)?);
    }
    let is_current = page("openapi.json")? == expected;
    ensure!(is_current, "docs/openapi.json is outdated: run UPDATE_DOCS=1 make cluster T=manual");
    Ok(())
}
