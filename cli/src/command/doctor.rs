//! `kepler doctor`: checks how a cluster and its machines are set up, and gives a fix for each finding.
//!
//! [`survey`] collects the facts and [`checks`] judges them.

mod checks;
mod survey;

use anyhow::Result;
use serde::Serialize;

use self::checks::{Check, Severity};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::Output;

#[derive(Serialize)]
struct Report {
    /// The severity of the worst check.
    status: Severity,
    checks: Vec<Check>,
}

/// Runs every check and prints the results.
///
/// # Errors
/// Exit code 1 if there is a warning or a problem; as [`Client::send`] if the cluster cannot be asked.
pub async fn run(client: &Client, output: &Output) -> Result<()> {
    let checks = checks::run(&survey::take(client, output).await?);
    let status = checks.iter().map(|check| check.status).max().unwrap_or(Severity::Ok);
    output.print(&Report { status, checks }, text)?;
    if status >= Severity::Warning { Err(Failure::Told(1).into()) } else { Ok(()) }
}

fn text(report: &Report) -> String {
    let mut lines = Vec::new();
    for check in &report.checks {
        lines.push(format!("{:8} {}", super::cluster::word(&check.status), check.name));
        for finding in &check.findings {
            lines.push(format!("           {}\n           fix: {}", finding.problem, finding.fix));
        }
    }
    lines.join("\n")
}
