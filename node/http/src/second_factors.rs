//! Handlers for the second factor of a user's sign-in.

use kepler_api as api;
use kepler_api::endpoint::{
    CreateSecondFactorSeed, CreateSecondFactorSession, DisableSecondFactor, EnableSecondFactor,
    ListSecondFactors, RemoveSecondFactor,
};
use kepler_records::second_factor::CodeRefusal;
use kepler_service::SecondFactorError;
use warp::http::{StatusCode, header};

use crate::Call;
use crate::error::Failure;
use crate::users::{create_session, refuse_password};

pub(crate) async fn sign_in(
    call: Call,
    _: CreateSecondFactorSession,
    new: api::SecondFactorSession,
) -> Result<api::Token, Failure> {
    create_session(call, new.session, Some(new.otp)).await
}

pub(crate) async fn list(call: Call, _: ListSecondFactors) -> Result<api::SecondFactors, Failure> {
    Ok(call.services.second_factors().await?)
}

pub(crate) async fn seed(call: Call, _: CreateSecondFactorSeed) -> Result<api::SecondFactorSeed, Failure> {
    Ok(call.services.draw_seed().await?)
}

pub(crate) async fn enable(
    call: Call,
    _: EnableSecondFactor,
    new: api::NewSecondFactor,
) -> Result<api::RecoveryCodes, Failure> {
    call.services.enable_second_factor(new).await.map_err(refuse_password)
}

pub(crate) async fn disable(
    call: Call,
    _: DisableSecondFactor,
    proof: api::SecondFactorProof,
) -> Result<(), Failure> {
    call.services.disable_second_factor(proof).await.map_err(refuse_password)
}

pub(crate) async fn remove(call: Call, params: RemoveSecondFactor) -> Result<(), Failure> {
    Ok(call.services.remove_second_factor(&params.name).await?)
}

/// The response to `error`. `refuse` gives a missing or wrong code its status.
pub(crate) fn failure(error: &SecondFactorError, refuse: fn(&str) -> Failure) -> Failure {
    let detail = error.to_string();
    match error {
        SecondFactorError::CodeRequired => refuse(&detail).of_kind(api::CODE_REQUIRED),
        SecondFactorError::Refused(CodeRefusal::Wrong) => refuse(&detail).of_kind("wrong-code"),
        SecondFactorError::Refused(CodeRefusal::Used) => refuse(&detail).of_kind("code-used"),
        SecondFactorError::Refused(CodeRefusal::ClockOff(_)) => refuse(&detail).of_kind("clock-off"),
        SecondFactorError::Refused(CodeRefusal::Wait(wait)) => {
            let seconds = wait.as_millis().div_ceil(1000).to_string();
            Failure::new(StatusCode::TOO_MANY_REQUESTS, "too-many-codes", detail)
                .with_header(header::RETRY_AFTER, &seconds)
        }
        SecondFactorError::RecoveryNeedsMajority => {
            Failure::new(StatusCode::SERVICE_UNAVAILABLE, "recovery-needs-majority", detail)
        }
        SecondFactorError::Lost => Failure::new(StatusCode::CONFLICT, "second-factor-lost", detail),
        SecondFactorError::AlreadyOn => Failure::new(StatusCode::CONFLICT, "second-factor-on", detail),
        SecondFactorError::MalformedSeed => Failure::bad_parameter(detail),
    }
}
