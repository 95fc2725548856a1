//! What each of the three trees holds of a path. Clients store these types, so their serialized form must stay readable.

use kepler_types::chunk::ChunkId;
use serde::{Deserialize, Serialize};

/// What is compared. Times are not: they travel with a change of content or mode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// A regular file.
    File {
        /// Its root CID.
        cid: ChunkId,
        /// Bytes.
        size: u64,
    },
    /// A symbolic link with this target.
    Link(Vec<u8>),
    Folder,
}

impl Content {
    pub const fn is_empty_file(&self) -> bool {
        matches!(self, Self::File { size: 0, .. })
    }
}

/// A path on the disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Local {
    pub content: Content,
    /// Permission bits, on a system that has them.
    pub mode: Option<u32>,
    /// Metadata that changes whenever the content does.
    pub stamp: String,
    /// The CID that a scan computed, while the file is so new that it could change and keep its stamp.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub recent_cid: Option<ChunkId>,
    /// A fast checksum of the same bytes. While it matches, the CID need not be computed again.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub recent_checksum: Option<u64>,
    /// As [`EarlierSave::looks_torn`](crate::EarlierSave::looks_torn).
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub looks_torn: bool,
    /// What tells a folder from all others, and stays when it is renamed. Not every disk has that.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub folder_id: Option<String>,
    /// Whether the sync has made this folder for a download, and has not stored it since.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_implied: bool,
}

impl Local {
    /// A path of which nothing more is known.
    pub const fn new(content: Content, mode: Option<u32>, stamp: String) -> Self {
        Self {
            content,
            mode,
            stamp,
            recent_cid: None,
            recent_checksum: None,
            looks_torn: false,
            folder_id: None,
            is_implied: false,
        }
    }
}

/// The head of a name in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    pub content: Content,
    /// Permission bits, if they were stored.
    pub mode: Option<u32>,
    /// The modification time for a download, in RFC 3339.
    pub mtime: Option<String>,
    /// Whether that is only the time of the upload, since the writer recorded none.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_undated: bool,
    /// Version token.
    pub version: String,
    /// Whether concurrent versions survive beside it.
    pub has_conflicts: bool,
}

/// The last state that both sides had. Each side has its own mode, because a disk may not keep the stored one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    pub content: Content,
    pub version: String,
    pub local_mode: Option<u32>,
    pub remote_mode: Option<u32>,
    pub trust: Trust,
    /// The path that has `version` in its history, if the base was inherited in a folder's move.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub old_path: Option<String>,
    /// The store's folder in which `version` was written, if the synchronized folder itself was renamed since.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub old_folder: Option<String>,
    /// The [`Local::folder_id`] of the folder that was synchronized under this path.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub folder_id: Option<String>,
    /// The [`Local::stamp`] that the file had before it left the disk.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub last_stamp: String,
}

impl Base {
    pub fn of(remote: &Remote, local_mode: Option<u32>) -> Self {
        let Remote { content, mode, version, .. } = remote.clone();
        Self {
            content,
            version,
            local_mode,
            remote_mode: mode,
            trust: Trust::Confirmed,
            old_path: None,
            old_folder: None,
            last_stamp: String::new(),
            folder_id: None,
        }
    }

    pub const fn take_modes_of(&mut self, other: &Self) {
        self.local_mode = other.local_mode;
        self.remote_mode = other.remote_mode;
    }

    /// Whether both sides have a mode, and these differ.
    pub fn has_two_modes(&self) -> bool {
        self.local_mode.zip(self.remote_mode).is_some_and(|(local, remote)| local != remote)
    }

    /// Makes the modes of both sides count as changed.
    pub const fn forget_modes(&mut self) {
        self.local_mode = None;
        self.remote_mode = None;
    }
}

/// Whether the store's state of a name descends from the base. After a restore from a backup it may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trust {
    /// The store has not shown the base version since the last listing.
    Unchecked,
    /// The feed or history has shown it, or the user has accepted the store's state.
    Confirmed,
    /// History does not show that it ended.
    Doubted,
}
