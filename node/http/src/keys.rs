//! Handlers that create, list and revoke keys, and report the caller's permissions.

use kepler_api::endpoint::{
    CreateCredentials, CreateKey, GetLogin, GetMe, IssueLoginCertificate, ListKeys, PreviewKeyReset,
    ResetKeys, RevokeKey,
};
use kepler_api::{
    CreatedKey, KeyResetOutcome, KeyResetPreview, KeyResetRequest, Keys, LoginCertificate, LoginInfo, Me,
    NewCredentials, NewKey,
};
use kepler_base::config::Authority;
use kepler_base::interfaces;
use kepler_service::{GuardedServices, WriteError};
use kepler_types::access::Caller;
use warp::http::header;

use crate::Call;
use crate::error::Failure;

/// The longest that a key may be made for, in seconds: a hundred years.
const LONGEST: u64 = 100 * 366 * 86_400;

pub(crate) async fn me(call: Call, _: GetMe) -> Result<Me, Failure> {
    let user = call.services.user().await?;
    let home_url = home_url(&call);
    let public_url = call.shared.config.link_url().map(|url| url.to_string());
    let Caller { id, grants, knows_cluster } = call.caller;
    let automatic_https = call.shared.config.https.is_enabled();
    Ok(Me { id, grants, knows_cluster, public_url, home_url, automatic_https, user })
}

/// The address that other devices at home can use, for a client on the node's own machine.
fn home_url(call: &Call) -> Option<String> {
    let config = &call.shared.config;
    let asked: Authority = call.headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
    let is_local = asked.host.is_loopback() && call.arrival.client.to_canonical().is_loopback();
    let bound = config.bound.filter(|_| is_local && call.caller.knows_cluster && config.tls.is_none())?;
    Some(format!("http://{}:{}", interfaces::private(bound.ip())?, bound.port()))
}

pub(crate) async fn login_certificate(
    call: Call,
    _: IssueLoginCertificate,
) -> Result<LoginCertificate, Failure> {
    Ok(call.shared.services.keys.secrets.issue_login_certificate().await?)
}

pub(crate) async fn login(call: Call, params: GetLogin) -> Result<LoginInfo, Failure> {
    let services = &call.shared.services;
    let key = params.key.as_ref().or(call.caller.id.key());
    let mut info = services.cluster.login_info();
    info.read_only_until = key.and_then(|id| services.keys.key_records.read_only_until(id));
    Ok(info)
}

pub(crate) async fn list(call: Call, params: ListKeys) -> Result<Keys, Failure> {
    Ok(call.services.keys(params.after).await?)
}

pub(crate) async fn create(call: Call, params: CreateKey, new: NewKey) -> Result<CreatedKey, Failure> {
    check_lifetime(new.expires_in_secs)?;
    Ok(key_maker(&call, params.home_only).create_key(new).await?)
}

pub(crate) async fn create_credentials(
    call: Call,
    _: CreateCredentials,
    new: NewCredentials,
) -> Result<CreatedKey, Failure> {
    check_lifetime(new.expires_in_secs)?;
    Ok(call.services.create_credentials(new).await?)
}

/// The services that create a key for another device. That device is given the public address, if there is one.
pub(crate) fn key_maker(call: &Call, is_home_only: bool) -> GuardedServices {
    let is_for_local_name = call.arrival.is_by_local_name && call.shared.config.link_url().is_none();
    call.services.with_home_only_keys(is_home_only || is_for_local_name)
}

/// Checks the `expires_in_secs` of a new key.
pub(crate) fn check_lifetime(secs: Option<u64>) -> Result<(), Failure> {
    if secs.is_some_and(|secs| !(1..=LONGEST).contains(&secs)) {
        return Err(Failure::bad_parameter("expires_in_secs must be between 1 second and 100 years"));
    }
    Ok(())
}

pub(crate) async fn revoke(call: Call, params: RevokeKey) -> Result<(), Failure> {
    match call.services.revoke_key(&params.id).await {
        Err(error @ WriteError::Unfinished { .. }) => Err(Failure::from(error).because("revoked-here-only")),
        revoked => Ok(revoked?),
    }
}

pub(crate) async fn preview_reset(call: Call, _: PreviewKeyReset) -> Result<KeyResetPreview, Failure> {
    Ok(call.services.preview_key_reset().await?)
}

pub(crate) async fn reset(
    call: Call,
    _: ResetKeys,
    request: KeyResetRequest,
) -> Result<KeyResetOutcome, Failure> {
    Ok(call.services.reset_keys(request.generation).await?)
}
