//! The shapes of recovery after lost or restored databases.

use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most holds that a node reports.
pub const MAX_HOLDS: usize = 64;

/// The copies and shards on a node that no file names, and that are kept until an operator releases them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Unclaimed {
    /// How many there are.
    #[n(0)]
    pub chunks: u64,
    /// Their bytes.
    #[n(1)]
    pub bytes: u64,
    /// Whether the node has yet to find out which chunks these are, so that the figures may be too low.
    #[n(2)]
    pub counting: bool,
    /// The holds that keep them, or will; at most [`MAX_HOLDS`]. Sent between nodes only.
    #[n(3)]
    #[serde(skip)]
    pub holds: Vec<Dot>,
}

/// `GET /v1/cluster/release`: what a release would give up. `POST`: what it has given up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Release {
    /// The copies and shards on all members that no file names.
    pub chunks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Identifies these chunks. `POST` takes it as its parameter `plan`, and is refused if they have changed.
    pub plan: String,
    /// Whether this request has released them.
    pub released: bool,
    /// Why a release would be refused now. The figures may then be too low.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// Where a node stands in the roster, by its own account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Standing {
    /// The number of the roster that it holds; 0 without one.
    #[n(0)]
    pub roster: u64,
    /// Whether that roster names its present database.
    #[n(1)]
    pub is_registered: bool,
    /// The members that it takes for lost, if they leave no majority.
    #[n(2)]
    pub lost: Vec<NodeId>,
    /// Why it is not ready.
    #[n(3)]
    pub waiting_for: Option<String>,
}
