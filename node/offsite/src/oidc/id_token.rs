//! Verifies an ID token with the provider's public keys (OpenID Connect Core, section 3.1.3.7).

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use kepler_types::wording::one_line;
use serde::Deserialize;
use serde_json::Value;

use super::{ProviderAccount, ProviderFailure};
use crate::quote::quote;

/// The most keys that are tried on one token.
const MAX_CANDIDATES: usize = 16;

const MAX_SUBJECT_BYTES: usize = 255;

const MAX_NAME_BYTES: usize = 100;

/// How far the provider's clock may be behind this node's.
const CLOCK_LEEWAY_SECS: u64 = 60;

const WRONG_ALGORITHM: &str = "has an unsupported signature: choose RS256 or ES256 at the provider";

/// Each key is read by itself, so that one of an unknown kind does no harm.
#[derive(Deserialize)]
pub(super) struct KeyDocument {
    #[serde(default)]
    keys: Vec<Value>,
}

/// What a token must say.
#[derive(Clone, Copy)]
pub(super) struct Expected<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    pub nonce: &'a str,
}

#[derive(Deserialize)]
struct Claims {
    sub: String,
    #[serde(default)]
    aud: Value,
    azp: Option<String>,
    nonce: Option<String>,
    // Providers differ in the types of these, which must not spoil a token.
    #[serde(default)]
    auth_time: Value,
    #[serde(default)]
    preferred_username: Value,
    #[serde(default)]
    email: Value,
    #[serde(default)]
    name: Value,
}

/// The public keys with which a provider signs, each with its id.
pub(super) struct SigningKeys(Vec<(Option<String>, DecodingKey)>);

impl SigningKeys {
    pub fn of(document: KeyDocument) -> Result<Self, ProviderFailure> {
        let read = |key: Value| {
            let jwk: Jwk = serde_json::from_value(key).ok()?;
            let key = DecodingKey::from_jwk(&jwk).ok()?;
            let is_for_encryption = jwk.common.public_key_use == Some(PublicKeyUse::Encryption);
            // An HMAC key also signs, so a published one would let a stranger forge tokens.
            (!is_for_encryption && key.family() != AlgorithmFamily::Hmac).then_some((jwk.common.key_id, key))
        };
        let keys: Vec<_> = document.keys.into_iter().filter_map(read).collect();
        if keys.is_empty() {
            let why = "the provider publishes no signing key: choose one there, for RS256 or ES256";
            return Err(ProviderFailure(why.to_owned()));
        }
        Ok(Self(keys))
    }

    /// The account of a valid token.
    pub fn verify(&self, token: &str, expected: Expected<'_>) -> Result<ProviderAccount, ProviderFailure> {
        let claims = self.decode(token, expected)?;
        let has_other_audiences = claims.aud.as_array().is_some_and(|audiences| audiences.len() > 1);
        if claims.azp.map_or(has_other_audiences, |party| party != expected.client_id) {
            return Err(refused("is for another client"));
        }
        if claims.nonce.as_deref() != Some(expected.nonce) {
            return Err(refused("has the nonce of another sign-in"));
        }
        if !(1..=MAX_SUBJECT_BYTES).contains(&claims.sub.len()) || claims.sub.contains(char::is_control) {
            return Err(refused("has no valid subject"));
        }
        let names = [&claims.preferred_username, &claims.email, &claims.name];
        let name = names.into_iter().filter_map(Value::as_str).find(|name| !name.trim().is_empty());
        Ok(ProviderAccount {
            name: name.map(|name| one_line(name, MAX_NAME_BYTES)),
            // Glewlwyd sends 0 if it does not know.
            authenticated_at: claims
                .auth_time
                .as_f64()
                .map(|seconds| seconds as u64)
                .filter(|&seconds| seconds > 0),
            subject: claims.sub,
        })
    }

    /// Checks the signature, the issuer, the audience and the expiry.
    fn decode(&self, token: &str, expected: Expected<'_>) -> Result<Claims, ProviderFailure> {
        // An encrypted token has five parts.
        if token.split('.').count() == 5 {
            return Err(refused("is encrypted: turn that off at the provider"));
        }
        let header = jsonwebtoken::decode_header(token).map_err(|_| refused(WRONG_ALGORITHM))?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(refused(WRONG_ALGORITHM));
        }
        let mut validation = Validation::new(header.alg);
        validation.leeway = CLOCK_LEEWAY_SECS;
        validation.set_issuer(&[expected.issuer]);
        validation.set_audience(&[expected.client_id]);
        validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);

        let candidates = self.0.iter().filter(|(id, key)| {
            let is_named = id.is_none() || header.kid.is_none() || *id == header.kid;
            is_named && key.family() == header.alg.family()
        });
        for (_, key) in candidates.take(MAX_CANDIDATES) {
            match jsonwebtoken::decode(token, key, &validation) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                Err(error) => return Err(invalid(&error)),
            }
        }
        Err(refused("has a signature that none of its keys has made"))
    }
}

fn invalid(error: &Error) -> ProviderFailure {
    match error.kind() {
        ErrorKind::InvalidIssuer => refused("names another issuer"),
        ErrorKind::InvalidAudience => refused("is for another client"),
        ErrorKind::ExpiredSignature => refused("has expired: check the clocks of both machines"),
        _ => refused(&format!("is malformed: {}", quote(&error.to_string()))),
    }
}

fn refused(why: &str) -> ProviderFailure {
    ProviderFailure(format!("the provider's ID token {why}"))
}
