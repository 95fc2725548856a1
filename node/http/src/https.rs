//! Handlers for automatic https and dynamic DNS.

use kepler_api as api;
use kepler_api::endpoint::{DisableHttps, EnableHttps, GetHttps, RenewHttps, StartFollowing, StopFollowing};
use kepler_base::installation::settings_source;
use kepler_types::access::Right;
use warp::http::StatusCode;

use crate::Call;
use crate::error::Failure;

pub(crate) async fn get(call: Call, _: GetHttps) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.https().await?)
}

/// Refuses to turn https on where no CA can connect. Only an administrator is told how the node listens.
pub(crate) fn check_reachable(call: &Call) -> Result<(), Failure> {
    let is_closed = call.shared.config.bound.is_some_and(|bound| bound.ip().is_loopback());
    if is_closed && call.caller.may_all(Right::Admin, "") {
        let advice = api::SettingsSource::advice(Some(settings_source()), &["HTTP_BIND_ADDR=::"]);
        let detail = format!(
            "this node listens on its own machine only, so no CA can reach it: there, first {advice}. Without IPv6, \
             the address is `0.0.0.0`"
        );
        return Err(Failure::new(StatusCode::CONFLICT, "conflict", detail));
    }
    Ok(())
}

pub(crate) async fn enable(
    call: Call,
    _: EnableHttps,
    request: api::EnableHttps,
) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.enable_https(request).await?)
}

pub(crate) async fn renew(call: Call, _: RenewHttps) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.renew_https().await?)
}

pub(crate) async fn disable(call: Call, _: DisableHttps) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.disable_https().await?)
}

pub(crate) async fn follow(
    call: Call,
    _: StartFollowing,
    new: api::NewFollow,
) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.start_following(new).await?)
}

pub(crate) async fn unfollow(call: Call, _: StopFollowing) -> Result<api::HttpsStatus, Failure> {
    Ok(call.services.operator().await?.stop_following().await?)
}
