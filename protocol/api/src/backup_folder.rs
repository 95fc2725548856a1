//! Browsing a snapshot of a backup.

use kepler_types::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::SkippedFile;
use crate::backup_restore::BackupSource;

/// `POST /v1/backup-snapshots/folder`
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupFolderQuery {
    /// The repository.
    pub from: BackupSource,
    /// The first digits of a snapshot's id.
    pub snapshot: String,
    /// The folder to list; the top one if absent.
    pub folder: Option<Name>,
    /// The `next` of the previous page.
    pub after: Option<Name>,
}

impl BackupFolderQuery {
    /// The first page of a snapshot's top folder.
    pub const fn new(from: BackupSource, snapshot: String) -> Self {
        Self { from, snapshot, folder: None, after: None }
    }
}

/// The answer to `POST /v1/backup-snapshots/folder`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupFolder {
    /// At most 1,000: the folders by name, and then the files.
    pub entries: Vec<BackupFolderEntry>,
    /// Pass as `after` to go on; null on the last page.
    pub next: Option<Name>,
    /// The first part of the snapshot that could not be read. Entries may be missing then.
    pub unreadable: Option<SkippedFile>,
}

/// A file, link or folder in a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupFolderEntry {
    /// Its whole path. That of a folder ends with a slash.
    pub name: Name,
    /// Bytes; 0 for a folder.
    pub size: u64,
    /// When the file was modified, RFC 3339. Null for a folder.
    pub modified: Option<String>,
}
