//! Warnings about a read that succeeded.

use std::sync::Arc;

use kepler_protocol::name::Name;
use serde::Serialize;

/// Receives the notices of a client; see [`Client::warning_on`](crate::Client::warning_on).
pub type Listener = Arc<dyn Fn(&Notice) + Send + Sync>;

/// Something that the user should know about a result.
#[derive(Clone, Debug, Serialize, thiserror::Error)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Notice {
    /// History does not have the file's exact state at the requested time.
    #[error("{name}: {problem}")]
    Inexact {
        name: Name,
        /// What is unknown.
        problem: String,
    },
    /// A chunk did not match its CID, and a second request brought the right bytes.
    #[error(
        "a part of {name} arrived damaged and was fetched again: if this repeats, run `kepler verify --all`"
    )]
    Refetched { name: Name },
    /// The login's file could not be updated.
    #[error("the current addresses of the cluster are not saved: {problem}")]
    UnsavedAddresses { problem: String },
    /// The node has answered from its own catalog.
    #[error(
        "the node cannot reach a majority of the cluster, so names and contents may be outdated; see `kepler status`"
    )]
    Outdated,
}
