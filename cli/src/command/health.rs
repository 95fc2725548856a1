//! `kepler health`.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use indicatif::HumanDuration;
use kepler_protocol::api::endpoint::{GetHealth, GetStatus, GetSummary};
use kepler_protocol::api::{Cluster, Health, HealthStatus, NodeHealth, SettingsSource, Summary};
use kepler_requests::{Cause, Client, Failure};
use kepler_terminal::output::{Output, is_terminal, size, table, visible};

/// How often the cluster is asked while it is watched.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// How long the node that is asked may be away meanwhile.
const AWAY: Duration = Duration::from_secs(60);

/// Says in a word how the cluster is, and why.
pub async fn run(client: &Client, output: &Output) -> Result<()> {
    let health = fetch_health(client).await?;
    output.print(&health, text)?;
    match code(health.status) {
        0 => Ok(()),
        code => Err(Failure::AlreadyReported(code).into()),
    }
}

/// Follows the cluster until it is ok, or until the timeout.
pub async fn watch(client: &Client, output: &Output, timeout: Option<Duration>) -> Result<()> {
    let mut last = Err(anyhow!("no node has answered"));
    let Some(timeout) = timeout else { return follow(client, output, false, &mut last).await };
    if let Ok(ended) = tokio::time::timeout(timeout, follow(client, output, true, &mut last)).await {
        return ended;
    }
    let late = format!("the cluster is not ok after {}", HumanDuration(timeout));
    match last {
        Ok(health) => {
            let reason = health.reasons.first().map(|reason| format!(": {reason}")).unwrap_or_default();
            let why = format!("{late}: {}{reason}", spoken(health.status));
            Err(match health.status {
                HealthStatus::Unavailable => Failure::Unavailable(why).into(),
                _ => anyhow!(why),
            })
        }
        Err(error) => Err(Failure::Unavailable(format!("{late}: {error:#}")).into()),
    }
}

/// Asks until the cluster is ok, and keeps the latest answer in `last`. The node that is asked may be away for a while, such as
/// for a restart, once it has answered. With a timeout, it may be away until then.
async fn follow(
    client: &Client,
    output: &Output,
    has_timeout: bool,
    last: &mut Result<Health>,
) -> Result<()> {
    let bar = output.counter("chunks");
    let mut most = 0;
    let mut answered = None::<Instant>;
    loop {
        let health = match fetch_health(client).await {
            Err(error)
                if answered.is_some_and(|at| at.elapsed() < AWAY)
                    || has_timeout && Cause::of(&error) == Cause::Unavailable =>
            {
                bar.set_message(visible(&format!("waiting for a response: {error:#}")));
                *last = Err(error);
                tokio::time::sleep(WATCH_EVERY).await;
                continue;
            }
            other => other?,
        };
        answered = Some(Instant::now());
        if health.status == HealthStatus::Ok {
            bar.finish_and_clear();
            return output.stream(&health, text);
        }
        most = most.max(health.under_replicated);
        bar.set_length(most);
        bar.set_position(most - health.under_replicated);
        bar.set_message(visible(&format!("{}{}", spoken(health.status), left(&health))));
        if bar.is_hidden() {
            output.stream(&health, text)?;
        }
        *last = Ok(health);
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

/// The summary, if a member gossips but counts as silent, as an unfit one does. It only explains, so a failure is `None`.
pub async fn explain_silence(client: &Client, cluster: &Cluster, health: &Health) -> Option<Summary> {
    let is_silent = |id| health.nodes.iter().any(|node| node.node == id && !node.answered);
    if !cluster.members.iter().any(|member| member.status.is_running() && is_silent(member.id)) {
        return None;
    }
    Some(client.call(GetSummary).send().await.ok()?.summary)
}

/// Where the settings of the answering node are changed. It only words advice, so a failure is `None`.
pub async fn fetch_settings_source(client: &Client) -> Option<SettingsSource> {
    let status = client.call(GetStatus).send().await.ok()?;
    let report = client.call(GetSummary).send().await.ok()?;
    report.summary.machines.iter().find(|machine| machine.id == status.id)?.settings_source
}

/// A terminal gets the summary's wording, in which a machine that stopped cleanly is switched off and not dead.
pub async fn fetch_health(client: &Client) -> Result<Health> {
    if is_terminal() {
        return Ok(client.call(GetSummary).send().await?.health);
    }
    client.call(GetHealth).send().await
}

/// What is still to be done, and for how long.
fn left(health: &Health) -> String {
    let speed = format!("{}/s", size(health.repair.bytes_per_second));
    match (health.under_replicated, health.repair_secs_left) {
        (0, _) => health.reasons.first().map(|reason| format!(": {reason}")).unwrap_or_default(),
        (_, Some(secs)) => format!(", {speed}, {} left", HumanDuration(Duration::from_secs(secs))),
        (_, None) => ", no transfer yet".to_owned(),
    }
}

/// The word as people say it.
pub const fn spoken(status: HealthStatus) -> &'static str {
    match status {
        HealthStatus::Ok => "ok",
        HealthStatus::Degraded => "degraded",
        HealthStatus::AtRisk => "at risk",
        HealthStatus::Unavailable => "data unavailable",
    }
}

const fn code(status: HealthStatus) -> u8 {
    match status {
        HealthStatus::Ok => 0,
        HealthStatus::Degraded | HealthStatus::AtRisk => 1,
        HealthStatus::Unavailable => 5,
    }
}

fn text(health: &Health) -> String {
    let mut lines = vec![spoken(health.status).to_owned()];
    lines.extend(health.reasons.iter().map(|reason| format!("  {reason}")));
    if health.under_replicated > 0 {
        lines.push(format!("  replicas to create: {}{}", size(health.repair.lacking_bytes), left(health)));
    }
    if health.redundancy.scheme().is_some() || health.unconverted > 0 {
        lines.push(format!(
            "redundancy: {}; {}",
            health.redundancy,
            super::redundancy::margin(health.margin)
        ));
    }
    if let Some(history) = health.history.filter(|history| history.keep_secs > 0 || history.versions > 0) {
        let bytes = history.unique_bytes.map_or_else(|| format!("up to {}", size(history.bytes)), size);
        let start = history.reaches_back_to;
        // Without its milliseconds, the time would be too early for `--at`.
        let since = if is_terminal() { start.to_string() } else { start.to_seconds_string() };
        lines.push(format!("history: back to {since}; past versions: {}, {bytes}", history.versions));
    }
    lines.push(table(
        ["NODE", "LACKING", "ONE COPY", "MISSING", "SURPLUS", "MOVING", "OWED", "LAST SCRUB", "WAITING FOR"],
        health.nodes.iter().map(row),
    ));
    lines.join("\n")
}

fn row(node: &NodeHealth) -> [String; 9] {
    if !node.answered {
        let mut row = std::array::from_fn(|_| "-".to_owned());
        row[0] = node.node.to_string();
        row[8] = "no answer".to_owned();
        return row;
    }
    let scrub = match (&node.scrub.at, node.scrub.running) {
        (_, true) => format!("{:.0} % done", node.scrub.progress * 100.0),
        (Some(at), false) => format!("{at}, {} bad", node.scrub.bad),
        (None, false) => "never".to_owned(),
    };
    let waiting = node.waiting.iter().map(|waiting| match waiting.until_secs {
        Some(secs) => format!("{} ({secs} s)", waiting.what),
        None => waiting.what.clone(),
    });
    [
        node.node.to_string(),
        node.under_replicated.to_string(),
        node.single_copy.to_string(),
        node.missing.to_string(),
        node.surplus.to_string(),
        if node.moving == 0 {
            "0".to_owned()
        } else {
            format!("{} ({})", node.moving, size(node.moving_bytes))
        },
        node.queue_depth.to_string(),
        scrub,
        waiting.collect::<Vec<_>>().join(", "),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_comes_first_and_alone_and_then_why() {
        let mut node = NodeHealth::idle("node-a".parse().expect("an id"));
        (node.scrub.running, node.scrub.progress) = (true, 0.424);
        let silent = NodeHealth::silent("node-b".parse().expect("an id"));
        let health = Health {
            status: HealthStatus::AtRisk,
            reasons: vec!["1 chunk has one copy left".to_owned()],
            nodes: vec![node, silent],
            ..Health::default()
        };
        let text = text(&health);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[..2], ["at risk", "  1 chunk has one copy left"]);
        assert!(lines[3].starts_with("node-a") && lines[3].contains("42 % done"), "{text}");
        assert!(lines[4].starts_with("node-b") && lines[4].ends_with("no answer"), "{text}");
    }
}
