//! The shapes of share links, beyond what they have in common with keys.

use std::collections::BTreeSet;

use kepler_types::access::KeyId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::KeyInfo;

/// The most files and folders in one link.
pub const MAX_SHARED: usize = 500;

/// `POST /v1/shares`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewShare {
    /// The folder that the selection is in; empty or `/` for the whole store.
    pub folder: String,
    /// The files and folders to share, relative to `folder`. Folders end in a slash.
    pub names: Vec<String>,
    /// A label for the link.
    #[serde(default)]
    pub name: String,
    /// When the link expires, in seconds from now; by default never.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_in_secs: Option<u64>,
    /// The password that the link asks for.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub password: Option<String>,
}

/// `PATCH /v1/shares/{id}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ShareChange {
    /// When the link expires, in seconds from now; by default never.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_in_secs: Option<u64>,
}

/// One page of `GET /v1/linked-names`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LinkedNames {
    /// The files and folders. A name can be on several pages, and a page can be empty although more follow.
    pub names: BTreeSet<Name>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<KeyId>,
}

/// One page of `GET /v1/ended-links`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct EndedLinks {
    /// The links, by id.
    pub links: Vec<EndedLink>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<KeyId>,
}

/// A share link that has ended with its file or folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct EndedLink {
    /// The link as it was listed while it worked.
    pub link: KeyInfo,
    /// The files and folders that it shared.
    pub targets: Vec<LinkTarget>,
}

/// A file or folder of an ended link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LinkTarget {
    /// The name under which it was shared.
    pub name: Name,
    /// What happened to it.
    pub fate: TargetFate,
    /// When that happened, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub ended_at: Option<UnixMillis>,
    /// Its present name, if it was moved, still exists, and the caller may list it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub moved_to: Option<Name>,
    /// Whether the caller can list something under `name` now. That may be another file.
    pub name_in_use: bool,
}

impl LinkTarget {
    /// A target of which only the name is known.
    pub const fn new(name: Name) -> Self {
        Self { name, fate: TargetFate::Unknown, ended_at: None, moved_to: None, name_in_use: false }
    }
}

/// What happened to a file or folder of an ended link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum TargetFate {
    /// It was moved or renamed.
    Moved,
    /// It was deleted.
    Deleted,
    /// Another file took its place.
    Replaced,
    /// It is still there. The link ended with another target.
    Unchanged,
    /// The history that the caller may see does not say.
    #[serde(other)]
    Unknown,
}
