//! `kepler status`: the summary on a terminal. A pipe gets health, space and members, in the form that scripts know.

mod screen;

use anyhow::Result;
use kepler_protocol::api::endpoint::{GetCluster, GetHealth, GetStatus, GetSummary, ListQuotas};
use kepler_protocol::api::{Cluster, Health, NodeStatus, Quota, Summary};
use kepler_requests::Client;
use kepler_terminal::output::{Output, count, is_terminal, size};
use serde::Serialize;

pub use self::screen::remedy_lines;
use super::caller::reads_everything;
use super::cluster::{USAGE_HIDDEN, member_table};
use super::health::{explain_silence, spoken};

/// Notes are shown until there are this many reasons. Faults are all shown.
const REASONS: usize = 3;

#[derive(Serialize)]
struct Report {
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
    health: Health,
    cluster: Cluster,
    status: NodeStatus,
    /// Whether the counts and sizes in `cluster` and `status` are real. Otherwise the node has set them to zero.
    shows_usage: bool,
    /// The quotas of a key that does not see the usage of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    quotas: Vec<Quota>,
}

/// Prints it. Unlike `kepler health`, it exits with 0 whenever a node answers.
pub async fn run(client: &Client, output: &Output) -> Result<()> {
    let report =
        if is_terminal() || output.is_json() { Some(client.call(GetSummary).send().await?) } else { None };
    let cluster = client.call(GetCluster).send().await?;
    let shows_usage = reads_everything(client).await;
    let mut quotas = Vec::new();
    if !shows_usage {
        match client.call(ListQuotas).send().await {
            Ok(listed) => quotas = listed.quotas,
            Err(error) => output.note(&format!("quotas are not shown: {error}")),
        }
    }
    if let Some(report) = &report
        && is_terminal()
    {
        return output.print(report, |report| screen::text(report, &cluster, &quotas));
    }
    let (health, status) = futures::try_join!(client.call(GetHealth).send(), client.call(GetStatus).send())?;
    let summary = match report {
        Some(report) => Some(report.summary),
        None => explain_silence(client, &cluster, &health).await,
    };
    output.print(&Report { summary, health, cluster, status, shows_usage, quotas }, text)
}

fn text(Report { summary, health, cluster, status, shows_usage, quotas }: &Report) -> String {
    let mut lines = vec![format!("health  {}", spoken(health.status))];
    lines.extend(reasons(health).into_iter().map(|reason| format!("        {reason}")));
    lines.push(match shows_usage {
        true => format!("files   {}, stored as {}", count(status.files, "file"), health.redundancy),
        false => format!("files   stored as {}; {USAGE_HIDDEN}", health.redundancy),
    });
    for quota in quotas {
        lines.push(format!("quota   {} of {} used in {}", size(quota.used), size(quota.bytes), quota.folder));
    }
    if let Some(space) = cluster.space {
        let history = health.history.and_then(|history| history.unique_bytes).filter(|bytes| *bytes > 0);
        let history =
            history.map(|bytes| format!("; past versions take {}", size(bytes))).unwrap_or_default();
        lines.push(format!("space   {} used, {} free{history}", size(space.used), size(space.free)));
    }
    lines.extend(compression_saving(cluster).map(|saving| format!("        {saving}")));
    lines.extend(missing_safeguards(health));
    lines.push(format!("\n{}", member_table(cluster, summary.as_ref(), status.id, *shows_usage)));
    lines.join("\n")
}

/// `None` if compression saves nothing, or the caller may not see the usage.
fn compression_saving(cluster: &Cluster) -> Option<String> {
    let saved: u64 = cluster.members.iter().filter_map(|member| member.saved).sum();
    (saved > 0).then(|| format!("Compression saves {} on all machines together.", size(saved)))
}

/// Only an admin learns the counts.
fn missing_safeguards(health: &Health) -> Vec<String> {
    let mut lines = Vec::new();
    if health.backups == Some(0) {
        lines.push("backup  none: add one with `kepler backup add`".to_owned());
    }
    if health.alerts == Some(0) {
        lines.push(
            "alerts  none, so nobody is told of a problem: add one with `kepler alert add URL`, or with --email".to_owned(),
        );
    }
    lines
}

fn reasons(health: &Health) -> Vec<String> {
    let all = &health.reasons;
    // Notes come last.
    let notes =
        health.problems.iter().rev().take_while(|problem| !kepler_health::needs_attention(problem)).count();
    let shown = all.len().saturating_sub(notes).max(REASONS);
    let more = all.len().saturating_sub(shown);
    let rest = (more > 0).then(|| format!("and {more} more: see `kepler health`"));
    all.iter().take(shown).cloned().chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use kepler_protocol::api::{HealthProblem, HealthStatus, ProblemKind};

    use super::*;

    #[test]
    fn every_fault_is_shown_and_further_notes_are_counted() {
        let note = |text| HealthProblem::new(ProblemKind::REBALANCING, HealthStatus::Ok, text);
        let fault = |text| HealthProblem::new(ProblemKind::MEMBER_AWAY, HealthStatus::Degraded, text);
        let mut health = Health::default();
        health.add_problems([note("x"), note("y"), fault("a")]);
        assert_eq!(reasons(&health), ["a", "x", "y"]);
        health.add_problems(["b", "c", "d"].map(fault));
        assert_eq!(reasons(&health), ["a", "b", "c", "d", "and 2 more: see `kepler health`"]);
    }
}
