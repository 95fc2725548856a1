//! `kepler login` and `logout`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use anyhow::{Context as _, Result};
use kepler_protocol::api::Me;
use kepler_protocol::typed;
use serde_json::json;

use super::keys::spoken;
use crate::address;
use crate::client::Client;
use crate::login::{self, Given, Login};
use crate::output::{Output, visible};
use crate::platform::terminal::without_echo;

/// The longest key that is read, in bytes.
const MAX_KEY: u64 = 4096;

/// Saves the addresses and the key for later commands, once a node has accepted them.
pub async fn login(output: &Output, address: Option<String>, given: Given) -> Result<()> {
    let path = login::path()?;
    let elsewhere = given.url.clone();
    // A file that is broken is written anew.
    let kept = Login::load(&path).ok().flatten();
    let token = given.token.clone();
    let url = address.map(|address| address::clean(&address)).or(given.url);
    let login = Login::choose(Given { url, ..given }, kept);
    let key = match token {
        Some(token) => token,
        None => ask(&login.url).context("read the key")?,
    };
    let ca_file = login.ca_file.map(std::path::absolute).transpose()?;
    let given = Given { url: Some(login.url), token: login::clean_token(&key), ca_file };
    let client = Client::locate(given, None).await?;
    let me: Me = client.json("/v1/me").await?;
    let login = client.login();
    login.save(&path)?;
    let told = json!({ "url": login.url, "id": me.id, "grants": me.grants, "file": path });
    output.print(&told, |_| {
        let rights: Vec<String> = me.grants.iter().map(spoken).collect();
        format!("logged in at {} as {}, with permission to {}", login.url, me.id, rights.join(", "))
    })?;
    if elsewhere.is_some_and(|url| {
        !login.is_for(&url) && !address::without_pages(&url).is_some_and(|url| login.is_for(&url))
    }) {
        output
            .note("KEPLER_URL is set to another address, so commands go there without this login: unset it");
    }
    Ok(())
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
