//! `kepler backup restore`

use anyhow::{Context as _, Result, anyhow, bail};
use indicatif::{ProgressBar, ProgressFinish};
use kepler_protocol::api::{
    BackupRestoreEvent, BackupRestorePlan, BackupRestored, BackupSnapshotRestore, endpoint,
};
use kepler_requests::{Client, Failure, given};
use kepler_terminal::output::{Output, count, size, word};
use serde_json::json;

use super::snapshots;
use crate::args::RestoreBackup;

pub async fn run(client: &Client, output: &Output, flags: RestoreBackup) -> Result<()> {
    let RestoreBackup { from, path, snapshot, mut to, replace, dry_run } = flags;
    let path = match path.as_deref() {
        None => None,
        // All files, but no settings.
        Some("/") => {
            to = to.or(path);
            None
        }
        Some(path) => {
            let folder = path.strip_suffix('*').filter(|folder| folder.ends_with('/'));
            Some(given::parse(folder.unwrap_or(path).trim_start_matches('/'))?)
        }
    };
    let from = snapshots::source(client, from).await?;
    let total =
        follow(client, output, BackupSnapshotRestore { from, snapshot, path, to, replace, dry_run }).await?;
    output.print(&total, |total| describe_total(total, dry_run))?;
    if total.failed == 0 { Ok(()) } else { Err(Failure::AlreadyReported(1).into()) }
}

async fn follow(client: &Client, output: &Output, request: BackupSnapshotRestore) -> Result<BackupRestored> {
    let bar = output.progress("restoring", Some(0)).with_finish(ProgressFinish::AndClear);
    let dry_run = request.dry_run;
    let handle = |event| show(output, &bar, event, dry_run);
    let lines = client.call_with(endpoint::RestoreBackupSnapshot, &request).open().await?;
    lines.until_total(handle).await.context("the restore stopped, and keeps what it has written")
}

/// Prints a line, or returns it if it is the total.
fn show(
    output: &Output,
    bar: &ProgressBar,
    event: BackupRestoreEvent,
    dry_run: bool,
) -> Result<Option<BackupRestored>> {
    match &event {
        BackupRestoreEvent::Progress { done, total } => {
            bar.set_length(*total);
            bar.set_position(*done);
        }
        // Scripts read the total as the only result of a real restore.
        BackupRestoreEvent::Plan(plan) if dry_run || !output.is_json() => {
            output.print(&event, |_| describe_plan(plan))?;
        }
        BackupRestoreEvent::Change { name, action } => {
            output.print(&event, |_| format!("would {} {name}", word(action)))?;
        }
        BackupRestoreEvent::Warning { text } => output.warn(&json!(event), text),
        BackupRestoreEvent::Failed { name, problem, .. } => output.error(&anyhow!("{name}: {problem}")),
        BackupRestoreEvent::Stopped { problem } => bail!("{problem}"),
        BackupRestoreEvent::Total(total) => return Ok(Some(total.clone())),
        _ => {}
    }
    Ok(None)
}

fn describe_plan(plan: &BackupRestorePlan) -> String {
    let snapshot = &plan.snapshot;
    let cluster = if snapshot.own { "this cluster" } else { &snapshot.cluster };
    let free = plan.free_bytes.map(|free| format!(", {} free", size(free))).unwrap_or_default();
    let redundancy = match plan.redundancy.scheme() {
        Some(scheme) if plan.sets_redundancy => format!("changes to {scheme}, as in the old cluster"),
        Some(scheme) => scheme.to_string(),
        None => count(plan.copies as u64, "copy"),
    };
    let mut lines = vec![
        format!("snapshot    {} of {}, taken by {cluster}", snapshot.id, snapshot.time.to_seconds_string()),
        format!("selected    {}, {}", count(plan.files, "file"), size(plan.bytes)),
        format!("space       {} needed{free}", size(plan.needed_bytes)),
        format!("redundancy  {redundancy}"),
    ];
    if plan.with_settings {
        let settings = if plan.has_new_settings { "the missing settings" } else { "no settings" };
        lines.push(format!("adds        {} and {settings}", count(plan.new_users, "user")));
    }
    if plan.new_users > 0 || plan.has_new_settings {
        lines.push("order       users and settings, files, then devices and access keys".to_owned());
    }
    lines.join("\n")
}

fn describe_total(total: &BackupRestored, dry_run: bool) -> String {
    let BackupRestored { snapshot, unchanged, failed, replaced, .. } = total;
    let mut files = count(total.restored, "file");
    if *replaced > 0 {
        files += &format!(" ({replaced} replaced)");
    }
    if dry_run {
        return format!("dry run: {files} would be restored, {unchanged} already there, {failed} would fail");
    }
    let time = total.time.to_seconds_string();
    let settings = count(total.settings, "setting");
    let mut text = format!(
        "snapshot {snapshot} of {time}: {files} and {settings} restored, {unchanged} already there, {failed} failed"
    );
    if !total.to_do.is_empty() {
        text += &format!("\nleft to do:\n  - {}", total.to_do.join("\n  - "));
    }
    text
}
