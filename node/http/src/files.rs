//! Handlers for files: put, patch, get, delete, list, stat and links.

use ::headers::{AcceptRanges, HeaderMapExt as _};
use futures::StreamExt as _;
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::history::object_version::without_label;
use kepler_service::{
    Body, BodyError, Description, ListQuery, Listed, Missing, OpenFile, Page, Piece, ReadError, Receipt,
    Source, WriteRequest,
};
use kepler_types::name::Name;
use kepler_types::version::Dot;
use schemars::JsonSchema;
use serde::Deserialize;
use warp::http::header::{self, HeaderMap, HeaderName};
use warp::http::{Method, StatusCode};
use warp::reply::{Reply, Response};

use crate::access::{FILE_PARAMETERS, TICKET};
use crate::body::Upload;
use crate::conditions::{Verdict, etag};
use crate::error::Failure;
use crate::places::{pieces, places};
use crate::ticket::{Subject, TICKET_LIFETIME};
use crate::url::{VERSION, version_of};
use crate::{Call, Shared, body, conditions, headers, json, set, url};

const KEPLER_CID: HeaderName = HeaderName::from_static("kepler-cid");
/// The response header that says whether a majority was asked.
pub const KEPLER_CONSISTENCY: HeaderName = HeaderName::from_static("kepler-consistency");
const KEPLER_INEXACT: HeaderName = HeaderName::from_static("kepler-inexact");
const KEPLER_CONFLICTS: HeaderName = HeaderName::from_static("kepler-conflicts");

/// The most entries of a page.
pub(crate) const MAX_PAGE: usize = 1000;
/// The most bytes of a call for a link.
const MAX_LINK_JSON: usize = 16 << 10;

/// `PUT /v1/files/{name}`
pub(crate) async fn put(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&["durability"])?;
    let durability = durability(query.get("durability"))?;
    let description = Some(Description {
        content_type: headers::content_type(&call.headers)?,
        attributes: headers::attributes(&call.headers)?,
    });
    refuse_partial(&call.headers)?;
    write(call, name, description, durability).await
}

/// `PATCH /v1/files/{name}`: writes the body at `at`, or appends it; at several places if those have lengths.
pub(crate) async fn patch(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&["at", "size", "durability"])?;
    let durability = durability(query.get("durability"))?;
    refuse_partial(&call.headers)?;
    let size = query.parsed::<u64>("size", "a number of bytes")?;
    let places = places(query.get("at"), size, call.body.announced)?;
    let head = call.services.head(&name).await?;
    let kept = head.content.as_ref().ok_or_else(|| ReadError::NotFound(Missing::from(&name)))?;
    let attributes = match call.headers.contains_key(headers::KEPLER_ATTRIBUTES) {
        true => headers::attributes(&call.headers)?,
        false => kept.attributes.clone(),
    };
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
    let body = body_of(&call.shared, call.body)?;
    let pieces = match places {
        Some(places) => {
            let bodies = body::cut(body, places.iter().map(|place| place.length));
            pieces(&head, places.into_iter().zip(bodies), size)
        }
        None => vec![
            Piece::Part { from: Source::Version(Box::new(head)), offset: 0, length: None },
            Piece::Bytes(body),
        ],
    };
    let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
    receipt_response(call.services.write(request).await?)
}

/// A body that is not announced to be too large, with a slot of its own.
fn body_of(shared: &Shared, body: Upload) -> Result<Body, Failure> {
    let max = shared.config.limits.max_file_bytes;
    if body.announced.is_some_and(|announced| announced > max) {
        return Err(BodyError::TooLarge(max).into());
    }
    Ok(body.into_body(Some(shared.upload_slot()?)))
}

/// Writes the body of a call.
async fn write(
    call: Call,
    name: Name,
    description: Option<Description>,
    durability: api::Durability,
) -> Result<Response, Failure> {
    let announced = call.body.announced;
    let body = body_of(&call.shared, call.body)?;
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    let bytes = match announced {
        Some(length) => Piece::Announced(length, body),
        None => Piece::Bytes(body),
    };
    let pieces = vec![bytes];
    let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
    receipt_response(call.services.write(request).await?)
}

/// `GET` and `HEAD /v1/files/{name}`
pub(crate) async fn get(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&FILE_PARAMETERS)?;
    let version = query.parsed::<Dot>("version", VERSION)?;
    let download = query.flag("download")?;
    let (file, doubt) = match (version, query.get("as_of")) {
        (version, None) => (call.services.open(&name, version).await?, None),
        (None, Some(as_of)) => call.services.open_as_of(&name, as_of).await?,
        (Some(_), Some(_)) => return Err(Failure::bad_parameter("give either version or as_of, not both")),
    };
    let Some(content) = file.version.content.clone() else {
        return Err(ReadError::NotFound(Missing::Name(name)).into());
    };
    let dot = file.version.dot;
    let unchanged_until = file.is_only_version.then(wall_clock);
    let verdict = conditions::of_read(&call.headers, &etag(dot), file.version.created_at, unchanged_until)?;
    let size = content.size;
    let part = match verdict {
        Verdict::Failed => return Err(Failure::precondition_failed(Some(dot))),
        Verdict::Serve { range: true } if call.method == Method::GET => {
            conditions::part(&call.headers, size).map_err(|failure| failure.with_etag(dot))?
        }
        Verdict::Serve { .. } | Verdict::NotModified => None,
    };
    let range = part.clone().unwrap_or(0..size);
    let not_modified = verdict == Verdict::NotModified;
    let mut response = if not_modified || call.method == Method::HEAD || range.is_empty() {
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
    // The file can change at any time, so caches must revalidate.
    set(response, header::CACHE_CONTROL, if public { "no-cache" } else { "private, no-cache" });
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

/// `DELETE /v1/files/{name}`
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&["version", "durability"])?;
    let version = query.parsed::<Dot>("version", VERSION)?;
    let durability = durability(query.get("durability"))?;
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    call.services.delete(&name, version, precondition, durability).await?;
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}

/// `GET /v1/files`
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["prefix", "delimiter", "after", "limit", "as_of"])?;
    let Some(as_of) = query.get("as_of") else {
        let (page, consistency) = call.services.browse(list_query(&query)?).await?;
        return listing_response(page, Vec::new(), consistency);
    };
    let (page, inexact, consistency) = call.services.list_as_of(list_query(&query)?, as_of).await?;
    listing_response(page, inexact, consistency)
}

/// The parameter `limit` of a listing.
pub(crate) fn page_limit(query: &url::Query, default: usize) -> Result<usize, Failure> {
    let limit = query.parsed::<usize>("limit", "a number from 1 to 1000")?.unwrap_or(default);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(Failure::bad_parameter("the parameter limit is not a number from 1 to 1000"));
    }
    Ok(limit)
}

/// 200 with a page of names.
pub(crate) fn listing_response(
    page: Page,
    inexact: Vec<api::Inexact>,
    consistency: Consistency,
) -> Result<Response, Failure> {
    let files = page.files.into_iter().filter_map(file_entry);
    let listing = api::Listing { files: files.collect(), prefixes: page.prefixes, next: page.next, inexact };
    let mut response = json(&listing)?;
    set(&mut response, KEPLER_CONSISTENCY, consistency.as_str());
    Ok(response)
}

/// A live name as a listing shows it.
pub(crate) fn file_entry(Listed { head, conflicts }: Listed) -> Option<api::FileEntry> {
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

/// The parameters `prefix`, `delimiter`, `after` and `limit`.
pub(crate) fn list_query(query: &url::Query) -> Result<ListQuery, Failure> {
    let text = |key: &str| query.get(key).filter(|text| !text.is_empty()).map(str::to_owned);
    Ok(ListQuery {
        prefix: text("prefix").unwrap_or_default(),
        delimiter: text("delimiter"),
        after: text("after"),
        limit: page_limit(query, MAX_PAGE)?,
    })
}

/// `GET /v1/stat/{name}`
pub(crate) async fn stat(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    call.query(&[])?;
    json(&call.services.stat(&name).await?)
}

/// `GET /v1/earlier/{name}`
pub(crate) async fn earlier(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    call.query(&[])?;
    json(&call.services.earlier(&name).await?)
}

/// The body of a call for a link before what is in it is checked.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawLink {
    name: String,
    version: Option<String>,
    #[serde(default)]
    download: bool,
}

/// `POST /v1/links`: an address that opens one file without a token for a while.
pub(crate) async fn link(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let raw: RawLink = call.json(MAX_LINK_JSON, r#"{"name": "a", "download": true}"#).await?;
    let name = url::parse(&raw.name)?;
    let version = version_of(raw.version)?;
    let subject = Subject::File { name: name.clone(), version };
    let ticket = call.shared.config.access.tickets().issue(wall_clock(), &call.caller.id, &subject);
    let ticket =
        ticket.ok_or_else(|| Failure::internal(anyhow::anyhow!("cannot generate the ticket secret")))?;
    let mut address = format!("{}?{TICKET}={ticket}", url::location(&name));
    if let Some(version) = version {
        address.push_str(&format!("&version={version}"));
    }
    if raw.download {
        address.push_str("&download=1");
    }
    json(&api::Link { url: address, expires_in_secs: TICKET_LIFETIME.as_secs() })
}

/// 200 with a receipt.
pub(crate) fn receipt_response(receipt: Receipt) -> Result<Response, Failure> {
    let receipt = api::Receipt::from(receipt);
    let mut response = json(&receipt)?;
    response.headers_mut().typed_insert(etag(&receipt.version));
    set(&mut response, KEPLER_CID, &receipt.cid.to_string());
    set(&mut response, header::LOCATION, &url::location(&receipt.name));
    Ok(response)
}

/// Parses a durability; `quorum` where none is given.
pub(crate) fn durability(text: Option<&str>) -> Result<api::Durability, Failure> {
    match text {
        None => Ok(api::Durability::default()),
        Some("fast") => Ok(api::Durability::Fast),
        Some("quorum") => Ok(api::Durability::Quorum),
        Some("all") => Ok(api::Durability::All),
        Some(_) => Err(Failure::bad_parameter("durability must be fast, quorum or all")),
    }
}

/// A file is stored as it is sent and in one go.
fn refuse_partial(headers: &HeaderMap) -> Result<(), Failure> {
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
