//! Asks the store whether a version has ended. If it cannot show that, it may have been restored from a backup.

use anyhow::{Result, bail, ensure};
use kepler_protocol::api::Fate;
use kepler_protocol::api::endpoint::{GetFate, ListEarlierVersions, ListVersions};
use kepler_protocol::name::Name;
use kepler_requests::{Client, ErrorExt as _};

/// The most pages of a name's history that are searched.
const MAX_PAGES: usize = 20;

/// The version has not ended.
#[derive(Debug, thiserror::Error)]
#[error("it changed in the store during the sync")]
pub struct StillCurrent;

/// Whether `version` of `name` was replaced, moved or deleted.
pub async fn has_ended(client: &Client, name: &Name, version: &str) -> Result<bool> {
    let fate = match client.call(GetFate { name: name.clone(), version: version.to_owned() }).send().await {
        // The key may not read the name.
        Err(error) if error.status() == Some(404) => Fate::Unknown,
        answer => answer?.fate,
    };
    match fate {
        Fate::Superseded => Ok(true),
        Fate::Current => bail!(StillCurrent),
        Fate::Unknown => history_shows_end(client, name, version).await,
    }
}

/// History is thinned, but may reach back to before the node became a member.
async fn history_shows_end(client: &Client, name: &Name, version: &str) -> Result<bool> {
    let mut after = None;
    for _ in 0..MAX_PAGES {
        let request = ListVersions { name: name.clone(), after, limit: None, follow: false };
        let page = match client.call(request).send().await {
            Err(error) if matches!(error.status(), Some(403 | 404 | 409)) => break,
            page => page?,
        };
        if let Some(found) = page.versions.iter().find(|found| found.version == version) {
            ensure!(found.ended.is_some(), StillCurrent);
            return Ok(true);
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    // Nodes remember the latest replaced versions even without history.
    match client.call(ListEarlierVersions { name: name.clone() }).send().await {
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(false),
        earlier => Ok(earlier?.versions.iter().any(|found| found.version == version)),
    }
}
