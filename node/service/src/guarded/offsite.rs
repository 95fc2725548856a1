//! Backups, alerts and https. They need admin permission on the whole store, since they name outside servers.

use futures::FutureExt as _;
use kepler_api as api;

use super::GuardedServices;
use crate::{AdminError, BackupRestoreStream};

impl GuardedServices {
    /// The backups and their states.
    pub async fn backups(&self) -> Result<api::Backups, AdminError> {
        self.check_operator().await?;
        Ok(api::Backups { backups: self.services.backups.list().boxed().await? })
    }

    /// Checks a new backup and tries its target, without adding it.
    pub async fn check_backup(&self, proposal: api::BackupProposal) -> Result<api::BackupCheck, AdminError> {
        self.check_operator().await?;
        self.services.backups.check_proposal(proposal).boxed().await
    }

    /// Adds a backup. Its first task opens or creates the repository.
    pub async fn add_backup(&self, new: api::BackupSetup) -> Result<api::BackupInfo, AdminError> {
        self.check_operator().await?;
        self.services.backups.add(new).boxed().await
    }

    pub async fn change_backup(
        &self,
        name: String,
        change: api::BackupChange,
    ) -> Result<api::BackupInfo, AdminError> {
        self.check_operator().await?;
        self.services.backups.reconfigure(name, change).boxed().await
    }

    /// Queues a task of a backup.
    pub async fn request_backup(
        &self,
        name: String,
        task: api::BackupTask,
    ) -> Result<api::BackupInfo, AdminError> {
        self.check_operator().await?;
        self.services.backups.request(name, task).boxed().await
    }

    /// Cancels the running and queued tasks of a backup.
    pub async fn cancel_backup(&self, name: String) -> Result<api::BackupInfo, AdminError> {
        self.check_operator().await?;
        self.services.backups.cancel(name).boxed().await
    }

    /// Forgets a backup. Its repository stays.
    pub async fn remove_backup(&self, name: String) -> Result<(), AdminError> {
        self.check_operator().await?;
        self.services.backups.remove(&name).boxed().await
    }

    /// Writes the files and settings of a backup that this cluster lacks.
    pub async fn restore_backup(
        &self,
        request: api::BackupSnapshotRestore,
    ) -> Result<BackupRestoreStream, AdminError> {
        self.check_operator().await?;
        self.services.backups.clone().restore(request, self.by.clone()).boxed().await
    }

    /// The snapshots in a backup's repository.
    pub async fn backup_snapshots(
        &self,
        source: api::BackupSource,
    ) -> Result<api::BackupSnapshots, AdminError> {
        self.check_operator().await?;
        self.services.backups.clone().snapshots(source).boxed().await
    }

    /// A page of a folder in a backup's snapshot.
    pub async fn backup_folder(
        &self,
        query: api::BackupFolderQuery,
    ) -> Result<api::BackupFolder, AdminError> {
        self.check_operator().await?;
        self.services.backups.clone().list_folder(query).boxed().await
    }

    /// Checks the form of a backup's target.
    pub async fn check_backup_target(&self, target: &str) -> Result<(), AdminError> {
        self.check_operator().await?;
        self.services.backups.check_target(target)
    }

    pub async fn https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        self.services.https.status().boxed().await
    }

    /// Turns automatic https on. The order begins within seconds.
    pub async fn enable_https(&self, request: api::EnableHttps) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        self.services.dynamic_dns.check_https_name(&request.name).boxed().await?;
        self.services.https.enable(request).boxed().await
    }

    /// Asks for a new certificate with a new key. The order begins within seconds, unless a rate limit delays it.
    pub async fn renew_https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        self.services.https.renew().boxed().await
    }

    pub async fn disable_https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        self.services.https.disable().boxed().await
    }

    /// Makes a dynamic DNS name follow a live node. The first update begins within seconds.
    pub async fn start_following(&self, new: api::NewFollow) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        let https_name = self.services.https.status().boxed().await?.name;
        self.services.dynamic_dns.start(new, https_name).boxed().await?;
        self.services.https.status().boxed().await
    }

    /// Stops updating the dynamic DNS name.
    pub async fn stop_following(&self) -> Result<api::HttpsStatus, AdminError> {
        self.check_operator().await?;
        self.services.dynamic_dns.stop().boxed().await?;
        self.services.https.status().boxed().await
    }

    /// The alerts, without their URLs.
    pub async fn alerts(&self) -> Result<api::Alerts, AdminError> {
        self.check_operator().await?;
        Ok(api::Alerts {
            alerts: self.services.alerts.list().await?.into_iter().map(|alert| alert.info).collect(),
        })
    }

    pub async fn add_alert(&self, new: api::NewAlert) -> Result<api::AlertInfo, AdminError> {
        self.check_operator().await?;
        self.services.alerts.add(new).boxed().await
    }

    pub async fn add_email_alert(&self, new: api::NewEmailAlert) -> Result<api::AlertInfo, AdminError> {
        self.check_operator().await?;
        self.services.alerts.add_email(new).boxed().await
    }

    /// Sends a test message.
    pub async fn test_alert(&self, id: String) -> Result<(), AdminError> {
        self.check_operator().await?;
        self.services.alerts.test(&id).boxed().await
    }

    pub async fn remove_alert(&self, id: String) -> Result<(), AdminError> {
        self.check_operator().await?;
        self.services.alerts.remove(&id).boxed().await
    }
}
