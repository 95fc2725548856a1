//! `kepler quota`: how much folders may hold, and do.

use anyhow::{Context as _, Result};
use kepler_protocol::access::Right;
use kepler_protocol::api::endpoint::{ListQuotas, RemoveQuota, SetQuota};
use kepler_protocol::api::{NewQuota, Quota};
use kepler_protocol::name::Name;
use kepler_requests::Client;
use kepler_requests::given::as_folder;
use kepler_terminal::output::{Output, limit, size_beside, table};
use serde_json::json;

use super::caller;
use crate::args::Most;

/// Shows quotas, that of one folder, or sets it.
pub async fn run(client: &Client, output: &Output, folder: Option<&str>, most: Option<Most>) -> Result<()> {
    let folder = folder.map(as_folder).transpose()?;
    if let (Some(folder), Some(Most(bytes))) = (&folder, most) {
        set(client, folder, bytes).await?;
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

/// Sets how many bytes the files in a folder may have together, any number with `None`.
pub async fn set(client: &Client, folder: &Name, bytes: Option<u64>) -> Result<()> {
    let name = folder.clone();
    let call = match bytes {
        Some(bytes) => client.call_with(SetQuota { name }, &NewQuota { bytes }),
        None => client.call(RemoveQuota { name }),
    };
    call.send().await.with_context(|| format!("quota {folder}"))
}
