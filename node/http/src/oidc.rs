//! Handlers for signing in through an OpenID Connect provider.

use kepler_api as api;
use kepler_api::endpoint::{
    BeginOidcConnection, BeginOidcSession, CreateOidcSession, GetOidc, GetOidcOffer, RemoveOidc,
    RemoveOidcConnection, SetOidc, SetOidcConnection,
};
use kepler_service::{OidcError, VisitRefusal};
use warp::http::StatusCode;

use crate::Call;
use crate::error::Failure;
use crate::guard::Arrival;
use crate::users::refuse_password;

/// The page of the web UI to which the provider sends the browser back.
const RETURN_PATH: &str = "/account";

pub(crate) async fn get(call: Call, _: GetOidc) -> Result<api::OidcStatus, Failure> {
    let mut status = call.services.oidc_status().await?;
    status.redirect_url = redirect_url(&call).ok();
    Ok(status)
}

pub(crate) async fn set(
    call: Call,
    _: SetOidc,
    new: api::NewOidcProvider,
) -> Result<api::OidcStatus, Failure> {
    let operator = call.services.operator().await?;
    redirect_url(&call)?;
    operator.set_oidc_provider(new).await?;
    get(call, GetOidc).await
}

pub(crate) async fn remove(call: Call, _: RemoveOidc) -> Result<(), Failure> {
    Ok(call.services.operator().await?.remove_oidc_provider().await?)
}

pub(crate) async fn offer(call: Call, _: GetOidcOffer) -> Result<api::OidcOffer, Failure> {
    let mut offer = api::OidcOffer {
        provider: call.shared.services.keys.oidc_visits.provider_name().await?,
        ..api::OidcOffer::default()
    };
    if offer.provider.is_some() {
        offer.origin = call.shared.config.link_url().map(|url| url.to_string());
    }
    Ok(offer)
}

pub(crate) async fn begin_sign_in(
    call: Call,
    BeginOidcSession { fresh }: BeginOidcSession,
) -> Result<api::OidcDeparture, Failure> {
    let Arrival { client, is_at_home, .. } = call.arrival;
    let redirect_url = redirect_url(&call)?;
    Ok(call.shared.services.keys.oidc_visits.begin_sign_in(redirect_url, client, is_at_home, fresh).await?)
}

pub(crate) async fn sign_in(
    call: Call,
    _: CreateOidcSession,
    returned: api::OidcReturn,
) -> Result<api::Token, Failure> {
    let Arrival { client, is_at_home, is_by_local_name, .. } = call.arrival;
    let visits = &call.shared.services.keys.oidc_visits;
    Ok(api::Token { token: visits.sign_in(returned, client, is_at_home, is_by_local_name).await? })
}

pub(crate) async fn begin_connection(
    call: Call,
    _: BeginOidcConnection,
    new: api::NewOidcConnection,
) -> Result<api::OidcDeparture, Failure> {
    let redirect_url = redirect_url(&call)?;
    Ok(call.services.begin_oidc_connection(new, redirect_url).await?)
}

pub(crate) async fn connect(
    call: Call,
    _: SetOidcConnection,
    returned: api::OidcReturn,
) -> Result<(), Failure> {
    Ok(call.services.connect_oidc(returned).await?)
}

pub(crate) async fn disconnect(call: Call, _: RemoveOidcConnection) -> Result<(), Failure> {
    Ok(call.services.disconnect_oidc().await?)
}

/// It follows from the settings alone, so that no request can send a code elsewhere.
fn redirect_url(call: &Call) -> Result<String, Failure> {
    let origin = call.shared.config.link_url().ok_or_else(|| {
        let why = "a provider needs a fixed address to return to: turn https on, or set PUBLIC_URL on every machine";
        Failure::new(StatusCode::CONFLICT, "conflict", why)
    })?;
    Ok(format!("{origin}{RETURN_PATH}"))
}

impl From<OidcError> for Failure {
    fn from(error: OidcError) -> Self {
        let detail = error.to_string();
        match error {
            OidcError::NoProvider | OidcError::SecretLost | OidcError::Taken => {
                Self::new(StatusCode::CONFLICT, "conflict", detail)
            }
            // 401 would say that a device is signed out.
            OidcError::Ticket(_) => Self::forbidden(detail).of_kind("bad-ticket"),
            OidcError::StaleLogin(_) => Self::forbidden(detail).of_kind("stale-login"),
            OidcError::NotConnected => Self::forbidden(detail).of_kind("not-connected"),
            OidcError::Provider(_) | OidcError::Limit(VisitRefusal::Busy) => {
                Self::new(StatusCode::FAILED_DEPENDENCY, "target-failed", detail)
            }
            OidcError::Limit(VisitRefusal::TooManyAttempts(wait)) => Self::throttled(&detail, wait),
            OidcError::Password(error) => refuse_password(error),
            OidcError::Read(error) => error.into(),
            OidcError::Write(error) => error.into(),
        }
    }
}
