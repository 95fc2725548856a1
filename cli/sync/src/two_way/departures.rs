//! Asks the store how files have left its folder, to tell a rename of that folder from a delete of its files.

use anyhow::Result;
use kepler_protocol::api::EndReason;
use kepler_protocol::api::endpoint::ListVersions;
use kepler_requests::{Client, ErrorExt as _};
use kepler_sync::{Departure, Entry, vanished};
use kepler_transfer::head_of;

use super::Config;

/// The last answer, which is reused while the same files wait.
#[derive(Default)]
pub struct Departures {
    samples: Vec<Entry>,
    answer: Departure,
}

impl Departures {
    /// Judges by the first, the middle and the last of the files that have vanished.
    pub async fn find(&mut self, client: &Client, config: &Config, entries: &[Entry]) -> Result<Departure> {
        let files = vanished(entries);
        if files.is_empty() || config.prefix.is_empty() {
            return Ok(Departure::Ordinary);
        }
        let mut samples = Vec::from([0, files.len() / 2, files.len() - 1].map(|at| files[at].clone()));
        samples.dedup();
        if samples != self.samples {
            self.answer = of_files(client, config, &samples).await?;
            self.samples = samples;
        }
        Ok(self.answer)
    }
}

async fn of_files(client: &Client, config: &Config, files: &[Entry]) -> Result<Departure> {
    let mut departure = Departure::Unknown;
    for file in files {
        match of_file(client, config, &file.path).await? {
            Departure::Unknown => {}
            Departure::Ordinary => departure = Departure::Ordinary,
            Departure::MovedOut => {
                departure = Departure::MovedOut;
                break;
            }
        }
    }
    if departure != Departure::Ordinary && has_marker(client, config).await? {
        return Ok(Departure::Ordinary);
    }
    Ok(departure)
}

async fn of_file(client: &Client, config: &Config, path: &str) -> Result<Departure> {
    let newest = ListVersions { name: config.name(path)?, after: None, limit: Some(1), follow: false };
    let versions = match client.call(newest).send().await {
        Err(error) if matches!(error.status(), Some(403 | 404 | 409)) => return Ok(Departure::Unknown),
        page => page?.versions,
    };
    let Some(end) = versions.into_iter().next().and_then(|version| version.ended) else {
        return Ok(Departure::Unknown);
    };
    // The new name is missing if this key may not read it.
    let keeps_path = end.moved_to.is_none_or(|to| {
        !to.as_str().starts_with(&config.prefix) && to.as_str().ends_with(&format!("/{path}"))
    });
    Ok(if end.reason == EndReason::Moved && keeps_path { Departure::MovedOut } else { Departure::Ordinary })
}

/// A rename takes the folder's marker first, but not every folder has one.
async fn has_marker(client: &Client, config: &Config) -> Result<bool> {
    match head_of(client, &config.name("")?).await {
        Err(error) if error.status() == Some(403) => Ok(false),
        head => Ok(head?.is_some()),
    }
}
