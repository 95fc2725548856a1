//! What a client tells the planner beside the entries that differ.

use std::collections::BTreeSet;

use crate::entry::Entry;
use crate::quotas::FullQuotas;
use crate::trees::Content;

/// What the planner needs to know of the whole folder.
pub struct Folder<'a> {
    /// The files that have a base.
    pub files: u64,
    /// The files that were deleted within [`DELETION_WINDOW`](crate::DELETION_WINDOW), and have not come back.
    pub recent_deletions: u64,
    /// The same, together with the [young](Self::is_young) ones.
    pub recent_losses: u64,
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
    /// The [ids](crate::Local::folder_id) of the local folders that the store is moving, for this client or for another.
    pub moving: &'a BTreeSet<String>,
    /// The local files that have failed to be sent or may not be stored, and are [still unsent](Entry::is_unsent).
    pub unsent: &'a [Entry],
    /// The quotas that some of those files wait for, if they are known.
    pub full_quotas: Option<&'a FullQuotas>,
    /// The bytes that downloads may add to the disk before any file is deleted.
    pub disk_room: u64,
    /// The entries of the tasks that are under way.
    pub running: &'a [Entry],
    /// How many names in this folder both the store and the base have.
    pub names_left: &'a dyn Fn(&str) -> u64,
    /// What the store says of the [vanished](crate::vanished) files.
    pub departure: Departure,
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
