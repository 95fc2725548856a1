//! `kepler https`: a trusted certificate that renews itself, and a name that follows a live node.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::endpoint::{
    self, DisableHttps, GetHttps, RenewHttps, StartFollowing, StopFollowing,
};
use kepler_protocol::api::{EnableHttps, FollowStatus, HttpsStatus, NewFollow};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::typed;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;

use super::keys::ask_secret;
use crate::args::{Authority, Https};

const POLL_EVERY: Duration = Duration::from_millis(500);

/// Longer than a node lets an order take.
const PATIENCE: Duration = Duration::from_secs(300);

/// Runs a subcommand.
///
/// # Errors
/// A request fails, or the last order failed.
pub async fn run(client: &Client, output: &Output, command: Https) -> Result<()> {
    match command {
        Https::Enable { name, authority } => enable(client, output, &request(name, authority)?).await,
        Https::Status => {
            let status = client.call(GetHttps).send().await?;
            report(output, &status)?;
            check_follow(&status)
        }
        Https::Renew => wait(client, output, client.call(RenewHttps).send().await?).await,
        Https::Disable => report(output, &client.call(DisableHttps).send().await?),
        Https::Follow { update_url, nodes, every } => {
            let url = if update_url == "-" { ask_secret("update URL")? } else { update_url };
            follow(client, output, &NewFollow { url, nodes, every_secs: Some(every.as_secs()) }).await
        }
        Https::Unfollow => {
            let status = client.call(StopFollowing).send().await?;
            output.print(&status, |_| "the dynamic DNS name is no longer updated".to_owned())
        }
    }
}

/// The request for these flags.
///
/// # Errors
/// The file of `--directory-ca` cannot be read.
pub fn request(name: String, Authority { email, directory, directory_ca }: Authority) -> Result<EnableHttps> {
    let pem =
        directory_ca.map(|path| std::fs::read(&path).with_context(|| format!("read {}", path.display())));
    Ok(EnableHttps {
        name,
        email,
        directory,
        directory_ca: pem.transpose()?.map(|bytes| typed::decode(&bytes)),
    })
}

/// Turns https on, and waits for the certificate.
///
/// # Errors
/// A request fails, or the order failed.
pub async fn enable(client: &Client, output: &Output, request: &EnableHttps) -> Result<()> {
    wait(client, output, client.call_with(endpoint::EnableHttps, request).send().await?).await
}

/// Waits until no order is under way, and reports the result.
async fn wait(client: &Client, output: &Output, status: HttpsStatus) -> Result<()> {
    if status.is_ordering {
        output.note("ordering the certificate, which usually takes under a minute");
    }
    let status = poll(client, status, "order", |status| status.is_ordering).await?;
    report(output, &status)
}

/// Turns dynamic DNS on, and waits for the first update.
async fn follow(client: &Client, output: &Output, new: &NewFollow) -> Result<()> {
    let status = client.call_with(StartFollowing, new).send().await?;
    let is_updating = |status: &HttpsStatus| status.follow.as_ref().is_some_and(|follow| follow.is_updating);
    let status = poll(client, status, "update", is_updating).await?;
    output.print(&status, describe)?;
    check_follow(&status)
}

/// Reads the status until the nodes' `work` has ended.
async fn poll(
    client: &Client,
    mut status: HttpsStatus,
    work: &str,
    is_under_way: fn(&HttpsStatus) -> bool,
) -> Result<HttpsStatus> {
    let began = Instant::now();
    while is_under_way(&status) {
        let why = format!("no node has finished the {work}, and they keep trying: see `kepler health`");
        ensure!(began.elapsed() < PATIENCE, Failure::Unavailable(why));
        tokio::time::sleep(POLL_EVERY).await;
        status = client
            .call(GetHttps)
            .send()
            .await
            .with_context(|| format!("the {work} goes on, and `kepler https status` shows its result"))?;
    }
    Ok(status)
}

fn check_follow(status: &HttpsStatus) -> Result<()> {
    ensure!(
        status.follow.as_ref().is_none_or(|follow| follow.problem.is_none()),
        Failure::AlreadyReported(1)
    );
    Ok(())
}

fn report(output: &Output, status: &HttpsStatus) -> Result<()> {
    output.print(status, describe)?;
    ensure!(status.problem.is_none(), Failure::AlreadyReported(1));
    Ok(())
}

fn describe(status: &HttpsStatus) -> String {
    let mut lines = vec![describe_certificate(status)];
    lines.extend(status.follow.iter().flat_map(describe_follow));
    lines.join("\n")
}

fn describe_follow(follow: &FollowStatus) -> Vec<String> {
    let nodes: Vec<&str> = follow.nodes.iter().map(NodeId::as_str).collect();
    let mut lines = vec![format!("Dynamic DNS at {} follows {}.", follow.provider, nodes.join(", then "))];
    if let Some((holder, at)) = follow.holder.zip(follow.updated_at) {
        let at = at.to_seconds_string();
        lines.push(match follow.problem {
            None => format!("The name was pointed at {holder} at {at}."),
            Some(_) => format!("The provider last accepted an update from {holder} at {at}."),
        });
    }
    if follow.is_updating {
        lines.push("An update is under way.".to_owned());
    }
    if let Some(problem) = &follow.problem {
        lines.push(format!("The name may not lead to a live node: {problem}"));
        lines.push("The nodes keep trying. `kepler https follow` tries again at once.".to_owned());
    }
    lines
}

fn describe_certificate(status: &HttpsStatus) -> String {
    let Some(name) = &status.name else { return "automatic https is off".to_owned() };
    let mut lines = vec![match status.expires {
        Some(end) => format!("https://{name} has a certificate until {}.", end.to_seconds_string()),
        None => format!("https://{name} has no certificate yet."),
    }];
    lines.extend(status.problem.as_ref().map(|problem| format!("The last order failed: {problem}")));
    lines.push(
        match status.next_order.filter(|_| !status.is_ordering).map(|next| next.to_seconds_string()) {
            None => "An order is under way.".to_owned(),
            Some(next) if status.problem.is_none() => format!("It is renewed at {next}."),
            Some(next) => format!(
                "The next attempt is at {next}. `kepler https renew` tries sooner, up to four times an hour."
            ),
        },
    );
    lines.join("\n")
}
