//! The client of an OpenID Connect provider: the authorization code flow with PKCE.
//!
//! Nothing is cached, so a provider can move its endpoints and replace its keys at any time.
//!
//! | module | owns |
//! | --- | --- |
//! | `address` | an issuer as people type it; which addresses are safe to call |
//! | `fetch` | one request, with limits on its time and its answer |
//! | `id_token` | the provider's keys, and verifying a token with them |

mod address;
mod fetch;
mod id_token;

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, Url};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use self::fetch::{Subject, fetch};
use self::id_token::{Expected, SigningKeys};
use crate::http;
use crate::quote::quote;

/// What form encoding escapes. RFC 6749 applies it to the name and the password of Basic authentication.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The `max_age` of a fresh login, in seconds. It obliges the provider to send `auth_time`. With 0, some providers ask for ever.
const FRESH_LOGIN_SECS: &str = "60";

const DISCOVERY: Subject = Subject {
    name: "discovery document",
    advice_if_missing: ". Check the issuer, which may need a path such as /realms/NAME. The guide's page on people lists them",
};

/// Why a provider cannot be used: one bounded line without the client secret.
#[derive(Debug)]
pub struct ProviderFailure(String);

impl fmt::Display for ProviderFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ProviderFailure {}

/// An issuer that is safe to call.
pub struct IssuerUrl(Url);

/// The account that an ID token describes.
pub struct ProviderAccount {
    /// The provider's id of the account.
    pub subject: String,
    /// The provider's name for it, which is only for display.
    pub name: Option<String>,
    /// When its holder last proved who they are, in Unix seconds, if the provider says so.
    pub authenticated_at: Option<u64>,
}

/// The values that tie a visit to the provider to its result.
#[derive(Clone, Copy)]
pub struct Authorization<'a> {
    pub client_id: &'a str,
    pub redirect_url: &'a str,
    pub state: &'a str,
    pub nonce: &'a str,
    pub verifier: &'a str,
}

/// A provider, as its discovery document describes it.
pub struct DiscoveredProvider {
    client: Client,
    /// As the provider writes it in its tokens.
    pub issuer: String,
    authorization_endpoint: Url,
    token_endpoint: Url,
    keys_url: Url,
    takes_secret_in_body: bool,
}

#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct TokenResponse {
    id_token: String,
}

impl DiscoveredProvider {
    /// Reads the discovery document.
    ///
    /// # Errors
    /// It cannot be read, is that of another issuer, or names an unsafe address.
    pub async fn discover(issuer: &IssuerUrl) -> Result<Self, ProviderFailure> {
        let client = http::client().map_err(|error| ProviderFailure(format!("{error:#}")))?;
        let request = client.get(issuer.discovery_url());
        let document: DiscoveryDocument = fetch(request, DISCOVERY, &[]).await?;
        if !issuer.is_named_by(&document.issuer) {
            let named = quote(&document.issuer);
            return Err(ProviderFailure(format!(
                "the provider says that its issuer is {named}, not {}",
                issuer.0
            )));
        }
        let methods = document.token_endpoint_auth_methods_supported.unwrap_or_default();
        let offers = |method: &str| methods.iter().any(|offered| offered == method);
        Ok(Self {
            client,
            authorization_endpoint: issuer.endpoint(&document.authorization_endpoint)?,
            token_endpoint: issuer.endpoint(&document.token_endpoint)?,
            keys_url: issuer.endpoint(&document.jwks_uri)?,
            takes_secret_in_body: offers("client_secret_post") && !offers("client_secret_basic"),
            issuer: document.issuer,
        })
    }

    /// Checks that the provider publishes a key for its tokens.
    ///
    /// # Errors
    /// Its keys cannot be read, or none is usable.
    pub async fn check_keys(&self) -> Result<(), ProviderFailure> {
        self.keys().await.map(drop)
    }

    /// Where the browser goes. With `asks_again`, the provider is asked not to reuse the session that the browser has there.
    pub fn authorization_url(&self, authorization: Authorization<'_>, asks_again: bool) -> String {
        let challenge = base64_simd::URL_SAFE_NO_PAD.encode_to_string(Sha256::digest(authorization.verifier));
        let mut url = self.authorization_endpoint.clone();
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("scope", "openid")
            .append_pair("client_id", authorization.client_id)
            .append_pair("redirect_uri", authorization.redirect_url)
            .append_pair("state", authorization.state)
            .append_pair("nonce", authorization.nonce)
            .append_pair("code_challenge", &challenge)
            .append_pair("code_challenge_method", "S256");
        if asks_again {
            url.query_pairs_mut().append_pair("prompt", "login").append_pair("max_age", FRESH_LOGIN_SECS);
        }
        url.into()
    }

    /// Exchanges a code for an ID token, and returns the account of that token.
    ///
    /// # Errors
    /// The provider refuses the code or the secret, or its token is not valid for this authorization.
    pub async fn redeem(
        &self,
        authorization: Authorization<'_>,
        client_secret: &str,
        code: &str,
    ) -> Result<ProviderAccount, ProviderFailure> {
        let Authorization { client_id, redirect_url, nonce, verifier, .. } = authorization;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_url),
            ("code_verifier", verifier),
        ];
        let [name, password] =
            [client_id, client_secret].map(|text| utf8_percent_encode(text, RESERVED).to_string());
        let mut request = self.client.post(self.token_endpoint.clone());
        if self.takes_secret_in_body {
            form.extend([("client_id", client_id), ("client_secret", client_secret)]);
        } else {
            request = request.basic_auth(&name, Some(&password));
        }
        let basic = base64_simd::STANDARD.encode_to_string(format!("{name}:{password}"));
        let secrets = [basic.as_str(), password.as_str(), client_secret];
        let token = fetch::<TokenResponse>(request.form(&form), Subject::named("token"), &secrets);
        let (token, keys) = futures::try_join!(token, self.keys())?;
        keys.verify(&token.id_token, Expected { issuer: &self.issuer, client_id, nonce })
    }

    async fn keys(&self) -> Result<SigningKeys, ProviderFailure> {
        SigningKeys::of(fetch(self.client.get(self.keys_url.clone()), Subject::named("keys"), &[]).await?)
    }
}
