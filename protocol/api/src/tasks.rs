//! The background tasks of each node.

use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/tasks`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Tasks {
    /// Each member, by id.
    pub nodes: Vec<NodeTasks>,
}

/// The background tasks of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NodeTasks {
    /// The member.
    pub node: NodeId,
    /// Whether it answered.
    pub answered: bool,
    /// Its tasks, by name.
    pub tasks: Vec<TaskStatus>,
}

/// A background task, since its node started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct TaskStatus {
    /// Its name, such as `history`.
    #[n(0)]
    pub name: String,
    /// What it does, in a few words.
    #[n(1)]
    pub purpose: String,
    /// Whether it works.
    #[n(2)]
    pub state: TaskState,
    /// When its last attempt began, RFC 3339.
    #[n(3)]
    pub last_attempt: Option<UnixMillis>,
    /// When an attempt last succeeded.
    #[n(4)]
    pub last_success: Option<UnixMillis>,
    /// The error of the last attempt that failed. A later success does not clear it.
    #[n(5)]
    pub last_error: Option<String>,
    /// When that attempt failed.
    #[n(6)]
    pub last_error_at: Option<UnixMillis>,
    /// The attempts that have failed since the last success.
    #[n(7)]
    pub failures: u32,
}

/// Whether a background task works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "kebab-case")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum TaskState {
    /// Its last attempt succeeded, or it has made none yet.
    #[default]
    #[n(0)]
    Ok,
    /// Its last attempt failed, which is not a problem yet.
    #[n(1)]
    Retrying,
    /// It keeps failing. This is a problem in health.
    #[n(2)]
    Failing,
    /// It should have finished an attempt by now. This is a problem in health.
    #[n(3)]
    Overdue,
}
