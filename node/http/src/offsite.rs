//! Handlers for backups and alerts.

use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::CodedLine;
use kepler_api::endpoint::{
    AddAlert, AddBackup, AddEmailAlert, CancelBackupTasks, ChangeBackup, CheckBackupTarget, CheckNewBackup,
    ListAlerts, ListBackupFolder, ListBackupSnapshots, ListBackups, QueueBackupTask, RemoveAlert,
    RemoveBackup, RestoreBackup, RestoreBackupSnapshot, TestAlert,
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
    new: api::BackupSetup,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.add_backup(new).await?)
}

pub(crate) async fn change_backup(
    call: Call,
    params: ChangeBackup,
    change: api::BackupChange,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.change_backup(params.name, change).await?)
}

pub(crate) async fn queue_task(
    call: Call,
    params: QueueBackupTask,
    request: api::BackupRequest,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.request_backup(params.name, request.task).await?)
}

pub(crate) async fn cancel_tasks(call: Call, params: CancelBackupTasks) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.cancel_backup(params.name).await?)
}

pub(crate) async fn remove_backup(call: Call, params: RemoveBackup) -> Result<(), Failure> {
    Ok(call.services.remove_backup(params.name).await?)
}

pub(crate) async fn restore(
    call: Call,
    _: RestoreBackup,
    request: api::BackupRestore,
) -> Result<LineStream<api::BackupRestoreLine>, Failure> {
    let events = call.services.restore_backup(request.into()).await?;
    Ok(Box::pin(events.filter_map(|event| std::future::ready(event.line.into_line()))))
}

pub(crate) async fn restore_snapshot(
    call: Call,
    _: RestoreBackupSnapshot,
    request: api::BackupSnapshotRestore,
) -> Result<LineStream<CodedLine<api::BackupRestoreEvent>>, Failure> {
    Ok(call.services.restore_backup(request).await?)
}

pub(crate) async fn snapshots(
    call: Call,
    _: ListBackupSnapshots,
    source: api::BackupSource,
) -> Result<api::BackupSnapshots, Failure> {
    Ok(call.services.backup_snapshots(source).await?)
}

pub(crate) async fn snapshot_folder(
    call: Call,
    _: ListBackupFolder,
    query: api::BackupFolderQuery,
) -> Result<api::BackupFolder, Failure> {
    Ok(call.services.backup_folder(query).await?)
}

pub(crate) async fn check_target(
    call: Call,
    _: CheckBackupTarget,
    request: api::BackupTarget,
) -> Result<(), Failure> {
    Ok(call.services.check_backup_target(&request.target).await?)
}

pub(crate) async fn check_backup(
    call: Call,
    _: CheckNewBackup,
    proposal: api::BackupProposal,
) -> Result<api::BackupCheck, Failure> {
    Ok(call.services.check_backup(proposal).await?)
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

pub(crate) async fn add_email_alert(
    call: Call,
    _: AddEmailAlert,
    new: api::NewEmailAlert,
) -> Result<api::AlertInfo, Failure> {
    Ok(call.services.add_email_alert(new).await?)
}

pub(crate) async fn test_alert(call: Call, params: TestAlert) -> Result<(), Failure> {
    Ok(call.services.test_alert(params.id).await?)
}

pub(crate) async fn remove_alert(call: Call, params: RemoveAlert) -> Result<(), Failure> {
    Ok(call.services.remove_alert(params.id).await?)
}
