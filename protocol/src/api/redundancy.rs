//! The shapes of erasure coding: the cluster's redundancy, and a change of it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::shard::Redundancy;

/// `PUT /v1/cluster/redundancy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRedundancy {
    /// `copies`, `2+1`, `4+2` or `8+3`.
    pub redundancy: Redundancy,
}

/// `GET /v1/cluster/redundancy`, and the answer to a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RedundancyStatus {
    /// `copies`, `2+1`, `4+2` or `8+3`.
    pub redundancy: Redundancy,
}
