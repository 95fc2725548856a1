//! The shapes of share links, beyond what they have in common with keys.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most files and folders in one link.
pub const MAX_SHARED: usize = 500;

/// `POST /v1/shares`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareChange {
    /// When the link expires, in seconds from now; by default never.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_in_secs: Option<u64>,
}
