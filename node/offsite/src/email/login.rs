//! Logs in at a mail server, and reads its refusal as RFC 4954 defines it.

use std::error::Error as _;
use std::time::Duration;

use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::AsyncSmtpConnection;

use crate::webhook::DeliveryFailure;

/// Providers lock an account after a few failed logins, and up to three nodes try.
const WAIT_AFTER_REFUSED_LOGIN: Duration = Duration::from_secs(60 * 60);

const NO_PASSWORDS: &str =
    "some providers, such as Outlook.com, take no password at all: send from another account";

pub(super) enum LoginError {
    Unencrypted,
    NoMechanism,
    BrokenOff,
    /// With the reply's code. Its text is not kept, because it may echo the password in any encoding.
    Refused(Refusal, u16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The same login may work a moment later.
    Temporary,
    Credentials,
    /// The provider has turned logins with a password off.
    PasswordsDisabled,
    Other,
}

pub(super) async fn log_in(
    connection: &mut AsyncSmtpConnection,
    user: &str,
    password: &str,
) -> Result<(), LoginError> {
    if !connection.is_encrypted() {
        return Err(LoginError::Unencrypted);
    }
    if connection.server_info().get_auth_mechanism(DEFAULT_MECHANISMS).is_none() {
        return Err(LoginError::NoMechanism);
    }
    let credentials = Credentials::new(user.to_owned(), password.to_owned());
    let Err(error) = connection.auth(DEFAULT_MECHANISMS, &credentials).await else { return Ok(()) };
    let code = u16::from(error.status().ok_or(LoginError::BrokenOff)?);
    let text = error.source().map(ToString::to_string).unwrap_or_default();
    Err(LoginError::Refused(Refusal::of(code, &text), code))
}

impl Refusal {
    pub fn of(code: u16, text: &str) -> Self {
        match code {
            400..500 => Self::Temporary,
            // Microsoft's code for "basic authentication is disabled".
            535 if text.starts_with("5.7.139") => Self::PasswordsDisabled,
            // Gmail answers 534 to an account's own password.
            534 | 535 => Self::Credentials,
            _ => Self::Other,
        }
    }
}

impl From<LoginError> for DeliveryFailure {
    fn from(error: LoginError) -> Self {
        let refused = |reason| Self { reason, retry_after: Some(WAIT_AFTER_REFUSED_LOGIN) };
        match error {
            LoginError::Unencrypted => Self::new(
                "the server offers no encryption, so the password was not sent: try port 465 or 587"
                    .to_owned(),
            ),
            LoginError::NoMechanism => {
                Self::new(format!("the server offers no login with a password; {NO_PASSWORDS}"))
            }
            LoginError::BrokenOff => Self::new("the server broke off the login".to_owned()),
            LoginError::Refused(Refusal::Temporary, code) => {
                Self::new(format!("the server cannot check the login at the moment ({code})"))
            }
            LoginError::Refused(Refusal::Credentials, code) => refused(format!(
                "the server refused the user or the password ({code}): many providers need an app password"
            )),
            LoginError::Refused(Refusal::PasswordsDisabled, code) => {
                refused(format!("the server refused the login ({code} 5.7.139); {NO_PASSWORDS}"))
            }
            LoginError::Refused(Refusal::Other, code) => {
                refused(format!("the server refused the login ({code})"))
            }
        }
    }
}
