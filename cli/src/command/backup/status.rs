//! `kepler backup status`

use anyhow::Result;
use kepler_protocol::api::endpoint::ListBackups;
use kepler_protocol::api::{
    BackupInfo, BackupOptions, BackupProgress, BackupRetention, BackupSnapshot, Backups,
};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, count, period, size, word};

pub async fn run(client: &Client, output: &Output, name: Option<&str>) -> Result<()> {
    let found = Backups { backups: find(client, name).await? };
    output.print(&found, |Backups { backups }| match &backups[..] {
        [] => "there is no backup: add one with `kepler backup add`".to_owned(),
        backups => backups.iter().map(describe).collect::<Vec<_>>().join("\n\n"),
    })?;
    if found.backups.iter().all(|backup| backup.problem.is_none()) {
        Ok(())
    } else {
        Err(Failure::AlreadyReported(1).into())
    }
}

/// All backups, or the one that must have this name.
pub async fn find(client: &Client, name: Option<&str>) -> Result<Vec<BackupInfo>> {
    let Backups { mut backups } = client.call(ListBackups).send().await?;
    backups.retain(|backup| name.is_none_or(|name| name == backup.name));
    match name.filter(|_| backups.is_empty()) {
        Some(name) => Err(Failure::NotFound(format!("there is no backup {name:?}")).into()),
        None => Ok(backups),
    }
}

pub fn describe(backup: &BackupInfo) -> String {
    let mode = if backup.append_only { ", append-only" } else { "" };
    let mut lines =
        vec![format!("{}: to {} every {}{mode}", backup.name, backup.target, period(backup.every_secs))];
    lines.extend(options(&backup.options));
    lines.extend(backup.problem.as_ref().map(|problem| format!("it {problem}")));
    lines.extend(backup.last.as_ref().map_or_else(|| vec!["no run has finished yet".to_owned()], last_run));
    if backup.damaged_packs > 0 {
        let packs = count(backup.damaged_packs, "damaged pack");
        lines.push(format!("{packs}: a run sends again what the cluster still has"));
    }
    for attempt in &backup.attempts {
        let task = word(&attempt.task);
        let at = attempt.ended_at.to_seconds_string();
        lines.extend(attempt.error.as_ref().map(|error| format!("the last {task} failed at {at}: {error}")));
    }
    lines.extend(
        backup.running.map(|it| {
            format!("{}: {} of {}, {} transferred", activity(&it), it.done, it.total, size(it.bytes))
        }),
    );
    lines.extend(backup.queued.iter().map(|task| format!("queued: {}", word(task))));
    lines.extend(backup.waiting_for.map(|node| format!("{node}, which has the disk, is down")));
    lines.extend(backup.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.join("\n  ")
}

/// A line for each option that is set.
fn options(options: &BackupOptions) -> Vec<String> {
    let mut lines = Vec::new();
    if !options.excludes.is_empty() {
        lines.push(format!("leaves out {}", options.excludes.join(", ")));
    }
    if options.keep != BackupRetention::default() {
        let BackupRetention { daily, weekly, monthly, yearly } = options.keep;
        lines.push(format!(
            "keeps {daily} daily, {weekly} weekly, {monthly} monthly and {yearly} yearly snapshots"
        ));
    }
    lines.extend(options.bytes_per_second.map(|limit| format!("limited to {} MB/s", limit as f64 / 1e6)));
    lines.extend(
        options.sample_percent.map(|percent| format!("checks {percent} % of the repository a month")),
    );
    lines
}

pub fn activity(running: &BackupProgress) -> String {
    format!("{} in progress on {}", word(&running.task), running.node)
}

fn last_run(last: &BackupSnapshot) -> Vec<String> {
    let time = last.time.to_seconds_string();
    let files = count(last.files, "file");
    let [bytes, read, added] = [last.bytes, last.read_bytes, last.added_bytes].map(size);
    let mut lines =
        vec![format!("snapshot {} of {time}: {files}, {bytes}; {read} read, {added} added", last.id)];
    if last.skipped > 0 {
        lines.push(format!(
            "incomplete: {} could not be read; `kepler verify --all` lists all",
            count(last.skipped, "file")
        ));
    }
    lines.extend(last.skipped_files.iter().map(|file| format!("  {}: {}", file.name, file.problem)));
    lines
}
