//! `PROPFIND` (RFC 4918, section 9.1). The library's own leaves out missing properties, the quotes of ETags and, without
//! `Depth`, the resource itself. Also the page of links that a folder's `GET` returns.
//!
//! Invariant: a listing that lacks names never looks complete, because a client would delete its own copies of them.

mod multistatus;
mod selection;

use std::io;

use bytes::Bytes;
use dav_server::davpath::DavPath;
use dav_server::fs::{FsError, FsResult};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_http::error::Failure;
use kepler_http::routes::DRIVE;
use kepler_records::lock::Lock;
use kepler_service::{Freshness, ReadError};
use sync_wrapper::SyncStream;
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderValue, StatusCode, header};
use warp::reply::{Reply as _, Response};
use xml::escape::escape_str_attribute;

use self::multistatus::{Multistatus, Resource};
use self::selection::Selection;
use crate::asked::{href, look_at};
use crate::depth::Depth;
use crate::entry::Entry;
use crate::tree::Tree;
use crate::tree::space::DriveSpace;

/// Bytes of a listing that are produced before its status is sent, so that a failure among them is a plain 503.
const HELD_BACK: usize = 1 << 20;

const XML: &str = "application/xml; charset=utf-8";

pub(crate) const HTML: &str = "text/html; charset=utf-8";

const INDEX_START: &str = "<!DOCTYPE html>\n<title>WebDAV folder</title>\n<ul>\n";

/// The body of the 403 after which clients walk a tree folder by folder.
const FINITE_DEPTH: &str =
    r#"<?xml version="1.0" encoding="utf-8"?><D:error xmlns:D="DAV:"><D:propfind-finite-depth/></D:error>"#;

/// Answers a `PROPFIND`.
///
/// # Errors
/// 400 for a malformed body, and 503 without a majority.
pub(crate) async fn answer(mut tree: Tree, head: Parts, body: &[u8]) -> Result<Response, Failure> {
    let selection = Selection::parse(body)?;
    let head = match look_at(head, &mut tree).await {
        Ok(head) => head,
        Err(status) => return Ok(tree.trouble.explained(status).unwrap_or_else(|| status.into_response())),
    };
    finish(list(tree, &head, selection).await)
}

/// Answers the `GET` of a folder with a link to each entry. lftp takes any page for the folder's listing.
///
/// # Errors
/// 503 without a majority.
pub(crate) async fn index(mut tree: Tree) -> Result<Response, Failure> {
    tree.freshness = Freshness::Acknowledged;
    let folder = tree.path.clone();
    let links = tree.entries(&folder).map_ok(move |Entry { name, metadata, .. }| {
        let href = href(&child_path(&folder, &name), metadata.is_folder);
        format!("<li><a href=\"{}\">{}</a></li>\n", escape_str_attribute(&href), escape_str_attribute(&name))
    });
    let end = stream::iter([Ok("</ul>\n".to_owned())]);
    finish(respond(StatusCode::OK, HTML, INDEX_START.to_owned(), links.chain(end).boxed()).await)
}

fn child_path(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// The answer for a listing or its failure, which no cache may reuse.
fn finish(listing: FsResult<Response>) -> Result<Response, Failure> {
    let mut response = match listing {
        Ok(response) => response,
        Err(FsError::NotFound) => StatusCode::NOT_FOUND.into_response(),
        Err(FsError::Forbidden) => StatusCode::FORBIDDEN.into_response(),
        Err(_) => return Err(unlisted()),
    };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

async fn list(tree: Tree, head: &Parts, selection: Selection) -> FsResult<Response> {
    let path = tree.path.clone();
    let mut address = DavPath::new(head.uri.path()).map_err(|_| FsError::Forbidden)?;
    address.set_prefix(DRIVE).map_err(|_| FsError::Forbidden)?;
    let found = tree.see(&address).await?;
    let metadata = found.metadata();
    let is_folder = metadata.is_folder;
    let depth = match (is_folder, Depth::of(&head.headers)) {
        (false, _) => Depth::Zero,
        // The RFC suggests infinity, but clients that send no depth expect one level.
        (true, Ok(depth)) => depth.unwrap_or(Depth::One),
        (true, Err(status)) => return Ok(status.into_response()),
    };
    if depth == Depth::Infinity {
        let refusal = warp::reply::with_header(FINITE_DEPTH, header::CONTENT_TYPE, XML);
        return Ok(warp::reply::with_status(refusal, StatusCode::FORBIDDEN).into_response());
    }

    let space = if selection.asks_for_space() { visible_space(&tree).await? } else { None };
    let mut locks = LockCache::new(tree.clone(), selection.asks_for_locks());
    let multistatus = Multistatus::new(selection, user_agent(&head.headers));
    let mut start = multistatus.start();
    if depth != Depth::OneWithoutRoot {
        let locks = locks.covering(&path).await?;
        let resource = Resource { path: path.clone(), metadata, custom: found.properties(), locks, space };
        start += &multistatus.response(&resource);
    }
    let entries = match depth {
        Depth::Zero => stream::empty().boxed(),
        _ => describe(tree.entries(&path), path.clone(), locks, multistatus),
    };
    let end = stream::iter([Ok(multistatus::END.to_owned())]);
    let mut response = respond(StatusCode::MULTI_STATUS, XML, start, entries.chain(end).boxed()).await?;
    if is_folder && !head.uri.path().ends_with('/') {
        let location = HeaderValue::try_from(href(&path, true)).expect("it is percent-encoded");
        response.headers_mut().insert(header::CONTENT_LOCATION, location);
    }
    Ok(response)
}

fn user_agent(headers: &HeaderMap) -> &str {
    headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default()
}

/// The space of the request's folder, if the caller may know it.
async fn visible_space(tree: &Tree) -> FsResult<Option<DriveSpace>> {
    match tree.space().await {
        Ok(space) => Ok(Some(space)),
        Err(FsError::NotImplemented) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A `response` element for each of the entries of `folder`.
fn describe(
    entries: BoxStream<'static, FsResult<Entry>>,
    folder: String,
    locks: LockCache,
    multistatus: Multistatus,
) -> BoxStream<'static, FsResult<String>> {
    let state = (entries, folder, locks, multistatus);
    let responses = stream::try_unfold(state, |(mut entries, folder, mut locks, multistatus)| async move {
        let Some(Entry { name, metadata, custom }) = entries.try_next().await? else { return Ok(None) };
        let path = child_path(&folder, &name);
        let resource = Resource { locks: locks.covering(&path).await?, path, metadata, custom, space: None };
        let xml = multistatus.response(&resource);
        Ok(Some((xml, (entries, folder, locks, multistatus))))
    });
    responses.boxed()
}

/// A response with this body. A failure after [`HELD_BACK`] bytes breaks it off.
async fn respond(
    status: StatusCode,
    media_type: &'static str,
    mut start: String,
    rest: BoxStream<'static, FsResult<String>>,
) -> FsResult<Response> {
    let mut rest = rest.fuse();
    while start.len() < HELD_BACK
        && let Some(piece) = rest.try_next().await?
    {
        start += &piece;
    }
    let pieces = stream::iter([Ok(start)]).chain(rest).map_ok(Bytes::from);
    let body = pieces.map_err(|_| io::Error::other("a WebDAV listing is incomplete"));
    let mut response = warp::reply::stream(SyncStream::new(body)).into_response();
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    Ok(response)
}

/// The answer to a listing that could not be completed.
fn unlisted() -> Failure {
    let detail =
        "the folder cannot be listed completely, because too few nodes answer: retry when more are up";
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "no-quorum", detail).with_header(header::RETRY_AFTER, "1")
}

/// The locks of one top-level folder at a time, so that a listing reads them once.
struct LockCache {
    tree: Tree,
    is_needed: bool,
    top: Option<String>,
    locks: Vec<Lock>,
}

impl LockCache {
    fn new(tree: Tree, is_needed: bool) -> Self {
        Self { tree, is_needed, top: None, locks: Vec::new() }
    }

    /// The locks that cover a path.
    async fn covering(&mut self, path: &str) -> FsResult<Vec<Lock>> {
        let top = path.split('/').next().unwrap_or_default();
        if self.is_needed && self.top.as_deref() != Some(top) {
            self.locks = match self.tree.services.locks(top).await {
                Ok(locks) => locks,
                // A listing does not depend on the locks. Writes do, and fail.
                Err(ReadError::Undecodable(_)) => Vec::new(),
                Err(error) => return Err(self.tree.trouble.unread(error)),
            };
            self.top = Some(top.to_owned());
        }
        Ok(self.locks.iter().filter(|lock| lock.holds_for(path)).cloned().collect())
    }
}
