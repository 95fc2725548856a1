//! Passes the user's approval of a mass deletion on to the other machines, so that they do not ask again.
//!
//! Both functions take paths, each with a stored version. With a node of an earlier release they fail, and each machine asks.

use std::collections::BTreeSet;

use anyhow::Result;
use kepler_protocol::api::endpoint::{AddApprovals, FindApprovals};
use kepler_protocol::api::{FileVersion, FileVersions, MAX_FILE_VERSIONS};
use kepler_requests::Client;

/// Tells the cluster that the user has approved the end of these versions below `prefix`. The key must be allowed to write them.
pub async fn announce(client: &Client, prefix: &str, versions: &[(String, String)]) -> Result<()> {
    for batch in versions.chunks(MAX_FILE_VERSIONS) {
        client.call_with(AddApprovals, &request(prefix, batch)?).send().await?;
    }
    Ok(())
}

/// The paths whose versions a user has approved the end of.
pub async fn approved(
    client: &Client,
    prefix: &str,
    versions: &[(String, String)],
) -> Result<BTreeSet<String>> {
    let mut paths = BTreeSet::new();
    for batch in versions.chunks(MAX_FILE_VERSIONS) {
        let found = client.call_with(FindApprovals, &request(prefix, batch)?).send().await?.versions;
        paths.extend(found.iter().filter_map(|it| it.name.as_str().strip_prefix(prefix)).map(str::to_owned));
    }
    Ok(paths)
}

fn request(prefix: &str, batch: &[(String, String)]) -> Result<FileVersions> {
    let mut versions = Vec::new();
    for (path, version) in batch {
        versions.push(FileVersion { name: format!("{prefix}{path}").parse()?, version: version.clone() });
    }
    Ok(FileVersions { versions })
}
