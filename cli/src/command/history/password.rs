//! Asks for a user's password when the node wants it before something is destroyed.

use anyhow::{Context as _, Result};
use kepler_protocol::api::PasswordConfirmation;
use kepler_protocol::api::endpoint::ConfirmPassword;
use kepler_requests::{Client, ErrorExt as _};

use crate::command::keys::ask_password;

/// Sends a request, and again after the password is confirmed if the node asks for that.
pub async fn with_password<T, F>(client: &Client, send: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let refusal = match send().await {
        Err(error) if error.problem().is_some_and(|problem| problem.kind == "confirm-password") => error,
        answer => return answer,
    };
    let password = ask_password("your account").context("read the password")?;
    if password.is_empty() {
        return Err(refusal.context("no password on standard input"));
    }
    client.call_with(ConfirmPassword, &PasswordConfirmation { password }).send().await?;
    send().await
}
