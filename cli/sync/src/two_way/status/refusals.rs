//! Finds out whether the cluster has refused the login, or another server at its address, as in another home's network.
//!
//! Only a server that knows the cluster's id is a reason to advise a new login. Any other would get the user's password.

use anyhow::Error;
use kepler_requests::{Client, ErrorExt as _, Failure, knows_cluster_id};

use crate::two_way::state::{Home, Settings};

/// The cluster has another certificate than the login has pinned, or has reset its keys.
#[derive(Debug, thiserror::Error)]
#[error("the cluster no longer accepts this login")]
pub struct OutdatedLoginError;

#[derive(Debug, thiserror::Error)]
#[error("the server at {0} does not show that it belongs to your cluster")]
pub struct OtherServerError(String);

/// Rewords the error of a round if a server has refused `client`'s login. Its exit code stays.
pub async fn explain(mut error: Error, client: &Client, home: &Home) -> Error {
    let is_unreachable =
        matches!(error.failure(), Some(Failure::Unreachable { .. } | Failure::OutdatedLogin { .. }));
    // With TLS, a server that got the key has shown who it is.
    let is_plain = client.login().cluster.is_none() && client.nodes.scheme() == "http";
    let url = match client.stranger() {
        Some(url) if is_unreachable => url,
        _ if is_plain && error.status() == Some(401) => client.nodes.address(),
        _ => return error,
    };
    let Some(id) = Settings::load(home).ok().and_then(|settings| settings.cluster) else { return error };
    let unavailable = |text: &str| Error::new(Failure::Unavailable(text.to_owned()));
    match (knows_cluster_id(&url, &id).await, error.problem_mut()) {
        (Some(true), None) => unavailable("run `kepler login` again").context(OutdatedLoginError),
        (_, None) => unavailable("it got no key").context(OtherServerError(url)),
        (Some(false), Some(problem)) => {
            "it has refused the key".clone_into(&mut problem.detail);
            error.context(OtherServerError(url))
        }
        (_, Some(_)) => error,
    }
}

/// Makes an [`OutdatedLoginError`] of a refusal that is due to a key reset. A reset replaces the certificate only at its end,
/// and open connections outlast that.
pub fn note_key_reset(error: Error) -> Error {
    let is_reset = error.problem().is_some_and(|problem| problem.reason.as_deref() == Some("keys-reset"));
    if is_reset && !error.is::<OtherServerError>() { error.context(OutdatedLoginError) } else { error }
}
