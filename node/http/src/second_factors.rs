//! Handlers for the second factor of a user's sign-in.

use kepler_api as api;
use kepler_api::endpoint::{
    CreateSecondFactorSeed, CreateSecondFactorSession, DisableSecondFactor, EnableSecondFactor,
    ListSecondFactors, RemoveSecondFactor,
};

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
