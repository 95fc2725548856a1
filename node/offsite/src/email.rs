//! Delivers the message of an alert to an SMTP server. A password is sent only over TLS, with a verified certificate.

mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use lettre::Message;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use tokio::time::timeout;

pub use self::settings::EmailSettings;
use self::settings::Login;
use crate::quote::quote;
use crate::webhook::DeliveryFailure;

/// For the whole exchange. lettre's own timeout does not cover a server that accepts the connection and stays silent.
const DELIVER_WITHIN: Duration = Duration::from_secs(25);

/// For each address of the server, so that a dead IPv6 route leaves time for IPv4.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

const QUIT_WITHIN: Duration = Duration::from_secs(1);

/// Providers lock an account after a few failed logins, and up to three nodes try.
const WAIT_AFTER_REFUSED_LOGIN: Duration = Duration::from_secs(60 * 60);

/// Sends a text, with its first line as the subject.
///
/// # Errors
/// The server cannot be reached or trusted, or refuses the login or the message.
pub async fn send(settings: &EmailSettings, text: &str) -> Result<(), DeliveryFailure> {
    let message = compose(settings, text)
        .map_err(|error| DeliveryFailure::new(format!("cannot compose the message: {error}")))?;
    let Ok(submitted) = timeout(DELIVER_WITHIN, Box::pin(submit(settings, &message))).await else {
        return Err(DeliveryFailure::new(format!(
            "the server did not answer within {} s: check its name and port",
            DELIVER_WITHIN.as_secs()
        )));
    };
    let mut connection = submitted?;
    // The server has accepted the message, so a failure from here on must not repeat it.
    let _ = timeout(QUIT_WITHIN, connection.quit()).await;
    Ok(())
}

fn compose(settings: &EmailSettings, text: &str) -> anyhow::Result<Message> {
    let headline = quote(text.lines().next().unwrap_or_default());
    let id = getrandom::u64().map_err(anyhow::Error::msg)?;
    // Vacation responders do not answer such a message (RFC 3834).
    let auto_submitted =
        HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned());
    let message = Message::builder()
        .from(Mailbox::new(Some("KeplerFS".to_owned()), settings.from.clone()))
        .to(settings.to.clone().into())
        .subject(headline)
        .message_id(Some(format!("<{id:016x}.keplerfs@{}>", settings.from.domain())))
        .raw_header(auto_submitted)
        .singlepart(SinglePart::plain(text.to_owned()))?;
    Ok(message)
}

async fn submit(settings: &EmailSettings, message: &Message) -> Result<AsyncSmtpConnection, DeliveryFailure> {
    let failure = |what: &str, error: smtp::Error| {
        let cause = quote(&settings.hide_password(&error.to_string()));
        DeliveryFailure::new(format!("{what}: {cause}"))
    };
    let mut connection =
        connect(settings).await.map_err(|error| failure("cannot connect to the server", error))?;
    if let Some(login) = &settings.login {
        log_in(&mut connection, login).await?;
    }
    let sent = connection.send(message.envelope(), &message.formatted()).await;
    sent.map_err(|error| failure("the server did not accept the message", error))?;
    Ok(connection)
}

/// The connection is encrypted if the server offers that.
async fn connect(settings: &EmailSettings) -> Result<AsyncSmtpConnection, smtp::Error> {
    let host = settings.host();
    let client = ClientId::default();
    let tls = || TlsParameters::new(host.to_owned());
    let implicit_tls = if settings.starts_with_tls() { Some(tls()?) } else { None };
    let address = (host, settings.port());
    let mut connection =
        AsyncSmtpConnection::connect_tokio1(address, Some(CONNECT_WITHIN), &client, implicit_tls, None)
            .await?;
    if connection.can_starttls() {
        connection.starttls(tls()?, &client).await?;
    }
    Ok(connection)
}

async fn log_in(connection: &mut AsyncSmtpConnection, login: &Login) -> Result<(), DeliveryFailure> {
    if !connection.is_encrypted() {
        let reason = "the server offers no encryption, so the password was not sent: try port 465 or 587";
        return Err(DeliveryFailure::new(reason.to_owned()));
    }
    if connection.server_info().get_auth_mechanism(DEFAULT_MECHANISMS).is_none() {
        return Err(DeliveryFailure::new("the server offers no login with a password".to_owned()));
    }
    let credentials = Credentials::new(login.user.clone(), login.password.clone());
    let Err(error) = connection.auth(DEFAULT_MECHANISMS, &credentials).await else { return Ok(()) };
    // The reply is not quoted, because it may echo the password in any encoding.
    let Some(code) = error.status() else {
        return Err(DeliveryFailure::new("the server broke off the login".to_owned()));
    };
    Err(DeliveryFailure {
        reason: format!(
            "the server refused the user or the password ({code}): many providers need an app password"
        ),
        retry_after: Some(WAIT_AFTER_REFUSED_LOGIN),
    })
}
