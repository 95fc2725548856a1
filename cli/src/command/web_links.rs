//! Links into the web UI: their address, their QR code, and `kepler open`.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::Result;
use kepler_protocol::access::{Caller, KeyId, Right};
use kepler_protocol::api::endpoint::{CreateSignIn, GetAddress, GetLogin, GetMe, GetSetup};
use kepler_protocol::api::{
    AddressInfo, CreatedSignIn, Me, NewSignIn, SETUP_KEY_NAME, SettingsSource, setup_link,
};
use kepler_requests::{Client, ErrorExt as _, address};
use kepler_terminal::output::Output;
use qrcode::render::unicode::Dense1x2;
use qrcode::{EcLevel, QrCode};
use serde::Serialize;
use serde_json::json;

/// The address that links begin with: the one that most people can reach.
pub struct Base {
    /// Without a trailing slash.
    url: String,
    is_local: bool,
    /// Empty unless links are for the home network.
    home: AddressInfo,
}

/// One link at each address that it is offered for.
#[derive(Default, Serialize)]
pub struct WebLink {
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    local_url: Option<String>,
    #[serde(skip)]
    numeric_url: Option<String>,
}

#[derive(Serialize)]
struct LinkReport<'a, T> {
    #[serde(flatten)]
    link: &'a WebLink,
    #[serde(flatten)]
    details: T,
}

impl WebLink {
    fn at(url: String) -> Self {
        Self { url, ..Self::default() }
    }

    /// The link for standard output. A script may not resolve the local name, so only a terminal gets that.
    pub fn preferred(&self) -> &str {
        match &self.local_url {
            Some(url) if io::stdout().is_terminal() => url,
            _ => &self.url,
        }
    }

    /// Prints the link, and notes its other form. JSON also has the fields of `details`.
    ///
    /// # Errors
    /// Standard output is closed.
    pub fn print(&self, output: &Output, details: impl Serialize) -> Result<()> {
        output.print(&LinkReport { link: self, details }, |_| self.preferred().to_owned())?;
        let Some(local_url) = &self.local_url else { return Ok(()) };
        if local_url != self.preferred() {
            output.note(&format!("to reach any running machine at home, use {local_url}"));
        } else if let Some(url) = &self.numeric_url {
            output.note(&format!("on a device that does not find this name, use {url}"));
        }
        Ok(())
    }
}

impl Base {
    /// Asks the node.
    pub async fn of(client: &Client) -> Result<Self> {
        let Me { public_url, home_url, .. } = client.call(GetMe).send().await?;
        if let Some(url) = public_url {
            return Ok(Self { url, is_local: false, home: AddressInfo::default() });
        }
        let is_local = home_url.is_none() && client.nodes.is_local();
        let url = home_url.unwrap_or_else(|| client.nodes.link_address());
        let is_for_home = !is_local && url.starts_with("http:") && address::is_private(&url);
        let home = if is_for_home { home_address(client).await? } else { AddressInfo::default() };
        Ok(Self { url, is_local, home })
    }

    /// The link to `page`, which begins with a slash.
    pub fn link(&self, page: &str) -> WebLink {
        let at = |origin: &String| format!("{origin}{page}");
        let machine =
            if address::has_local_name(&self.url) { self.home.numeric_url.as_ref() } else { Some(&self.url) };
        WebLink {
            url: at(&self.url),
            local_url: self.home.local_url.as_ref().map(at),
            numeric_url: machine.map(at),
        }
    }

    /// Says so if a link does not work everywhere.
    pub fn note_reach(&self, output: &Output) {
        if self.is_local {
            let advice = SettingsSource::advice(None, &["HTTP_BIND_ADDR=0.0.0.0"]);
            output.note(&format!(
                "this link works only on this machine: to open the node to your home, {advice}, or set PUBLIC_URL to an \
                 address that the recipient can reach"
            ));
        } else if self.url.starts_with("http:") || address::is_private(&self.url) {
            output.note(
                "this link works only at home; after `kepler https enable NAME`, new links work everywhere",
            );
        }
    }
}

/// How the cluster is reached at home. It is empty if the key may not ask.
pub async fn home_address(client: &Client) -> Result<AddressInfo> {
    match client.call(GetAddress).send().await {
        Err(error) if matches!(error.status(), Some(401 | 403)) => Ok(AddressInfo::default()),
        answer => answer,
    }
}

/// Prints a one-time link that signs a browser in with the caller's permissions.
pub async fn open(client: &Client, output: &Output) -> Result<()> {
    let base = Base::of(client).await?;
    let is_first_run = is_first_run(client).await;
    let new = if is_first_run {
        NewSignIn {
            name: SETUP_KEY_NAME.to_owned(),
            grants: Some(Caller::root().grants),
            ..NewSignIn::default()
        }
    } else {
        NewSignIn { name: "browser".to_owned(), ..NewSignIn::default() }
    };
    let offers_name = base.home.local_url.is_some() && !is_first_run;
    let create = CreateSignIn { home_only: offers_name || address::has_local_name(&base.url) };
    let CreatedSignIn { id, code, expires } = client.call_with(create, &new).send().await?;
    let is_temporary = is_temporary(client, &id).await;
    let page = format!("/files/#signin={code}");
    let link = if is_temporary {
        // Only this node knows the code, and the public address or the local name may lead to the other.
        let home_url = client.call(GetMe).send().await?.home_url;
        WebLink::at(home_url.unwrap_or_else(|| client.nodes.link_address()) + &page)
    } else if is_first_run {
        WebLink::at(setup_link(&base.url, &code))
    } else {
        base.link(&page)
    };
    link.print(output, json!({ "id": id, "expires": expires }))?;
    if is_temporary {
        output.note("this link works once, for ten minutes; one of the two machines is off, so it can only read, for at most 12 hours");
        return Ok(());
    }
    output.note("this link works once, for ten minutes, and gives all your permissions; for others, use `kepler user add`");
    Ok(())
}

/// Whether a key was made while one of two machines was off.
pub async fn is_temporary(client: &Client, key: &KeyId) -> bool {
    let info = client.call(GetLogin { key: Some(key.clone()) }).send().await;
    info.is_ok_and(|info| info.read_only_until.is_some())
}

/// Whether the caller is an admin of a cluster without users.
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
