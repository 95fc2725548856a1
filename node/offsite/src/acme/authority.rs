//! Sends requests to a certificate authority (CA), and turns its refusals into errors that quote it.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use hyper::Uri;
use hyper::http::{Request, Response, StatusCode, header};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient, Problem};
use kepler_records::https::Site;
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;

use crate::http;
use crate::quote::{quote, quote_body};

const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// A longer `Retry-After` counts as this.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(365 * 86_400);

const CHECK_URL: &str = "check the URL of the directory";

/// A client of a CA.
#[derive(Clone)]
pub struct Authority {
    client: reqwest::Client,
    directory: Uri,
    heard: Arc<Mutex<LastResponse>>,
}

/// What the ACME library does not pass on.
#[derive(Default)]
struct LastResponse {
    /// The `Retry-After` of the last refusal.
    retry_at: Option<UnixMillis>,
    /// The last answer, as an error quotes it.
    answer: String,
}

/// A request that the CA refused or did not answer.
#[derive(Debug)]
pub(super) struct FailedRequest {
    /// `None` if there was no answer.
    status: Option<StatusCode>,
    /// The last part of the problem's type, such as `badNonce`.
    pub kind: String,
    message: String,
}

impl FailedRequest {
    /// The failed request behind an error of the ACME library.
    pub fn behind(error: &Error) -> Option<&Self> {
        match error {
            Error::Other(cause) => cause.downcast_ref(),
            _ => None,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_temporary(&self) -> bool {
        self.status.is_none_or(|status| status.is_server_error() || matches!(status.as_u16(), 408 | 429))
    }
}

impl fmt::Display for FailedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for FailedRequest {}

impl Authority {
    /// A client for the CA of `site`. It sends nothing yet.
    ///
    /// # Errors
    /// The directory's URL or certificates are malformed.
    pub fn new(site: &Site) -> Result<Self> {
        let directory = site.directory.parse::<Uri>().unwrap_or_default();
        ensure!(directory.scheme_str() == Some("https"), "the ACME directory must be an https URL");
        let mut builder = http::builder().https_only(true);
        if let Some(pem) = &site.directory_ca {
            let roots = reqwest::Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            ensure!(!roots.is_empty(), "the directory's CA has no certificate in PEM");
            builder = builder.tls_certs_only(roots);
        }
        Ok(Self { client: builder.build()?, directory, heard: Arc::default() })
    }

    /// The time before which the CA has asked not to be tried again.
    pub fn retry_at(&self) -> Option<UnixMillis> {
        self.heard.lock().retry_at
    }

    /// An unsigned request.
    pub(super) async fn get(&self, url: &str) -> Result<Response<Bytes>, Error> {
        self.send(Request::get(url).body(Bytes::new())?).await
    }

    /// An error of the ACME library, in words for an admin.
    pub(super) fn explain(&self, error: Error) -> anyhow::Error {
        match error {
            Error::Api(problem) => anyhow!("the CA refused: {}", describe(&problem)),
            Error::Json(_) => anyhow!("the CA's answer is not ACME ({}): {CHECK_URL}", self.last_answer()),
            Error::Timeout(_) => anyhow!("the CA has not finished the order yet"),
            error if FailedRequest::behind(&error).is_some() => anyhow!("{error}"),
            error => anyhow!("{}", quote(&error.to_string())),
        }
    }

    /// The status and the start of the CA's last answer.
    pub(super) fn last_answer(&self) -> String {
        self.heard.lock().answer.clone()
    }

    /// A refusal is an error, unless it is for a stale nonce: the ACME library repeats that request.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let is_directory = *request.uri() == self.directory;
        let host = quote(request.uri().host().unwrap_or_default());
        let mut response = self.exchange(request).await.map_err(|cause| {
            let message = format!("cannot reach the CA at {host}: {}", quote(&cause.to_string()));
            Error::Other(Box::new(FailedRequest { status: None, kind: String::new(), message }))
        })?;
        let status = response.status();
        let retry_at = retry_at(&response);
        // The ACME library panics if the time in this header overflows.
        if http::retry_after(response.headers()).is_some_and(|wait| wait > MAX_RETRY_AFTER) {
            response.headers_mut().remove(header::RETRY_AFTER);
        }
        let problem = if status.is_success() { None } else { problem_in(response.body()) };
        let words = problem.as_ref().map_or_else(|| quote_body(response.body()), describe);
        let answer = if words.is_empty() { status.to_string() } else { format!("{status}: {words}") };
        let kind = problem.as_ref().map(kind_of).unwrap_or_default().to_owned();
        let mut heard = self.heard.lock();
        heard.answer.clone_from(&answer);
        if status.is_success() || kind == "badNonce" {
            return Ok(response);
        }
        heard.retry_at = retry_at;
        let mut message = format!("the CA answered {answer}");
        if is_directory && matches!(status.as_u16(), 300..=399 | 404 | 405) {
            message = format!("{message}; {CHECK_URL}");
        }
        Err(Error::Other(Box::new(FailedRequest { status: Some(status), kind, message })))
    }

    async fn exchange(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let mut response = self.client.execute(request.try_into()?).await.map_err(http::cause)?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(http::cause)? {
            ensure!(
                body.len() + piece.len() <= MAX_RESPONSE_BYTES,
                "its answer {} is larger than {} KiB",
                response.status(),
                MAX_RESPONSE_BYTES >> 10
            );
            body.extend_from_slice(&piece);
        }
        Ok(Response::<reqwest::Body>::from(response).map(|_| Bytes::from(body)))
    }
}

impl HttpClient for Authority {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let authority = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response = authority.send(Request::from_parts(head, body.to_bytes())).await?;
            Ok(response.map(Full::new).into())
        })
    }
}

/// The CA's words for a problem, and the problem's type.
pub(super) fn describe(problem: &Problem) -> String {
    let details =
        problem.detail.iter().chain(problem.subproblems.iter().filter_map(|part| part.detail.as_ref()));
    let detail = quote(&details.map(String::as_str).collect::<Vec<_>>().join("; "));
    match kind_of(problem) {
        "" => detail,
        kind => format!("{detail} ({kind})").trim_start().to_owned(),
    }
}

/// The time in the `Retry-After` header.
pub(super) fn retry_at(response: &Response<Bytes>) -> Option<UnixMillis> {
    let wait = http::retry_after(response.headers())?;
    Some((SystemTime::now() + wait.min(MAX_RETRY_AFTER)).into())
}

fn problem_in(body: &[u8]) -> Option<Problem> {
    serde_json::from_slice(body)
        .ok()
        .filter(|problem: &Problem| problem.detail.is_some() || !kind_of(problem).is_empty())
}

/// The last part of the problem's type, such as `badNonce`.
pub(super) fn kind_of(problem: &Problem) -> &str {
    let kind = problem.r#type.as_deref().and_then(|urn| urn.rsplit(':').next());
    kind.filter(|kind| kind.len() <= 40 && kind.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_retry_after_is_capped() {
        let response = Response::builder().header(header::RETRY_AFTER, u64::MAX).body(Bytes::new()).unwrap();
        assert!(retry_at(&response).unwrap() <= (SystemTime::now() + MAX_RETRY_AFTER).into());
    }

    #[test]
    fn a_problem_is_quoted_with_its_parts_and_its_type() {
        let body = br#"{"type": "urn:ietf:params:acme:error:caa", "detail": "no\n", "subproblems": [{"detail": "CAA"}]}"#;
        assert_eq!(describe(&problem_in(body).unwrap()), "no ; CAA (caa)");
        assert!(problem_in(br#"{"message": "from a proxy"}"#).is_none());
    }
}
