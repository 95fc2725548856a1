//! The links that have ended with their file or folder, which `kepler key list` shows on a terminal.

use anyhow::Result;
use futures::TryStreamExt as _;
use kepler_protocol::api::endpoint::ListEndedLinks;
use kepler_protocol::api::{EndedLink, LinkTarget, TargetFate};
use kepler_requests::{Client, paged};
use kepler_terminal::output::{Output, count, literal};

/// Prints the ended links, if there are any.
pub async fn list(client: &Client, output: &Output) -> Result<()> {
    let pages = paged(|after| client.call(ListEndedLinks { after }).send());
    let links = pages.map_ok(|page| page.links).try_concat().await?;
    if links.is_empty() {
        return Ok(());
    }
    output.print(&links, |links| {
        let rows: Vec<String> = links.iter().map(row).collect();
        format!(
            "\nThese links have ended:\n{}\nMake a new one with `kepler share NAME`, and remove the old one with \
             `kepler key revoke ID`.",
            rows.join("\n")
        )
    })
}

fn row(EndedLink { link, targets, .. }: &EndedLink) -> String {
    let lost = targets.iter().find(|target| target.fate != TargetFate::Unchanged);
    let why = lost.map_or_else(|| "its folder was moved or deleted".to_owned(), reason);
    match targets.len() {
        0 | 1 => format!("{}  {why}", link.id),
        items => format!("{}  {}: {why}", link.id, count(items as u64, "item")),
    }
}

fn reason(target: &LinkTarget) -> String {
    let name = literal(target.name.as_str());
    match (target.fate, &target.moved_to) {
        (_, Some(to)) => format!("{name} was moved to {}", literal(to.as_str())),
        (TargetFate::Moved, None) => format!("{name} was moved"),
        (TargetFate::Deleted, None) => format!("{name} was deleted"),
        (TargetFate::Replaced, None) => format!("{name} was replaced by another file"),
        (_, None) => format!("{name} was moved or deleted"),
    }
}
