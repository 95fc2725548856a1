//! The first run of a cluster, before it has a user.

use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/setup`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SetupState {
    /// Whether the answering node knows of a user. Without one, no password signs in.
    pub has_users: bool,
}

/// A one-time code that signs the owner of a new cluster in.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SetupCode {
    /// For `POST /v1/signins/redeem` on the same node.
    pub code: String,
    /// When the code expires, RFC 3339.
    pub expires: UnixMillis,
}

/// The link that signs a browser in with `code` and opens the first run. `origin` has no trailing slash.
pub fn setup_link(origin: &str, code: &str) -> String {
    format!("{origin}/settings/setup#signin={code}")
}

/// The name of the key that a setup link gives. A key with this name and every permission ends when an admin signs in.
pub const SETUP_KEY_NAME: &str = "browser (setup)";
