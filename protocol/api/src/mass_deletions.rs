//! Many files that one key has deleted or overwritten in a short time.

use kepler_types::access::CallerId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/mass-deletions`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MassDeletions {
    /// The newest first.
    pub deletions: Vec<MassDeletion>,
}

/// The files that one key has deleted or overwritten in bulk within a day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MassDeletion {
    /// The key's id, `root` or `anyone`.
    pub key: CallerId,
    /// The person and the device in words, such as `anna (laptop)`.
    pub author: String,
    /// When it began.
    pub began_at: UnixMillis,
    /// When the key's previous mass deletion was undone, if it was.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub previous_undone_at: Option<UnixMillis>,
    /// One entry for each top-level folder, the one with the most files first.
    pub folders: Vec<AffectedFolder>,
}

/// The part of a mass deletion in one top-level folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AffectedFolder {
    /// The innermost folder that had all of these files; `/` for the whole store.
    pub folder: String,
    /// How many files were deleted or overwritten.
    pub files: u64,
    /// Whether any was deleted.
    pub has_deleted: bool,
    /// Whether any was overwritten.
    pub has_overwritten: bool,
    /// The `as_of` of a restore that undoes it, with the key as `by`.
    pub restore_to: UnixMillis,
    /// When history stops reaching back that far.
    pub undo_until: UnixMillis,
}
