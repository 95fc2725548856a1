//! WebDAV (RFC 4918) under `/dav/`: the files as a drive that file managers open, translated into calls of the services.
//!
//! The library `dav-server` works in single steps, and replaces a file by deleting it first. `asked` refuses the requests
//! for which that would do harm, before the library sees them.
//!
//! | module | owns |
//! | --- | --- |
//! | `asked`, `conditions`, `xml_body`, `digests`, `mtime` | checking a request's headers and body |
//! | `filesystem`, `tree`, `entry`, `file` | the file system that the library works on |
//! | `locks` | the library's lock system, on the cluster's locks |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod asked;
mod conditions;
mod digests;
mod entry;
mod file;
mod filesystem;
mod locks;
mod mtime;
mod tree;
mod xml_body;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::Bytes;
use dav_server::DavHandler;
use dav_server::fs::FsError;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use kepler_http::AuthenticatedRequest;
use kepler_http::body::{PIECE, Upload};
use kepler_http::error::Failure;
use kepler_http::files::KEPLER_CONSISTENCY;
use kepler_http::routes::DRIVE;
use kepler_service::{Body, Freshness, GuardedServices, ReadError, WriteError};
use kepler_types::access::Caller;
use parking_lot::Mutex;
use sync_wrapper::SyncWrapper;
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use warp::reply::{Reply as _, Response};

use self::asked::{look_at, measure};
use self::locks::LockedPaths;
use self::tree::Tree;
use self::xml_body::Wishes;

/// Bytes of a listing that are produced before its status is sent, so that a failure among them is a plain 503.
const HELD_BACK: usize = 1 << 20;

/// Whether a request is `OPTIONS /`. Windows sends it, without a password, before it maps any path of a server.
pub fn is_discovery(head: &Parts) -> bool {
    head.method == Method::OPTIONS && head.uri.path() == "/"
}

/// The answer to [`is_discovery`].
pub fn discovery() -> Response {
    let mut response = Response::default();
    for (name, value) in [("dav", "1,2"), ("ms-author-via", "DAV"), ("allow", "GET, HEAD, OPTIONS")] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Answers a request.
pub fn respond(asked: AuthenticatedRequest, head: Parts, body: Incoming) -> BoxFuture<'static, Response> {
    Box::pin(receive(asked, head, body))
}

/// Takes a request's body, which is a file or a small XML document.
async fn receive(asked: AuthenticatedRequest, mut head: Parts, body: Incoming) -> Response {
    let AuthenticatedRequest { shared, caller, services, gone, .. } = asked;
    let writes = matches!(head.method, Method::PUT | Method::PATCH);
    let slot = match writes.then(|| shared.upload_slot()).transpose() {
        Ok(slot) => slot,
        Err(failure) => return failure.into_response(),
    };
    let pieces = http_body_util::BodyDataStream::new(body);
    let mut body = Upload::new(shared, pieces, &head.headers, gone);
    if writes {
        match measure(&mut head) {
            Ok(length) => body.announced = body.announced.or(length),
            Err(status) => return warp::reply::with_status("", status).into_response(),
        }
        return store(services, &caller, head, body.into_body(slot))
            .await
            .unwrap_or_else(Failure::into_response);
    }
    match body.collect(xml_body::MAX_BYTES).await.and_then(|xml| xml_body::prepare(&head, xml)) {
        Ok((xml, wishes)) => {
            let body = stream::iter((!xml.is_empty()).then(|| Ok(Bytes::from(xml))));
            answer(services, &caller, head, Box::pin(body), wishes).await
        }
        Err(failure) => failure.into_response(),
    }
}

/// Answers a `PUT` or `PATCH`.
async fn store(
    services: Arc<GuardedServices>,
    caller: &Caller,
    head: Parts,
    body: Body,
) -> Result<Response, Failure> {
    let mtime = mtime::of_upload(&head.headers)?;
    let (body, verdict) = digests::verify(&head.headers, body)?;
    let response = answer(services, caller, head, body, Wishes { mtime, space: false }).await;
    verdict.failure().map_or(Ok(response), Err)
}

/// Hands a request to the library.
async fn answer(
    services: Arc<GuardedServices>,
    caller: &Caller,
    head: Parts,
    body: Body,
    Wishes { mtime, space }: Wishes,
) -> Response {
    let (trouble, method) = (Trouble::default(), head.method.clone());
    let mut tree = Tree::new(services, caller.clone(), trouble.clone());
    tree.mtime = mtime;
    tree.asks_for_space = space && head.headers.get("depth").is_some_and(|depth| depth == "0");
    tree.freshness = match method.as_str() {
        "GET" | "HEAD" => Freshness::Local,
        "PROPFIND" | "OPTIONS" => Freshness::Acknowledged,
        _ => Freshness::Majority,
    };
    let has_read_locally = tree.has_read_locally.clone();
    let (status, mut headers, body) = match look_at(head, &mut tree).await {
        Err(status) => (status, HeaderMap::new(), dav_server::body::Body::empty()),
        Ok(head) => {
            let locks = LockedPaths::new(tree.clone());
            let handler = DavHandler::builder()
                .strip_prefix(DRIVE)
                .filesystem(Box::new(tree))
                .locksystem(Box::new(locks))
                .principal(caller.id.to_string())
                .read_buf_size(PIECE)
                .build_handler();
            let body = StreamBody::new(body.map_ok(Frame::data));
            let (head, body) = handler.handle(Request::from_parts(head, body)).await.into_parts();
            // A lock that was set during the request. Dropping the body ends the library's walk over the folder.
            if head.status == StatusCode::MULTI_STATUS && trouble.get() == Some(StatusCode::LOCKED) {
                (StatusCode::LOCKED, HeaderMap::new(), dav_server::body::Body::empty())
            } else {
                (head.status, head.headers, body)
            }
        }
    };
    if mtime.is_some() && matches!(status, StatusCode::CREATED | StatusCode::NO_CONTENT) {
        headers.insert(mtime::HEADER, HeaderValue::from_static("accepted"));
    }
    if has_read_locally.load(Ordering::Relaxed) {
        headers.insert(KEPLER_CONSISTENCY, HeaderValue::from_static("local"));
    }
    // A listing that lacks names must not look whole: a client would delete its own copies of them.
    let whole = (status == StatusCode::MULTI_STATUS).then(|| trouble.clone());
    let (mut pieces, mut first) = (Pieces { body: SyncWrapper::new(body), whole }.fuse(), Vec::new());
    if status == StatusCode::MULTI_STATUS && method == "PROPFIND" {
        while first.len() < HELD_BACK {
            match pieces.next().await {
                Some(Ok(piece)) => first.extend_from_slice(&piece),
                Some(Err(_)) => return unlisted(),
                None => break,
            }
        }
    }
    let first = stream::iter((!first.is_empty()).then(|| Ok(Bytes::from(first))));
    let mut response = warp::reply::stream(first.chain(pieces)).into_response();
    *response.headers_mut() = headers;
    let refused = status.is_client_error() || status.is_server_error();
    *response.status_mut() = trouble.get().filter(|_| refused).unwrap_or(status);
    let headers = response.headers_mut();
    if refused && trouble.get() == Some(StatusCode::SERVICE_UNAVAILABLE) {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    // What is stored is data, and never a page of this node.
    let sandbox = HeaderValue::from_static("sandbox; default-src 'none'");
    headers.insert(header::CONTENT_SECURITY_POLICY, sandbox);
    response
}

/// The answer to a listing that could not be completed.
fn unlisted() -> Response {
    let detail =
        "the folder cannot be listed completely, because too few nodes answer: retry when more are up";
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "no-quorum", detail)
        .with_header(header::RETRY_AFTER, "1")
        .into_response()
}

/// The body of an answer, which several threads may know: warp asks for that, and only one ever reads it.
struct Pieces {
    body: SyncWrapper<dav_server::body::Body>,
    /// Of a 207: where a failed read is noted, which breaks the answer off.
    whole: Option<Trouble>,
}

impl Stream for Pieces {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = Pin::new(self.body.get_mut()).poll_next(context);
        let unavailable = |trouble: &mut Trouble| trouble.get() == Some(StatusCode::SERVICE_UNAVAILABLE);
        if next.is_ready() && self.whole.take_if(unavailable).is_some() {
            return Poll::Ready(Some(Err(io::Error::other("a WebDAV listing is incomplete"))));
        }
        next
    }
}

/// Why a call failed, where the library knows no word for it.
#[derive(Clone, Debug, Default)]
struct Trouble(Arc<Mutex<Option<StatusCode>>>);

impl Trouble {
    fn note(&self, status: StatusCode) {
        *self.0.lock() = Some(status);
    }

    /// Why something was not read, as far as the library can say that.
    fn unread(&self, error: ReadError) -> FsError {
        match error {
            ReadError::NotFound(_) => FsError::NotFound,
            error => {
                tracing::debug!(%error, "a WebDAV read failed");
                self.note(StatusCode::SERVICE_UNAVAILABLE);
                FsError::GeneralFailure
            }
        }
    }

    /// The same of what was not written.
    fn unwritten(&self, error: WriteError) -> FsError {
        match error {
            WriteError::NotFound(_) => FsError::NotFound,
            WriteError::Denied(_)
            | WriteError::InvalidName(_)
            | WriteError::InvalidAttribute(_)
            | WriteError::InvalidKey(_)
            | WriteError::RecordTooLarge(_)
            | WriteError::InvalidRange(_)
            | WriteError::IntoItself { .. }
            | WriteError::NotOwner(_)
            | WriteError::MergesShared { .. }
            | WriteError::NoSuchPart(_)
            | WriteError::History(_)
            | WriteError::Conflicted(_) => FsError::Forbidden,
            WriteError::PreconditionFailed { .. } | WriteError::Taken(_) => {
                self.note(StatusCode::PRECONDITION_FAILED);
                FsError::Exists
            }
            WriteError::DiskFull { .. }
            | WriteError::AtCapacity { .. }
            | WriteError::NoRoom
            | WriteError::SoleHolderFull(_)
            | WriteError::TooManyLocks
            | WriteError::OverQuota(_)
            | WriteError::FullOfHistory(_) => FsError::InsufficientStorage,
            WriteError::Read(error) => self.unread(error),
            error => {
                tracing::debug!(%error, "a WebDAV write failed");
                self.note(StatusCode::SERVICE_UNAVAILABLE);
                FsError::GeneralFailure
            }
        }
    }

    fn get(&self) -> Option<StatusCode> {
        *self.0.lock()
    }
}
