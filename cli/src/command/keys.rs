//! `kepler key create`, `list` and `revoke`, and `share`.

mod ended_links;
pub mod reset;

use std::fs::File;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use kepler_protocol::access::{Grant, KeyId, KeyKind, Right};
use kepler_protocol::api::endpoint::{
    ChangeShare, CreateCredentials, CreateKey, CreateShare, GetFile, GetShare, ListKeys, RevokeKey,
};
use kepler_protocol::api::{
    ChosenSecret, CreatedKey, KeyInfo, NewCredentials, NewKey, NewShare, ShareChange,
};
use kepler_protocol::quota::folders_of;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::typed;
use kepler_requests::given::{as_folder, no_such, parse};
use kepler_requests::{Cause, Client, Failure, paged};
use kepler_terminal::output::{Output, is_terminal, table, visible, word};
use serde_json::json;

use super::caller::rights;
use super::folders;
use super::web_links::Base;
use crate::args::{Create, Share};

/// The most bytes that are read as a password. The node refuses far fewer.
const MAX_PASSWORD_BYTES: u64 = 4096;

/// What a key for metrics may do.
const METRICS: &str = "read the metrics";

/// Makes a key, and shows its secret this once.
pub async fn create(client: &Client, output: &Output, create: Create) -> Result<()> {
    let kind = if create.public { KeyKind::Public } else { KeyKind::Key };
    let grants = create.grants();
    let expires_in_secs = create.expires.map(|time| time.as_secs());
    if let Some((access_key, file)) = create.id.zip(create.secret_file) {
        let secret_key = read_secret_key(&file)?;
        let new = NewCredentials { access_key, secret_key, name: create.name, grants, expires_in_secs };
        let key = client.call_with(CreateCredentials, &new).send().await?;
        let for_s3 = format!(
            "S3 clients can use the access key {} with your secret. For other clients:",
            new.access_key
        );
        return output.print(&key, |key| format!("{for_s3}\n{}", told(key)));
    }
    let new =
        NewKey { name: create.name, kind, grants, expires_in_secs, password: None, metrics: create.metrics };
    let key = client.call_with(CreateKey::default(), &new).send().await?;
    output.print(&key, told)
}

fn read_secret_key(file: &Path) -> Result<ChosenSecret> {
    let text = if file == Path::new("-") {
        ask_secret("secret key")?
    } else {
        let mut bytes = Vec::new();
        let read = File::open(file).and_then(|file| file.take(MAX_PASSWORD_BYTES).read_to_end(&mut bytes));
        read.with_context(|| format!("read {}", file.display()))?;
        typed::decode(&bytes)
    };
    ChosenSecret::try_from(text.trim().to_owned())
        .map_err(|error| Failure::Usage(format!("--secret-file: {error}")).into())
}

fn told(key: &CreatedKey) -> String {
    let mut lines = vec![format!("id      {}", key.id)];
    lines.extend(key.secret.as_ref().map(|secret| format!("secret  {secret}")));
    // `kepler key create` makes no other key without grants.
    let is_for_metrics = key.grants.is_empty();
    lines.push(format!("may     {}", if is_for_metrics { METRICS.to_owned() } else { rights(&key.grants) }));
    lines.extend(key.expires.map(|end| format!("until   {end}")));
    lines.push(match &key.secret {
        Some(secret) if is_for_metrics => {
            format!("The secret is shown only once. Give Prometheus the bearer token {}.{secret}", key.id)
        }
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

async fn all_keys(client: &Client) -> Result<Vec<KeyInfo>> {
    let pages = paged(|after| client.call(ListKeys { after }).send());
    pages.map_ok(|page| page.keys).try_concat().await
}

/// Lists the keys that the caller may manage. A terminal also gets the links that have ended.
pub async fn list(client: &Client, output: &Output) -> Result<()> {
    let keys = all_keys(client).await?;
    output.print(&keys, |keys| {
        let now = UnixMillis::from(SystemTime::now());
        table(
            ["ID", "KIND", "NAME", "MAY", "UNTIL", "LAST USED", "MADE BY"],
            keys.iter().map(|key| row(key, now)),
        )
    })?;
    if is_terminal() {
        ended_links::list(client, output).await?;
    }
    Ok(())
}

fn row(key: &KeyInfo, now: UnixMillis) -> [String; 7] {
    let kind = if key.is_device { "device".to_owned() } else { word(&key.kind) };
    let until = match key.expires {
        None => "no end".to_owned(),
        Some(end) if end <= now => format!("{end} (ended)"),
        Some(end) => end.to_string(),
    };
    [
        key.access_key.as_ref().map_or_else(|| key.id.to_string(), |chosen| format!("{} ({chosen})", key.id)),
        kind + if key.has_password { " with password" } else { "" },
        if key.name.is_empty() { "-".to_owned() } else { key.name.clone() },
        match (key.selected, &key.grants[..]) {
            (Some(items), [folder]) => format!("read {items} selected in /{}", folder.on),
            _ if key.metrics => METRICS.to_owned(),
            _ => rights(&key.grants),
        },
        until,
        key.last_used.map_or_else(|| "never".to_owned(), |at| at.to_string()),
        key.user.as_ref().map_or_else(|| key.made_by.to_string(), ToString::to_string),
    ]
}

/// Revokes keys and links, one after another. A failure does not spare the others.
pub async fn revoke(client: &Client, output: &Output, given: &[String]) -> Result<()> {
    let mut ids = Vec::new();
    for text in given {
        ids.push(find_key(client, text).await?);
    }
    let mut result = Ok(());
    for id in ids {
        match client.call(RevokeKey { id: id.clone() }).send().await.with_context(|| format!("revoke {id}")) {
            Ok(()) => output.print(&json!({ "revoked": id }), |_| format!("revoked {id}"))?,
            Err(error) => {
                if let Err(earlier) = std::mem::replace(&mut result, Err(error)) {
                    output.error(&earlier);
                }
            }
        }
    }
    result
}

/// The key that an id or a chosen access key names.
async fn find_key(client: &Client, given: &str) -> Result<KeyId> {
    if let Ok(id) = given.parse() {
        return Ok(id);
    }
    let found = all_keys(client).await?.into_iter().find(|key| key.access_key.as_deref() == Some(given));
    let unknown = || Failure::Usage(format!("invalid key id {}: see `kepler key list`", visible(given)));
    Ok(found.ok_or_else(unknown)?.id)
}

/// Prints the address of a new link, or of an existing one.
pub async fn share(client: &Client, output: &Output, share: Share) -> Result<()> {
    let expires_in_secs = share.lasts.map(|time| time.as_secs());
    let base = Base::of(client).await?;
    let key = match share.link.clone() {
        None => create_link(client, &share, expires_in_secs).await?,
        Some(id) if expires_in_secs.is_none() => client.call(GetShare { id }).send().await?,
        Some(id) => client.call_with(ChangeShare { id }, &ShareChange { expires_in_secs }).send().await?,
    };
    let secret = key.secret.as_deref().context("the node returned a link without a secret")?;
    let link = base.link(&format!("/share#{}.{secret}", key.id));
    let id = key.id.clone();
    let may = match share.names.len() {
        0 | 1 => rights(&key.grants),
        selected => format!("read these {selected} items"),
    };
    let until = key.expires.map(|end| format!(" until {end}")).unwrap_or_default();
    link.print(output, key)?;
    let needed = match share.link {
        Some(_) => "this link (and its password, if it has one)",
        None if share.password => "this link and its password",
        None => "this link",
    };
    output.note(&format!("anyone with {needed} may {may}{until}; revoke it with `kepler key revoke {id}`"));
    base.note_reach(output);
    Ok(())
}

async fn create_link(client: &Client, share: &Share, expires_in_secs: Option<u64>) -> Result<CreatedKey> {
    if share.upload && share.names.len() > 1 {
        return Err(Failure::Usage("--upload takes one folder".to_owned()).into());
    }
    let mut names = Vec::new();
    for given in &share.names {
        names.push(if share.upload { as_folder(given)?.to_string() } else { find(client, given).await? });
    }
    let password =
        share.password.then(|| ask_password("the link")).transpose().context("read the password")?;
    if let [on] = &names[..] {
        let right = if share.upload { Right::Add } else { Right::Read };
        let grants = vec![Grant { right, on: on.clone() }];
        let new = NewKey {
            name: String::new(),
            kind: KeyKind::Link,
            grants,
            expires_in_secs,
            password,
            metrics: false,
        };
        return client.call_with(CreateKey::default(), &new).send().await;
    }
    let folder = common_parent(&names).to_owned();
    let names = names.iter().map(|name| name[folder.len()..].to_owned()).collect();
    let new = NewShare { folder, names, name: String::new(), expires_in_secs, password };
    client
        .call_with(CreateShare, &new)
        .send()
        .await
        .with_context(|| format!("share a selection in /{}", new.folder))
}

/// The innermost folder that has all these names below it; empty for the whole store.
fn common_parent(names: &[String]) -> &str {
    let has_all = |folder: &&str| names.iter().all(|name| name.starts_with(*folder) && name != folder);
    names.first().and_then(|first| folders_of(first).filter(has_all).last()).unwrap_or_default()
}

/// Asks for the password of `subject`.
pub fn ask_password(subject: &str) -> io::Result<String> {
    ask_secret(&format!("password for {subject}"))
}

/// The first line of standard input. A terminal does not show it.
pub fn ask_secret(prompt: &str) -> io::Result<String> {
    let stdin = io::stdin();
    let mut line = String::new();
    if stdin.is_terminal() {
        write!(io::stderr(), "{}: ", visible(prompt))?;
        line = read_hidden_line()?;
    } else {
        stdin.lock().take(MAX_PASSWORD_BYTES).read_line(&mut line)?;
    }
    Ok(line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

/// A line that is typed at the controlling terminal, which does not show it.
pub fn read_hidden_line() -> io::Result<String> {
    rpassword::read_password().map_err(|error| match error.raw_os_error() {
        Some(_) => io::Error::other(format!("the terminal cannot be used, as under `su -c`: {error}")),
        None => error,
    })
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
