//! `kepler history`: shows or sets how long a folder keeps earlier versions.

use anyhow::Result;
use kepler_protocol::api::{FolderHistory, FolderUsage, HistoryUsages, NewPolicy};
use reqwest::Method;
use serde::Serialize;

use super::folder_parameter;
use crate::args::History;
use crate::client::Client;
use crate::output::{Output, count, size};

/// What the command prints.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    history: FolderHistory,
    versions: u64,
    bytes: u64,
}

/// Changes the policy if the flags ask for that, and prints it with the folder's usage.
///
/// # Errors
/// As [`Client::send`].
pub async fn run(client: &Client, output: &Output, flags: History) -> Result<()> {
    let History { folder, keep, min, inherit } = flags;
    let folder = folder_parameter(&folder.unwrap_or_default())?;
    let request = |method| client.request(method, "/v1/history").query(&[("folder", &folder)]);
    if let Some(keep) = keep {
        let policy = NewPolicy { keep_secs: keep.as_secs(), min_secs: min.map(|min| min.as_secs()) };
        client.send(request(Method::PUT).json(&policy)).await?;
    } else if inherit {
        client.send(request(Method::DELETE)).await?;
    }
    let history = client.fetch(request(Method::GET)).await?;
    let FolderUsage { versions, bytes, .. } =
        usage(client, &folder, 0).await?.into_iter().next().unwrap_or_default();
    output.print(&Shown { history, versions, bytes }, describe)
}

/// The history in a folder, and then in its subfolders down to `depth`.
///
/// # Errors
/// As [`Client::send`].
pub async fn usage(client: &Client, folder: &str, depth: usize) -> Result<Vec<FolderUsage>> {
    let query = [("folder", folder_parameter(folder)?), ("depth", depth.to_string())];
    let request = client.request(Method::GET, "/v1/history/usage").query(&query);
    Ok(client.fetch::<HistoryUsages>(request).await?.folders)
}

fn describe(Shown { history, versions, bytes }: &Shown) -> String {
    let FolderHistory { folder, keep_secs, min_secs, set_on, reaches_back_to, .. } = history;
    let keeps = match keep_secs {
        0 => "off: earlier versions stay only for GC_GRACE_SECS; turn it on with --keep 30d".to_owned(),
        _ => format!("{}, and {} even if disks are full", period(*keep_secs), period(*min_secs)),
    };
    let set_on = set_on.as_deref().unwrap_or("no folder");
    let reach = reaches_back_to.map_or_else(|| "-".to_owned(), |at| at.to_string());
    let holds = format!("{}, {}", count(*versions, "earlier version"), size(*bytes));
    format!("{folder}\n  keeps    {keeps}\n  set on   {set_on}\n  back to  {reach}\n  holds    {holds}")
}

/// Seconds in the largest unit that divides them.
fn period(secs: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| secs.is_multiple_of(*length)).unwrap_or((1, "second"));
    let number = secs / length;
    format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_shown_exactly_in_its_largest_unit() {
        for (secs, shown) in
            [(2_592_000, "30 days"), (86_400, "1 day"), (129_600, "36 hours"), (61, "61 seconds")]
        {
            assert_eq!(period(secs), shown);
        }
    }
}
