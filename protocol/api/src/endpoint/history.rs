//! Operations on history: versions, the trash, restores, policies, snapshots and purges.

use kepler_types::name::Name;

use super::files::BAD_LIMIT;
use super::operation::CONSISTENCY;
use super::{Json, Lines, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Lists the current and earlier versions of a file.
    pub struct ListVersions {
        /// The file's name.
        pub name: Name,
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
        /// The most entries of the page, from 1 to 1000. The default is 1000.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
        /// Includes the versions that the file had under earlier names.
        pub follow: bool,
    }
    Get "/v1/versions/{name}": Nothing => Json<api::Versions>,
    success: "One page of versions.",
}

endpoint! {
    /// Lists deleted files.
    #[derive(Default)]
    pub struct ListTrash {
        /// Includes only the names that start with this.
        pub prefix: Option<String>,
        /// Groups names into `prefixes`, up to the first occurrence of this text after `prefix`.
        pub delimiter: Option<String>,
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
        /// The most entries of the page, from 1 to 1000. The default is 1000.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
    }
    Get "/v1/trash": Nothing => Json<api::Trash>,
    response_headers: &[CONSISTENCY],
    success: "One page of the deleted files that history still holds.",
}

endpoint! {
    /// Lists the folders that were renamed or moved in the last ten minutes.
    pub struct ListFolderMoves;
    Get "/v1/folder-moves": Nothing => Json<api::RecentFolderMoves>,
    success: "The moves of which the caller knows both names.",
}

endpoint! {
    /// Restores a file or a folder from history.
    pub struct RestoreFiles;
    Post "/v1/restore": Json<api::RestoreRequest> => Lines<api::RestoreLine>,
    example: r#"{"name": "photos/", "as_of": "2h ago", "dry_run": true}"#,
    success: "The changes and failures, one on each line, and then the `total`.",
}

endpoint! {
    /// Shows a folder's history policy.
    #[derive(Default)]
    pub struct GetHistoryPolicy {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
        /// Also resolves a snapshot's name, or a time such as `2026-03-01T12:00:00Z` or `2h ago`.
        pub as_of: Option<String>,
    }
    Get "/v1/history": Nothing => Json<api::FolderHistory>,
    success: "The policy that applies to the folder.",
}

endpoint! {
    /// Sets a folder's history policy.
    #[derive(Default)]
    pub struct SetHistoryPolicy {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
    }
    Put "/v1/history": Json<api::NewPolicy> => Json<api::FolderHistory>,
    example: r#"{"keep_secs": 2592000}"#,
    success: "The policy that now applies to the folder.",
}

endpoint! {
    /// Removes a folder's own history policy.
    #[derive(Default)]
    pub struct RemoveHistoryPolicy {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
    }
    Delete "/v1/history": Nothing => Nothing,
    status: 204,
    success: "The folder has no policy of its own.",
}

endpoint! {
    /// Shows the space that history takes.
    #[derive(Default)]
    pub struct GetHistoryUsage {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
        /// Also reports subfolders down to this depth.
        #[error = "the parameter depth is not a number of levels"]
        pub depth: Option<usize>,
    }
    Get "/v1/history/usage": Nothing => Json<api::HistoryUsages>,
    success: "The usage of each folder.",
}

endpoint! {
    /// Lists snapshots.
    #[derive(Default)]
    pub struct ListSnapshots {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
    }
    Get "/v1/snapshots": Nothing => Json<api::Snapshots>,
    success: "The complete and the incomplete snapshots that the caller may see.",
}

endpoint! {
    /// Creates a snapshot of a folder.
    pub struct CreateSnapshot;
    Post "/v1/snapshots": Json<api::NewSnapshot> => Json<api::SnapshotInfo>,
    example: r#"{"folder": "photos/", "name": "monday"}"#,
    success: "The new snapshot.",
}

endpoint! {
    /// Deletes a snapshot.
    #[derive(Default)]
    pub struct DeleteSnapshot {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
        /// The snapshot's name.
        pub name: String,
    }
    Delete "/v1/snapshots": Nothing => Nothing,
    status: 204,
    success: "The snapshot is deleted.",
}

endpoint! {
    /// Destroys versions for good.
    ///
    /// This needs the `admin` permission on the file or folder. A user who has just confirmed their password may purge
    /// their own history.
    pub struct PurgeVersions;
    Post "/v1/purge": Json<api::PurgeRequest> => Lines<api::FolderLine>,
    example: r#"{"name": "photos/", "scope": "trash"}"#,
    success: "Progress and failures, one on each line, and then the `total`.",
}

endpoint! {
    /// Lists the mass deletions and overwrites that can still be undone.
    ///
    /// A caller sees only the folders of which it may read everything.
    pub struct ListMassDeletions;
    Get "/v1/mass-deletions": Nothing => Json<api::MassDeletions>,
    success: "The deletions, without those of muted keys.",
}
