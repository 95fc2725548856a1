//! Locking a stolen machine out.

use std::collections::BTreeSet;

use kepler_types::node_id::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The steps of a lock-out, in their order. Each can be repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum LockOutStep {
    /// Changes nothing.
    #[default]
    Preview,
    /// The staying members accept a new cluster key, and only a new API token.
    Accept,
    /// They send with the new key.
    Send,
    /// The stolen machines are forgotten.
    Remove,
    /// The old cluster key ends. Reset the keys next.
    Retire,
    /// Admins and invitations work again.
    Finish,
}

/// `POST /v1/cluster/lock-out`
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LockOutRequest {
    /// The machines to lock out.
    pub stolen: BTreeSet<NodeId>,
    /// The members that are off, and get no new secrets.
    #[serde(default)]
    pub without: BTreeSet<NodeId>,
    /// Accepts the loss of the data that only the stolen machines held.
    #[serde(default)]
    pub lost: bool,
    /// Accepts a stolen machine that is no member any more.
    #[serde(default)]
    pub forgotten: bool,
    /// The step to run.
    #[serde(default)]
    pub step: LockOutStep,
    /// The preview's `identities`, which `accept` needs.
    #[serde(default)]
    pub identities: Vec<String>,
}

/// The answer to `POST /v1/cluster/lock-out`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LockOutProgress {
    /// The members that get the new secrets.
    pub staying: Vec<NodeId>,
    /// Their public identity keys, in hexadecimal.
    pub identities: Vec<String>,
    /// After `remove`: why a stolen machine is still on the roster. The other steps lock it out all the same.
    pub not_removed: Option<String>,
}
