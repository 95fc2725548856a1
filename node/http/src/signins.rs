//! Calls that exchange something else for a token: the one-time code of a sign-in link, or the password of a share link.

use kepler_api as api;
use kepler_api::endpoint::{CancelSignIn, CreateSetupCode, CreateSignIn, GetSetup, RedeemSignIn, UnlockLink};
use kepler_service::{FirstRun, PasswordError, SignInError};

use crate::access::{key, unauthorized};
use crate::error::Failure;
use crate::keys::{check_lifetime, key_maker};
use crate::{Call, code_refusals};

pub(crate) async fn create(
    call: Call,
    params: CreateSignIn,
    new: api::NewSignIn,
) -> Result<api::CreatedSignIn, Failure> {
    check_lifetime(new.expires_in_secs)?;
    Ok(key_maker(&call, params.home_only).create_sign_in(new, call.arrival.is_at_home).await?)
}

pub(crate) async fn redeem(
    call: Call,
    _: RedeemSignIn,
    request: api::RedeemSignIn,
) -> Result<api::Token, Failure> {
    let services = &call.shared.services;
    let token = if FirstRun::is_setup_code(&request.code) {
        services.first_run.redeem(&request.code, call.arrival.is_by_local_name).await?
    } else {
        services.keys.sign_in_codes.redeem_sign_in(&request.code, call.arrival.is_at_home).await?
    };
    Ok(api::Token { token })
}

pub(crate) async fn setup_state(call: Call, _: GetSetup) -> Result<api::SetupState, Failure> {
    Ok(api::SetupState { has_users: call.shared.services.first_run.has_users().await? })
}

pub(crate) async fn create_setup_code(call: Call, _: CreateSetupCode) -> Result<api::SetupCode, Failure> {
    Ok(call.services.operator().await?.create_setup_code().await?)
}

pub(crate) async fn cancel(call: Call, params: CancelSignIn) -> Result<(), Failure> {
    Ok(call.services.cancel_sign_in(&params.id).await?)
}

pub(crate) async fn unlock(call: Call, _: UnlockLink, request: api::Unlock) -> Result<api::Token, Failure> {
    let (id, secret) = key(request.token.trim().as_bytes()).ok_or(PasswordError::UnknownLink)?;
    let secret = call.shared.services.keys.authenticator.unlock(&id, &secret, &request.password).await?;
    Ok(api::Token { token: format!("{id}.{secret}") })
}

impl From<SignInError> for Failure {
    fn from(error: SignInError) -> Self {
        match error {
            SignInError::Invalid | SignInError::InvalidSetup => unauthorized(&error.to_string()),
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
            PasswordError::TooManyAttempts(wait) => Self::throttled(&error.to_string(), wait),
            PasswordError::Length => Self::bad_parameter(error.to_string()).because("password-length"),
            PasswordError::Busy => Self::too_many(error.to_string()),
            PasswordError::SecondFactor(error) => code_refusals::failure(&error, unauthorized),
            PasswordError::Write(error) => error.into(),
            PasswordError::Read(error) => error.into(),
        }
    }
}
