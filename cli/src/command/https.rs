//! `kepler https`: a trusted certificate that renews itself.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::endpoint::{self, DisableHttps, GetHttps, RenewHttps};
use kepler_protocol::api::{EnableHttps, HttpsStatus};
use kepler_protocol::typed;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;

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
        Https::Status => report(output, &client.call(GetHttps).send().await?),
        Https::Renew => wait(client, output, client.call(RenewHttps).send().await?).await,
        Https::Disable => report(output, &client.call(DisableHttps).send().await?),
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
async fn wait(client: &Client, output: &Output, mut status: HttpsStatus) -> Result<()> {
    if status.is_ordering {
        output.note("ordering the certificate, which usually takes under a minute");
    }
    let began = Instant::now();
    while status.is_ordering {
        let why = "no node has finished the order, and they keep trying: see `kepler health`";
        ensure!(began.elapsed() < PATIENCE, Failure::Unavailable(why.to_owned()));
        tokio::time::sleep(POLL_EVERY).await;
        status = client
            .call(GetHttps)
            .send()
            .await
            .context("the order goes on, and `kepler https status` shows its result")?;
    }
    report(output, &status)
}

fn report(output: &Output, status: &HttpsStatus) -> Result<()> {
    output.print(status, describe)?;
    ensure!(status.problem.is_none(), Failure::Told(1));
    Ok(())
}

fn describe(status: &HttpsStatus) -> String {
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
