//! The parts of a plan: steps in phases, and the question for the user.

use serde::{Deserialize, Serialize};

use crate::entry::Step;

/// Changes that are not carried out until the user has answered.
#[derive(Debug, PartialEq, Eq)]
pub struct Question {
    pub pause: Pause,
    /// The indexes of their entries. For deletions, the client calls `Entry::hold` on them, and for
    /// [`Pause::FolderGone`] it calls `Entry::hold_as_departed`. [`Pause::SharedFolder`] needs `Entry::hold_for_sharing`.
    pub held: Vec<usize>,
}

/// Why the user has to decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Pause {
    /// The store lacks versions that it had, and history does not show that they ended.
    Unexplained,
    /// The synchronized folder itself seems to be renamed in the store.
    FolderGone,
    /// Local files that would replace stored ones look damaged by a power cut.
    Torn,
    /// Too many files would be deleted or emptied.
    MassDeletion {
        /// On the disk.
        local: u64,
        /// In the store.
        remote: u64,
    },
    /// A shared folder would end, or get the files of another folder. The counts are 0 unless there is a mass deletion too.
    SharedFolder {
        /// The files to delete on the disk.
        local: u64,
        /// The files to delete in the store.
        remote: u64,
    },
}

/// A step for one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action {
    /// The entry's index.
    pub entry: usize,
    pub step: Step,
    /// When.
    pub phase: Phase,
    /// Whether it deletes or empties a file without the user's approval. A rename does not.
    pub is_loss: bool,
    /// Whether that loss counts towards `Folder::recent_deletions`.
    pub is_deletion: bool,
}

/// The order of steps. The [`Scheduler`](crate::Scheduler) has the exact rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Conflicts, history, and moves of whole folders.
    Prepare,
    /// Moves of files, and deletes of files that free a name, or room on the disk.
    Remove,
    /// Deletes of folders in the store that free a name.
    RemoveMarkers,
    /// Deletes of local folders that free a name, the innermost first.
    RemoveFolders,
    /// New local folders, the outermost first.
    MakeFolders,
    /// New folders in the store.
    MakeMarkers,
    /// Uploads and downloads.
    Transfer,
    /// The other deletes of files in the store.
    Discard,
    /// The other deletes of folders in the store.
    DiscardMarkers,
    /// The other deletes of local files.
    Trash,
    /// The other deletes of local folders, the innermost first.
    TrashFolders,
}

impl Phase {
    /// Whether its actions must run one after another.
    pub const fn is_sequential(self) -> bool {
        matches!(self, Self::RemoveFolders | Self::MakeFolders | Self::TrashFolders)
    }

    /// Whether its actions are local deletes that wait for downloads.
    pub const fn awaits_downloads(self) -> bool {
        matches!(self, Self::Trash | Self::TrashFolders)
    }
}
