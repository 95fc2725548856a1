//! `kepler doctor`: finds the most likely cause of a problem, starting at this machine, and gives a fix for each finding.
//!
//! [`machine`] examines this machine's node, which need not run. [`survey`] collects the facts of the cluster, and [`checks`]
//! and [`isolation`] judge them.

mod checks;
mod findings;
mod isolation;
#[cfg_attr(not(target_os = "linux"), path = "doctor/no_node.rs")]
mod machine;
mod survey;

use std::cmp::Reverse;

use anyhow::Result;
use kepler_protocol::api::HealthStatus;
use kepler_requests::login::LoginOptions;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::output::{Output, word};
use serde::Serialize;

use self::findings::{Check, Finding, Severity};
use self::machine::Machine;
use self::survey::Survey;

#[derive(Serialize)]
struct Report {
    /// The severity of the worst check.
    status: Severity,
    /// The finding to deal with first; absent if there is no warning or problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<Finding>,
    checks: Vec<Check>,
}

/// Runs every check and prints the results.
///
/// # Errors
/// Exit code 1 if there is a warning or a problem; the error of the request if the cluster cannot be asked.
pub async fn run(client: Client, output: &Output, given: LoginOptions) -> Result<()> {
    // Another member must not answer for the node on this machine.
    let client = if client.nodes.is_local() { client.without_members()? } else { client };
    let mut machine = Machine::examine(&client, &given);
    let survey = match (survey::take(&client, output).await, &mut machine) {
        (Err(error), Some(machine)) => survey_by_settings(machine, output, given, error).await,
        (survey, _) => survey,
    };
    let mut checks = Vec::from_iter(machine.as_ref().map(|it| Check::new("machine", it.findings.clone())));
    checks.extend(survey.iter().flat_map(|survey| checks::run(survey, machine.as_ref())));
    let status = checks.iter().map(|check| check.status).max().unwrap_or(Severity::Ok);
    let cause = cause(&checks, survey.as_ref().ok()).cloned();
    if survey.is_ok() || status > Severity::Ok {
        output.print(&Report { status, cause, checks }, text)?;
    }
    if let Err(error) = survey {
        // Another program may have answered on the port of a stopped node.
        let is_stopped = client.nodes.is_local() && machine.is_some_and(|machine| machine.is_stopped);
        let is_foreign = is_stopped && !matches!(error.failure(), Some(Failure::Unreachable { .. }));
        return Err(if is_foreign { client.silent("another program has its port").into() } else { error });
    }
    if status >= Severity::Warning { Err(Failure::AlreadyReported(1).into()) } else { Ok(()) }
}

/// Asks this machine's node as its settings say, after the saved login has failed with `error`.
async fn survey_by_settings(
    machine: &mut Machine,
    output: &Output,
    given: LoginOptions,
    error: anyhow::Error,
) -> Result<Survey> {
    let Some(client) = machine.client(given) else { return Err(error) };
    let Ok(survey) = survey::take(&client, output).await else { return Err(error) };
    machine.note_stale_login();
    Ok(survey)
}

/// The worst finding. Among equals, one about this machine comes first, and then that of the earlier check.
fn cause<'a>(checks: &'a [Check], survey: Option<&Survey>) -> Option<&'a Finding> {
    let asked = survey.map(|survey| survey.asked);
    // A lone node is always at risk, which explains no fault.
    let is_usual = survey.is_some_and(|it| it.members.len() == 1 && it.health.status == HealthStatus::AtRisk);
    let findings =
        checks.iter().flat_map(|check| check.findings.iter().map(move |finding| (check.name, finding)));
    let weight = |(check, finding): &(&str, &Finding)| {
        let is_here = *check == "machine" || asked.is_some_and(|asked| finding.nodes.contains(&asked));
        // Health names the effects of what the other checks find, so it wins only if it is worse.
        let is_effect = *check == "health";
        Reverse((!(is_effect && is_usual), finding.severity, !is_effect, is_here))
    };
    findings
        .filter(|(_, finding)| finding.severity >= Severity::Warning)
        .min_by_key(weight)
        .map(|(_, finding)| finding)
}

fn text(report: &Report) -> String {
    let mut lines = vec![match &report.cause {
        Some(cause) => format!("most likely cause: {}\nfix: {}\n", cause.problem, cause.fix),
        None if report.status == Severity::Note => "no fault found, but see the notes below\n".to_owned(),
        None => "nothing to fix\n".to_owned(),
    }];
    for check in &report.checks {
        lines.push(format!("{:8} {}", word(&check.status), check.name));
        for finding in &check.findings {
            lines.push(format!("           {}\n           fix: {}", finding.problem, finding.fix));
        }
    }
    lines.join("\n")
}
