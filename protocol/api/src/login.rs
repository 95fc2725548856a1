//! What a saved login knows of its cluster: a certificate, and addresses as hints.

use kepler_types::identity::ClusterId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/login-certificate`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LoginCertificate {
    /// An Ed25519 raw public key (RFC 7250), in hexadecimal. A node serves it to a TLS client that offers the ALPN names
    /// `http/1.1` and `kepler-login/` followed by its last eight digits.
    pub public_key: String,
}

impl LoginCertificate {
    /// How every [`LoginCertificate::protocol`] begins.
    pub const PROTOCOL_PREFIX: &str = "kepler-login/";

    /// The ALPN name with which a client asks for it.
    pub fn protocol(&self) -> Vec<u8> {
        let digits = self.public_key.as_bytes();
        let last_digits = &digits[digits.len().saturating_sub(8)..];
        [Self::PROTOCOL_PREFIX.as_bytes(), last_digits].concat()
    }
}

/// `GET /v1/login`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LoginInfo {
    /// `HOST:PORT` of the members' HTTP ports, those of running members first.
    pub addresses: Vec<String>,
    /// Whether the node reaches a majority and knows where all members are. If not, keep earlier addresses too.
    pub is_complete: bool,
    /// The cluster's name in multicast DNS, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_name: Option<String>,
    /// The cluster's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// When the key ends, if it can only read because it was made while one of two machines was off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only_until: Option<UnixMillis>,
}
