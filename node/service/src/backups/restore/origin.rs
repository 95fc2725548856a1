//! The repository that a request names: that of a configured backup, or one at a target.

use std::sync::Arc;

use kepler_api::{BackupSecrets, BackupSnapshots, BackupSource};
use kepler_backup::format::Id;
use kepler_backup::io;
use kepler_backup::repository::Repository;
use kepler_backup::restore;
use kepler_backup::target::Target;
use kepler_offsite::{Connection, Options, Pacing};
use tokio_util::sync::CancellationToken;

use crate::backups::registry::parse_target;
use crate::backups::{Backups, on_own_thread};
use crate::{AdminError, ReadError, WriteError};

pub struct NamedRepository {
    target: Target,
    secrets: BackupSecrets,
    /// Ends the requests to the target.
    pub cancel: CancellationToken,
}

impl Backups {
    /// Fails unless `text` names a bucket, or a path on a member.
    pub fn check_target(&self, text: &str) -> Result<(), AdminError> {
        let target = text.parse::<Target>().map_err(|error| AdminError::Invalid(error.to_string()))?;
        match target.node() {
            Some(node) if !self.names.voters().contains(&node) => {
                Err(AdminError::Invalid(ReadError::NotAMember(node).to_string()))
            }
            _ => Ok(()),
        }
    }

    /// The snapshots in a backup's repository.
    pub async fn snapshots(self: Arc<Self>, source: BackupSource) -> Result<BackupSnapshots, AdminError> {
        let origin = NamedRepository::find(&self, &source).await?;
        let _ends_with_request = origin.cancel.clone().drop_guard();
        let permit = self.listings.clone().acquire_owned().await;
        let listing = on_own_thread(async move || {
            let _permit = permit;
            let io = origin.connect(&self).await?;
            restore::list(&origin.open(&self, &io).await?).await
        });
        listing.await.map_err(WriteError::from)?.map_err(target_failed)
    }
}

impl NamedRepository {
    pub async fn find(backups: &Backups, source: &BackupSource) -> Result<Self, AdminError> {
        let (text, secrets) = match &source.secrets {
            Some(secrets) => (source.backup.clone(), secrets.clone()),
            None if source.backup.contains([':', '/']) => {
                return Err(AdminError::Invalid("a target needs its secrets".to_owned()));
            }
            None => {
                let backup = backups.find(&source.backup).await?;
                let secrets = backups.secrets(&backup).await.map_err(target_failed)?;
                (backup.target, secrets)
            }
        };
        let target = parse_target(&text, &secrets)?;
        let me = backups.handles.me;
        if let Some(node) = target.node().filter(|node| *node != me) {
            return Err(AdminError::Invalid(format!(
                "this is {me}, not {node}: run the command on the machine with the disk, or give its address with --url"
            )));
        }
        Ok(Self { target, secrets, cancel: backups.handles.tasks.stop().child_token() })
    }

    /// A hash of the target, its secrets and one of its snapshots.
    pub fn fingerprint(&self, snapshot: &str) -> Id {
        let parts = (self.target.to_string(), &self.secrets, snapshot);
        Id::of(&serde_json::to_vec(&parts).expect("secrets are text"))
    }

    /// Connects without a bandwidth limit, because a person is waiting.
    pub async fn connect(&self, backups: &Backups) -> io::Result<Connection> {
        let options = Options {
            scratch_dir: backups.handles.store.space().scratch_dir(),
            backup_dirs: backups.backup_dirs.clone(),
            credentials: self.secrets.s3.clone(),
            may_create: false,
            pacing: Pacing::Unlimited,
            progress: Arc::default(),
            cancel: self.cancel.clone(),
        };
        Connection::open(&self.target, options).await
    }

    pub async fn open<'a>(&self, backups: &Backups, io: &'a Connection) -> io::Result<Repository<'a>> {
        Repository::open(io, backups.client("restore")?, &self.secrets.password, None).await
    }
}

pub fn target_failed(error: io::Error) -> AdminError {
    AdminError::Target(error.to_string())
}
