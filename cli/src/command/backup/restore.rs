//! `kepler backup restore`

use anyhow::{Context as _, Result, anyhow, bail};
use kepler_protocol::api::endpoint::RestoreBackup;
use kepler_protocol::api::{BackupRestore, BackupRestoreLine, BackupRestored};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, count};

pub async fn run(client: &Client, output: &Output, request: &BackupRestore) -> Result<()> {
    let lines = client.call_with(RestoreBackup, request).open().await?;
    let bar = output.progress("restoring", Some(0));
    let total = lines.until_total(|line| {
        match line {
            BackupRestoreLine::Progress { done, total } => {
                bar.set_length(total);
                bar.set_position(done);
            }
            BackupRestoreLine::Failed(file) => {
                bar.suspend(|| output.error(&anyhow!("{}: {}", file.name, file.problem)))
            }
            BackupRestoreLine::Stopped { problem } => bail!(problem),
            BackupRestoreLine::Total(total) => return Ok(Some(total)),
        }
        Ok(None)
    });
    let total = total.await;
    bar.finish_and_clear();
    let total = total.context("the restore stopped, and can be repeated")?;
    output.print(&total, |BackupRestored { snapshot, time, restored, unchanged, settings, failed }| {
        let (time, files, settings) = (time.to_seconds_string(), count(*restored, "file"), count(*settings, "setting"));
        format!("snapshot {snapshot} of {time}: {files} and {settings} restored, {unchanged} already there, {failed} failed")
    })?;
    if total.failed == 0 { Ok(()) } else { Err(Failure::Told(1).into()) }
}
