//! S3 credentials that an admin has chosen, so that an application keeps its settings.

use std::fmt;
use std::str::FromStr;

use kepler_types::access::{CallerId, Grant};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/credentials`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewCredentials {
    /// The access key of S3.
    #[schemars(with = "String")]
    pub access_key: ChosenId,
    /// The secret key of S3.
    #[schemars(with = "String")]
    pub secret_key: ChosenSecret,
    /// A label. The default is the access key.
    #[serde(default)]
    pub name: String,
    /// The key's permissions.
    pub grants: Vec<Grant>,
    /// When the key expires, in seconds from now; by default never.
    pub expires_in_secs: Option<u64>,
}

impl NewCredentials {
    /// Credentials that never expire.
    pub const fn new(access_key: ChosenId, secret_key: ChosenSecret, grants: Vec<Grant>) -> Self {
        Self { access_key, secret_key, name: String::new(), grants, expires_in_secs: None }
    }
}

/// Why a text cannot be chosen. It never repeats the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum InvalidCredentials {
    /// The access key is malformed.
    #[error(
        "an access key has 3 to 128 letters, digits and characters of _-.@+, and begins with a letter or digit"
    )]
    Id,
    /// The access key would name another caller.
    #[error("an access key cannot be root, anyone, or of the form of a generated id")]
    Reserved,
    /// The secret key is malformed.
    #[error("a secret key has 8 to 128 characters on one line")]
    Secret,
}

/// A chosen access key. It is never the id of another caller.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct ChosenId(String);

impl TryFrom<String> for ChosenId {
    type Error = InvalidCredentials;

    fn try_from(text: String) -> Result<Self, InvalidCredentials> {
        let is_valid = (3..=128).contains(&text.len())
            && text.starts_with(char::is_alphanumeric)
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.@+".contains(c));
        if !is_valid {
            return Err(InvalidCredentials::Id);
        }
        if text.parse::<CallerId>().is_ok() {
            return Err(InvalidCredentials::Reserved);
        }
        Ok(Self(text))
    }
}

impl FromStr for ChosenId {
    type Err = InvalidCredentials;

    fn from_str(text: &str) -> Result<Self, InvalidCredentials> {
        text.to_owned().try_into()
    }
}

impl fmt::Display for ChosenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A chosen secret key. `Debug` hides it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct ChosenSecret(String);

impl ChosenSecret {
    /// The secret itself.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for ChosenSecret {
    type Error = InvalidCredentials;

    fn try_from(text: String) -> Result<Self, InvalidCredentials> {
        let is_valid = (8..=128).contains(&text.chars().count()) && !text.contains(char::is_control);
        if is_valid { Ok(Self(text)) } else { Err(InvalidCredentials::Secret) }
    }
}

impl fmt::Debug for ChosenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ChosenSecret(hidden)")
    }
}
