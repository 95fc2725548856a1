//! Handlers for backups and alerts.

use futures::{FutureExt as _, StreamExt as _};
use kepler_api as api;
use kepler_api::endpoint::{
    AddAlert, AddBackup, AddEmailAlert, CancelBackupTasks, ChangeBackup, CheckBackupTarget, CheckNewBackup,
    ListAlerts, ListBackupFolder, ListBackupSnapshots, ListBackups, MuteKey, QueueBackupTask, RemoveAlert,
    RemoveBackup, RestoreBackup, RestoreBackupSnapshot, TestAlert, UnmuteKey,
};

use crate::Call;
use crate::answer::LineStream;
use crate::error::Failure;

pub(crate) async fn backups(call: Call, _: ListBackups) -> Result<api::Backups, Failure> {
    Ok(api::Backups { backups: call.services.operator().await?.backups().list().boxed().await? })
}

pub(crate) async fn add_backup(
    call: Call,
    _: AddBackup,
    new: api::NewBackup,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.operator().await?.backups().add(new).boxed().await?)
}

pub(crate) async fn change_backup(
    call: Call,
    params: ChangeBackup,
    change: api::BackupChange,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.operator().await?.backups().reconfigure(params.name, change).boxed().await?)
}

pub(crate) async fn queue_task(
    call: Call,
    params: QueueBackupTask,
    request: api::BackupRequest,
) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.operator().await?.backups().request(params.name, request.task).boxed().await?)
}

pub(crate) async fn cancel_tasks(call: Call, params: CancelBackupTasks) -> Result<api::BackupInfo, Failure> {
    Ok(call.services.operator().await?.backups().cancel(params.name).boxed().await?)
}

pub(crate) async fn remove_backup(call: Call, params: RemoveBackup) -> Result<(), Failure> {
    Ok(call.services.operator().await?.backups().remove(&params.name).boxed().await?)
}

pub(crate) async fn restore(
    call: Call,
    _: RestoreBackup,
    request: api::BackupRestore,
) -> Result<LineStream<api::BackupRestoreLine>, Failure> {
    let events = call.services.operator().await?.restore_backup(request.into()).await?;
    Ok(Box::pin(events.filter_map(|event| std::future::ready(event.into_line()))))
}

pub(crate) async fn restore_snapshot(
    call: Call,
    _: RestoreBackupSnapshot,
    request: api::BackupSnapshotRestore,
) -> Result<LineStream<api::BackupRestoreEvent>, Failure> {
    Ok(call.services.operator().await?.restore_backup(request).await?)
}

pub(crate) async fn snapshots(
    call: Call,
    _: ListBackupSnapshots,
    source: api::BackupSource,
) -> Result<api::BackupSnapshots, Failure> {
    Ok(call.services.operator().await?.backups().snapshots(source).boxed().await?)
}

pub(crate) async fn snapshot_folder(
    call: Call,
    _: ListBackupFolder,
    query: api::BackupFolderQuery,
) -> Result<api::BackupFolder, Failure> {
    Ok(call.services.operator().await?.backups().list_folder(query).boxed().await?)
}

pub(crate) async fn check_target(
    call: Call,
    _: CheckBackupTarget,
    request: api::BackupTarget,
) -> Result<(), Failure> {
    Ok(call.services.operator().await?.backups().check_target(&request.target)?)
}

pub(crate) async fn check_backup(
    call: Call,
    _: CheckNewBackup,
    proposal: api::BackupProposal,
) -> Result<api::BackupCheck, Failure> {
    Ok(call.services.operator().await?.backups().check_proposal(proposal).boxed().await?)
}

pub(crate) async fn alerts(call: Call, _: ListAlerts) -> Result<api::Alerts, Failure> {
    Ok(call.services.operator().await?.alerts().await?)
}

pub(crate) async fn add_alert(
    call: Call,
    _: AddAlert,
    new: api::NewAlert,
) -> Result<api::AlertInfo, Failure> {
    Ok(call.services.operator().await?.add_alert(new).await?)
}

pub(crate) async fn add_email_alert(
    call: Call,
    _: AddEmailAlert,
    new: api::NewEmailAlert,
) -> Result<api::AlertInfo, Failure> {
    Ok(call.services.operator().await?.add_email_alert(new).await?)
}

pub(crate) async fn test_alert(call: Call, params: TestAlert) -> Result<(), Failure> {
    Ok(call.services.operator().await?.test_alert(params.id).await?)
}

pub(crate) async fn remove_alert(call: Call, params: RemoveAlert) -> Result<(), Failure> {
    Ok(call.services.operator().await?.remove_alert(params.id).await?)
}

pub(crate) async fn mute_key(call: Call, params: MuteKey) -> Result<(), Failure> {
    Ok(call.services.operator().await?.mute_key(params.id).await?)
}

pub(crate) async fn unmute_key(call: Call, params: UnmuteKey) -> Result<(), Failure> {
    Ok(call.services.operator().await?.unmute_key(params.id).await?)
}
