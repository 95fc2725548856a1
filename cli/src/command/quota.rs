//! `kepler quota`: how much folders may hold, and do.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::access::Right;
use kepler_protocol::api::endpoint::{ListQuotas, RemoveQuota, SetQuota};
use kepler_protocol::api::{NewQuota, Quota};
use kepler_protocol::name::Name;
use kepler_requests::Client;
use kepler_requests::ErrorExt as _;
use kepler_requests::given::as_folder;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, limit, size_beside, table};
use serde_json::json;

use super::caller;
use crate::args::Most;

/// Shows quotas, that of one folder, or sets it.
pub async fn run(
    client: &Client,
    output: &Output,
    folder: Option<&str>,
    most: Option<Most>,
    force: bool,
) -> Result<()> {
    let folder = folder.map(as_folder).transpose()?;
    if let (Some(folder), Some(Most(bytes))) = (&folder, most) {
        set(client, output, folder, bytes, force).await?;
        return output.print(&json!({ "folder": folder, "bytes": bytes }), |_| match bytes {
            Some(bytes) => format!("the quota of {folder} is {}", limit(bytes)),
            None => format!("{folder} has no quota"),
        });
    }
    let mut known = client.call(ListQuotas).send().await?;
    if let Some(folder) = &folder {
        known.quotas.retain(|quota| quota.folder == *folder);
    }
    let prefix = folder.as_ref().map_or("", Name::as_str);
    let may_be_hidden = known.quotas.is_empty() && !caller::of(client).await.may_all(Right::Read, prefix);
    output.print(&known, |known| match (&folder, &*known.quotas) {
        (None, []) if may_be_hidden => "no folder that this key may read has a quota".to_owned(),
        (Some(folder), []) if may_be_hidden => {
            format!("this key may not read {folder}, so its quota is not shown")
        }
        (None, []) => "no quotas are set: add one with `kepler quota FOLDER SIZE`".to_owned(),
        (Some(folder), []) => format!("{folder} has no quota"),
        (_, quotas) => table(["USED", "OF", "", "HISTORY", "FOLDER"], quotas.iter().map(row)),
    })
}

fn row(quota: &Quota) -> [String; 5] {
    let share = 100.0 * quota.used as f64 / quota.bytes.max(1) as f64;
    let history = size_beside(quota.history, quota.bytes)
        + if quota.is_full_of_history() { " (blocks writes)" } else { "" };
    [
        size_beside(quota.used, quota.bytes),
        limit(quota.bytes),
        format!("{share:.0} %"),
        history,
        quota.folder.to_string(),
    ]
}

/// Sets how many bytes the files in a folder may have together, any number with `None`. It asks before history is evicted.
pub async fn set(
    client: &Client,
    output: &Output,
    folder: &Name,
    bytes: Option<u64>,
    force: bool,
) -> Result<()> {
    let context = || format!("quota {folder}");
    let Some(bytes) = bytes else {
        return client.call(RemoveQuota { name: folder.clone() }).send().await.with_context(context);
    };
    let send = |force| client.call_with(SetQuota { name: folder.clone() }, &NewQuota { bytes, force }).send();
    let Err(error) = send(false).await else { return Ok(()) };
    let Some(problem) = error.problem().filter(|problem| problem.kind == "evicts-history") else {
        return Err(error.context(context()));
    };
    if !force {
        let detail = &problem.detail;
        ensure!(
            is_interactive(output.is_json()),
            "{detail}. Choose a larger one, or run `kepler quota` with --force"
        );
        require_yes(&format!("{detail}. Continue?")).await?;
    }
    send(true).await.with_context(context)
}
