//! Why history refuses a change.

use kepler_types::name::Name;

use super::object_version::{Mode, Protection, Retention};

/// A change that would destroy or unprotect something that must be kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryRefusal {
    /// Object lock protects the version.
    #[error("a version of {name} is {}", describe(protection))]
    Locked {
        name: Name,
        /// Its lock.
        protection: Protection,
    },
    /// The version was deleted, or its deletion has begun.
    #[error("this version of {0} has been deleted")]
    Removed(Name),
    /// A snapshot holds the version.
    #[error("the snapshot {snapshot} holds a version of {name}: delete the snapshot first")]
    InSnapshot {
        name: Name,
        /// The snapshot's folder and label.
        snapshot: String,
    },
    /// A running backup holds the version.
    #[error(
        "a running backup holds a version of {0}: wait for its end, or stop it with `kepler backup cancel`"
    )]
    InBackup(Name),
    /// A user may not purge what others wrote outside their home.
    #[error("someone else wrote a version of {0}: ask an admin to remove it")]
    WrittenByOthers(Name),
    /// Only a bucket with object lock has retentions and legal holds.
    #[error("object lock is not enabled for the bucket of {0}")]
    NoObjectLock(Name),
    /// Object lock cannot be turned off, and depends on versioning.
    #[error("object lock on {0} needs versioning to be enabled, and neither can be turned off afterwards")]
    LockNeedsVersioning(Name),
    /// A retention, or the default one, would be longer than this many days.
    #[error("a retention in this bucket, also its default one, can last at most {0} days")]
    RetentionTooLong(u32),
    /// The folder has a snapshot with this label.
    #[error("the snapshot {0} already exists")]
    SnapshotExists(String),
    /// The cluster has this many snapshots.
    #[error("the cluster has reached its limit of {0} snapshots: delete some first")]
    TooManySnapshots(usize),
    /// A key without admin permission has taken this many snapshots.
    #[error("a key without admin permission can have at most {0} snapshots: delete some, or ask an admin to")]
    TooManyOwnSnapshots(usize),
    /// A snapshot would stay behind under the folder's old name.
    #[error("the folder has the snapshot {0}: delete it first, or copy the folder instead")]
    HasSnapshots(String),
    /// A bucket is not empty while it has versions or delete markers.
    #[error("the bucket still has versions or delete markers of {0}")]
    HasVersions(Name),
    /// Other clients kept changing the same setting or file.
    #[error("other requests kept changing it: try again")]
    Contended,
}

fn describe(protection: &Protection) -> String {
    match protection.retention {
        Some(Retention { mode, until }) if !protection.legal_hold => {
            let mode = match mode {
                Mode::Governance => "governance",
                Mode::Compliance => "compliance",
            };
            format!("locked in {mode} mode until {}", until.to_seconds_string())
        }
        _ => "under a legal hold".to_owned(),
    }
}
