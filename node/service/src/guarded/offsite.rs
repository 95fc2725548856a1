//! Backups and alerts. All need admin permission on the whole store: a backup reads every file, and both name outside servers.

use futures::FutureExt as _;
use kepler_api as api;

use super::Guarded;
use crate::{BackupRestoreStream, OffsiteError};

impl Guarded {
    /// The backups and their states.
    pub async fn backups(&self) -> Result<api::Backups, OffsiteError> {
        self.check_operator().await?;
        Ok(api::Backups { backups: self.services.backups.list().boxed().await? })
    }

    /// Adds a backup. Its first task opens or creates the repository.
    pub async fn add_backup(&self, new: api::NewBackup) -> Result<api::BackupInfo, OffsiteError> {
        self.check_operator().await?;
        self.services.backups.add(new).boxed().await
    }

    /// Queues a task of a backup.
    pub async fn request_backup(
        &self,
        name: String,
        task: api::BackupTask,
    ) -> Result<api::BackupInfo, OffsiteError> {
        self.check_operator().await?;
        self.services.backups.request(name, task).boxed().await
    }

    /// Forgets a backup. Its repository stays.
    pub async fn remove_backup(&self, name: String) -> Result<(), OffsiteError> {
        self.check_operator().await?;
        self.services.backups.remove(&name).boxed().await
    }

    /// Writes the files and settings of a backup that this cluster lacks.
    pub async fn restore_backup(
        &self,
        request: api::BackupRestore,
    ) -> Result<BackupRestoreStream, OffsiteError> {
        self.check_operator().await?;
        self.services.backups.clone().restore(request, self.by.clone())
    }

    /// The alerts, without their URLs.
    pub async fn alerts(&self) -> Result<api::Alerts, OffsiteError> {
        self.check_operator().await?;
        Ok(api::Alerts {
            alerts: self.services.alerts.list().await?.into_iter().map(|alert| alert.info).collect(),
        })
    }

    /// Adds an alert.
    pub async fn add_alert(&self, new: api::NewAlert) -> Result<api::AlertInfo, OffsiteError> {
        self.check_operator().await?;
        self.services.alerts.add(new).boxed().await
    }

    /// Sends a test message.
    pub async fn test_alert(&self, id: String) -> Result<(), OffsiteError> {
        self.check_operator().await?;
        self.services.alerts.test(&id).boxed().await
    }

    /// Removes an alert.
    pub async fn remove_alert(&self, id: String) -> Result<(), OffsiteError> {
        self.check_operator().await?;
        self.services.alerts.remove(&id).boxed().await
    }
}
