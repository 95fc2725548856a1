//! What a folder remembers of its set-up. It is kept beside the database, so that the rules outlast a damaged one.
//!
//! It holds no address: another person who can write to the folder could otherwise send the key elsewhere.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, Result, bail};
use kepler_local::replace::{Readers, replace};
use kepler_requests::{Account, Failure};
use serde::{Deserialize, Serialize};

use super::home::Home;
use super::{FOLDER, State};
use crate::exclude::{Pattern, RuleCopy};
use crate::ignore_files::FormerName;
use crate::two_way::Config;

const FILE: &str = "settings.json";

/// How many earlier names of the store's folder are remembered.
const MAX_FORMER_FOLDERS: usize = 64;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The prefix in the store; `None` until a node has answered.
    pub folder: Option<String>,
    /// The prefix that was given at the set-up, if `folder` is the one of that name in the user's home.
    pub given_folder: Option<String>,
    /// The earlier names of `folder`, the latest last. Scripts and installed syncs still give them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_folders: Vec<String>,
    /// `None` if no node has told.
    pub cluster: Option<String>,
    /// That of the last login that worked. A running sync takes up only a login with the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<Account>,
    pub rules: Vec<Pattern>,
    /// Kept apart from `rules`, which scripts and installed syncs give again with the old names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rule_copies: Vec<RuleCopy>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<FormerName>,
    /// False for folders of earlier releases, which go on synchronizing such files.
    pub skips_clutter: bool,
}

impl Settings {
    pub fn load(home: &Home) -> Result<Self> {
        let has_state = home.database().exists();
        let path = home.path(FILE);
        let mut settings = match fs::read(&path) {
            Ok(json) => serde_json::from_slice(&json).map_err(|error| {
                let path = path.display();
                Failure::Usage(format!(
                    "{path} is damaged ({error}): remove it, and give the exclude rules again"
                ))
            })?,
            Err(error) if error.kind() == ErrorKind::NotFound || !path.exists() => {
                Self { skips_clutter: !has_state, ..Self::default() }
            }
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        if !has_state {
            settings.folder = None;
            settings.given_folder = None;
            settings.former_folders.clear();
            settings.cluster = None;
            settings.account = None;
        } else if settings.folder.is_none() {
            // Earlier releases kept it only in the database. If that is damaged, opening it for the sync says so.
            let state = State::open(&home.database());
            settings.folder = state.and_then(|state| state.get(FOLDER)).unwrap_or_default();
        }
        Ok(settings)
    }

    /// Writes nothing if they are unchanged.
    pub fn save(&self, home: &Home) -> Result<()> {
        let path = home.path(FILE);
        let json = serde_json::to_vec_pretty(self)?;
        if fs::read(&path).is_ok_and(|saved| saved == json) {
            return Ok(());
        }
        replace(&path, &home.path("settings.tmp"), Readers::Umask, &json)
            .with_context(|| format!("write {}", path.display()))
    }

    /// Sets the store's folder. If it had another name so far, that one is remembered.
    pub fn set_folder(&mut self, prefix: &str) {
        self.former_folders.extend(self.folder.replace(prefix.to_owned()));
        self.former_folders.retain(|former| former != prefix);
        if self.former_folders.len() > MAX_FORMER_FOLDERS {
            // An installed sync gives the first.
            self.former_folders.remove(1);
        }
    }

    /// Fails if the folder is synchronized with another folder of the store.
    pub fn check_folder(&self, home: &Home, config: &Config) -> Result<()> {
        let is_other =
            |known: &&String| **known != config.prefix && Some(*known) != config.renamed_from.as_ref();
        let Some(known) = self.folder.as_ref().filter(is_other) else { return Ok(()) };
        let root = home.root.display();
        bail!(Failure::Usage(format!(
            "{root} is synchronized with kepler:{known}; to merge it with another folder, remove {} and run \
             `kepler sync --resume keep \"{root}\"`",
            home.database().display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_cap_the_first_and_the_latest_names_are_remembered() {
        let mut settings = Settings::default();
        for number in 0..=MAX_FORMER_FOLDERS + 1 {
            settings.set_folder(&format!("{number}/"));
            settings.set_folder(&format!("{number}/"));
        }
        assert_eq!(settings.former_folders.len(), MAX_FORMER_FOLDERS);
        assert_eq!(settings.former_folders[..2], ["0/", "2/"]);
    }
}
