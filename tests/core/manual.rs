//! Generates the manual's reference of commands, settings and routes from the programs.

mod commands;
mod help;
mod markdown;
mod routes;
mod schemas;
mod variables;

use anyhow::{Result, ensure};
use kepler_tests::cluster::Cluster;
use kepler_tests::repository::{read, root};
use serde_json::{Value, json};

const UPDATE: &str = "UPDATE_DOCS=1 make cluster T=manual";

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
