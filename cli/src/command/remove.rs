//! The guards of `kepler rm`: `--dry-run`, and the question before a folder is deleted.

use std::pin::pin;

use anyhow::Result;
use futures::TryStreamExt as _;
use kepler_requests::Client;
use kepler_requests::given::{as_folder, parse};
use kepler_terminal::confirm::require_yes;
use kepler_terminal::output::{Output, count, literal, size};
use kepler_transfer::look_up;
use serde_json::json;

use super::target::explain_folder;

/// Prints what `rm` would delete.
///
/// # Errors
/// A name does not exist, or the node fails.
pub async fn dry_run(
    client: &Client,
    output: &Output,
    names: &[String],
    recursive: bool,
    version: Option<&str>,
) -> Result<()> {
    let print = |name: &str| {
        output.print(&json!({ "would_delete": name }), |_| format!("would delete {}", literal(name)))
    };
    for given in names {
        let mut found = false;
        if recursive {
            let folder = as_folder(given)?;
            let mut files = pin!(client.files(folder.as_str()));
            while let Some(file) = files.try_next().await? {
                found = true;
                print(file.name.as_str())?;
            }
        }
        if !found {
            let name = parse(given)?;
            if let Err(error) = look_up(client, &name, version).await {
                return Err(explain_folder(client, error, &name, "add -r to delete it").await);
            }
            print(name.as_str())?;
        }
    }
    Ok(())
}

/// Asks once before any of the folders `names` is deleted, unless they hold no files. Returns the cursor from before
/// it counted them.
///
/// # Errors
/// The answer is no, or the node fails.
pub async fn confirm(client: &Client, output: &Output, names: &[String]) -> Result<String> {
    let cursor = client.cursor().await?;
    let mut files = 0;
    let mut bytes = 0;
    let bar = output.counter("files");
    for given in names {
        let folder = as_folder(given)?;
        let mut entries = pin!(client.files(folder.as_str()));
        while let Some(entry) = entries.try_next().await? {
            files += u64::from(!entry.name.is_folder());
            bytes += entry.size;
            bar.set_length(files);
            bar.set_position(files);
        }
    }
    bar.finish_and_clear();
    if files > 0 {
        let question = format!("delete {} ({}) in {}?", count(files, "file"), size(bytes), names.join(", "));
        require_yes(&question).await?;
    }
    Ok(cursor)
}
