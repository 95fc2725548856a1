//! The S3 API, translated into calls of the services. It keeps no state that another node lacks.
//!
//! A request passes these steps:
//!
//! 1. `hosts` finds its bucket and key, and `query` its parameters.
//! 2. `signature` verifies its head. A browser form is verified by `form` instead. `access` finds the caller.
//! 3. `operations` finds the operation, and refuses every header and parameter that it would otherwise ignore.
//!    `document` does the same for an XML body.
//! 4. `s3s` parses what is left and hands it to `calls`, which calls one of the modules below.
//!
//! | module | owns |
//! | --- | --- |
//! | `reading`, `writing`, `deleting`, `listing` | objects |
//! | `object`, `tags` | opening the object or version that a request names; how tags are stored |
//! | `multipart`, `completion`, `uploads` | multipart uploads |
//! | `versioning`, `object_lock`, `lifecycle` | what a bucket keeps |
//! | `buckets`, `bucket_creation`, `bucket_deletion`, `policy`, `acl`, `cors`, `tagging`, `settings` | buckets and their other settings |
//! | `chunked`, `signing` | `aws-chunked` bodies and their signatures |
//! | `seen` | short-lived caches of which buckets exist |
//! | `sums`, `conditions`, `metadata`, `names`, `answer`, `error` | checksums, headers and responses |
//!
//! `s3s` is used twice because it would otherwise parse headers straight after verifying them, and it rejects values that
//! AWS accepts. The manual lists the operations and the differences from AWS.
//!
//! This crate is internal to KeplerFS: any release may change it.

mod access;
mod acl;
mod answer;
mod bucket_creation;
mod bucket_deletion;
mod buckets;
mod calls;
mod chunked;
mod completion;
mod conditions;
mod cors;
mod deleting;
mod document;
mod error;
mod form;
mod hosts;
mod late_write;
mod lifecycle;
mod listing;
mod metadata;
mod multipart;
mod names;
mod object;
mod object_lock;
mod operations;
mod policy;
mod query;
mod reading;
mod seen;
mod settings;
mod signature;
mod signing;
mod sums;
mod tagging;
mod tags;
#[cfg(test)]
mod tests;
mod uploads;
mod versioning;
mod writing;

use std::sync::Arc;

use futures::future::BoxFuture;
use kepler_http::access::AccessControl;
use kepler_http::body::Upload;
use kepler_service::{GuardedServices, Services};
use kepler_types::access::Right;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{HttpResponse, S3Result, s3_error};
use tokio::sync::OwnedSemaphorePermit;
use tracing::Instrument as _;
use warp::http::request::Parts;
use warp::http::{HeaderValue, Method, Request, header};
use warp::reply::Response;

use self::access::{Asker, Doorkeeper, Payload};
use self::answer::RequestId;
use self::calls::Translator;
use self::error::Refusal;
pub use self::hosts::Hosts;
use self::hosts::Target;
use self::names::AnyFolder;
use self::operations::{BodyKind, Operation};
use self::query::Query;
use self::signature::Verifier;
pub use self::signature::is_signed;

/// The answer when every upload slot is taken. Clients retry it.
pub async fn busy() -> Response {
    let refusal = Refusal::from(s3_error!(SlowDown, "This node is at its limit of concurrent uploads."));
    answer::finish(refusal.into(), &RequestId::new()).await
}

/// The answer to a request that the gateway has refused as bad. S3 clients show only an error in their own form.
pub async fn invalid_request(detail: &str) -> Response {
    let refusal = Refusal::from(s3_error!(InvalidRequest, "{detail}"));
    answer::finish(refusal.into(), &RequestId::new()).await
}

/// In the extensions of a response, the operation that it answers. A request that is refused before that is known has none.
#[derive(Clone, Copy)]
pub struct OperationName(pub &'static str);

pub struct Door {
    doorkeeper: Arc<Doorkeeper>,
    verifier: Verifier,
    translator: S3Service,
    hosts: Hosts,
}

impl Door {
    /// The S3 interface to `services`, for the buckets under `hosts`.
    pub fn new(services: Arc<Services>, control: AccessControl, hosts: Hosts) -> Self {
        let unchecked = GuardedServices::unrestricted(Arc::clone(&services));
        let doorkeeper = Arc::new(Doorkeeper { control, services, unchecked, seen: Default::default() });
        let mut translator = S3ServiceBuilder::new(Translator);
        translator.set_validation(AnyFolder);
        Self { verifier: Verifier::new(&doorkeeper), doorkeeper, translator: translator.build(), hosts }
    }

    /// Whether a request posts a browser form to a bucket.
    pub fn is_form_upload(&self, head: &Parts) -> bool {
        signature::is_form(head)
            && self.hosts.target(head).is_ok_and(|target| target.bucket_alone().is_some())
    }

    /// Whether a request names an object that everybody may read, or queries a bucket that has such objects.
    pub fn is_public<'a>(&'a self, head: &'a Parts) -> BoxFuture<'a, bool> {
        Box::pin(async {
            // The HTTP API gets the request then, and reports either failure itself.
            let Ok(target) = self.hosts.target(head) else { return false };
            let Ok(anyone) = self.doorkeeper.anyone().await else { return false };
            match target.bucket_alone() {
                Some(bucket) => head.uri.query().is_some() && anyone.touches(&format!("{bucket}/")),
                None => names::object(&target.bucket, &target.key)
                    .is_ok_and(|name| anyone.may(Right::Read, &name)),
            }
        })
    }

    fn answer_without_cors(
        &self,
        head: Parts,
        body: Upload,
        slot: Option<OwnedSemaphorePermit>,
    ) -> BoxFuture<'_, Response> {
        // Without either header there is no body (RFC 9112, section 6.3).
        let is_chunked = head.headers.contains_key(header::TRANSFER_ENCODING);
        let length = if is_chunked { body.announced } else { Some(body.announced.unwrap_or(0)) };
        let payload = Payload { body: body.into_body(slot), length, trailers: None };
        let id = RequestId::new();
        // At this level the id appears in every line that is logged for the request.
        let span = tracing::error_span!("s3", request_id = %id);
        let answered = async move {
            let mut name = None;
            let answer = self.handle(head, payload, &mut name).await.unwrap_or_else(Into::into);
            let mut response = answer::finish(answer, &id).await;
            if let Some(name) = name {
                response.extensions_mut().insert(OperationName(name));
            }
            response
        };
        Box::pin(answered.instrument(span))
    }

    /// Answers a request by its bucket's CORS rules.
    pub async fn answer(&self, head: Parts, body: Upload, slot: Option<OwnedSemaphorePermit>) -> Response {
        let allowed = cors::allowed(&self.doorkeeper.unchecked, &self.hosts, &head).await;
        if head.method == Method::OPTIONS {
            return cors::answer_preflight(allowed);
        }
        let has_signature = is_signed(&head);
        let mut response = self.answer_without_cors(head, body, slot).await;
        // A CDN would serve its copy after the signature has expired.
        if has_signature {
            response.headers_mut().insert("cdn-cache-control", HeaderValue::from_static("no-store"));
        }
        // A page may fetch what it has shown as an image before, and that copy has no CORS headers.
        response.headers_mut().insert(header::VARY, HeaderValue::from_static("Origin"));
        // If the rules cannot be read, the browser withholds the answer from the page.
        response.headers_mut().extend(allowed.ok().flatten().unwrap_or_default());
        response
    }

    /// Sets `name` to that of the request's operation, also if it then fails.
    async fn handle(
        &self,
        mut head: Parts,
        payload: Payload,
        name: &mut Option<&'static str>,
    ) -> Result<HttpResponse, Refusal> {
        let target = self.hosts.target(&head)?;
        let mut query = Query::parse(head.uri.query());
        if signature::is_form(&head) && !is_signed(&head) {
            *name = Some("PostObject");
            return Ok(form::post(&self.doorkeeper, &target, head, &query, payload).await?);
        }
        let (signer, payload) = self.verifier.verify(&mut head, &mut query, &target, payload).await?;
        let operation = Operation::find(&head.method, &target, &query, &head.headers)
            .map_err(|error| target.explain(error))?;
        *name = Some(operation.name);
        // A document is held in memory, and an upload in parts takes up space unseen.
        let needs_signature = match operation.body {
            BodyKind::Xml(..) | BodyKind::Policy => true,
            BodyKind::None | BodyKind::Data => {
                matches!(head.method, Method::PUT | Method::POST) && query.names().any(|name| name != "x-id")
            }
        };
        if signer.is_none() && needs_signature && operation.name != "CreateBucket" {
            return Err(s3_error!(AccessDenied, "{} needs a signature.", operation.name).into());
        }
        let method = head.method.clone();
        let is_presigned = signer.is_some() && signature::authorization(&head.headers).is_none();
        let asker = self.doorkeeper.admit(signer, is_presigned, head, &target, query).await?;
        let request = translate(method, operation, &target, asker, payload).await?;
        let answer = self.translator.call(request).await.map_err(Refusal::internal)?;
        Ok(answer::correct(operation, answer))
    }
}

/// The request as the translator gets it: path style, without a signature, with only what `s3s` is to parse.
async fn translate(
    method: Method,
    operation: &Operation,
    target: &Target,
    asker: Asker,
    payload: Payload,
) -> S3Result<Request<s3s::Body>> {
    let body = match operation.body {
        BodyKind::None => s3s::Body::empty(),
        BodyKind::Data => {
            asker.set_payload(payload);
            s3s::Body::empty()
        }
        BodyKind::Xml(..) | BodyKind::Policy => document::read(operation, &asker, payload).await?.into(),
    };
    let uri = format!("{}?{}", target.path, operation.query_to_parse(&asker.query));
    let mut request = Request::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = uri.parse().map_err(|_| s3_error!(InvalidURI, "The URL is too long."))?;
    *request.headers_mut() = operations::headers_to_parse(&asker.headers);
    request.extensions_mut().insert(Arc::new(asker));
    Ok(request)
}
