//! The secrets that a lock-out has saved in a node's data directory.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_protocol::typed;
use kepler_types::lock_out::{FILE, LockOutState, Round};
pub use kepler_types::lock_out::{SAVED, SETTINGS_FILE_VARIABLE};

use crate::settings::{Settings, Syntax};

/// The variable in which `kepler run` names a secret that the environment sets in place of the settings file.
pub const OVERRIDDEN_SECRET_VARIABLE: &str = "KEPLER_OVERRIDDEN_SECRET";

/// The API token of the latest lock-out, unless `configured` is a later one.
pub fn api_token(data_dir: &Path, configured: Option<String>) -> Option<String> {
    match load(data_dir) {
        Some(state) if configured.as_ref().is_none_or(|token| state.replaces(token)) => {
            Some(state.plan.api_token)
        }
        _ => configured,
    }
}

/// Writes the secrets of a lock-out to the settings file that a node's environment names, and returns its settings.
pub fn save_in_named_file() -> Result<Option<Settings>> {
    let Some(file) = std::env::var_os(SETTINGS_FILE_VARIABLE) else { return Ok(None) };
    let data_dir = std::env::var_os("DATA_DIR").context("DATA_DIR is not set")?;
    save_in(Path::new(&file), Path::new(&data_dir)).map(Some)
}

/// Writes the secrets of a lock-out to a settings file that is not the package's, and returns its settings.
pub fn save_in(file: &Path, data_dir: &Path) -> Result<Settings> {
    save(Settings::load(file, Syntax::Plain)?, file, data_dir)
}

/// Fails if a secret comes from the environment or from a secret file, which a lock-out does not change.
pub fn ensure_holds_secrets(settings: &Settings) -> Result<()> {
    if let Ok(name) = std::env::var(OVERRIDDEN_SECRET_VARIABLE) {
        bail!("{name} is set in the environment, and was not changed");
    }
    for name in ["CLUSTER_KEY_FILE", "API_TOKEN_FILE"] {
        ensure!(settings.get(name).is_none(), "the file of {name} was not changed");
    }
    Ok(())
}

pub(crate) fn save(mut settings: Settings, file: &Path, data_dir: &Path) -> Result<Settings> {
    if update_settings(&mut settings, data_dir)? {
        settings.save(file)?;
    }
    Ok(settings)
}

/// Replaces the secrets that a finished lock-out has ended, and returns whether there was one. Secret files are left to
/// the node, since another program may own them.
pub(crate) fn update_settings(settings: &mut Settings, data_dir: &Path) -> Result<bool> {
    let Some(state) = load(data_dir).filter(|state| state.round == Round::Finish) else { return Ok(false) };
    let keys = entries(&settings.get("CLUSTER_KEY").unwrap_or_default().to_ascii_lowercase());
    let tokens = entries(&settings.get("API_TOKEN").unwrap_or_default());
    if !keys.iter().chain(&tokens).any(|secret| state.replaces(secret)) {
        return Ok(false);
    }
    settings.set("CLUSTER_KEY", &state.cluster_keys(&keys).join(","))?;
    settings.set("API_TOKEN", &state.api_tokens(&tokens).join(","))?;
    Ok(true)
}

fn entries(text: &str) -> Vec<String> {
    typed::entries(text).into_iter().map(str::to_owned).collect()
}

/// The node itself reports a file that cannot be read, and does not start.
fn load(data_dir: &Path) -> Option<LockOutState> {
    LockOutState::from_bytes(&std::fs::read(data_dir.join(FILE)).ok()?)
}
