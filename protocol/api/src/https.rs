//! Automatic https.

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT /v1/https`. It accepts the terms of service of the certificate authority (CA).
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnableHttps {
    /// The DNS name whose port 443 leads to a node.
    pub name: String,
    /// A contact address for the CA.
    pub email: Option<String>,
    /// The URL of the CA's ACME directory; that of Let's Encrypt if absent.
    pub directory: Option<String>,
    /// Certificates in PEM to trust at that URL, instead of the system's.
    pub directory_ca: Option<String>,
}

/// `GET /v1/https`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HttpsStatus {
    /// The DNS name; null while automatic https is off.
    pub name: Option<String>,
    /// When its certificate expires; null until there is one.
    pub expires: Option<UnixMillis>,
    /// The node that ordered the certificate.
    pub obtained_by: Option<NodeId>,
    /// When the next certificate is ordered.
    pub next_order: Option<UnixMillis>,
    /// Whether an order is about to begin or under way.
    pub is_ordering: bool,
    /// Why the last order failed.
    pub problem: Option<String>,
}
