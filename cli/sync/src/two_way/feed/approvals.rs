//! Passes the user's approval of a mass deletion on to the other machines, so that they do not ask again.
//!
//! An approval is a path with a stored version.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kepler_protocol::api::endpoint::{AddApprovals, FindApprovals};
use kepler_protocol::api::{FileVersion, FileVersions, MAX_FILE_VERSIONS};
use kepler_requests::{Client, ErrorExt as _};

use crate::two_way::state::State;

/// The key of the approvals that the cluster has not got yet.
const UNSENT: &str = "unsent_approvals";

/// The path under which a problem of the whole folder is listed.
const WHOLE_FOLDER: &str = "./";

/// Sends the queued approvals, and remembers what went wrong.
#[derive(Default)]
pub struct Announcer {
    /// A failure that may pass. The next attempt is made once this is cleared.
    pub failed: BTreeMap<String, String>,
    /// A refusal, after which the approvals were dropped.
    pub refused: BTreeMap<String, String>,
}

impl Announcer {
    /// Queues versions whose end the user has approved. The key must be allowed to write them.
    pub fn queue(&mut self, state: &State, versions: Vec<(String, String)>) -> Result<()> {
        if versions.is_empty() {
            return Ok(());
        }
        *self = Self::default();
        state.set(UNSENT, &[unsent(state)?, versions].concat())
    }

    /// Tells the cluster the queued approvals, whose paths are below `prefix`.
    pub async fn send(&mut self, client: &Client, prefix: &str, state: &State) -> Result<()> {
        if !self.failed.is_empty() {
            return Ok(());
        }
        let versions = unsent(state)?;
        if versions.is_empty() {
            return Ok(());
        }
        let mut left = versions.as_slice();
        for batch in versions.chunks(MAX_FILE_VERSIONS) {
            let Err(error) = client.call_with(AddApprovals, &request(prefix, batch)?).send().await else {
                left = &left[batch.len()..];
                continue;
            };
            let why = format!("your answer was not passed on, so other machines may ask again: {error:#}");
            if matches!(error.status(), Some(400 | 403 | 409)) {
                self.refused.insert(WHOLE_FOLDER.to_owned(), why);
                left = &[];
            } else {
                self.failed.insert(WHOLE_FOLDER.to_owned(), why);
            }
            break;
        }
        state.set(UNSENT, &left)
    }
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

fn unsent(state: &State) -> Result<Vec<(String, String)>> {
    Ok(state.get(UNSENT)?.unwrap_or_default())
}

fn request(prefix: &str, batch: &[(String, String)]) -> Result<FileVersions> {
    let mut versions = Vec::new();
    for (path, version) in batch {
        versions.push(FileVersion { name: format!("{prefix}{path}").parse()?, version: version.clone() });
    }
    Ok(FileVersions { versions })
}
