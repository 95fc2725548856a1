//! The shapes of what is more than a PUT: recipes, uploads in parts, and folders.

use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
pub use kepler_types::sums::MAX_PARTS;
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Durability;

/// `POST /v1/compose`: a file made from what is stored and from short texts; no byte of the former is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ComposeRequest {
    /// The name to write.
    pub to: Name,
    /// Its pieces in order, at most 1,000.
    pub pieces: Vec<ComposePiece>,
    /// Its MIME type; without one that of the first stored file.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// The durability level of the write.
    #[serde(default)]
    pub durability: Durability,
}

impl ComposeRequest {
    /// A request to write these pieces as the file `to`.
    pub fn new(to: Name, pieces: Vec<ComposePiece>) -> Self {
        Self {
            to,
            pieces,
            content_type: None,
            attributes: Attributes::default(),
            durability: Durability::default(),
        }
    }
}

/// The most pieces of a [`ComposeRequest`].
pub const MAX_PIECES: usize = 1_000;

/// A piece of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum ComposePiece {
    /// Part of a stored file.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Stored {
        /// Its name.
        from: Name,
        /// Token of the surviving version to read instead of the head.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        version: Option<String>,
        /// Where the part begins, in bytes.
        #[serde(default)]
        offset: u64,
        /// How many bytes it has; without it all that follow.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        length: Option<u64>,
    },
    /// A few bytes of UTF-8.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Text {
        /// The text.
        text: String,
    },
}

impl ComposePiece {
    /// `length` bytes of a stored file from `offset` on, or all that follow. Without a `version`, the head is read.
    pub const fn stored(from: Name, version: Option<String>, offset: u64, length: Option<u64>) -> Self {
        Self::Stored { from, version, offset, length }
    }

    /// A few bytes of UTF-8.
    pub const fn text(text: String) -> Self {
        Self::Text { text }
    }
}

/// `POST /v1/uploads`: a file that will come in parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewUpload {
    /// Its name, once it is complete.
    pub name: Name,
    /// Its MIME type.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// How many bytes it will have, if that is known: what a quota has no room for is refused before it is sent.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub size: Option<u64>,
}

impl NewUpload {
    /// An upload of unknown size.
    pub fn new(name: Name) -> Self {
        Self { name, content_type: None, attributes: Attributes::default(), size: None }
    }
}

/// An upload in parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Upload {
    /// Names it: 32 hex digits.
    pub id: String,
    /// The name that the file will have.
    pub name: Name,
    /// Its MIME type.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// When it began, RFC 3339. It is given up a week later.
    pub created_at: UnixMillis,
    /// The bytes of a part are a multiple of this, but for the last: then the file's CID is that of one put.
    pub part_bytes: u64,
    /// The parts that are there, where one upload was asked after.
    #[serde(default)]
    pub parts: Vec<UploadPart>,
    /// Whether it is complete.
    #[serde(default)]
    pub complete: bool,
}

/// A part of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct UploadPart {
    /// Its place, from 1.
    pub number: u32,
    /// Bytes.
    pub size: u64,
    /// Its CID, as if it were a file.
    pub cid: ChunkId,
    /// Version token, which changes when the part is replaced.
    #[serde(default)]
    pub version: String,
    /// When it was stored, RFC 3339.
    #[serde(default)]
    pub created_at: UnixMillis,
    /// Its checksums, if it was uploaded with any.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub sums: Option<Sums>,
}

/// `GET /v1/uploads`: those that are not complete, the first thousand by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Uploads {
    /// The uploads.
    pub uploads: Vec<Upload>,
}

/// `POST /v1/uploads/{id}/complete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CompleteRequest {
    /// How many parts there are: all from 1 to this one.
    pub parts: u32,
}

impl CompleteRequest {
    /// The completion of an upload with so many parts.
    pub const fn new(parts: u32) -> Self {
        Self { parts }
    }
}

/// `POST /v1/folders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewFolder {
    /// Its name, which ends in a slash.
    pub name: Name,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
}

impl NewFolder {
    /// A folder without attributes.
    pub fn new(name: Name) -> Self {
        Self { name, attributes: Attributes::default() }
    }
}

/// `POST /v1/folders/move` and `POST /v1/folders/copy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderRequest {
    /// The folder; ends in a slash.
    pub from: Name,
    /// Its new name; ends in a slash.
    pub to: Name,
    /// Whether its files replace those with the same names in `to`. Otherwise they fail.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub overwrite: bool,
    /// A `cursor` of `GET /v1/changes` from before the preview. Files in `to` that have changed since are not replaced.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub unchanged_since: Option<String>,
}

impl FolderRequest {
    /// A move or copy that replaces no file.
    pub const fn new(from: Name, to: Name) -> Self {
        Self { from, to, overwrite: false, unchanged_since: None }
    }
}

/// One line of the response to a folder operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum FolderLine {
    /// The first line of a delete with `unchanged_since`.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Started {
        /// The node's time. A restore with this `as_of`, and with the caller as `by`, undoes the delete.
        at: UnixMillis,
    },
    /// A name that stays, because it has changed after `unchanged_since`. The `total` does not count it.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Kept {
        /// The name.
        name: Name,
    },
    /// A name that a purge with `dry_run` has found.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Listed {
        /// The name.
        name: Name,
        /// The versions that would be destroyed. The count stops at 20,000.
        versions: u64,
    },
    /// How far it is; every half second.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Progress {
        /// Names that are done; in the purge of one file, versions.
        done: u64,
        /// Names that there were at the beginning.
        total: u64,
    },
    /// A name that stays as it was.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Failed {
        /// The name.
        name: Name,
        /// Why.
        problem: String,
        /// The `reason` or `type` of the matching problem, for common causes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        #[schemars(with = "String")]
        code: Option<String>,
    },
    /// The last line. If it is missing, repeat the request.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Total {
        /// Names that are done.
        done: u64,
        /// Names that are not.
        failed: u64,
    },
}
