//! Links into the web UI: their address, their QR code, and `kepler open`.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::Result;
use kepler_protocol::access::{KeyId, Right};
use kepler_protocol::api::endpoint::{CreateSignIn, GetLogin, GetMe, GetSetup};
use kepler_protocol::api::{CreatedSignIn, Me, NewSignIn, setup_link};
use kepler_requests::{Client, address};
use kepler_terminal::output::Output;
use qrcode::render::unicode::Dense1x2;
use qrcode::{EcLevel, QrCode};
use serde_json::json;

/// The address that links begin with: the one that most people can reach.
pub struct Base {
    /// Without a trailing slash.
    pub url: String,
    is_local: bool,
}

impl Base {
    /// Asks the node.
    ///
    /// # Errors
    /// A request fails.
    pub async fn of(client: &Client) -> Result<Self> {
        let Me { public_url, home_url, .. } = client.call(GetMe).send().await?;
        Ok(match public_url.or(home_url) {
            Some(url) => Self { url, is_local: false },
            None => Self { url: client.nodes.link_address(), is_local: client.nodes.is_local() },
        })
    }

    /// Says so if a link does not work everywhere.
    pub fn note_reach(&self, output: &Output) {
        if self.is_local {
            output.note(
                "this link works only on this machine: open the node to your home with `kepler init --set HTTP_BIND_ADDR=0.0.0.0`, \
                 or set PUBLIC_URL to an address that the recipient can reach"
            );
        } else if address::is_private(&self.url) {
            output.note(
                "this link works only at home; after `kepler https enable NAME`, new links work everywhere",
            );
        }
    }
}

/// Prints a one-time link that signs a browser in with the caller's permissions.
///
/// # Errors
/// A request fails.
pub async fn open(client: &Client, output: &Output) -> Result<()> {
    let base = Base::of(client).await?;
    let new = NewSignIn { name: "browser".to_owned(), ..NewSignIn::default() };
    let create = CreateSignIn { home_only: address::has_local_name(&base.url) };
    let CreatedSignIn { id, code, expires } = client.call_with(create, &new).send().await?;
    let is_temporary = is_temporary(client, &id).await;
    let url = if is_temporary {
        // Only this node knows the code, and the public address may lead to the other.
        let home_url = client.call(GetMe).send().await?.home_url;
        format!("{}/files/#signin={code}", home_url.unwrap_or_else(|| client.nodes.link_address()))
    } else if is_first_run(client).await {
        setup_link(&base.url, &code)
    } else {
        format!("{}/files/#signin={code}", base.url)
    };
    output.print(&json!({ "url": url, "id": id, "expires": expires }), |_| url.clone())?;
    if is_temporary {
        output.note("this link works once, for ten minutes; one of the two machines is off, so it can only read, for at most 12 hours");
        return Ok(());
    }
    output.note("this link works once, for ten minutes, and gives all your permissions; for others, use `kepler user add`");
    Ok(())
}

/// Whether a key was made while one of two machines was off. A node that cannot tell makes no such keys.
pub async fn is_temporary(client: &Client, key: &KeyId) -> bool {
    let info = client.call(GetLogin { key: Some(key.clone()) }).send().await;
    info.is_ok_and(|info| info.read_only_until.is_some())
}

/// Whether the caller is an admin of a cluster without users. A node that cannot tell has no page for the first run either.
async fn is_first_run(client: &Client) -> bool {
    client.call(GetSetup).send().await.is_ok_and(|state| !state.has_users)
        && super::caller::of(client).await.may_all(Right::Admin, "")
}

/// Draws a link on a terminal, black on white whatever its theme.
pub fn show_qr_code(output: &Output, url: &str) {
    if !output.is_json()
        && io::stderr().is_terminal()
        && let Ok(code) = QrCode::with_error_correction_level(url, EcLevel::L)
    {
        for line in code.render::<Dense1x2>().build().lines() {
            let _ = writeln!(io::stderr(), "\u{1b}[30;107m{line}\u{1b}[0m");
        }
    }
}
