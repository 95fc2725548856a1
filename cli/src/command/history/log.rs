//! `kepler log`: the versions of a file.

use anyhow::Result;
use kepler_protocol::api::endpoint::ListVersions;
use kepler_protocol::api::{EndReason, HistoryVersion};
use kepler_protocol::name::Name;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, size, table};

use super::authors::Authors;
use super::explain_any_folder;
use crate::args::Log;

/// The most versions in one request.
const PAGE: u32 = 1000;

/// Prints the versions of a name, and those that its file had under earlier names, newest first.
///
/// # Errors
/// The name has no versions, or the node fails.
pub async fn run(client: &Client, output: &Output, Log { name, limit }: Log) -> Result<()> {
    let mut left = limit.unwrap_or(u32::MAX);
    let mut request = ListVersions { name: name.clone(), after: None, limit: None, follow: true };
    while left > 0 {
        request.limit = Some(left.min(PAGE) as usize);
        let page = match client.call(request.clone()).send().await {
            Ok(page) => page,
            Err(error) => {
                let advice = "`kepler ls --deleted` and `kepler ls --at` show its history";
                return Err(explain_any_folder(client, error, &name, advice).await);
            }
        };
        for version in &page.versions {
            output.print(version, |_| String::new())?;
        }
        if !output.is_json() {
            let enders = page.versions.iter().filter_map(|version| version.ended.as_ref()?.by.as_ref());
            let authors =
                Authors::of(client, page.versions.iter().flat_map(|version| &version.by).chain(enders)).await;
            let header = ["WRITTEN", "BY", "SIZE", "VERSION", "STATE"];
            output.print(&page, |page| {
                table(header, page.versions.iter().map(|version| row(version, &name, &authors)))
            })?;
        }
        match page.next {
            None => break,
            next if next == request.after => {
                return Err(Failure::Untrusted("its listing repeats a page".to_owned()).into());
            }
            next => request.after = next,
        }
        left = left.saturating_sub(page.versions.len() as u32);
    }
    Ok(())
}

fn row(version: &HistoryVersion, name: &Name, authors: &Authors) -> [String; 5] {
    let state = match &version.ended {
        None if version.head => "current".to_owned(),
        None if version.duplicate => "same as current".to_owned(),
        None => "conflict".to_owned(),
        Some(end) => {
            let what = match (end.reason, &end.moved_to) {
                (EndReason::Replaced, _) => "replaced".to_owned(),
                (EndReason::Deleted, _) => "deleted".to_owned(),
                (EndReason::Moved, None) => "moved".to_owned(),
                (EndReason::Moved, Some(to)) => format!("moved to {to}"),
            };
            let by = end.by.as_ref().map(|by| format!(" by {}", authors.name(Some(by)))).unwrap_or_default();
            format!("{what} {}{by}", end.at)
        }
    };
    let state = if version.name == *name { state } else { format!("as {}, {state}", version.name) };
    // With milliseconds, so that the time can be given to `--at` and finds this version.
    let written = version.created_at.to_string();
    [written, authors.name(version.by.as_ref()), size(version.size), version.version.clone(), state]
}
