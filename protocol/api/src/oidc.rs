//! Signing in through an OpenID Connect provider. The types with secrets have no `Debug`, so that no log can show them.

use kepler_types::access::UserName;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/oidc/offer`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OidcOffer {
    /// The provider's host name, if there is a provider.
    pub provider: Option<String>,
    /// The only origin at which a browser can use it.
    pub origin: Option<String>,
}

/// `GET /v1/oidc`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OidcStatus {
    /// The provider's issuer, if there is a provider.
    pub issuer: Option<String>,
    /// The id under which the provider knows this cluster.
    pub client_id: Option<String>,
    /// The address to register at the provider, if this node has an https name or a `PUBLIC_URL`.
    pub redirect_url: Option<String>,
    /// By user. Only an admin sees those of others.
    pub connections: Vec<OidcConnection>,
}

/// An account at the provider that signs a user in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OidcConnection {
    /// The user who made it.
    pub user: UserName,
    /// The provider's id of the account.
    pub subject: String,
    /// The provider's name for the account, if it has sent one.
    pub name: Option<String>,
    /// When it was made, RFC 3339.
    pub connected_at: UnixMillis,
}

/// `PUT /v1/oidc`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewOidcProvider {
    /// The provider's issuer. It must use https, unless it is on loopback.
    pub issuer: String,
    /// The id under which the provider knows this cluster.
    pub client_id: String,
    /// It is stored encrypted, and never shown.
    pub client_secret: String,
}

impl NewOidcProvider {
    /// A provider, with the credentials that it has issued.
    pub const fn new(issuer: String, client_id: String, client_secret: String) -> Self {
        Self { issuer, client_id, client_secret }
    }
}

/// `POST /v1/oidc/connect`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewOidcConnection {
    /// The password of the caller's user.
    pub password: String,
    /// The code of their second factor, if they have one.
    pub otp: Option<String>,
}

impl NewOidcConnection {
    /// The credentials of the caller's user.
    pub const fn new(password: String, otp: Option<String>) -> Self {
        Self { password, otp }
    }
}

/// The start of a visit to the provider.
#[derive(Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OidcDeparture {
    /// Where the browser goes. The provider sends it back to the redirect address, with `code` and `state`.
    pub authorization_url: String,
    /// The browser keeps it until then. It is valid on every node for ten minutes.
    pub ticket: String,
}

/// `POST /v1/oidc/session` and `PUT /v1/oidc/connection`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OidcReturn {
    /// From the start of the visit.
    pub ticket: String,
    /// From the query of the redirect.
    pub code: String,
    /// From the query of the redirect.
    pub state: String,
    /// For a sign-in, the name of the new device.
    #[serde(default)]
    pub device: String,
}

impl OidcReturn {
    /// What the provider has sent back for a ticket.
    pub const fn new(ticket: String, code: String, state: String) -> Self {
        Self { ticket, code, state, device: String::new() }
    }
}
