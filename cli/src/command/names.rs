//! `kepler ls`, `rm` and `stat`.

use std::pin::pin;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use kepler_protocol::api::endpoint::{DeleteFile, StatFile};
use kepler_protocol::api::{self, FileEntry};
use kepler_protocol::name::Name;
use kepler_requests::given::{as_folder, in_folder, no_such, parse};
use kepler_requests::{Client, ErrorExt as _, Failure, Notice};
use kepler_terminal::output::{Output, count, is_terminal, literal, size, table_with_optional};
use serde_json::json;

use super::folders;
use super::target::{explain_folder, explain_missing, is_file, is_folder};
use crate::args::Durability;

pub async fn ls(client: &Client, output: &Output, folder: &str, recursive: bool, long: bool) -> Result<()> {
    let prefix = in_folder(folder);
    let delimiter = (!recursive).then_some("/");
    let mut found = false;
    let mut pages = pin!(client.pages(&prefix, delimiter, false));
    while let Some(mut page) = pages.try_next().await? {
        found |= !page.files.is_empty() || !page.prefixes.is_empty();
        // The folder's own marker is not in it.
        page.files.retain(|file| file.name.as_str() != prefix);
        if found || prefix.is_empty() {
            output.print(&page, |page| if long { long_page(page) } else { short_page(page) })?;
        }
    }
    if found || prefix.is_empty() {
        return Ok(());
    }
    // Perhaps it is a file: of all names that begin so it comes first.
    let (mut page, _) = client.page(folder, None, None, 1).await?;
    page.files.retain(|file| file.name.as_str() == folder);
    page.next = None;
    if page.files.is_empty() && !folders::is_granted(client, folder).await? {
        return Err(no_such(folder));
    }
    output.print(&page, |page| if long { long_page(page) } else { short_page(page) })
}

fn short_page(page: &api::Listing) -> String {
    let mut names: Vec<String> = page.prefixes.clone();
    names.extend(page.files.iter().map(|file| file.name.to_string()));
    names.sort();
    literal(names.join("\n"))
}

fn long_page(page: &api::Listing) -> String {
    let folders = page.prefixes.iter().map(|p| [String::new(), String::new(), String::new(), p.clone()]);
    let files = page.files.iter().map(|file: &FileEntry| {
        let name = match file.conflicts {
            0 => file.name.to_string(),
            n => format!("{} ({})", file.name, count(n as u64, "conflict")),
        };
        [size(file.size), file.created_at.to_string(), file.content_type.clone().unwrap_or_default(), name]
    });
    table_with_optional(["SIZE", "WRITTEN", "TYPE", "NAME"], &["TYPE"], folders.chain(files))
}

/// Deletes files, and with `recursive` folders. What has changed in those after the `cursor` of a question stays.
pub async fn rm(
    client: &Client,
    output: &Output,
    names: &[String],
    recursive: bool,
    version: Option<&str>,
    durability: Durability,
    cursor: Option<String>,
) -> Result<()> {
    let durability: api::Durability = durability.into();
    for given in names {
        if recursive && folders::delete(client, output, &as_folder(given)?, cursor.as_deref()).await? > 0 {
            continue;
        }
        let name = parse(given)?;
        let delete = DeleteFile { name: name.clone(), version: version.map(str::to_owned), durability };
        if let Err(mut error) = client.call(delete).send().await.with_context(|| format!("rm {name}")) {
            // A key for the folder `a/` may not delete the file `a`, even if there is none.
            if error.status() == Some(403) {
                if recursive && is_file(client, &name).await.is_ok_and(|is_file| !is_file) {
                    return Err(no_such(given));
                }
                if !recursive && is_folder(client, &name).await.unwrap_or(false) {
                    return Err(Failure::NotFound(format!("{name} is a folder: add -r to delete it")).into());
                }
            }
            if let Some(version) = version {
                let detail =
                    format!("{name} has no current version {version}: --purge destroys an earlier one");
                error = explain_missing(error, detail);
            }
            return Err(explain_folder(client, error, &name, "add -r to delete it").await);
        }
        output.print(&json!({ "deleted": name }), |_| format!("deleted {name}"))?;
    }
    Ok(())
}

/// Shows everything known of a file.
pub async fn stat(client: &Client, output: &Output, name: &Name) -> Result<()> {
    let stat = client.call(StatFile { name: name.clone() }).send().await?;
    if stat.consistency == "local" {
        output.note(&format!("warning: {}", Notice::Outdated));
    }
    output.print(&stat, |stat| {
        let title = if is_terminal() {
            literal(&stat.name)
        } else {
            format!("{}  ({} consistency)", stat.name, stat.consistency)
        };
        let mut lines = vec![title];
        for version in &stat.versions {
            lines.push(format!(
                "{} {}\n  cid      {}\n  size     {} in {}\n  type     {}\n  written  {}",
                if version.head { "head" } else { "conflict" },
                version.version,
                version.cid,
                size(version.size),
                count(version.chunks, "chunk"),
                version.content_type.as_deref().unwrap_or("-"),
                version.created_at,
            ));
        }
        if stat.versions.len() > 1 {
            let [get, rm] =
                ["get", "rm"].map(|verb| literal(format!("kepler {verb} {name} --version VERSION")));
            lines.push(format!("to keep one: {get}, or {rm}"));
        }
        lines.join("\n")
    })
}
