//! Handlers for files: put, patch, get, delete, list, stat and links.

use ::headers::{AcceptRanges, HeaderMapExt as _};
use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::endpoint::{
    CreateLink, DeleteFile, GetFile, ListEarlierVersions, ListFiles, PatchFile, PutFile, StatFile,
};
use kepler_base::clock::wall_clock;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::history::object_version::without_label;
use kepler_service::{
    Body, BodyError, ContentPiece, Description, ListQuery, MissingResource, OpenFile, Page, ReadError,
    Receipt, Source, WriteRequest,
};
use kepler_types::file_meta::pinned;
use kepler_types::version::Version;
use warp::http::StatusCode;
use warp::http::header::{self, HeaderMap, HeaderName};
use warp::reply::{Reply, Response};

use crate::answer::WithHeaders;
use crate::body::Upload;
use crate::conditions::{Verdict, etag};
use crate::error::Failure;
use crate::places::{pieces, places};
use crate::ticket::{Subject, TICKET_LIFETIME};
use crate::url::{version_of, version_parameter};
use crate::zeros::ZeroRuns;
use crate::{Call, ListenerState, body, conditions, headers, set, url};

const KEPLER_CID: HeaderName = HeaderName::from_static("kepler-cid");
/// The response header that says whether a majority was asked.
pub const KEPLER_CONSISTENCY: HeaderName = HeaderName::from_static("kepler-consistency");

/// Identifies the names that a page covers; see [`api::scope_digest`].
pub(crate) const KEPLER_SCOPE: HeaderName = HeaderName::from_static(api::SCOPE_HEADER);
const KEPLER_INEXACT: HeaderName = HeaderName::from_static("kepler-inexact");
const KEPLER_KEEP_TAIL: HeaderName = HeaderName::from_static("kepler-keep-tail");
const KEPLER_CONFLICTS: HeaderName = HeaderName::from_static("kepler-conflicts");

/// The `Cache-Control` of a stored file that not everybody may read.
pub const PRIVATE_FILE_CACHING: &str = "private, no-cache, no-transform";

pub(crate) const MAX_PAGE: usize = 1000;

pub(crate) async fn put(call: Call, params: PutFile) -> Result<WithHeaders<api::Receipt>, Failure> {
    let PutFile { name, durability, zeros } = params;
    let description = Some(Description {
        content_type: headers::content_type(&call.headers)?,
        attributes: headers::attributes(&call.headers)?,
    });
    refuse_partial(&call.headers)?;
    let zeros = ZeroRuns::parse(zeros.as_deref(), call.body.announced)?;
    let announced = zeros.filled_length;
    let body = zeros.fill(body_of(&call.shared, call.body)?);
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    let pieces = vec![ContentPiece::of_body(announced, body)];
    let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
    Ok(receipt_response(call.services.write(request).await?))
}

/// Writes the body at `at`, or appends it; at several places if those have lengths.
pub(crate) async fn patch(call: Call, params: PatchFile) -> Result<WithHeaders<api::Receipt>, Failure> {
    let PatchFile { name, at, size, durability, zeros } = params;
    refuse_partial(&call.headers)?;
    let zeros = ZeroRuns::parse(zeros.as_deref(), call.body.announced)?;
    let places = places(at.as_deref(), size, zeros.filled_length)?;
    let head = call.services.head(&name).await?;
    let kept = head.content.as_ref().ok_or_else(|| ReadError::NotFound(MissingResource::from(&name)))?;
    let mut attributes = match call.headers.contains_key(headers::KEPLER_ATTRIBUTES) {
        true => headers::attributes(&call.headers)?,
        false => kept.attributes.clone(),
    };
    pinned::remove(&mut attributes);
    let content_type = headers::content_type(&call.headers)?.or_else(|| kept.content_type.clone());
    let description = Some(Description { content_type, attributes });
    // An edit replaces the version that it read, and nothing newer.
    let precondition = match conditions::of_write(&call.services, &call.headers, &name).await? {
        Precondition::None => Precondition::Head(head.dot),
        Precondition::Head(dot) if dot != head.dot => {
            return Err(Failure::precondition_failed(Some(head.dot)));
        }
        other => other,
    };
    let announced = zeros.filled_length.unwrap_or(0);
    let body = zeros.fill(body_of(&call.shared, call.body)?);
    let keeps_tail = call.headers.get(KEPLER_KEEP_TAIL).is_some_and(|value| value == "1");
    let pieces = match places {
        Some(places) => {
            let bodies = body::cut(body, places.iter().map(|place| place.length));
            pieces(&head, places.into_iter().zip(bodies), size, keeps_tail)
        }
        None => vec![
            ContentPiece::Part { from: Source::Version(Box::new(head)), offset: 0, length: None, keeps_tail },
            ContentPiece::Announced(announced, body),
        ],
    };
    let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
    Ok(receipt_response(call.services.write(request).await?))
}

/// A body that is not announced to be too large, with a slot of its own.
fn body_of(shared: &ListenerState, body: Upload) -> Result<Body, Failure> {
    let max = shared.config.limits.max_file_bytes;
    if body.announced.is_some_and(|announced| announced > max) {
        return Err(BodyError::TooLarge(max).into());
    }
    Ok(body.into_body(Some(shared.upload_slot()?)))
}

pub(crate) async fn get(call: Call, params: GetFile) -> Result<Response, Failure> {
    let GetFile { name, version, as_of, download, .. } = params;
    let version = version_parameter(version)?;
    let (file, doubt) = match (version, as_of.as_deref()) {
        (version, None) => (call.services.open(&name, version).await?, None),
        (None, Some(as_of)) => call.services.open_as_of(&name, as_of).await?,
        (Some(_), Some(_)) => return Err(Failure::bad_parameter("give either version or as_of, not both")),
    };
    let Some(content) = file.version.content.clone() else {
        return Err(ReadError::NotFound(MissingResource::Name(name)).into());
    };
    let dot = file.version.dot;
    let unchanged_until = file.is_only_version.then(wall_clock);
    let verdict = conditions::of_read(&call.headers, &etag(dot), file.version.created_at, unchanged_until)?;
    let size = content.size;
    let part = match verdict {
        Verdict::Failed => return Err(Failure::precondition_failed(Some(dot))),
        Verdict::Serve { range: true } if !call.is_head => {
            conditions::part(&call.headers, size).map_err(|failure| failure.with_etag(dot))?
        }
        Verdict::Serve { .. } | Verdict::NotModified => None,
    };
    let range = part.clone().unwrap_or(0..size);
    let not_modified = verdict == Verdict::NotModified;
    let mut response = if not_modified || call.is_head || range.is_empty() {
        Response::default()
    } else {
        let mut bytes = file.read(range);
        // Wait for the first piece, so that a file that cannot be read gets an error status.
        let first = match bytes.next().await {
            Some(Err(error)) => return Err(error.into()),
            first => futures::stream::iter(first),
        };
        warp::reply::stream(body::download(Box::pin(first.chain(bytes)))).into_response()
    };
    describe(&mut response, &file, !call.shared.config.access.has_tokens());
    if let Some(doubt) = doubt {
        set(&mut response, KEPLER_INEXACT, &doubt.to_string());
    }
    if not_modified {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        return Ok(response);
    }
    let content_type = content.content_type.filter(|t| headers::is_media_type(t));
    let content_type = content_type.as_deref().unwrap_or("application/octet-stream");
    let content_type = headers::harmless(content_type, &call.headers);
    let inline = headers::is_inline(content_type) && !download;
    let disposition = headers::disposition(name.as_str(), inline);
    headers::describe_bytes(&mut response, part, size, content_type, &disposition);
    Ok(response)
}

/// Sets the headers that GET, HEAD and 304 have in common.
fn describe(response: &mut Response, file: &OpenFile, public: bool) {
    response.headers_mut().typed_insert(etag(file.version.dot));
    if let Some(date) = conditions::last_modified(file.version.created_at, wall_clock()) {
        response.headers_mut().typed_insert(date);
    }
    response.headers_mut().typed_insert(AcceptRanges::bytes());
    // The file can change at any time, so caches must revalidate. Without `no-transform`, Cloudflare rewrites HTML.
    set(
        response,
        header::CACHE_CONTROL,
        if public { "no-cache, no-transform" } else { PRIVATE_FILE_CACHING },
    );
    if let Some(content) = &file.version.content {
        set(response, KEPLER_CID, &content.root.to_string());
        let attributes = without_label(content.attributes.clone());
        if !attributes.is_empty() {
            set(response, headers::KEPLER_ATTRIBUTES, &headers::attributes_text(&attributes));
        }
    }
    set(response, KEPLER_CONSISTENCY, file.consistency.as_str());
    if file.conflicts > 0 {
        set(response, KEPLER_CONFLICTS, &file.conflicts.to_string());
    }
}

pub(crate) async fn delete(call: Call, params: DeleteFile) -> Result<(), Failure> {
    let DeleteFile { name, version, durability } = params;
    let version = version_parameter(version)?;
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    call.services.delete(&name, version, precondition, durability).await?;
    Ok(())
}

pub(crate) async fn list(call: Call, params: ListFiles) -> Result<WithHeaders<api::Listing>, Failure> {
    let query = list_query(params.prefix, params.delimiter, params.after, params.limit)?;
    let Some(as_of) = params.as_of else {
        let scope = api::scope_digest(&call.caller, &query.prefix);
        let (page, consistency) = call.services.browse(query).await?;
        return Ok(listing_response(page, Vec::new(), consistency).and(KEPLER_SCOPE, scope));
    };
    let (page, inexact, consistency) = call.services.list_as_of(query, &as_of).await?;
    Ok(listing_response(page, inexact, consistency))
}

/// Checks the parameter `limit` of a listing.
pub(crate) fn page_limit(limit: Option<usize>, default: usize) -> Result<usize, Failure> {
    let limit = limit.unwrap_or(default);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(Failure::bad_parameter("the parameter limit is not a number from 1 to 1000"));
    }
    Ok(limit)
}

/// A page of names.
pub(crate) fn listing_response(
    page: Page,
    inexact: Vec<api::Inexact>,
    consistency: Consistency,
) -> WithHeaders<api::Listing> {
    let files = page.files.into_iter().filter_map(|live| file_entry(live.head, live.conflicts));
    let listing = api::Listing { files: files.collect(), prefixes: page.prefixes, next: page.next, inexact };
    with_consistency(listing, consistency)
}

/// A response that says whether a majority was asked.
pub(crate) fn with_consistency<T>(value: T, consistency: Consistency) -> WithHeaders<T> {
    WithHeaders::new(value, [(KEPLER_CONSISTENCY, consistency.as_str())])
}

/// A live name as a listing shows it.
pub(crate) fn file_entry(head: Version, conflicts: usize) -> Option<api::FileEntry> {
    let content = head.content?;
    Some(api::FileEntry {
        name: head.name,
        cid: content.root,
        size: content.size,
        content_type: content.content_type,
        created_at: head.created_at,
        etag: format!("\"{}\"", head.dot),
        conflicts,
        attributes: without_label(content.attributes),
    })
}

/// The parameters of a listing. An empty value counts as absent.
pub(crate) fn list_query(
    prefix: Option<String>,
    delimiter: Option<String>,
    after: Option<String>,
    limit: Option<usize>,
) -> Result<ListQuery, Failure> {
    Ok(ListQuery {
        prefix: prefix.unwrap_or_default(),
        delimiter: delimiter.filter(|text| !text.is_empty()),
        after: after.filter(|text| !text.is_empty()),
        limit: page_limit(limit, MAX_PAGE)?,
    })
}

pub(crate) async fn stat(call: Call, params: StatFile) -> Result<api::Stat, Failure> {
    Ok(call.services.stat(&params.name).await?)
}

pub(crate) async fn earlier(call: Call, params: ListEarlierVersions) -> Result<api::Earlier, Failure> {
    Ok(call.services.earlier(&params.name).await?)
}

pub(crate) async fn link(call: Call, _: CreateLink, new: api::NewLink) -> Result<api::Link, Failure> {
    let name = url::parse(&new.name)?;
    let version = version_of(new.version)?;
    let subject = Subject::File { name: name.clone(), version };
    let ticket = call.shared.config.access.tickets().issue(wall_clock(), &call.caller.id, &subject);
    let ticket =
        ticket.ok_or_else(|| Failure::internal(anyhow::anyhow!("cannot generate the ticket secret")))?;
    let mut address = format!("{}?ticket={ticket}", url::location(&name));
    if let Some(version) = version {
        address.push_str(&format!("&version={version}"));
    }
    if new.download {
        address.push_str("&download=1");
    }
    Ok(api::Link { url: address, expires_in_secs: TICKET_LIFETIME.as_secs() })
}

/// A receipt, with the headers that repeat its version, CID and name.
pub(crate) fn receipt_response(receipt: Receipt) -> WithHeaders<api::Receipt> {
    let receipt = api::Receipt::from(receipt);
    let etag = format!("\"{}\"", receipt.version);
    let cid = receipt.cid.to_string();
    let location = url::location(&receipt.name);
    WithHeaders::new(receipt, [(header::ETAG, &etag), (KEPLER_CID, &cid), (header::LOCATION, &location)])
}

/// A file is stored as it is sent and in one go.
pub(crate) fn refuse_partial(headers: &HeaderMap) -> Result<(), Failure> {
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(Failure::bad_parameter("a PUT with Content-Range is not supported: send the whole file"));
    }
    let encoded = headers
        .get_all(header::CONTENT_ENCODING)
        .iter()
        .any(|v| !v.as_bytes().trim_ascii().eq_ignore_ascii_case(b"identity") && !v.is_empty());
    if encoded {
        return Err(Failure::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "unsupported-encoding",
            "compressed request bodies are not supported: send the file without Content-Encoding",
        ));
    }
    Ok(())
}
