//! Listing and restoring the snapshots of a backup. The types with secrets have no `Debug`, so that no log can show them.

use kepler_types::name::Name;
use kepler_types::shard::Redundancy;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{BackupSecrets, SkippedFile};

/// `POST /v1/backup-target`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupTarget {
    /// `s3:https://HOST/BUCKET/PREFIX` or `NODE:/PATH`.
    pub target: String,
}

impl BackupTarget {
    /// A request to check `target`.
    pub const fn new(target: String) -> Self {
        Self { target }
    }
}

/// The repository to read. A disk must be on the node that is asked.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupSource {
    /// The name of one of this cluster's backups, or with `secrets` a target.
    pub backup: String,
    /// What opens the repository at a target.
    pub secrets: Option<BackupSecrets>,
}

impl BackupSource {
    /// One of this cluster's backups. A target also needs `secrets`.
    pub const fn new(backup: String) -> Self {
        Self { backup, secrets: None }
    }
}

/// The answer to `POST /v1/backup-snapshots`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupSnapshots {
    /// The snapshots that clusters have written, the newest first.
    pub snapshots: Vec<ListedBackupSnapshot>,
    /// The short ids of snapshots whose files cannot be read.
    pub damaged: Vec<String>,
}

/// A snapshot in a repository.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ListedBackupSnapshot {
    /// Its short id.
    pub id: String,
    /// The time whose state it has.
    pub time: UnixMillis,
    /// The cluster that took it, which is restic's host.
    pub cluster: String,
    /// Whether that is this cluster.
    pub own: bool,
    /// Whether every file could be read when it was taken.
    pub complete: bool,
    /// Its files and links; 0 after a restic before 0.17 has changed it.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
}

/// `POST /v1/backup-snapshots/restore`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupSnapshotRestore {
    /// The repository.
    pub from: BackupSource,
    /// The first digits of a snapshot's id; the newest if absent.
    pub snapshot: Option<String>,
    /// Only this file or folder, and no users or settings.
    pub path: Option<Name>,
    /// The name that `path` gets, or else the folder for all files. No users or settings are restored then.
    pub to: Option<String>,
    /// Replace files that have other content now.
    #[serde(default)]
    pub replace: bool,
    /// Report what would happen, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

impl BackupSnapshotRestore {
    /// A restore of the whole newest snapshot.
    pub const fn new(from: BackupSource) -> Self {
        Self { from, snapshot: None, path: None, to: None, replace: false, dry_run: false }
    }
}

/// A line of the answer to `POST /v1/backup-snapshots/restore`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum BackupRestoreEvent {
    /// Sent once, before anything is changed.
    Plan(BackupRestorePlan),
    /// Sent twice a second.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Progress {
        /// Bytes of files.
        done: u64,
        /// Bytes of all files.
        total: u64,
    },
    /// In a dry run, a file that would be changed.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Change {
        /// Its name.
        name: Name,
        /// What would happen to it.
        action: BackupRestoreAction,
    },
    /// Something that an admin should know, and that is no failure.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Warning {
        /// What it is.
        text: String,
    },
    /// Something was not restored. The restore goes on.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Failed {
        /// Its name.
        name: String,
        /// Why.
        problem: String,
        /// The `reason` or `type` of the matching problem, for common causes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        #[schemars(with = "String")]
        code: Option<String>,
    },
    /// The last line of a restore that could not go on.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Stopped {
        /// Why.
        problem: String,
    },
    /// The last line of any other.
    Total(BackupRestored),
}

/// What a restore does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum BackupRestoreAction {
    /// Writes it under a free name.
    Create,
    /// Writes it in place of other content.
    Replace,
    /// Stores its lost chunks again.
    Repair,
}

/// What a restore is about to do.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupRestorePlan {
    /// The snapshot that it reads.
    pub snapshot: ListedBackupSnapshot,
    /// The selected files and links.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// The size of those that it may have to write, counted once.
    pub needed_bytes: u64,
    /// The size of files for which the cluster has room with `redundancy`; absent if that is unknown.
    pub free_bytes: Option<u64>,
    /// How the files will be stored.
    pub redundancy: Redundancy,
    /// The copies of a chunk that is not coded.
    pub copies: usize,
    /// Whether the restore sets that redundancy, because the backup's cluster had it.
    pub sets_redundancy: bool,
    /// Whether the users and settings that the cluster lacks are restored too.
    pub with_settings: bool,
    /// The number of users that come back. A user who was removed from this cluster does not.
    #[serde(default)]
    pub new_users: u64,
    /// Whether any key, quota, policy, setting of a bucket or sign-in provider comes back.
    #[serde(default)]
    pub has_new_settings: bool,
}

/// `POST /v1/backup-restore`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupRestore {
    /// An S3 target, or a disk of the node that is asked.
    pub target: String,
    /// What opens the repository.
    pub secrets: BackupSecrets,
    /// The first digits of a snapshot's id; the newest if absent.
    pub snapshot: Option<String>,
}

impl BackupRestore {
    /// A restore of the newest snapshot at `target`.
    pub const fn new(target: String, secrets: BackupSecrets) -> Self {
        Self { target, secrets, snapshot: None }
    }
}

/// A line of the answer to `POST /v1/backup-restore`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum BackupRestoreLine {
    /// Sent twice a second.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Progress {
        /// Bytes of files.
        done: u64,
        /// Bytes of all files.
        total: u64,
    },
    /// Something was not restored. The restore goes on.
    Failed(SkippedFile),
    /// The last line of a restore that could not go on.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Stopped {
        /// Why.
        problem: String,
    },
    /// The last line of any other.
    Total(BackupRestored),
}

/// What a restore from a backup has done.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupRestored {
    /// The snapshot's short id.
    pub snapshot: String,
    /// The time whose state it has.
    pub time: UnixMillis,
    /// Files and links that were written.
    pub restored: u64,
    /// Those that were there already.
    pub unchanged: u64,
    /// Keys, quotas, policies and settings of buckets that were written.
    pub settings: u64,
    /// The number of `failed` lines.
    pub failed: u64,
    /// How many of the `restored` files took the place of other content.
    #[serde(default)]
    pub replaced: u64,
    /// What is left for an admin to do.
    #[serde(default)]
    pub to_do: Vec<String>,
}

impl From<BackupRestore> for BackupSnapshotRestore {
    fn from(BackupRestore { target, secrets, snapshot }: BackupRestore) -> Self {
        let from = BackupSource { backup: target, secrets: Some(secrets) };
        Self { from, snapshot, path: None, to: None, replace: false, dry_run: false }
    }
}

impl From<BackupRestoreLine> for BackupRestoreEvent {
    fn from(line: BackupRestoreLine) -> Self {
        match line {
            BackupRestoreLine::Progress { done, total } => Self::Progress { done, total },
            BackupRestoreLine::Failed(SkippedFile { name, problem }) => {
                Self::Failed { name, problem, code: None }
            }
            BackupRestoreLine::Stopped { problem } => Self::Stopped { problem },
            BackupRestoreLine::Total(total) => Self::Total(total),
        }
    }
}

impl BackupRestoreEvent {
    /// The same as a line of `POST /v1/backup-restore`, if that has such lines.
    pub fn into_line(self) -> Option<BackupRestoreLine> {
        match self {
            Self::Progress { done, total } => Some(BackupRestoreLine::Progress { done, total }),
            Self::Failed { name, problem, .. } => {
                Some(BackupRestoreLine::Failed(SkippedFile { name, problem }))
            }
            Self::Stopped { problem } => Some(BackupRestoreLine::Stopped { problem }),
            Self::Total(total) => Some(BackupRestoreLine::Total(total)),
            Self::Plan(_) | Self::Change { .. } | Self::Warning { .. } => None,
        }
    }
}
