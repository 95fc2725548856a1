//! `kepler history`: shows or sets how long a folder keeps earlier versions.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::endpoint::{
    GetHistoryPolicy, GetHistoryUsage, RemoveHistoryPolicy, SetHistoryPolicy,
};
use kepler_protocol::api::{FolderHistory, FolderUsage, NewPolicy};
use kepler_requests::Client;
use kepler_requests::given::as_folder;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count, period, size};
use serde::Serialize;

use super::folder_parameter;
use crate::args::History;
use crate::command::folders::is_there;

#[derive(Serialize)]
struct PolicyReport {
    #[serde(flatten)]
    history: FolderHistory,
    versions: u64,
    bytes: u64,
}

/// Changes the policy if the flags ask for that, and prints it with the folder's usage.
///
/// # Errors
/// A shorter policy is not confirmed, or a request fails.
pub async fn run(client: &Client, output: &Output, flags: History) -> Result<()> {
    let History { folder, keep, min, inherit, force } = flags;
    let folder = folder_parameter(&folder.unwrap_or_default())?;
    if (keep.is_some() || inherit) && !force && is_interactive(output.is_json()) {
        confirm_if_shorter(client, &folder, keep).await?;
    }
    if let Some(keep) = keep {
        let policy = NewPolicy { keep_secs: keep.as_secs(), min_secs: min.map(|min| min.as_secs()) };
        client.call_with(SetHistoryPolicy { folder: Some(folder.clone()) }, &policy).send().await?;
    } else if inherit {
        client.call(RemoveHistoryPolicy { folder: Some(folder.clone()) }).send().await?;
    }
    let history = policy_of(client, &folder).await?;
    // The policy is set, so a listing that fails or is not permitted must not fail the command.
    if keep.is_some()
        && folder != "/"
        && is_there(client, &as_folder(&folder)?).await.is_ok_and(|is_there| !is_there)
    {
        output.note(&format!("warning: there is no folder {folder} yet; --inherit removes this policy"));
    }
    let FolderUsage { versions, bytes, .. } =
        usage(client, &folder, 0).await?.into_iter().next().unwrap_or_default();
    output.print(&PolicyReport { history, versions, bytes }, describe)
}

async fn policy_of(client: &Client, folder: &str) -> Result<FolderHistory> {
    client.call(GetHistoryPolicy { folder: Some(folder.to_owned()), as_of: None }).send().await
}

/// Asks before a folder's history is shortened to `keep`, or with `None` to what the folder inherits.
async fn confirm_if_shorter(client: &Client, folder: &str, keep: Option<Duration>) -> Result<()> {
    let old = policy_of(client, folder).await?;
    let new_secs = match keep {
        Some(keep) => keep.as_secs(),
        None if old.set_on.as_deref() != Some(folder) => old.keep_secs,
        // No route shows the cluster's default while the root has a policy.
        None if folder == "/" => 0,
        None => {
            let parent = folder.trim_end_matches('/').rsplit_once('/').map_or("", |(parent, _)| parent);
            policy_of(client, &folder_parameter(parent)?).await?.keep_secs
        }
    };
    if new_secs >= old.keep_secs {
        return Ok(());
    }
    let FolderUsage { versions, bytes, .. } =
        usage(client, folder, 0).await?.into_iter().next().unwrap_or_default();
    require_yes(&format!(
        "shorten the history of {folder} from {}? Up to {} ({}), including deleted files, are destroyed. This cannot be undone.",
        period(old.keep_secs),
        count(versions, "earlier version"),
        size(bytes),
    ))
    .await
}

/// The history in a folder, and then in its subfolders down to `depth`.
pub async fn usage(client: &Client, folder: &str, depth: usize) -> Result<Vec<FolderUsage>> {
    let usage = GetHistoryUsage { folder: Some(folder_parameter(folder)?), depth: Some(depth) };
    Ok(client.call(usage).send().await?.folders)
}

fn describe(PolicyReport { history, versions, bytes }: &PolicyReport) -> String {
    let FolderHistory { folder, keep_secs, min_secs, set_on, reaches_back_to, .. } = history;
    let keeps = match keep_secs {
        0 => "off: earlier versions stay only for GC_GRACE_SECS (an hour by default); turn it on with --keep 30d".to_owned(),
        _ if *min_secs == 0 => format!("{}, unless disks are full", period(*keep_secs)),
        _ => format!("{}, and {} even if disks are full", period(*keep_secs), period(*min_secs)),
    };
    let set_on = set_on.as_deref().unwrap_or("no folder: this is the cluster's default");
    let reach = reaches_back_to.map_or_else(|| "-".to_owned(), |at| at.to_string());
    let holds = format!("{}, {}", count(*versions, "earlier version"), size(*bytes));
    format!("{folder}\n  keeps    {keeps}\n  set on   {set_on}\n  back to  {reach}\n  holds    {holds}")
}
