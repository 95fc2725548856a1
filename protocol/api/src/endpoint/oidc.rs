//! Operations on signing in through an OpenID Connect provider.

use super::{Audience, Json, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Shows the OpenID Connect provider, and who has connected it.
    ///
    /// This needs a user's signed-in device, or the `admin` permission on `/`.
    pub struct GetOidc;
    Get "/v1/oidc": Nothing => Json<api::OidcStatus>,
    success: "The provider, without its secret.",
}

endpoint! {
    /// Sets the provider, after checking its discovery document and its keys.
    ///
    /// This needs the `admin` permission on `/`. A new issuer ends all connections.
    pub struct SetOidc;
    Put "/v1/oidc": Json<api::NewOidcProvider> => Json<api::OidcStatus>,
    max_json_bytes: 4 << 10,
    example: r#"{"issuer": "https://auth.example.org", "client_id": "kepler", "client_secret": "..."}"#,
    success: "The new provider.",
}

endpoint! {
    /// Removes the provider, and ends all connections.
    ///
    /// This needs the `admin` permission on `/`. Devices stay signed in.
    pub struct RemoveOidc;
    Delete "/v1/oidc": Nothing => Nothing,
    status: 204,
    success: "Only passwords sign in.",
}

endpoint! {
    /// Tells the sign-in page whether to offer a provider.
    pub struct GetOidcOffer;
    Get "/v1/oidc/offer": Nothing => Json<api::OidcOffer>,
    audience: Audience::Public,
    success: "The provider's name, if there is one.",
}

endpoint! {
    /// Begins a sign-in through the provider.
    #[derive(Default)]
    pub struct BeginOidcSession {
        /// Whether the provider must ask who is there, even if the browser is signed in at the provider.
        pub fresh: bool,
    }
    Post "/v1/oidc/sign-in": Nothing => Json<api::OidcDeparture>,
    audience: Audience::Public,
    success: "Where the browser goes.",
}

endpoint! {
    /// Finishes a sign-in through the provider.
    pub struct CreateOidcSession;
    Post "/v1/oidc/session": Json<api::OidcReturn> => Json<api::Token>,
    audience: Audience::Public,
    max_json_bytes: 16 << 10,
    example: r#"{"ticket": "...", "code": "...", "state": "...", "device": "laptop"}"#,
    success: "The token of a new device key.",
}

endpoint! {
    /// Begins to connect the caller's user to an account at the provider.
    pub struct BeginOidcConnection;
    Post "/v1/oidc/connect": Json<api::NewOidcConnection> => Json<api::OidcDeparture>,
    max_json_bytes: 4 << 10,
    example: r#"{"password": "...", "otp": "123456"}"#,
    success: "Where the browser goes.",
}

endpoint! {
    /// Finishes the connection, on the device that began it.
    pub struct SetOidcConnection;
    Put "/v1/oidc/connection": Json<api::OidcReturn> => Nothing,
    max_json_bytes: 16 << 10,
    example: r#"{"ticket": "...", "code": "...", "state": "..."}"#,
    status: 204,
    success: "That account signs the user in.",
}

endpoint! {
    /// Ends the connection of the caller's user.
    pub struct RemoveOidcConnection;
    Delete "/v1/oidc/connection": Nothing => Nothing,
    status: 204,
    success: "The provider no longer signs the user in.",
}
