//! Delivers the message of an alert to an SMTP server. A password is sent only over TLS, with a verified certificate.

mod login;
mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use lettre::Message;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp;
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use reqwest::Url;
use tokio::time::timeout;

use self::login::{LoginError, Refusal, log_in};
pub use self::settings::EmailSettings;
use crate::quote::quote;
use crate::trust;
use crate::webhook::DeliveryFailure;

/// For the whole exchange. lettre's own timeout does not cover a server that accepts the connection and stays silent.
const DELIVER_WITHIN: Duration = Duration::from_secs(25);

/// For each address of the server, so that a dead IPv6 route leaves time for IPv4.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

const QUIT_WITHIN: Duration = Duration::from_secs(1);

/// Sends a text.
///
/// # Errors
/// The server cannot be reached or trusted, or refuses the login or the message.
pub async fn send(settings: &EmailSettings, subject: &str, text: &str) -> Result<(), DeliveryFailure> {
    let message = compose(settings, subject, text)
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

fn compose(settings: &EmailSettings, subject: &str, text: &str) -> anyhow::Result<Message> {
    let id = getrandom::u64().map_err(anyhow::Error::msg)?;
    // Vacation responders do not answer such a message (RFC 3834).
    let auto_submitted =
        HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned());
    let message = Message::builder()
        .from(Mailbox::new(Some("KeplerFS".to_owned()), settings.from.clone()))
        .to(settings.to.clone().into())
        .subject(quote(subject))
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
    let open =
        async || connect(settings).await.map_err(|error| failure("cannot connect to the server", error));
    let mut connection = open().await?;
    if let Some(login) = &settings.login {
        let compact = login.password_without_spaces();
        match log_in(&mut connection, &login.user, compact.as_ref().unwrap_or(&login.password)).await {
            // The spaces may be part of an ordinary password.
            Err(LoginError::Refused(Refusal::Credentials, _)) if compact.is_some() => {
                connection = open().await?;
                log_in(&mut connection, &login.user, &login.password).await?;
            }
            result => result?,
        }
    }
    let sent = connection.send(message.envelope(), &message.formatted()).await;
    sent.map_err(|error| failure("the server did not accept the message", error))?;
    Ok(connection)
}

/// The connection is encrypted if the server offers that.
async fn connect(settings: &EmailSettings) -> Result<AsyncSmtpConnection, smtp::Error> {
    let host = settings.host();
    let client = client_id(settings);
    let tls = || {
        let mut parameters = TlsParameters::builder(host.to_owned());
        for authority in trust::displaced_authorities() {
            parameters = parameters.add_root_certificate(Certificate::from_der(authority.to_vec())?);
        }
        parameters.build()
    };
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

/// The sender's domain, in ASCII. Some relays refuse a client that calls itself `[127.0.0.1]`.
fn client_id(settings: &EmailSettings) -> ClientId {
    let domain = settings.from.domain();
    let url = Url::parse(&format!("http://{domain}")).ok();
    ClientId::Domain(url.as_ref().and_then(Url::domain).unwrap_or(domain).to_owned())
}
