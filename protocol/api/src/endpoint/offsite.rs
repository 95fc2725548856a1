//! Operations on off-site backups and alerts.

use super::{Json, Lines, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Lists the off-site backups.
    pub struct ListBackups;
    Get "/v1/backups": Nothing => Json<api::Backups>,
    success: "The backups and their states.",
}

endpoint! {
    /// Adds an off-site backup.
    pub struct AddBackup;
    Post "/v1/backups": Json<api::NewBackup> => Json<api::BackupInfo>,
    max_json_bytes: 16 << 10,
    example: r#"{"name": "usb", "target": "nas:/mnt/usb", "secrets": {"password": "..."}}"#,
    success: "The new backup.",
}

endpoint! {
    /// Changes the period, the excluded folders, the retention or the bandwidth limit of a backup.
    ///
    /// A running task starts again with the new settings.
    #[derive(Default)]
    pub struct ChangeBackup {
        /// The backup's name.
        pub name: String,
    }
    Patch "/v1/backups/{name}": Json<api::BackupChange> => Json<api::BackupInfo>,
    max_json_bytes: 16 << 10,
    example: r#"{"keep_monthly": 3}"#,
    success: "The backup after the change.",
}

endpoint! {
    /// Queues a task of a backup.
    #[derive(Default)]
    pub struct QueueBackupTask {
        /// The backup's name.
        pub name: String,
    }
    Post "/v1/backups/{name}": Json<api::BackupRequest> => Json<api::BackupInfo>,
    max_json_bytes: 16 << 10,
    example: r#"{"task": "run"}"#,
    success: "The backup, with the task queued.",
}

endpoint! {
    /// Cancels the running and queued tasks of a backup.
    ///
    /// A cancelled run goes on after one period, or when it is queued again.
    #[derive(Default)]
    pub struct CancelBackupTasks {
        /// The backup's name.
        pub name: String,
    }
    Post "/v1/backup-cancel/{name}": Nothing => Json<api::BackupInfo>,
    success: "The backup, without tasks.",
}

endpoint! {
    /// Removes a backup from the cluster.
    ///
    /// The data at its target stays.
    #[derive(Default)]
    pub struct RemoveBackup {
        /// The backup's name.
        pub name: String,
    }
    Delete "/v1/backups/{name}": Nothing => Nothing,
    status: 204,
    success: "The backup is removed.",
}

endpoint! {
    /// Restores files from a backup.
    pub struct RestoreBackup;
    Post "/v1/backup-restore": Json<api::BackupRestore> => Lines<api::BackupRestoreLine>,
    max_json_bytes: 16 << 10,
    example: r#"{"target": "nas:/mnt/usb", "secrets": {"password": "..."}}"#,
    success: "Progress and failures, one on each line, and then the result.",
}

endpoint! {
    /// Checks the form of a backup's target, without connecting to it.
    pub struct CheckBackupTarget;
    Post "/v1/backup-target": Json<api::BackupTarget> => Nothing,
    status: 204,
    max_json_bytes: 16 << 10,
    example: r#"{"target": "nas:/mnt/usb"}"#,
    success: "It names a bucket, or a path on a member.",
}

endpoint! {
    /// Checks a new backup and tries its target, without adding it.
    ///
    /// Settings are refused as by `POST /v1/backups`. The check writes an empty file at the target, and deletes it.
    pub struct CheckNewBackup;
    Post "/v1/backup-check": Json<api::BackupProposal> => Json<api::BackupCheck>,
    max_json_bytes: 16 << 10,
    example: r#"{"name": "usb", "target": "nas:/mnt/usb"}"#,
    success: "What is at the target, or why it is unusable.",
}

endpoint! {
    /// Lists the snapshots in a backup's repository.
    ///
    /// If the repository cannot be read, the response is 424.
    pub struct ListBackupSnapshots;
    Post "/v1/backup-snapshots": Json<api::BackupSource> => Json<api::BackupSnapshots>,
    max_json_bytes: 16 << 10,
    example: r#"{"backup": "usb"}"#,
    success: "The snapshots, the newest first.",
}

endpoint! {
    /// Lists a folder in a snapshot of a backup.
    ///
    /// A folder that the snapshot lacks is empty. If the snapshot cannot be read, the response is 424.
    pub struct ListBackupFolder;
    Post "/v1/backup-snapshots/folder": Json<api::BackupFolderQuery> => Json<api::BackupFolder>,
    max_json_bytes: 16 << 10,
    example: r#"{"from": {"backup": "usb"}, "snapshot": "3fa85f64", "folder": "photos/"}"#,
    success: "A page of the folder's entries.",
}

endpoint! {
    /// Restores a snapshot of a backup, or one file or folder of it.
    pub struct RestoreBackupSnapshot;
    Post "/v1/backup-snapshots/restore": Json<api::BackupSnapshotRestore> => Lines<api::BackupRestoreEvent>,
    max_json_bytes: 16 << 10,
    example: r#"{"from": {"backup": "usb"}, "path": "photos", "dry_run": true}"#,
    success: "The plan, progress and failures, one on each line, and then the result.",
}

endpoint! {
    /// Lists the alerts.
    pub struct ListAlerts;
    Get "/v1/alerts": Nothing => Json<api::Alerts>,
    success: "The alerts and their states.",
}

endpoint! {
    /// Adds an alert.
    pub struct AddAlert;
    Post "/v1/alerts": Json<api::NewAlert> => Json<api::AlertInfo>,
    max_json_bytes: 16 << 10,
    example: r#"{"url": "https://ntfy.example.org/topic"}"#,
    success: "The new alert.",
}

endpoint! {
    /// Adds an alert that is sent by e-mail.
    ///
    /// It is listed, tested and removed like any other alert.
    pub struct AddEmailAlert;
    Post "/v1/email-alerts": Json<api::NewEmailAlert> => Json<api::AlertInfo>,
    max_json_bytes: 16 << 10,
    example: r#"{"to": "anna@example.org", "server": "smtp.example.org", "password": "app password"}"#,
    success: "The new alert.",
}

endpoint! {
    /// Sends a test message to an alert.
    ///
    /// If the alert's server does not accept the message, the response is 424.
    #[derive(Default)]
    pub struct TestAlert {
        /// The alert's `id`.
        pub id: String,
    }
    Post "/v1/alerts/{id}": Nothing => Nothing,
    status: 204,
    success: "The server accepted the message.",
}

endpoint! {
    /// Removes an alert.
    #[derive(Default)]
    pub struct RemoveAlert {
        /// The alert's `id`.
        pub id: String,
    }
    Delete "/v1/alerts/{id}": Nothing => Nothing,
    status: 204,
    success: "The alert is removed.",
}

endpoint! {
    /// Stops announcing the mass deletions of a key.
    #[derive(Default)]
    pub struct MuteKey {
        /// The key's id, or `root` for the API token.
        pub id: String,
    }
    Put "/v1/muted-keys/{id}": Nothing => Nothing,
    status: 204,
    success: "The key is muted.",
}

endpoint! {
    /// Announces the mass deletions of a key again.
    #[derive(Default)]
    pub struct UnmuteKey {
        /// The key's id, or `root` for the API token.
        pub id: String,
    }
    Delete "/v1/muted-keys/{id}": Nothing => Nothing,
    status: 204,
    success: "The key is no longer muted.",
}
