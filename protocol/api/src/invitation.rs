//! The shapes of invitations.

use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/invitations`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewInvitation {
    /// Seconds for which it is valid, at most a week; a day if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_secs: Option<u64>,
}

/// The answer to `POST /v1/invitations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CreatedInvitation {
    /// The string for `kepler join`. It is shown only once.
    pub invitation: String,
    /// When it ends.
    pub expires: UnixMillis,
    /// The members that it names, as `host:port`. The new machine must reach one of them.
    pub addresses: Vec<String>,
    /// All those addresses are private, so it works only inside their network.
    pub local_only: bool,
    /// What the new machine would bring.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub forecast: Option<crate::JoinForecast>,
}

/// The answer to `DELETE /v1/invitations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RevokedInvitations {
    /// How many were still open.
    pub revoked: u64,
}
