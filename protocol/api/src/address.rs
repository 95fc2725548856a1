//! How a cluster is reached in the home network.

use std::net::Ipv4Addr;

use kepler_types::identity::ClusterId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/address`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AddressInfo {
    /// The cluster's id, once every member confirms it at `GET /healthz`.
    pub cluster_id: Option<ClusterId>,
    /// The address that leads to a running member in this home, such as `http://kepler-3f9a.local:3000`. There is none
    /// without `MDNS`, and none beside https or `PUBLIC_URL`.
    pub local_url: Option<String>,
    /// With `local_url`: the answering node by its IP address, for devices that do not resolve the name.
    pub numeric_url: Option<String>,
    /// The node's previous private address, if it has heard from no member since that changed.
    #[schemars(with = "Option<String>")]
    pub moved_from: Option<Ipv4Addr>,
}
