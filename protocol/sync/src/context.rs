//! What a client tells the planner beside the entries that differ.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::trees::Content;

/// What the planner needs to know of the whole folder.
pub struct Folder<'a> {
    /// The files that have a base.
    pub files: u64,
    /// The files that were deleted within [`DELETION_WINDOW`](crate::DELETION_WINDOW), and have not come back.
    pub recent_deletions: u64,
    /// Whether a settled file has this content.
    pub has_settled: &'a dyn Fn(&Content) -> bool,
    /// Whether a file was created within [`DELETION_WINDOW`](crate::DELETION_WINDOW), as temporary files are.
    pub is_young: &'a dyn Fn(&str) -> bool,
    /// Whether the store has any name in this folder, or its marker.
    pub is_stored: &'a dyn Fn(&str) -> bool,
    /// Whether the store has a file or a link in this folder, at any depth.
    pub has_stored_files: &'a dyn Fn(&str) -> bool,
    /// Whether this folder may be moved as a whole. If that has failed, its files are moved one by one.
    pub may_move: &'a dyn Fn(&str) -> bool,
    /// The paths and sizes of the local files that are still being hashed.
    pub unhashed: &'a [(&'a str, u64)],
    /// As [`Scheduler::moving_folders`](crate::Scheduler::moving_folders).
    pub moving: &'a [&'a BTreeMap<String, Content>],
    /// How many names in this folder both the store and the base have.
    pub names_left: &'a dyn Fn(&str) -> u64,
    /// Whether the disk has this folder.
    pub is_on_disk: &'a dyn Fn(&str) -> bool,
    /// Whether the client keeps running, and so sees the first moment of a move.
    pub is_watched: bool,
    /// What the store says of the [vanished](crate::vanished) files.
    pub departure: Departure,
    /// The time since any fixed moment.
    pub now: Duration,
}

/// How files have left the store's folder. If that folder itself was renamed, the feed shows only deletes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Departure {
    /// They were deleted, or the folder is known to be still there.
    #[default]
    Ordinary,
    /// They were moved to the same paths below another folder.
    MovedOut,
    /// History does not say.
    Unknown,
}
