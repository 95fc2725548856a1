//! `--dry-run`: prints the plan of one round. It reads both sides into a temporary copy of the state.

use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_requests::Client;
use kepler_sync::{Action, Entry, Step, transfer_size};
use kepler_terminal::output::{Output, literal};
use kepler_terminal::report::Report;
use serde_json::json;

use super::locked_folder::Folder;
use super::signals::Signals;
use super::{Session, once};
use crate::two_way::Config;
use crate::two_way::state::Home;

pub async fn run(client: &Client, output: &Output, local: &Path, config: &Config) -> Result<()> {
    let mut signals = Signals::new()?;
    // On the folder's own disk, the probes find what that disk can hold.
    let own = Home::of(local)?.path("");
    let scratch = if own.exists() { tempfile::tempdir_in(own) } else { tempfile::tempdir() };
    let scratch = scratch.context("create a temporary folder")?;
    let folder = Folder::rehearsal(local, config, scratch.path(), output)?;
    let disk = folder.disk();
    let mut session = Session::new(client, config, &folder, &disk)?;
    let (entries, actions) = signals.unless_stopped(Box::pin(session.preview())).await??;
    let mut report = Report::dry_run(output, "to be synchronized", config.quiet).with_total();
    for action in actions {
        print(&entries, action, &mut report)?;
    }
    once::report_problems(&session, &mut report)?;
    if let Some(question) = session.question() {
        let text = format!("the sync would ask: {question}");
        output.warn(&json!({ "type": "problem", "message": text }), &text);
    }
    report.finish()
}

fn print(entries: &[Entry], action: Action, report: &mut Report<'_>) -> Result<()> {
    let entry = &entries[action.entry];
    let name = &entry.path;
    // History nearly always confirms the store's change. If it does not, the real sync asks.
    let step = match action.step {
        Step::CheckHistory if entry.remote.is_some() => Step::Download,
        Step::CheckHistory => Step::DeleteLocal,
        step => step,
    };
    let is_local = matches!(step, Step::Download | Step::SetMode | Step::DeleteLocal);
    let side = if is_local { "local" } else { "remote" };
    match step {
        Step::Upload | Step::Revive | Step::Download | Step::SetMode => {
            let size = transfer_size(entry, step);
            let verb = if is_local { "fetch" } else { "send" };
            let line = json!({ "type": "written", "side": side, "name": name, "size": size });
            report.done(size, &line, |_| format!("would {verb} {}", literal(name)))
        }
        Step::DeleteLocal | Step::DeleteRemote => {
            let place = if is_local { "here" } else { "in the store" };
            let line = json!({ "type": "deleted", "side": side, "name": name });
            report.deleted(&line, |_| format!("would delete {} {place}", literal(name)))
        }
        Step::Move { from } | Step::MoveFolder { from } | Step::RenameFolder { from } => {
            let from = &entries[from].path;
            let line = json!({ "type": "moved", "from": from, "name": name });
            report.done(0, &line, |_| format!("would move {} to {}", literal(from), literal(name)))
        }
        // Only the results of earlier steps lead to this.
        Step::ClearName => Ok(()),
        Step::KeepBoth | Step::SplitConflicts | Step::MoveAside | Step::CheckHistory => {
            let line = json!({ "type": "conflict", "name": name });
            report.line(&line, |_| format!("would keep both versions of {}, if they differ", literal(name)))
        }
    }
}
