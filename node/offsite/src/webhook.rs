//! Posts the message of an alert.

use std::time::Duration;

use anyhow::{Result, ensure};
use reqwest::header::CONTENT_TYPE;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use crate::http;

const MAX_URL: usize = 2_048;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The part of a URL that is no secret: its scheme, host and port. `None` unless it is an http or https URL.
pub fn server(url: &str) -> Option<String> {
    let parsed = Url::parse(url)
        .ok()
        .filter(|parsed| url.len() <= MAX_URL && matches!(parsed.scheme(), "http" | "https"))?;
    Some(parsed.origin().ascii_serialization())
}

/// Posts plain text, as ntfy takes it. A server that rejects the format gets the JSON of Slack and Discord.
///
/// # Errors
/// The server cannot be reached, or refuses. The error does not contain the URL.
pub async fn post(url: &str, text: &str) -> Result<()> {
    let client = http::client()?;
    let send = async |request: RequestBuilder| {
        request.timeout(ANSWER_WITHIN).send().await.map(|it| it.status()).map_err(http::cause)
    };
    let mut status =
        send(client.post(url).header(CONTENT_TYPE, "text/plain; charset=utf-8").body(text.to_owned()))
            .await?;
    if matches!(status.as_u16(), 400 | 415 | 422) {
        let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        status = send(client.post(url).json(&json!({ "text": escaped, "content": text }))).await?;
    }
    ensure!(
        !status.is_redirection(),
        "the server answered {status}, and redirects are not followed: give the final URL"
    );
    ensure!(status.is_success(), "the server answered {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_server_of_a_url_is_shown() {
        assert_eq!(
            server(" https://me:secret@ntfy.test:8443/topic?auth=x\n").unwrap(),
            "https://ntfy.test:8443"
        );
        for url in
            ["ntfy.test/topic", "file:///etc/passwd", &format!("http://a.test/{}", "a".repeat(MAX_URL))]
        {
            assert_eq!(server(url), None);
        }
    }
}
