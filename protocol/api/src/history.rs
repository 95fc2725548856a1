//! The shapes of history: versions, the trash, restores, policies, snapshots and purges.

use std::time::Duration;

use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The unit of policies, lifecycle rules and default retentions.
pub const DAY: Duration = Duration::from_secs(86_400);

/// The longest time for which history is kept, in days.
pub const MAX_HISTORY_DAYS: u16 = 36_525;

/// A current or earlier version of a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HistoryVersion {
    /// The name.
    pub name: Name,
    /// Version token.
    pub version: String,
    /// Root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// MIME type, if the writer gave one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// When it was written, RFC 3339.
    pub created_at: UnixMillis,
    /// The caller that wrote it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub by: Option<CallerId>,
    /// Whether reads return it.
    pub head: bool,
    /// Whether it was written concurrently with the head, and has the same CID, type and attributes.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub duplicate: bool,
    /// How it ended; absent for the head, its duplicates and its conflicts.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub ended: Option<VersionEnd>,
}

/// How a version ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct VersionEnd {
    /// When, RFC 3339.
    pub at: UnixMillis,
    /// The caller that ended it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub by: Option<CallerId>,
    /// Why.
    pub reason: EndReason,
    /// The new name of a moved file, if the caller may read it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub moved_to: Option<Name>,
}

/// Why a version ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum EndReason {
    /// Another version was written.
    Replaced,
    /// The file was deleted.
    Deleted,
    /// The file got another name.
    Moved,
}

/// One page of `GET /v1/versions/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Versions {
    /// The name.
    pub name: Name,
    /// Its versions, newest first.
    pub versions: Vec<HistoryVersion>,
    /// Pass as `after` to continue; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<String>,
}

/// One page of `GET /v1/trash`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Trash {
    /// The last version of each deleted name, by name. A file whose folder was renamed since has its new name.
    pub files: Vec<HistoryVersion>,
    /// Common prefixes up to the delimiter, if one was given.
    #[serde(default)]
    pub prefixes: Vec<String>,
    /// Pass as `after` to continue; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<String>,
}

/// `GET /v1/folder-moves`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecentFolderMoves {
    /// Oldest first.
    pub moves: Vec<RecentFolderMove>,
}

/// A folder that has got another name. Its files may still be arriving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecentFolderMove {
    /// Identifies the move. A caller that sees only parts of the folder gets an entry for each, with the same id.
    pub id: String,
    /// The old name.
    pub from: Name,
    /// The new name.
    pub to: Name,
}

/// `POST /v1/restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RestoreRequest {
    /// A file, or a folder with its slash; `/` is the whole store.
    pub name: String,
    /// The version of a file to restore.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub version: Option<String>,
    /// A time or a snapshot's name. Without it, a file gets its previous version and a folder gets its trash back.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub as_of: Option<String>,
    /// Restore under this name instead. Nothing there is replaced or deleted.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub to: Option<Name>,
    /// Only report the changes.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub dry_run: bool,
    /// Resume after this name, from a `progress` line.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub after: Option<Name>,
    /// Take back only the changes that one actor made in a folder after `as_of`: a user's name, a key's name, or key ids with
    /// commas between them.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub by: Option<String>,
    /// With `by`: also delete the files that the actor has added.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub remove_added: bool,
    /// A `cursor` of `GET /v1/changes` from before the preview. Files that have changed since stay.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub unchanged_since: Option<String>,
}

/// One line of the answer to `POST /v1/restore`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum RestoreLine {
    /// The first line.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Started {
        /// The node's time. Restoring to it undoes this restore.
        at: UnixMillis,
        /// The request's `as_of` in a form that means the same later.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        as_of: Option<String>,
    },
    /// What happens to a name. Sent for a dry run and for a single file.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Change {
        /// What happens.
        action: RestoreAction,
        /// The name that changes.
        name: Name,
        /// The version that is restored or deleted.
        version: String,
        /// Its size in bytes.
        size: u64,
        /// In a folder, the caller that changed the name last.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        by: Option<CallerId>,
    },
    /// A name that stays, because it has changed after `unchanged_since`, or someone else has changed it after the actor `by`.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Kept {
        /// The name.
        name: Name,
    },
    /// Sent every half second.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Progress {
        /// Names examined.
        done: u64,
        /// Names to examine.
        total: u64,
        /// All names up to this one are done.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        after: Option<Name>,
        /// What happened to them.
        counts: RestoreCounts,
    },
    /// A name did not get the wanted state. It stays as it was, unless `older` is set.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Failed {
        /// The name.
        name: Name,
        /// Why.
        problem: String,
        /// It has an older version than the wanted one, and counts as `older` instead of `failed`.
        #[serde(skip_serializing_if = "std::ops::Not::not", default)]
        older: bool,
        /// The `reason` or `type` of the matching problem, for common causes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        #[schemars(with = "String")]
        code: Option<String>,
    },
    /// The last line if this node cannot continue. The request can be repeated.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Stopped {
        /// Why.
        problem: String,
        /// The `reason` or `type` of the matching problem, for common causes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        #[schemars(with = "String")]
        code: Option<String>,
    },
    /// The last line if all names were examined.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Total {
        /// What happened.
        counts: RestoreCounts,
    },
}

/// What a restore does with a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum RestoreAction {
    /// It exists again.
    Create,
    /// It gets its earlier content.
    Replace,
    /// It did not exist at that time.
    Delete,
}

/// Numbers of names, by what a restore did with them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RestoreCounts {
    /// Names that exist again.
    pub created: u64,
    /// Names that got their earlier content.
    pub replaced: u64,
    /// Names that were deleted.
    pub deleted: u64,
    /// Names that already were as wanted.
    pub unchanged: u64,
    /// Names that could not be restored.
    pub failed: u64,
    /// The size of the created and replaced files.
    pub bytes: u64,
    /// Names for which an older version stood in, because the one of that time was thinned out or purged; absent if none.
    #[serde(skip_serializing_if = "is_zero", default)]
    pub older: u64,
    /// Names with a `kept` line; absent if none.
    #[serde(skip_serializing_if = "is_zero", default)]
    pub kept: u64,
}

const fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl RestoreCounts {
    /// Counts a change of a file of `size` bytes.
    pub const fn count(&mut self, action: RestoreAction, size: u64) {
        let (names, bytes) = match action {
            RestoreAction::Create => (&mut self.created, size),
            RestoreAction::Replace => (&mut self.replaced, size),
            RestoreAction::Delete => (&mut self.deleted, 0),
        };
        *names += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

impl std::ops::Add for RestoreCounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            created: self.created.saturating_add(other.created),
            replaced: self.replaced.saturating_add(other.replaced),
            deleted: self.deleted.saturating_add(other.deleted),
            unchanged: self.unchanged.saturating_add(other.unchanged),
            failed: self.failed.saturating_add(other.failed),
            bytes: self.bytes.saturating_add(other.bytes),
            older: self.older.saturating_add(other.older),
            kept: self.kept.saturating_add(other.kept),
        }
    }
}

/// `GET /v1/history`: the policy that applies to a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderHistory {
    /// The folder; `/` is the whole store.
    pub folder: String,
    /// How long earlier versions are kept.
    pub keep_secs: u64,
    /// How long they are kept even if disks are full.
    pub min_secs: u64,
    /// The folder that the policy is set on; absent if none is set.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub set_on: Option<String>,
    /// The earliest time that can be asked for; absent if the cluster keeps no history.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub reaches_back_to: Option<UnixMillis>,
    /// What the parameter `as_of` means.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub as_of: Option<AsOf>,
    /// The subfolders whose history does not reach back to `as_of`, so that files may be missing there.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub incomplete: Vec<String>,
    /// Whether the node has no majority, and may have missed changes from before `as_of`.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub may_be_stale: bool,
}

/// A point in a folder's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AsOf {
    /// Pass as `as_of` to mean the same point later.
    pub token: String,
    /// The time, or when the snapshot was taken.
    pub time: UnixMillis,
    /// The snapshot's name, if it is one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub snapshot: Option<String>,
}

/// A name whose state at the time of a listing is not known exactly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Inexact {
    /// The name. It is listed with an older version, or not at all.
    pub name: Name,
    /// Why.
    pub problem: String,
}

/// `PUT /v1/history`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewPolicy {
    /// How long earlier versions are kept.
    pub keep_secs: u64,
    /// How long they are kept even if disks are full; by default two days, or `keep_secs` if that is less.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub min_secs: Option<u64>,
}

impl NewPolicy {
    /// A policy that keeps earlier versions for so long.
    pub const fn new(keep_secs: u64) -> Self {
        Self { keep_secs, min_secs: None }
    }
}

/// `GET /v1/history/usage`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HistoryUsages {
    /// The folder that was asked for, then its subfolders that have history, by name.
    pub folders: Vec<FolderUsage>,
}

/// The history in a folder and its subfolders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderUsage {
    /// The folder; `/` is the whole store.
    pub folder: String,
    /// Earlier versions.
    pub versions: u64,
    /// The bytes that they take beside the current files. Data that versions of one name share counts once.
    pub bytes: u64,
}

/// `POST /v1/snapshots`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewSnapshot {
    /// The folder; `/` is the whole store.
    pub folder: String,
    /// Its name, which must not read as a time; by default one is made from the time.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub name: Option<String>,
}

impl NewSnapshot {
    /// A snapshot of `folder` that is named after its time.
    pub const fn new(folder: String) -> Self {
        Self { folder, name: None }
    }
}

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SnapshotInfo {
    /// The folder; `/` is the whole store.
    pub folder: String,
    /// Its name, which can be given as `as_of`.
    pub name: String,
    /// When it was taken, RFC 3339.
    pub created_at: UnixMillis,
    /// The caller that took it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub by: Option<CallerId>,
}

/// `GET /v1/snapshots`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Snapshots {
    /// The snapshots on, above and below the folder, oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// Those that are being taken or were interrupted. They cannot be read, but block purges and moves like the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete: Vec<SnapshotInfo>,
}

/// `POST /v1/purge`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PurgeRequest {
    /// A file, or a folder with its slash; `/` is the whole store.
    pub name: String,
    /// Only this version of a file.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub version: Option<String>,
    /// Which versions are destroyed.
    #[serde(default)]
    pub scope: PurgeScope,
    /// A `cursor` of `GET /v1/changes` from before the preview. Names that have changed since keep all their versions.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub unchanged_since: Option<String>,
    /// Lists the names that would be purged, and changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

impl PurgeRequest {
    /// A purge of all versions of a file or folder.
    pub fn new(name: String) -> Self {
        Self { name, version: None, scope: PurgeScope::default(), unchanged_since: None, dry_run: false }
    }
}

/// Which versions a purge destroys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum PurgeScope {
    /// Current and earlier versions.
    #[default]
    All,
    /// Earlier versions and deleted files; current files stay.
    History,
    /// All versions of deleted files.
    Trash,
}
