//! One request to a provider, and the words for its failure.

use std::time::Duration;

use reqwest::header::{ACCEPT, LOCATION};
use reqwest::{RequestBuilder, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::ProviderFailure;
use crate::http;
use crate::quote::{quote, start_of, without_markup};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

const MAX_ANSWER_KIB: usize = 256;

/// The TLS errors of common mistakes, by the name that rustls prints.
const TLS_CAUSES: &[(&str, &str)] = &[
    ("UnknownIssuer", "its certificate is not trusted: add its CA to the system of each machine"),
    ("CaUsedAsEndEntity", "its certificate is self-signed or that of a CA: give it one that a CA has issued"),
    ("InvalidContentType", "it does not use https on this port"),
];

/// RFC 6749, section 5.2.
#[derive(Deserialize)]
struct ErrorResponse {
    error: String,
    error_description: Option<String>,
}

/// What a request is for, in the words of its errors.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    pub name: &'static str,
    /// Added if the address has no such document.
    pub advice_if_missing: &'static str,
}

impl Subject {
    pub const fn named(name: &'static str) -> Self {
        Self { name, advice_if_missing: "" }
    }
}

/// The JSON that the provider answers. None of `secrets` appears in an error.
pub(super) async fn fetch<T: DeserializeOwned>(
    request: RequestBuilder,
    subject: Subject,
    secrets: &[&str],
) -> Result<T, ProviderFailure> {
    let failure = |cause: &str| {
        ProviderFailure(format!("cannot get the provider's {}: {}", subject.name, quote(cause)))
    };
    let missing = |cause: &str| ProviderFailure(format!("{}{}", failure(cause), subject.advice_if_missing));
    let (status, body) = read(request).await.map_err(|cause| failure(&cause))?;
    if !status.is_success() {
        let cause = refusal(status, &body, secrets);
        return Err(if status == StatusCode::NOT_FOUND { missing(&cause) } else { failure(&cause) });
    }
    serde_json::from_slice(&body).map_err(|error| {
        if error.is_data() {
            failure(&hide(&error.to_string(), secrets))
        } else {
            missing("its answer is not JSON")
        }
    })
}

async fn read(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let request = request.header(ACCEPT, "application/json").timeout(ANSWER_WITHIN);
    let mut response = request.send().await.map_err(broken)?;
    let status = response.status();
    if let Some(target) = response.headers().get(LOCATION).filter(|_| status.is_redirection()) {
        return Err(format!("it redirects to {}", String::from_utf8_lossy(target.as_bytes())));
    }
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(broken)? {
        body.extend_from_slice(&piece);
        if body.len() > MAX_ANSWER_KIB << 10 {
            return Err(format!("its answer is larger than {MAX_ANSWER_KIB} KiB"));
        }
    }
    Ok((status, body))
}

fn broken(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("it did not answer within {} s", ANSWER_WITHIN.as_secs());
    }
    in_plain_words(&http::cause(error).to_string()).to_owned()
}

fn in_plain_words(cause: &str) -> &str {
    TLS_CAUSES.iter().find(|(name, _)| cause.contains(*name)).map_or(cause, |(_, words)| *words)
}

fn refusal(status: StatusCode, body: &[u8], secrets: &[&str]) -> String {
    let Ok(ErrorResponse { error, error_description }) = serde_json::from_slice(body) else {
        return format!("it answered {status} {}", hide(&without_markup(&start_of(body)), secrets));
    };
    let cause = match error.as_str() {
        "invalid_client" | "unauthorized_client" => "it does not accept the client id or the client secret",
        "invalid_grant" => "it does not accept the code, which works once",
        _ => "it refused",
    };
    let words =
        error_description.map_or_else(|| error.clone(), |description| format!("{error}: {description}"));
    format!("{cause} ({})", hide(&words, secrets))
}

/// Only for the provider's words. A gap in our own would spell out a secret such as `secret`.
fn hide(words: &str, secrets: &[&str]) -> String {
    secrets.iter().fold(words.to_owned(), |words, secret| words.replace(secret, "…"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_only_in_the_words_of_the_provider() {
        let body = br#"{"error": "invalid_client", "error_description": "not secret"}"#;
        let text = refusal(StatusCode::UNAUTHORIZED, body, &["secret"]);
        assert!(text.ends_with("the client secret (invalid_client: not …)"), "{text}");
    }

    #[test]
    fn common_tls_errors_are_explained() {
        for (cause, words) in [
            ("invalid peer certificate: UnknownIssuer", "add its CA"),
            ("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))", "self-signed"),
            ("received corrupt message of type InvalidContentType", "does not use https"),
            ("Connection refused (os error 111)", "Connection refused"),
        ] {
            assert!(in_plain_words(cause).contains(words), "{cause}");
        }
    }
}
