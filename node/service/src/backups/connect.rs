//! Reaches the target of a configured backup.

use std::sync::Arc;

use kepler_api::BackupSecrets;
use kepler_backup::io::Result;
use kepler_backup::schedule::Backup;
use kepler_base::throttle::Throttle;
use kepler_offsite::{Connection, Options, Progress};
use tokio_util::sync::CancellationToken;

use super::{Backups, failed};

impl Backups {
    /// The password and the credentials of a backup.
    pub(super) async fn secrets(&self, backup: &Backup) -> Result<BackupSecrets> {
        let json = self.keys.secrets.unseal(&backup.sealed).await.map_err(failed)?;
        serde_json::from_slice(&json).map_err(failed)
    }

    /// Connects within the backup's bandwidth limit.
    pub(super) async fn connect(
        &self,
        backup: &Backup,
        secrets: &BackupSecrets,
        may_create: bool,
        progress: Arc<Progress>,
        cancel: CancellationToken,
    ) -> Result<Connection> {
        let throttle = match backup.options.bytes_per_second {
            Some(limit) => Throttle::new(limit),
            None => self.handles.swarm.throttle().clone(),
        };
        let options = Options {
            backup_dirs: self.backup_dirs.clone(),
            scratch_dir: self.handles.store.space().scratch_dir(),
            credentials: secrets.s3.clone(),
            may_create,
            throttle: Some(throttle),
            progress,
            cancel,
        };
        Connection::open(&backup.target.parse().map_err(failed)?, options).await
    }
}
