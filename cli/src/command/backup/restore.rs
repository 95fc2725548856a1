//! `kepler backup restore`

use anyhow::{Result, anyhow, bail};
use kepler_protocol::api::{BackupRestore, BackupRestoreLine, BackupRestored};
use kepler_requests::{Client, Failure, read_json};
use kepler_terminal::output::{Output, count};
use reqwest::Method;

pub async fn run(client: &Client, output: &Output, request: &BackupRestore) -> Result<()> {
    let response = client.send(client.request(Method::POST, "/v1/backup-restore").json(request)).await?;
    let (bar, mut result) = (output.progress("restoring", Some(0)), None);
    let read = client.lines(response, |line| {
        match read_json(line.as_bytes())? {
            BackupRestoreLine::Progress { done, total } => {
                bar.set_length(total);
                bar.set_position(done);
            }
            BackupRestoreLine::Failed(file) => {
                bar.suspend(|| output.error(&anyhow!("{}: {}", file.name, file.problem)))
            }
            BackupRestoreLine::Stopped { problem } => bail!(problem),
            BackupRestoreLine::Total(total) => result = Some(total),
        }
        Ok(())
    });
    let read = read.await;
    bar.finish_and_clear();
    let Some(total) = result else {
        return Err(read
            .err()
            .unwrap_or_else(|| client.interrupted().into())
            .context("the restore stopped, and can be repeated"));
    };
    output.print(&total, |BackupRestored { snapshot, time, restored, unchanged, settings, failed }| {
        let (time, files, settings) = (time.to_seconds_string(), count(*restored, "file"), count(*settings, "setting"));
        format!("snapshot {snapshot} of {time}: {files} and {settings} restored, {unchanged} already there, {failed} failed")
    })?;
    if total.failed == 0 { Ok(()) } else { Err(Failure::Told(1).into()) }
}
