//! `kepler backup snapshots`, and the repository that it or a restore reads.

use anyhow::{Result, anyhow, bail};
use kepler_protocol::api::endpoint::ListBackupSnapshots;
use kepler_protocol::api::{BackupSecrets, BackupSource, ListedBackupSnapshot};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, size, table};

use super::{secrets, status};
use crate::args::{BackupRepository, BackupSnapshots};

pub async fn run(client: &Client, output: &Output, flags: BackupSnapshots) -> Result<()> {
    let source = source(client, flags.from).await?;
    let listing = client.call_with(ListBackupSnapshots, &source).send().await?;
    output.print(&listing, |listing| {
        table(["SNAPSHOT", "TIME", "FILES", "SIZE", "CLUSTER", "STATE"], listing.snapshots.iter().map(row))
    })?;
    for id in &listing.damaged {
        output.error(&anyhow!("the snapshot {id} is damaged"));
    }
    if listing.damaged.is_empty() { Ok(()) } else { Err(Failure::AlreadyReported(1).into()) }
}

/// Checks a backup's name, or gathers the secrets of a target.
pub async fn source(client: &Client, flags: BackupRepository) -> Result<BackupSource> {
    let backup = flags.backup.trim().to_owned();
    if !backup.contains([':', '/']) {
        let is_known = status::find(client, None).await?.iter().any(|known| known.name == backup);
        let unknown =
            format!("there is no backup {backup:?}: give a name from `kepler backup status`, or a target");
        match flags.password_file {
            None if is_known => return Ok(BackupSource { backup, secrets: None }),
            None => bail!(Failure::Usage(unknown)),
            Some(_) if is_known => {
                bail!(Failure::Usage(format!(
                    "the cluster has the password of {backup}: leave out --password-file"
                )))
            }
            // The node refuses it as a target.
            Some(_) => {}
        }
    }
    let s3 = secrets::credentials(&backup)?;
    let password = match flags.password_file {
        Some(file) => secrets::read_password(&file)?,
        None => {
            secrets::check_target(client, &backup).await?;
            secrets::ask_password()?
        }
    };
    Ok(BackupSource { backup, secrets: Some(BackupSecrets { password, s3 }) })
}

fn row(snapshot: &ListedBackupSnapshot) -> [String; 6] {
    [
        snapshot.id.clone(),
        snapshot.time.to_seconds_string(),
        snapshot.files.to_string(),
        size(snapshot.bytes),
        if snapshot.own { "this one" } else { &snapshot.cluster }.to_owned(),
        if snapshot.complete { "complete" } else { "incomplete" }.to_owned(),
    ]
}
