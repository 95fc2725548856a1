//! `kepler login` and `logout`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use anyhow::{Context as _, Result};
use kepler_local::platform::host_name;
use kepler_local::platform::terminal::without_echo;
use kepler_protocol::api::endpoint::{CreateSession, GetMe};
use kepler_protocol::api::{NewSession, Token};
use kepler_protocol::typed;
use kepler_requests::login::{self, Login, LoginOptions};
use kepler_requests::{Client, address};
use kepler_terminal::output::{Output, visible};
use serde_json::json;

use super::caller::rights;
use super::keys::ask_password;

/// The longest key that is read, in bytes.
const MAX_KEY: u64 = 4096;

/// Saves the addresses and the key for later commands, once a node has accepted them.
pub async fn login(
    output: &Output,
    address: Option<String>,
    user: Option<String>,
    given: LoginOptions,
) -> Result<()> {
    let path = login::path()?;
    let elsewhere = given.url.clone();
    // A file that is broken is written anew.
    let kept = Login::load(&path).ok().flatten();
    let token = given.token.clone();
    let url = address.map(|address| address::clean(&address)).or(given.url);
    let login = Login::choose(LoginOptions { url, ..given }, kept);
    let key = match (user, token) {
        (Some(user), _) => sign_in(&login, user).await?,
        (None, Some(token)) => token,
        (None, None) => ask(&login.url).context("read the key")?,
    };
    let ca_file = login.ca_file.map(std::path::absolute).transpose()?;
    let given = LoginOptions { url: Some(login.url), token: login::clean_token(&key), ca_file };
    let client = Client::locate(given, None).await?;
    let me = client.call(GetMe).send().await?;
    let login = client.login();
    login.save(&path)?;
    let told = json!({ "url": login.url, "id": me.id, "grants": me.grants, "file": path });
    output.print(&told, |_| {
        let name = me.user.as_ref().map_or_else(|| me.id.to_string(), |user| user.name.to_string());
        format!("logged in at {} as {name}, with permission to {}", login.url, rights(&me.grants))
    })?;
    if elsewhere.is_some_and(|url| {
        !login.is_for(&url) && !address::without_pages(&url).is_some_and(|url| login.is_for(&url))
    }) {
        output
            .note("KEPLER_URL is set to another address, so commands go there without this login: unset it");
    }
    Ok(())
}

/// Exchanges a user's password for a key of this machine.
async fn sign_in(login: &Login, user: String) -> Result<String> {
    let given = LoginOptions { url: Some(login.url.clone()), token: None, ca_file: login.ca_file.clone() };
    let client = Client::locate(given, None).await?;
    let password = ask_password(&user).context("read the password")?;
    let new = NewSession { user, password, device: format!("kepler on {}", host_name()), code: None };
    let Token { token } = client.call_with(CreateSession, &new).send().await?;
    Ok(token)
}

/// Removes the saved login.
pub fn logout(output: &Output) -> Result<()> {
    let path = login::path()?;
    let was_there = match std::fs::remove_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        removed => removed.map(|()| true).with_context(|| format!("remove {}", path.display()))?,
    };
    output.print(&json!({ "logged_out": was_there }), |_| {
        let said =
            if was_there { "logged out; the key stays valid until it is revoked" } else { "not logged in" };
        said.to_owned()
    })
}

/// A line of standard input; at a terminal it is asked for, and not shown.
fn ask(url: &str) -> io::Result<String> {
    let stdin = io::stdin();
    let mut line = String::new();
    if !stdin.is_terminal() {
        // A token file may be piped in: its comments are skipped.
        let mut input = stdin.lock().take(MAX_KEY);
        let mut bytes = Vec::new();
        while typed::file_entries(&typed::decode(&bytes)).is_empty()
            && input.read_until(b'\n', &mut bytes)? > 0
        {}
        return Ok(typed::file_entries(&typed::decode(&bytes)).join(","));
    }
    write!(io::stderr(), "key for {} (ID.SECRET, or the API token): ", visible(url))?;
    let read = without_echo(|| stdin.lock().take(MAX_KEY).read_line(&mut line));
    writeln!(io::stderr())?;
    read.map(|_| line)
}
