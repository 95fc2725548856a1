//! Automatic https, and the dynamic DNS name that follows a live node.

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT /v1/https`. It accepts the terms of service of the certificate authority (CA).
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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

impl EnableHttps {
    /// A request for a certificate of Let's Encrypt for this DNS name.
    pub const fn new(name: String) -> Self {
        Self { name, email: None, directory: None, directory_ca: None }
    }
}

/// `GET /v1/https`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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
    /// The updates of dynamic DNS; null while they are off.
    #[serde(default)]
    pub follow: Option<FollowStatus>,
}

/// `PUT /v1/https/follow`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewFollow {
    /// The provider's update URL, which is kept secret. `{node}` stands for the id of the node that calls it.
    pub url: String,
    /// The nodes that the name may lead to, the preferred one first.
    pub nodes: Vec<NodeId>,
    /// How often the update is repeated unless the name is known to be right, from 5 minutes to 30 days. The default is an
    /// hour.
    pub every_secs: Option<u64>,
}

impl NewFollow {
    /// Hourly updates that lead the name to one of `nodes`.
    pub const fn new(url: String, nodes: Vec<NodeId>) -> Self {
        Self { url, nodes, every_secs: None }
    }
}

/// The state of dynamic DNS.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FollowStatus {
    /// The scheme, host and port of the update URL.
    pub provider: String,
    /// The nodes that the name may lead to, the preferred one first.
    pub nodes: Vec<NodeId>,
    /// How often the update is repeated unless the name is known to be right.
    pub every_secs: u64,
    /// The node whose update last succeeded.
    pub holder: Option<NodeId>,
    /// When that was.
    pub updated_at: Option<UnixMillis>,
    /// Whether the first update is still to come, or one is under way. False while there is a problem.
    pub is_updating: bool,
    /// Why the name is not being updated, or why the last update is in doubt.
    pub problem: Option<String>,
}
