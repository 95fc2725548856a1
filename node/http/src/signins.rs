//! Calls that exchange something else for a token: the one-time code of a sign-in link, or the password of a share link.

use kepler_api as api;
use kepler_service::{PasswordError, SignInError};
use kepler_types::access::KeyId;
use warp::http::{StatusCode, header};
use warp::reply::Response;

use crate::access::{key, unauthorized};
use crate::error::Failure;
use crate::keys::{MAX_JSON, check_lifetime};
use crate::{Call, json};

/// The largest body of a call without a token.
pub(crate) const MAX_PUBLIC_JSON: usize = 4 << 10;

/// `POST /v1/signins`
pub(crate) async fn create(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let new: api::NewSignIn = call.json(MAX_JSON, r#"{"name": "phone"}"#).await?;
    check_lifetime(new.expires_in_secs)?;
    json(&call.services.create_sign_in(new).await?)
}

/// `POST /v1/signins/redeem`
pub(crate) async fn redeem(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let api::RedeemSignIn { code } = call.json(MAX_PUBLIC_JSON, r#"{"code": "..."}"#).await?;
    json(&api::Token { token: call.shared.services.keys.redeem_sign_in(&code).await? })
}

/// `DELETE /v1/signins/{id}`
pub(crate) async fn cancel(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let id: KeyId = call.rest.parse().map_err(|error| Failure::not_found(format!("{error}")))?;
    call.services.cancel_sign_in(&id).await?;
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}

/// `POST /v1/unlock`
pub(crate) async fn unlock(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let example = r#"{"token": "ID.SECRET", "password": "..."}"#;
    let api::Unlock { token, password } = call.json(MAX_PUBLIC_JSON, example).await?;
    let (id, secret) = key(token.trim().as_bytes()).ok_or(PasswordError::UnknownLink)?;
    let secret = call.shared.services.keys.unlock(&id, &secret, &password).await?;
    json(&api::Token { token: format!("{id}.{secret}") })
}

impl From<SignInError> for Failure {
    fn from(error: SignInError) -> Self {
        match error {
            SignInError::Invalid => unauthorized(&error.to_string()),
            SignInError::NotOpen => Self::not_found(error.to_string()),
            SignInError::TooMany => Self::too_many(error.to_string()),
            SignInError::Write(error) => error.into(),
        }
    }
}

impl From<PasswordError> for Failure {
    fn from(error: PasswordError) -> Self {
        match error {
            PasswordError::UnknownLink | PasswordError::UnknownCode => unauthorized(&error.to_string()),
            PasswordError::Wrong | PasswordError::WrongUserOrPassword => {
                unauthorized(&error.to_string()).of_kind("wrong-password")
            }
            PasswordError::TooManyAttempts(wait) => {
                let seconds = wait.as_millis().div_ceil(1000).to_string();
                Self::too_many(format!("{error}: try again in {seconds} s"))
                    .with_header(header::RETRY_AFTER, &seconds)
            }
            PasswordError::Length => Self::bad_parameter(error.to_string()),
            PasswordError::Busy => Self::too_many(error.to_string()),
            PasswordError::Write(error) => error.into(),
            PasswordError::Read(error) => error.into(),
        }
    }
}
