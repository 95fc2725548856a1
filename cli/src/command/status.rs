//! `kepler status`: health, space and members on one screen.

use anyhow::Result;
use kepler_protocol::api::endpoint::{GetCluster, GetHealth, GetStatus};
use kepler_protocol::api::{Cluster, Health, NodeStatus};
use kepler_requests::Client;
use kepler_terminal::output::{Output, count, size};
use serde::Serialize;

use super::cluster::member_table;
use super::health::spoken;

/// The most reasons of health that are shown.
const REASONS: usize = 3;

#[derive(Serialize)]
struct Report {
    health: Health,
    cluster: Cluster,
    status: NodeStatus,
}

/// Prints it. Unlike `kepler health`, it exits with 0 whenever a node answers.
pub async fn run(client: &Client, output: &Output) -> Result<()> {
    let (health, cluster, status) = futures::try_join!(
        client.call(GetHealth).send(),
        client.call(GetCluster).send(),
        client.call(GetStatus).send()
    )?;
    output.print(&Report { health, cluster, status }, text)
}

fn text(Report { health, cluster, status }: &Report) -> String {
    let mut lines = vec![format!("health  {}", spoken(health.status))];
    lines.extend(reasons(&health.reasons).into_iter().map(|reason| format!("        {reason}")));
    lines.push(format!("files   {}, stored as {}", count(status.files, "file"), health.redundancy));
    if let Some(space) = cluster.space {
        let history = health.history.filter(|history| history.bytes > 0);
        let history =
            history.map(|it| format!("; past versions have {}", size(it.bytes))).unwrap_or_default();
        lines.push(format!("space   {} used, {} free{history}", size(space.used), size(space.free)));
    }
    lines.extend(missing_safeguards(health));
    lines.push(format!("\n{}", member_table(cluster, status.id)));
    lines.join("\n")
}

/// Only an admin learns the counts.
fn missing_safeguards(health: &Health) -> Vec<String> {
    let mut lines = Vec::new();
    if health.backups == Some(0) {
        lines.push("backup  none: add one with `kepler backup add`".to_owned());
    }
    if health.alerts == Some(0) {
        lines.push(
            "alerts  none, so nobody is told of a problem: add one with `kepler alert add URL`".to_owned(),
        );
    }
    lines
}

fn reasons(all: &[String]) -> Vec<String> {
    let more = all.len().saturating_sub(REASONS);
    let rest = (more > 0).then(|| format!("and {more} more: see `kepler health`"));
    all.iter().take(REASONS).cloned().chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_reasons_are_counted() {
        let all = ["a", "b", "c", "d", "e"].map(str::to_owned);
        assert_eq!(reasons(&all[..REASONS]), all[..REASONS]);
        assert_eq!(reasons(&all), ["a", "b", "c", "and 2 more: see `kepler health`"]);
    }
}
