//! A single run, which ends when both sides agree.

use std::future::pending;
use std::path::Path;

use anyhow::{Result, anyhow};
use kepler_requests::{Cause, Client};
use kepler_terminal::output::{Output, literal};
use kepler_terminal::report::Report;
use serde_json::json;

use super::Session;
use super::locked_folder::Folder;
use super::signals::Signals;
use crate::Change;
use crate::two_way::Config;
use crate::two_way::feed::FolderRenamed;
use crate::two_way::status::{Condition, unless_paused};

/// The most rounds with changes. A conflict after a new listing takes five.
const MAX_ROUNDS: usize = 16;

pub async fn run(client: &Client, output: &Output, local: &Path, config: &Config) -> Result<()> {
    let mut signals = Signals::new()?;
    let folder = Folder::open(local, config, output)?;
    let disk = folder.disk();
    let mut session = Session::new(client, config, &folder, &disk)?;
    let mut report = config.report(output);
    let passes = unless_paused(&folder.home, Box::pin(passes(&mut session, &mut report)));
    let passed = match signals.unless_stopped(passes).await.and_then(|passed| passed) {
        Ok(passed) => passed,
        Err(stopped) => return session.stop(&mut report).await.and(Err(stopped)),
    };
    if passed.as_ref().is_err_and(|error| error.is::<FolderRenamed>()) {
        report.end_quietly();
        return passed.map(drop);
    }
    report_problems(&session, &mut report)?;
    let error = match passed {
        Ok(Condition::Idle) => return report.finish(),
        Ok(Condition::Paused(why)) => anyhow!("paused: {why}"),
        Ok(_) => anyhow!("files are still changing: run the sync again"),
        Err(error) => error,
    };
    Err(report.stop(error))
}

/// Reports the paths that were skipped or have failed.
pub fn report_problems(session: &Session<'_>, report: &mut Report<'_>) -> Result<()> {
    for (name, reason) in session.skipped() {
        let change = Change::LeftOut { name: name.clone(), reason: reason.clone() };
        report.line(&change, |_| format!("left out {}: {reason}", literal(name)))?;
    }
    session.failures().for_each(|(name, why)| report.failed(&anyhow!("{why}").context(name.to_owned())));
    if let Some(text) = session.describe_held_deletes()? {
        report.warn(&json!({ "type": "problem", "message": text }), &text);
    }
    Ok(())
}

/// Runs rounds until nothing is left to do. An outage gets one attempt at each node.
async fn passes(session: &mut Session<'_>, report: &mut Report<'_>) -> Result<Condition> {
    let mut outages = 0;
    let mut rounds = 0;
    while rounds < MAX_ROUNDS {
        match session.round(report, pending()).await {
            Ok(Condition::Working) => rounds += usize::from(!session.is_healing()),
            Ok(_) if session.awaits_move() => session.store_changed().await?,
            Ok(condition) => return Ok(condition),
            Err(error) if Cause::of(&error) == Cause::Unavailable && outages + 1 < session.node_count() => {
                outages += 1
            }
            ended => return ended,
        }
    }
    Ok(Condition::Working)
}
