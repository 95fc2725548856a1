//! Operations on the second factor of a user's sign-in.

use kepler_types::access::UserName;

use super::{Audience, Json, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Signs in a user who has a second factor.
    ///
    /// Each code works once. After five wrong ones, a wait doubles from a minute to a day.
    pub struct CreateSecondFactorSession;
    Post "/v1/sessions/second-factor": Json<api::SecondFactorSession> => Json<api::Token>,
    audience: Audience::Public,
    max_json_bytes: 4 << 10,
    example: r#"{"session": {"user": "anna", "password": "..."}, "otp": "123456"}"#,
    success: "The token of a new device key.",
}

endpoint! {
    /// Lists who has a second factor.
    ///
    /// Without the `admin` permission on `/`, a signed-in device sees only its own user.
    pub struct ListSecondFactors;
    Get "/v1/second-factors": Nothing => Json<api::SecondFactors>,
    success: "The second factors, without their secrets.",
}

endpoint! {
    /// Generates a seed for the authenticator app of the caller's user.
    pub struct CreateSecondFactorSeed;
    Post "/v1/second-factor/seed": Nothing => Json<api::SecondFactorSeed>,
    success: "A seed that is not stored yet.",
}

endpoint! {
    /// Turns on the second factor of the caller's user.
    pub struct EnableSecondFactor;
    Post "/v1/second-factor/enable": Json<api::NewSecondFactor> => Json<api::RecoveryCodes>,
    max_json_bytes: 4 << 10,
    example: r#"{"password": "...", "secret": "...", "otp": "123456"}"#,
    success: "Ten recovery codes.",
}

endpoint! {
    /// Turns off the second factor of the caller's user.
    pub struct DisableSecondFactor;
    Post "/v1/second-factor/disable": Json<api::SecondFactorProof> => Nothing,
    max_json_bytes: 4 << 10,
    example: r#"{"password": "...", "otp": "123456"}"#,
    status: 204,
    success: "The password alone signs in.",
}

endpoint! {
    /// Removes the second factor of another user.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct RemoveSecondFactor {
        /// The user's name.
        pub name: UserName,
    }
    Delete "/v1/second-factors/{name}": Nothing => Nothing,
    status: 204,
    success: "Their password alone signs in.",
}
