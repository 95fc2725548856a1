//! `kepler key create`, `list` and `revoke`, and `share`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use kepler_local::platform::terminal::without_echo;
use kepler_protocol::access::{Grant, KeyId, KeyKind, Right};
use kepler_protocol::api::endpoint::{CreateKey, GetFile, ListKeys, RevokeKey};
use kepler_protocol::api::{CreatedKey, KeyInfo, NewKey};
use kepler_protocol::time::UnixMillis;
use kepler_requests::given::{as_folder, no_such, parse};
use kepler_requests::{Cause, Client, paged};
use kepler_terminal::output::{Output, table, visible, word};
use serde::Serialize;
use serde_json::json;

use super::caller::rights;
use super::folders;
use super::web_links::Base;
use crate::args::{Create, Share};

/// The most bytes that are read as a password. The node refuses far fewer.
const MAX_PASSWORD_BYTES: u64 = 4096;

/// Makes a key, and shows its secret this once.
pub async fn create(client: &Client, output: &Output, create: Create) -> Result<()> {
    let kind = if create.public { KeyKind::Public } else { KeyKind::Key };
    let (grants, expires_in_secs) = (create.grants(), create.expires.map(|time| time.as_secs()));
    let new = NewKey { name: create.name, kind, grants, expires_in_secs, password: None };
    let key = client.call_with(CreateKey, &new).send().await?;
    output.print(&key, told)
}

fn told(key: &CreatedKey) -> String {
    let mut lines = vec![format!("id      {}", key.id)];
    lines.extend(key.secret.as_ref().map(|secret| format!("secret  {secret}")));
    lines.push(format!("may     {}", rights(&key.grants)));
    lines.extend(key.expires.map(|end| format!("until   {end}")));
    lines.push(match &key.secret {
        Some(secret) => format!(
            "The secret is shown only once. Use KEPLER_TOKEN={}.{secret} in scripts, or `kepler \
             login`.",
            key.id
        ),
        None => "This key is public: it applies to every client that can reach a node, without a secret."
            .to_owned(),
    });
    lines.join("\n")
}

/// Lists the keys that the caller may manage.
pub async fn list(client: &Client, output: &Output) -> Result<()> {
    let pages = paged(|after| client.call(ListKeys { after }).send());
    let keys: Vec<KeyInfo> = pages.map_ok(|page| page.keys).try_concat().await?;
    output.print(&keys, |keys| {
        let now = UnixMillis::from(SystemTime::now());
        table(
            ["ID", "KIND", "NAME", "MAY", "UNTIL", "LAST USED", "MADE BY"],
            keys.iter().map(|key| row(key, now)),
        )
    })
}

fn row(key: &KeyInfo, now: UnixMillis) -> [String; 7] {
    let kind = if key.is_device { "device".to_owned() } else { word(&key.kind) };
    let until = match key.expires {
        None => "no end".to_owned(),
        Some(end) if end <= now => format!("{end} (ended)"),
        Some(end) => end.to_string(),
    };
    [
        key.id.to_string(),
        kind + if key.has_password { " with password" } else { "" },
        if key.name.is_empty() { "-".to_owned() } else { key.name.clone() },
        rights(&key.grants),
        until,
        key.last_used.map_or_else(|| "never".to_owned(), |at| at.to_string()),
        key.user.as_ref().map_or_else(|| key.made_by.to_string(), ToString::to_string),
    ]
}

/// Revokes keys and links, one after another.
pub async fn revoke(client: &Client, output: &Output, ids: &[KeyId]) -> Result<()> {
    for id in ids {
        client.call(RevokeKey { id: id.clone() }).send().await.with_context(|| format!("revoke {id}"))?;
        output.print(&json!({ "revoked": id }), |_| format!("revoked {id}"))?;
    }
    Ok(())
}

/// A link, with its address.
#[derive(Serialize)]
struct Link {
    url: String,
    #[serde(flatten)]
    key: CreatedKey,
}

/// Makes an address by which a friend reads a file or folder, or drops files into one.
pub async fn share(client: &Client, output: &Output, share: Share) -> Result<()> {
    let (right, on) = match share.upload {
        true => (Right::Add, as_folder(&share.name)?.to_string()),
        false => (Right::Read, find(client, &share.name).await?),
    };
    let new = NewKey {
        name: String::new(),
        kind: KeyKind::Link,
        grants: vec![Grant { right, on }],
        expires_in_secs: share.lasts.map(|time| time.as_secs()),
        password: share
            .password
            .then(|| ask_password("the link"))
            .transpose()
            .context("read the password")?,
    };
    let base = Base::of(client).await?;
    let key = client.call_with(CreateKey, &new).send().await?;
    let secret = key.secret.as_deref().context("the node returned a link without a secret")?;
    let url = format!("{}/share#{}.{secret}", base.url, key.id);
    let (may, id) = (rights(&key.grants), key.id.clone());
    let until = key.expires.map(|end| format!(" until {end}")).unwrap_or_default();
    output.print(&Link { url, key }, |link| link.url.clone())?;
    let needed = if share.password { "this link and its password" } else { "this link" };
    output.note(&format!("anyone with {needed} may {may}{until}; revoke it with `kepler key revoke {id}`"));
    base.note_reach(output);
    Ok(())
}

/// The first line of standard input. A terminal does not show it.
pub fn ask_password(subject: &str) -> io::Result<String> {
    let (stdin, mut line) = (io::stdin(), String::new());
    let mut read = || stdin.lock().take(MAX_PASSWORD_BYTES).read_line(&mut line);
    if stdin.is_terminal() {
        write!(io::stderr(), "password for {}: ", visible(subject))?;
        without_echo(read)?;
        writeln!(io::stderr())?;
    } else {
        read()?;
    }
    Ok(line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

/// The file of this name, else the folder.
async fn find(client: &Client, given: &str) -> Result<String> {
    if !given.ends_with('/') {
        let name = parse(given)?;
        match client.head(GetFile::new(name.clone())).await {
            Err(error) if Cause::of(&error) == Cause::NotFound => {}
            answer => return answer.map(|_| name.to_string()),
        }
    }
    let folder = as_folder(given)?;
    if folders::is_there(client, &folder).await? { Ok(folder.to_string()) } else { Err(no_such(given)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_is_told_with_its_secret_and_a_public_one_without() {
        let id = "KPAAAAAAAAAAAAAAAAAA".parse().expect("an id");
        let grants = vec![Grant { right: Right::Read, on: "a/".to_owned() }];
        let mut key = CreatedKey { id, secret: Some("S".to_owned()), grants, expires: None };
        let text = told(&key);
        assert!(text.contains("KEPLER_TOKEN=KPAAAAAAAAAAAAAAAAAA.S") && text.contains("only once"), "{text}");
        key.secret = None;
        assert!(told(&key).contains("without a secret") && !told(&key).contains("KEPLER_TOKEN"));
    }
}
