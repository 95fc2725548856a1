//! Asks the store how files have left its folder, to tell a rename of that folder from a delete of its files.

use std::path::Path;

use anyhow::Result;
use kepler_protocol::api::endpoint::ListVersions;
use kepler_protocol::api::{EndReason, VersionEnd};
use kepler_protocol::name::Name;
use kepler_protocol::time::UnixMillis;
use kepler_requests::{Client, ErrorExt as _};
use kepler_sync::{Departure, Entry, vanished};
use kepler_transfer::head_of;

use crate::two_way::Config;
use crate::two_way::state::State;

/// How many files are tried to find out whether their folder has moved.
const PROBES: usize = 8;

/// The last answer, which is reused while the same files wait.
#[derive(Default)]
pub struct Departures {
    samples: Vec<Entry>,
    answer: Departure,
    /// Where the folder has gone, if history has shown that.
    new_name: Option<String>,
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
            self.answer = self.of_files(client, config, &samples).await?;
            self.samples = samples;
        }
        Ok(self.answer)
    }

    /// The commands that follow the folder's rename, and that undo it.
    pub fn remedy(&self, config: &Config, local: &Path) -> String {
        let new_name = self.new_name.as_deref().unwrap_or("NEW-NAME");
        format!(
            "`kepler sync --two-way \"{}\" {}` follows it, and `kepler mv --no-clobber {} {}` undoes it",
            local.display(),
            quoted(&format!("kepler:{new_name}")),
            quoted(new_name),
            quoted(config.prefix.trim_end_matches('/'))
        )
    }

    async fn of_files(&mut self, client: &Client, config: &Config, files: &[Entry]) -> Result<Departure> {
        self.new_name = None;
        let mut is_explained = false;
        for file in files {
            let Some((_, Some(end))) = newest_version(client, config.name(&file.path)?).await? else {
                continue;
            };
            is_explained = true;
            let outside = end.moved_to.as_ref().filter(|to| !to.as_str().starts_with(&config.prefix));
            let new_name = outside.and_then(|to| to.as_str().strip_suffix(&format!("/{}", file.path)));
            // The new name is missing if this key may not read it.
            if end.reason == EndReason::Moved && (new_name.is_some() || end.moved_to.is_none()) {
                self.new_name = new_name.map(str::to_owned);
                let has_stayed = has_marker_since(client, config, end.at).await?;
                return Ok(if has_stayed { Departure::Ordinary } else { Departure::MovedOut });
            }
        }
        Ok(if is_explained || has_marker(client, config).await? {
            Departure::Ordinary
        } else {
            Departure::Unknown
        })
    }
}

/// Whether history shows that synchronized files were moved from one folder of the store to the same paths in another.
pub async fn have_moved(client: &Client, state: &State, from: &str, to: &str) -> Result<bool> {
    let files = state.scanned("", |path| !path.ends_with('/'))?;
    for path in files.iter().step_by(files.len().div_ceil(PROBES).max(1)) {
        let Ok(name) = format!("{from}{path}").parse() else { continue };
        let end = newest_version(client, name).await?.and_then(|(_, end)| end);
        if end.and_then(|end| end.moved_to).is_some_and(|new| new.as_str().strip_prefix(to) == Some(path)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Quotes a name for a shell. Another user may have chosen it.
pub fn quoted(name: &str) -> String {
    format!("'{}'", name.replace(char::is_control, "?").replace('\'', r"'\''"))
}

/// When a name's newest version was written and how it ended, if history shows that.
async fn newest_version(client: &Client, name: Name) -> Result<Option<(UnixMillis, Option<VersionEnd>)>> {
    let newest = ListVersions { name, after: None, limit: Some(1), follow: false };
    match client.call(newest).send().await {
        Err(error) if matches!(error.status(), Some(403 | 404 | 409)) => Ok(None),
        page => Ok(page?.versions.into_iter().next().map(|version| (version.created_at, version.ended))),
    }
}

/// Whether the folder's marker was already there at `time`. A later one belongs to a new folder of the same name.
async fn has_marker_since(client: &Client, config: &Config, time: UnixMillis) -> Result<bool> {
    if !has_marker(client, config).await? {
        return Ok(false);
    }
    Ok(newest_version(client, config.name("")?).await?.is_none_or(|(created_at, _)| created_at <= time))
}

/// A rename takes the folder's marker first, but not every folder has one.
async fn has_marker(client: &Client, config: &Config) -> Result<bool> {
    match head_of(client, &config.name("")?).await {
        Err(error) if error.status() == Some(403) => Ok(false),
        head => Ok(head?.is_some()),
    }
}
