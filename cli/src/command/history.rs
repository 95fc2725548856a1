//! The commands on history.
//!
//! | module | command |
//! | --- | --- |
//! | [`log`], [`trash`] | `log`, `ls --deleted` |
//! | [`restore`] | `restore` |
//! | [`policy`], [`snapshot`] | `history`, `snapshot` |
//! | [`purge`] | `rm --purge` |

mod authors;
pub mod log;
mod password;
pub mod policy;
pub mod purge;
pub mod restore;
pub mod snapshot;
pub mod trash;

use std::time::SystemTime;

use anyhow::Result;
use jiff::tz::TimeZone;
use kepler_protocol::api::endpoint::{GetHistoryPolicy, ListTrash};
use kepler_protocol::api::{AsOf, FolderHistory};
use kepler_protocol::name::Name;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::typed;
use kepler_requests::given::{as_folder, in_folder};
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::output::Output;
use serde_json::json;

use super::target::{explain_folder, explain_missing};

/// A client that reads `folder` as it was `at` a time or snapshot; `client` itself without one.
///
/// The node resolves the time once, so that "2h ago" means the same in all following requests.
///
/// # Errors
/// It is neither a time nor a snapshot, or history does not reach back that far.
pub async fn client_at(client: &Client, output: &Output, folder: &str, at: Option<&str>) -> Result<Client> {
    let Some(at) = at else { return Ok(client.clone()) };
    Ok(past_of(client, output, folder, at).await?.0)
}

/// As [`client_at`], and also returns the subfolders whose history does not reach back that far.
pub async fn past_of(
    client: &Client,
    output: &Output,
    folder: &str,
    at: &str,
) -> Result<(Client, Vec<String>)> {
    let (AsOf { token, time, snapshot }, incomplete) = resolve(client, output, folder, at).await?;
    if snapshot.is_none() && token != at {
        output.note(&format!("as of {time}"));
    }
    Ok((client.reading_as_of(token), incomplete))
}

/// Asks a node what `at` means in `folder`, and warns of subfolders whose history does not reach back that far. Also
/// returns those.
async fn resolve(client: &Client, output: &Output, folder: &str, at: &str) -> Result<(AsOf, Vec<String>)> {
    let policy = GetHistoryPolicy {
        folder: Some(folder_parameter(folder)?),
        as_of: Some(in_local_zone(client, output, folder, at).await?),
    };
    let FolderHistory { as_of, incomplete, may_be_stale, .. } = client.call(policy).send().await?;
    if may_be_stale {
        let text = "files may be missing or outdated: too few nodes are up to confirm them";
        output.warn(&json!({ "type": "stale" }), text);
    }
    for folder in &incomplete {
        let line = json!({ "type": "incomplete", "folder": folder });
        output.warn(
            &line,
            &format!("files of {folder} may be missing: its history does not reach back that far"),
        );
    }
    let as_of = as_of.ok_or_else(|| Failure::Untrusted("its answer has no as_of".to_owned()))?;
    Ok((as_of, incomplete))
}

/// `at` as it must be sent to a node for the file or folder `path`. A node takes a time without an offset for UTC.
async fn in_local_zone(client: &Client, output: &Output, path: &str, at: &str) -> Result<String> {
    let zone = TimeZone::try_system().unwrap_or_else(|_| {
        if let Ok(name) = std::env::var("TZ") {
            output.note(&format!("warning: TZ={name} is not a known time zone, so local time is UTC"));
        }
        TimeZone::UTC
    });
    let now = SystemTime::now();
    let local = typed::time_in(at, now, &zone).ok().filter(|local| typed::time(at, now) != Ok(*local));
    Ok(match local {
        Some(local) if typed::is_reserved_time(at) || !snapshot::exists(client, path, at).await? => {
            UnixMillis::from(local).to_string()
        }
        _ => at.to_owned(),
    })
}

/// Like [`explain_folder`], and also for a folder that is only in the trash.
async fn explain_any_folder(
    client: &Client,
    error: anyhow::Error,
    name: &Name,
    advice: &str,
) -> anyhow::Error {
    let first = ListTrash { prefix: Some(in_folder(name.as_str())), limit: Some(1), ..ListTrash::default() };
    if error.status() == Some(404)
        && client.call(first).send().await.is_ok_and(|trash| !trash.files.is_empty())
    {
        return explain_missing(error, format!("{name} is a folder with deleted files: {advice}"));
    }
    explain_folder(client, error, name, advice).await
}

/// A folder as the API names it: with its slash, which alone is the whole store.
fn folder_parameter(given: &str) -> Result<String> {
    if in_folder(given).is_empty() { Ok("/".to_owned()) } else { Ok(as_folder(given)?.to_string()) }
}
