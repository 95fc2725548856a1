//! GetObject, HeadObject and GetObjectAttributes.

use std::ops::Range;

use futures::StreamExt as _;
use kepler_http::files::KEPLER_CONSISTENCY;
use kepler_http::headers::http_date;
use kepler_service::OpenFile;
use kepler_types::sums::Sums;
use kepler_types::version::Content;
use s3s::dto::{
    Checksum, GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectAttributesParts, GetObjectInput,
    GetObjectOutput, HeadObjectInput, HeadObjectOutput, ObjectAttributes, ObjectPart, StorageClass,
    StreamingBlob,
};
use s3s::{S3Response, S3Result, s3_error};
use warp::http::{HeaderMap, HeaderValue, StatusCode, header};

use crate::access::Asker;
use crate::error::{custom, read_error};
use crate::names::{date, etag, set_header};
use crate::object::Object;
use crate::sums::{ALGORITHMS, checksum_type, with_sums};
use crate::versioning::VERSION_ID;
use crate::{conditions, lifecycle, metadata, object, object_lock};

const MAX_LISTED_PARTS: i32 = 1000;

/// The headers that describe an object.
///
/// # Errors
/// A condition of the request fails, or the client's copy is current (304).
fn describe(asker: &Asker, object: &Object, etag: &str) -> S3Result<HeaderMap> {
    let Object { file, content, id, .. } = object;
    let mut headers = metadata::headers(content);
    if let Some(id) = id {
        set_header(&mut headers, VERSION_ID, id);
    }
    for (parameter, value) in asker.query.iter() {
        let Some(name) = parameter.strip_prefix("response-") else { continue };
        if name == "content-type" || metadata::STORED.contains(&name) {
            HeaderValue::try_from(value)
                .map_err(|_| s3_error!(InvalidArgument, "{parameter} is not a valid header."))?;
            set_header(&mut headers, name, value);
        }
    }
    // Cloudflare would rewrite it. Clients expect a stored `Cache-Control` back unchanged.
    if headers.get(header::CONTENT_TYPE).is_some_and(is_html) {
        headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-transform"));
    }
    set_header(&mut headers, "etag", format_args!("\"{etag}\""));
    set_header(&mut headers, "last-modified", http_date(file.version.created_at));
    // Stored content is data: no browser may run it.
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'"));
    headers.insert(KEPLER_CONSISTENCY, HeaderValue::from_static(file.consistency.as_str()));
    if conditions::is_modified(&asker.headers, "", etag, file.version.created_at)? {
        return Ok(headers);
    }
    for name in [
        header::CONTENT_DISPOSITION,
        header::CONTENT_ENCODING,
        header::CONTENT_LANGUAGE,
        header::CONTENT_TYPE,
    ] {
        headers.remove(name);
    }
    let mut not_modified = s3_error!(NotModified);
    not_modified.set_headers(headers);
    Err(not_modified)
}

fn is_html(content_type: &HeaderValue) -> bool {
    let content_type = content_type.as_bytes().to_ascii_lowercase();
    content_type.starts_with(b"text/html") || content_type.starts_with(b"application/xhtml+xml")
}

/// The bytes of a part. An object whose parts are unknown has one, which is the whole object.
fn part(sums: &Sums, number: i32) -> S3Result<Option<Range<u64>>> {
    let found = match &sums.parts {
        Some(parts) => {
            usize::try_from(number.saturating_sub(1)).ok().and_then(|at| parts.ranges().nth(at)).map(Some)
        }
        None => (number == 1).then_some(None),
    };
    let why = || format!("The object has no part {number}.");
    found.ok_or_else(|| custom("InvalidPartNumber", StatusCode::RANGE_NOT_SATISFIABLE, why()))
}

/// What GET and HEAD have in common.
struct Selection {
    file: OpenFile,
    content: Content,
    bytes: Range<u64>,
    content_range: Option<String>,
    headers: HeaderMap,
}

async fn select(
    asker: &Asker,
    bucket: &str,
    key: &str,
    range: Option<s3s::dto::Range>,
    part_number: Option<i32>,
) -> S3Result<Selection> {
    let object = object::open(asker, bucket, key).await?;
    let sums = Sums::read(&object.content)
        .unwrap_or_else(|| Sums { etag: Sums::of_root(&object.content.root), ..Sums::default() });
    let mut headers = describe(asker, &object, &sums.etag)?;
    let Object { file, content, tags, protection, is_current, .. } = object;
    object_lock::describe(protection, &mut headers);
    if is_current
        && let Some(expiry) =
            lifecycle::expiry(asker, bucket, key, &content, &tags, file.version.created_at).await
    {
        set_header(&mut headers, "x-amz-expiration", expiry);
    }
    let selected = match (range, part_number) {
        (Some(_), Some(_)) => {
            return Err(s3_error!(InvalidRequest, "Give a Range or a partNumber, not both."));
        }
        (Some(range), None) if conditions::range_applies(&asker.headers, &sums.etag) => {
            let within = range.check(content.size).ok().filter(|range| !range.is_empty());
            Some(within.ok_or_else(|| s3_error!(InvalidRange, "The object has {} bytes.", content.size))?)
        }
        (None, Some(number)) => part(&sums, number)?,
        _ => None,
    };
    set_header(&mut headers, "accept-ranges", "bytes");
    if let (Some(parts), Some(_)) = (&sums.parts, part_number) {
        set_header(&mut headers, "x-amz-mp-parts-count", parts.count());
    }
    if let tags @ 1.. = tags.count() {
        set_header(&mut headers, "x-amz-tagging-count", tags);
    }
    if let (Some(kind), None, Some(_)) =
        (checksum_type(&sums), &selected, asker.header("x-amz-checksum-mode"))
    {
        set_header(&mut headers, "x-amz-checksum-type", kind.as_str());
        for (name, sum) in sums.others.iter().filter(|(name, _)| ALGORITHMS.contains(&name.as_str())) {
            set_header(&mut headers, &format!("x-amz-checksum-{name}"), sum);
        }
    }
    let content_range = selected.as_ref().filter(|bytes| !bytes.is_empty());
    let content_range =
        content_range.map(|bytes| format!("bytes {}-{}/{}", bytes.start, bytes.end - 1, content.size));
    Ok(Selection { file, bytes: selected.unwrap_or(0..content.size), content, content_range, headers })
}

pub async fn get(asker: &Asker, input: GetObjectInput) -> S3Result<S3Response<GetObjectOutput>> {
    let Selection { file, content, bytes, content_range, headers } =
        select(asker, &input.bucket, &input.key, input.range, input.part_number).await?;
    let content_length = Some((bytes.end - bytes.start) as i64);
    let mut pieces = file.read(bytes);
    // Wait for the first piece, so that an unreadable object is answered with an error status.
    let first = match pieces.next().await {
        Some(Err(error)) => return Err(read_error(error)),
        first => futures::stream::iter(first),
    };
    let body = first.chain(pieces).inspect(|piece| {
        if let Err(error) = piece {
            tracing::warn!(%error, "a download failed");
        }
    });
    let body = Some(StreamingBlob::wrap(body));
    let metadata = Some(metadata::user_metadata(&content.attributes));
    let output =
        GetObjectOutput { body, content_length, content_range, metadata, ..GetObjectOutput::default() };
    Ok(S3Response::with_headers(output, headers))
}

pub async fn head(asker: &Asker, input: HeadObjectInput) -> S3Result<S3Response<HeadObjectOutput>> {
    let Selection { content, bytes, content_range, headers, .. } =
        select(asker, &input.bucket, &input.key, input.range, input.part_number).await?;
    let content_length = Some((bytes.end - bytes.start) as i64);
    let metadata = Some(metadata::user_metadata(&content.attributes));
    let output = HeadObjectOutput { content_length, content_range, metadata, ..HeadObjectOutput::default() };
    Ok(S3Response::with_headers(output, headers))
}

pub async fn attributes(
    asker: &Asker,
    input: GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesOutput> {
    let object = object::open(asker, &input.bucket, &input.key).await?;
    describe(asker, &object, &Sums::etag(&object.content))?;
    let version_id = object.version_id();
    let Object { file, content, .. } = object;
    let wanted = || input.object_attributes.iter().flat_map(|list| list.as_str().split(','));
    let wants = |attribute: &str| wanted().any(|word| word.trim() == attribute);
    let sums = Sums::read(&content).unwrap_or_default();
    let checksum = with_sums!(Checksum { checksum_type: checksum_type(&sums), ..Checksum::default() }, &sums);
    let object_parts = sums.parts.as_ref().filter(|_| wants(ObjectAttributes::OBJECT_PARTS)).map(|parts| {
        let max = input.max_parts.unwrap_or(MAX_LISTED_PARTS).clamp(0, MAX_LISTED_PARTS);
        let after = input.part_number_marker.unwrap_or_default();
        let mut rest =
            parts.ranges().zip(1..).filter(|(_, number)| *number > after).map(|(bytes, number)| ObjectPart {
                part_number: Some(number),
                size: Some((bytes.end - bytes.start) as i64),
                ..ObjectPart::default()
            });
        let listed: Vec<ObjectPart> = rest.by_ref().take(max as usize).collect();
        GetObjectAttributesParts {
            is_truncated: Some(rest.next().is_some()),
            max_parts: Some(max),
            part_number_marker: Some(after),
            next_part_number_marker: listed.last().and_then(|part| part.part_number),
            total_parts_count: Some(parts.count() as i32),
            parts: Some(listed),
        }
    });
    Ok(GetObjectAttributesOutput {
        e_tag: wants(ObjectAttributes::ETAG).then(|| etag(Sums::etag(&content))),
        object_size: wants(ObjectAttributes::OBJECT_SIZE).then_some(content.size as i64),
        checksum: (wants(ObjectAttributes::CHECKSUM) && !sums.others.is_empty()).then_some(checksum),
        storage_class: wants(ObjectAttributes::STORAGE_CLASS)
            .then(|| StorageClass::from_static(StorageClass::STANDARD)),
        object_parts,
        version_id,
        last_modified: Some(date(file.version.created_at)),
        ..GetObjectAttributesOutput::default()
    })
}
