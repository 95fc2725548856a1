//! Reaches the target of a configured backup.

use std::sync::Arc;

use kepler_api::BackupSecrets;
use kepler_backup::io::Result;
use kepler_backup::schedule::Backup;
use kepler_backup::target::Target;
use kepler_base::throttle::Throttle;
use kepler_offsite::{Connection, Options, Pacing, Progress};
use tokio_util::sync::CancellationToken;

use super::{Backups, failed};

impl Backups {
    /// The password and the credentials of a backup.
    pub(super) async fn secrets(&self, backup: &Backup) -> Result<BackupSecrets> {
        let json = self.keys.secrets.unseal(&backup.sealed).await.map_err(failed)?;
        serde_json::from_slice(&json).map_err(failed)
    }

    /// Connects within the backup's bandwidth limit. Without one, a bucket shares the limit of repair, and a disk has none.
    pub(super) async fn connect(
        &self,
        backup: &Backup,
        secrets: &BackupSecrets,
        may_create: bool,
        progress: Arc<Progress>,
        cancel: CancellationToken,
    ) -> Result<Connection> {
        let target = backup.target.parse().map_err(failed)?;
        let shared = self.handles.swarm.throttle().clone();
        let pacing = match (backup.options.bytes_per_second, &target) {
            (Some(limit), _) => Pacing::Limited(Throttle::new(limit)),
            (None, Target::S3 { .. }) => Pacing::Limited(shared),
            (None, Target::Disk { .. }) => Pacing::YieldingToClients(shared),
        };
        let options = Options {
            backup_dirs: self.backup_dirs.clone(),
            scratch_dir: self.handles.store.space().scratch_dir(),
            credentials: secrets.s3.clone(),
            may_create,
            pacing,
            progress,
            cancel,
        };
        Connection::open(&target, options).await
    }
}
