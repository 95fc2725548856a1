//! Has `kepler` write the secrets of a finished lock-out to this node's settings file.
//!
//! Until then only the data directory overrides the stolen secrets. A node with a new disk would accept them again.

use std::env::{current_exe, var_os};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_api::SettingsSource;
use kepler_base::installation::settings_source;
use kepler_types::lock_out::{SAVED, SETTINGS_FILE_VARIABLE};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::process::Command;
use tracing::warn;

/// The package's file belongs to root. systemd runs `kepler` as root for each connection to this socket.
const PACKAGE_SOCKET: &str = "/run/kepler-secrets";

/// Less than a round of the lock-out may take.
const SAVED_WITHIN: Duration = Duration::from_secs(5);

/// The most bytes of an answer that are read.
const MAX_ANSWER: u64 = 4096;

/// A failure is only logged, because the lock-out holds without this.
pub(super) async fn save_new_secrets(data_dir: &Path) {
    let asking = tokio::time::timeout(SAVED_WITHIN, ask(data_dir));
    if let Err(error) = asking.await.context("`kepler` has not answered").flatten() {
        warn!(
            "the settings may still have the stolen secrets ({error:#}): restart this node, or rotate them if you set them \
             yourself"
        );
    }
}

async fn ask(data_dir: &Path) -> Result<()> {
    let answer = if var_os(SETTINGS_FILE_VARIABLE).is_some() {
        ask_child(data_dir).await?
    } else if settings_source() == SettingsSource::SystemService {
        ask_systemd().await?
    } else {
        bail!("not all of them are in a settings file");
    };
    ensure!(answer.trim() == SAVED, "`kepler` says: {}", answer.trim());
    Ok(())
}

async fn ask_child(data_dir: &Path) -> Result<String> {
    let beside = current_exe().ok().map(|path| path.with_file_name("kepler"));
    let program = beside.filter(|path| path.exists()).unwrap_or_else(|| PathBuf::from("kepler"));
    let running = Command::new(program).args(["service", "save-secrets"]).env("DATA_DIR", data_dir).output();
    let output = running.await.context("run `kepler`")?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

async fn ask_systemd() -> Result<String> {
    let socket = UnixStream::connect(PACKAGE_SOCKET).await.context(PACKAGE_SOCKET)?;
    let mut answer = String::new();
    socket.take(MAX_ANSWER).read_to_string(&mut answer).await.context(PACKAGE_SOCKET)?;
    Ok(answer)
}
