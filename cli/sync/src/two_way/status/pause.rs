//! `--pause` and its end. A paused sync releases its folder, and `--watch` opens it again once the pause has ended.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_local::replace::{Readers, replace};
use kepler_terminal::output::Output;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::two_way::state::{Home, MissingStateError};

/// The folder is paused while it has this file.
const FILE: &str = "paused";

/// Between a running sync's looks for that file.
const TICK: Duration = Duration::from_secs(1);

/// How long `--pause` waits for a running sync to stop.
const MAX_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error("paused: {}", self.why())]
pub struct PauseError(String);

impl PauseError {
    pub fn why(&self) -> String {
        format!("--pause was given; run `kepler sync --resume \"{0}\"` to continue", self.0)
    }
}

/// Why the sync is paused, if that is what `error` means.
pub fn why_paused(error: &anyhow::Error) -> Option<String> {
    let by_user = error.downcast_ref().map(PauseError::why);
    by_user.or_else(|| error.downcast_ref().map(MissingStateError::why))
}

/// Fails with [`PauseError`] if the user has paused the folder.
pub fn check(home: &Home) -> Result<()> {
    ensure!(!home.path(FILE).exists(), PauseError(home.root.display().to_string()));
    Ok(())
}

/// Runs `work`, unless the folder is paused first.
pub async fn unless_paused<T>(home: &Home, work: impl Future<Output = T>) -> Result<T> {
    let paused = async {
        loop {
            sleep(TICK).await;
            check(home)?;
        }
    };
    tokio::select! {
        biased;
        paused = paused => paused,
        done = work => Ok(done),
    }
}

/// `--pause`. It returns once nothing is being changed any more.
pub async fn begin(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    home.require_state()?;
    replace(&home.path(FILE), &home.path("paused.tmp"), Readers::Umask, b"").context("record the pause")?;
    let stopped = async {
        while home.is_running() {
            sleep(TICK / 10).await;
        }
    };
    let why = "the pause is recorded, but the running sync has not stopped";
    timeout(MAX_WAIT, stopped).await.ok().context(why)?;
    let text = format!("paused until you run `kepler sync --resume \"{}\"`", local.display());
    output.print(&json!({ "paused": true }), |_| text)
}

/// Ends the pause.
pub fn end(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    home.require_state()?;
    ensure!(check(&home).is_err(), "the sync of {} was not paused with --pause", local.display());
    fs::remove_file(home.path(FILE)).context("end the pause")?;
    let text = "the pause has ended: an installed or watching sync continues now";
    output.print(&json!({ "paused": false }), |_| text.to_owned())
}
