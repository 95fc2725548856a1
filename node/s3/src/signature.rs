//! Verifies the signature of a request's head, and refuses what a signature would not cover. `s3s` verifies version 4, and
//! never gets the body.

pub mod version2;

use std::sync::Arc;

use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::route::S3Route;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::validation::NameValidation;
use s3s::{HttpResponse, S3, S3Request, S3Response, S3Result, s3_error};
use warp::http::request::Parts;
use warp::http::{Extensions, HeaderMap, Method, Request, StatusCode, Uri, header};

use crate::access::{Doorkeeper, OPEN_SECRETS, Payload, header};
use crate::chunked::{self, Decoder, Framing};
use crate::error::Refusal;
use crate::hosts::Target;
use crate::query::Query;
use crate::signing::SignatureChain;
use crate::sums;

/// The longest life of a presigned URL, as on AWS.
const MAX_PRESIGNED_SECS: u64 = 7 * 86_400;

/// How far a client's clock may be off.
const MAX_SKEW_SECS: u32 = 15 * 60;

/// Whether a request carries an AWS signature in its head.
pub fn is_signed(head: &Parts) -> bool {
    let mut parameters = head.uri.query().unwrap_or_default().split('&');
    authorization(&head.headers).is_some()
        || parameters.any(|pair| matches!(pair.split('=').next(), Some("X-Amz-Signature" | "AWSAccessKeyId")))
}

/// Whether a request posts a browser form.
pub fn is_form(head: &Parts) -> bool {
    let is_form_type = |value: &[u8]| value.to_ascii_lowercase().starts_with(b"multipart/form-data");
    let mut types = head.headers.get_all(header::CONTENT_TYPE).iter();
    head.method == Method::POST && types.any(|value| is_form_type(value.as_bytes().trim_ascii()))
}

/// The `Authorization` header, if it holds an AWS signature.
pub fn authorization(headers: &HeaderMap) -> Option<&str> {
    header(headers, "authorization")
        .filter(|value| value.starts_with("AWS4-HMAC-SHA256") || value.starts_with("AWS "))
}

/// How a request is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Unsigned,
    Version2,
    Version4,
}

/// Finds the scheme, and refuses additions that its signature does not cover: the holder of a presigned URL must not be able
/// to turn it into another request.
fn scheme(headers: &HeaderMap, query: &Query) -> S3Result<Scheme> {
    let in_query = |name| query.get(name).is_some();
    let signed = match (authorization(headers), in_query("X-Amz-Signature"), in_query("Signature")) {
        (None, false, false) => return Ok(Scheme::Unsigned),
        // Version 2 covers every `x-amz-*` header.
        (None, false, true) => return Ok(Scheme::Version2),
        (Some(text), false, false) if text.starts_with("AWS ") => return Ok(Scheme::Version2),
        (Some(text), false, false) => {
            text.split_once("SignedHeaders=").and_then(|(_, rest)| rest.split([',', ' ']).next())
        }
        (None, true, false) => query.get("X-Amz-SignedHeaders"),
        _ => return Err(s3_error!(InvalidArgument, "The request has more than one signature.")),
    };
    let lifetime = query.get("X-Amz-Expires").and_then(|secs| secs.parse::<u64>().ok());
    if lifetime.is_some_and(|secs| secs > MAX_PRESIGNED_SECS) {
        return Err(s3_error!(AccessDenied, "A presigned URL is valid for at most one week."));
    }
    let is_covered = |name: &str| signed.unwrap_or_default().split(';').any(|signed| signed == name);
    let mut names = headers.keys().map(header::HeaderName::as_str);
    match names.find(|name| name.starts_with("x-amz-") && !is_covered(name)) {
        Some(name) => Err(s3_error!(AccessDenied, "The header {name} is not covered by the signature.")),
        None => Ok(Scheme::Version4),
    }
}

/// Verifies signatures. `s3s` takes one secret per access key, so there is a service for each of [`OPEN_SECRETS`].
pub struct Verifier {
    doorkeeper: Arc<Doorkeeper>,
    services: [S3Service; OPEN_SECRETS.len()],
}

impl Verifier {
    pub fn new(doorkeeper: &Arc<Doorkeeper>) -> Self {
        let service = |open_secret| {
            let mut config = S3Config::default();
            config.presigned_url_max_skew_time_secs = MAX_SKEW_SECS;
            let mut builder = S3ServiceBuilder::new(SignerReporter);
            builder.set_route(SignerReporter);
            builder.set_validation(SignerReporter);
            builder.set_auth(Secrets { doorkeeper: Arc::clone(doorkeeper), open_secret });
            builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
            builder.build()
        };
        Self { doorkeeper: Arc::clone(doorkeeper), services: OPEN_SECRETS.map(service) }
    }

    /// Returns the credentials that signed a request, if any did, and the body without `aws-chunked` framing. Parameters that
    /// stand for headers are moved from `query` into `head`.
    pub async fn verify(
        &self,
        head: &mut Parts,
        query: &mut Query,
        target: &Target,
        payload: Payload,
    ) -> Result<(Option<Credentials>, Payload), Refusal> {
        let scheme = scheme(&head.headers, query)?;
        let is_sdk_presigned = query.get("x-amz-sdk-checksum-algorithm").is_some();
        // Before verifying: version 2 signs them as headers.
        query.extract_headers(&mut head.headers)?;
        if is_form(head) {
            // `s3s` would accept the signature of a form in the body for whatever operation the URL names.
            return Err(s3_error!(InvalidRequest, "A form is signed by its fields, not in its head.").into());
        }
        let is_framed =
            header(&head.headers, "x-amz-content-sha256").is_some_and(|v| v.starts_with("STREAMING-"));
        if is_framed && scheme != Scheme::Version4 {
            return Err(s3_error!(NotImplemented, "An aws-chunked body needs a version 4 signature.").into());
        }
        if scheme == Scheme::Unsigned {
            return Ok((None, payload));
        }
        let signer = if scheme == Scheme::Version2 {
            let credentials = version2::verify(&self.doorkeeper, head, target).await?;
            Signer { credentials, region: String::new() }
        } else {
            self.find_signer(head).await?
        };
        let payload = if is_framed { unframe(&head.headers, &signer, payload)? } else { payload };
        if is_sdk_presigned {
            sums::drop_placeholder(&mut head.headers);
        }
        Ok((Some(signer.credentials), payload))
    }

    /// Verifies a version 4 signature with each secret that the client may have used.
    async fn find_signer(&self, head: &Parts) -> Result<Signer, Refusal> {
        let [first, second] = &self.services;
        let mut answer = call(first, head).await?;
        if answer.status() == StatusCode::FORBIDDEN && !self.doorkeeper.control.has_tokens() {
            answer = call(second, head).await?;
        }
        answer.extensions_mut().remove::<Signer>().ok_or_else(|| answer.into())
    }
}

/// Strips the `aws-chunked` framing from the body of a request whose head `signer` has signed.
fn unframe(headers: &HeaderMap, signer: &Signer, payload: Payload) -> S3Result<Payload> {
    let text = |name| header(headers, name).unwrap_or_default();
    let framing = match text("x-amz-content-sha256") {
        "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => Framing::Unsigned,
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => Framing::Signed,
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => Framing::SignedWithTrailers,
        other => return Err(s3_error!(NotImplemented, "The framing {other} is not implemented.")),
    };
    let length = text("x-amz-decoded-content-length")
        .parse()
        .map_err(|_| s3_error!(InvalidRequest, "x-amz-decoded-content-length is not a number of bytes."))?;
    // `s3s` accepts the header only if it ends with the signature.
    let (_, seed) = text("authorization")
        .rsplit_once("Signature=")
        .ok_or_else(|| s3_error!(NotImplemented, "An aws-chunked body needs an Authorization header."))?;
    let secret = signer.credentials.secret_key.expose();
    let chain = SignatureChain::new(secret, text("x-amz-date"), &signer.region, seed.trim_end());
    let (body, trailers) = chunked::decode(payload.body, Decoder::new(framing, chain, length));
    Ok(Payload { body, length: Some(length), trailers: Some(trailers) })
}

async fn call(service: &S3Service, head: &Parts) -> Result<HttpResponse, Refusal> {
    let mut request = Request::new(s3s::Body::empty());
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.clone();
    *request.headers_mut() = head.headers.clone();
    service.call(request).await.map_err(Refusal::internal)
}

struct Secrets {
    doorkeeper: Arc<Doorkeeper>,
    open_secret: &'static str,
}

#[async_trait::async_trait]
impl S3Auth for Secrets {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        self.doorkeeper.secret(access_key, self.open_secret).await.map(SecretKey::from)
    }
}

/// Marks the answer to a request whose signature is valid.
#[derive(Clone)]
struct Signer {
    credentials: Credentials,
    /// The region in the signature's scope, which may be empty.
    region: String,
}

/// Answers every verified request with a [`Signer`].
struct SignerReporter;

impl S3 for SignerReporter {}

impl NameValidation for SignerReporter {
    /// The path may not begin with the bucket.
    fn validate_bucket_name(&self, _: &str) -> bool {
        true
    }
}

#[async_trait::async_trait]
impl S3Route for SignerReporter {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<s3s::Body>) -> S3Result<S3Response<s3s::Body>> {
        let credentials = request.credentials.filter(|_| request.service.as_deref() == Some("s3"));
        let credentials =
            credentials.ok_or_else(|| s3_error!(NotImplemented, "This node serves only S3."))?;
        let mut response = S3Response::new(s3s::Body::empty());
        let region = request.region.map(|region| region.as_str().to_owned()).unwrap_or_default();
        response.extensions.insert(Signer { credentials, region });
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(query: &str, headers: &[(&'static str, &str)]) -> Option<Scheme> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        scheme(&headers.collect(), &Query::parse(Some(query))).ok()
    }

    #[test]
    fn nothing_can_be_added_to_a_signed_request() {
        let source = ("x-amz-copy-source", "secret/plan");
        let presigned = "X-Amz-Signature=0&X-Amz-%53ignedHeaders=host%3Bx-amz-acl&X-Amz-Expires=60";
        assert_eq!(
            found(presigned, &[("x-amz-acl", "private"), ("content-type", "a/b")]),
            Some(Scheme::Version4)
        );
        assert_eq!(found(presigned, &[source]), None);
        let covering = "AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders=host;x-amz-copy-source, Signature=0";
        assert_eq!(found("", &[("authorization", covering), source]), Some(Scheme::Version4));
        assert_eq!(found("", &[("authorization", covering), ("x-amz-acl", "private")]), None);
        assert_eq!(found(presigned, &[("authorization", covering), source]), None);
        assert_eq!(found(presigned, &[("authorization", "AWS junk"), source]), None);
        assert_eq!(found("X-Amz-Signature=0&X-Amz-SignedHeaders=host&X-Amz-Expires=999999", &[]), None);
    }
}
