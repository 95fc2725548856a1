//! What the cluster already knows of a repository that a new backup has opened.

use kepler_backup::check::Damage;
use kepler_backup::format::Id;
use kepler_backup::io::{Error, Folder, Io, Result};
use kepler_backup::schedule::Backup;
use kepler_backup::target::Target;

use super::{Backups, failed};

pub(super) const STORES_ITSELF: &str = "the target is this cluster itself, so it would be lost with it";

impl Backups {
    /// Fails if `backup` must not use the repository. Returns the damage that a removed backup had found in it.
    pub(super) async fn begin_use(&self, backup: &Backup, io: &dyn Io, repository: Id) -> Result<Damage> {
        self.past.sync_with_majority().await.map_err(failed)?;
        if self.stores_itself(backup, io).await? {
            return Err(Error::Refused(STORES_ITSELF.to_owned()));
        }
        if let Some(name) = self.conflicting_backup(backup, repository).await.map_err(failed)? {
            return Err(Error::Refused(format!(
                "the backup {name} uses this repository and keeps other snapshots or folders: choose another target"
            )));
        }
        let removed = self.removed_states(repository).await.map_err(failed)?.pop();
        Ok(removed.map(|state| state.value.damage).unwrap_or_default())
    }

    /// Whether the repository's key file, whose name is unique, is in this cluster's own store.
    async fn stores_itself(&self, backup: &Backup, io: &dyn Io) -> Result<bool> {
        let Ok(Target::S3 { bucket, prefix, .. }) = backup.target.parse() else { return Ok(false) };
        let Some(key) = io.list(Folder::Keys).await?.pop() else { return Ok(false) };
        let Ok(name) = format!("{bucket}/{prefix}{}", Folder::Keys.path(key.id)).parse() else {
            return Ok(false);
        };
        Ok(self.names.local_head(&name).await.map_err(failed)?.is_some())
    }
}
