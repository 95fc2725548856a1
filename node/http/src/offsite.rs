//! Handlers for backups and alerts.

use kepler_api as api;
use kepler_api::endpoint::{
    AddAlert, AddBackup, ListAlerts, ListBackups, QueueBackupTask, RemoveAlert, RemoveBackup, RestoreBackup,
    TestAlert,
};

use crate::Call;
use crate::answer::LineStream;
use crate::error::Failure;

pub(crate) async fn backups(call: Call, _: ListBackups) -> Result<api::Backups, Failure> {
    Ok(call.services.backups().await?)
}

pub(crate) async fn add_backup(
    call: Call,
    _: AddBackup,
    new: api::NewBackup,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.add_backup(new).await?)
}

pub(crate) async fn queue_task(
    call: Call,
    params: QueueBackupTask,
    request: api::BackupRequest,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.request_backup(params.name, request.task).await?)
}

pub(crate) async fn remove_backup(call: Call, params: RemoveBackup) -> Result<(), Failure> {
    Ok(call.services.remove_backup(params.name).await?)
}

pub(crate) async fn restore(
    call: Call,
    _: RestoreBackup,
    request: api::BackupRestore,
) -> Result<LineStream<api::BackupRestoreLine>, Failure> {
    Ok(call.services.restore_backup(request).await?)
}

pub(crate) async fn alerts(call: Call, _: ListAlerts) -> Result<api::Alerts, Failure> {
    Ok(call.services.alerts().await?)
}

pub(crate) async fn add_alert(
    call: Call,
    _: AddAlert,
    new: api::NewAlert,
) -> Result<api::AlertInfo, Failure> {
    Ok(call.services.add_alert(new).await?)
}

pub(crate) async fn test_alert(call: Call, params: TestAlert) -> Result<(), Failure> {
    Ok(call.services.test_alert(params.id).await?)
}

pub(crate) async fn remove_alert(call: Call, params: RemoveAlert) -> Result<(), Failure> {
    Ok(call.services.remove_alert(params.id).await?)
}
