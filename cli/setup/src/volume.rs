//! The node of `kepler run`. Its data directory holds what makes it a member, and the environment has all other settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use kepler_protocol::identity::ClusterId;
use kepler_protocol::invitation::Invitation;
use kepler_protocol::typed;
use kepler_requests::Failure;

use crate::lock_out::update_settings;
use crate::service::{CLAIM_FILE, SETTINGS_FILE, SETTINGS_SOURCE, lock_folder, node_program};
use crate::settings::{Settings, Syntax, replace_private};

/// Has the last invitation that was redeemed, since that usually stays in the environment.
const USED_INVITATION_FILE: &str = "join.used";

/// The node names its cluster in this file.
const CLUSTER_FILE: &str = "cluster";

/// The data directory.
pub struct Volume {
    pub path: PathBuf,
}

impl Volume {
    /// `None` without `DATA_DIR`.
    pub fn from_environment() -> Result<Option<Self>, Failure> {
        let Some(text) = variable("DATA_DIR") else { return Ok(None) };
        let home = std::env::var_os("HOME").map(PathBuf::from);
        match typed::path(&text, home.as_deref()) {
            Ok(path) => Ok(Some(Self { path })),
            Err(error) => Err(Failure::Usage(format!("DATA_DIR {error}"))),
        }
    }

    /// Creates the folder, and keeps other commands out until the result is dropped.
    pub fn lock(&self) -> Result<fs::File> {
        lock_folder(&self.path)
    }

    pub fn settings_file(&self) -> PathBuf {
        self.path.join(SETTINGS_FILE)
    }

    pub fn claim_file(&self) -> PathBuf {
        self.path.join(CLAIM_FILE)
    }

    pub fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::load(&self.settings_file(), Syntax::Plain)?;
        update_settings(&mut settings, &self.path)?;
        Ok(settings)
    }

    /// The cluster that the data belongs to, if the node has recorded it.
    pub fn cluster(&self) -> Result<Option<ClusterId>> {
        let text = read_if_present(&self.path.join(CLUSTER_FILE))?;
        Ok(text.and_then(|text| text.trim().parse().ok()))
    }

    pub fn has_used(&self, invitation: &Invitation) -> Result<bool> {
        let used = read_if_present(&self.path.join(USED_INVITATION_FILE))?;
        Ok(used == Some(invitation.to_string()))
    }

    /// Also removes the claim, with which the invitation would yield the secrets again.
    pub fn mark_used(&self, invitation: &Invitation) -> Result<()> {
        replace_private(&self.path.join(USED_INVITATION_FILE), &invitation.to_string())?;
        let claim = self.claim_file();
        fs::remove_file(&claim).with_context(|| format!("remove {}", claim.display()))
    }
}

/// A variable of the environment. A blank one counts as unset, as it does for the node.
pub fn variable(name: &str) -> Option<String> {
    let text = std::env::var(name).ok()?;
    Some(typed::value(&text).to_owned()).filter(|value| !value.is_empty())
}

/// Whether the environment has this setting, as a value or as a file.
pub fn is_overridden(name: &str) -> bool {
    let name = name.trim_end_matches("_FILE");
    variable(name).is_some() || variable(&format!("{name}_FILE")).is_some()
}

/// The settings that the node will see. They are not for saving.
pub fn with_environment(saved: &Settings) -> Settings {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let given = names.filter_map(|name| variable(&name).map(|value| (name, value)));
    Settings::of(in_force(saved).chain(given))
}

/// The node's program, with this process's environment and the `saved` settings that it lacks.
pub fn node_command(saved: Option<&Settings>) -> Command {
    let mut command = Command::new(node_program());
    command.envs(saved.into_iter().flat_map(in_force));
    command.env(SETTINGS_SOURCE, "environment").env_remove("INVITATION");
    command
}

fn in_force(saved: &Settings) -> impl Iterator<Item = (String, String)> {
    saved.variables().filter(|(name, _)| !is_overridden(name)).map(|(name, value)| (name.to_owned(), value))
}

fn read_if_present(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("read {}", path.display())),
    }
}
