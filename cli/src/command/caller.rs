//! The permissions of the key in use, for commands whose result depends on them.
//!
//! A node answers a key as if the names that it may not read did not exist, and reports zero for the usage of the cluster.

use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::GetMe;
use kepler_requests::{Client, ErrorExt as _};

use super::keys::rights;

/// The caller, for explanations only. If the node does not tell, as one without keys, it has every permission.
pub async fn of(client: &Client) -> Caller {
    match client.call(GetMe).send().await {
        Ok(Me { id, grants, knows_cluster, .. }) => Caller { id, grants, knows_cluster },
        Err(_) => Caller::root(),
    }
}

/// Whether the caller may read every file. Only then does a node show counts and sizes of the cluster.
pub async fn reads_everything(client: &Client) -> bool {
    of(client).await.may_all(Right::Read, "")
}

/// If `error` refuses a key for its permissions, adds whose key it is and what it may do.
pub async fn explain_denial(client: &Client, mut error: anyhow::Error) -> anyhow::Error {
    if let Some(problem) = error.problem_mut()
        && problem.status == 403
        && let Ok(me) = client.call(GetMe).send().await
        && me.id.key().is_some_and(|id| problem.detail.starts_with(id.as_str()))
    {
        let owner = me.user.map(|user| format!(" belongs to {}, and", user.name)).unwrap_or_default();
        problem.detail += &format!("; this key{owner} may only {}", rights(&me.grants));
    }
    error
}
