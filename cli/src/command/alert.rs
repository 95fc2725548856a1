//! `kepler alert`: messages about the cluster's health.

use anyhow::Result;
use kepler_protocol::api::endpoint::{AddAlert, ListAlerts, RemoveAlert, TestAlert};
use kepler_protocol::api::{AlertInfo, Alerts, NewAlert};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, period, table};
use serde_json::json;

use crate::args::Alert;

const NONE: &str = "there are no alerts: add one with `kepler alert add URL`";

/// Runs a subcommand.
///
/// # Errors
/// A request fails, or a test message was not accepted.
pub async fn run(client: &Client, output: &Output, command: Alert) -> Result<()> {
    match command {
        Alert::Add { address, heartbeat, after } => {
            let new = NewAlert { url: address, heartbeat, after_secs: after.map(|after| after.as_secs()) };
            let added = client.call_with(AddAlert, &new).send().await?;
            output.print(&added, |it| {
                format!(
                    "added {}: it posts to {} {}. Try it with `kepler alert test`",
                    it.id,
                    it.server,
                    when(it)
                )
            })
        }
        Alert::List => {
            output.print(&client.call(ListAlerts).send().await?, |Alerts { alerts }| match &alerts[..] {
                [] => NONE.to_owned(),
                alerts => table(
                    ["ID", "SERVER", "POSTS"],
                    alerts.iter().map(|it| [it.id.clone(), it.server.clone(), when(it)]),
                ),
            })
        }
        Alert::Test { id: Some(id) } => test(client, output, &id).await,
        Alert::Test { id: None } => {
            let Alerts { alerts } = client.call(ListAlerts).send().await?;
            let mut failure = alerts.is_empty().then(|| Failure::NotFound(NONE.to_owned()));
            for alert in alerts {
                if let Err(error) = test(client, output, &alert.id).await {
                    output.error(&error.context(alert.id));
                    failure = Some(Failure::Told(1));
                }
            }
            failure.map_or(Ok(()), |failure| Err(failure.into()))
        }
        Alert::Remove { id } => {
            client.call(RemoveAlert { id: id.clone() }).send().await?;
            output.print(&json!({ "removed": id }), |_| format!("removed {id}"))
        }
    }
}

async fn test(client: &Client, output: &Output, id: &str) -> Result<()> {
    client.call(TestAlert { id: id.to_owned() }).send().await?;
    output.print(&json!({ "tested": id }), |_| format!("{id}: the server accepted a test message"))
}

fn when(alert: &AlertInfo) -> String {
    match alert.heartbeat {
        true => format!(
            "every {} while the cluster has no problem other than too few machines",
            period(alert.after_secs.div_ceil(2))
        ),
        false => format!("when a problem has lasted for {}, and when it ends", period(alert.after_secs)),
    }
}
