//! The responses to a missing or refused code of a second factor.

use kepler_api as api;
use kepler_records::second_factor::CodeRefusal;
use kepler_service::SecondFactorError;
use warp::http::StatusCode;

use crate::error::Failure;

/// The response to `error`. `refuse` gives a missing or wrong code its status.
pub(crate) fn failure(error: &SecondFactorError, refuse: fn(&str) -> Failure) -> Failure {
    let detail = error.to_string();
    match error {
        SecondFactorError::CodeRequired => refuse(&detail).of_kind(api::CODE_REQUIRED),
        SecondFactorError::Refused(CodeRefusal::Wrong) => refuse(&detail).of_kind("wrong-code"),
        SecondFactorError::Refused(CodeRefusal::Used) => refuse(&detail).of_kind("code-used"),
        SecondFactorError::Refused(CodeRefusal::ClockOff(_)) => refuse(&detail).of_kind("clock-off"),
        SecondFactorError::Refused(CodeRefusal::Wait(wait)) => {
            Failure::new(StatusCode::TOO_MANY_REQUESTS, "too-many-codes", detail).with_wait(*wait)
        }
        SecondFactorError::RecoveryNeedsMajority => {
            Failure::new(StatusCode::SERVICE_UNAVAILABLE, "recovery-needs-majority", detail)
        }
        SecondFactorError::Lost => Failure::new(StatusCode::CONFLICT, "second-factor-lost", detail),
        SecondFactorError::AlreadyOn => Failure::new(StatusCode::CONFLICT, "second-factor-on", detail),
        SecondFactorError::MalformedSeed => Failure::bad_parameter(detail),
    }
}
