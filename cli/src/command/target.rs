//! Tells whether a name that was given for a file is a folder of the store, and explains the refusal of a name.

use anyhow::Result;
use kepler_protocol::api::endpoint::GetFile;
use kepler_protocol::name::Name;
use kepler_requests::given::as_folder;
use kepler_requests::{Cause, Client, ErrorExt as _};

use super::folders::{is_granted, is_there};

/// Whether `name` is a folder and not also a file. A key that may not list the folder is told that it is none.
pub async fn is_folder(client: &Client, name: &Name) -> Result<bool> {
    let Ok(folder) = as_folder(name.as_str()) else { return Ok(false) };
    let exists =
        async { anyhow::Ok(is_there(client, &folder).await? || is_granted(client, folder.as_str()).await?) };
    match exists.await {
        Ok(true) => Ok(!is_file(client, name).await?),
        Err(error) if !matches!(error.status(), Some(401 | 403 | 404)) => Err(error),
        _ => Ok(false),
    }
}

/// Whether `name` is a file that the key may read.
pub async fn is_file(client: &Client, name: &Name) -> Result<bool> {
    match client.head(GetFile::new(name.clone())).await {
        Err(error) if Cause::of(&error) == Cause::NotFound => Ok(false),
        file => file.map(|_| true),
    }
}

/// If `error` says that the file `name` does not exist and it is a folder, makes it say so and give `advice`.
pub async fn explain_folder(
    client: &Client,
    error: anyhow::Error,
    name: &Name,
    advice: &str,
) -> anyhow::Error {
    if error.status() == Some(404) && is_folder(client, name).await.unwrap_or(false) {
        return explain_missing(error, format!("{name} is a folder: {advice}"));
    }
    error
}

/// If `error` is a node's answer that something does not exist, makes it say `detail`.
pub fn explain_missing(mut error: anyhow::Error, detail: String) -> anyhow::Error {
    if let Some(problem) = error.problem_mut()
        && problem.status == 404
    {
        problem.detail = detail;
    }
    error
}

/// If `error` refuses a write of `name` under `--no-clobber`, makes it say so in the terms of the command line.
pub fn explain_no_clobber(mut error: anyhow::Error, name: &Name) -> anyhow::Error {
    if let Some(problem) = error.problem_mut()
        && problem.status == 412
    {
        problem.detail = format!("{name} already exists, and --no-clobber keeps it");
    }
    error
}

pub fn last_segment(name: &str) -> &str {
    let name = name.trim_end_matches('/');
    name.rsplit('/').next().unwrap_or(name)
}
