//! `kepler alert`: messages about the cluster's health.

use std::io::IsTerminal as _;

use anyhow::Result;
use kepler_protocol::api::endpoint::{
    AddAlert, AddEmailAlert, ListAlerts, MuteKey, RemoveAlert, TestAlert, UnmuteKey,
};
use kepler_protocol::api::{AlertInfo, Alerts, NewAlert, NewEmailAlert};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, period, table};
use serde_json::json;

use super::backup::secrets;
use crate::args::{Alert, EmailFlags};

const NONE: &str = "there are no alerts: add one with `kepler alert add URL`, or with --email";

/// Runs a subcommand.
///
/// # Errors
/// A request fails, or a test message was not accepted.
pub async fn run(client: &Client, output: &Output, command: Alert) -> Result<()> {
    match command {
        Alert::Add { address, email, heartbeat, after } => {
            let after_secs = after.map(|after| after.as_secs());
            let verb = if address.is_some() { "posts to" } else { "sends e-mail through" };
            let added = match address {
                Some(url) => {
                    client.call_with(AddAlert, &NewAlert { url, heartbeat, after_secs }).send().await?
                }
                None => add_email(client, email, after_secs).await?,
            };
            output.print(&added, |it| {
                format!(
                    "added {}: it {verb} {} {}. Try it with `kepler alert test`",
                    it.id,
                    it.server,
                    when(it)
                )
            })
        }
        Alert::List => output.print(&client.call(ListAlerts).send().await?, listing),
        Alert::Test { id: Some(id) } => test(client, output, &id).await,
        Alert::Test { id: None } => {
            let Alerts { alerts, .. } = client.call(ListAlerts).send().await?;
            let mut failure = alerts.is_empty().then(|| Failure::NotFound(NONE.to_owned()));
            for alert in alerts {
                if let Err(error) = test(client, output, &alert.id).await {
                    output.error(&error.context(alert.id));
                    failure = Some(Failure::AlreadyReported(1));
                }
            }
            failure.map_or(Ok(()), |failure| Err(failure.into()))
        }
        Alert::Remove { id } => {
            client.call(RemoveAlert { id: id.clone() }).send().await?;
            output.print(&json!({ "removed": id }), |_| format!("removed {id}"))
        }
        Alert::Mute { key } => {
            client.call(MuteKey { id: key.clone() }).send().await?;
            output.print(&json!({ "muted": key }), |_| {
                format!("mass deletions by {key} are no longer announced")
            })
        }
        Alert::Unmute { key } => {
            client.call(UnmuteKey { id: key.clone() }).send().await?;
            output
                .print(&json!({ "unmuted": key }), |_| format!("mass deletions by {key} are announced again"))
        }
    }
}

fn listing(list: &Alerts) -> String {
    let row = |alert: &AlertInfo| {
        let server = match list.recipients.get(&alert.id) {
            Some(recipient) => format!("{} to {recipient}", alert.server),
            None => alert.server.clone(),
        };
        [alert.id.clone(), server, when(alert)]
    };
    let alerts = match &list.alerts[..] {
        [] => NONE.to_owned(),
        alerts => table(["ID", "SERVER", "POSTS"], alerts.iter().map(row)),
    };
    match &list.muted_keys[..] {
        [] => alerts,
        keys => format!("{}\nmuted keys: {}", alerts.trim_end(), keys.join(", ")),
    }
}

async fn add_email(client: &Client, flags: EmailFlags, after_secs: Option<u64>) -> Result<AlertInfo> {
    let new = NewEmailAlert {
        password: email_password(&flags)?,
        to: flags.email.unwrap_or_default(),
        server: flags.server.unwrap_or_default(),
        user: flags.user,
        from: flags.from,
        after_secs,
    };
    client.call_with(AddEmailAlert, &new).send().await
}

/// `None` for a server that needs no login.
fn email_password(flags: &EmailFlags) -> Result<Option<String>> {
    if let Some(file) = &flags.password_file {
        return secrets::read_password(file).map(Some);
    }
    if flags.user.is_none() && !std::io::stdin().is_terminal() {
        return Ok(None);
    }
    let password =
        secrets::ask_without_echo("The password of the mail account (empty if the server needs none):")?;
    Ok(if password.is_empty() { None } else { Some(password) })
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
