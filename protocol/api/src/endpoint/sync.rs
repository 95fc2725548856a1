//! Operations that two-way sync needs beside the change feed.

use kepler_types::name::Name;

use super::{Json, Nothing, endpoint};
use crate as api;

/// Enough for [`api::MAX_FILE_VERSIONS`] names of the greatest length, with escapes.
const MAX_VERSIONS_BYTES: usize = 2 << 20;

const VERSIONS_EXAMPLE: &str =
    r#"{"versions": [{"name": "photos/cat.jpg", "version": "node-a.00f3a1b2c3d4e5f6.12"}]}"#;

endpoint! {
    /// Tells whether a version of a file was superseded.
    ///
    /// This does not depend on history. A version that was lost, as when the nodes were restored from an old copy, is `unknown`.
    pub struct GetFate {
        /// The file's name.
        pub name: Name,
        /// The version: an ETag without the quotes.
        pub version: String,
    }
    Get "/v1/fate/{name}": Nothing => Json<api::VersionFate>,
    success: "What became of the version.",
}

endpoint! {
    /// Records that a user has approved deleting or emptying these versions.
    ///
    /// This needs the `write` permission on each file. An approval lasts 30 days.
    pub struct AddApprovals;
    Post "/v1/approvals": Json<api::FileVersions> => Nothing,
    max_json_bytes: MAX_VERSIONS_BYTES,
    example: VERSIONS_EXAMPLE,
    status: 204,
    success: "The approvals are stored.",
}

endpoint! {
    /// Finds out which of these versions a user has approved deleting or emptying.
    pub struct FindApprovals;
    Post "/v1/approvals/find": Json<api::FileVersions> => Json<api::FileVersions>,
    max_json_bytes: MAX_VERSIONS_BYTES,
    example: VERSIONS_EXAMPLE,
    success: "The approved versions, among those of files that the caller may read.",
}

endpoint! {
    /// Lists the two-way syncs that have reported their state.
    ///
    /// An admin sees all, a user's device those of the user, and any other key its own.
    pub struct ListSyncs;
    Get "/v1/syncs": Nothing => Json<api::Syncs>,
    success: "The syncs that the caller may see.",
}
