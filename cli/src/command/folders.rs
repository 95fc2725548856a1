//! `kepler mkdir`, and what is done with whole folders: the node does it, and tells how far it is.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use kepler_protocol::access::KeyId;
use kepler_protocol::api::endpoint::{CopyFolder, CreateFolder, DeleteFolder, Lines, ListFiles, MoveFolder};
use kepler_protocol::api::{FolderLine, FolderRequest, NewFolder};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::name::Name;
use kepler_requests::given::{as_folder, in_folder};
use kepler_requests::{Call, Cause, Client, Condition, Effect, ErrorExt as _, Failure, LineReader};
use kepler_terminal::output::{Output, count};

use serde_json::json;

use super::quota;

/// How many names are searched for a folder. Those like `a.txt` and `a b/` sort before `a/`.
const SIMILAR_NAMES: u16 = 100;

/// Makes folders, whose files may have `quota` bytes together. With `parents` one that is there is no failure.
///
/// # Errors
/// The first failure.
pub async fn make(
    client: &Client,
    output: &Output,
    names: &[String],
    parents: bool,
    quota: Option<u64>,
) -> Result<()> {
    for given in names {
        let folder = NewFolder { name: as_folder(given)?, attributes: Attributes::default() };
        match client.call_with(CreateFolder, &folder).condition(&Condition::Absent).send().await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed => {
                if !parents {
                    return Err(Failure::Exists(format!("folder {} already exists", folder.name)).into());
                }
            }
            receipt => output.print(&receipt?, |receipt| receipt.name.to_string())?,
        }
        if quota.is_some() {
            quota::set(client, output, &folder.name, quota, false).await?;
        }
    }
    Ok(())
}

/// Whether anything is in a folder, or it has a marker.
pub async fn is_there(client: &Client, folder: &Name) -> Result<bool> {
    let first = ListFiles { prefix: Some(folder.to_string()), limit: Some(1), ..ListFiles::default() };
    Ok(!client.call(first).send().await?.files.is_empty())
}

/// Whether a folder without contents is shown to the key all the same, because the key was given it.
pub async fn is_granted(client: &Client, folder: &str) -> Result<bool> {
    let key = client.login().token.as_deref().and_then(|token| token.split_once('.'));
    if key.is_none_or(|(id, _)| id.parse::<KeyId>().is_err()) {
        return Ok(false);
    }
    // Such a folder appears only in the listing of its parent.
    let name = folder.trim_end_matches('/');
    let (page, _) = client.page(name, Some("/"), None, SIMILAR_NAMES).await?;
    Ok(page.prefixes.contains(&in_folder(name)))
}

/// Copies or moves a folder, and returns how many names it had.
pub async fn relocate(
    client: &Client,
    output: &Output,
    request: &FolderRequest,
    copies: bool,
) -> Result<u64> {
    let verb = if copies { "copied" } else { "moved" };
    let call = || match copies {
        true => client.call_with(CopyFolder, request),
        false => client.call_with(MoveFolder, request),
    };
    change(client, output, &request.from, verb, BTreeSet::new(), call).await
}

/// Deletes a folder with all that is in it, and says how many names it had.
pub async fn delete(client: &Client, output: &Output, folder: &Name, cursor: Option<&str>) -> Result<u64> {
    let files = if output.is_json() { files_in(client, folder).await? } else { BTreeSet::new() };
    let delete =
        || client.call(DeleteFolder { name: folder.clone(), unchanged_since: cursor.map(str::to_owned) });
    change(client, output, folder, "deleted", files, delete).await
}

/// The names of the files below a folder; none if the key may delete them but not list them.
async fn files_in(client: &Client, folder: &Name) -> Result<BTreeSet<Name>> {
    let names = client.files(folder.as_str()).map_ok(|file| file.name);
    match names.try_filter(|name| std::future::ready(!name.is_folder())).try_collect().await {
        Err(error) if error.status() == Some(403) => Ok(BTreeSet::new()),
        names => names,
    }
}

/// Has a node do something with each name in a folder. Where it breaks off, the next one goes on: what is done is done.
/// Scripts get a line for each name in `deleted` that did not fail, before the total.
///
/// # Errors
/// Some names stay as they were, and all others do not; or it broke off.
async fn change<'a>(
    client: &'a Client,
    output: &Output,
    folder: &Name,
    verb: &str,
    mut deleted: BTreeSet<Name>,
    call: impl Fn() -> Call<'a, Lines<FolderLine>>,
) -> Result<u64> {
    let bar = output.counter("names");
    // The first failure after which the folder may have changed.
    let mut broken = None;
    let mut has_begun = false;
    // The names that interrupted attempts have done.
    let mut before = 0;
    for _ in 0..client.nodes.count() {
        let node = client.nodes.current();
        bar.set_position(0);
        let total = match call().open().await {
            Ok(lines) => {
                has_begun = true;
                follow(lines, output, &bar, &mut deleted).await
            }
            Err(error) => Err(error),
        };
        match total {
            // The interrupted attempt may have done everything, or there was never such a folder.
            Ok(Total { done: 0, failed: 0, kept: 0 }) if broken.is_some() && before == 0 => {
                has_begun = false;
                break;
            }
            Ok(Total { done, failed, kept }) => {
                bar.finish_and_clear();
                for name in &deleted {
                    output.print(&json!({ "deleted": name }), |_| String::new())?;
                }
                let done = done + before;
                if done + failed > 0 {
                    let line = json!({ "name": folder, "done": done, "failed": failed });
                    output.print(&line, |_| format!("{folder} {verb}: {}", count(done, "name")))?;
                }
                return if failed == 0 { Ok(done + kept) } else { Err(Failure::AlreadyReported(1).into()) };
            }
            Err(error) if error.is_outage() && (broken.is_some() || error.effect() != Effect::NotApplied) => {
                broken.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
        client.nodes.pass_over(node);
        before += bar.position();
    }
    bar.finish_and_clear();
    let error = broken.context("the client has no address")?;
    if !has_begun {
        return Err(error.context(format!("{folder} may or may not have been {verb}")));
    }
    Err(error.context(format!("{folder} was only partly {verb}; once enough nodes are up, the cluster resumes by itself, and so does this command")))
}

/// The result of an operation on many names.
pub struct Total {
    /// The names that were changed.
    pub done: u64,
    /// The names that stay as they were.
    pub failed: u64,
    /// The names that stay, because they changed after the question.
    pub kept: u64,
}

/// Shows the progress and the failures of an operation on many names, and removes the names that fail from `succeeding`.
///
/// # Errors
/// The report ends without a total.
pub async fn follow(
    lines: LineReader<'_, FolderLine>,
    output: &Output,
    bar: &ProgressBar,
    succeeding: &mut BTreeSet<Name>,
) -> Result<Total> {
    let mut kept = 0;
    let each = |line| {
        match line {
            FolderLine::Started { .. } => {}
            FolderLine::Kept { name } => {
                kept += 1;
                output.note(&format!("kept {name}: it changed after the question"));
            }
            FolderLine::Listed { name, versions } => {
                let line = json!({ "name": name, "versions": versions, "dry_run": true });
                output.print(&line, |_| format!("would purge {name} ({})", count(versions, "version")))?;
            }
            FolderLine::Progress { done, total } => {
                bar.set_length(total);
                bar.set_position(done);
            }
            FolderLine::Failed { name, problem, .. } => {
                succeeding.remove(&name);
                output.error(&anyhow::anyhow!("{name}: {problem}"));
            }
            FolderLine::Total { done, failed } => return Ok(Some(Total { done, failed, kept })),
        }
        Ok(None)
    };
    lines.until_total(each).await
}
