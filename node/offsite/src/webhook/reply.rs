//! What a receiver's response means. A status of 200 is not enough: some services report a dropped message in the body.

use std::time::Duration;

use reqwest::{Response, StatusCode, Url};
use serde_json::Value;

use super::{DeliveryFailure, secrets};
use crate::http;
use crate::quote::{quote, without_markup};

/// The rest of a body is not read.
const MAX_BODY_BYTES: usize = 8 * 1024;

/// A wrong header must not silence an alert for good.
const MAX_WAIT: Duration = Duration::from_secs(86_400);

/// The hosted service of healthchecks answers 200 with these for a ping that it has not recorded.
const UNKNOWN_CHECK: &str = "OK (not found)";
const RATE_LIMITED: &str = "OK (rate limited)";

/// healthchecks limits the pings of each minute.
const RATE_LIMIT_PERIOD: Duration = Duration::from_secs(60);

/// A response, with the start of its body.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    retry_after: Option<Duration>,
    has_ping_body_limit: bool,
    pub(super) body: String,
    /// The body, if it is JSON.
    json: Option<Value>,
}

impl Reply {
    /// A body that breaks off counts as far as it came, because the status has already answered the request.
    pub(super) async fn read(mut response: Response) -> Self {
        let mut bytes = Vec::new();
        while bytes.len() < MAX_BODY_BYTES
            && let Ok(Some(piece)) = response.chunk().await
        {
            bytes.extend(piece.iter().take(MAX_BODY_BYTES - bytes.len()));
        }
        Self {
            status: response.status(),
            retry_after: http::retry_after(response.headers()),
            has_ping_body_limit: response.headers().contains_key("ping-body-limit"),
            body: String::from_utf8_lossy(&bytes).trim().to_owned(),
            json: serde_json::from_slice(&bytes).ok(),
        }
    }

    pub(super) fn is_success(&self) -> bool {
        self.status.is_success()
    }

    pub(super) const fn is_json(&self) -> bool {
        self.json.is_some()
    }

    pub(super) const fn is_from_healthchecks(&self) -> bool {
        self.has_ping_body_limit
    }

    /// Whether another body may be accepted.
    pub(super) fn rejects_format(&self) -> bool {
        matches!(self.status.as_u16(), 400 | 415 | 422)
    }

    /// Whether the server has no handler for this path and method. Uptime Kuma's handler answers 404 with `ok: false`.
    pub(super) fn lacks_route(&self) -> bool {
        matches!(self.status.as_u16(), 404 | 405) && !self.says_not_ok()
    }

    /// Whether the message arrived at `url`.
    pub(super) fn verdict(&self, url: &Url) -> Result<(), DeliveryFailure> {
        let status = self.status;
        if status.is_redirection() {
            let reason =
                format!("the server answered {status}, and redirects are not followed: give the final URL");
            return Err(DeliveryFailure::new(reason));
        }
        if status.is_success() && self.is_sign_in_page() {
            let reason = "the server answered with a sign-in page: let a proxy in front of it pass this URL";
            return Err(DeliveryFailure::new(reason.to_owned()));
        }
        let is_dropped = self.says_not_ok() || [UNKNOWN_CHECK, RATE_LIMITED].contains(&&*self.body);
        if status.is_success() && !is_dropped {
            return Ok(());
        }
        let mut reason = format!("the server answered {status}");
        if status.is_success() {
            reason.push_str(", but dropped the message");
        }
        Err(self.failure(reason, url))
    }

    /// An error that quotes the body after `reason`.
    pub(super) fn failure(&self, mut reason: String, url: &Url) -> DeliveryFailure {
        // Secrets are hidden first, because the cut of a long quote could leave a part of one.
        let quoted = quote(&secrets::hide(&without_markup(&self.body), url));
        if !quoted.is_empty() {
            reason = format!("{reason}: {quoted}");
        }
        DeliveryFailure { reason, retry_after: self.wait() }
    }

    fn is_sign_in_page(&self) -> bool {
        self.body.starts_with('<')
            && self.body.to_lowercase().replace(['"', '\''], "").contains("type=password")
    }

    fn says_not_ok(&self) -> bool {
        self.json.as_ref().is_some_and(|json| json["ok"] == false)
    }

    /// The longest wait that the response asks for. Discord gives fractions of seconds in the body.
    fn wait(&self) -> Option<Duration> {
        let secs = self.json.as_ref().and_then(|json| json["retry_after"].as_f64());
        let by_json = secs.and_then(|secs| Duration::try_from_secs_f64(secs).ok());
        let by_text = (self.body == RATE_LIMITED).then_some(RATE_LIMIT_PERIOD);
        Some(self.retry_after.max(by_json).max(by_text)?.min(MAX_WAIT))
    }
}
