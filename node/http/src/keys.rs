//! Handlers that create, list and revoke keys, and report the caller's permissions.

use kepler_api::{Me, NewKey};
use kepler_base::config::Authority;
use kepler_base::interfaces;
use kepler_types::access::{Caller, KeyId};
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::error::Failure;
use crate::{Call, json};

/// The most bytes of a new key's JSON.
pub(crate) const MAX_JSON: usize = 64 << 10;

/// The longest that a key may be made for, in seconds: a hundred years.
const LONGEST: u64 = 100 * 366 * 86_400;

/// `GET /v1/me`
pub(crate) async fn me(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let (user, home_url) = (call.services.user().await?, home_url(&call));
    let public_url = call.shared.config.link_url().map(|url| url.to_string());
    let Caller { id, grants, knows_cluster } = call.caller;
    let automatic_https = call.shared.config.https.is_enabled();
    json(&Me { id, grants, knows_cluster, public_url, home_url, automatic_https, user })
}

/// The address that other devices at home can use, for a client on the node's own machine.
fn home_url(call: &Call) -> Option<String> {
    let config = &call.shared.config;
    let asked: Authority = call.headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
    let is_local = asked.host.is_loopback() && call.arrival.client.to_canonical().is_loopback();
    let bound = config.bound.filter(|_| is_local && call.caller.knows_cluster && config.tls.is_none())?;
    Some(format!("http://{}:{}", interfaces::private(bound.ip())?, bound.port()))
}

/// `GET` and `POST /v1/keys`
pub(crate) async fn keys(mut call: Call) -> Result<Response, Failure> {
    if call.method != Method::POST {
        let after = call.query(&["after"])?.parsed::<KeyId>("after", "the id of a key")?;
        return json(&call.services.keys(after).await?);
    }
    call.query(&[])?;
    let example = r#"{"name": "phone", "grants": [{"right": "read", "on": "photos/"}]}"#;
    let new: NewKey = call.json(MAX_JSON, example).await?;
    check_lifetime(new.expires_in_secs)?;
    json(&call.services.create_key(new).await?)
}

/// Checks the `expires_in_secs` of a new key.
pub(crate) fn check_lifetime(secs: Option<u64>) -> Result<(), Failure> {
    if secs.is_some_and(|secs| !(1..=LONGEST).contains(&secs)) {
        return Err(Failure::bad_parameter("expires_in_secs must be between 1 second and 100 years"));
    }
    Ok(())
}

/// `DELETE /v1/keys/{id}`
pub(crate) async fn revoke(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let id: KeyId = call.rest.parse().map_err(|error| Failure::not_found(format!("{error}")))?;
    call.services.revoke_key(&id).await?;
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}
