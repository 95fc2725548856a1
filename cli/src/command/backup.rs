//! `kepler backup`: off-site backups. The nodes do the work, and these commands queue and follow it.

mod restore;
pub(super) mod secrets;
mod snapshots;
mod status;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use kepler_protocol::api::endpoint::{
    self, CancelBackupTasks, ChangeBackup, CheckNewBackup, QueueBackupTask, RemoveBackup,
};
use kepler_protocol::api::{
    BackupChange, BackupCheck, BackupInfo, BackupProposal, BackupRequest, BackupSecrets, BackupTargetState,
    BackupTask, NewBackup,
};
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, size};
use serde_json::json;

use crate::args::{AddBackup, Backup};

/// Between these bounds, the pause between two polls is a twentieth of the time waited so far.
const SHORTEST_POLL: Duration = Duration::from_millis(20);
const LONGEST_POLL: Duration = Duration::from_millis(400);

/// A task that runs renews its lease far more often than this.
const STALL: Duration = Duration::from_secs(180);

/// Runs a subcommand.
///
/// # Errors
/// A request fails, or the task has failed.
pub async fn run(client: &Client, output: &Output, command: Backup) -> Result<()> {
    let finish =
        async |name: &str, task| wait(client, output, request(client, name, task).await?, task).await;
    match command {
        Backup::Add(flags) => add(client, output, flags).await,
        Backup::Set { name, settings } => set(client, output, name, &settings.into_change()).await,
        Backup::Status { name } => status::run(client, output, name.as_deref()).await,
        Backup::Run { name, wait: false } => {
            let queued = request(client, &name, BackupTask::Run).await?;
            output.print(&queued, |_| format!("queued a run of {name}: `kepler backup status` follows it"))
        }
        Backup::Run { name, wait: true } => {
            let backup = finish(&name, BackupTask::Run).await?;
            output.print(&backup, status::describe)?;
            if backup.last.is_some_and(|last| last.skipped == 0) {
                Ok(())
            } else {
                Err(Failure::AlreadyReported(1).into())
            }
        }
        Backup::Cancel { name } => cancel(client, output, name).await,
        Backup::Check { name } => output
            .print(&finish(&name, BackupTask::Check).await?, |_| format!("{name}: every snapshot is intact")),
        Backup::Prune { name } => output.print(&finish(&name, BackupTask::Prune).await?, |_| {
            format!("{name} was pruned; the space is freed a day later")
        }),
        Backup::Remove { name } => {
            remove(client, &name).await?;
            output.print(&json!({ "removed": name }), |_| {
                format!("removed {name}; its repository stays at the target")
            })
        }
        Backup::Snapshots(flags) => snapshots::run(client, output, flags).await,
        Backup::Restore(flags) => restore::run(client, output, flags).await,
    }
}

async fn add(client: &Client, output: &Output, flags: AddBackup) -> Result<()> {
    let options = flags.options();
    let AddBackup { name, target, password_file, every, append_only, .. } = flags;
    let s3 = secrets::credentials(&target)?;
    let is_bucket = s3.is_some();
    let every_secs = every.map(|every| every.as_secs());
    // Fail before a person writes a password down, if the cluster cannot be asked.
    status::find(client, None).await?;
    let given_password = password_file.as_deref().map(secrets::read_password).transpose()?;
    let mut proposal = BackupProposal::default();
    proposal.name.clone_from(&name);
    proposal.target.clone_from(&target);
    proposal.s3.clone_from(&s3);
    proposal.every_secs = every_secs;
    proposal.append_only = append_only;
    proposal.options = options.clone();
    if given_password.is_none() {
        secrets::check_target(client, &target).await?;
    }
    let mut check = check_proposal(client, &proposal).await?;
    // A script gives a password file, and may run on a terminal.
    if check.lacks_bucket && given_password.is_none() && is_interactive(output.is_json()) {
        require_yes("The bucket does not exist, so its name may be mistyped. Create it?").await?;
        proposal.create_bucket = true;
        check = check_proposal(client, &proposal).await?;
    }
    report_check(output, &check)?;
    let password = match given_password {
        Some(password) => password,
        None if check.state == BackupTargetState::Repository => {
            output.note("the target already has a repository, which needs its own password");
            secrets::ask_password()?
        }
        None => secrets::new_password(output, &target).await?,
    };
    let secrets = BackupSecrets { password, s3 };
    let new = NewBackup { name: name.clone(), target, secrets, every_secs, append_only, options };
    let added = client.call_with(endpoint::AddBackup, &new).send().await?;
    for warning in added.warnings.iter().filter(|warning| !check.warnings.contains(warning)) {
        output.note(warning);
    }
    let opened = wait(client, output, added, BackupTask::Open).await;
    if is_bucket && let Ok(backup) = &opened {
        output.note(&sample_traffic(backup));
    }
    match opened {
        Ok(backup) => output.print(&backup, |backup| {
            let sheet = password_file.map(|file| {
                secrets::sheet(
                    &backup.target,
                    &format!("________________  (copy it here from {})", file.display()),
                ) + "\n"
            });
            format!(
                "{}added {name}. Its first run starts now: `kepler backup status` follows it",
                sheet.unwrap_or_default()
            )
        }),
        Err(error) => {
            remove(client, &name)
                .await
                .with_context(|| format!("{error:#}. Run `kepler backup remove {name}`, which failed too"))?;
            Err(error.context("the backup was not added"))
        }
    }
}

/// Has the cluster check a new backup and try its target.
async fn check_proposal(client: &Client, proposal: &BackupProposal) -> Result<BackupCheck> {
    match client.call_with(CheckNewBackup, proposal).send().await {
        // The machine with the disk is down.
        Err(error) if error.status() == Some(424) => Err(Failure::Unavailable(error.to_string()).into()),
        checked => checked,
    }
}

/// Prints the warnings of a check, or fails if the target is unusable.
fn report_check(output: &Output, check: &BackupCheck) -> Result<()> {
    match (&check.problem, &check.command) {
        (Some(problem), Some(command)) => {
            bail!("the backup was not added: {problem}. To allow it, run this on that machine:\n  {command}")
        }
        (Some(problem), None) => bail!("the backup was not added: {problem}"),
        (None, _) => {}
    }
    for warning in &check.warnings {
        output.note(warning);
    }
    Ok(())
}

/// What the checks of a backup download, which a provider may bill.
fn sample_traffic(backup: &BackupInfo) -> String {
    let percent = u32::from(backup.options.monthly_sample_percent());
    format!(
        "to find damage, runs download up to {percent} % of the repository each month: {} GB for each TB. If your provider \
         bills downloads, change that with `kepler backup set {} --sample PERCENT`",
        percent * 10,
        backup.name
    )
}

async fn set(client: &Client, output: &Output, name: String, change: &BackupChange) -> Result<()> {
    output.print(&client.call_with(ChangeBackup { name }, change).send().await?, status::describe)
}

async fn cancel(client: &Client, output: &Output, name: String) -> Result<()> {
    let before = status::find(client, Some(&name)).await?.remove(0);
    let after = client.call(CancelBackupTasks { name: name.clone() }).send().await?;
    output.print(&after, |after| {
        if after.revision == before.revision {
            format!("{name} has no task to cancel")
        } else {
            format!("cancelled the tasks of {name}; `kepler backup run {name}` goes on from what was sent")
        }
    })
}

async fn request(client: &Client, name: &str, task: BackupTask) -> Result<BackupInfo> {
    client.call_with(QueueBackupTask { name: name.to_owned() }, &BackupRequest { task }).send().await
}

async fn remove(client: &Client, name: &str) -> Result<()> {
    client.call(RemoveBackup { name: name.to_owned() }).send().await
}

/// Waits until a task that was queued in `backup` has succeeded.
async fn wait(
    client: &Client,
    output: &Output,
    mut backup: BackupInfo,
    task: BackupTask,
) -> Result<BackupInfo> {
    let bar = output.counter("").with_finish(indicatif::ProgressFinish::AndClear);
    let begun = Instant::now();
    let mut changed = begun;
    loop {
        let is_open =
            backup.queued.contains(&task) || backup.running.is_some_and(|running| running.task == task);
        if let Some(attempt) = backup.attempts.iter().find(|attempt| attempt.task == task && !is_open) {
            let Some(error) = &attempt.error else { return Ok(backup) };
            bail!("{}: {error}", backup.name);
        }
        if let Some(node) = backup.waiting_for {
            bail!(Failure::Unavailable(format!("{node}, which has the disk, is down")));
        }
        if changed.elapsed() > STALL {
            bail!(Failure::Unavailable(
                "no node works on it: see `kepler backup status` and `kepler health`".to_owned()
            ));
        }
        if let Some(running) = backup.running {
            bar.set_length(running.total);
            bar.set_position(running.done);
            bar.set_message(format!("{}, {} transferred", status::activity(&running), size(running.bytes)));
        }
        tokio::time::sleep((begun.elapsed() / 20).clamp(SHORTEST_POLL, LONGEST_POLL)).await;
        let now = status::find(client, Some(&backup.name)).await?.remove(0);
        if now.revision > backup.revision {
            changed = Instant::now();
        }
        if now.revision >= backup.revision {
            backup = now;
        }
    }
}
