//! WebDAV (RFC 4918) under `/dav/`: the files as a drive that file managers open, translated into calls of the services.
//!
//! The library `dav-server` works in single steps, and replaces a file by deleting it first. `asked` refuses the requests
//! for which that would do harm, before the library sees them.
//!
//! | module | owns |
//! | --- | --- |
//! | `asked`, `conditions`, `depth`, `xml_body`, `mtime` | checking a request's headers and body |
//! | `namespaces` | the XML namespaces of properties |
//! | `propfind` | listings, which do not use the library |
//! | `filesystem`, `tree`, `entry`, `file` | the file system that the library works on |
//! | `locks` | the library's lock system, on the cluster's locks |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod asked;
mod conditions;
mod depth;
mod entry;
mod file;
mod filesystem;
mod locks;
mod mtime;
mod namespaces;
mod propfind;
mod tree;
mod xml_body;

use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use dav_server::DavHandler;
use dav_server::fs::FsError;
use futures::future::BoxFuture;
use futures::{Stream, TryStreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use kepler_http::AuthenticatedRequest;
use kepler_http::body::{PIECE, Upload};
use kepler_http::error::Failure;
use kepler_http::files::{KEPLER_CONSISTENCY, PRIVATE_FILE_CACHING};
use kepler_http::routes::DRIVE;
use kepler_service::{Body, BodyError, Freshness, ReadError, WriteError};
use parking_lot::Mutex;
use sync_wrapper::SyncWrapper;
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use warp::reply::{Reply as _, Response};

use self::asked::{look_at, measure};
use self::locks::LockedPaths;
use self::tree::Tree;

/// The methods of the drive. Office opens a file read-only unless its folder allows writing, so every path names all.
const METHODS: [&str; 13] = [
    "OPTIONS",
    "GET",
    "HEAD",
    "PUT",
    "PATCH",
    "DELETE",
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "COPY",
    "MOVE",
    "LOCK",
    "UNLOCK",
];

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

pub fn respond(asked: AuthenticatedRequest, head: Parts, body: Incoming) -> BoxFuture<'static, Response> {
    Box::pin(receive(asked, head, body))
}

/// Answers a request, and adds the headers that all answers have.
async fn receive(asked: AuthenticatedRequest, head: Parts, body: Incoming) -> Response {
    let mut tree = Tree::new(Arc::clone(&asked.services), asked.caller.clone());
    tree.freshness = match head.method.as_str() {
        "GET" | "HEAD" => Freshness::Local,
        "PROPFIND" | "OPTIONS" => Freshness::Acknowledged,
        _ => Freshness::Majority,
    };
    let has_read_locally = Arc::clone(&tree.has_read_locally);
    let is_download = matches!(head.method, Method::GET | Method::HEAD);
    let mut response = dispatch(asked, tree, head, body).await.unwrap_or_else(Failure::into_response);
    let headers = response.headers_mut();
    if has_read_locally.load(Ordering::Relaxed) {
        headers.insert(KEPLER_CONSISTENCY, HeaderValue::from_static("local"));
    }
    if is_download {
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(PRIVATE_FILE_CACHING));
    }
    // What is stored is data, and never a page of this node.
    let sandbox = HeaderValue::from_static("sandbox; default-src 'none'");
    headers.insert(header::CONTENT_SECURITY_POLICY, sandbox);
    response
}

/// Takes a request's body, which is a file or a small XML document.
async fn dispatch(
    asked: AuthenticatedRequest,
    mut tree: Tree,
    mut head: Parts,
    body: Incoming,
) -> Result<Response, Failure> {
    let AuthenticatedRequest { shared, gone, .. } = asked;
    let writes = matches!(head.method, Method::PUT | Method::PATCH);
    let slot = writes.then(|| shared.upload_slot()).transpose()?;
    let pieces = http_body_util::BodyDataStream::new(body);
    let mut body = Upload::new(shared, pieces, &head.headers, gone);
    if writes {
        match measure(&mut head) {
            Ok(length) => body.announced = body.announced.or(length),
            Err(status) => return Ok(status.into_response()),
        }
        body.expect_checksums(&head.headers)?;
        return store(tree, head, body.into_body(slot)).await;
    }
    let xml = body.collect(xml_body::MAX_BYTES).await?;
    if head.method == "PROPFIND" {
        return propfind::answer(tree, head, &xml).await;
    }
    let (xml, mtime) = xml_body::prepare(&head, xml)?;
    tree.mtime = mtime;
    let body = stream::iter((!xml.is_empty()).then(|| Ok(Bytes::from(xml))));
    Ok(answer(tree, head, Box::pin(body)).await)
}

/// Answers a `PUT` or `PATCH`.
async fn store(mut tree: Tree, head: Parts, body: Body) -> Result<Response, Failure> {
    tree.mtime = mtime::of_upload(&head.headers)?;
    // The library reports any failure of a body alike, so the cause is kept here.
    let mismatch = Arc::new(OnceLock::new());
    let noted = Arc::clone(&mismatch);
    let body = body.inspect_err(move |error| {
        if let BodyError::Mismatch(header) = error {
            noted.get_or_init(|| *header);
        }
    });
    let response = answer(tree, head, Box::pin(body)).await;
    mismatch.get().map_or(Ok(response), |header| Err(BodyError::Mismatch(header).into()))
}

/// Hands a request to the library, and corrects its answer.
async fn answer(mut tree: Tree, head: Parts, body: Body) -> Response {
    let trouble = tree.trouble.clone();
    let method = head.method.clone();
    let sets_mtime = tree.mtime.is_some();
    let (status, mut headers, body) = match look_at(head, &mut tree).await {
        Err(status) => (status, HeaderMap::new(), dav_server::body::Body::empty()),
        Ok(head) => {
            let handler = DavHandler::builder()
                .strip_prefix(DRIVE)
                .principal(tree.caller.id.to_string())
                .locksystem(Box::new(LockedPaths::new(tree.clone())))
                .filesystem(Box::new(tree.clone()))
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
    // The library redirects or refuses only the read of a folder.
    let reads = matches!(method, Method::GET | Method::HEAD);
    if reads && matches!(status, StatusCode::FOUND | StatusCode::METHOD_NOT_ALLOWED) {
        if method == Method::HEAD {
            // Clients only ask whether the folder exists, which takes no listing.
            return warp::reply::with_header(StatusCode::OK, header::CONTENT_TYPE, propfind::HTML)
                .into_response();
        }
        return propfind::index(tree).await.unwrap_or_else(Failure::into_response);
    }
    if sets_mtime && matches!(status, StatusCode::CREATED | StatusCode::NO_CONTENT) {
        headers.insert(mtime::HEADER, HeaderValue::from_static("accepted"));
    }
    if method == Method::OPTIONS {
        headers.insert(header::ALLOW, methods_except(None));
    } else if status == StatusCode::METHOD_NOT_ALLOWED {
        headers.insert(header::ALLOW, methods_except(Some(method.as_str())));
    }
    let refused = status.is_client_error() || status.is_server_error();
    if refused && trouble.get() == Some(StatusCode::SERVICE_UNAVAILABLE) {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    let status = if refused { trouble.get().unwrap_or(status) } else { status };
    if let Some(mut response) = trouble.explained(status) {
        // The library closes the connection if it has not read the request's body.
        if let Some(connection) = headers.remove(header::CONNECTION) {
            response.headers_mut().insert(header::CONNECTION, connection);
        }
        return response;
    }
    let whole = (status == StatusCode::MULTI_STATUS).then(|| trouble.clone());
    let mut response = warp::reply::stream(Pieces { body: SyncWrapper::new(body), whole }).into_response();
    *response.headers_mut() = headers;
    *response.status_mut() = status;
    response
}

/// The value of an `Allow` header.
fn methods_except(refused: Option<&str>) -> HeaderValue {
    let allowed: Vec<&str> = METHODS.into_iter().filter(|method| Some(*method) != refused).collect();
    HeaderValue::try_from(allowed.join(", ")).expect("methods are ASCII")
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
            return Poll::Ready(Some(Err(io::Error::other("a WebDAV request is incomplete"))));
        }
        next
    }
}

/// Why a call failed, where the library knows no word for it.
#[derive(Clone, Debug, Default)]
struct Trouble {
    status: Arc<Mutex<Option<StatusCode>>>,
    /// Why a request was refused. It becomes the body of a 403 or 507.
    reason: Arc<Mutex<Option<String>>>,
}

impl Trouble {
    fn note(&self, status: StatusCode) {
        *self.status.lock() = Some(status);
    }

    fn explain(&self, reason: String) {
        *self.reason.lock() = Some(reason);
    }

    /// The response with this status and the noted reason, if it is a status that gives one.
    fn explained(&self, status: StatusCode) -> Option<Response> {
        let gives_reason = matches!(status, StatusCode::FORBIDDEN | StatusCode::INSUFFICIENT_STORAGE);
        let reason = self.reason.lock().take_if(|_| gives_reason)?;
        Some(warp::reply::with_status(reason + "\n", status).into_response())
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
            | WriteError::Conflicted(_) => {
                self.explain(error.to_string());
                FsError::Forbidden
            }
            WriteError::PreconditionFailed { .. } | WriteError::Taken(_) => {
                self.note(StatusCode::PRECONDITION_FAILED);
                FsError::Exists
            }
            WriteError::Full(_)
            | WriteError::NoRoom
            | WriteError::NoRoomFor(_)
            | WriteError::SoleHolderFull(_)
            | WriteError::TooManyLocks
            | WriteError::OverQuota(_)
            | WriteError::FullOfHistory(..) => {
                self.explain(error.to_string());
                FsError::InsufficientStorage
            }
            WriteError::Read(error) => self.unread(error),
            error => {
                tracing::debug!(%error, "a WebDAV write failed");
                self.note(StatusCode::SERVICE_UNAVAILABLE);
                FsError::GeneralFailure
            }
        }
    }

    fn get(&self) -> Option<StatusCode> {
        *self.status.lock()
    }
}
