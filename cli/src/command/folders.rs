//! `kepler mkdir`, and what is done with whole folders: the node does it, and tells how far it is.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use kepler_protocol::api::{FolderLine, FolderRequest, NewFolder, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::name::Name;
use kepler_requests::given::as_folder;
use kepler_requests::{Cause, Client, Failure, read_json};
use kepler_terminal::output::{Output, count};
use kepler_transfer::upload::Condition;
use reqwest::{Method, RequestBuilder};
use serde_json::json;

use super::quota;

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
        let post = client.request(Method::POST, "/v1/folders").json(&folder);
        match client.send(Condition::Absent.put_on(post)).await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed => {
                if !parents {
                    return Err(Failure::Exists(format!("folder {} already exists", folder.name)).into());
                }
            }
            answer => {
                let receipt: Receipt = client.parse(answer?).await?;
                output.print(&receipt, |receipt| receipt.name.to_string())?;
            }
        }
        if quota.is_some() {
            quota::set(client, &folder.name, quota).await?;
        }
    }
    Ok(())
}

/// Whether anything is in a folder, or it has a marker.
///
/// # Errors
/// As [`Client::send`].
pub async fn is_there(client: &Client, folder: &Name) -> Result<bool> {
    let request = client.request(Method::GET, "/v1/files");
    let request = request.query(&[("prefix", folder.as_str()), ("limit", "1")]);
    let page: kepler_protocol::api::Listing = client.parse(client.send(request).await?).await?;
    Ok(!page.files.is_empty())
}

/// Copies or moves a folder, and returns how many names it had, including those that were done `before`.
///
/// # Errors
/// As [`change`].
pub async fn relocate(
    client: &Client,
    output: &Output,
    request: &FolderRequest,
    copies: bool,
    before: u64,
) -> Result<u64> {
    let path = if copies { "/v1/folders/copy" } else { "/v1/folders/move" };
    let verb = if copies { "copied" } else { "moved" };
    let post = || client.request(Method::POST, path).json(request);
    change(client, output, &request.from, verb, before, BTreeSet::new(), post).await
}

/// Deletes a folder with all that is in it, and says how many names it had.
///
/// # Errors
/// As [`change`].
pub async fn delete(client: &Client, output: &Output, folder: &Name) -> Result<u64> {
    let path = Client::file_path(folder).replacen("/v1/files/", "/v1/folders/", 1);
    let files = if output.is_json() { files_in(client, folder).await? } else { BTreeSet::new() };
    change(client, output, folder, "deleted", 0, files, || client.request(Method::DELETE, &path)).await
}

/// The names of the files below a folder; none if the key may delete them but not list them.
async fn files_in(client: &Client, folder: &Name) -> Result<BTreeSet<Name>> {
    let names = client.files(folder.as_str()).map_ok(|file| file.name);
    match names.try_filter(|name| std::future::ready(!name.is_folder())).try_collect().await {
        Err(error) if matches!(error.downcast_ref(), Some(Failure::Problem(p)) if p.status == 403) => {
            Ok(BTreeSet::new())
        }
        names => names,
    }
}

/// Has a node do something with each name in a folder. Where it breaks off, the next one goes on: what is done is done.
/// Scripts get a line for each name in `deleted` that did not fail, before the total.
///
/// # Errors
/// Some names stay as they were, and all others do not; or it broke off.
async fn change(
    client: &Client,
    output: &Output,
    folder: &Name,
    verb: &str,
    mut before: u64,
    mut deleted: BTreeSet<Name>,
    request: impl Fn() -> RequestBuilder,
) -> Result<u64> {
    let bar = output.counter("names");
    let mut broken = None;
    for _ in 0..client.nodes.count() {
        let (mut last, mut total) = (0, None);
        let node = client.nodes.current();
        let told = async {
            let response = client.send(request()).await?;
            let each = |line: &str| {
                match read_json(line.as_bytes())? {
                    FolderLine::Progress { done, total } => {
                        last = done;
                        bar.set_length(total);
                        bar.set_position(done);
                    }
                    FolderLine::Failed { name, problem } => {
                        deleted.remove(&name);
                        bar.suspend(|| output.error(&anyhow::anyhow!("{name}: {problem}")));
                    }
                    FolderLine::Total { done, failed } => total = Some((done, failed)),
                }
                Ok(())
            };
            client.lines(response, each).await
        };
        let told = told.await;
        if let Some((done, failed)) = total {
            bar.finish_and_clear();
            for name in &deleted {
                output.print(&json!({ "deleted": name }), |_| String::new())?;
            }
            let done = done + before;
            if done + failed > 0 {
                let line = json!({ "name": folder, "done": done, "failed": failed });
                output.print(&line, |_| format!("{folder} {verb}: {}", count(done, "name")))?;
            }
            return if failed == 0 { Ok(done) } else { Err(Failure::Told(1).into()) };
        }
        let error = told.err().unwrap_or_else(|| client.interrupted().into());
        if !matches!(error.downcast_ref(), Some(Failure::Unreachable { .. } | Failure::Interrupted(_))) {
            return Err(error);
        }
        client.nodes.pass_over(node);
        before += last;
        broken = Some(error);
    }
    bar.finish_and_clear();
    let error = broken.context("there is a node at least")?;
    Err(error.context(format!("{folder} was only partly {verb}; once enough nodes are up, the cluster resumes by itself, and so does this command")))
}
