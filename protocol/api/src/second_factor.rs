//! The second factor of a user's sign-in. The types with secrets have no `Debug`, so that no log can show them.

use kepler_types::access::UserName;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NewSession;

/// The problem that asks a client to repeat its sign-in as a [`SecondFactorSession`].
pub const CODE_REQUIRED: &str = "code-required";

/// `POST /v1/sessions/second-factor`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SecondFactorSession {
    /// The sign-in that was answered with `code-required`.
    pub session: NewSession,
    /// The authenticator app's code, or a recovery code.
    pub otp: String,
}

impl SecondFactorSession {
    /// Adds a code to a sign-in.
    pub const fn new(session: NewSession, otp: String) -> Self {
        Self { session, otp }
    }
}

/// What an authenticator app computes its codes from.
#[derive(Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SecondFactorSeed {
    /// 160 bits in Base32.
    pub secret: String,
    /// The same as an `otpauth://` address, for a QR code.
    pub uri: String,
}

/// `POST /v1/second-factor/enable`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewSecondFactor {
    /// The password of the caller's user.
    pub password: String,
    /// From `POST /v1/second-factor/seed`.
    pub secret: String,
    /// The code that the authenticator app shows for it.
    pub otp: String,
}

impl NewSecondFactor {
    /// A request to ask for the codes of `secret` from now on.
    pub const fn new(password: String, secret: String, otp: String) -> Self {
        Self { password, secret, otp }
    }
}

/// The codes that take the place of a lost authenticator app.
#[derive(Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecoveryCodes {
    /// Each works once. They cannot be shown again.
    pub codes: Vec<String>,
}

/// `POST /v1/second-factor/disable`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SecondFactorProof {
    /// The password of the caller's user.
    pub password: String,
    /// The authenticator app's code, or a recovery code.
    pub otp: String,
}

impl SecondFactorProof {
    /// Both factors of the caller's user.
    pub const fn new(password: String, otp: String) -> Self {
        Self { password, otp }
    }
}

/// A second factor, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SecondFactorInfo {
    /// The user who has it.
    pub user: UserName,
    /// When it was turned on, RFC 3339.
    pub created_at: UnixMillis,
    /// The number of unused recovery codes.
    pub recovery_codes_left: usize,
}

/// `GET /v1/second-factors`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SecondFactors {
    /// By user. A user without a second factor is absent.
    pub factors: Vec<SecondFactorInfo>,
    /// Whether a reset of the keys removed the caller's own second factor, and they have not set up another since.
    #[serde(default)]
    pub removed_by_reset: bool,
}
