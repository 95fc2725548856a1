//! What two-way sync needs beside the change feed: `/v1/fate`, `/v1/approvals` and `/v1/syncs`.

use kepler_api::endpoint::{AddApprovals, FindApprovals, GetFate, ListSyncs};
use kepler_api::{FileVersion, FileVersions, MAX_FILE_VERSIONS, Syncs, VersionFate};
use kepler_types::name::Name;
use kepler_types::version::{Dot, InvalidDot};

use crate::Call;
use crate::error::Failure;

pub(crate) async fn fate(call: Call, params: GetFate) -> Result<VersionFate, Failure> {
    Ok(VersionFate { fate: call.services.fate(&params.name, dot(&params.version)?).await? })
}

pub(crate) async fn approve(call: Call, _: AddApprovals, body: FileVersions) -> Result<(), Failure> {
    Ok(call.services.approve_deletions(&parse(body)?).await?)
}

pub(crate) async fn approved(
    call: Call,
    _: FindApprovals,
    body: FileVersions,
) -> Result<FileVersions, Failure> {
    let approved = call.services.approved_deletions(parse(body)?).await?;
    let versions = approved.into_iter().map(|(name, dot)| FileVersion { name, version: dot.to_string() });
    Ok(FileVersions { versions: versions.collect() })
}

pub(crate) async fn list(call: Call, _: ListSyncs) -> Result<Syncs, Failure> {
    Ok(call.services.syncs().await?)
}

fn parse(body: FileVersions) -> Result<Vec<(Name, Dot)>, Failure> {
    if body.versions.len() > MAX_FILE_VERSIONS {
        return Err(Failure::bad_parameter(format!(
            "a request may have at most {MAX_FILE_VERSIONS} versions"
        )));
    }
    body.versions.into_iter().map(|FileVersion { name, version }| Ok((name, dot(&version)?))).collect()
}

fn dot(text: &str) -> Result<Dot, Failure> {
    text.parse().map_err(|error: InvalidDot| Failure::bad_parameter(error.to_string()))
}
