//! `kepler oidc`: the OpenID Connect provider through which users can sign in.

use anyhow::Result;
use kepler_protocol::api::endpoint::{GetOidc, RemoveOidc, SetOidc};
use kepler_protocol::api::{NewOidcProvider, OidcConnection, OidcStatus};
use kepler_requests::Client;
use kepler_terminal::output::Output;

use super::keys::ask_secret;
use crate::args::Oidc;

/// Runs a subcommand.
///
/// # Errors
/// A request fails, or the provider does not pass its check.
pub async fn run(client: &Client, output: &Output, command: Oidc) -> Result<()> {
    let status = match command {
        Oidc::Set { issuer, client_id } => {
            let provider = NewOidcProvider::new(issuer, client_id, ask_secret("client secret")?);
            client.call_with(SetOidc, &provider).send().await?
        }
        Oidc::Status => client.call(GetOidc).send().await?,
        Oidc::Remove => {
            client.call(RemoveOidc).send().await?;
            client.call(GetOidc).send().await?
        }
    };
    output.print(&status, describe)
}

fn describe(status: &OidcStatus) -> String {
    let redirect = match &status.redirect_url {
        Some(url) => format!("The redirect address is {url}"),
        None => "There is no redirect address: run `kepler https enable NAME`, or set PUBLIC_URL.".to_owned(),
    };
    let Some((issuer, client_id)) = status.issuer.as_ref().zip(status.client_id.as_ref()) else {
        return format!("There is no provider.\n{redirect}");
    };
    let with_account =
        |it: &OidcConnection| format!("{} (as {})", it.user, it.name.as_ref().unwrap_or(&it.subject));
    let users: Vec<String> = status.connections.iter().map(with_account).collect();
    let connected = if users.is_empty() {
        "Nobody has connected it. Each user does that under Account in the web UI.".to_owned()
    } else {
        format!("Connected: {}", users.join(", "))
    };
    format!("The provider is {issuer}, with the client id {client_id}.\n{redirect}\n{connected}")
}
